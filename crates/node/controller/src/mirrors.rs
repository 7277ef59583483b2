//! The metadata changes that turn a topic into a mirror, a copy of a topic in another (source)
//! cluster. See `docs/design/links.md`.
//!
//! The topic's leader epochs are raised above those of the source topic. This cluster also switches
//! to a range of producer IDs that the source does not use. Removing the config `keld.mirror.link`
//! removes the other mirror configs too.

use crate::api_error::ApiError;
use crate::command::Decision;
use keld_links::{
    MIRROR_EPOCH, MIRROR_LINK, MIRROR_LOSSES, MIRROR_SOURCE_ID, MirrorOptions,
    has_epochs_of_mirrors, is_link_option, sets_mark,
};
use keld_metadata::{
    ClusterImage, ConfigMap, ConfigResource, MetadataRecord, PartitionRegistration, TopicImage,
    VersionedRecord,
};
use keld_types::{ConfigResourceType, ErrorCode, LeaderEpoch, PartitionEpoch, TopicName};
use keld_wire::metadata_records::{ConfigRecord, ProducerIdsRecord};

/// The size (2^32) of the producer ID range that a cluster reserves once it mirrors a topic from
/// another cluster. The lowest such range also starts at this ID.
///
/// Each mirroring cluster allocates from a range of its own, so that its producer IDs do not
/// collide with those in mirrored records. A cluster without mirrors never reaches this ID.
pub const MIRRORS_PRODUCER_IDS: i64 = 1 << 32;
/// The number of producer ID ranges. A cluster that mirrors topics picks one range for its own
/// producers, so that their IDs do not collide with those in mirrored records. All IDs stay below
/// 2^53, so every language represents them exactly.
const RANGES: i64 = 1 << 20;

/// The lowest leader epoch that a topic's partitions may have. It comes from the
/// `keld.mirror.epoch` config, which is set on topics that mirror another cluster.
pub(crate) fn epoch_min(configs: &ConfigMap) -> LeaderEpoch {
    MirrorOptions::of(Some(configs)).epoch_min
}

/// Returns the initial leader epoch for partitions that are added to `topic`. It is normally 0. If
/// the topic is or was a mirror of another cluster's topic, it is a high epoch that the other
/// cluster never uses. Otherwise both clusters could write to the new partition in the same epoch.
pub(crate) fn epoch_of_more(configs: &ConfigMap, topic: &TopicImage) -> LeaderEpoch {
    let epochs = topic.partitions.values().map(|partition| partition.leader_epoch);
    let highest = epochs.max().filter(|epoch| has_epochs_of_mirrors(*epoch));
    epoch_min(configs).max(highest.unwrap_or(LeaderEpoch::new(0)))
}

/// The extra metadata records that the `keld.mirror.*` config changes in `records` require, such as
/// raised leader epochs. They must be written in the same batch.
pub(crate) fn mirror_records(
    image: &ClusterImage,
    records: &[VersionedRecord],
) -> Vec<VersionedRecord> {
    let mut more = Vec::new();
    let mut has_mirror = false;
    for record in records {
        let MetadataRecord::Config(config) = &record.record else { continue };
        if config.resource_type != ConfigResourceType::Topic.id() {
            continue;
        }
        let value = config.value.as_deref().unwrap_or_default();
        if &*config.name == MIRROR_LINK {
            match sets_mark(MIRROR_LINK, value) {
                true => has_mirror = true,
                false => more.extend(remove_other_marks(image, config)),
            }
        }
        if &*config.name == MIRROR_EPOCH
            && let Ok(epoch) = value.trim().parse()
            && let Some(topic) = image.topic(&TopicName::new(&*config.resource_name))
        {
            more.extend(raised(image, topic, LeaderEpoch::new(epoch)));
        }
    }
    more.extend(has_mirror.then(|| own_producer_ids(image)).flatten());
    more
}

/// Builds the metadata records that finish turning a mirror topic into an ordinary one. `unlink` is
/// the record that removes the topic's `keld.mirror.link` config. The new records delete its other
/// mirror configs.
fn remove_other_marks(image: &ClusterImage, unlink: &ConfigRecord) -> Vec<VersionedRecord> {
    let stored = image.config(&ConfigResource::topic(&*unlink.resource_name));
    let is_stored = |name: &&str| stored.is_some_and(|stored| stored.contains_key(*name));
    let remove = |name: &str| {
        let record = ConfigRecord { name: name.into(), value: None, ..unlink.clone() };
        MetadataRecord::from(record).at(0)
    };
    [MIRROR_SOURCE_ID, MIRROR_EPOCH, MIRROR_LOSSES]
        .into_iter()
        .filter(is_stored)
        .map(remove)
        .collect()
}

/// Replaces `decision` with an authorization error if its metadata records change a cluster link or
/// a mirror topic.
///
/// The broker cannot do this check alone. It authorizes the request against committed metadata,
/// which lacks a link or mirror that is being created at the same moment. A value that repeats the
/// committed one could then overwrite it.
pub(crate) fn refuse_link_changes(image: &ClusterImage, decision: Decision) -> Decision {
    let changes_link = |record: &VersionedRecord| {
        let MetadataRecord::Config(config) = &record.record else { return false };
        let resource_type = ConfigResourceType::from_id(config.resource_type);
        let stored = image.config(&ConfigResource::new(resource_type, &*config.resource_name));
        let before = stored.and_then(|stored| stored.get(&*config.name)).map(String::as_str);
        is_link_option(&config.name) && before != config.value.as_deref()
    };
    if !decision.records.iter().any(changes_link) {
        return decision;
    }
    let why = "Changing a cluster link or a mirror requires ALTER on the cluster.";
    Decision::refused(ApiError::new(ErrorCode::CLUSTER_AUTHORIZATION_FAILED, why))
}

/// Builds the metadata records that raise the leader epoch of each partition of `topic` to `epoch`,
/// if it is lower.
fn raised(image: &ClusterImage, topic: &TopicImage, epoch: LeaderEpoch) -> Vec<VersionedRecord> {
    let (version, elr) = (image.features.metadata_version(), image.features.is_elr_enabled());
    let low = topic.partitions.iter().filter(|(_, partition)| partition.leader_epoch < epoch);
    low.map(|(index, partition)| {
        let partition = PartitionRegistration {
            leader_epoch: epoch,
            partition_epoch: PartitionEpoch::new(partition.partition_epoch.get().saturating_add(1)),
            ..(**partition).clone()
        };
        partition.to_record(topic.id, *index, version, elr)
    })
    .collect()
}

/// Builds the metadata record that gives this cluster a range of producer IDs of its own, so that
/// new IDs do not collide with those in mirrored records. A hash of the brokers' random incarnation
/// IDs selects the range. Returns `None` if the cluster already has such a range.
fn own_producer_ids(image: &ClusterImage) -> Option<VersionedRecord> {
    if image.next_producer_id >= MIRRORS_PRODUCER_IDS {
        return None;
    }
    let drawn = image.brokers.values().flat_map(|broker| *broker.incarnation_id.as_bytes());
    // FNV-1a.
    let hash = drawn.fold(0xcbf2_9ce4_8422_2325_u64, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3)
    });
    let range = i64::try_from(hash >> 44).unwrap_or(0) % (RANGES - 1) + 1;
    let record = ProducerIdsRecord {
        broker_id: -1,
        broker_epoch: -1,
        next_producer_id: range * MIRRORS_PRODUCER_IDS,
        ..ProducerIdsRecord::default()
    };
    Some(MetadataRecord::from(record).at(0))
}
