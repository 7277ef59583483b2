//! Offset rules of a classic group: validation of commits and deletions, and expiry.

use super::{ClassicGroup, State};
use crate::shard_output::ShardContext;
use keld_types::{ErrorCode, Generation, MemberId};

/// The time from which the retention period of a group's committed offset is measured, if the
/// offset has no explicit expiry time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ExpiryBase {
    /// Retention is measured from the time at which the offset was committed.
    Commit,
    /// The retention period of the committed offset starts at this time, when its group became
    /// empty (Unix milliseconds).
    Since(i64),
    /// The group is still using the committed offset, so the offset does not expire.
    Never,
}

/// The member identity in an offset commit request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Committer<'a> {
    pub(crate) member: &'a MemberId,
    pub(crate) instance_id: Option<&'a str>,
    pub(crate) generation: Generation,
}

impl ClassicGroup {
    /// Validates an offset commit. A member's commit also renews its session.
    pub(crate) fn validate_commit(
        &self,
        ctx: &mut ShardContext<'_>,
        by: Committer<'_>,
    ) -> Result<(), ErrorCode> {
        let is_outsider =
            by.generation.get() < 0 && by.member.as_str().is_empty() && by.instance_id.is_none();
        if self.state == State::Dead {
            return Err(ErrorCode::COORDINATOR_NOT_AVAILABLE);
        }
        if by.generation.get() < 0 && self.state == State::Empty {
            return Ok(());
        }
        if is_outsider {
            return match self.state {
                State::Empty => Ok(()),
                _has_members => Err(ErrorCode::UNKNOWN_MEMBER_ID),
            };
        }
        self.validate_member(by.member, by.instance_id)?;
        if by.generation != self.generation {
            return Err(ErrorCode::ILLEGAL_GENERATION);
        }
        match self.state {
            State::CompletingRebalance => Err(ErrorCode::REBALANCE_IN_PROGRESS),
            State::Stable | State::PreparingRebalance => {
                self.refresh_session(ctx, by.member);
                Ok(())
            }
            State::Empty | State::Dead => Ok(()),
        }
    }

    /// Validates a transactional offset commit. A request without member identity is accepted,
    /// because older versions do not carry one.
    pub(crate) fn validate_staging(&self, by: Committer<'_>) -> Result<(), ErrorCode> {
        if self.state == State::Dead {
            return Err(ErrorCode::COORDINATOR_NOT_AVAILABLE);
        }
        let names_nobody = by.member.as_str().is_empty() && by.instance_id.is_none();
        if by.generation.get() < 0 && (self.state == State::Empty || names_nobody) {
            return Ok(());
        }
        self.validate_member(by.member, by.instance_id)?;
        if by.generation == self.generation { Ok(()) } else { Err(ErrorCode::ILLEGAL_GENERATION) }
    }

    /// Validates an OffsetDelete request. A group that has members allows the request only if its
    /// protocol type is `consumer`.
    pub(crate) fn validate_offset_delete(&self) -> Result<(), ErrorCode> {
        match self.state {
            State::Dead => Err(ErrorCode::GROUP_ID_NOT_FOUND),
            State::Empty => Ok(()),
            State::Stable | State::PreparingRebalance | State::CompletingRebalance => {
                if self.uses_consumer_protocol() { Ok(()) } else { Err(ErrorCode::NON_EMPTY_GROUP) }
            }
        }
    }

    pub(crate) fn validate_delete(&self) -> Result<(), ErrorCode> {
        match self.state {
            State::Dead => Err(ErrorCode::GROUP_ID_NOT_FOUND),
            State::Empty => Ok(()),
            State::Stable | State::PreparingRebalance | State::CompletingRebalance => {
                Err(ErrorCode::NON_EMPTY_GROUP)
            }
        }
    }

    /// Returns the time from which the retention of the group's offsets is measured. Offsets never
    /// expire during a rebalance, since members are about to fetch them (KAFKA-13636).
    pub(crate) fn expiry_base(&self) -> ExpiryBase {
        if self.protocol_type.is_none() {
            return ExpiryBase::Commit;
        }
        match self.state {
            State::Empty => self.state_timestamp_ms.map_or(ExpiryBase::Commit, ExpiryBase::Since),
            State::Stable if self.uses_consumer_protocol() && self.subscribed_topics.is_some() => {
                ExpiryBase::Commit
            }
            State::Stable
            | State::PreparingRebalance
            | State::CompletingRebalance
            | State::Dead => ExpiryBase::Never,
        }
    }
}
