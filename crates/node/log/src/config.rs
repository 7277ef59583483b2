//! Typed log configuration, which the broker resolves from topic and node settings.
//! [`LogConfig::default`] holds Kafka's defaults.

/// Configuration of a partition log. Most fields are the Kafka option of the same name, with −1 for
/// unlimited where Kafka allows it.
#[derive(Clone, Debug, PartialEq)]
pub struct LogConfig {
    /// `segment.bytes`: the maximum size of a segment in bytes. A new segment is rolled before the
    /// active one exceeds it.
    pub segment_bytes: u64,
    /// `segment.ms`: a segment whose first batch is older than this is rolled by the next append.
    pub segment_ms: i64,
    /// `segment.jitter.ms`: maximum per-segment jitter subtracted from `segment_ms`.
    pub segment_jitter_ms: i64,
    /// `segment.index.bytes`: a segment is rolled when one of its indexes would be larger.
    pub segment_index_bytes: u64,
    /// `index.interval.bytes`: bytes appended between two index entries.
    pub index_interval_bytes: u64,
    /// `flush.messages`: sync when this many records are not yet durable.
    pub flush_messages: i64,
    /// `flush.ms`: sync when the oldest record that is not yet durable is this old.
    pub flush_ms: i64,
    /// Whether rolling a new segment requests a flush of the previous one. If false, the log is
    /// flushed only for `flush.messages`, `flush.ms` or a clean shutdown.
    pub flush_sealed: bool,
    /// `retention.bytes`: the log size above which the oldest segments are deleted. −1 is
    /// unlimited.
    pub retention_bytes: i64,
    /// `retention.ms`: the age after which a segment is deleted. −1 is unlimited.
    pub retention_ms: i64,
    /// `file.delete.delay.ms`: how long a removed segment lingers as `.deleted`.
    pub file_delete_delay_ms: i64,
    /// Whether `cleanup.policy` contains `delete`.
    pub delete: bool,
    /// Whether `cleanup.policy` contains `compact`.
    pub compact: bool,
    /// `remote.storage.enable`: whether older records may exist only in remote storage. Such a log
    /// applies no size or time retention itself, because the limits cover both tiers.
    pub tiered: bool,
    /// Whether other replicas may have records that this log loses. Reads of lost records then fail
    /// until the caller has searched for them, instead of skipping them.
    pub replicated: bool,
    /// `delete.retention.ms`: how long a tombstone is retained after it is first compacted.
    pub delete_retention_ms: i64,
    /// `min.compaction.lag.ms`: a segment that has a record younger than this is not compacted.
    pub min_compaction_lag_ms: i64,
    /// `max.compaction.lag.ms`: an uncompacted segment older than this is compacted regardless of
    /// the dirty ratio.
    pub max_compaction_lag_ms: i64,
    /// `min.cleanable.dirty.ratio`: fraction of the log (0 to 1) that must be dirty to compact it.
    pub min_cleanable_dirty_ratio: f64,
    /// `preallocate`: reserve the segment's space when it is created.
    pub preallocate: bool,
    /// `keld.disk.free.min.bytes`: free space that appends must leave on the volume. Logs that may
    /// fill the volume use 0.
    pub free_bytes_min: u64,
    /// Whether the active segment's file stays open even when the process is short of file
    /// descriptors. Set for a log that the node cannot run without, such as the metadata log.
    pub pin_active_file: bool,
    /// `producer.id.expiration.ms`: the state of a producer expires after this idle time.
    pub producer_id_expiration_ms: i64,
    /// Validation settings for produced batches.
    pub append: AppendRules,
}

/// The topic settings that `keld_record::validate` needs.
#[derive(Clone, Debug, PartialEq)]
pub struct AppendRules {
    /// The topic's `compression.type` and compression level: either keep the producer's codec, or
    /// store batches with a fixed codec.
    pub compression: keld_record::CompressionTarget,
    /// `message.timestamp.type`: whether records keep the producer's timestamp or get the broker's
    /// append time.
    pub timestamp_type: keld_record::TimestampType,
    /// `message.timestamp.before.max.ms`: how far a record's timestamp may be behind the broker's
    /// clock.
    pub timestamp_before_max_ms: i64,
    /// `message.timestamp.after.max.ms`: how far a record's timestamp may be ahead of the broker's
    /// clock.
    pub timestamp_after_max_ms: i64,
    /// `max.message.bytes`: the maximum size of a record batch.
    pub max_message_bytes: u32,
    /// `max.decompressed.message.bytes`: the maximum size of one record in a compressed batch.
    pub max_decompressed_message_bytes: u32,
    /// `keld.conditional.append.enable`: whether a client's record must get the offset that its
    /// header `keld-expected-offset` names.
    pub is_conditional: bool,
    /// The leader epochs across which a producer's sequence numbers continue.
    pub sequence_scope: SequenceScope,
}

/// Tells from two leader epochs whether the topic got another name between them. Producers count
/// their sequence numbers by name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SequenceScope {
    /// The least distance between the epochs of two names.
    pub rename_step: i32,
    /// Epochs with different quotients by this number are those of a mirror's source and of the
    /// mirror, between which producers do continue.
    pub epochs_per_cluster: i32,
}

impl Default for LogConfig {
    /// Returns Kafka's default settings.
    fn default() -> Self {
        Self {
            segment_bytes: 1 << 30,
            segment_ms: 604_800_000,
            segment_jitter_ms: 0,
            segment_index_bytes: 10 << 20,
            index_interval_bytes: 4096,
            flush_messages: i64::MAX,
            flush_ms: i64::MAX,
            flush_sealed: true,
            retention_bytes: -1,
            retention_ms: 604_800_000,
            file_delete_delay_ms: 60_000,
            delete: true,
            compact: false,
            tiered: false,
            replicated: false,
            delete_retention_ms: 86_400_000,
            min_compaction_lag_ms: 0,
            max_compaction_lag_ms: i64::MAX,
            min_cleanable_dirty_ratio: 0.5,
            preallocate: false,
            free_bytes_min: 0,
            pin_active_file: false,
            producer_id_expiration_ms: 86_400_000,
            append: AppendRules::default(),
        }
    }
}

impl Default for AppendRules {
    /// Returns Kafka's default settings.
    fn default() -> Self {
        Self {
            compression: keld_record::CompressionTarget::Producer,
            timestamp_type: keld_record::TimestampType::CreateTime,
            timestamp_before_max_ms: i64::MAX,
            timestamp_after_max_ms: 3_600_000,
            max_message_bytes: 1_048_588,
            max_decompressed_message_bytes: 2_147_483_639,
            is_conditional: false,
            sequence_scope: SequenceScope { rename_step: i32::MAX, epochs_per_cluster: i32::MAX },
        }
    }
}
