//! Who may commit and fetch offsets.

use super::ConsumerGroup;
use keld_types::{ErrorCode, PartitionIndex, TopicId};

/// From this version of OffsetCommit on a member's epoch is understood.
const EPOCH_VERSION: i16 = 9;

/// Who commits, as he says of himself.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Committing<'a> {
    pub(crate) member: &'a str,
    pub(crate) epoch: i32,
    /// The version of OffsetCommit; `None` for offsets that are committed with a transaction.
    pub(crate) api_version: Option<i16>,
}

impl ConsumerGroup {
    /// Whether offsets of these partitions may be committed. A member that does not know its newest
    /// epoch yet may commit what it has had since the one that it knows (KIP-1251).
    pub(crate) fn validate_commit(
        &self,
        by: Committing<'_>,
        mut partitions: impl Iterator<Item = (TopicId, PartitionIndex)>,
    ) -> Result<(), ErrorCode> {
        if by.epoch < 0 && self.is_empty() {
            return Ok(());
        }
        let member = self.members.get(by.member).ok_or(ErrorCode::UNKNOWN_MEMBER_ID)?;
        let is_classic = member.about().classic.is_some();
        if !is_classic && by.api_version.is_some_and(|version| version < EPOCH_VERSION) {
            return Err(ErrorCode::UNSUPPORTED_VERSION);
        }
        let current = member.current();
        let had = |(topic, partition)| {
            current.held_since(topic, partition).is_some_and(|since| since <= by.epoch)
        };
        let may_commit = by.epoch == current.epoch
            || (by.epoch >= 0 && by.epoch < current.epoch && partitions.all(had));
        if may_commit { Ok(()) } else { Err(stale(is_classic)) }
    }

    /// Whether offsets may be fetched: by anybody who says nothing of himself, and by members in their
    /// epoch.
    pub(crate) fn validate_fetch(&self, member: Option<&str>, epoch: i32) -> Result<(), ErrorCode> {
        if member.is_none() && epoch < 0 {
            return Ok(());
        }
        let member = self.members.get(member.unwrap_or_default());
        let member = member.ok_or(ErrorCode::UNKNOWN_MEMBER_ID)?;
        if member.current().epoch == epoch {
            return Ok(());
        }
        Err(stale(member.about().classic.is_some()))
    }
}

fn stale(is_classic: bool) -> ErrorCode {
    if is_classic { ErrorCode::ILLEGAL_GENERATION } else { ErrorCode::STALE_MEMBER_EPOCH }
}
