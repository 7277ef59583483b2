//! Starts a follower of a tiered partition after the records that are in remote storage (KIP-405,
//! KIP-1023).
//!
//! The follower asks the leader for an offset and for the leader epoch of the record before it. That
//! pair identifies a remote segment of the leader's history, whose leader epochs and producer snapshot
//! replace the follower's log. No record is copied.

use super::request;
use crate::common::node_context::NodeContext;
use keld_log::{EpochEndOffset, RemoteState};
use keld_replication::{FollowerPosition, Partition, PartitionError};
use keld_transport::{Peer, PeerError};
use keld_types::{BrokerId, ErrorCode, LeaderEpoch, Offset};
use keld_wire::messages::OffsetForLeaderEpochRequest;
use keld_wire::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use std::error::Error;
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

/// The ListOffsets timestamp of the first offset on the leader's disk.
const LOCAL_START: i64 = -4;
/// The ListOffsets timestamp of the first offset that is not uploaded.
const PENDING_UPLOAD: i64 = -6;

/// The maximum number of followers on one broker that bootstrap from remote storage concurrently.
const CONCURRENCY: usize = 16;
/// The timeout of a request to the leader.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// The time limit of an optional follower bootstrap from remote storage, one that only avoids
/// fetching records that the leader still has.
const OPTIONAL_TIMEOUT: Duration = Duration::from_secs(10);

/// The point in the leader's log at which a follower that bootstraps from remote storage starts its
/// own log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BootstrapTarget {
    /// The leader's log start offset.
    pub(crate) log_start: Offset,
    /// The lowest offset at which the follower's local log may begin.
    pub(crate) offset: Offset,
    /// The leader epoch of the last record before the offset in the field `offset`.
    pub(crate) epoch: LeaderEpoch,
    /// The end offset, in the leader's log, of the leader epoch in the field `epoch`.
    pub(crate) epoch_end: Offset,
}

/// The interface through which a bootstrapping follower downloads its initial log state from remote
/// storage.
#[async_trait::async_trait]
pub(crate) trait RemoteStates: Debug + Send + Sync {
    /// Downloads the leader epochs and producer state that a follower needs to start its log at or
    /// after `target`, consistent with the leader's log.
    async fn state_for(
        &self,
        partition: &Partition,
        target: BootstrapTarget,
    ) -> Result<RemoteState, Box<dyn Error + Send + Sync>>;
}

/// The reason why a follower bootstraps its log from remote storage.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum BootstrapReason {
    /// The leader has the follower's next record only in remote storage.
    Moved,
    /// The follower's log is empty. The bootstrap is optional, because the follower could also
    /// fetch the records from the leader.
    Empty,
}

#[derive(Debug, thiserror::Error)]
enum BootstrapError {
    #[error(transparent)]
    Peer(#[from] PeerError),
    #[error("the leader responded with {0}")]
    Leader(ErrorCode),
    #[error("the leader does not know its leader epoch {0}")]
    UnknownEpoch(LeaderEpoch),
    #[error(transparent)]
    Remote(Box<dyn Error + Send + Sync>),
    #[error(transparent)]
    Partition(#[from] PartitionError),
}

/// Bootstraps this broker's followers from remote storage, so that they need not copy the records
/// that are already uploaded.
#[derive(Debug)]
pub(super) struct Bootstraps {
    node_context: Arc<NodeContext>,
    remote: Arc<dyn RemoteStates>,
    permits: Semaphore,
}

/// A follower that is bootstrapping from remote storage, and its connection to the leader.
pub(super) struct Follower {
    pub(super) partition: Arc<Partition>,
    pub(super) position: FollowerPosition,
    pub(super) leader: Peer,
}

impl Bootstraps {
    pub(super) fn new(node_context: Arc<NodeContext>, remote: Arc<dyn RemoteStates>) -> Arc<Self> {
        Arc::new(Self { node_context, remote, permits: Semaphore::new(CONCURRENCY) })
    }

    /// Whether an empty follower starts its log after all records in remote storage, even if the
    /// leader still has some of them on its disk.
    pub(super) fn skips_uploaded(&self) -> bool {
        let config = self.node_context.config();
        config.tiering.as_ref().is_some_and(|options| options.follower_starts_at_pending_upload)
    }

    /// Bootstraps `follower` from remote storage, and returns whether its log was restarted at a
    /// new offset.
    pub(super) async fn run(&self, follower: &Follower, reason: BootstrapReason) -> bool {
        let clock = &self.node_context.env.clock;
        let timeout = clock.sleep_until(clock.monotonic() + OPTIONAL_TIMEOUT);
        tokio::select! {
            biased;
            () = self.node_context.stopped() => false,
            has_moved = self.try_offsets(follower, reason) => has_moved,
            () = timeout, if reason == BootstrapReason::Empty => false,
        }
    }

    async fn try_offsets(&self, follower: &Follower, reason: BootstrapReason) -> bool {
        let _permit = self.permits.acquire().await;
        let is_empty = follower.position.fetch_offset == follower.position.log_start;
        let first = (is_empty && self.skips_uploaded()).then_some(PENDING_UPLOAD);
        let second = (reason == BootstrapReason::Moved).then_some(LOCAL_START);
        for timestamp in first.into_iter().chain(second) {
            match self.start_at(follower, timestamp).await {
                Ok(true) => return true,
                // Brokers before Kafka 4.2 do not know the first offset that is not uploaded.
                Ok(false) | Err(BootstrapError::Leader(ErrorCode::UNSUPPORTED_VERSION)) => {}
                Err(error) => tracing::warn!(
                    partition = %follower.partition.topic_partition(), %error,
                    "cannot start the follower after the records in remote storage"
                ),
            }
        }
        false
    }

    /// Asks the leader for the offset of the special ListOffsets `timestamp`, and restarts the
    /// follower's log at that offset. Returns `false` if that would skip no records.
    async fn start_at(&self, follower: &Follower, timestamp: i64) -> Result<bool, BootstrapError> {
        let local = self.node_context.config().node_id;
        let (offset, epoch) = follower.list_offset(local, timestamp).await?;
        if offset <= follower.position.fetch_offset {
            return Ok(false);
        }
        let (log_start, _) = follower.list_offset(local, request::EARLIEST).await?;
        if offset <= log_start {
            return Ok(false);
        }
        let epoch = if epoch.get() < 0 { follower.position.leader_epoch } else { epoch };
        let EpochEndOffset { leader_epoch: epoch, end_offset: epoch_end } =
            follower.epoch_before(local, offset, epoch).await?;
        let target = BootstrapTarget { log_start, offset, epoch, epoch_end };
        let state = self.remote.state_for(&follower.partition, target).await;
        let state = state.map_err(BootstrapError::Remote)?;
        let (partition, position) = (Arc::clone(&follower.partition), follower.position);
        let reset = move || partition.bootstrap_from_remote(&position, &state);
        let reset = self.node_context.env.block("bootstrap", reset).await.transpose()?.flatten();
        if let Some(reset) = reset {
            tracing::info!(
                partition = %follower.partition.topic_partition(), %log_start,
                local_start = %reset.log_end, "the follower starts after the records in remote storage"
            );
        }
        Ok(reset.is_some())
    }
}

impl Follower {
    /// The leader's offset for a ListOffsets `timestamp`, and its leader epoch.
    async fn list_offset(
        &self,
        local: BrokerId,
        timestamp: i64,
    ) -> Result<(Offset, LeaderEpoch), BootstrapError> {
        let name = self.partition.topic_partition();
        let request = request::list_offsets(local, name, self.position.leader_epoch, timestamp);
        let response = self.leader.call(request, REQUEST_TIMEOUT).await?;
        match response.topics.iter().flat_map(|topic| &topic.partitions).next() {
            Some(found) if found.error_code.is_none() => {
                Ok((Offset::new(found.offset), LeaderEpoch::new(found.leader_epoch)))
            }
            Some(found) => Err(BootstrapError::Leader(found.error_code)),
            None => Err(BootstrapError::Leader(ErrorCode::UNKNOWN_SERVER_ERROR)),
        }
    }

    /// Asks the leader for the leader epoch of the record before `offset`, and for that epoch's end
    /// offset. The search goes backwards from `newest`, which must be that epoch or a later one.
    async fn epoch_before(
        &self,
        local: BrokerId,
        offset: Offset,
        newest: LeaderEpoch,
    ) -> Result<EpochEndOffset, BootstrapError> {
        let found = self.epoch_end(local, newest).await?;
        let mut found = found.ok_or(BootstrapError::UnknownEpoch(newest))?;
        while found.leader_epoch.get() > 0 {
            let previous = LeaderEpoch::new(found.leader_epoch.get() - 1);
            match self.epoch_end(local, previous).await? {
                Some(earlier)
                    if earlier.end_offset >= offset && earlier.leader_epoch <= previous =>
                {
                    found = earlier;
                }
                _ => break,
            }
        }
        Ok(found)
    }

    async fn epoch_end(
        &self,
        local: BrokerId,
        epoch: LeaderEpoch,
    ) -> Result<Option<EpochEndOffset>, BootstrapError> {
        let name = self.partition.topic_partition();
        let asked = OffsetForLeaderPartition {
            partition: name.partition.get(),
            current_leader_epoch: self.position.leader_epoch.get(),
            leader_epoch: epoch.get(),
            ..OffsetForLeaderPartition::default()
        };
        let topic = OffsetForLeaderTopic {
            topic: name.topic.as_str().into(),
            partitions: vec![asked],
            ..OffsetForLeaderTopic::default()
        };
        let request = OffsetForLeaderEpochRequest {
            replica_id: local.get(),
            topics: vec![topic],
            ..OffsetForLeaderEpochRequest::default()
        };
        let response = self.leader.call(request, REQUEST_TIMEOUT).await?;
        match response.topics.iter().flat_map(|topic| &topic.partitions).next() {
            Some(found) if found.error_code.is_none() => {
                let leader_epoch = LeaderEpoch::new(found.leader_epoch);
                let end =
                    EpochEndOffset { leader_epoch, end_offset: Offset::new(found.end_offset) };
                Ok((found.end_offset >= 0).then_some(end))
            }
            Some(found) => Err(BootstrapError::Leader(found.error_code)),
            None => Err(BootstrapError::Leader(ErrorCode::UNKNOWN_SERVER_ERROR)),
        }
    }
}
