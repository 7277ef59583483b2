//! Reads and writes groups' committed offsets for a cluster link, which copies them from another
//! cluster along with the mirrored topics.
//!
//! The link decides which offsets to write, and writes them while it still holds the same lock.

use super::{GroupShard, ShareGroupResponse};
use crate::current_time::Now;
use crate::mirror_offset_origin::OffsetOrigin;
use crate::offsets::CommittedOffset;
use crate::record;
use crate::request::STRING_LENGTH_MAX;
use crate::shard_output::{Reply, ReplyToken, Step};
use keld_types::{
    ErrorCode, GroupId, LeaderEpoch, Offset, PartitionIndex, TopicId, TopicName, TopicPartition,
};
use keld_wire::messages::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, InitializeShareGroupStateRequest,
};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A group's committed offset, with whether a client or a cluster link committed it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StoredOffset {
    /// The group's committed position in the partition: the offset of the next record to consume.
    pub offset: Offset,
    /// The leader epoch of the last record that the group consumed before it committed, or −1 if
    /// unknown.
    pub leader_epoch: LeaderEpoch,
    /// The metadata string that the client committed with the offset.
    pub metadata: Arc<str>,
    /// When the offset was committed, in Unix milliseconds. Offset retention is measured from this
    /// time.
    pub commit_timestamp_ms: i64,
    /// Whether a client or a cluster link committed the offset.
    pub origin: OffsetOrigin,
}

impl GroupShard {
    /// The `keld.mirror.epoch` with which commits on `topic` are marked, if it is a mirror.
    pub(super) fn mirror_epoch_of_commit(&self, topic: &str) -> Option<LeaderEpoch> {
        // After `failback` the epoch is 0 until the link has reached the source. Until then the log
        // is not truncated, so the commit still refers to the topic's former history.
        self.cluster.mirror_epoch(topic).filter(|epoch| epoch.get() > 0)
    }

    pub(super) fn origin_of_commit(
        &self,
        mirror_epoch: Option<LeaderEpoch>,
        group: &str,
        (topic, partition): (&str, i32),
    ) -> OffsetOrigin {
        let Some(epoch) = mirror_epoch else { return OffsetOrigin::Unmarked };
        let partitions = self.offsets.of_group(group).and_then(|it| it.get(topic));
        let before = partitions.and_then(|it| it.get(&PartitionIndex::new(partition)));
        let copied = match before.map(|it| (it.origin, it.offset)) {
            Some((OffsetOrigin::Copied, offset)) => offset,
            Some((OffsetOrigin::OnMirror(known, copied), _)) if known == epoch => copied,
            _ => Offset::NONE,
        };
        OffsetOrigin::OnMirror(epoch, copied)
    }

    /// The committed offsets of a group, without those of deleted topics.
    pub fn stored_offsets(&self, group: &GroupId) -> BTreeMap<TopicPartition, StoredOffset> {
        let mut stored = BTreeMap::new();
        for (name, partitions) in self.offsets.of_group(group.as_str()).into_iter().flatten() {
            let Some(topic) = self.cluster.topic(name.as_str()) else { continue };
            for (index, committed) in partitions {
                if committed.topic_id == topic.id || committed.topic_id == TopicId::ZERO {
                    let offset = StoredOffset {
                        offset: committed.offset,
                        leader_epoch: committed.leader_epoch,
                        metadata: Arc::clone(&committed.metadata),
                        commit_timestamp_ms: committed.commit_timestamp_ms,
                        origin: committed.origin,
                    };
                    stored.insert(TopicPartition::new(name.clone(), *index), offset);
                }
            }
        }
        stored
    }

    /// Whether the group is consuming `topic`. That is the case if a member subscribes to it, or if
    /// an open transaction contains one of the group's offset commits for it.
    pub fn is_consuming(&self, group: &GroupId, topic: &TopicName) -> bool {
        let is_empty = self.classic.get(group).is_some_and(|it| it.members().next().is_none());
        (!is_empty && self.is_subscribed(group, topic))
            || self.offsets.unstable_of_group(group.as_str()).any(|(name, _)| name == topic)
    }

    /// Commits `offsets` for a group atomically, and replies [`Reply::Done`] once their records are
    /// committed. If `offsets` is empty, the reply waits for earlier writes. If the group does not
    /// exist, it is created without members, and classic, consumer or streams protocol members can
    /// join it later.
    pub fn store_offsets(
        &mut self,
        group: &GroupId,
        offsets: &BTreeMap<TopicPartition, StoredOffset>,
        token: ReplyToken,
        now: Now,
    ) -> Step {
        self.assert_may_act();
        let record = |(at, stored): (&TopicPartition, &StoredOffset)| {
            if group.as_str().len() > STRING_LENGTH_MAX {
                return Err(ErrorCode::INVALID_GROUP_ID);
            }
            if self.share.contains_key(group) {
                return Err(ErrorCode::GROUP_ID_NOT_FOUND);
            }
            if self.is_metadata_too_long(&stored.metadata) {
                return Err(ErrorCode::OFFSET_METADATA_TOO_LARGE);
            }
            let topic = self.cluster.topic(at.topic.as_str());
            let committed = CommittedOffset {
                record_offset: Offset::NONE,
                offset: stored.offset,
                leader_epoch: stored.leader_epoch.max(LeaderEpoch::NONE),
                metadata: Arc::clone(&stored.metadata),
                commit_timestamp_ms: stored.commit_timestamp_ms,
                expire_timestamp_ms: None,
                topic_id: topic.ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)?.id,
                origin: stored.origin,
            };
            Ok(record::offset_commit(group, &at.topic, at.partition, &committed))
        };
        match offsets.iter().map(record).collect::<Result<Vec<_>, _>>() {
            Ok(records) => {
                self.out.records.extend(records);
                self.ctx(now).hold(token, Reply::Done);
            }
            Err(code) => self.ctx(now).reply(token, Reply::Error(code)),
        }
        self.step(now)
    }

    /// Returns a share group's epoch, or `None` if the group does not exist. The epoch always
    /// changes when the last member leaves.
    pub fn share_group_epoch(&self, group: &GroupId) -> Option<i32> {
        self.share.get(group).map(crate::share::ShareGroup::group_epoch)
    }

    /// Sets a share group's start offsets for a cluster link that copies them from another cluster.
    /// Unlike with [`alter_share_offsets`](Self::alter_share_offsets), a member that joins
    /// meanwhile waits until the share coordinator has stored them. Otherwise the member's
    /// heartbeat would initialize the partitions again, from `share.auto.offset.reset`.
    pub fn copy_share_offsets(
        &mut self,
        request: &AlterShareGroupOffsetsRequest,
        token: ReplyToken,
        now: Now,
    ) -> (Step, ShareGroupResponse<AlterShareGroupOffsetsResponse, InitializeShareGroupStateRequest>)
    {
        let (step, answer) = self.alter_share_offsets(request, token, now);
        if let Some(initialize) = &answer.request {
            let asked =
                self.share_init_requested.entry(GroupId::new(&*request.group_id)).or_default();
            let topics = initialize.topics.iter().map(|topic| TopicId::new(topic.topic_id));
            asked.extend(topics.map(|topic| (topic, now.wall_ms)));
        }
        (step, answer)
    }
}
