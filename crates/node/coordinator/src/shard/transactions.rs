//! Transactional offset commits (TxnOffsetCommit) in the group coordinator.
//!
//! The broker appends the offset records as a batch of the producer's transaction, and later
//! appends the transaction marker. It reports the log offsets of both to the coordinator.

use super::GroupShard;
use crate::classic::Committer;
use crate::consumer::{CommitIdentity, ConsumerGroup};
use crate::current_time::Now;
use crate::offsets::CommittedOffset;
use crate::record::{self, CoordinatorRecord};
use crate::request::STRING_LENGTH_MAX;
use crate::shard_output::{Pending, Reply, ReplyToken, Step, coordinator_error};
use crate::state_machine::CoordinatorMachine;
use crate::streams::StreamsGroup;
use keld_types::{
    ErrorCode, Generation, GroupId, LeaderEpoch, MemberId, Offset, PartitionIndex, ProducerId,
    TopicId, TopicName,
};
use keld_wire::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use keld_wire::messages::{TxnOffsetCommitRequest, TxnOffsetCommitResponse};
use std::sync::Arc;

/// First TxnOffsetCommit version with topic IDs and the errors `STALE_MEMBER_EPOCH` and
/// `GROUP_ID_NOT_FOUND`.
const TOPIC_ID_VERSION: i16 = 6;

/// The validated records of a TxnOffsetCommit, and the response to send once they are committed.
#[derive(Clone, PartialEq, Debug)]
pub struct StagedOffsets {
    /// The offset commit records to append atomically. Empty if every offset was rejected.
    pub records: Vec<CoordinatorRecord>,
    response: TxnOffsetCommitResponse,
}

impl GroupShard {
    /// Validates a TxnOffsetCommit and builds its records. The caller has filled in the topic names
    /// and checked that the partitions exist.
    pub fn stage_offsets(
        &self,
        request: &TxnOffsetCommitRequest,
        api_version: i16,
        topic_id: impl Fn(&str) -> TopicId,
        now: Now,
    ) -> Result<StagedOffsets, ErrorCode> {
        self.assert_may_act();
        let id = GroupId::new(&*request.group_id);
        self.validate_staging(&id, request, api_version, &topic_id)?;
        let mut records = Vec::new();
        let mut topics = Vec::with_capacity(request.topics.len());
        for topic in &request.topics {
            let name = TopicName::new(&*topic.name);
            let mirror_epoch = self.mirror_epoch_of_commit(name.as_str());
            let topic_id = topic_id(&topic.name);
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
                        expire_timestamp_ms: None,
                        topic_id,
                        origin: self.origin_of_commit(
                            mirror_epoch,
                            id.as_str(),
                            (name.as_str(), partition.partition_index),
                        ),
                    };
                    let index = PartitionIndex::new(partition.partition_index);
                    records.push(record::offset_commit(&id, &name, index, &committed));
                    ErrorCode::NONE
                };
                partitions.push(TxnOffsetCommitResponsePartition {
                    partition_index: partition.partition_index,
                    error_code,
                    ..TxnOffsetCommitResponsePartition::default()
                });
            }
            topics.push(TxnOffsetCommitResponseTopic {
                name: topic.name.clone(),
                topic_id: topic_id.uuid(),
                partitions,
                ..TxnOffsetCommitResponseTopic::default()
            });
        }
        let response = TxnOffsetCommitResponse { topics, ..TxnOffsetCommitResponse::default() };
        Ok(StagedOffsets { records, response })
    }

    /// Checks that a TxnOffsetCommit comes from a current member of the group (KIP-447). The check
    /// is skipped if the request has no member identity, as from older clients.
    fn validate_staging(
        &self,
        id: &GroupId,
        request: &TxnOffsetCommitRequest,
        api_version: i16,
        topic_id: &impl Fn(&str) -> TopicId,
    ) -> Result<(), ErrorCode> {
        if id.as_str().is_empty() || id.as_str().len() > STRING_LENGTH_MAX {
            return Err(ErrorCode::INVALID_GROUP_ID);
        }
        if self.share.contains_key(id) {
            return Err(ErrorCode::GROUP_ID_NOT_FOUND);
        }
        if let Some(group) = self.consumer.get(id) {
            return validate_consumer(group, request, topic_id).map_err(|error| match error {
                // Earlier versions have no member epochs.
                ErrorCode::STALE_MEMBER_EPOCH if api_version < TOPIC_ID_VERSION => {
                    ErrorCode::ILLEGAL_GENERATION
                }
                other => other,
            });
        }
        if let Some(group) = self.streams.get(id) {
            return validate_streams(group, request).map_err(|error| match error {
                // Earlier versions have no member epochs.
                ErrorCode::STALE_MEMBER_EPOCH if api_version < TOPIC_ID_VERSION => {
                    ErrorCode::ILLEGAL_GENERATION
                }
                other => other,
            });
        }
        let by = Committer {
            member: &MemberId::new(&*request.member_id),
            instance_id: request.group_instance_id.as_deref(),
            generation: Generation::new(request.generation_id_or_member_epoch),
        };
        match self.classic.get(id) {
            Some(group) => group.validate_staging(by),
            None if request.generation_id_or_member_epoch < 0 => Ok(()),
            None if api_version >= TOPIC_ID_VERSION => Err(ErrorCode::GROUP_ID_NOT_FOUND),
            None => Err(ErrorCode::ILLEGAL_GENERATION),
        }
    }

    /// Tells the group coordinator that a TxnOffsetCommit's records were appended at `base_offset`,
    /// as part of `producer`'s transaction.
    pub fn staged(
        &mut self,
        staged: StagedOffsets,
        base_offset: Offset,
        producer: ProducerId,
        token: ReplyToken,
        now: Now,
    ) -> Step {
        if staged.records.is_empty() {
            self.out.replies.push((token, Reply::TxnOffsetCommit(staged.response)));
            return self.step(now);
        }
        let mut offset = base_offset;
        let mut last_offset = base_offset;
        for record in &staged.records {
            self.apply(record, offset, Some(producer));
            last_offset = offset;
            offset = offset.next();
        }
        self.hold_until(last_offset, token, Reply::TxnOffsetCommit(staged.response), now)
    }

    /// Tells the group coordinator that a producer's transaction marker was appended at offset
    /// `marker`, which commits or discards the transaction's pending offsets.
    pub fn transaction_ended(
        &mut self,
        producer: ProducerId,
        committed: bool,
        marker: Offset,
        token: ReplyToken,
        now: Now,
    ) -> Step {
        self.assert_may_act();
        self.replay_marker(producer, committed);
        self.hold_until(marker, token, Reply::Done, now)
    }

    /// Replies with an error to the request `token`, because the broker could not append that
    /// request's records.
    pub fn refuse(&mut self, error: ErrorCode, token: ReplyToken, now: Now) -> Step {
        self.ctx(now).reply(token, Reply::Error(coordinator_error(error)));
        self.step(now)
    }

    fn hold_until(
        &mut self,
        last_offset: Offset,
        token: ReplyToken,
        reply: Reply,
        now: Now,
    ) -> Step {
        let pending = Pending { held: vec![(token, reply)], ..Pending::default() };
        self.wait_for(last_offset, pending, now);
        Step::default()
    }
}

fn validate_consumer(
    group: &ConsumerGroup,
    request: &TxnOffsetCommitRequest,
    topic_id: &impl Fn(&str) -> TopicId,
) -> Result<(), ErrorCode> {
    let names_nobody = request.member_id.is_empty() && request.group_instance_id.is_none();
    let epoch = request.generation_id_or_member_epoch;
    if epoch < 0 && names_nobody {
        return Ok(());
    }
    let by = CommitIdentity { member: &request.member_id, epoch, api_version: None };
    let partitions = request.topics.iter().flat_map(|topic| {
        let id = topic_id(&topic.name);
        topic.partitions.iter().map(move |it| (id, PartitionIndex::new(it.partition_index)))
    });
    group.validate_commit(by, partitions)
}

fn validate_streams(
    group: &StreamsGroup,
    request: &TxnOffsetCommitRequest,
) -> Result<(), ErrorCode> {
    let names_nobody = request.member_id.is_empty() && request.group_instance_id.is_none();
    let epoch = request.generation_id_or_member_epoch;
    if epoch < 0 && names_nobody {
        return Ok(());
    }
    let by = CommitIdentity { member: &request.member_id, epoch, api_version: None };
    let partitions = request
        .topics
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(|it| (&*topic.name, it.partition_index)));
    group.validate_commit(by, partitions)
}
