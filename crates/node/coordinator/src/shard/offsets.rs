//! OffsetCommit, OffsetFetch and OffsetDelete.

use super::GroupShard;
use crate::classic::Committer;
use crate::consumer::CommitIdentity;
use crate::current_time::Now;
use crate::offsets::CommittedOffset;
use crate::record;
use crate::request::STRING_LENGTH_MAX;
use crate::shard_output::{Reply, ReplyToken, ShardContext, Step};
use keld_types::{
    ErrorCode, Generation, GroupId, LeaderEpoch, MemberId, Offset, PartitionIndex, TopicId,
    TopicName,
};
use keld_wire::Str;
use keld_wire::coordinator_records::OffsetCommitKey;
use keld_wire::messages::offset_commit_response::{
    OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use keld_wire::messages::offset_delete_response::{
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use keld_wire::messages::offset_fetch_request::OffsetFetchRequestGroup;
use keld_wire::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartitions, OffsetFetchResponseTopics,
};
use keld_wire::messages::{
    OffsetCommitRequest, OffsetCommitResponse, OffsetDeleteRequest, OffsetDeleteResponse,
};
use std::sync::Arc;

/// First OffsetCommit version that returns `GROUP_ID_NOT_FOUND` for a missing group.
const COMMIT_NOT_FOUND_VERSION: i16 = 9;

impl GroupShard {
    /// Handles OffsetCommit. The caller has filled in topic names and IDs and checked that the
    /// partitions exist.
    pub fn commit_offsets(
        &mut self,
        request: &OffsetCommitRequest,
        api_version: i16,
        token: ReplyToken,
        now: Now,
    ) -> Step {
        self.assert_may_act();
        if let Err(error) = self.validate_commit(request, api_version, now) {
            self.ctx(now).reply(token, Reply::Error(error));
            return self.step(now);
        }
        let expire_timestamp_ms = match request.retention_time_ms {
            -1 => None,
            retention_ms => Some(now.wall_ms.saturating_add(retention_ms)),
        };
        let mut topics = Vec::with_capacity(request.topics.len());
        for topic in &request.topics {
            let mut key = OffsetCommitKey {
                group: request.group_id.clone(),
                topic: topic.name.clone(),
                ..OffsetCommitKey::default()
            };
            let mirror_epoch = self.mirror_epoch_of_commit(&topic.name);
            let mut partitions = Vec::with_capacity(topic.partitions.len());
            for partition in &topic.partitions {
                let metadata = partition.committed_metadata.as_deref().unwrap_or_default();
                let error_code = if self.is_metadata_too_long(metadata) {
                    ErrorCode::OFFSET_METADATA_TOO_LARGE
                } else {
                    let committed = CommittedOffset {
                        record_offset: Offset::NONE,
                        offset: Offset::new(partition.committed_offset),
                        leader_epoch: LeaderEpoch::new(partition.committed_leader_epoch.max(-1)),
                        metadata: Arc::from(metadata),
                        commit_timestamp_ms: now.wall_ms,
                        expire_timestamp_ms,
                        topic_id: TopicId::new(topic.topic_id),
                        origin: self.origin_of_commit(
                            mirror_epoch,
                            &request.group_id,
                            (topic.name.as_str(), partition.partition_index),
                        ),
                    };
                    key.partition = partition.partition_index;
                    self.out.records.push(record::keyed_offset_commit(&key, &committed));
                    ErrorCode::NONE
                };
                partitions.push(OffsetCommitResponsePartition {
                    partition_index: partition.partition_index,
                    error_code,
                    ..OffsetCommitResponsePartition::default()
                });
            }
            topics.push(OffsetCommitResponseTopic {
                name: key.topic,
                topic_id: topic.topic_id,
                partitions,
                ..OffsetCommitResponseTopic::default()
            });
        }
        let response = OffsetCommitResponse { topics, ..OffsetCommitResponse::default() };
        self.ctx(now).hold(token, Reply::OffsetCommit(response));
        self.step(now)
    }

    /// Whether an offset's `metadata` string exceeds `offset.metadata.max.bytes`. The length is
    /// counted in UTF-16 code units, as in Java.
    pub(super) fn is_metadata_too_long(&self, metadata: &str) -> bool {
        let max = self.config.offset_metadata_length_max;
        metadata.len() > max && metadata.encode_utf16().count() > max
    }

    fn validate_commit(
        &mut self,
        request: &OffsetCommitRequest,
        api_version: i16,
        now: Now,
    ) -> Result<(), ErrorCode> {
        let id = request.group_id.as_str();
        if id.len() > STRING_LENGTH_MAX {
            return Err(ErrorCode::INVALID_GROUP_ID);
        }
        if let Some(group) = self.consumer.get(id) {
            let by = CommitIdentity {
                member: &request.member_id,
                epoch: request.generation_id_or_member_epoch,
                api_version: Some(api_version),
            };
            let partitions = request.topics.iter().flat_map(|topic| {
                let id = TopicId::new(topic.topic_id);
                let partitions = topic.partitions.iter();
                partitions.map(move |it| (id, PartitionIndex::new(it.partition_index)))
            });
            return group.validate_commit(by, partitions);
        }
        if let Some(group) = self.streams.get(id) {
            let by = CommitIdentity {
                member: &request.member_id,
                epoch: request.generation_id_or_member_epoch,
                api_version: Some(api_version),
            };
            let partitions = request.topics.iter().flat_map(|topic| {
                topic.partitions.iter().map(|it| (&*topic.name, it.partition_index))
            });
            return group.validate_commit(by, partitions);
        }
        let generation = Generation::new(request.generation_id_or_member_epoch);
        if self.share.contains_key(id) {
            return Err(ErrorCode::GROUP_ID_NOT_FOUND);
        }
        let by = Committer {
            member: &MemberId::new(&*request.member_id),
            instance_id: request.group_instance_id.as_deref(),
            generation,
        };
        let Self { classic, config, timers, out, .. } = self;
        match classic.get(id) {
            Some(group) => {
                group.validate_commit(&mut ShardContext { config, timers, out, now }, by)
            }
            // An admin client or a manually assigned consumer. Its offsets create a simple group.
            None if generation.get() < 0 => Ok(()),
            None if api_version >= COMMIT_NOT_FOUND_VERSION => Err(ErrorCode::GROUP_ID_NOT_FOUND),
            None => Err(ErrorCode::ILLEGAL_GENERATION),
        }
    }

    /// Handles OffsetFetch for one group. The caller has filled in the topic names.
    pub fn fetch_offsets(
        &mut self,
        request: &OffsetFetchRequestGroup,
        require_stable: bool,
        token: ReplyToken,
        now: Now,
    ) -> Step {
        self.assert_may_act();
        let reply = match self.validate_fetch(request) {
            Err(error) => Reply::Error(error),
            Ok(is_known) => Reply::OffsetFetch(OffsetFetchResponseGroup {
                group_id: request.group_id.clone(),
                topics: match &request.topics {
                    Some(topics) => topics
                        .iter()
                        .map(|topic| OffsetFetchResponseTopics {
                            name: topic.name.clone(),
                            topic_id: topic.topic_id,
                            partitions: topic
                                .partition_indexes
                                .iter()
                                .map(|index| {
                                    let place = OffsetKey {
                                        group: &request.group_id,
                                        topic: &TopicName::new(&*topic.name),
                                        topic_id: TopicId::new(topic.topic_id),
                                        partition: PartitionIndex::new(*index),
                                    };
                                    self.fetched(place, is_known, require_stable)
                                })
                                .collect(),
                            ..OffsetFetchResponseTopics::default()
                        })
                        .collect(),
                    None if is_known => self.fetch_all(&request.group_id, require_stable),
                    None => Vec::new(),
                },
                ..OffsetFetchResponseGroup::default()
            }),
        };
        self.ctx(now).hold(token, reply);
        self.step(now)
    }

    /// Validates the member ID and epoch in an OffsetFetch request, and returns whether the group
    /// exists.
    fn validate_fetch(&self, request: &OffsetFetchRequestGroup) -> Result<bool, ErrorCode> {
        if let Some(group) = self.consumer.get(&*request.group_id) {
            let member = request.member_id.as_deref();
            return group.validate_fetch(member, request.member_epoch).map(|()| true);
        }
        if let Some(group) = self.streams.get(&*request.group_id) {
            let member = request.member_id.as_deref();
            return group.validate_fetch(member, request.member_epoch).map(|()| true);
        }
        Ok(self.classic.contains_key(&*request.group_id))
    }

    fn fetch_all(&self, group: &str, require_stable: bool) -> Vec<OffsetFetchResponseTopics> {
        let Some(topics) = self.offsets.of_group(group) else { return Vec::new() };
        topics
            .iter()
            .map(|(topic, partitions)| OffsetFetchResponseTopics {
                name: Str::from(topic.as_str()),
                partitions: partitions
                    .keys()
                    .map(|partition| {
                        let topic_id = TopicId::ZERO;
                        let place = OffsetKey { group, topic, topic_id, partition: *partition };
                        self.fetched(place, true, require_stable)
                    })
                    .collect(),
                ..OffsetFetchResponseTopics::default()
            })
            .collect()
    }

    fn fetched(
        &self,
        place: OffsetKey<'_>,
        is_known: bool,
        require_stable: bool,
    ) -> OffsetFetchResponsePartitions {
        let OffsetKey { group, topic, topic_id, partition } = place;
        let mut response = OffsetFetchResponsePartitions {
            partition_index: partition.get(),
            committed_offset: -1,
            committed_leader_epoch: -1,
            metadata: Some(Str::from("")),
            ..OffsetFetchResponsePartitions::default()
        };
        if require_stable
            && (self.offsets.is_unstable(group, topic, partition)
                || self.awaits_moved_offset(group, topic, partition))
        {
            response.error_code = ErrorCode::UNSTABLE_OFFSET_COMMIT;
            return response;
        }
        let committed = self
            .offsets
            .of_group(group)
            .filter(|_| is_known)
            .and_then(|topics| topics.get(topic)?.get(&partition));
        // Ignore an offset of an earlier topic with the same name.
        let committed = committed.filter(|committed| {
            committed.topic_id == topic_id
                || committed.topic_id == TopicId::ZERO
                || topic_id == TopicId::ZERO
        });
        if let Some(committed) = committed {
            response.committed_offset = committed.offset.get();
            response.committed_leader_epoch = committed.leader_epoch.get();
            response.metadata = Some(Str::from(&*committed.metadata));
        }
        response
    }

    /// Handles OffsetDelete. The caller has checked that the partitions exist.
    pub fn delete_offsets(
        &mut self,
        request: &OffsetDeleteRequest,
        token: ReplyToken,
        now: Now,
    ) -> Step {
        self.assert_may_act();
        let id = GroupId::new(&*request.group_id);
        if let Err(error) = self.validate_offset_delete(&id) {
            self.ctx(now).reply(token, Reply::Error(error));
            return self.step(now);
        }
        let mut topics = Vec::with_capacity(request.topics.len());
        for topic in &request.topics {
            let name = TopicName::new(&*topic.name);
            let error_code = if self.is_subscribed(&id, &name) {
                ErrorCode::GROUP_SUBSCRIBED_TO_TOPIC
            } else {
                ErrorCode::NONE
            };
            let mut partitions = Vec::with_capacity(topic.partitions.len());
            for partition in &topic.partitions {
                let index = PartitionIndex::new(partition.partition_index);
                if error_code.is_none()
                    && (self.offsets.has_committed(id.as_str(), name.as_str(), index)
                        || self.offsets.is_unstable(id.as_str(), &name, index))
                {
                    self.out.records.push(record::offset_tombstone(&id, &name, index));
                }
                partitions.push(OffsetDeleteResponsePartition {
                    partition_index: partition.partition_index,
                    error_code,
                    ..OffsetDeleteResponsePartition::default()
                });
            }
            topics.push(OffsetDeleteResponseTopic {
                name: topic.name.clone(),
                partitions,
                ..OffsetDeleteResponseTopic::default()
            });
        }
        let response = OffsetDeleteResponse { topics, ..OffsetDeleteResponse::default() };
        self.ctx(now).hold(token, Reply::OffsetDelete(response));
        self.step(now)
    }

    fn validate_offset_delete(&self, id: &GroupId) -> Result<(), ErrorCode> {
        if id.as_str().is_empty() {
            return Err(ErrorCode::INVALID_GROUP_ID);
        }
        if self.consumer.contains_key(id) || self.streams.contains_key(id) {
            return Ok(());
        }
        let group = self.classic.get(id).ok_or(ErrorCode::GROUP_ID_NOT_FOUND)?;
        group.validate_offset_delete()
    }

    pub(super) fn is_subscribed(&self, id: &GroupId, topic: &TopicName) -> bool {
        self.consumer.get(id).is_some_and(|group| group.is_subscribed_to(topic))
            || self.streams.get(id).is_some_and(|group| group.is_subscribed_to(topic))
            || self.classic.get(id).is_some_and(|group| group.is_subscribed_to(topic))
    }
}

#[derive(Clone, Copy)]
struct OffsetKey<'a> {
    group: &'a str,
    topic: &'a TopicName,
    topic_id: TopicId,
    partition: PartitionIndex,
}
