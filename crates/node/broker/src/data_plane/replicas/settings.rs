//! Converts a topic's configuration into partition settings.

use keld_config::{
    Durability, NodeConfig, ThrottledReplicas, TimestampType, TopicCompression, TopicConfig,
    WRITE_FENCE,
};
use keld_controller::is_excluded_from_copies;
use keld_links::{MirrorOptions, Origins, RENAME_EPOCH_STEP};
use keld_log::{AppendRules, LogConfig, SequenceScope};
use keld_metadata::{ClusterImage, ConfigMap, ConfigResource};
use keld_record::{Compression, CompressionTarget, CompressionWithLevel};
use keld_replication::{AckPolicy, Mirror, Settings, ThrottledPartitions};
use keld_tiering::METADATA_TOPIC;
use keld_types::{BrokerId, ConfigResourceType, TopicName};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The schema registry's topic.
pub(crate) const SCHEMAS_TOPIC: &str = "_schemas";

/// Whether `topic` has `keld.durability=object`. A mirror, or a topic that is being restored, works
/// as with `fsync`.
pub(crate) fn is_object_topic(image: &ClusterImage, topic: &str) -> bool {
    image.config(&ConfigResource::topic(topic)).is_some_and(|overrides| is_object(overrides))
}

pub(crate) fn has_object_topics(image: &ClusterImage) -> bool {
    let mut configs = image.configs.iter();
    configs
        .any(|(resource, it)| resource.resource_type == ConfigResourceType::Topic && is_object(it))
}

/// Whether the records of `topic` go into rounds. Once there is an object topic, those of `_schemas`
/// do too, because a restored record must not refer to a lost schema.
pub(crate) fn has_rounds(node: &NodeConfig, image: &ClusterImage, topic: &TopicName) -> bool {
    let overrides = image.config(&ConfigResource::topic(topic.as_str()));
    let is_copied = |overrides: &Arc<ConfigMap>| {
        MirrorOptions::of(Some(overrides)).link.is_none()
            && TopicConfig::resolve(node, overrides).cleanup_policy.compact
            && !is_excluded_from_copies(node, image, SCHEMAS_TOPIC)
    };
    overrides.is_some_and(|it| {
        is_object(it)
            || (topic.as_str() == SCHEMAS_TOPIC && is_copied(it) && has_object_topics(image))
    })
}

fn is_object(overrides: &ConfigMap) -> bool {
    keld_config::is_object_topic(overrides) && MirrorOptions::of(Some(overrides)).link.is_none()
}

/// A topic's partition settings: its overrides applied to the node's defaults.
pub(crate) fn settings_of(node: &NodeConfig, image: &ClusterImage, topic: &TopicName) -> Settings {
    let mut settings = match image.config(&ConfigResource::topic(topic.as_str())) {
        Some(overrides) => {
            let MirrorOptions { link, source_id, .. } = MirrorOptions::of(Some(overrides));
            let is_following = source_id.is_some();
            let mirror = link.map(|link| Mirror { link: link.into(), is_following });
            let fence = overrides.get(WRITE_FENCE).map(|text| text.trim());
            let fence = fence.filter(|text| !text.is_empty());
            let write_fence = fence.and_then(|text| text.split(';').next()).map(Arc::from);
            Settings {
                mirror,
                write_fence,
                ..from_config(node, &TopicConfig::resolve(node, overrides))
            }
        }
        None => from_config(node, &node.topic_defaults),
    };
    let first = image.topic(topic).and_then(|topic| topic.partitions.values().next());
    settings.log.replicated = first.is_some_and(|partition| partition.replicas.len() > 1);
    let origins = Origins::of(image.config(&ConfigResource::topic(topic.as_str())).map(|it| &**it));
    if origins.0.iter().any(|origin| origin.ranges.is_some()) {
        // A restored topic has the leader epochs of a mirror, but no producer continues in it.
        settings.log.append.sequence_scope.epochs_per_cluster = i32::MAX;
    }
    if has_rounds(node, image, topic) {
        (settings.ack_policy, settings.is_object) = (AckPolicy::Durable, true);
    }
    if topic.as_str() == METADATA_TOPIC {
        // Replicas delete their local segments on the strength of these records.
        (settings.ack_policy, settings.log.flush_sealed) = (AckPolicy::Durable, true);
        // An upload needs these records, and only uploads free a disk that is down to its reserve.
        settings.log.free_bytes_min = 0;
    }
    if node.balancer.rate_of(node.node_id).is_some() {
        settings.throttled_following =
            with_balancer_moves(node, topic, settings.throttled_following);
    }
    settings
}

/// Returns the partitions of `topic` that the follower replication throttle applies to. They are
/// those in `listed`, which comes from the topic's config, plus those that the partition balancer
/// is moving to this broker.
fn with_balancer_moves(
    node: &NodeConfig,
    topic: &TopicName,
    listed: ThrottledPartitions,
) -> ThrottledPartitions {
    // Without a rate of the operator's, the topic's list has no effect. It must not gain one from
    // the balancer's rate.
    let mut partitions = match (listed, node.replication.follower_throttle.rate) {
        (ThrottledPartitions::All, Some(_)) => return ThrottledPartitions::All,
        (ThrottledPartitions::Some(listed), Some(_)) => Arc::unwrap_or_clone(listed),
        (ThrottledPartitions::None, _) | (_, None) => BTreeSet::new(),
    };
    let here = node.balancer.moves.iter().filter(|replica| replica.broker == node.node_id);
    let of_topic = here.filter(|replica| replica.partition.topic == *topic);
    partitions.extend(of_topic.map(|replica| replica.partition.partition));
    match partitions.is_empty() {
        true => ThrottledPartitions::None,
        false => ThrottledPartitions::Some(Arc::new(partitions)),
    }
}

fn from_config(node: &NodeConfig, config: &TopicConfig) -> Settings {
    let unsigned = |value: i32| u64::try_from(value).unwrap_or(0);
    Settings {
        log: LogConfig {
            segment_bytes: unsigned(config.segment_bytes),
            segment_ms: config.max_segment_ms(),
            segment_jitter_ms: config.segment_jitter_ms,
            segment_index_bytes: unsigned(config.segment_index_bytes),
            index_interval_bytes: unsigned(config.index_interval_bytes),
            flush_messages: config.flush_messages,
            flush_ms: config.flush_ms,
            flush_sealed: config.durability != Durability::Memory,
            retention_bytes: config.retention_bytes,
            retention_ms: config.retention_ms,
            file_delete_delay_ms: config.file_delete_delay_ms,
            delete: config.cleanup_policy.delete,
            compact: config.cleanup_policy.compact,
            // Also on a broker without a store, which must not skip the remote records. After
            // tiering is turned off, its task clears the flag once no remote segment is left.
            tiered: config.tiering.enabled || config.tiering.delete_on_disable,
            replicated: false,
            delete_retention_ms: config.delete_retention_ms,
            min_compaction_lag_ms: config.min_compaction_lag_ms,
            max_compaction_lag_ms: config.max_compaction_lag_ms,
            min_cleanable_dirty_ratio: config.min_cleanable_dirty_ratio,
            preallocate: config.preallocate,
            free_bytes_min: u64::try_from(node.log.disk_free_min_bytes).unwrap_or(0),
            pin_active_file: false,
            producer_id_expiration_ms: i64::from(node.transactions.producer_id_expiration_ms),
            append: AppendRules {
                compression: compression(config.compression),
                timestamp_type: match config.message_timestamp_type {
                    TimestampType::CreateTime => keld_record::TimestampType::CreateTime,
                    TimestampType::LogAppendTime => keld_record::TimestampType::LogAppendTime,
                },
                timestamp_before_max_ms: config.message_timestamp_before_max_ms,
                timestamp_after_max_ms: config.message_timestamp_after_max_ms,
                max_message_bytes: u32::try_from(config.max_message_bytes).unwrap_or(0),
                max_decompressed_message_bytes: config
                    .max_decompressed_message_bytes
                    .unsigned_abs(),
                is_conditional: config.conditional_append,
                sequence_scope: SequenceScope {
                    rename_step: RENAME_EPOCH_STEP,
                    epochs_per_cluster: keld_types::LeaderEpoch::PER_CLUSTER,
                },
            },
        },
        min_insync_replicas: usize::try_from(config.min_insync_replicas).unwrap_or(1),
        ack_policy: match config.durability {
            Durability::Fsync | Durability::Object => AckPolicy::Durable,
            Durability::Replicated | Durability::Memory => AckPolicy::Appended,
        },
        throttled_leading: throttled_here(&config.leader_throttled_replicas, node.node_id),
        throttled_following: throttled_here(&config.follower_throttled_replicas, node.node_id),
        mirror: None,
        write_fence: None,
        is_object: false,
    }
}

/// The partitions whose replica on this node is throttled.
fn throttled_here(replicas: &ThrottledReplicas, local: BrokerId) -> ThrottledPartitions {
    match replicas {
        ThrottledReplicas::All => ThrottledPartitions::All,
        ThrottledReplicas::Listed(replicas) => {
            let here = replicas.iter().filter(|(_, broker)| *broker == local);
            let partitions: BTreeSet<_> = here.map(|(partition, _)| *partition).collect();
            if partitions.is_empty() {
                ThrottledPartitions::None
            } else {
                ThrottledPartitions::Some(Arc::new(partitions))
            }
        }
    }
}

fn compression(config: TopicCompression) -> CompressionTarget {
    let codec = |codec: Compression| CompressionTarget::Codec(CompressionWithLevel::from(codec));
    let at_level = |codec: Compression, level| {
        CompressionTarget::Codec(
            CompressionWithLevel::new(codec, level)
                .unwrap_or_else(|_| CompressionWithLevel::from(codec)),
        )
    };
    match config {
        TopicCompression::Producer => CompressionTarget::Producer,
        TopicCompression::Uncompressed => codec(Compression::None),
        TopicCompression::Gzip(level) => at_level(Compression::Gzip, level),
        TopicCompression::Snappy => codec(Compression::Snappy),
        TopicCompression::Lz4(level) => at_level(Compression::Lz4, level),
        TopicCompression::Zstd(level) => at_level(Compression::Zstd, level),
    }
}
