//! Metadata changes that accompany marking a topic as a mirror (`docs/design/links.md`).
//!
//! The topic's leader epochs rise above the source's, and the cluster moves to a producer id range
//! that the source does not use. Removing `keld.mirror.link` removes the other mirror options too.

use crate::api_error::ApiError;
use crate::command::Decision;
use keld_links::{
    MIRROR_EPOCH, MIRROR_LINK, MIRROR_SOURCE_ID, MirrorOptions, has_epochs_of_mirrors,
    is_link_option, sets_mark,
};
use keld_metadata::{
    ClusterImage, ConfigMap, ConfigResource, ConfigResourceType, MetadataRecord,
    PartitionRegistration, TopicImage, VersionedRecord,
};
use keld_types::{ErrorCode, LeaderEpoch, PartitionEpoch, TopicName};
use keld_wire::metadata_records::{ConfigRecord, ProducerIdsRecord};

/// The size of the producer ID range of a cluster that has or had a mirror topic. It is also the
/// lowest ID in any such range.
///
/// Each such cluster allocates from a range of its own, so that its producer IDs do not collide
/// with those in mirrored records. A cluster without mirrors never reaches this ID.
pub const MIRRORS_PRODUCER_IDS: i64 = 1 << 32;
/// The number of producer id ranges available to clusters with mirror topics. Ids stay below 2^53,
/// so every language represents them exactly.
const RANGES: i64 = 1 << 20;

/// The lowest leader epoch that a topic's partitions may have, from its `keld.mirror.epoch` config.
pub(crate) fn epoch_min(configs: &ConfigMap) -> LeaderEpoch {
    MirrorOptions::of(Some(configs)).epoch_min
}

/// Returns the initial leader epoch for partitions that are added to a topic. A former mirror topic
/// uses only leader epochs that its source cluster never uses. Without that rule, both clusters
/// could write to a new partition in the same epoch.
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

/// Builds the records that delete a topic's remaining mirror configs (source topic id and epoch)
/// when the record `unlink` removes its `keld.mirror.link`.
fn remove_other_marks(image: &ClusterImage, unlink: &ConfigRecord) -> Vec<VersionedRecord> {
    let stored = image.config(&ConfigResource::topic(&*unlink.resource_name));
    let is_stored = |name: &&str| stored.is_some_and(|stored| stored.contains_key(*name));
    let remove = |name: &str| {
        let record = ConfigRecord { name: name.into(), value: None, ..unlink.clone() };
        MetadataRecord::from(record).at(0)
    };
    [MIRROR_SOURCE_ID, MIRROR_EPOCH].into_iter().filter(is_stored).map(remove).collect()
}

/// Replaces `decision` with an error if its records change a cluster link or a mirror topic.
///
/// The controller must check this itself, because AlterConfigs removes every config that the
/// request omits. The broker authorizes the request against committed metadata, which lacks a link
/// or mirror that is being created at the same moment.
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

/// Builds the record that moves this cluster's next producer id into a range of its own, away from
/// the ids in mirrored records. A hash of the brokers' random incarnation ids selects the range.
/// Returns `None` if the cluster already has one.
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
