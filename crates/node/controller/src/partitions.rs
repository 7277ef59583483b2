//! Changing partitions: looking one up, the rules that hold for it, who can lead it, and what becomes
//! of all of them when a broker comes or goes.

use crate::api_error::ApiError;
use crate::controller::Controller;
use crate::partition_change::{ChangeRules, PartitionChange, Subject};
use crate::placement::{default_directory, is_active};
use keld_config::{NodeConfig, TopicConfig};
use keld_metadata::{
    ClusterImage, MetadataRecord, PartitionRegistration, TopicImage, VersionedRecord,
};
use keld_types::{BrokerId, DirectoryId, PartitionIndex, TopicId};
use keld_wire::metadata_records::PartitionChangeRecord;
use std::sync::Arc;

/// A partition that a request names, and its topic.
pub(crate) type Found<'a> = (&'a TopicImage, PartitionIndex, &'a PartitionRegistration);

/// What of the name of a partition is not there.
pub(crate) enum Missing {
    Topic,
    Partition,
}

/// Looks a partition up by its topic's name.
pub(crate) fn find_partition<'a>(
    image: &'a ClusterImage,
    topic: &str,
    index: i32,
) -> Result<Found<'a>, Missing> {
    let index = PartitionIndex::new(index);
    let id = image.topic_ids.get(topic).ok_or(Missing::Topic)?;
    let topic = image.topic_by_id(*id).ok_or(Missing::Topic)?;
    let partition = topic.partition(index).ok_or(Missing::Partition)?;
    Ok((topic, index, partition))
}

/// What happens to a broker's replicas.
#[derive(Clone, Copy, Default)]
pub(crate) struct BrokerEvent {
    /// Leaves every ISR.
    pub(crate) removed: Option<BrokerId>,
    /// Can lead, though the image still has it fenced.
    pub(crate) added: Option<BrokerId>,
    /// Stopped without a proof that it lost nothing.
    pub(crate) unclean: Option<BrokerId>,
}

impl Controller {
    /// Changes ISR and leader of every partition that `concerns` picks, as the event says.
    pub(crate) fn change_replicas(
        &self,
        image: &ClusterImage,
        event: BrokerEvent,
        records: &mut Vec<VersionedRecord>,
        concerns: impl Fn(&PartitionRegistration) -> bool,
    ) -> Result<(), ApiError> {
        let mut rules = None;
        for topic in image.topics.values() {
            let picked: Vec<_> =
                topic.partitions.iter().filter(|(_, partition)| concerns(partition)).collect();
            if picked.is_empty() {
                continue;
            }
            let rules = match &mut rules {
                Some(rules) => rules,
                None => rules.insert(Rules::new(image, self.node_config(image)?)),
            };
            for (index, partition) in picked {
                let rules = rules.of(topic, partition);
                let subject = Subject { topic_id: topic.id, index: *index, partition, rules };
                records.extend(change(image, event, subject));
            }
        }
        Ok(())
    }
}

/// The rules for changes of partitions. A topic's configuration is read once for all of its partitions that
/// follow each other: reading it takes longer than deciding a change.
pub(crate) struct Rules<'a> {
    image: &'a ClusterImage,
    node: Arc<NodeConfig>,
    last: Option<(TopicId, TopicConfig)>,
}

impl<'a> Rules<'a> {
    pub(crate) fn new(image: &'a ClusterImage, node: Arc<NodeConfig>) -> Self {
        Self { image, node, last: None }
    }

    pub(crate) fn of(
        &mut self,
        topic: &TopicImage,
        partition: &PartitionRegistration,
    ) -> ChangeRules {
        self.last.take_if(|(id, _)| *id != topic.id);
        let (_, config) = self.last.get_or_insert_with(|| {
            let overrides = Controller::topic_overrides(self.image, &topic.name);
            (topic.id, TopicConfig::resolve(&self.node, &overrides))
        });
        let floor = usize::try_from(config.min_insync_replicas).unwrap_or(1);
        ChangeRules {
            version: self.image.features.metadata_version(),
            elr_enabled: self.image.features.is_elr_enabled(),
            min_isr: floor.min(partition.replicas.len()),
            unclean_election: config.unclean_leader_election_enable,
        }
    }
}

/// Whether a broker's replica lies in a directory that works.
pub(crate) fn has_online_directory(
    image: &ClusterImage,
    broker: BrokerId,
    directory: Option<DirectoryId>,
) -> bool {
    image.broker(broker).is_some_and(|known| known.has_online(directory))
}

/// Whether a broker can lead a partition: it is alive, and its replica's directory online.
pub(crate) fn can_lead(
    image: &ClusterImage,
    partition: &PartitionRegistration,
    broker: BrokerId,
) -> bool {
    is_active(image, broker) && has_online_directory(image, broker, partition.directory(broker))
}

/// The record of a change in which the image alone says who can lead.
pub(crate) fn changed_partition(
    image: &ClusterImage,
    partition: &PartitionRegistration,
    change: PartitionChange<'_>,
) -> Option<PartitionChangeRecord> {
    let can_lead = |broker: BrokerId| can_lead(image, partition, broker);
    change.build(&can_lead, &|broker| default_directory(image, broker))
}

/// A change's record in the form of the cluster's version.
pub(crate) fn versioned(image: &ClusterImage, record: PartitionChangeRecord) -> VersionedRecord {
    let version = image.features.metadata_version();
    MetadataRecord::from(record).at(version.partition_version())
}

fn change(
    image: &ClusterImage,
    event: BrokerEvent,
    subject: Subject<'_>,
) -> Option<VersionedRecord> {
    let partition = subject.partition;
    let is_acceptable = |broker: BrokerId| {
        Some(broker) != event.removed
            && Some(broker) != event.unclean
            && (Some(broker) == event.added || is_active(image, broker))
            && has_online_directory(image, broker, partition.directory(broker))
    };
    let leaves = |broker: &BrokerId| [event.removed, event.unclean].contains(&Some(*broker));
    let change = PartitionChange {
        isr: partition.isr.iter().copied().filter(|broker| !leaves(broker)).collect(),
        unclean_replica: event.unclean,
        ..PartitionChange::new(subject, subject.rules.election())
    };
    change
        .build(&is_acceptable, &|broker| default_directory(image, broker))
        .map(|record| versioned(image, record))
}
