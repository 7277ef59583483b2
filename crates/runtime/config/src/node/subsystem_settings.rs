//! The log manager, topic creation, request and coordinator settings of `NodeConfig`, each parsed
//! into a struct.

use crate::parsed_values::Parsed;

/// Log manager settings: retention checks, flushes, checkpoints and recovery.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LogManagerConfig {
    /// The threads per log directory for recovery at startup and closing at shutdown.
    pub num_recovery_threads_per_data_dir: i32,
    /// How often retention looks for segments to delete.
    pub retention_check_interval_ms: i64,
    /// The interval between checks for logs that are due for a flush.
    pub flush_scheduler_interval_ms: i64,
    /// The interval between recovery point checkpoints.
    pub flush_offset_checkpoint_interval_ms: i32,
    /// The interval between log start offset checkpoints.
    pub flush_start_offset_checkpoint_interval_ms: i32,
    /// The delay after startup before the periodic log tasks first run.
    pub initial_task_delay_ms: i64,
    /// The free space to keep on each log directory's volume, in bytes.
    pub disk_free_min_bytes: i64,
    /// `keld.retention.hold.bytes`: the expired bytes that a partition keeps for pipes and views.
    pub retention_hold_bytes: i64,
    /// `keld.retention.hold.ms`: how long it keeps them.
    pub retention_hold_ms: i64,
    /// `keld.journal.bytes`: the size limit of each log directory's write-ahead journal, which
    /// makes small appends to many partitions durable with one disk write. 0 disables the journal.
    pub journal_bytes: i64,
    /// `keld.journal.checkpoint.ms`: the longest time between two syncs of journaled segments.
    pub journal_checkpoint_ms: i32,
    /// `keld.scrub.bytes.per.second`: the read rate of the background scrub. 0 disables it.
    pub scrub_bytes_per_second: i64,
    /// `keld.scrub.interval.ms`: the time between the starts of two scrubs.
    pub scrub_interval_ms: i64,
    /// `log.dir.failure.timeout.ms`: how long Kafka lets a failed log directory go unreported to
    /// the controller before it shuts down. The option has no effect in Keld.
    pub dir_failure_timeout_ms: i64,
}

impl LogManagerConfig {
    pub(super) fn new(parsed: &Parsed) -> Self {
        Self {
            num_recovery_threads_per_data_dir: parsed.int("num.recovery.threads.per.data.dir"),
            retention_check_interval_ms: parsed.long("log.retention.check.interval.ms"),
            flush_scheduler_interval_ms: parsed.long("log.flush.scheduler.interval.ms"),
            flush_offset_checkpoint_interval_ms: parsed
                .int("log.flush.offset.checkpoint.interval.ms"),
            flush_start_offset_checkpoint_interval_ms: parsed
                .int("log.flush.start.offset.checkpoint.interval.ms"),
            initial_task_delay_ms: parsed.long("log.initial.task.delay.ms"),
            disk_free_min_bytes: parsed.long("keld.disk.free.min.bytes"),
            retention_hold_bytes: parsed.long("keld.retention.hold.bytes"),
            retention_hold_ms: parsed.long("keld.retention.hold.ms"),
            scrub_bytes_per_second: parsed.long("keld.scrub.bytes.per.second"),
            scrub_interval_ms: parsed.long("keld.scrub.interval.ms"),
            journal_bytes: match parsed.boolean("keld.disk.zeros.ahead") {
                true => parsed.long("keld.journal.bytes"),
                false => 0,
            },
            journal_checkpoint_ms: parsed.int("keld.journal.checkpoint.ms"),
            dir_failure_timeout_ms: parsed.long("log.dir.failure.timeout.ms"),
        }
    }
}

/// Topic creation and deletion settings.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TopicCreationConfig {
    /// Whether a topic is created when a producer or consumer first uses it.
    pub auto_create_topics_enable: bool,
    /// The names that are never created automatically.
    pub auto_create_exclude: Vec<String>,
    /// The default partition count of new topics.
    pub num_partitions: i32,
    /// The default replication factor of new topics. With `None`, it follows the number of brokers.
    pub default_replication_factor: Option<i16>,
    /// `keld.internal.topics.min.replicas`: a broker that joins the cluster adds itself as a
    /// replica to Keld's internal topics, such as `_schemas`, if they have fewer replicas than
    /// this.
    pub internal_replicas_min: i32,
    /// Whether topic names that differ only in case collide.
    pub names_ignore_case: bool,
    /// Whether topics may be deleted.
    pub delete_topic_enable: bool,
    /// How long after its deletion a topic can still be undeleted, in milliseconds. With 0, a
    /// deleted topic's data is not kept.
    pub delete_grace_ms: i64,
    /// The ids of the deleted topics to erase without waiting for the grace period.
    pub purged_ids: Vec<String>,
}

impl TopicCreationConfig {
    pub(super) fn new(parsed: &Parsed) -> Self {
        Self {
            auto_create_topics_enable: parsed.boolean("auto.create.topics.enable"),
            auto_create_exclude: parsed.list(crate::topic_rename::AUTO_CREATE_EXCLUDE).to_vec(),
            num_partitions: parsed.int("num.partitions"),
            default_replication_factor: parsed
                .int_or_null("default.replication.factor")
                .map(|factor| i16::try_from(factor).unwrap_or(i16::MAX)),
            internal_replicas_min: parsed.int("keld.internal.topics.min.replicas"),
            names_ignore_case: parsed.boolean("keld.topic.names.ignore.case"),
            delete_topic_enable: parsed.boolean("delete.topic.enable"),
            delete_grace_ms: parsed.long("keld.topic.delete.grace.ms"),
            purged_ids: parsed.list(crate::undelete::Undelete::PURGED_IDS).to_vec(),
        }
    }
}

/// Request size limits, timeouts and API version settings.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RequestLimits {
    /// The maximum size of a fetch response, in bytes.
    pub fetch_max_bytes: i32,
    /// The maximum number of cached fetch sessions.
    pub max_incremental_fetch_session_cache_slots: i32,
    /// The total size in bytes of the in-memory caches that hold each partition's most recent
    /// batches.
    pub tail_bytes_max: i32,
    /// The maximum number of partitions in a DescribeTopicPartitions response.
    pub max_request_partition_size_limit: i32,
    /// The timeout of inter-node requests.
    pub request_timeout_ms: i32,
    /// The maximum size of a client metrics push, in bytes.
    pub telemetry_max_bytes: i32,
    /// Whether API versions that Kafka marks unstable are offered.
    pub unstable_api_versions_enable: bool,
    /// Whether the configuration enables the feature levels that Kafka marks unstable. Keld never
    /// runs such levels, so this setting only changes the wording of the error that rejects them.
    pub unstable_feature_versions_enable: bool,
}

impl RequestLimits {
    pub(super) fn new(parsed: &Parsed) -> Self {
        Self {
            fetch_max_bytes: parsed.int("fetch.max.bytes"),
            max_incremental_fetch_session_cache_slots: parsed
                .int("max.incremental.fetch.session.cache.slots"),
            tail_bytes_max: parsed.int("keld.tail.bytes.max"),
            max_request_partition_size_limit: parsed.int("max.request.partition.size.limit"),
            request_timeout_ms: parsed.int("request.timeout.ms"),
            telemetry_max_bytes: parsed.int("telemetry.max.bytes"),
            unstable_api_versions_enable: parsed.boolean("unstable.api.versions.enable"),
            unstable_feature_versions_enable: parsed.boolean("unstable.feature.versions.enable"),
        }
    }
}

/// The partition count, replication factor and segment size of a coordinator's internal topic, such
/// as `__consumer_offsets`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StateTopicConfig {
    /// The partition count of the coordinator's internal topic.
    pub num_partitions: i32,
    /// The replication factor of the coordinator's internal topic.
    pub replication_factor: i16,
    /// The segment size of the coordinator's internal topic, in bytes.
    pub segment_bytes: i32,
}

/// Settings for committed offset storage.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OffsetsConfig {
    /// The partition count, replication factor and segment size of `__consumer_offsets`.
    pub topic: StateTopicConfig,
    /// The compression codec ID of the offsets topic. 0 is none.
    pub topic_compression_codec: i32,
    /// The bytes read at a time when the coordinator loads a partition of `__consumer_offsets`.
    pub load_buffer_size: i32,
    /// The timeout for replicating an offset commit.
    pub commit_timeout_ms: i32,
    /// The maximum size of an offset's metadata, in bytes.
    pub metadata_max_bytes: i32,
    /// How long the offsets of an empty group are retained.
    pub retention_minutes: i32,
    /// The interval between checks for expired offsets.
    pub retention_check_interval_ms: i64,
}

impl OffsetsConfig {
    pub(super) fn new(parsed: &Parsed) -> Self {
        Self {
            topic: StateTopicConfig {
                num_partitions: parsed.int("offsets.topic.num.partitions"),
                replication_factor: parsed.short("offsets.topic.replication.factor"),
                segment_bytes: parsed.int("offsets.topic.segment.bytes"),
            },
            topic_compression_codec: parsed.int("offsets.topic.compression.codec"),
            load_buffer_size: parsed.int("offsets.load.buffer.size"),
            commit_timeout_ms: parsed.int("offsets.commit.timeout.ms"),
            metadata_max_bytes: parsed.int("offset.metadata.max.bytes"),
            retention_minutes: parsed.int("offsets.retention.minutes"),
            retention_check_interval_ms: parsed.long("offsets.retention.check.interval.ms"),
        }
    }
}

/// Producer ID and transaction settings.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TransactionConfig {
    /// The inactivity time after which a producer ID expires.
    pub producer_id_expiration_ms: i32,
    /// The interval between checks for expired producer IDs.
    pub producer_id_expiration_check_interval_ms: i32,
    /// `keld.producer.ids.per.minute`: the limit on new producer IDs per user and host.
    pub producer_ids_per_minute: i32,
    /// The partition count, replication factor and segment size of `__transaction_state`.
    pub topic: StateTopicConfig,
    /// The `min.insync.replicas` of `__transaction_state`.
    pub topic_min_isr: i32,
    /// The bytes read at a time when the coordinator loads a partition of `__transaction_state`.
    pub load_buffer_size: i32,
    /// The largest transaction timeout that a producer may request.
    pub max_timeout_ms: i32,
    /// Whether an external coordinator may keep transactions open indefinitely (two-phase commit).
    pub two_phase_commit_enable: bool,
    /// The interval between checks for timed-out transactions.
    pub timeout_check_interval_ms: i32,
    /// The inactivity time after which a transactional ID expires.
    pub transactional_id_expiration_ms: i32,
    /// The interval between checks for expired transactional IDs.
    pub expiration_check_interval_ms: i32,
    /// Whether a partition leader asks the transaction coordinator to confirm that the partition is
    /// part of the transaction, before it appends the transaction's first batch.
    pub partition_verification_enable: bool,
    /// How long the broker holds a request of a new transaction while the same producer's previous
    /// transaction is still completing, in milliseconds. After that, the client must retry.
    pub retry_backoff_max_ms: i32,
}

impl TransactionConfig {
    pub(super) fn new(parsed: &Parsed) -> Self {
        Self {
            producer_id_expiration_ms: parsed.int("producer.id.expiration.ms"),
            producer_id_expiration_check_interval_ms: parsed
                .int("producer.id.expiration.check.interval.ms"),
            producer_ids_per_minute: parsed.int("keld.producer.ids.per.minute"),
            topic: StateTopicConfig {
                num_partitions: parsed.int("transaction.state.log.num.partitions"),
                replication_factor: parsed.short("transaction.state.log.replication.factor"),
                segment_bytes: parsed.int("transaction.state.log.segment.bytes"),
            },
            topic_min_isr: parsed.int("transaction.state.log.min.isr"),
            load_buffer_size: parsed.int("transaction.state.log.load.buffer.size"),
            max_timeout_ms: parsed.int("transaction.max.timeout.ms"),
            two_phase_commit_enable: parsed.boolean("transaction.two.phase.commit.enable"),
            timeout_check_interval_ms: parsed
                .int("transaction.abort.timed.out.transaction.cleanup.interval.ms"),
            transactional_id_expiration_ms: parsed.int("transactional.id.expiration.ms"),
            expiration_check_interval_ms: parsed
                .int("transaction.remove.expired.transaction.cleanup.interval.ms"),
            partition_verification_enable: parsed
                .boolean("transaction.partition.verification.enable"),
            retry_backoff_max_ms: parsed.int("add.partitions.to.txn.retry.backoff.max.ms"),
        }
    }
}

/// Share coordinator and share group settings.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShareConfig {
    /// The partition count, replication factor and segment size of `__share_group_state`.
    pub topic: StateTopicConfig,
    /// The `min.insync.replicas` of `__share_group_state`.
    pub topic_min_isr: i32,
    /// The compression codec ID of `__share_group_state`.
    pub topic_compression_codec: i32,
    /// The bytes read at a time when the coordinator loads a partition of `__share_group_state`.
    pub load_buffer_size: i32,
    /// The timeout in milliseconds for the share coordinator's writes to `__share_group_state` to
    /// be committed.
    pub write_timeout_ms: i32,
    /// The number of update records between two snapshots of a share partition.
    pub updates_per_snapshot: i32,
    /// The interval at which the snapshots of idle share partitions are rewritten.
    pub cold_snapshot_interval_ms: i32,
    /// The interval in milliseconds at which the share coordinator deletes obsolete records from
    /// `__share_group_state`.
    pub prune_interval_ms: i32,
    /// The maximum number of members per share group.
    pub max_group_size: i32,
    /// The backoff before share partition initialization is retried.
    pub initialize_retry_interval_ms: i32,
    /// The maximum number of share sessions.
    pub max_share_sessions: i32,
    /// Whether a share group's dead-letter topic is created on first use if it does not exist.
    pub dead_letters_auto_create: bool,
    /// The prefix with which the name of a share group's dead-letter topic must start.
    pub dead_letters_prefix: String,
}

impl ShareConfig {
    pub(super) fn new(parsed: &Parsed) -> Self {
        Self {
            topic: StateTopicConfig {
                num_partitions: parsed.int("share.coordinator.state.topic.num.partitions"),
                replication_factor: parsed
                    .short("share.coordinator.state.topic.replication.factor"),
                segment_bytes: parsed.int("share.coordinator.state.topic.segment.bytes"),
            },
            topic_min_isr: parsed.int("share.coordinator.state.topic.min.isr"),
            topic_compression_codec: parsed.int("share.coordinator.state.topic.compression.codec"),
            load_buffer_size: parsed.int("share.coordinator.load.buffer.size"),
            write_timeout_ms: parsed.int("share.coordinator.write.timeout.ms"),
            updates_per_snapshot: parsed
                .int("share.coordinator.snapshot.update.records.per.snapshot"),
            cold_snapshot_interval_ms: parsed
                .int("share.coordinator.cold.partition.snapshot.interval.ms"),
            prune_interval_ms: parsed.int("share.coordinator.state.topic.prune.interval.ms"),
            max_group_size: parsed.int("group.share.max.size"),
            initialize_retry_interval_ms: parsed.int("group.share.initialize.retry.interval.ms"),
            max_share_sessions: parsed.int("group.share.max.share.sessions"),
            dead_letters_auto_create: parsed
                .boolean("errors.deadletterqueue.auto.create.topics.enable"),
            dead_letters_prefix: parsed.text("errors.deadletterqueue.topic.name.prefix").to_owned(),
        }
    }
}
