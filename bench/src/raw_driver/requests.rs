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
    ApiVersionsRequest, CreateTopicsRequest, DeleteTopicsRequest, FetchRequest,
    FindCoordinatorRequest, IncrementalAlterConfigsRequest, ListOffsetsRequest, MetadataRequest,
    OffsetCommitRequest, ProduceRequest,
};
use keld_wire::{Records, Request, Rpc, Str, encode_request};

/// The length of the request prefix (size, API key, version and correlation ID) that is copied for
/// each send to set the correlation ID.
pub(super) const HEAD_LENGTH: usize = 12;

/// A placeholder offset that is encoded into a request, so that the position of the offset field
/// can be found and overwritten later. No length, epoch or name in a request has these bytes.
const OFFSET_MARK: i64 = 0x0123_4567_89ab_cdef;

pub(super) const PRODUCE_VERSION: i16 = 8;
pub(super) const FETCH_VERSION: i16 = 11;
pub(super) const LIST_OFFSETS_VERSION: i16 = 5;
pub(super) const METADATA_VERSION: i16 = 8;
pub(super) const OFFSET_COMMIT_VERSION: i16 = 7;
pub(super) const CREATE_TOPICS_VERSION: i16 = 4;
pub(super) const DELETE_TOPICS_VERSION: i16 = 3;
pub(super) const ALTER_CONFIGS_VERSION: i16 = 0;
pub(super) const FIND_COORDINATOR_VERSION: i16 = 2;
pub(super) const API_VERSIONS_VERSION: i16 = 2;

/// Converts `text` to the string type used in Kafka protocol messages.
pub(super) fn text(text: &str) -> Str {
    Str::from_utf8(Bytes::copy_from_slice(text.as_bytes())).expect("a str is UTF-8")
}

/// Encodes a request frame with correlation ID 0.
pub(super) fn frame(request: &Request, version: i16) -> anyhow::Result<Vec<u8>> {
    let encoded = encode_request(0, Some(Str::from_static("keld-bench")), request, version)?;
    Ok(encoded.to_bytes().context("a request without external records")?.to_vec())
}

/// The kind of content with which generated record values are filled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Payload {
    /// Record values are random printable bytes, which barely compress.
    Random,
    /// Record values are random words, which compress by a factor of about three to five.
    Words,
}

/// An xorshift64 generator with a fixed seed, so every run uses the same bytes.
#[derive(Debug)]
pub(super) struct Random(u64);

impl Random {
    pub(super) fn new() -> Self {
        Self(88_172_645_463_325_252)
    }

    pub(super) fn next(&mut self) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0
    }

    /// Generates a record value of `size` bytes, with the kind of content that `payload` selects.
    pub(super) fn value(&mut self, payload: Payload, size: usize) -> Vec<u8> {
        const WORDS: [&str; 12] = [
            "page_view",
            "add_to_cart",
            "checkout",
            "login",
            "search",
            "impression",
            "\"user\":",
            "\"price\":",
            "\"country\":\"DE\"",
            "Mozilla/5.0 (X11; Linux x86_64)",
            "true",
            "null",
        ];
        let mut value = Vec::with_capacity(size + 64);
        while value.len() < size {
            match payload {
                Payload::Random => value.push(b'A' + (self.next() >> 33).to_le_bytes()[0] % 58),
                Payload::Words => {
                    let number = self.next() >> 20;
                    let word = WORDS[usize::try_from(number % 12).unwrap_or(0)];
                    value.extend_from_slice(word.as_bytes());
                    value.extend_from_slice(format!(",{:x},", number % 65_536).as_bytes());
                }
            }
        }
        value.truncate(size);
        value
    }
}

/// Builds a record batch with `records` records of `size` random bytes each.
pub(crate) fn record_batch(records: usize, size: usize, now_ms: i64) -> anyhow::Result<Bytes> {
    let mut random = Random::new();
    let mut builder = BatchBuilder::new(Compression::None);
    for _ in 0..records {
        builder.append(now_ms, None, Some(&random.value(Payload::Random, size)), &[])?;
    }
    Ok(builder.finish()?)
}

/// Builds a Produce request that sends one record batch to one partition.
pub(super) fn produce(
    topic: &str,
    partition: i32,
    acks: i16,
    batch: &Bytes,
) -> anyhow::Result<Vec<u8>> {
    let data = PartitionProduceData {
        index: partition,
        records: Some(Records::from(batch.clone())),
        ..PartitionProduceData::default()
    };
    let request = ProduceRequest {
        acks,
        timeout_ms: 30_000,
        topic_data: vec![TopicProduceData {
            name: text(topic),
            partition_data: vec![data],
            ..TopicProduceData::default()
        }],
        ..ProduceRequest::default()
    };
    frame(&Request::Produce(request), PRODUCE_VERSION)
}

/// Builds a Produce request with `acks=all` that sends `batch` to each of `partitions`.
pub(super) fn produce_each(topic: &str, partitions: &[i32], batch: &Bytes) -> ProduceRequest {
    let partition = |index: &i32| PartitionProduceData {
        index: *index,
        records: Some(Records::from(batch.clone())),
        ..PartitionProduceData::default()
    };
    ProduceRequest {
        acks: -1,
        timeout_ms: 30_000,
        topic_data: vec![TopicProduceData {
            name: text(topic),
            partition_data: partitions.iter().map(partition).collect(),
            ..TopicProduceData::default()
        }],
        ..ProduceRequest::default()
    }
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

/// The size and wait limits of a Fetch request.
#[derive(Clone, Copy, Debug)]
pub(super) struct FetchLimits {
    pub(super) partition_bytes_max: i32,
    pub(super) wait_ms_max: i32,
}

/// Pre-encodes a Fetch request for one partition. The fetch offset is filled in before each send.
pub(super) fn fetch(topic: &str, partition: i32, limits: FetchLimits) -> anyhow::Result<Template> {
    let request = FetchRequest {
        max_wait_ms: limits.wait_ms_max,
        min_bytes: 1,
        topics: vec![FetchTopic {
            topic: text(topic),
            partitions: vec![FetchPartition {
                partition,
                fetch_offset: OFFSET_MARK,
                partition_max_bytes: limits.partition_bytes_max,
                ..FetchPartition::default()
            }],
            ..FetchTopic::default()
        }],
        ..FetchRequest::default()
    };
    Template::new(frame(&Request::Fetch(request), FETCH_VERSION)?)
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
    Template::new(frame(&Request::OffsetCommit(request), OFFSET_COMMIT_VERSION)?)
}

/// A Metadata request for the named topics.
pub(super) fn metadata(topics: &[String], create: bool) -> MetadataRequest {
    let topic =
        |name: &String| MetadataRequestTopic { name: Some(text(name)), ..Default::default() };
    MetadataRequest {
        topics: Some(topics.iter().map(topic).collect()),
        allow_auto_topic_creation: create,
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

/// An ApiVersions request as older clients send it.
pub(super) fn api_versions() -> anyhow::Result<Vec<u8>> {
    frame(&Request::ApiVersions(ApiVersionsRequest::default()), API_VERSIONS_VERSION)
}

/// The replica placement of a new topic.
#[derive(Clone, Debug)]
pub(crate) enum Replicas {
    /// The new topic has this replication factor, and the controller places the replicas.
    Count(i16),
    /// The new topic has these broker IDs as replicas: one list per partition, with the leader
    /// first.
    On(Vec<Vec<i32>>),
}

/// A topic to create.
#[derive(Clone, Debug)]
pub(crate) struct NewTopic {
    pub(crate) name: String,
    /// The topic's partition count. With [`Replicas::On`], it equals the number of replica lists.
    pub(crate) partitions: i32,
    pub(crate) replicas: Replicas,
    pub(crate) configs: Vec<(String, String)>,
}

/// A CreateTopics request.
pub(super) fn create_topics(topics: &[NewTopic]) -> CreateTopicsRequest {
    let config = |(name, value): &(String, String)| CreatableTopicConfig {
        name: text(name),
        value: Some(text(value)),
        ..CreatableTopicConfig::default()
    };
    let place = |(index, nodes): (i32, &Vec<i32>)| CreatableReplicaAssignment {
        partition_index: index,
        broker_ids: nodes.clone(),
        ..CreatableReplicaAssignment::default()
    };
    let topic = |topic: &NewTopic| CreatableTopic {
        name: text(&topic.name),
        // With explicit assignments, both counts must be -1.
        num_partitions: match topic.replicas {
            Replicas::Count(_) => topic.partitions,
            Replicas::On(_) => -1,
        },
        replication_factor: match topic.replicas {
            Replicas::Count(count) => count,
            Replicas::On(_) => -1,
        },
        assignments: match &topic.replicas {
            Replicas::Count(_) => Vec::new(),
            Replicas::On(places) => (0..).zip(places).map(place).collect(),
        },
        configs: topic.configs.iter().map(config).collect(),
        ..CreatableTopic::default()
    };
    CreateTopicsRequest {
        topics: topics.iter().map(topic).collect(),
        timeout_ms: 60_000,
        ..CreateTopicsRequest::default()
    }
}

/// The type of a config resource.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Resource {
    Topic,
    Broker,
    Group,
}

/// An IncrementalAlterConfigs request that sets configs on one resource.
pub(super) fn alter(
    resource: Resource,
    name: &str,
    options: &[(&str, &str)],
) -> IncrementalAlterConfigsRequest {
    const SET: i8 = 0;
    let config = |(name, value): &(&str, &str)| AlterableConfig {
        name: text(name),
        config_operation: SET,
        value: Some(text(value)),
        ..AlterableConfig::default()
    };
    IncrementalAlterConfigsRequest {
        resources: vec![AlterConfigsResource {
            resource_type: match resource {
                Resource::Topic => 2,
                Resource::Broker => 4,
                Resource::Group => 32,
            },
            resource_name: text(name),
            configs: options.iter().map(config).collect(),
            ..AlterConfigsResource::default()
        }],
        ..IncrementalAlterConfigsRequest::default()
    }
}

/// A DeleteTopics request.
pub(super) fn delete_topics(topics: &[String]) -> DeleteTopicsRequest {
    DeleteTopicsRequest {
        topic_names: topics.iter().map(|name| text(name)).collect(),
        timeout_ms: 60_000,
        ..DeleteTopicsRequest::default()
    }
}

/// The group or transactional producer whose coordinator a FindCoordinator request looks up.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum CoordinatorKey<'a> {
    Group(&'a str),
    /// A producer, by its `transactional.id`.
    Producer(&'a str),
}

/// A FindCoordinator request.
pub(super) fn find_coordinator(whose: CoordinatorKey<'_>) -> FindCoordinatorRequest {
    let (key, key_type) = match whose {
        CoordinatorKey::Group(group) => (group, 0),
        CoordinatorKey::Producer(id) => (id, 1),
    };
    FindCoordinatorRequest { key: text(key), key_type, ..FindCoordinatorRequest::default() }
}

/// Encodes a request frame, as [`frame`] does, from a specific request struct instead of the
/// `Request` enum.
pub(super) fn frame_of<R: Rpc>(request: R, version: i16) -> anyhow::Result<Vec<u8>> {
    frame(&request.into(), version)
}

#[cfg(test)]
mod tests {
    use keld_record::{RecordBatch, batches};
    use keld_wire::{ApiKey, parse_request};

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
        let frame = produce("t", 3, 1, &batch).unwrap();
        let (api_key, version, request) = parse(&frame);
        assert_eq!((api_key, version), (ApiKey::Produce, 8));
        let Request::Produce(request) = request else { panic!("not a Produce") };
        assert_eq!(request.acks, 1);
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
        let limits = FetchLimits { partition_bytes_max: 65_536, wait_ms_max: 500 };
        let mut template = fetch("topic", 7, limits).unwrap();
        template.set_offset(4_711);
        let Request::Fetch(request) = parse(&template.bytes).2 else { panic!("not a Fetch") };
        let partition = &request.topics[0].partitions[0];
        assert_eq!((partition.partition, partition.fetch_offset), (7, 4_711));
        assert_eq!(partition.partition_max_bytes, 65_536);

        let mut template = offset_commit("g", "topic", 2).unwrap();
        template.set_offset(12);
        let Request::OffsetCommit(request) = parse(&template.bytes).2 else { panic!("no commit") };
        assert_eq!(request.topics[0].partitions[0].committed_offset, 12);
    }

    #[test]
    fn replica_assignments_replace_partition_count_and_replication_factor() {
        let topic = |replicas| NewTopic {
            name: "t".to_owned(),
            partitions: 2,
            replicas,
            configs: Vec::new(),
        };
        let placed = create_topics(&[topic(Replicas::On(vec![vec![3, 1], vec![2, 3]]))]);
        let placed = &placed.topics[0];
        assert_eq!((placed.num_partitions, placed.replication_factor), (-1, -1));
        assert_eq!(placed.assignments[1].partition_index, 1);
        assert_eq!(placed.assignments[1].broker_ids, [2, 3]);
        let counted = create_topics(&[topic(Replicas::Count(3))]);
        let counted = &counted.topics[0];
        assert_eq!((counted.num_partitions, counted.replication_factor), (2, 3));
        assert!(counted.assignments.is_empty());
    }

    #[test]
    fn values_have_the_requested_size_and_word_payloads_compress() {
        let mut random = Random::new();
        assert_eq!(random.value(Payload::Random, 100).len(), 100);
        let words = random.value(Payload::Words, 1024);
        assert_eq!(words.len(), 1024);
        let mut builder = BatchBuilder::new(Compression::Lz4);
        for _ in 0..64 {
            builder.append(0, None, Some(&random.value(Payload::Words, 1024)), &[]).unwrap();
        }
        assert!(builder.finish().unwrap().len() < 40 * 1024);
    }
}
