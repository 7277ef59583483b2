//! Removes expired offsets and the offsets of deleted topics, and moves those of renamed topics.
//!
//! Each call produces a bounded number of tombstones, because they are appended as one batch. The
//! next call continues with the rest.

use super::GroupShard;
use crate::classic::{ExpiryBase, State};
use crate::current_time::Now;
use crate::offsets::CommittedOffset;
use crate::record::{self, CoordinatorRecord};
use crate::timers::TimerKey;
use keld_types::{GroupId, Offset, PartitionIndex, TopicId, TopicName};
use std::collections::BTreeSet;
use std::time::Duration;

/// Maximum bytes of tombstones that the group coordinator appends in one batch. It is well below
/// any sensible `max.message.bytes`.
const TOMBSTONE_BYTES_MAX: usize = 256 * 1024;

/// The interval at which offsets of a renamed topic are checked for the end of their transaction.
const PENDING_MOVE_INTERVAL: Duration = Duration::from_millis(250);

fn is_of_topic(committed: &CommittedOffset, id: TopicId) -> bool {
    committed.topic_id == id || committed.topic_id == TopicId::ZERO
}

impl GroupShard {
    /// Schedules the move of offsets whose topic was renamed while no coordinator served them.
    pub(super) fn find_renamed_topics(&mut self, now: Now) {
        let mut stored = BTreeSet::new();
        let groups = self.offsets.groups().chain(self.offsets.pending());
        for (topic, partitions) in groups.flat_map(|(_, topics)| topics) {
            stored.extend(partitions.values().map(|committed| (topic, committed.topic_id)));
        }
        let renamed =
            stored.into_iter().filter(|(_, id)| self.cluster.renamed_topic(*id).is_some());
        let renamed: Vec<_> = renamed.map(|(topic, id)| (topic.clone(), id)).collect();
        if !renamed.is_empty() {
            self.deleted_topics.extend(renamed);
            self.schedule(TimerKey::TopicDeletion, Duration::ZERO, now);
        }
    }

    /// Whether a newer offset for `topic` may still be stored under the name that it had before.
    pub(super) fn awaits_moved_offset(
        &self,
        group: &str,
        topic: &TopicName,
        partition: PartitionIndex,
    ) -> bool {
        self.deleted_topics.iter().any(|(from, id)| {
            let committed =
                self.offsets.of_group(group).and_then(|it| it.get(from)?.get(&partition));
            let is_left = committed.is_some_and(|it| is_of_topic(it, *id))
                || self.offsets.is_unstable(group, from, partition);
            is_left && self.cluster.renamed_topic(*id).is_some_and(|(to, _)| to == *topic)
        })
    }

    /// The records that move a committed offset of the topic `from` to its new name `to`. None yet
    /// while an offset of another deleted topic has that key.
    fn moved_offset(
        &self,
        (group, partition): (&GroupId, PartitionIndex),
        committed: &CommittedOffset,
        from: &TopicName,
        (to, topic_id): &(TopicName, TopicId),
    ) -> Vec<CoordinatorRecord> {
        let moved = CommittedOffset {
            record_offset: Offset::NONE,
            // The record format with an expiry has no topic ID.
            expire_timestamp_ms: None,
            topic_id: *topic_id,
            ..committed.clone()
        };
        let commit = record::offset_commit(group, to, partition, &moved);
        // Any record under the old key would override what an open transaction is about to commit.
        let is_stable = !self.offsets.is_unstable(group.as_str(), from, partition);
        if from == to {
            return is_stable.then_some(commit).into_iter().collect();
        }

        let tombstone = is_stable.then(|| record::offset_tombstone(group, from, partition));
        let is_leaving = |present: &CommittedOffset| {
            self.deleted_topics.iter().any(|(name, id)| name == to && is_of_topic(present, *id))
        };
        let topics = self.offsets.of_group(group.as_str());
        let is_newest = match topics.and_then(|topics| topics.get(to)?.get(&partition)) {
            Some(present) if present.topic_id == *topic_id => {
                is_stable && committed.commit_timestamp_ms >= present.commit_timestamp_ms
            }
            Some(present) if is_leaving(present) => return Vec::new(),
            _ => true,
        };
        is_newest.then_some(commit).into_iter().chain(tombstone).collect()
    }

    pub(super) fn remove_deleted_topics(&mut self, now: Now) {
        let renamed: Vec<_> =
            self.deleted_topics.iter().map(|(_, id)| self.cluster.renamed_topic(*id)).collect();
        let settled = self.offsets.groups().map(|entry| (entry, true));
        let pending = self.offsets.pending().map(|entry| (entry, false));

        let mut records = Vec::new();
        let mut length = 0;
        let mut unfinished = BTreeSet::new();
        for ((group, topics), is_settled) in settled.chain(pending) {
            for ((topic, id), renamed) in self.deleted_topics.iter().zip(&renamed) {
                for (partition, committed) in topics.get(topic).into_iter().flatten() {
                    if !is_of_topic(committed, *id) || length >= TOMBSTONE_BYTES_MAX {
                        continue;
                    }
                    if renamed.is_some() && !is_settled {
                        unfinished.insert(*id);
                        continue;
                    }
                    let more = match renamed {
                        Some(to) => self.moved_offset((group, *partition), committed, topic, to),
                        None => vec![record::offset_tombstone(group, topic, *partition)],
                    };
                    length += more.iter().map(CoordinatorRecord::length).sum::<usize>();
                    records.extend(more);
                }
            }
        }
        let deleted = self.deleted_topics.iter().map(|(_, id)| *id).collect();
        records.extend(self.without_shared_topics(&deleted, now));
        if records.is_empty() {
            self.deleted_topics.retain(|(_, id)| unfinished.contains(id));
            if !unfinished.is_empty() {
                self.schedule(TimerKey::TopicDeletion, PENDING_MOVE_INTERVAL, now);
            }
        } else {
            // Run again for what did not fit, and to confirm that nothing is left.
            self.out.records.extend(records);
            self.schedule(TimerKey::TopicDeletion, Duration::ZERO, now);
        }
    }

    /// Removes expired offsets, and groups that have neither members nor offsets.
    pub(super) fn sweep(&mut self, now: Now) {
        let newer = self.consumer.keys().chain(self.streams.keys());
        let ids: Vec<GroupId> = self.classic.keys().chain(newer).cloned().collect();
        let mut records = Vec::new();
        let mut length = 0;
        let mut is_complete = true;
        for id in ids {
            if length >= TOMBSTONE_BYTES_MAX {
                is_complete = false;
                break;
            }
            let tombstones = self.expire_group(&id, now, TOMBSTONE_BYTES_MAX - length);
            length += tombstones.iter().map(CoordinatorRecord::length).sum::<usize>();
            records.extend(tombstones);
        }
        self.out.records.extend(records);
        let delay = if is_complete { self.config.retention_check_interval } else { Duration::ZERO };
        self.schedule(TimerKey::Sweep, delay, now);
    }

    fn expire_group(&self, id: &GroupId, now: Now, bytes_max: usize) -> Vec<CoordinatorRecord> {
        let consumer = self.consumer.get(id);
        let streams = self.streams.get(id);
        let (base, is_empty) = match (consumer, streams, self.classic.get(id)) {
            (Some(consumer), _, _) => (ExpiryBase::Commit, consumer.is_empty()),
            (None, Some(streams), _) => (ExpiryBase::Commit, streams.is_empty()),
            (None, None, Some(group)) => (group.expiry_base(), group.state() == State::Empty),
            (None, None, None) => return Vec::new(),
        };
        let mut records = Vec::new();
        let mut length = 0;
        let mut all_expired = !self.offsets.has_open_transactions(id.as_str());
        for (topic, partitions) in self.offsets.of_group(id.as_str()).into_iter().flatten() {
            let in_use = self.is_subscribed(id, topic) || self.cluster.keeps_offsets(id.as_str());
            for (partition, committed) in partitions {
                // A tombstone would also remove what an open transaction is about to commit.
                let expires = !in_use
                    && self.is_expired(committed, base, now)
                    && !self.offsets.is_unstable(id.as_str(), topic, *partition);
                if expires && length < bytes_max {
                    let tombstone = record::offset_tombstone(id, topic, *partition);
                    length += tombstone.length();
                    records.push(tombstone);
                } else {
                    all_expired = false;
                }
            }
        }
        if all_expired && is_empty {
            match (consumer, streams) {
                (Some(consumer), _) => records.extend(consumer.tombstones(id)),
                (None, Some(streams)) => records.extend(streams.tombstones(id)),
                (None, None) => records.push(record::group_tombstone(id)),
            }
        }
        records
    }

    fn is_expired(&self, committed: &CommittedOffset, base: ExpiryBase, now: Now) -> bool {
        let since = match base {
            ExpiryBase::Never => return false,
            ExpiryBase::Commit => committed.commit_timestamp_ms,
            ExpiryBase::Since(timestamp_ms) => timestamp_ms,
        };
        let now_ms = now.wall_ms.saturating_sub(self.expiry_delay_ms);
        match committed.expire_timestamp_ms {
            Some(expiry) => now_ms >= expiry,
            None => now_ms.saturating_sub(since) >= self.config.offsets_retention_ms,
        }
    }
}
