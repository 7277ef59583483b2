//! ISR changes that the leader proposes to the controller, and their outcomes (KIP-497).
//!
//! ```text
//! Committed → Pending expand | Pending shrink → Committed
//! ```
//!
//! Invariants: at most one change is in flight. A pending expansion already counts for the high
//! watermark and a pending shrink does not. The replicas that must have a record to commit it (the
//! maximal ISR) therefore include every replica that the controller may elect.

use keld_types::{BrokerEpoch, BrokerId, ErrorCode, LeaderEpoch, PartitionEpoch};
use keld_types::{PartitionIndex, TopicId};
use std::fmt::Debug;
use std::sync::Arc;

/// Whether an ISR change adds or removes replicas.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum IsrChangeKind {
    /// The ISR change adds the replica on the given broker.
    Expand(BrokerId),
    /// The ISR change removes the replicas on the given brokers.
    Shrink(Vec<BrokerId>),
}

/// An ISR change that the leader requests with AlterPartition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct IsrChange {
    /// The ID of the topic whose partition changes its ISR.
    pub topic_id: TopicId,
    /// The index of the partition whose ISR changes.
    pub partition: PartitionIndex,
    /// The leader epoch of the leader that requests the ISR change.
    pub leader_epoch: LeaderEpoch,
    /// The partition epoch on which the change is based.
    pub partition_epoch: PartitionEpoch,
    /// The proposed ISR, with the broker epoch of each replica's fetches (−1 if unknown).
    pub isr: Vec<(BrokerId, BrokerEpoch)>,
    /// The replicas that are added or removed.
    pub kind: IsrChangeKind,
}

/// The controller's response to an accepted ISR change.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AlterPartitionResult {
    /// The partition's leader epoch, as the controller knows it.
    pub leader_epoch: LeaderEpoch,
    /// The new partition epoch.
    pub partition_epoch: PartitionEpoch,
    /// The new ISR.
    pub isr: Vec<BrokerId>,
}

/// Whether an ISR change must be sent again.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum IsrOutcome {
    /// The ISR change does not need to be sent to the controller again.
    Settled,
    /// The leader must send the same ISR change to the controller again.
    Retry,
}

/// The leader that proposed an ISR change, as the sender of the change sees it.
pub trait IsrProposer: Send + Sync + Debug {
    /// The change of the ISR that is in flight.
    fn pending_isr_change(&self) -> Option<Arc<IsrChange>>;

    /// Applies the controller's response to `change`.
    fn finish_isr_change(
        &self,
        change: &Arc<IsrChange>,
        result: Result<AlterPartitionResult, ErrorCode>,
    ) -> IsrOutcome;
}

/// How the leader handles an AlterPartition error.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum IsrErrorAction {
    /// The controller definitely did not apply the ISR change, so the leader reverts to the
    /// committed ISR.
    Revert,
    /// The controller may have applied the ISR change, so the leader keeps it pending until the
    /// next metadata update.
    Await,
    /// The leader handles the AlterPartition error by sending the same ISR change to the controller
    /// again.
    Retry,
}

impl IsrChange {
    /// Whether this change adds replica `id` to the ISR.
    pub(crate) fn expands_by(&self, id: BrokerId) -> bool {
        self.kind == IsrChangeKind::Expand(id)
    }
}

impl IsrErrorAction {
    /// Returns how the leader must handle `code`, the error that the controller returned for a
    /// partition in an AlterPartition response.
    pub(crate) fn of(code: ErrorCode) -> Self {
        match code {
            ErrorCode::OPERATION_NOT_ATTEMPTED | ErrorCode::INELIGIBLE_REPLICA => Self::Revert,
            ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
            | ErrorCode::UNKNOWN_TOPIC_ID
            | ErrorCode::FENCED_LEADER_EPOCH
            | ErrorCode::INVALID_UPDATE_VERSION
            | ErrorCode::INVALID_REQUEST
            | ErrorCode::NEW_LEADER_ELECTED => Self::Await,
            _ => Self::Retry,
        }
    }
}
