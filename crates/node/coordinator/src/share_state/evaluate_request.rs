//! Evaluates a request for one share partition without changing any state.
//!
//! Two epochs fence stale writers. The state epoch fences those that read the state before it was
//! reset. The leader epoch fences former partition leaders once the next leader has read the state.

use super::delivery_state_ranges::Deliveries;
use super::partition_requests::{ShareStateOperation, ShareStateResult};
use super::state::{ShareState, Snapshot, Update};
use keld_types::{ErrorCode, Offset};

/// The record that the share coordinator writes for a request: a snapshot, an update or a
/// tombstone.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Decision {
    Snapshot(Snapshot),
    Update(Update),
    Delete,
}

/// The share coordinator's result for a request on one share partition. It comes with the log
/// record, if any, that must be committed before the result is returned.
pub(super) type EvaluatedRequest = (ShareStateResult, Option<Decision>);

/// The inputs with which the share coordinator evaluates a request for one share partition: its
/// stored state, the snapshot interval and the current time.
#[derive(Clone, Copy, Debug)]
pub(super) struct PartitionContext<'a> {
    pub(super) state: Option<&'a ShareState>,
    /// Whether the topic partition exists.
    pub(super) exists: bool,
    pub(super) updates_per_snapshot: i32,
    pub(super) now_ms: i64,
}

impl PartitionContext<'_> {
    pub(super) fn decide(self, call: ShareStateOperation) -> EvaluatedRequest {
        let decided = match call {
            ShareStateOperation::Initialize { state_epoch, start_offset } => {
                self.initialize(state_epoch, start_offset)
            }
            ShareStateOperation::Read { leader_epoch } => self.read(leader_epoch),
            ShareStateOperation::ReadSummary => self.read_summary(),
            ShareStateOperation::Delete => self.delete(),
            ShareStateOperation::Write { .. } => self.write(call),
        };
        decided.unwrap_or_else(|refused| (refused, None))
    }

    fn initialize(
        self,
        state_epoch: i32,
        start_offset: Offset,
    ) -> Result<EvaluatedRequest, ShareStateResult> {
        check(state_epoch, "state epoch")?;
        if self.state.is_some_and(|known| known.now.state_epoch > state_epoch) {
            return Err(fenced_state_epoch());
        }
        self.check_exists()?;
        let snapshot = Snapshot {
            snapshot_epoch: self.state.map_or(0, |it| it.now.snapshot_epoch.saturating_add(1)),
            state_epoch,
            leader_epoch: 0,
            start_offset,
            // Nothing has been delivered yet. Without a start offset the count is unknown.
            delivery_complete_count: if start_offset == Offset::NONE { -1 } else { 0 },
            created_ms: self.now_ms,
            written_ms: self.now_ms,
            deliveries: Deliveries::default(),
        };
        Ok((ShareStateResult::done(), Some(Decision::Snapshot(snapshot))))
    }

    fn read(self, leader_epoch: i32) -> Result<EvaluatedRequest, ShareStateResult> {
        check(leader_epoch, "leader epoch")?;
        let known = self.known("Read")?;
        check_leader(known, leader_epoch)?;
        self.check_exists()?;
        let answer = known.answer();
        if known.now.leader_epoch == leader_epoch {
            return Ok((answer, None));
        }
        // Record the new leader epoch, which fences earlier leaders.
        let update = Update {
            snapshot_epoch: known.now.snapshot_epoch,
            leader_epoch,
            start_offset: known.now.start_offset,
            delivery_complete_count: known.now.delivery_complete_count,
            deliveries: Deliveries::default(),
        };
        Ok((answer, Some(self.next_record(known, update))))
    }

    fn read_summary(self) -> Result<EvaluatedRequest, ShareStateResult> {
        self.check_exists()?;
        let mut answer = self.state.map_or_else(ShareStateResult::done, ShareState::answer);
        answer.batches.clear();
        Ok((answer, None))
    }

    fn delete(self) -> Result<EvaluatedRequest, ShareStateResult> {
        self.check_exists()?;
        Ok((ShareStateResult::done(), self.state.map(|_| Decision::Delete)))
    }

    fn write(self, call: ShareStateOperation) -> Result<EvaluatedRequest, ShareStateResult> {
        let ShareStateOperation::Write {
            state_epoch,
            leader_epoch,
            start_offset,
            delivery_complete_count,
            batches,
        } = call
        else {
            return Err(invalid("not a write"));
        };
        check(leader_epoch, "leader epoch")?;
        check(state_epoch, "state epoch")?;
        let known = self.known("Write")?;
        check_leader(known, leader_epoch)?;
        if known.now.state_epoch > state_epoch {
            return Err(fenced_state_epoch());
        }
        self.check_exists()?;
        let known_start = known.now.start_offset;
        let known_count = known.now.delivery_complete_count;
        let next_start = start_offset.max(known_start);
        let update = Update {
            snapshot_epoch: known.now.snapshot_epoch,
            leader_epoch: known.now.leader_epoch,
            start_offset: next_start,
            // For the same start offset, the higher count is the more recent one.
            delivery_complete_count: match start_offset.cmp(&known_start) {
                std::cmp::Ordering::Less => known_count,
                std::cmp::Ordering::Equal => delivery_complete_count.max(known_count),
                std::cmp::Ordering::Greater => delivery_complete_count,
            },
            deliveries: Deliveries::of(batches, next_start).map_err(invalid)?,
        };
        Ok((ShareStateResult::done(), Some(self.next_record(known, update))))
    }

    /// Returns `update` as an update record, or as a full snapshot of the share partition once
    /// enough updates have accumulated since the last snapshot.
    fn next_record(self, known: &ShareState, update: Update) -> Decision {
        if known.updates < self.updates_per_snapshot {
            return Decision::Update(update);
        }
        let mut next = known.clone();
        next.apply(&update);
        Decision::Snapshot(Snapshot {
            snapshot_epoch: known.now.snapshot_epoch.saturating_add(1),
            created_ms: self.now_ms,
            written_ms: self.now_ms,
            ..next.now
        })
    }

    fn known(&self, what: &str) -> Result<&ShareState, ShareStateResult> {
        self.state.ok_or_else(|| {
            invalid(format!("{what} operation on uninitialized share partition not allowed."))
        })
    }

    fn check_exists(&self) -> Result<(), ShareStateResult> {
        if self.exists {
            return Ok(());
        }
        let message = "This server does not host this topic-partition.";
        Err(ShareStateResult::refused(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, message))
    }
}

pub(super) fn invalid(message: impl Into<String>) -> ShareStateResult {
    ShareStateResult::refused(ErrorCode::INVALID_REQUEST, message)
}

fn check(epoch: i32, what: &str) -> Result<(), ShareStateResult> {
    let refused = || invalid(format!("The {what} cannot be a negative number."));
    if epoch < 0 { Err(refused()) } else { Ok(()) }
}

fn check_leader(known: &ShareState, leader_epoch: i32) -> Result<(), ShareStateResult> {
    if known.now.leader_epoch <= leader_epoch {
        return Ok(());
    }
    let message = "The leader epoch in the request is older than the epoch on the broker.";
    Err(ShareStateResult::refused(ErrorCode::FENCED_LEADER_EPOCH, message))
}

fn fenced_state_epoch() -> ShareStateResult {
    let message = "The share coordinator rejected the request because the share-group state epoch did not match.";
    ShareStateResult::refused(ErrorCode::FENCED_STATE_EPOCH, message)
}
