//! A topic's typed configuration: overrides, then broker options, then built-in defaults.

use std::collections::BTreeMap;

use crate::definition::Scope;
use crate::definitions_parser::definitions_of;
use crate::error::ConfigError;
use crate::parsed_values::Parsed;
use crate::schema_validation::SchemaValidation;
use crate::synonyms::topic_synonyms;
use crate::topic_tiering::TopicTiering;
use keld_types::{BrokerId, PartitionIndex};

/// `cleanup.policy`: how old records are removed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CleanupPolicy {
    /// Delete segments by age and log size.
    pub delete: bool,
    /// Compact the log, keeping the latest record per key.
    pub compact: bool,
}

/// `message.timestamp.type`: the source of record timestamps.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TimestampType {
    /// Records keep the timestamp that the producer set.
    CreateTime,
    /// Records get the broker's time at which they are appended to the log.
    LogAppendTime,
}

/// `compression.type`: the codec with which the broker stores batches.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TopicCompression {
    /// Batches are stored with the codec that the producer used.
    Producer,
    /// The broker stores the topic's batches uncompressed.
    Uncompressed,
    /// The broker stores the topic's batches compressed with gzip, at this level.
    Gzip(i32),
    /// The broker stores the topic's batches compressed with Snappy.
    Snappy,
    /// The broker stores the topic's batches compressed with LZ4, at this level.
    Lz4(i32),
    /// The broker stores the topic's batches compressed with Zstandard, at this level.
    Zstd(i32),
}

/// `keld.durability`: when a record is durable enough to be acknowledged with `acks=all` and shown
/// to consumers.
///
/// `flush.messages` and `flush.ms` apply in every mode.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Durability {
    /// A replica counts a record as durable once it has fsynced the record to disk.
    Fsync,
    /// A replica counts a record as durable once the record is in its page cache, as in Kafka. The
    /// record is fsynced in the background.
    Replicated,
    /// A replica counts a record as durable once the record is in its page cache. The record is
    /// fsynced only at a clean shutdown.
    Memory,
    /// Like [`Self::Fsync`], and the object store has the record too.
    Object,
}

/// The replicas to which the replication throttle applies.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ThrottledReplicas {
    /// The replication throttle applies to all replicas of the topic (`*`).
    All,
    /// The replication throttle applies only to these replicas, given as partition and broker. The
    /// list may be empty.
    Listed(Vec<(PartitionIndex, BrokerId)>),
}

/// A topic's validated, effective configuration.
#[derive(Clone, PartialEq, Debug)]
pub struct TopicConfig {
    /// `cleanup.policy`: whether old records are deleted, compacted or both.
    pub cleanup_policy: CleanupPolicy,
    /// `compression.type`: the codec and level with which the broker stores the topic's batches.
    pub compression: TopicCompression,
    /// `delete.retention.ms`: how long a tombstone stays readable after compaction first processes
    /// it.
    pub delete_retention_ms: i64,
    /// `file.delete.delay.ms`: how long a deleted segment's renamed files stay on disk.
    pub file_delete_delay_ms: i64,
    /// `follower.replication.throttled.replicas`: the replicas whose replication is throttled as
    /// followers.
    pub follower_throttled_replicas: ThrottledReplicas,
    /// `leader.replication.throttled.replicas`: the replicas whose replication is throttled as
    /// leaders.
    pub leader_throttled_replicas: ThrottledReplicas,
    /// `flush.messages`: the number of records after which a partition is synced to disk.
    pub flush_messages: i64,
    /// `flush.ms`: the maximum time before new records are synced to disk.
    pub flush_ms: i64,
    /// `index.interval.bytes`: the bytes of log data between two offset index entries.
    pub index_interval_bytes: i32,
    /// `max.compaction.lag.ms`: the maximum time that a record can stay uncompacted.
    pub max_compaction_lag_ms: i64,
    /// `max.decompressed.message.bytes`: the maximum size of one record in a compressed batch,
    /// after decompression.
    pub max_decompressed_message_bytes: i32,
    /// `max.message.bytes`: the maximum size of a batch after compression.
    pub max_message_bytes: i32,
    /// `message.timestamp.after.max.ms`: how far a producer's timestamp may be ahead of the
    /// broker's clock.
    pub message_timestamp_after_max_ms: i64,
    /// `message.timestamp.before.max.ms`: how far a producer's timestamp may be behind the broker's
    /// clock.
    pub message_timestamp_before_max_ms: i64,
    /// `message.timestamp.type`: whether records keep the producer's timestamp or get the broker's.
    pub message_timestamp_type: TimestampType,
    /// `min.cleanable.dirty.ratio`: the fraction of a log that must be uncompacted before
    /// compaction runs.
    pub min_cleanable_dirty_ratio: f64,
    /// `min.compaction.lag.ms`: the minimum time that a record stays uncompacted.
    pub min_compaction_lag_ms: i64,
    /// `min.insync.replicas`: the number of in-sync replicas that an `acks=all` write requires.
    pub min_insync_replicas: i32,
    /// `preallocate`: whether new segment files are allocated at their full size.
    pub preallocate: bool,
    /// `retention.bytes`: the size of a partition above which its oldest segments are deleted. −1
    /// is unlimited.
    pub retention_bytes: i64,
    /// `retention.ms`: the age after which log segments are deleted. −1 is unlimited.
    pub retention_ms: i64,
    /// `segment.bytes`: the size at which a log segment rolls. `internal.segment.bytes` overrides
    /// it if set.
    pub segment_bytes: i32,
    /// `segment.index.bytes`: the maximum size of a segment's index file.
    pub segment_index_bytes: i32,
    /// `segment.jitter.ms`: the maximum random time subtracted from `segment.ms`, so that
    /// partitions do not all roll at once.
    pub segment_jitter_ms: i64,
    /// `segment.ms`: the age at which a segment rolls even if it is not full.
    pub segment_ms: i64,
    /// `unclean.leader.election.enable`: whether an out-of-sync replica may become leader, which
    /// loses records.
    pub unclean_leader_election_enable: bool,
    /// `keld.durability`: whether records must be fsynced before they are acknowledged with
    /// `acks=all` and shown to consumers.
    pub durability: Durability,
    /// `keld.conditional.append.enable`: whether records must get the offsets that they expect.
    pub conditional_append: bool,
    /// `keld.producer.byte.rate`: the quota shared by all producers of the topic, in bytes per
    /// second per broker. 0 is unlimited.
    pub producer_byte_rate: i64,
    /// `keld.consumer.byte.rate`: the quota shared by all consumers of the topic, in bytes per
    /// second per broker. 0 is unlimited.
    pub consumer_byte_rate: i64,
    /// `keld.schema.validation`: how the broker checks produced records against the Schema
    /// Registry. `None` if it does not.
    pub schema_validation: Option<SchemaValidation>,
    /// `remote.storage.enable` and the other tiered storage options.
    pub tiering: TopicTiering,
}

impl TopicConfig {
    /// The age in milliseconds at which the active segment rolls. It is `segment.ms`, capped at
    /// `max.compaction.lag.ms` for compacted topics.
    pub fn max_segment_ms(&self) -> i64 {
        if self.cleanup_policy.compact && self.max_compaction_lag_ms > 0 {
            self.max_compaction_lag_ms.min(self.segment_ms)
        } else {
            self.segment_ms
        }
    }

    /// Returns a topic configuration with Kafka's defaults, for tests and tools that have no node
    /// configuration.
    pub fn kafka_defaults() -> Self {
        let parsed = Parsed::new(Scope::Topic, &BTreeMap::new())
            .expect("the defaults of the table are valid, which a test checks");
        Self::new(&parsed)
    }

    /// Validates and parses a complete set of topic options.
    pub(crate) fn from_values(values: &BTreeMap<String, String>) -> Result<Self, ConfigError> {
        Ok(Self::new(&Parsed::new(Scope::Topic, values)?))
    }

    fn new(parsed: &Parsed) -> Self {
        Self {
            cleanup_policy: cleanup_policy(parsed),
            compression: compression(parsed),
            delete_retention_ms: parsed.long("delete.retention.ms"),
            file_delete_delay_ms: parsed.long("file.delete.delay.ms"),
            follower_throttled_replicas: throttled_replicas(
                parsed.list("follower.replication.throttled.replicas"),
            ),
            leader_throttled_replicas: throttled_replicas(
                parsed.list("leader.replication.throttled.replicas"),
            ),
            flush_messages: parsed.long("flush.messages"),
            flush_ms: parsed.long("flush.ms"),
            index_interval_bytes: parsed.int("index.interval.bytes"),
            max_compaction_lag_ms: parsed.long("max.compaction.lag.ms"),
            max_decompressed_message_bytes: parsed.int("max.decompressed.message.bytes"),
            max_message_bytes: parsed.int("max.message.bytes"),
            message_timestamp_after_max_ms: parsed.long("message.timestamp.after.max.ms"),
            message_timestamp_before_max_ms: parsed.long("message.timestamp.before.max.ms"),
            message_timestamp_type: timestamp_type(parsed),
            min_cleanable_dirty_ratio: parsed.double("min.cleanable.dirty.ratio"),
            min_compaction_lag_ms: parsed.long("min.compaction.lag.ms"),
            min_insync_replicas: parsed.int("min.insync.replicas"),
            preallocate: parsed.boolean("preallocate"),
            retention_bytes: parsed.long("retention.bytes"),
            retention_ms: parsed.long("retention.ms"),
            segment_bytes: parsed
                .int_or_null("internal.segment.bytes")
                .unwrap_or_else(|| parsed.int("segment.bytes")),
            segment_index_bytes: parsed.int("segment.index.bytes"),
            segment_jitter_ms: parsed.long("segment.jitter.ms"),
            segment_ms: parsed.long("segment.ms"),
            // An unclean election would give an offset to two successful conditional appends.
            unclean_leader_election_enable: parsed.boolean("unclean.leader.election.enable")
                && !parsed.boolean("keld.conditional.append.enable"),
            conditional_append: parsed.boolean("keld.conditional.append.enable"),
            durability: durability(parsed),
            producer_byte_rate: parsed.long("keld.producer.byte.rate"),
            consumer_byte_rate: parsed.long("keld.consumer.byte.rate"),
            schema_validation: SchemaValidation::new(parsed),
            tiering: TopicTiering::new(parsed),
        }
    }
}

fn cleanup_policy(parsed: &Parsed) -> CleanupPolicy {
    let has = |policy: &str| parsed.list("cleanup.policy").iter().any(|item| item == policy);
    // Validation rejects this combination, but the broker's default policy can change later.
    let compact = has("compact") && !parsed.boolean("remote.storage.enable");
    CleanupPolicy { delete: has("delete"), compact }
}

fn compression(parsed: &Parsed) -> TopicCompression {
    match parsed.text("compression.type") {
        "uncompressed" => TopicCompression::Uncompressed,
        "gzip" => TopicCompression::Gzip(parsed.int("compression.gzip.level")),
        "snappy" => TopicCompression::Snappy,
        "lz4" => TopicCompression::Lz4(parsed.int("compression.lz4.level")),
        "zstd" => TopicCompression::Zstd(parsed.int("compression.zstd.level")),
        _ => TopicCompression::Producer,
    }
}

fn durability(parsed: &Parsed) -> Durability {
    match parsed.text("keld.durability") {
        "replicated" => Durability::Replicated,
        "memory" => Durability::Memory,
        "object" => Durability::Object,
        _ => Durability::Fsync,
    }
}

/// Parses an already validated list: `*`, or `partition:broker` pairs.
fn throttled_replicas(items: &[String]) -> ThrottledReplicas {
    if items.iter().any(|item| item.trim() == "*") {
        return ThrottledReplicas::All;
    }
    let replica = |item: &String| {
        let (partition, broker) = item.split_once(':')?;
        let partition = PartitionIndex::new(partition.trim().parse().ok()?);
        Some((partition, BrokerId::new(broker.trim().parse().ok()?)))
    };
    ThrottledReplicas::Listed(items.iter().filter_map(replica).collect())
}

fn timestamp_type(parsed: &Parsed) -> TimestampType {
    match parsed.text("message.timestamp.type") {
        "LogAppendTime" => TimestampType::LogAppendTime,
        _ => TimestampType::CreateTime,
    }
}

/// The broker's default retention in milliseconds, from the first that is set of
/// `log.retention.ms`, `log.retention.minutes` and `log.retention.hours`. Any negative value
/// becomes −1.
pub(crate) fn broker_retention_ms(broker: &Parsed) -> i64 {
    let ms = broker.long_or_null("log.retention.ms").unwrap_or_else(|| {
        broker.int_or_null("log.retention.minutes").map_or_else(
            || i64::from(broker.int("log.retention.hours")) * 3_600_000,
            |minutes| i64::from(minutes) * 60_000,
        )
    });
    ms.max(-1)
}

/// The topic defaults that the broker's options provide, by topic option name.
pub(crate) fn broker_defaults(broker: &Parsed) -> BTreeMap<String, String> {
    let mut values: BTreeMap<String, String> = definitions_of(Scope::Topic)
        .filter_map(|row| {
            let found = topic_synonyms(row.name).iter().find_map(|(name, conversion)| {
                broker.get(name).map(|value| conversion.apply(&value.to_string()))
            });
            found.map(|value| (row.name.to_owned(), value))
        })
        .collect();
    values.insert("retention.ms".to_owned(), broker_retention_ms(broker).to_string());
    values
}
