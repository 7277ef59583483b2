//! Helpers for partition changes: lookup, per-topic settings, leader eligibility, and bulk updates
//! when a broker's state changes.

use crate::api_error::ApiError;
use crate::broker_report::{REPORTS_FEATURE, controllers_support_reports};
use crate::controller::Controller;
use crate::partition_change::{ChangeRules, PartitionChange, PartitionContext};
use crate::replica_placement::{default_directory, is_active};
use keld_config::{NodeConfig, TopicConfig};
use keld_metadata::{
    ClusterImage, MetadataRecord, PartitionRegistration, TopicImage, VersionedRecord,
};
use keld_types::{BrokerId, DirectoryId, PartitionIndex, TopicId};
use keld_wire::metadata_records::PartitionChangeRecord;
use std::sync::Arc;

/// A partition that was looked up by name, with its topic and index.
pub(crate) type PartitionRef<'a> = (&'a TopicImage, PartitionIndex, &'a PartitionRegistration);

/// The reason why a partition lookup failed: either the topic or the partition index does not
/// exist.
pub(crate) enum MissingPart {
    Topic,
    Partition,
}

/// Looks up a partition by topic name and index.
pub(crate) fn find_partition<'a>(
    image: &'a ClusterImage,
    topic: &str,
    index: i32,
) -> Result<PartitionRef<'a>, MissingPart> {
    let index = PartitionIndex::new(index);
    let id = image.topic_ids.get(topic).ok_or(MissingPart::Topic)?;
    let topic = image.topic_by_id(*id).ok_or(MissingPart::Topic)?;
    let partition = topic.partition(index).ok_or(MissingPart::Partition)?;
    Ok((topic, index, partition))
}

/// A change in a broker's state that affects its replicas.
#[derive(Clone, Copy, Default)]
pub(crate) struct BrokerEvent {
    /// A broker to remove from every ISR.
    pub(crate) removed: Option<BrokerId>,
    /// A broker that is being unfenced. It may be elected leader, although the cluster metadata
    /// still shows it as fenced.
    pub(crate) added: Option<BrokerId>,
    /// A broker that shut down uncleanly and may have lost data.
    pub(crate) unclean: Option<BrokerId>,
}

impl Controller {
    /// Updates the ISR and leader of partitions after the broker state change `event`, and adds the
    /// resulting metadata records to `records`. Only partitions for which `concerns` returns true
    /// are considered.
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
                None => rules.insert(RulesResolver::new(image, self.node_config(image)?)),
            };
            for (index, partition) in picked {
                let rules = rules.of(topic, partition);
                let subject =
                    PartitionContext { topic_id: topic.id, index: *index, partition, rules };
                records.extend(change(image, event, subject, &|id| self.is_silent(image, id)));
            }
        }
        Ok(())
    }
}

/// Looks up the settings that govern changes to a partition, such as `min.insync.replicas`. Caches
/// the last topic's configuration, because resolving it costs more than computing a partition
/// change.
pub(crate) struct RulesResolver<'a> {
    image: &'a ClusterImage,
    node: Arc<NodeConfig>,
    last: Option<(TopicId, TopicConfig)>,
    /// Whether every controller that may become active understands a list of last known replicas.
    controllers_compare_logs: bool,
}

impl<'a> RulesResolver<'a> {
    pub(crate) fn new(image: &'a ClusterImage, node: Arc<NodeConfig>) -> Self {
        let controllers_compare_logs = controllers_support_reports(image);
        Self { image, node, last: None, controllers_compare_logs }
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
        let min_isr = usize::try_from(config.min_insync_replicas).unwrap_or(1);
        let elr_enabled = self.image.features.is_elr_enabled();
        let mut brokers = partition.replicas.iter().filter_map(|id| self.image.broker(*id));
        ChangeRules {
            compares_logs: elr_enabled
                && self.controllers_compare_logs
                && partition.replicas.len() > 1
                && brokers.all(|broker| broker.features.contains_key(REPORTS_FEATURE)),
            version: self.image.features.metadata_version(),
            elr_enabled,
            min_isr: min_isr.min(partition.replicas.len()),
            unclean_election: config.unclean_leader_election_enable,
        }
    }
}

/// Whether a replica's log directory is online on `broker`.
pub(crate) fn has_online_directory(
    image: &ClusterImage,
    broker: BrokerId,
    directory: Option<DirectoryId>,
) -> bool {
    image.broker(broker).is_some_and(|known| known.has_online(directory))
}

/// Whether `broker` is active and its replica's log directory is online.
pub(crate) fn can_lead(
    image: &ClusterImage,
    partition: &PartitionRegistration,
    broker: BrokerId,
) -> bool {
    is_active(image, broker) && has_online_directory(image, broker, partition.directory(broker))
}

/// Builds the `PartitionChangeRecord` for `change`, using only the brokers' state in `image` to
/// decide which replicas may lead.
pub(crate) fn changed_partition(
    image: &ClusterImage,
    partition: &PartitionRegistration,
    change: PartitionChange<'_>,
) -> Option<PartitionChangeRecord> {
    let can_lead = |broker: BrokerId| can_lead(image, partition, broker);
    change.build(&can_lead, &|broker| default_directory(image, broker))
}

/// Pairs a change record with the schema version for the cluster's `metadata.version`.
pub(crate) fn versioned(image: &ClusterImage, record: PartitionChangeRecord) -> VersionedRecord {
    let version = image.features.metadata_version();
    MetadataRecord::from(record).at(version.partition_version())
}

fn change(
    image: &ClusterImage,
    event: BrokerEvent,
    subject: PartitionContext<'_>,
    is_silent: &dyn Fn(BrokerId) -> bool,
) -> Option<VersionedRecord> {
    let PartitionContext { partition, rules, .. } = subject;
    let leaves = |broker: &BrokerId| [event.removed, event.unclean].contains(&Some(*broker));
    let mut isr: Vec<BrokerId> =
        partition.isr.iter().copied().filter(|broker| !leaves(broker)).collect();

    // After an outage of all nodes, the rest of the ISR may never return. Moving it to the ELR
    // stops the high watermark, so that the restarted replica remains a candidate. A silent broker
    // that is alive is elected with its next heartbeat.
    let is_doubtful = |broker: BrokerId| {
        rules.compares_logs
            && !rules.unclean_election
            && Some(broker) != event.added
            && is_silent(broker)
    };
    if event.unclean.is_some() && isr.iter().copied().all(is_doubtful) {
        isr.clear();
    }

    let has_isr = !isr.is_empty();
    let is_acceptable = |broker: BrokerId| {
        !leaves(&broker)
            && (Some(broker) == event.added || is_active(image, broker))
            && has_online_directory(image, broker, partition.directory(broker))
            && (has_isr || !is_doubtful(broker))
    };
    let change = PartitionChange {
        isr,
        unclean_replica: event.unclean,
        ..PartitionChange::new(subject, subject.rules.election())
    };
    change
        .build(&is_acceptable, &|broker| default_directory(image, broker))
        .map(|record| versioned(image, record))
}
