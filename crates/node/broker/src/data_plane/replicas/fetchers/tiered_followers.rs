//! Tracks the followers of one fetcher that bootstrap from remote storage. They leave the fetch
//! session meanwhile, so that the other partitions keep replicating.

use super::bootstrap::{BootstrapReason, Bootstraps, Follower};
use super::shared::{Key, key_of};
use crate::common::node_context::NodeContext;
use keld_env::{Address, Monotonic};
use keld_replication::{FollowerPosition, Partition};
use keld_transport::Peer;
use keld_types::LeaderEpoch;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// How long a partition is not fetched while it bootstraps from remote storage. Fetching resumes
/// earlier when the bootstrap ends.
const PARKED: Duration = Duration::from_secs(3600);

/// Tracks the follower partitions of one replica fetcher that are bootstrapping from remote
/// storage.
pub(super) struct TieredFollowers {
    node_context: Arc<NodeContext>,
    /// `None` if tiered storage is off.
    bootstraps: Option<Arc<Bootstraps>>,
    /// The follower partitions that are bootstrapping from remote storage, each with the leader
    /// epoch in which its bootstrap began.
    running: BTreeMap<Key, LeaderEpoch>,
    /// The follower partitions that have already tried to start their log after the records in
    /// remote storage, instead of fetching those from the leader. Each partition gets one attempt.
    attempted: BTreeSet<Key>,
    /// The connection to the leader for bootstraps from remote storage. It is separate because the
    /// fetcher's own connection is busy with long polls.
    leader: Option<Peer>,
}

impl TieredFollowers {
    pub(super) fn new(node_context: Arc<NodeContext>, bootstraps: Option<Arc<Bootstraps>>) -> Self {
        let (running, attempted) = Default::default();
        Self { node_context, bootstraps, running, attempted, leader: None }
    }

    /// The time until which a partition is not fetched because it is bootstrapping from remote
    /// storage. `None` if it has no bootstrap running in leader epoch `epoch`.
    pub(super) fn parked_until(&self, key: &Key, epoch: LeaderEpoch) -> Option<Monotonic> {
        let is_running = self.running.get(key) == Some(&epoch);
        is_running.then(|| self.node_context.env.clock.monotonic() + PARKED)
    }

    pub(super) fn forget(&mut self, key: &Key) {
        self.attempted.remove(key);
    }

    /// Whether an empty follower that is behind should try to start its log after the records in
    /// remote storage, instead of fetching them from the leader. Returns `true` only once per
    /// partition.
    #[cold]
    pub(super) fn may_skip_uploaded(&mut self, partition: &Partition) -> bool {
        self.bootstraps.as_ref().is_some_and(|bootstraps| bootstraps.skips_uploaded())
            && partition.is_tiered()
            && self.attempted.insert(key_of(partition))
    }

    /// Starts bootstrapping a follower from remote storage, unless that is already in progress.
    /// `address` is the leader's. The callback `on_end` receives whether the follower's log was
    /// restarted at a new offset.
    pub(super) fn start(
        &mut self,
        address: &Address,
        (partition, position): (Arc<Partition>, FollowerPosition),
        reason: BootstrapReason,
        on_end: impl FnOnce(bool) + Send + 'static,
    ) {
        let Some(bootstraps) = self.bootstraps.clone() else {
            tracing::error!(
                partition = %partition.topic_partition(),
                "cannot replicate a tiered partition without remote storage; set \
                 `keld.remote.location` on this broker"
            );
            return;
        };
        let epoch = position.leader_epoch;
        if self.running.insert(key_of(&partition), epoch) == Some(epoch) {
            return;
        }
        self.leader.take_if(|leader| leader.address() != address);
        let leader = self.leader.get_or_insert_with(|| {
            self.node_context.broker_peer(position.leader, address.clone(), "bootstrap")
        });
        let follower = Follower { partition, position, leader: leader.clone() };
        let task = async move { on_end(bootstraps.run(&follower, reason).await) };
        self.node_context.env.spawn.spawn("bootstrap", Box::pin(task));
    }

    /// Records the end of a follower's bootstrap from remote storage that began in leader epoch
    /// `epoch`. Returns `false` if a newer bootstrap is running.
    pub(super) fn finish(&mut self, key: &Key, epoch: LeaderEpoch) -> bool {
        if self.running.get(key) != Some(&epoch) {
            return false;
        }
        self.running.remove(key);
        if self.running.is_empty() {
            self.leader = None;
        }
        true
    }
}
