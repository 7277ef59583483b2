//! What follows from a topic's becoming a mirror (`docs/design/links.md`): its leader epochs rise above
//! those of its source, and this cluster gives away no producer ids that the source gives away.

use keld_links::{MIRROR_EPOCH, MIRROR_LINK, Marks, has_epochs_of_mirrors};
use keld_metadata::{
    ClusterImage, ConfigMap, ConfigResourceType, MetadataRecord, PartitionRegistration, TopicImage,
    VersionedRecord,
};
use keld_types::{LeaderEpoch, PartitionEpoch, TopicName};
use keld_wire::metadata_records::ProducerIdsRecord;

/// Producer ids from here on are given away by clusters that have, or had, a mirror, each in a range
/// of its own. A cluster without one never comes so far.
pub const MIRRORS_PRODUCER_IDS: i64 = 1 << 32;
/// How many such ranges there are: their ids stay whole numbers in every language.
const RANGES: i64 = 1 << 20;

/// The least leader epoch that a topic's options ask for.
pub(crate) fn epoch_min(configs: &ConfigMap) -> LeaderEpoch {
    Marks::of(Some(configs)).epoch_min
}

/// The leader epoch in which further partitions of a topic begin. One that was a mirror goes on in the
/// epochs that its source never has, or both could write to a new partition in the same.
pub(crate) fn epoch_of_more(configs: &ConfigMap, topic: &TopicImage) -> LeaderEpoch {
    let epochs = topic.partitions.values().map(|partition| partition.leader_epoch);
    let highest = epochs.max().filter(|epoch| has_epochs_of_mirrors(*epoch));
    epoch_min(configs).max(highest.unwrap_or(LeaderEpoch::new(0)))
}

/// The records that have to stand beside changed options.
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
        let Some(value) = config.value.as_deref() else { continue };
        has_mirror |= &*config.name == MIRROR_LINK && !value.is_empty();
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

/// The partitions of a topic whose leader epoch is too low, as they are from now on.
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

/// The next producer id lies in a range that other clusters do not use, chosen by what only this
/// cluster has: the ids that its brokers drew.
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
