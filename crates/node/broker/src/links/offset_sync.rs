//! A cluster link's offset sync, which copies the offsets of the source cluster's groups to this
//! cluster. Each node syncs the groups that it coordinates.
//!
//! No state is kept between syncs. Whether an offset may be overwritten is decided from the data
//! stored with that offset (see `plan`). Restarts, coordinator changes and config changes therefore
//! make no difference.

mod committed_offsets;
mod eligible_mirrors;
mod group_listing;
mod offset_bounds;
mod pass_context;
mod plan;
mod share_group_offsets;

use super::broker_handles::Shared;
use super::link::{ALL_GROUPS, Link};
use super::source_cluster_requests::Source;
use crate::controller_client::OFFSETS_TOPIC;
use eligible_mirrors::{MirrorOrigin, Mirrors};
use futures_util::future::join_all;
use group_listing::{GroupKind, Listing};
use keld_coordinator::{GroupShard, OffsetOrigin};
use keld_links::{GroupProblem, NameFilter};
use keld_types::{BrokerId, GroupId, LeaderEpoch, PartitionIndex, TopicName};
use parking_lot::Mutex;
use pass_context::{GroupSync, Pass};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const SYNC_INTERVAL: Duration = Duration::from_secs(5);
/// The interval between a cluster link's group offset syncs while this cluster's group coordinators
/// are not ready.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// The number of groups whose offsets a cluster link copies concurrently, so that a slow group does
/// not delay the others.
const CONCURRENT_GROUPS: usize = 16;

const HIDDEN_GROUPS: &str = "the source hides the groups that the link's user may not describe; grant \
                             it DESCRIBE on the cluster, or name each group in the link's `groups`";

/// The groups whose offsets a cluster link could not copy from its source cluster, each with the
/// reason and a suggested fix.
pub(super) type Problems = BTreeMap<GroupId, GroupProblem>;

/// The reason why a cluster link's offset sync could not cover every group that this node
/// coordinates.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Incomplete {
    /// The offset sync is incomplete because the cluster link has no mirror topics yet, or a local
    /// group coordinator is loading or moving.
    NotReady,
    /// The offset sync is incomplete because not all groups of the source cluster could be listed.
    /// Holds the reason.
    Source(String),
}

/// Periodically copies group offsets from a cluster link's source cluster, until the link stops.
pub(super) async fn run(shared: Arc<Shared>, link: Arc<Link>, source: Source) {
    let source = Source { admin: keld_client::Admin::new(source.client().separate()) };
    let clock = Arc::clone(&shared.node_context.env.clock);
    // Only to log each problem once.
    let (mut logged_groups, mut logged_reason) = (BTreeSet::new(), String::new());
    loop {
        let began = clock.monotonic();
        let result = tokio::select! {
            biased;
            () = link.stop.cancelled() => return,
            result = sync_once(&shared, &link, &source) => result,
        };
        let mut interval = SYNC_INTERVAL;
        match result {
            Ok(problems) => {
                for (group, reason) in &problems {
                    if logged_groups.insert(group.clone()) {
                        tracing::warn!(link = %link.name, %group, %reason, "group offsets are not in sync");
                    }
                }
                logged_reason.clear();
                link.groups_synced(began, problems);
            }
            Err(Incomplete::NotReady) => interval = RETRY_INTERVAL,
            Err(Incomplete::Source(reason)) => {
                link.group_listing_failed(&reason);
                if reason != logged_reason {
                    tracing::warn!(link = %link.name, reason, "cannot list all groups of the source");
                    logged_reason = reason;
                }
            }
        }
        tokio::select! {
            biased;
            () = link.stop.cancelled() => return,
            () = clock.sleep_until(began + interval) => {}
        }
    }
}

/// Copies the source cluster's offsets once for every group that this node coordinates. If not all
/// groups can be listed, still syncs those that were found.
pub(super) async fn sync_once(
    shared: &Shared,
    link: &Link,
    source: &Source,
) -> Result<Problems, Incomplete> {
    let has_mirrors = !shared.mirrors(&link.name).is_empty();
    let copies_groups = !link.config.groups.is_empty();
    // Even a link without groups lowers the local offsets after a failback.
    if !copies_groups && (!has_mirrors || coordinators(shared).is_none()) {
        return Ok(Problems::new());
    }
    if !has_mirrors {
        return Err(Incomplete::NotReady);
    }
    let Some(coordinators) = coordinators(shared) else {
        // No client has asked for a coordinator yet, and the first one must find its offsets.
        shared.topics.create(TopicName::new(OFFSETS_TOPIC));
        return Err(Incomplete::NotReady);
    };
    let (mirrors, metadata) =
        Mirrors::load(shared, link, source).await.map_err(Incomplete::Source)?;
    let mut listing = match copies_groups {
        true => group_listing::list(source, &metadata, &mirrors).await,
        false => Listing::default(),
    };
    let pass = Pass { shared, link, source, mirrors };

    let chosen = NameFilter::new(&link.config.groups, &link.config.groups_exclude);
    let mut problems = Problems::new();
    if listing.is_filtered {
        // The source refuses a request for a hidden group, which is then reported.
        for name in link.config.groups.iter().filter(|it| !it.contains('*')) {
            listing.groups.entry(GroupId::new(name.as_str())).or_insert(GroupKind::Consumer);
        }
        if link.config.groups.iter().any(|it| it.contains('*')) {
            let loss = GroupProblem { is_loss: true, ..HIDDEN_GROUPS.to_owned().into() };
            problems.insert(GroupId::new(ALL_GROUPS), loss);
        }
    }

    let mut visits = Vec::new();
    for (group, kind) in listing.groups.iter().filter(|(group, _)| chosen.has(group.as_str())) {
        let index = shared.groups.partition_of(group.as_str());
        match coordinators.get(&index).map(|(leader, _)| *leader) {
            Some(leader) if leader == shared.node_context.config().node_id => {
                visits.push(GroupSync { group: group.clone(), kind: *kind, ask_source: true });
            }
            Some(leader) if leader.get() >= 0 => {}
            _offline => {
                let reason = format!(
                    "it has no coordinator in this cluster: start a broker of {OFFSETS_TOPIC}-{index}"
                );
                problems.insert(group.clone(), reason.into());
            }
        }
    }
    let is_failed_back =
        pass.mirrors.topics.values().any(|it| it.history != MirrorOrigin::AlwaysMirror);
    for visit in pass.local_groups() {
        if !chosen.has(visit.group.as_str()) {
            visits.extend(is_failed_back.then_some(GroupSync { ask_source: false, ..visit }));
        } else if listing.gap.is_none() && !listing.groups.contains_key(&visit.group) {
            visits.push(visit);
        }
    }

    let was_ready = is_serving(shared, &coordinators);
    // Workers instead of `buffer_unordered`, whose polling order would make simulations irreproducible.
    let queue = Mutex::new(visits.into_iter());
    let next = || queue.lock().next();
    let worker = || async {
        let mut problems = Vec::new();
        while let Some(visit) = next() {
            let (group, result) = pass.sync(visit).await;
            problems.extend(result.err().map(|reason| (group, reason)));
        }
        problems
    };
    problems.extend(join_all((0..CONCURRENT_GROUPS).map(|_| worker())).await.into_iter().flatten());
    match listing.gap {
        _ if !was_ready || !is_serving(shared, &coordinators) => Err(Incomplete::NotReady),
        Some(reason) => Err(Incomplete::Source(reason)),
        None => Ok(problems),
    }
}

type Coordinators = BTreeMap<PartitionIndex, (BrokerId, LeaderEpoch)>;

/// Returns the leader and leader epoch of each partition of this cluster's `__consumer_offsets`.
/// `None` if that topic does not exist.
fn coordinators(shared: &Shared) -> Option<Coordinators> {
    let image = shared.node_context.image();
    let partitions = image.topic(&TopicName::new(OFFSETS_TOPIC))?.partitions.iter();
    Some(partitions.map(|(index, known)| (*index, (known.leader, known.leader_epoch))).collect())
}

/// Whether the leaders of `__consumer_offsets` are the same as in `before`, and this node has
/// loaded all the partitions that it leads.
fn is_serving(shared: &Shared, before: &Coordinators) -> bool {
    let node = shared.node_context.config().node_id;
    let led = before.values().filter(|(leader, _)| *leader == node).count();
    coordinators(shared).as_ref() == Some(before)
        && shared.groups.read_all_shards(|_| ()).is_ok_and(|serving| serving.len() == led)
}

impl Pass<'_> {
    async fn sync(&self, visit: GroupSync) -> (GroupId, Result<(), GroupProblem>) {
        let result = match visit.kind {
            GroupKind::Consumer => committed_offsets::sync(self, &visit).await,
            GroupKind::Share => share_group_offsets::sync(self, &visit).await,
        };
        (visit.group, result)
    }

    /// The groups coordinated by this node that have a committed offset or share group state on one
    /// of the link's mirror topics.
    fn local_groups(&self) -> Vec<GroupSync> {
        let of_shard = |shard: &GroupShard| {
            let visits = shard.list_groups(&[], &[]).into_iter().filter_map(|listed| {
                let group = GroupId::new(&*listed.group_id);
                if let Ok(topics) = shard.shared_topics(group.as_str()) {
                    let is_on_mirror = topics.iter().any(|(_, name, _)| self.mirrors.has(name));
                    let visit = GroupSync { group, kind: GroupKind::Share, ask_source: false };
                    return is_on_mirror.then_some(visit);
                }
                let mut stored = shard.stored_offsets(&group);
                stored.retain(|at, _| self.mirrors.has(&at.topic));
                // ListGroups hides a group once the link's user loses access to it. Asking for it by
                // name turns that into an error.
                let ask_source = stored.values().any(|it| it.origin == OffsetOrigin::Copied);
                let visit = GroupSync { group, kind: GroupKind::Consumer, ask_source };
                (!stored.is_empty()).then_some(visit)
            });
            visits.collect::<Vec<_>>()
        };
        // While a shard is loading, `is_serving` keeps the pass from counting.
        self.shared.groups.read_all_shards(of_shard).into_iter().flatten().flatten().collect()
    }
}
