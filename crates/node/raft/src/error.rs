//! Fatal violations of Raft's invariants.

use keld_types::{BrokerId, LeaderEpoch, Offset};

/// A fatal Raft error. The node must stop, because continuing could lose or change committed
/// metadata.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum RaftError {
    /// The leader's response would truncate committed records.
    #[error(
        "leader {leader} of epoch {epoch} diverges at offset {end}, below the high watermark {high_watermark}"
    )]
    CommittedDivergence {
        /// The leader that reported that this node's log diverges from its own.
        leader: BrokerId,
        /// The leader's epoch.
        epoch: LeaderEpoch,
        /// The offset to which the log would be truncated.
        end: Offset,
        /// The local high watermark.
        high_watermark: Offset,
    },
    /// Two nodes claim to lead the same epoch.
    #[error("epoch {epoch} has two leaders: {known} and {claimed}")]
    TwoLeaders {
        /// The epoch for which two leaders were seen.
        epoch: LeaderEpoch,
        /// The leader that this node already knew for the epoch.
        known: BrokerId,
        /// The second node that was reported as the leader of the same epoch.
        claimed: BrokerId,
    },
    /// The offset reported for an append or flush contradicts the log end offset that the Raft
    /// state machine knows.
    #[error("the log reports offset {reported}, but it ends at {end}")]
    LogMismatch {
        /// The offset that the driver reported for an append or flush.
        reported: Offset,
        /// The log end offset known to the state machine.
        end: Offset,
    },
}
