//! Moves a position back when the log that it refers to is gone: the topic was deleted and created
//! again, or a leader change truncated the log.
//!
//! A fetch names the topic's ID and the leader epoch of the last fetched batch, so the leader
//! rejects a position in another log instead of serving unrelated records.

use super::{Consumer, OffsetReset};
use crate::error::{ApiError, ClientError};
use keld_types::{ErrorCode, Offset, TopicId, TopicPartition};
use std::sync::{Arc, Weak};

/// A position that the consumer moved back by itself. See [`Consumer::take_rewinds`].
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Rewind {
    /// The partition whose position moved.
    pub partition: TopicPartition,
    /// The new position. Records that were returned from this offset on no longer exist.
    pub offset: Offset,
    /// Why the position moved.
    pub cause: RewindCause,
}

/// The reason for a [`Rewind`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum RewindCause {
    /// The topic was deleted and created again.
    Recreated,
    /// The partition lost its last records, for example in an unclean leader election.
    Truncated,
}

/// The consumer's reaction to a position that is outside the partition's log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum DataLossPolicy {
    /// It fails, but follows a recreated topic if it had read all known records of the old one.
    FailIfKnown,
    FailIfPossible,
    Continue,
}

impl DataLossPolicy {
    /// Whether a loss fails `poll` with `OFFSET_OUT_OF_RANGE`. [`OffsetReset::None`] has its own error.
    pub(super) fn fails(self, is_known: bool, reset: OffsetReset) -> bool {
        match self {
            Self::FailIfKnown => is_known && reset != OffsetReset::None,
            Self::FailIfPossible => true,
            Self::Continue => false,
        }
    }
}

/// The topic that a position refers to.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct TopicIdentity {
    /// Unknown until a leader accepts a fetch with it, because the cached ID may be outdated.
    pub(super) id: Option<TopicId>,
    /// The ID before `id`, which a lagging broker may still report.
    retired: Option<TopicId>,
    /// Whether the leader rejected `id` in the last fetch.
    pub(super) is_rejected: bool,
}

impl TopicIdentity {
    fn replace(&mut self, id: TopicId) {
        *self = Self { id: Some(id), retired: self.id, is_rejected: false };
    }
}

impl Consumer {
    /// Returns the positions that moved back since the last call. Call it after
    /// [`poll`](Self::poll) and before using its records, if the application stores offsets itself.
    pub fn take_rewinds(&mut self) -> Vec<Rewind> {
        self.assigned.values_mut().filter_map(|assigned| assigned.rewind.take()).collect()
    }

    /// Rewinds the partitions whose topic has a new ID in the metadata cache.
    pub(super) fn check_topic_ids(&mut self) {
        let metadata = self.client.metadata();
        // While a `Weak` points to the cache, every update moves it to another address.
        if std::ptr::eq(self.checked_metadata.as_ptr(), Arc::as_ptr(&metadata)) {
            return;
        }
        self.checked_metadata = Arc::downgrade(&metadata);

        if self.cluster_id != metadata.cluster_id {
            // After a failover to a mirror, the same offsets continue under other topic IDs.
            self.cluster_id.clone_from(&metadata.cluster_id);
            for assigned in self.assigned.values_mut() {
                assigned.topic = TopicIdentity::default();
                assigned.fetched_end = None;
                assigned.epochs.truncate(Offset::ZERO);
            }
        }
        // With KIP-848 the coordinator revokes the old topic and assigns the new one.
        if self.is_subscribed() && self.member().is_some() {
            return;
        }

        let mut recreated = Vec::new();
        for (partition, assigned) in &mut self.assigned {
            let cached = metadata.topics.get(&partition.topic).map(|topic| topic.id);
            let Some((old, new)) = assigned.topic.id.zip(cached) else { continue };
            if new == old || new == TopicId::ZERO || Some(new) == assigned.topic.retired {
                continue;
            }
            if new.continues(old) {
                // An undeleted topic has its old records at their old offsets.
                assigned.topic.replace(new);
            } else if assigned.topic.is_rejected {
                assigned.topic.replace(new);
                recreated.push(partition.clone());
            } else {
                // The leader decides. Until then, no record may pass for one of the new topic.
                assigned.buffer = None;
                self.client.make_stale();
                self.checked_metadata = Weak::new();
            }
        }

        for partition in recreated {
            self.rewind(Rewind { partition, offset: Offset::ZERO, cause: RewindCause::Recreated });
        }
    }

    /// Returns the error of a partition that [`rewind`](Self::rewind) has stopped.
    pub(super) fn check_failures(&mut self) -> Result<(), ClientError> {
        if !self.may_have_failure {
            return Ok(());
        }

        let failure = self.assigned.values().find_map(|assigned| assigned.failure.clone());
        self.may_have_failure = failure.is_some();
        failure.map_or(Ok(()), Err)
    }

    /// Applies `rewind`, unless the application wants an error. That error persists until a seek.
    pub(super) fn rewind(&mut self, rewind: Rewind) {
        let Rewind { partition, offset, cause } = rewind.clone();
        let Some(assigned) = self.assigned.get_mut(&partition) else { return };
        let reason = match cause {
            RewindCause::Recreated => "the topic was deleted or recreated".to_owned(),
            RewindCause::Truncated => format!("the log was truncated to offset {offset}"),
        };

        let is_known = cause == RewindCause::Truncated
            || assigned.position.zip(assigned.high_watermark).is_some_and(|(at, end)| at < end);
        self.may_have_failure = true;
        assigned.epochs.truncate(offset);
        if self.on_data_loss.fails(is_known, self.config.offset_reset) {
            let error = ApiError { code: ErrorCode::OFFSET_OUT_OF_RANGE, message: Some(reason) };
            let what = format!("fetching {partition}");
            assigned.failure = Some(ClientError::Api { what, error });
        } else if self.config.offset_reset == OffsetReset::None {
            tracing::warn!(%partition, "{reason}");
            assigned.failure = Some(ClientError::NoOffset { partition });
        } else {
            tracing::warn!(%partition, "{reason}: continuing at offset {offset}");
            // A recreation that the application has not seen yet outweighs a truncation.
            let unseen = assigned.rewind.take().filter(|it| it.cause == RewindCause::Recreated);
            assigned.seek(offset);
            assigned.rewind = unseen.or(Some(rewind));
        }
    }
}
