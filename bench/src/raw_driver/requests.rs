//! Builds requests that are encoded once and sent many times.
//!
//! The versions are the newest without tagged fields, and both Apache Kafka 4.4.0 and Keld support
//! them. A frame includes its length prefix. The sender fills in the correlation ID (bytes 8 to
//! 11).

use anyhow::Context;
use bytes::Bytes;
use keld_record::{BatchBuilder, Compression};
use keld_wire::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use keld_wire::messages::fetch_request::{FetchPartition, FetchTopic};
use keld_wire::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use keld_wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use keld_wire::messages::metadata_request::MetadataRequestTopic;
use keld_wire::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use keld_wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
use keld_wire::messages::{
    CreateTopicsRequest, DeleteTopicsRequest, FetchRequest, FindCoordinatorRequest,
    IncrementalAlterConfigsRequest, ListOffsetsRequest, MetadataRequest, OffsetCommitRequest,
    ProduceRequest,
};
use keld_wire::{Records, Rpc, Str, encode_request};

/// The length of the request prefix (size, API key, version and correlation ID) that is copied for
/// each send to set the correlation ID.
pub(super) const HEAD_LENGTH: usize = 12;

/// A placeholder offset that is encoded into a request, so that the position of the offset field
/// can be found and overwritten later. No length, epoch or name in a request has these bytes.
const OFFSET_MARK: i64 = 0x0123_4567_89ab_cdef;

pub(crate) const PRODUCE_VERSION: i16 = 8;
const FETCH_VERSION: i16 = 11;
pub(super) const LIST_OFFSETS_VERSION: i16 = 5;
pub(super) const METADATA_VERSION: i16 = 8;
pub(crate) const OFFSET_COMMIT_VERSION: i16 = 7;
pub(super) const CREATE_TOPICS_VERSION: i16 = 4;
pub(super) const DELETE_TOPICS_VERSION: i16 = 3;
pub(super) const ALTER_CONFIGS_VERSION: i16 = 0;
pub(super) const FIND_COORDINATOR_VERSION: i16 = 2;

/// Converts `text` to the string type used in Kafka protocol messages.
pub(super) fn text(text: &str) -> Str {
    Str::from_utf8(Bytes::copy_from_slice(text.as_bytes())).expect("a str is UTF-8")
}

/// Encodes a request frame with correlation ID 0.
pub(super) fn frame<R: Rpc>(request: R, version: i16) -> anyhow::Result<Vec<u8>> {
    let client_id = Some(Str::from_static("keld-bench"));
    let encoded = encode_request(0, client_id, &request.into(), version)?;
    Ok(encoded.to_bytes().context("a request without external records")?.to_vec())
}

/// Builds a batch of `records` records, each with `size` random letters. Every call gives the same
/// letters.
pub(crate) fn record_batch(records: u64, size: usize, now_ms: i64) -> anyhow::Result<Bytes> {
    // Marsaglia's xorshift generator.
    let mut state = 88_172_645_463_325_252_u64;
    let mut letter = || {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        b'A' + (state >> 33).to_le_bytes()[0] % 58
    };
    let mut builder = BatchBuilder::new(Compression::None);
    for _ in 0..records {
        let value: Vec<u8> = (0..size).map(|_| letter()).collect();
        builder.append(now_ms, None, Some(&value), &[])?;
    }
    Ok(builder.finish()?)
}

/// Builds a Produce request with `acks=all` that sends one record batch to one partition.
pub(crate) fn produce(topic: &str, partition: i32, batch: &Bytes) -> anyhow::Result<Vec<u8>> {
    let data = PartitionProduceData {
        index: partition,
        records: Some(Records::from(batch.clone())),
        ..PartitionProduceData::default()
    };
    let request = ProduceRequest {
        acks: -1,
        timeout_ms: 30_000,
        topic_data: vec![TopicProduceData {
            name: text(topic),
            partition_data: vec![data],
            ..TopicProduceData::default()
        }],
        ..ProduceRequest::default()
    };
    frame(request, PRODUCE_VERSION)
}

/// A pre-encoded request whose offset field is overwritten before each send.
#[derive(Clone, Debug)]
pub(super) struct Template {
    pub(super) bytes: Vec<u8>,
    offset_at: usize,
}

impl Template {
    fn new(bytes: Vec<u8>) -> anyhow::Result<Self> {
        let mark = OFFSET_MARK.to_be_bytes();
        let offset_at =
            bytes.windows(8).position(|window| window == mark).context("no offset in a request")?;
        Ok(Self { bytes, offset_at })
    }

    pub(super) fn set_offset(&mut self, offset: i64) {
        self.bytes[self.offset_at..self.offset_at + 8].copy_from_slice(&offset.to_be_bytes());
    }
}

/// Pre-encodes a Fetch request for 1 MiB of partition 0. The offset is filled in before each send.
pub(super) fn fetch(topic: &str) -> anyhow::Result<Template> {
    let request = FetchRequest {
        max_wait_ms: 500,
        min_bytes: 1,
        topics: vec![FetchTopic {
            topic: text(topic),
            partitions: vec![FetchPartition {
                partition: 0,
                fetch_offset: OFFSET_MARK,
                partition_max_bytes: 1 << 20,
                ..FetchPartition::default()
            }],
            ..FetchTopic::default()
        }],
        ..FetchRequest::default()
    };
    Template::new(frame(request, FETCH_VERSION)?)
}

/// Pre-encodes an OffsetCommit request for one partition, from a group without members. The offset
/// is filled in before each send.
pub(super) fn offset_commit(group: &str, topic: &str, partition: i32) -> anyhow::Result<Template> {
    let request = OffsetCommitRequest {
        group_id: text(group),
        generation_id_or_member_epoch: -1,
        topics: vec![OffsetCommitRequestTopic {
            name: text(topic),
            partitions: vec![OffsetCommitRequestPartition {
                partition_index: partition,
                committed_offset: OFFSET_MARK,
                committed_leader_epoch: -1,
                committed_metadata: Some(Str::EMPTY),
                ..OffsetCommitRequestPartition::default()
            }],
            ..OffsetCommitRequestTopic::default()
        }],
        ..OffsetCommitRequest::default()
    };
    Template::new(frame(request, OFFSET_COMMIT_VERSION)?)
}

/// A Metadata request for `topics`, or for all topics if it is `None`.
pub(super) fn metadata(topics: Option<&[&str]>) -> MetadataRequest {
    let topic = |name: &&str| MetadataRequestTopic { name: Some(text(name)), ..Default::default() };
    MetadataRequest {
        topics: topics.map(|names| names.iter().map(topic).collect()),
        allow_auto_topic_creation: false,
        ..MetadataRequest::default()
    }
}

/// Builds a ListOffsets request for the partitions' end offsets. Only a partition's leader returns
/// its offset.
pub(super) fn list_offsets(topic: &str, partitions: &[i32]) -> ListOffsetsRequest {
    const LATEST: i64 = -1;
    let partition = |index: &i32| ListOffsetsPartition {
        partition_index: *index,
        current_leader_epoch: -1,
        timestamp: LATEST,
        ..ListOffsetsPartition::default()
    };
    ListOffsetsRequest {
        replica_id: -1,
        topics: vec![ListOffsetsTopic {
            name: text(topic),
            partitions: partitions.iter().map(partition).collect(),
            ..ListOffsetsTopic::default()
        }],
        ..ListOffsetsRequest::default()
    }
}

/// The partitions of a new topic, and their replicas.
#[derive(Clone, Debug)]
pub(crate) enum Placement {
    /// The controller places the replicas.
    Automatic { partitions: usize, replicas: usize },
    /// One partition on these broker IDs, with the leader first.
    OnePartition { replicas: Vec<i32> },
}

impl Placement {
    pub(crate) fn partitions(&self) -> usize {
        match self {
            Self::Automatic { partitions, .. } => *partitions,
            Self::OnePartition { .. } => 1,
        }
    }

    pub(crate) fn replicas(&self) -> usize {
        match self {
            Self::Automatic { replicas, .. } => *replicas,
            Self::OnePartition { replicas } => replicas.len(),
        }
    }
}

pub(super) fn create_topic(
    name: &str,
    placement: &Placement,
    options: &[(&str, &str)],
) -> anyhow::Result<CreateTopicsRequest> {
    let (num_partitions, replication_factor, assignments) = match placement {
        Placement::Automatic { partitions, replicas } => {
            (i32::try_from(*partitions)?, i16::try_from(*replicas)?, Vec::new())
        }
        // With an explicit assignment, both counts must be -1.
        Placement::OnePartition { replicas } => {
            let assignment = CreatableReplicaAssignment {
                partition_index: 0,
                broker_ids: replicas.clone(),
                ..CreatableReplicaAssignment::default()
            };
            (-1, -1, vec![assignment])
        }
    };
    let config = |(name, value): &(&str, &str)| CreatableTopicConfig {
        name: text(name),
        value: Some(text(value)),
        ..CreatableTopicConfig::default()
    };
    let topic = CreatableTopic {
        name: text(name),
        num_partitions,
        replication_factor,
        assignments,
        configs: options.iter().map(config).collect(),
        ..CreatableTopic::default()
    };
    Ok(CreateTopicsRequest { topics: vec![topic], timeout_ms: 60_000, ..Default::default() })
}

/// An IncrementalAlterConfigs request that sets configs of a topic.
pub(super) fn alter_topic(name: &str, options: &[(&str, &str)]) -> IncrementalAlterConfigsRequest {
    const TOPIC: i8 = 2;
    const SET: i8 = 0;
    let config = |(name, value): &(&str, &str)| AlterableConfig {
        name: text(name),
        config_operation: SET,
        value: Some(text(value)),
        ..AlterableConfig::default()
    };
    IncrementalAlterConfigsRequest {
        resources: vec![AlterConfigsResource {
            resource_type: TOPIC,
            resource_name: text(name),
            configs: options.iter().map(config).collect(),
            ..AlterConfigsResource::default()
        }],
        ..IncrementalAlterConfigsRequest::default()
    }
}

pub(super) fn delete_topic(name: &str) -> DeleteTopicsRequest {
    DeleteTopicsRequest { topic_names: vec![text(name)], timeout_ms: 60_000, ..Default::default() }
}

pub(super) fn find_coordinator(group: &str) -> FindCoordinatorRequest {
    const GROUP: i8 = 0;
    FindCoordinatorRequest { key: text(group), key_type: GROUP, ..Default::default() }
}

#[cfg(test)]
mod tests {
    use keld_record::{RecordBatch, batches};
    use keld_wire::{ApiKey, Request, parse_request};

    use super::*;

    fn parse(frame: &[u8]) -> (ApiKey, i16, Request) {
        let length = u32::from_be_bytes(frame[..4].try_into().unwrap());
        assert_eq!(usize::try_from(length).unwrap() + 4, frame.len());
        let (preamble, request, behind) =
            parse_request(Bytes::copy_from_slice(&frame[4..])).unwrap();
        assert_eq!(behind, 0);
        (preamble.api_key, preamble.version(), request)
    }

    #[test]
    fn a_prepared_produce_carries_a_valid_batch() {
        let batch = record_batch(63, 1024, 1_700_000_000_000).unwrap();
        let frame = produce("t", 3, &batch).unwrap();
        let (api_key, version, request) = parse(&frame);
        assert_eq!((api_key, version), (ApiKey::Produce, 8));
        let Request::Produce(request) = request else { panic!("not a Produce") };
        assert_eq!(request.acks, -1);
        let partition = &request.topic_data[0].partition_data[0];
        assert_eq!(partition.index, 3);
        let records = partition.records.as_ref().unwrap().to_bytes().unwrap();
        let batches: Vec<RecordBatch> = batches(records.clone()).collect::<Result<_, _>>().unwrap();
        assert_eq!(batches.len(), 1);
        assert_eq!(batches[0].header().record_count, 63);
        assert!(records.len() > 63 * 1024 && records.len() < 63 * 1024 + 2048);
    }

    #[test]
    fn set_offset_patches_fetch_and_offset_commit_templates() {
        let mut template = fetch("topic").unwrap();
        template.set_offset(4_711);
        let Request::Fetch(request) = parse(&template.bytes).2 else { panic!("not a Fetch") };
        let partition = &request.topics[0].partitions[0];
        assert_eq!((partition.partition, partition.fetch_offset), (0, 4_711));

        let mut template = offset_commit("g", "topic", 2).unwrap();
        template.set_offset(12);
        let Request::OffsetCommit(request) = parse(&template.bytes).2 else { panic!("no commit") };
        assert_eq!(request.topics[0].partitions[0].committed_offset, 12);
    }

    #[test]
    fn replica_assignments_replace_partition_count_and_replication_factor() {
        let topic = |placement| create_topic("t", &placement, &[]).unwrap().topics.remove(0);
        let placed = topic(Placement::OnePartition { replicas: vec![3, 1] });
        assert_eq!((placed.num_partitions, placed.replication_factor), (-1, -1));
        assert_eq!(placed.assignments[0].broker_ids, [3, 1]);
        let counted = topic(Placement::Automatic { partitions: 2, replicas: 3 });
        assert_eq!((counted.num_partitions, counted.replication_factor), (2, 3));
        assert!(counted.assignments.is_empty());
    }
}
