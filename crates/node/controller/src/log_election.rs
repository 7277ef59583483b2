//! Elects a leader by comparing logs, when no in-sync or eligible replica is available
//! (`docs/design/controller.md`).
//!
//! The candidates are the partition's ELR and last known ELR. Each had every committed record when
//! the high watermark stopped, and can since have lost only a tail. So if any of them still has all
//! committed records, the longest does.

use crate::api_error::ApiError;
use crate::broker_report::{LogDamage, LogSummary};
use crate::controller::Controller;
use crate::elections::ELECTIONS_PER_ROUND_MAX;
use crate::partition_change::{Election, PartitionChange, PartitionContext};
use crate::partitions::{RulesResolver, can_lead, has_online_directory, versioned};
use crate::received_reports::ReceivedReport;
use crate::replica_placement::default_directory;
use keld_metadata::{ClusterImage, PartitionRegistration, VersionedRecord};
use keld_types::{BrokerId, InjectedBug, TopicIdPartition};
use std::time::Duration;

/// How long after a broker's first heartbeat an election still waits for a missing candidate.
/// After an outage, the nodes do not all start at the same moment.
const LATE_CANDIDATE_TIMEOUT: Duration = Duration::from_secs(5);

/// The log of a replica that could lead now.
#[derive(Clone, Copy)]
struct ReportedLog<'a> {
    broker: BrokerId,
    log: &'a LogSummary,
    first_heard: Duration,
}

impl Controller {
    /// Returns the records that elect leaders for the partitions in the report of `reporter`.
    pub(crate) fn elect_by_logs(
        &self,
        image: &ClusterImage,
        reporter: BrokerId,
        now: Duration,
    ) -> Result<Vec<VersionedRecord>, ApiError> {
        let received = self.reports.get(image, reporter);
        let Some(received) = received.filter(|it| !it.report.replicas.is_empty()) else {
            return Ok(Vec::new());
        };

        let mut rules = RulesResolver::new(image, self.node_config(image)?);
        let elections = received.report.replicas.keys().filter_map(|id| {
            let topic = image.topic_by_id(id.topic_id)?;
            let partition = topic.partition(id.partition)?;
            let rules = rules.of(topic, partition);
            if partition.leader != BrokerId::NONE || !rules.compares_logs {
                return None;
            }

            let is_up = |id: BrokerId| can_lead(image, partition, id) && !self.is_silent(image, id);
            let subject =
                PartitionContext { topic_id: topic.id, index: id.partition, partition, rules };
            let mut change = PartitionChange::new(subject, Election::Online);
            // An eligible replica that is up needs no comparison, and `build` elects it.
            if partition.isr.is_empty() && !partition.elr.iter().copied().any(is_up) {
                let logs = self.reported_logs(image, *id, partition)?;
                change.isr = vec![best_log(image, partition, &logs, now)?];
            }
            let record = change.build(&is_up, &|broker| default_directory(image, broker))?;
            Some(versioned(image, record))
        });
        Ok(elections.take(ELECTIONS_PER_ROUND_MAX).collect())
    }

    /// The usable logs of the replicas that are up, or `None` until all of those have reported.
    fn reported_logs(
        &self,
        image: &ClusterImage,
        id: TopicIdPartition,
        partition: &PartitionRegistration,
    ) -> Option<Vec<ReportedLog<'_>>> {
        let mut logs = Vec::new();
        for broker in partition.replicas.iter().copied() {
            if !can_lead(image, partition, broker) || self.is_silent(image, broker) {
                continue;
            }
            let ReceivedReport { first_heard, report, .. } = self.reports.get(image, broker)?;
            let replica = report.replicas.get(&id)?;
            if replica.leader_epoch != partition.leader_epoch {
                return None;
            }
            let first_heard = *first_heard;
            logs.extend(replica.log.as_ref().map(|log| ReportedLog { broker, log, first_heard }));
        }
        Some(logs)
    }
}

/// The replica to elect, or `None` while a missing replica may have records that `logs` lack.
fn best_log(
    image: &ClusterImage,
    partition: &PartitionRegistration,
    logs: &[ReportedLog<'_>],
    now: Duration,
) -> Option<BrokerId> {
    if InjectedBug::ShortestLogElected.is_injected() {
        return logs.iter().min_by_key(|it| it.log.end).map(|it| it.broker);
    }

    let is_candidate = |it: &&ReportedLog<'_>| {
        partition.elr.contains(&it.broker) || partition.last_known_elr.contains(&it.broker)
    };
    let candidates = || logs.iter().filter(is_candidate);
    let longest = candidates().max_by_key(|it| it.log.end)?;

    // A restarted replica whose directory is gone will never report. The last leader, which is
    // first in the list, is awaited even so, because its disk may only be unmounted.
    let restarted = partition.last_known_elr.iter().enumerate().filter(|(position, id)| {
        *position == 0 || has_online_directory(image, **id, partition.directory(**id))
    });
    let mut awaited = restarted.map(|(_, id)| id).chain(&partition.elr);
    let has_all = awaited.all(|id| logs.iter().any(|it| it.broker == *id));

    // One durable candidate has every committed record, if its disk honoured the flushes and its
    // files were not removed. The logs of half of the replicas guard against a minority that lies.
    let is_emptied = longest.log.end.get() == 0 && logs.iter().any(|it| it.log.end.get() > 0);
    let is_trusted = |it: &ReportedLog<'_>| {
        it.log.is_durable && now.saturating_sub(it.first_heard) >= LATE_CANDIDATE_TIMEOUT
    };
    let has_enough =
        !is_emptied && logs.len() * 2 >= partition.replicas.len() && candidates().any(is_trusted);
    if !has_all && !has_enough {
        return None;
    }

    // Any other replica is as safe if it has the longest candidate's whole log. Among equals, the
    // first in the assignment wins.
    let safe = logs.iter().rev().filter(|it| {
        it.log.contains(longest.log) || (is_candidate(it) && it.log.end == longest.log.end)
    });
    let is_intact = |it: &ReportedLog<'_>| it.log.is_durable && it.log.damage.is_none();
    let best =
        safe.max_by_key(|it| (it.log.end, is_intact(it), it.log.is_durable, is_candidate(it)))?;

    // A replica that has not reported may have the candidate's lost end. The candidate keeps those
    // offsets until it is repaired, while a leader without them would make that replica truncate.
    let may_lose_end = !is_candidate(&best)
        && best.log.end == longest.log.end
        && logs.len() < partition.replicas.len()
        && candidates().all(|it| it.log.damage == Some(LogDamage::End));
    Some(if may_lose_end { longest.broker } else { best.broker })
}
