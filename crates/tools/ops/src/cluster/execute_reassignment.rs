//! Executes a reassignment plan a few moves at a time. It reports progress, elects the new
//! preferred leaders and removes the throttle at the end.
//!
//! All state is in the cluster. After an interruption the started reassignments continue, and the
//! next run plans from their targets.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use keld_client::{Admin, ClientError, Election, PartitionDescription};
use keld_env::Env;
use keld_types::{BrokerId, ErrorCode, TopicName, TopicPartition};
use serde::{Serialize, Serializer};

use super::placement_plan::Move;
use crate::command_error::{Failure, Outcome};
use crate::kafka_error_messages::kafka_message;
use crate::progress_reporter::{Monitor, PhaseProgress};
use crate::replication_throttle;
use crate::standing_throttles::StandingThrottles;
use crate::text_formatting::plural;

/// The maximum number of replicas that a reassignment copies to one broker at a time. More would
/// only compete for its disk and network.
const MOVES_PER_BROKER: usize = 5;

/// The interval between checks of the progress of partition reassignments.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The interval after a move has started or ended, from which it doubles. Small partitions move
/// much faster than `POLL_INTERVAL`, and the next moves wait for them.
const FIRST_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// How long to wait for a broker's metadata to reflect a reassignment that the controller has
/// completed.
const METADATA_TIMEOUT: Duration = Duration::from_secs(5);

/// Maximum number of partitions per reassignment or election request.
const BATCH_MAX: usize = 500;

/// The result of executing a partition reassignment plan.
#[derive(Debug, Default, Serialize)]
pub struct ExecutionReport {
    /// The number of partitions whose replicas were moved or reordered.
    #[serde(rename = "changed")]
    pub moved: usize,
    /// The number of bytes that the reassignments copied between brokers.
    pub bytes: u64,
    /// How long the partition reassignments took.
    #[serde(rename = "took_ms", serialize_with = "milliseconds")]
    pub took: Duration,
    /// Partitions that did not end up as planned, with the reason.
    #[serde(serialize_with = "by_name")]
    pub failed: BTreeMap<TopicPartition, String>,
}

fn milliseconds<S: Serializer>(duration: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_u64(u64::try_from(duration.as_millis()).unwrap_or(u64::MAX))
}

fn by_name<S: Serializer>(
    failed: &BTreeMap<TopicPartition, String>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.collect_map(failed.iter().map(|(partition, reason)| (partition.to_string(), reason)))
}

impl ExecutionReport {
    /// Fails if any partition did not end up as planned.
    pub fn outcome(&self) -> Outcome {
        if self.failed.is_empty() {
            return Ok(());
        }
        let partitions = plural(self.failed.len(), "partition");
        Err(Failure::failed(format!("{partitions} could not be changed as planned"))
            .with_hint("run the same command again to plan from the current assignment"))
    }
}

/// Executes reassignment plans.
#[derive(Debug)]
pub(super) struct PlanExecutor<'a> {
    pub(super) env: &'a Env,
    pub(super) admin: &'a Admin,
    /// Live brokers, on which throttles can be set.
    pub(super) live: BTreeSet<BrokerId>,
    /// The replication throttle for the reassignments, in bytes per second per broker. `None` means
    /// unthrottled.
    pub(super) throttle: Option<u64>,
}

impl PlanExecutor<'_> {
    /// Executes the partition reassignments `moves` and waits for them. If a stop is requested, it
    /// returns an error, and the reassignments already started continue in the cluster.
    pub(super) async fn execute(
        &self,
        monitor: &mut dyn Monitor,
        moves: &[Move],
    ) -> Result<ExecutionReport, Failure> {
        let began = self.env.clock.monotonic();
        monitor.start_phase();
        let mut stop = monitor.stop_handle()?;
        let mut standing = StandingThrottles::default();
        if let Some(rate) = self.throttle {
            standing = StandingThrottles::read(self.admin, &self.live).await?;
            self.set_throttle(moves, rate, &mut standing).await?;
        }
        let mut report = tokio::select! {
            report = self.work(monitor, moves, &mut standing) => report?,
            () = stop.requested() => {
                let throttled = if self.throttle.is_some() { ", throttled" } else { "" };
                return Err(Failure::failed(format!("interrupted: the reassignments that were started continue{throttled}"))
                    .with_hint("run the same command again to finish; `keld cluster moves` shows the reassignments in progress"));
            }
        };
        report.took = self.env.clock.monotonic() - began;
        if self.throttle.is_some() {
            self.remove_throttle(moves, &standing).await?;
        }
        Ok(report)
    }

    async fn work(
        &self,
        monitor: &mut dyn Monitor,
        moves: &[Move],
        standing: &mut StandingThrottles,
    ) -> Result<ExecutionReport, Failure> {
        let mut report = ExecutionReport::default();
        let total = moves.iter().map(Move::bytes_copied).fold(0, u64::saturating_add);
        let mut waiting: VecDeque<&Move> = moves.iter().collect();
        let mut in_flight: Vec<&Move> = Vec::new();
        let mut interval = FIRST_POLL_INTERVAL;
        loop {
            // A broker ends the throttle after a pause without reassignments.
            if let Some(rate) = self.throttle.filter(|_| standing.can_save())
                && !StandingThrottles::are_saved(self.admin).await.unwrap_or(true)
            {
                self.set_throttle(moves, rate, standing).await?;
            }
            let started = take_startable(&mut waiting, &in_flight);
            if !started.is_empty() {
                interval = FIRST_POLL_INTERVAL;
                let rejected = self.begin(&started).await?;
                in_flight.extend(
                    started.into_iter().filter(|change| !rejected.contains_key(&change.partition)),
                );
                report.failed.extend(rejected);
            }
            let names: Vec<TopicPartition> =
                in_flight.iter().map(|change| change.partition.clone()).collect();
            let listed = self.admin.list_reassignments(Some(&names)).await?;
            let (left, done): (Vec<_>, Vec<_>) =
                in_flight.into_iter().partition(|change| listed.contains_key(&change.partition));
            for change in done {
                interval = FIRST_POLL_INTERVAL;
                report.moved += 1;
                report.bytes = report.bytes.saturating_add(change.bytes_copied());
            }
            in_flight = left;
            if waiting.is_empty() && in_flight.is_empty() {
                break;
            }
            let copied_bytes = report.bytes.saturating_add(self.copied_bytes(&in_flight).await);
            let label = &format!("{} of {} done", report.moved, moves.len());
            monitor.progress(PhaseProgress {
                label,
                done: copied_bytes.min(total),
                total,
                bytes: None,
            });
            self.env.clock.sleep_until(self.env.clock.monotonic() + interval).await;
            interval = POLL_INTERVAL.min(interval * 2);
        }
        self.settle(moves, &mut report).await?;
        Ok(report)
    }

    /// Starts the reassignments and returns those that were rejected.
    async fn begin(&self, moves: &[&Move]) -> Result<BTreeMap<TopicPartition, String>, Failure> {
        let mut rejected = BTreeMap::new();
        for moves in moves.chunks(BATCH_MAX) {
            let targets =
                moves.iter().map(|change| (change.partition.clone(), Some(change.to.clone())));
            let targets = targets.collect();
            // A plan from stale metadata can count a replica that another client was replacing.
            let checked = match moves.iter().all(|change| change.from.len() == change.to.len()) {
                true => Some(self.admin.alter_reassignments_keeping_factor(&targets).await),
                false => None,
            };
            let answers = match checked {
                // Kafka before 4.1 cannot check the replication factor.
                None
                | Some(Err(ClientError::Protocol { .. } | ClientError::Unsupported { .. })) => {
                    self.admin.alter_reassignments(&targets).await?
                }
                Some(answers) => answers?,
            };
            rejected.extend(answers.into_iter().filter_map(|(partition, answer)| {
                Some((partition, kafka_message(&answer.err()?)))
            }));
        }
        Ok(rejected)
    }

    /// Returns the number of bytes that the reassignments `in_flight` have copied to their new
    /// replicas so far.
    async fn copied_bytes(&self, in_flight: &[&Move]) -> u64 {
        let mut expected: BTreeMap<BrokerId, Vec<TopicPartition>> = BTreeMap::new();
        for change in in_flight {
            for id in change.added() {
                expected.entry(id).or_default().push(change.partition.clone());
            }
        }
        let mut copied_bytes = 0_u64;
        for (id, partitions) in expected {
            // Progress reporting must not fail the run, so an unresponsive broker counts as zero.
            let Ok(found) = self.admin.describe_log_dirs(&[id], Some(&partitions)).await else {
                continue;
            };
            let sizes = found.into_values().flatten().flat_map(|directory| directory.topics);
            let sizes = sizes.flat_map(|topic| topic.partitions);
            for size in sizes.map(|partition| partition.partition_size) {
                copied_bytes = copied_bytes.saturating_add(u64::try_from(size).unwrap_or(0));
            }
        }
        copied_bytes
    }

    /// Checks that the reassigned partitions have their planned replicas, and elects their
    /// preferred leaders.
    async fn settle(&self, moves: &[Move], report: &mut ExecutionReport) -> Result<(), Failure> {
        let found = self.describe(moves, report).await?;
        let mut elections = Vec::new();
        for change in moves {
            if report.failed.contains_key(&change.partition) {
                continue;
            }
            // The topic was deleted in the meantime.
            let Some(found) = found.get(&change.partition) else {
                continue;
            };
            if !is_as_planned(found, change) {
                let reason =
                    "the reassignment was cancelled or changed by another client".to_owned();
                report.failed.insert(change.partition.clone(), reason);
                continue;
            }
            let first = change.to.first().copied();
            let is_fit = first.is_some_and(|id| found.isr.contains(&id));
            if found.leader != first && is_fit {
                elections.push(change.partition.clone());
            }
        }
        for partitions in elections.chunks(BATCH_MAX) {
            let elected = self.admin.elect_leaders(Election::Preferred, Some(partitions)).await?;
            for (partition, answer) in elected {
                if let Err(error) = answer
                    && error.code != ErrorCode::ELECTION_NOT_NEEDED
                {
                    report.failed.insert(
                        partition,
                        format!("leader election failed: {}", kafka_message(&error)),
                    );
                }
            }
        }
        Ok(())
    }

    /// Describes the reassigned partitions. Waits briefly for the last reassignment to reach the
    /// metadata of the broker that responds.
    async fn describe(
        &self,
        moves: &[Move],
        report: &ExecutionReport,
    ) -> Result<BTreeMap<TopicPartition, PartitionDescription>, Failure> {
        let topics: BTreeSet<TopicName> =
            moves.iter().map(|change| change.partition.topic.clone()).collect();
        let topics: Vec<TopicName> = topics.into_iter().collect();
        let end = self.env.clock.monotonic() + METADATA_TIMEOUT;
        loop {
            let mut found = BTreeMap::new();
            for (topic, description) in self.admin.describe_topics(&topics).await? {
                let partitions = description.into_iter().flat_map(|topic| topic.partitions);
                found.extend(
                    partitions.map(|at| (TopicPartition::new(topic.clone(), at.index), at)),
                );
            }
            let is_settled = moves.iter().all(|change| {
                report.failed.contains_key(&change.partition)
                    || found.get(&change.partition).is_none_or(|at| is_as_planned(at, change))
            });
            let now = self.env.clock.monotonic();
            if is_settled || now >= end {
                return Ok(found);
            }
            self.env.clock.sleep_until(now + POLL_INTERVAL).await;
        }
    }

    async fn set_throttle(
        &self,
        moves: &[Move],
        rate: u64,
        standing: &mut StandingThrottles,
    ) -> Outcome {
        standing.save(self.admin, rate).await?;
        let copying = || moves.iter().filter(|change| change.added().next().is_some());
        let proposed = copying().map(|change| (change.partition.clone(), change.to.clone()));
        let present = copying().map(|change| (change.partition.clone(), change.from.clone()));
        let in_flight = self.admin.list_reassignments(None).await?;
        let movements =
            replication_throttle::movements(&in_flight, &proposed.collect(), &present.collect());
        let is_kept = |topic: &TopicName, name: &str| standing.is_wildcard(topic, name);
        replication_throttle::limit_except(self.admin, &movements, &self.live, rate, is_kept).await
    }

    /// Removes the throttles, unless other reassignments that may need them are in progress. A
    /// broker then removes them after those.
    async fn remove_throttle(
        &self,
        moves: &[Move],
        standing: &StandingThrottles,
    ) -> Result<(), Failure> {
        if !self.admin.list_reassignments(None).await?.is_empty() {
            if standing.can_save() {
                return Ok(());
            }
            return Err(Failure::failed("the throttles were not removed because other reassignments are in progress")
                .with_hint("when they finish, run this command again with --throttle, or `kafka-reassign-partitions --verify` with their file"));
        }
        // Also clear throttles left by an interrupted run.
        let mut topics = replication_throttle::throttled_topics(self.admin).await?;
        topics.extend(moves.iter().map(|change| change.partition.topic.clone()));
        standing.restore(self.admin, &self.live, &topics).await
    }
}

fn is_as_planned(found: &PartitionDescription, change: &Move) -> bool {
    let have: BTreeSet<&BrokerId> = found.replicas.iter().collect();
    have == change.to.iter().collect()
}

/// Removes and returns the `waiting` reassignments that can start now. One can start if each of its
/// destination brokers is receiving fewer than `MOVES_PER_BROKER` replicas.
fn take_startable<'a>(waiting: &mut VecDeque<&'a Move>, in_flight: &[&'a Move]) -> Vec<&'a Move> {
    let mut receiving: BTreeMap<BrokerId, usize> = BTreeMap::new();
    for id in in_flight.iter().flat_map(|change| change.added()) {
        *receiving.entry(id).or_default() += 1;
    }
    let mut started = Vec::new();
    waiting.retain(|change| {
        let busy = |id| receiving.get(&id).is_some_and(|number| *number >= MOVES_PER_BROKER);
        if change.added().any(busy) {
            return true;
        }
        for id in change.added() {
            *receiving.entry(id).or_default() += 1;
        }
        started.push(*change);
        false
    });
    started
}

#[cfg(test)]
mod tests {
    use keld_types::PartitionIndex;

    use super::*;

    #[test]
    fn a_broker_receives_few_replicas_at_a_time() {
        let to = |index: i32, broker: i32| Move {
            partition: TopicPartition::new(TopicName::new("t"), PartitionIndex::new(index)),
            from: vec![BrokerId::new(1)],
            to: vec![BrokerId::new(broker)],
            bytes: 1,
            reasons: Vec::new(),
        };
        let mut moves: Vec<Move> = (0..7).map(|index| to(index, 2)).collect();
        moves.push(to(7, 3));
        let mut waiting: VecDeque<&Move> = moves.iter().collect();
        let first = take_startable(&mut waiting, &[]);
        let started: Vec<i32> =
            first.iter().map(|change| change.partition.partition.get()).collect();
        assert_eq!(started, [0, 1, 2, 3, 4, 7]);
        assert!(take_startable(&mut waiting, &first).is_empty());
        assert_eq!(take_startable(&mut waiting, &first[..3]).len(), 2);
        assert!(waiting.is_empty());
    }
}
