//! One link on this broker: its configuration, its state, and the mirror partitions that it fetches.

use super::partition_fetch_state::{FetchTarget, PartitionFetch, PartitionFetchState};
use super::source_cluster_requests::Source;
use super::stored_cut::StoredCut;
use crate::common::node_context::NodeContext;
use keld_config::LinkConfig;
use keld_env::Monotonic;
use keld_links::{
    CutStatus, GroupProblem, LinkState, Loss, MirrorOptions, PartitionReport, Report, SourceLeader,
    TopicProblem,
};
use keld_replication::Partition;
use keld_types::{BrokerId, GroupId, TopicName, TopicPartition};
use parking_lot::{Mutex, RwLock};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;

/// The placeholder group name under which a cluster link reports an offset sync problem that
/// affects all groups.
pub(super) const ALL_GROUPS: &str = "*";

/// The topics that a cluster link cannot mirror, or cannot mirror completely, each with its
/// problem. They are keyed by their names in this cluster.
pub(super) type TopicProblems = BTreeMap<TopicName, TopicProblem>;

/// The state that all tasks of one cluster link share. It is recreated when the link's
/// configuration changes.
#[derive(Debug)]
pub(super) struct Link {
    pub(super) name: Arc<str>,
    pub(super) config: LinkConfig,
    pub(super) source: Source,
    /// Cancelled when the link is changed or deleted, or the node stops.
    pub(super) stop: CancellationToken,
    /// Wakes the cluster link's main task, which then refreshes the source cluster's metadata.
    pub(super) changed: Notify,
    /// A counter that is incremented when the set of mirror partitions or their leaders in the
    /// source cluster change.
    pub(super) assigned: watch::Sender<u64>,
    /// Whether the mirrors may grow: not before the stored cut is known, nor after a final one. Each
    /// append holds the lock.
    pub(super) may_append: RwLock<bool>,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    state: LinkState,
    cluster_id: String,
    /// The error message that says why the cluster link has failed.
    problem: String,
    /// The error message that says why the cluster link could not copy all ACLs from its source
    /// cluster.
    acl_problem: String,
    /// The start time of the cluster link's last complete sync of group offsets.
    groups_at: Option<Monotonic>,
    /// When a partition of `__consumer_offsets` last got a new leader epoch. An offset sync that
    /// began earlier may have missed groups.
    coordinators_changed: Monotonic,
    /// The groups whose offsets the cluster link's last offset sync could not copy, each with the
    /// reason.
    group_problems: BTreeMap<GroupId, GroupProblem>,
    /// When the last complete sync of topics and their configs began. Set only on the one broker
    /// that syncs the link's topics.
    topics_at: Option<Monotonic>,
    topic_problems: TopicProblems,
    /// The former mirrors that lack records of the source.
    former_mirror_losses: Vec<Loss>,
    /// The mirror partitions that this broker led at the last metadata refresh.
    partitions: BTreeMap<TopicPartition, PartitionFetchState>,
    /// The brokers of the source cluster for which this cluster link is running a fetcher task.
    fetchers: BTreeSet<BrokerId>,
    cut: Option<Arc<StoredCut>>,
    /// Why the last search has found no newer cut.
    cut_problem: String,
    /// Why this broker does not know the stored cut. After a start, it then fetches nothing.
    cut_unreadable: String,
}

/// The next action of a cluster link's fetcher, which fetches mirror partitions from one broker of
/// the source cluster.
pub(super) enum NextFetch {
    /// Fetch these mirror partitions from the source cluster's broker now.
    Fetch(Vec<PartitionFetch>),
    /// Fetch nothing until this time, because all of the fetcher's mirror partitions are backing
    /// off.
    Wait(Monotonic),
    /// Stop the fetcher, because its broker in the source cluster no longer leads any mirrored
    /// partition.
    End,
}

impl Link {
    pub(super) fn new(
        node: &NodeContext,
        name: &str,
        config: LinkConfig,
        stop: CancellationToken,
    ) -> Self {
        let state = if config.is_paused { LinkState::Paused } else { LinkState::Connecting };
        Self {
            name: name.into(),
            state: Mutex::new(State {
                state,
                cluster_id: config.cluster_id.clone().unwrap_or_default(),
                problem: String::new(),
                acl_problem: String::new(),
                groups_at: None,
                coordinators_changed: Monotonic::ZERO,
                group_problems: BTreeMap::new(),
                topics_at: None,
                topic_problems: BTreeMap::new(),
                former_mirror_losses: Vec::new(),
                partitions: BTreeMap::new(),
                fetchers: BTreeSet::new(),
                cut: None,
                cut_problem: String::new(),
                cut_unreadable: String::new(),
            }),
            may_append: RwLock::new(!config.has_pipes),
            source: Source::new(node, name, &config),
            config,
            stop,
            changed: Notify::new(),
            assigned: watch::Sender::new(0),
        }
    }

    /// Returns the name that a mirror topic has in the source cluster. `None` if the name `mirror`
    /// lacks the cluster link's topic prefix.
    pub(super) fn source_name(&self, mirror: &TopicName) -> Option<TopicName> {
        keld_links::source_name(mirror, &self.config.prefix)
    }

    /// The id of the cluster link's source cluster. It is empty if none is configured and the
    /// source cluster has not responded yet.
    pub(super) fn cluster_id(&self) -> String {
        self.state.lock().cluster_id.clone()
    }

    /// Returns why the cluster link is not contacting its source cluster, if the link is paused or
    /// has failed. `None` if it is active or connecting.
    pub(super) fn inactive_reason(&self) -> Option<String> {
        let state = self.state.lock();
        match state.state {
            LinkState::Paused => Some("the link is paused".to_owned()),
            LinkState::Failed => Some(state.problem.clone()),
            LinkState::Active | LinkState::Connecting => None,
        }
    }

    /// Marks the cluster link as active, because the expected source cluster, `cluster_id`, has
    /// responded.
    pub(super) fn set_active(&self, cluster_id: &str) {
        let mut state = self.state.lock();
        if state.state != LinkState::Active {
            tracing::info!(link = %self.name, cluster_id, "connected to the link's source");
        }
        state.state = LinkState::Active;
        state.problem.clear();
        cluster_id.clone_into(&mut state.cluster_id);
    }

    /// Records that this broker has stopped contacting the source cluster, because it leads no
    /// mirror partition and is not the broker that syncs topics. Its last known state of that
    /// cluster is discarded.
    pub(super) fn set_idle(&self) {
        let mut state = self.state.lock();
        state.state = LinkState::Connecting;
        state.problem.clear();
    }

    /// Marks the cluster link as failed, because its source cluster does not respond or is the
    /// wrong cluster.
    pub(super) fn set_failed(&self, problem: String) {
        let mut state = self.state.lock();
        if state.problem != problem {
            tracing::warn!(link = %self.name, reason = problem, "the link has failed");
        }
        state.state = LinkState::Failed;
        state.problem = problem;
    }

    /// Records that a cluster link's offset sync, started at `began`, has covered every group that
    /// this node coordinates. All those groups now have the source cluster's offsets, except the
    /// ones in `problems`.
    pub(super) fn groups_synced(
        &self,
        began: Monotonic,
        problems: BTreeMap<GroupId, GroupProblem>,
    ) {
        let mut state = self.state.lock();
        state.groups_at = Some(began);
        state.group_problems = problems;
    }

    /// Records that an offset sync could not list the source's groups.
    pub(super) fn group_listing_failed(&self, reason: &str) {
        let problem = format!("cannot list all groups of the source: {reason}");
        self.state.lock().group_problems.insert(GroupId::new(ALL_GROUPS), problem.into());
    }

    /// Records that groups may have moved between coordinators.
    pub(super) fn coordinators_changed(&self, now: Monotonic) {
        self.state.lock().coordinators_changed = now;
    }

    /// Stores the result of copying ACLs from the source cluster, for the cluster link's status
    /// report.
    pub(super) fn acls_synced(&self, result: Result<(), String>) {
        let problem = result.err().map(|why| format!("not all ACLs are synced: {why}"));
        let problem = problem.unwrap_or_default();
        let mut state = self.state.lock();
        if state.acl_problem != problem && !problem.is_empty() {
            tracing::warn!(link = %self.name, "{problem}");
        }
        state.acl_problem = problem;
    }

    /// Records the result of a cluster link's topic sync. `complete_at` is the start time of the
    /// last sync that also checked topic configs and found no topic to create or change.
    pub(super) fn topics_synced(&self, complete_at: Option<Monotonic>, problems: TopicProblems) {
        let mut state = self.state.lock();
        state.topics_at = complete_at;
        state.topic_problems = problems;
    }

    pub(super) fn former_mirrors_checked(&self, losses: Vec<Loss>) {
        self.state.lock().former_mirror_losses = losses;
    }

    pub(super) fn has_topic_problem(&self, mirror: &TopicName) -> bool {
        self.state.lock().topic_problems.contains_key(mirror)
    }

    /// The cut that this broker has last read, if it is valid.
    pub(super) fn cut(&self) -> Option<Arc<StoredCut>> {
        self.state.lock().cut.clone()
    }

    pub(super) fn set_cut(&self, cut: Option<Arc<StoredCut>>) {
        let may_append = !cut.as_ref().is_some_and(|it| it.is_final);
        let mut state = self.state.lock();
        state.cut = cut;
        state.cut_unreadable.clear();
        drop(state);
        if *self.may_append.read() != may_append {
            *self.may_append.write() = may_append;
            self.assigned.send_modify(|version| *version += 1);
        }
    }

    pub(super) fn set_cut_unreadable(&self, problem: String) {
        self.state.lock().cut_unreadable = problem;
    }

    pub(super) fn set_cut_problem(&self, problem: String) {
        self.state.lock().cut_problem = problem;
    }

    pub(super) fn cut_status(&self, now_ms: i64) -> CutStatus {
        let state = self.state.lock();
        let problem = match &state.cut {
            Some(cut) if cut.is_final => "a failover has not finished: run it again".to_owned(),
            _ if self.config.is_paused => "the link is paused".to_owned(),
            _ => state.cut_problem.clone(),
        };
        CutStatus { age: state.cut.as_ref().map(|it| it.age(now_ms)), problem }
    }

    /// Replaces the set of mirror partitions that this broker leads, each given with its leader in
    /// the source cluster or the reason why it cannot be fetched. Returns the source brokers that
    /// need a new fetcher task.
    pub(super) fn assign(
        &self,
        targets: Vec<(Arc<Partition>, Result<FetchTarget, String>)>,
        now: Monotonic,
    ) -> Vec<BrokerId> {
        let mut state = self.state.lock();
        let mut before = std::mem::take(&mut state.partitions);
        let mut has_changed = false;
        for (partition, target) in targets {
            let name = partition.topic_partition().clone();
            let known = before.remove(&name).filter(|known| known.is_of(&partition));
            let mut followed = known.unwrap_or_else(|| PartitionFetchState::new(partition, now));
            has_changed |= followed.set_target(target, now);
            state.partitions.insert(name, followed);
        }
        let leaders = state.partitions.values().filter_map(|it| Some(it.leader()?.broker));
        let leaders: BTreeSet<BrokerId> = leaders.collect();
        let new = leaders.difference(&state.fetchers).copied().collect();
        state.fetchers.extend(&leaders);
        drop(state);
        if has_changed || !before.is_empty() {
            self.assigned.send_modify(|version| *version += 1);
        }
        new
    }

    /// Whether the mirror `partition` has a leader in the source cluster to fetch from.
    pub(super) fn is_fetching(&self, partition: &Arc<Partition>) -> bool {
        self.with(partition, |it| it.is_of(partition) && it.leader().is_some()).unwrap_or(false)
    }

    /// Returns each mirror partition that is being fetched, with its leader in the source cluster.
    pub(super) fn leaders(&self) -> Vec<(Arc<Partition>, SourceLeader)> {
        let state = self.state.lock();
        let all = state.partitions.values();
        all.filter_map(|it| Some((Arc::clone(&it.partition), it.leader()?.clone()))).collect()
    }

    /// The next action of the fetcher for source broker `leader`.
    pub(super) fn next_fetch(&self, leader: BrokerId, now: Monotonic) -> NextFetch {
        if !*self.may_append.read() {
            return NextFetch::Wait(now + Duration::from_secs(60));
        }
        let mut state = self.state.lock();
        let (mut fetches, mut retry_at) = (Vec::new(), None::<Monotonic>);
        for followed in state.partitions.values_mut() {
            if followed.leader().is_some_and(|it| it.broker == leader) {
                match followed.next_fetch(&self.name, now) {
                    Ok(fetch) => fetches.push(fetch),
                    Err(at) => retry_at = Some(retry_at.map_or(at, |known| known.min(at))),
                }
            }
        }
        match retry_at {
            _ if !fetches.is_empty() => NextFetch::Fetch(fetches),
            Some(at) => NextFetch::Wait(at),
            None => {
                state.fetchers.remove(&leader);
                NextFetch::End
            }
        }
    }

    /// Runs `change` on the fetch state of a mirror partition. Returns `None` if this broker does
    /// not track the partition for the link.
    pub(super) fn with<T>(
        &self,
        partition: &Partition,
        change: impl FnOnce(&mut PartitionFetchState) -> T,
    ) -> Option<T> {
        self.state.lock().partitions.get_mut(partition.topic_partition()).map(change)
    }

    /// The longest time that any partition of the mirror `topic` has gone without a response from
    /// the source cluster. `None` if this broker leads no partition of the topic.
    pub(super) fn silence(&self, topic: &TopicName, now: Monotonic) -> Option<Duration> {
        let state = self.state.lock();
        let own = state.partitions.iter().filter(|(name, _)| name.topic == *topic);
        own.map(|(_, followed)| followed.silence(now)).max()
    }

    /// The report on a mirror partition that this broker leads, whether or not it is being fetched.
    pub(super) fn partition_report(
        &self,
        partition: &Arc<Partition>,
        marks: &MirrorOptions,
        now: Monotonic,
    ) -> PartitionReport {
        // Without a source id the topic has just been failed back, and older progress is void.
        let known = self.with(partition, |followed| {
            (followed.is_of(partition) && marks.source_id.is_some()).then(|| followed.report(now))
        });
        known.flatten().unwrap_or_else(|| {
            let name = partition.topic_partition();
            let reason = self.inactive_reason();
            let reason = reason.as_deref().unwrap_or("the source has not responded yet");
            PartitionReport {
                end: partition.offsets().map(|offsets| offsets.high_watermark.get()),
                ..PartitionReport::unknown(name.topic.as_str(), name.partition.get(), reason)
            }
        })
    }

    /// The topics that the cluster link is configured to mirror but cannot.
    pub(super) fn failed_topics(&self) -> Vec<TopicName> {
        let state = self.state.lock();
        let failed = state.topic_problems.iter().filter(|(_, it)| it.kind.is_failure());
        failed.map(|(name, _)| name.clone()).collect()
    }

    /// Builds the status report entries for the cluster link itself and for its topics and groups
    /// with problems. `coordinator_problem` says why some groups have no coordinator in this
    /// cluster.
    pub(super) fn report(
        &self,
        now: Monotonic,
        is_idle: bool,
        coordinator_problem: Option<String>,
    ) -> Vec<Report> {
        let state = self.state.lock();
        let coordinator_problem = coordinator_problem.filter(|_| !self.config.groups.is_empty());
        let groups_at = state.groups_at.filter(|at| {
            self.config.groups.is_empty()
                || (coordinator_problem.is_none() && *at >= state.coordinators_changed)
        });
        let link = Report::Link {
            // An idle broker must not make a working link look as if it were still connecting.
            state: match state.state {
                LinkState::Connecting if is_idle => LinkState::Active,
                state => state,
            },
            cluster_id: state.cluster_id.clone(),
            groups_age: groups_at.map(|at| now.saturating_sub(at)),
            topics_age: state.topics_at.map(|at| now.saturating_sub(at)),
            problem: [&state.problem, &state.cut_unreadable, &state.acl_problem]
                .into_iter()
                .find(|it| !it.is_empty())
                .cloned()
                .unwrap_or_default(),
        };
        let topics = state.topic_problems.iter().map(|(name, problem)| Report::Topic {
            name: name.to_string(),
            problem: problem.clone(),
        });
        let groups = state.group_problems.iter().map(|(name, problem)| match problem.is_loss {
            true => Report::Loss(Loss {
                topics: problem.topics.clone(),
                message: format!("group {name}: {problem}"),
            }),
            false => Report::Group { name: name.to_string(), problem: problem.clone() },
        });
        let topics = topics.chain(state.former_mirror_losses.iter().cloned().map(Report::Loss));
        let all_groups = coordinator_problem
            .map(|problem| Report::Group { name: ALL_GROUPS.to_owned(), problem: problem.into() });
        [link].into_iter().chain(topics).chain(groups).chain(all_groups).collect()
    }
}
