//! Links to other clusters (`docs/design/links.md`): for each that the metadata names, this node fills
//! the mirrors it leads, carries the offsets of the groups it coordinates, and one node looks after
//! topics.
//!
//! What a link and a mirror are stands in options of the metadata, so that all nodes hear of a change in
//! the order in which it was made, and before they may lead by it.

mod digest;
mod fetcher;
mod groups;
mod link;
mod rights;
mod run;
mod shared;
mod source;
mod topics;

pub(crate) use link::{FailoverFigures, MirrorFigures};

use crate::brokers::Brokers;
use crate::controller::{ControllerClient, NewTopics};
use crate::coordination::Groups;
use crate::facts::Facts;
use crate::replicas::partitions::PartitionTable;
use crate::transactions::abort_orphans;
use keld_config::{LinkConfig, links_of};
use keld_env::Monotonic;
use keld_links::{DigestQuery, MIRROR_LINK, Marks, Report, has_epochs_of_mirrors, own_epochs};
use keld_metadata::{ClusterImage, ConfigResource, ConfigResourceType, LoadedDelta};
use keld_types::{TopicName, TopicPartition};
use link::Link;
use shared::Shared;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The links of a node.
#[derive(Debug)]
pub(crate) struct Links {
    shared: Arc<Shared>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    links: BTreeMap<String, Arc<Link>>,
    /// Topics that became ones of this cluster since this process runs, by link and name.
    failovers: BTreeMap<(String, TopicName), Failover>,
}

/// How a topic was taken from its source.
#[derive(Clone, Copy, Debug)]
struct Failover {
    /// Since when clients may write.
    at: Monotonic,
    /// How long before that the source was last heard of.
    took: Duration,
}

impl Links {
    pub(crate) fn new(
        facts: &Arc<Facts>,
        partitions: Arc<PartitionTable>,
        controller: Arc<ControllerClient>,
        groups: Arc<Groups>,
        topics: Arc<NewTopics>,
    ) -> Self {
        let brokers = Brokers::new(Arc::clone(facts), "links", 1);
        let facts = Arc::clone(facts);
        let shared = Arc::new(Shared { facts, partitions, controller, groups, topics, brokers });
        Self { shared, state: Mutex::default() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Follows the metadata: links and mirrors that came, changed or went.
    pub(crate) fn follow(&self, loaded: &LoadedDelta) {
        let LoadedDelta { before, after, delta } = loaded;
        let mut state = self.state();
        if delta.changed_configs.contains(&ConfigResource::broker_default()) {
            self.take_links(&mut state, after);
        }
        let mut own = BTreeSet::new();
        for resource in &delta.changed_configs {
            if resource.resource_type != ConfigResourceType::Topic {
                continue;
            }
            let link = |image: &ClusterImage| {
                Marks::of(image.config(resource).map(|options| &**options)).link
            };
            let name = TopicName::new(resource.name.as_str());
            match (link(before), link(after)) {
                (Some(link), None) => {
                    self.note_failover(&mut state, link, &name);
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
        let now = self.shared.facts.env.clock.monotonic();
        let silence = state.links.get(&link).and_then(|link| link.silence(name, now));
        if let Some(took) = silence {
            state.failovers.insert((link, name.clone()), Failover { at: now, took });
        }
    }

    fn take_links(&self, state: &mut State, image: &ClusterImage) {
        let facts = &self.shared.facts;
        let options = image.config(&ConfigResource::broker_default());
        let mut wanted = options.map(|options| links_of(options)).unwrap_or_default();
        if !facts.config().roles.broker {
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
                    tracing::warn!(link = name, %error, "this version does not understand the link");
                    continue;
                }
            };
            let link = Arc::new(Link::new(&name, config, facts.stop_token()));
            let task = run::run(Arc::clone(&self.shared), Arc::clone(&link));
            facts.env.spawn.spawn("link", Box::pin(task));
            state.links.insert(name, link);
        }
    }

    /// Transactions that were open when a topic was taken from its source would hold back readers for
    /// ever: whoever leads a partition aborts them there.
    fn end_left_open(&self, name: &TopicName) {
        let Some(topic) = self.shared.partitions.topic(name.as_str()) else { return };
        let cluster = self.shared.facts.cluster_id.to_string();
        for partition in topic.partitions.values() {
            let (_, epoch) = partition.leader_and_epoch();
            let Some(epoch_min) = own_epochs(epoch, &cluster) else { continue };
            if partition.left_open(epoch_min).is_empty() {
                continue;
            }
            let (shared, partition) = (Arc::clone(&self.shared), Arc::clone(partition));
            let task = async move {
                abort_orphans(&shared.facts, &shared.brokers, &partition, epoch_min).await;
            };
            self.shared.facts.env.spawn.spawn("end of a mirror", Box::pin(task));
        }
    }

    /// What this node knows of a link; `None` if there is none.
    pub(crate) fn report(&self, link: &str) -> Option<Vec<Report>> {
        let now = self.shared.facts.env.clock.monotonic();
        let state = self.state();
        let mut report = state.links.get(link)?.report(now);
        let ms = |time: Duration| i64::try_from(time.as_millis()).unwrap_or(i64::MAX);
        let own = state.failovers.iter().filter(|((name, _), _)| name == link);
        report.extend(own.map(|((_, topic), failover)| Report::Failover {
            topic: topic.to_string(),
            ago_ms: ms(now.saturating_sub(failover.at)),
            took_ms: ms(failover.took),
        }));
        Some(report)
    }

    /// What this node's replica of a partition adds up to; nothing where it has none.
    pub(crate) async fn digest(&self, query: DigestQuery) -> Vec<String> {
        let TopicPartition { topic, partition } = &query.partition;
        let Some(held) = self.shared.partitions.partition(topic.as_str(), *partition) else {
            return Vec::new();
        };
        let work = move || digest::digest(&held, &query);
        let digest = self.shared.facts.env.block("digest", work).await;
        digest.map_or_else(Vec::new, |digest| digest.lines())
    }

    /// Topics that were taken from their sources since this process runs.
    pub(crate) fn failovers(&self) -> Vec<FailoverFigures> {
        let state = self.state();
        let failovers = state.failovers.iter().map(|((link, topic), failover)| FailoverFigures {
            link: link.clone(),
            topic: topic.to_string(),
            took: failover.took,
        });
        failovers.collect()
    }

    /// The mirrors that this node leads, by topic.
    pub(crate) fn figures(&self) -> Vec<MirrorFigures> {
        let now = self.shared.facts.env.clock.monotonic();
        let links: Vec<_> = self.state().links.values().cloned().collect();
        links.iter().flat_map(|link| link.figures(now)).collect()
    }
}

/// Whether mirrors came, went or moved, or other nodes may have to look after them.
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
