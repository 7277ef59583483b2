//! Restores writes to partitions whose leader sends heartbeats, but cannot be reached by an in-sync
//! follower (`docs/design/network-faults.md`).
//!
//! Leadership moves only to a replica that is strictly better connected, so it cannot flap.

use crate::api_error::ApiError;
use crate::controller::Controller;
use crate::partition_change::{Election, PartitionChange, PartitionContext};
use crate::partitions::{RulesResolver, can_lead, versioned};
use crate::replica_placement::{default_directory, is_active};
use keld_metadata::{ClusterImage, PartitionRegistration, VersionedRecord};
use keld_types::{BrokerId, InjectedBug};

impl Controller {
    /// Changes the leader or the ISR of the partitions in which a follower cannot reach `leader`.
    ///
    /// Only a heartbeat of `leader` triggers this. The followers of a dead leader cannot reach it
    /// either, and they must stay in the ISR to succeed it.
    pub(crate) fn bypass_cut_links(
        &self,
        image: &ClusterImage,
        leader: BrokerId,
    ) -> Result<Vec<VersionedRecord>, ApiError> {
        let is_cut =
            |id: &BrokerId| is_active(image, *id) && self.reports.is_cut(image, *id, leader);
        let is_reported = image.brokers.values().any(|broker| is_cut(&broker.id));
        if !is_reported || InjectedBug::PeerReportsIgnored.is_injected() {
            return Ok(Vec::new());
        }

        let mut resolver = RulesResolver::new(image, self.node_config(image)?);
        let mut records = Vec::new();
        for topic in image.topics.values() {
            for (index, partition) in topic.partitions.iter() {
                if partition.leader == leader && partition.isr.iter().any(is_cut) {
                    let rules = resolver.of(topic, partition);
                    let subject =
                        PartitionContext { topic_id: topic.id, index: *index, partition, rules };
                    records.extend(self.bypass(image, subject));
                }
            }
        }
        Ok(records)
    }

    /// Whether no in-sync replica reports that it cannot reach the preferred leader.
    pub(crate) fn is_preferred_reachable(
        &self,
        image: &ClusterImage,
        partition: &PartitionRegistration,
    ) -> bool {
        partition.replicas.first().is_none_or(|preferred| {
            !partition.isr.iter().any(|id| self.reports.is_cut(image, *id, *preferred))
        })
    }

    fn bypass(
        &self,
        image: &ClusterImage,
        subject: PartitionContext<'_>,
    ) -> Option<VersionedRecord> {
        let partition = subject.partition;
        let members = || partition.isr.iter().copied();
        let is_cut = |from, to| self.reports.is_cut(image, from, to);
        // A broker that follows no silent leader probes no peer, so a cut may have only one report.
        let is_suspect = |one, other| is_cut(one, other) || is_cut(other, one);

        let penalty = |candidate: &BrokerId| {
            let suspect_links = members().filter(|id| is_suspect(*id, *candidate)).count();
            let cut_links = members().filter(|id| is_cut(*id, *candidate)).count();
            (suspect_links, cut_links, *candidate != partition.leader)
        };
        let candidates =
            members().filter(|id| can_lead(image, partition, *id) && !self.is_silent(image, *id));
        let leader = candidates.min_by_key(penalty)?;

        // A replica that can fetch after all rejoins at once. Below the minimum, a smaller ISR
        // would restore no writes.
        let is_moved = leader != partition.leader;
        let leaves = |id| if is_moved { is_suspect(id, leader) } else { is_cut(id, leader) };
        let mut isr: Vec<BrokerId> = members().filter(|id| !leaves(*id)).collect();
        if isr.len() < subject.rules.min_isr {
            isr.clone_from(&partition.isr);
        }

        let change = PartitionChange { isr, ..PartitionChange::new(subject, Election::Online) };
        let record = change.build(&|id| id == leader, &|id| default_directory(image, id))?;
        // The change can complete a reassignment that removes the chosen leader.
        (record.leader != BrokerId::NONE.get()).then(|| versioned(image, record))
    }
}
