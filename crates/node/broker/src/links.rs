//! Cluster links (`docs/design/links.md`). For each link, this broker fetches the mirror partitions
//! that it leads and syncs the offsets of the groups that it coordinates. One broker also syncs topics
//! and ACLs.
//!
//! Links and mirrors are options in the cluster metadata, so every broker sees changes in the same
//! order, and before it can lead a partition that they affect.

mod acls;
mod broker_handles;
mod confirm_end_offsets;
mod cut_failover;
mod cut_holds;
mod cut_search;
mod divergence_check;
mod fetcher;
mod former_mirrors;
mod link;
mod local_replica_reads;
mod log_checksums;
mod main_task;
mod mirror_ends;
mod mirror_topic_configs;
mod obsolete_views;
mod offset_sync;
mod partition_fetch_state;
mod recorded_losses;
mod saved_records;
mod source_cluster_requests;
mod source_defaults;
mod source_reports;
mod status_report;
mod stored_cut;
mod topic_sync;

pub(crate) use mirror_topic_configs::copied_retention;
pub(crate) use status_report::{FailoverStats, MirrorStats};

use crate::common::broker_client::BrokerClient;
use crate::common::node_context::NodeContext;
use crate::controller_client::{ControllerClient, OFFSETS_TOPIC, TopicCreator};
use crate::coordinators::coordinator_runtime::Groups;
use crate::coordinators::share_state::Persister;
use crate::coordinators::transactions::{Transactions, abort_orphans};
use crate::data_plane::replicas::partitions::PartitionTable;
use crate::tiering::reader::RemoteReader;
use broker_handles::Shared;
use keld_catalog::{CommitsReport, SourceOffsets};
use keld_config::{LinkConfig, links_of};
use keld_env::Monotonic;
use keld_links::{
    Digest, History, MIRROR_LINK, MirrorOptions, Report, has_epochs_of_mirrors, own_epochs,
};
use keld_metadata::{ClusterImage, ConfigResource, LoadedDelta};
use keld_node_requests::{AppliedCut, ApplyCut, DigestLog, ReadSourceCommits};
use keld_types::{ConfigResourceType, PartitionIndex, TopicName};
use link::Link;
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The cluster links of one broker.
#[derive(Debug)]
pub(crate) struct Links {
    shared: Arc<Shared>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    links: BTreeMap<String, Arc<Link>>,
    /// The mirror topics that were promoted or failed over since this process started, by cluster
    /// link name and topic name.
    failovers: BTreeMap<(String, TopicName), Failover>,
}

/// The timing of one mirror topic's promotion or failover, which made it a writable topic.
#[derive(Clone, Copy, Debug)]
struct Failover {
    /// The time at which the former mirror topic became writable.
    at: Monotonic,
    /// The time from the source cluster's last response until the topic became writable here.
    downtime: Duration,
}

impl Links {
    pub(crate) fn new(
        node_context: &Arc<NodeContext>,
        partitions: Arc<PartitionTable>,
        controller: Arc<ControllerClient>,
        (groups, transactions): (Arc<Groups>, Arc<Transactions>),
        share_states: Arc<Persister>,
        (topics, remote): (Arc<TopicCreator>, Option<Arc<RemoteReader>>),
    ) -> Self {
        let brokers = BrokerClient::new(Arc::clone(node_context), "links", 1);
        let node_context = Arc::clone(node_context);
        let shared = Arc::new(Shared {
            node_context,
            partitions,
            controller,
            groups,
            transactions,
            share_states,
            topics,
            brokers,
            remote,
        });
        Self { shared, state: Mutex::default() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// The options with which the cluster links are running.
    #[cfg(test)]
    pub(crate) fn configs(&self) -> Vec<LinkConfig> {
        self.state().links.values().map(|link| link.config.clone()).collect()
    }

    /// Starts, stops and wakes this broker's cluster links according to a metadata update.
    pub(crate) fn follow(&self, loaded: &LoadedDelta) {
        let LoadedDelta { before, after, delta } = loaded;
        let mut state = self.state();
        if delta.changed_configs.contains(&ConfigResource::broker_default()) {
            self.restart_changed_links(&mut state, after);
        }
        let mut own = BTreeSet::new();
        for resource in &delta.changed_configs {
            if resource.resource_type != ConfigResourceType::Topic {
                continue;
            }
            let link = |image: &ClusterImage| {
                MirrorOptions::of(image.config(resource).map(|options| &**options)).link
            };
            let name = TopicName::new(resource.name.as_str());
            match (link(before), link(after)) {
                (Some(link), None) => {
                    self.note_failover(&mut state, link, &name);
                    cut_holds::hold_topic(&self.shared, &name, None);
                    own.insert(name);
                }
                (_, Some(link)) => {
                    state.failovers.remove(&(link, name));
                }
                (None, None) => {}
            }
        }
        if !state.links.is_empty() && concerns_mirrors(loaded) {
            state.links.values().for_each(|link| link.changed.notify_one());
        }
        if moves_coordinators(loaded) {
            let now = self.shared.node_context.env.clock.monotonic();
            state.links.values().for_each(|link| link.coordinators_changed(now));
        }
        drop(state);
        let former = delta.changed_partitions.iter().filter_map(|changed| {
            let topic = after.topic_by_id(changed.topic_id)?;
            let known = topic.partition(changed.partition)?;
            has_epochs_of_mirrors(known.leader_epoch).then(|| topic.name.clone())
        });
        own.extend(former);
        own.iter().for_each(|name| self.end_left_open(name));
    }

    fn note_failover(&self, state: &mut State, link: String, name: &TopicName) {
        let now = self.shared.node_context.env.clock.monotonic();
        let silence = state.links.get(&link).and_then(|link| link.silence(name, now));
        if let Some(downtime) = silence {
            state.failovers.insert((link, name.clone()), Failover { at: now, downtime });
        }
    }

    fn restart_changed_links(&self, state: &mut State, image: &ClusterImage) {
        let node_context = &self.shared.node_context;
        let options = image.config(&ConfigResource::broker_default());
        let mut wanted = options.map(|options| links_of(options)).unwrap_or_default();
        if !node_context.config().roles.broker {
            wanted.clear();
        }
        state.links.retain(|name, link| {
            let config = wanted.get(name).and_then(|options| LinkConfig::new(options).ok());
            let stays = config.is_some_and(|config| config == link.config);
            if !stays {
                link.stop.cancel();
            }
            stays
        });
        state.failovers.retain(|(link, _), _| wanted.contains_key(link));
        for (name, options) in wanted {
            if state.links.contains_key(&name) {
                continue;
            }
            let config = match LinkConfig::new(&options) {
                Ok(config) => config,
                Err(error) => {
                    tracing::warn!(link = name, %error, "invalid link options; the link is not started");
                    continue;
                }
            };
            let link = Arc::new(Link::new(node_context, &name, config, node_context.stop_token()));
            let task = main_task::run(Arc::clone(&self.shared), Arc::clone(&link));
            node_context.env.spawn.spawn("link", Box::pin(task));
            state.links.insert(name, link);
        }
    }

    /// Aborts the transactions of the source cluster that were open when the mirror topic `name`
    /// failed over, in the partitions that this broker leads. They would block `read_committed`
    /// consumers forever.
    fn end_left_open(&self, name: &TopicName) {
        let Some(topic) = self.shared.partitions.topic(name.as_str()) else { return };
        let cluster = self.shared.node_context.cluster_id.to_string();
        for partition in topic.partitions.values() {
            let (_, epoch) = partition.leader_and_epoch();
            let Some(epoch_min) = own_epochs(epoch, &cluster) else { continue };
            if partition.left_open(epoch_min).is_empty() {
                continue;
            }
            let (shared, partition) = (Arc::clone(&self.shared), Arc::clone(partition));
            let task = async move {
                abort_orphans(&shared.node_context, &shared.brokers, &partition, epoch_min).await;
            };
            self.shared.node_context.env.spawn.spawn("end of a mirror", Box::pin(task));
        }
    }

    /// This broker's status report on the cluster link named `link`. `None` if there is no such
    /// link.
    pub(crate) fn report(&self, link: &str) -> Option<Vec<Report>> {
        let found = self.state().links.get(link).cloned()?;
        let mut report = status_report::report(&self.shared, &found);
        let now = self.shared.node_context.env.clock.monotonic();
        let state = self.state();
        let own = state.failovers.iter().filter(|((name, _), _)| name == link);
        report.extend(own.map(|((_, topic), failover)| Report::Failover {
            topic: topic.to_string(),
            age: now.saturating_sub(failover.at),
            downtime: failover.downtime,
        }));
        Some(report)
    }

    /// Compares the partitions of `topic` that this broker leads with the source of `link`. There
    /// are no results if there is no such link.
    pub(crate) async fn compare_with_source(
        &self,
        link: &str,
        topic: &TopicName,
    ) -> BTreeMap<i32, History> {
        let Some(link) = self.state().links.get(link).cloned() else { return BTreeMap::new() };
        divergence_check::of_topic(&self.shared, &link, topic).await
    }

    /// This broker's offsets, for another cluster's link.
    pub(crate) fn source_offsets(&self) -> SourceOffsets {
        source_reports::offsets(&self.shared)
    }

    /// This broker's commits, for another cluster's link.
    pub(crate) async fn source_commits(
        &self,
        request: &ReadSourceCommits,
    ) -> (CommitsReport, usize, usize) {
        source_reports::commits(&self.shared, request).await
    }

    pub(crate) async fn apply_cut(&self, request: &ApplyCut) -> Result<Option<AppliedCut>, String> {
        let link = self.state().links.get(&request.link).cloned();
        let link = link.ok_or("it does not know the link")?;
        Box::pin(cut_failover::apply(&self.shared, &link, request.step)).await
    }

    /// The checksums of a local replica. `None` if this broker has none.
    pub(crate) async fn digest(&self, request: &DigestLog) -> Option<Digest> {
        let index = PartitionIndex::new(request.partition);
        let replica = self.shared.partitions.partition(&request.topic, index)?;
        Some(log_checksums::digest(&self.shared, &replica, request).await)
    }

    /// Returns the downtime of each mirror topic that was promoted or failed over since this
    /// process started.
    pub(crate) fn failover_stats(&self) -> Vec<FailoverStats> {
        let state = self.state();
        let failovers = state.failovers.iter().map(|((link, topic), failover)| FailoverStats {
            link: link.clone(),
            topic: topic.to_string(),
            downtime: failover.downtime,
        });
        failovers.collect()
    }

    /// The lag of the mirror partitions that this broker reports, by topic.
    pub(crate) fn mirror_stats(&self) -> Vec<MirrorStats> {
        let links = self.state().links.clone();
        status_report::mirror_stats(&self.shared, &links)
    }
}

/// Whether a metadata update gives any partition of `__consumer_offsets` a new leader epoch, so
/// that group coordinators may have moved.
fn moves_coordinators(loaded: &LoadedDelta) -> bool {
    let LoadedDelta { before, after, delta } = loaded;
    let Some(offsets) = after.topic(&TopicName::new(OFFSETS_TOPIC)) else { return false };
    let mut changed = delta.changed_partitions.iter().filter(|it| it.topic_id == offsets.id);
    changed.any(|changed| {
        let epoch = |image: &ClusterImage| {
            image.partition_of(&offsets.name, changed.partition).map(|it| it.leader_epoch)
        };
        epoch(before) != epoch(after)
    })
}

/// Whether a metadata update affects cluster links. It does if a mirror topic's config or
/// partitions changed. It also does if any broker changed, because a different broker may then be
/// responsible for syncing the links' topics.
fn concerns_mirrors(loaded: &LoadedDelta) -> bool {
    let LoadedDelta { before, after, delta } = loaded;
    let is_mirror = |image: &ClusterImage, topic: &ConfigResource| {
        image.config(topic).is_some_and(|options| options.contains_key(MIRROR_LINK))
    };
    let mut topics =
        delta.changed_partitions.iter().filter_map(|it| after.topic_by_id(it.topic_id));
    !delta.changed_brokers.is_empty()
        || delta.changed_configs.iter().any(|it| is_mirror(before, it) || is_mirror(after, it))
        || topics.any(|topic| is_mirror(after, &ConfigResource::topic(topic.name.as_str())))
}
