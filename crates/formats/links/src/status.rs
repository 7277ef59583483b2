//! The status of a link across the cluster, merged from the brokers' [`Report`]s.
//!
//! Every partition of every mirror appears in it. A partition that no broker reports has unknown lag,
//! and so has every total that includes it.

use crate::broker_status_report::{
    CutStatus, GroupProblem, LinkState, Loss, PartitionReport, Report, TopicProblem, printable,
};
use keld_types::{BrokerId, InjectedBug};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

/// The lag of a set of mirror partitions: the records that would be lost if the source cluster
/// failed now.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Lag {
    /// The number of source records that the mirror partitions lack. `None` unless the source
    /// cluster currently confirms every end offset.
    pub records: Option<i64>,
    /// A lower bound on the number of source records that the mirror partitions lack.
    pub records_min: i64,
    /// The lag in time: every record that the source acknowledged longer ago than this is committed
    /// in the mirror. `None` if unknown.
    pub time: Option<Duration>,
}

impl Lag {
    /// The value for a mirror whose lag behind the source cluster is unknown.
    pub const UNKNOWN: Self = Self { records: None, records_min: 0, time: None };

    /// Adds up the lag of `partitions`.
    pub fn of<'a>(partitions: impl IntoIterator<Item = &'a PartitionReport>) -> Self {
        let (mut records_min, mut is_confirmed, mut time) = (0_i64, true, Some(Duration::ZERO));
        for partition in partitions {
            if partition.lag.is_none() && InjectedBug::UnknownLagIsZero.is_injected() {
                continue;
            }
            records_min = records_min.saturating_add(partition.missing_min());
            is_confirmed &= partition.confirmation_age.is_some();
            time = time.zip(partition.lag).map(|(total, own)| total.max(own));
        }
        Self { records: is_confirmed.then_some(records_min), records_min, time }
    }

    /// The mirror's lag in [`time`](Self::time), in seconds. `None` if unknown.
    pub fn seconds(&self) -> Option<f64> {
        self.time.map(seconds)
    }
}

/// Converts a duration to seconds, truncated to whole milliseconds.
pub fn seconds(time: Duration) -> f64 {
    (time.as_secs_f64() * 1e3).round() / 1e3
}

impl fmt::Display for Lag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.records, self.records_min) {
            (Some(1), _) => f.write_str("1 record")?,
            (Some(records), _) => write!(f, "{records} records")?,
            (None, 0) => f.write_str("an unknown number of records")?,
            (None, least) => write!(f, "an unknown number of records (at least {least})")?,
        }
        match self.seconds() {
            Some(seconds) => write!(f, ", {seconds} s"),
            None => f.write_str(", of unknown age"),
        }
    }
}

/// When a mirror topic became writable by a promotion or failover, and how long the downtime before
/// that was.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct FailoverTimes {
    /// How long ago the former mirror topic became writable.
    pub age: Duration,
    /// The time from the source cluster's last response until the mirror topic became writable.
    pub downtime: Duration,
}

/// The status of a link across all brokers.
#[derive(Clone, Debug)]
pub struct LinkStatus {
    /// The worst state that the cluster link has on any broker.
    pub state: LinkState,
    /// The reason why the cluster link is in its worst reported state. May be empty.
    pub problem: String,
    /// The source's cluster id; empty if unknown.
    pub cluster_id: String,
    /// Brokers that sent no report, with the reason.
    pub silent_brokers: BTreeMap<BrokerId, String>,
    /// The age of the last complete sync of group offsets, on the broker where that sync is oldest.
    /// `None` if a broker has not completed a sync.
    pub groups_age: Option<Duration>,
    /// Groups whose offsets are not synced, with the reason.
    pub group_problems: BTreeMap<String, GroupProblem>,
    /// How long ago the cluster link last completely synced topics and their settings from the
    /// source cluster.
    pub topics_age: Option<Duration>,
    /// The source topics that the cluster link does not mirror, or mirrors only in part, with the
    /// reason.
    pub topic_problems: BTreeMap<String, TopicProblem>,
    /// The losses of the mirrors, of their groups, and of former mirrors.
    pub losses: BTreeSet<Loss>,
    /// Every partition of every mirror, by topic and index.
    pub mirrors: BTreeMap<String, BTreeMap<i32, PartitionReport>>,
    /// The former mirror topics that have become writable by a promotion or failover, with the
    /// timing of each.
    pub failovers: BTreeMap<String, FailoverTimes>,
    /// The cut, if the link has `pipes=true` and the broker that finds it has responded.
    pub cut: Option<CutStatus>,
}

impl LinkStatus {
    /// Merges the brokers' reports on a cluster link into one status. Each broker contributes its
    /// report or the reason why it sent none. `partition_counts` lists the link's mirror topics
    /// according to the caller's metadata, and the reports may add more.
    pub fn merge(
        mut partition_counts: BTreeMap<String, i32>,
        reports: impl IntoIterator<Item = (BrokerId, Result<Vec<Report>, String>)>,
    ) -> Self {
        let mut status = Self {
            state: LinkState::Active,
            problem: String::new(),
            cluster_id: String::new(),
            silent_brokers: BTreeMap::new(),
            groups_age: Some(Duration::ZERO),
            group_problems: BTreeMap::new(),
            topics_age: None,
            topic_problems: BTreeMap::new(),
            losses: BTreeSet::new(),
            mirrors: BTreeMap::new(),
            failovers: BTreeMap::new(),
            cut: None,
        };
        let mut is_reported = false;
        for (broker, report) in reports {
            let report = report.and_then(|lines| match lines.is_empty() {
                true => Err("it does not know the link".to_owned()),
                false => Ok(lines),
            });
            match report {
                Ok(lines) => {
                    is_reported = true;
                    lines.into_iter().for_each(|line| status.add(line, &mut partition_counts));
                }
                Err(reason) => {
                    status.silent_brokers.insert(broker, reason);
                }
            }
        }
        if !is_reported {
            status.state = LinkState::Connecting;
        }
        if !is_reported || !status.silent_brokers.is_empty() {
            status.groups_age = None;
        }
        for (topic, count) in partition_counts {
            let partitions = status.mirrors.entry(topic.clone()).or_default();
            for index in 0..count {
                let problem = "its leader in this cluster does not respond";
                partitions
                    .entry(index)
                    .or_insert_with(|| PartitionReport::unknown(&topic, index, problem));
            }
            if InjectedBug::UnfollowedPartitionsSkipped.is_injected() {
                partitions.retain(|_, partition| partition.source_end.is_some());
            }
        }
        status
    }

    fn add(&mut self, line: Report, partition_counts: &mut BTreeMap<String, i32>) {
        match line {
            Report::Link { state, cluster_id, groups_age, topics_age, problem } => {
                if state > self.state || (state == self.state && self.problem.is_empty()) {
                    (self.state, self.problem) = (state, printable(&problem));
                }
                if !cluster_id.is_empty() {
                    self.cluster_id = printable(&cluster_id);
                }
                self.groups_age = self.groups_age.zip(groups_age).map(|(all, own)| all.max(own));
                self.topics_age = self.topics_age.into_iter().chain(topics_age).min();
            }
            Report::Cut(cut) => {
                self.cut = Some(CutStatus { problem: printable(&cut.problem), ..cut })
            }
            Report::Mirror { topic, partitions } => {
                let count = partition_counts.entry(topic).or_default();
                *count = partitions.max(*count);
            }
            Report::Topic { name, problem } => {
                let message = printable(&problem.message);
                self.topic_problems.insert(printable(&name), TopicProblem { message, ..problem });
            }
            Report::Group { name, problem } => {
                let message = printable(&problem.message);
                self.group_problems.insert(printable(&name), GroupProblem { message, ..problem });
            }
            Report::Loss(loss) => {
                self.losses.insert(Loss { message: printable(&loss.message), ..loss });
            }
            Report::Partition(new) => {
                let new = PartitionReport { problem: printable(&new.problem), ..new };
                // During a leader change two brokers may report a partition. Both reports are true.
                let partitions = self.mirrors.entry(new.topic.clone()).or_default();
                let lag = |report: &PartitionReport| report.lag.unwrap_or(Duration::MAX);
                if partitions.get(&new.index).is_none_or(|known| lag(&new) < lag(known)) {
                    partitions.insert(new.index, new);
                }
            }
            Report::Failover { topic, age, downtime } => {
                let known = self.failovers.entry(topic).or_insert(FailoverTimes { age, downtime });
                (known.age, known.downtime) = (known.age.min(age), known.downtime.max(downtime));
            }
        }
    }

    /// Every partition of every mirror.
    pub fn partitions(&self) -> impl Iterator<Item = &PartitionReport> {
        self.mirrors.values().flat_map(BTreeMap::values)
    }

    /// Returns how far the mirror topic `topic` lags behind its source. The lag is unknown if
    /// `topic` is not a mirror.
    pub fn topic_lag(&self, topic: &str) -> Lag {
        self.mirrors.get(topic).map_or(Lag::UNKNOWN, |partitions| Lag::of(partitions.values()))
    }

    /// The losses that affect a present mirror. Those of former mirrors matter only to a promotion.
    pub fn mirror_losses(&self) -> impl Iterator<Item = &Loss> {
        let losses = self.losses.iter().filter(|_| !self.mirrors.is_empty());
        losses.filter(|loss| loss.affects(|topic| self.mirrors.contains_key(topic)))
    }

    /// The source topics that the link selects but has no mirror of, with the reason.
    pub fn missing_mirrors(&self) -> impl Iterator<Item = (&String, &TopicProblem)> {
        let problems = self.topic_problems.iter();
        problems.filter(|(name, it)| it.kind.is_failure() && !self.mirrors.contains_key(*name))
    }

    /// Returns the total lag of all mirror topics of the cluster link. The lag is unknown if the
    /// link failed to create a mirror that it should have. A link without mirrors reports zero lag
    /// only if it is active and has synced the source's topic list.
    pub fn lag(&self) -> Lag {
        let lag = Lag::of(self.partitions());
        let is_synced = self.state == LinkState::Active && self.topics_age.is_some();
        let lacks_a_mirror = self.missing_mirrors().next().is_some();
        match lacks_a_mirror || (self.mirrors.is_empty() && !is_synced) {
            true => Lag { records_min: lag.records_min, ..Lag::UNKNOWN },
            false => lag,
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::broker_status_report::ProblemKind;

    /// Builds the report of an active cluster link whose last topic and group offset syncs began
    /// `age_ms` milliseconds ago.
    pub(crate) fn link(age_ms: u64) -> Report {
        let age = Some(Duration::from_millis(age_ms));
        Report::Link {
            state: LinkState::Active,
            cluster_id: "west".to_owned(),
            groups_age: age,
            topics_age: age,
            problem: String::new(),
        }
    }

    /// Builds the report of a mirror partition of `orders` that has all records up to the source's
    /// end offset `end`, confirmed `age_ms` milliseconds ago.
    pub(crate) fn complete(index: i32, end: i64, age_ms: u64) -> PartitionReport {
        let age = Some(Duration::from_millis(age_ms));
        PartitionReport {
            source_end: Some(end),
            end: Some(end),
            lag: age,
            confirmation_age: age,
            ..PartitionReport::unknown("orders", index, "")
        }
    }

    /// Builds a cluster link's status from one broker's report `lines`. The link has one mirror
    /// topic, `orders`, with `partitions` partitions.
    pub(crate) fn merged(partitions: i32, lines: Vec<Report>) -> LinkStatus {
        let counts = BTreeMap::from([("orders".to_owned(), partitions)]);
        LinkStatus::merge(counts, [(BrokerId::new(1), Ok(lines))])
    }

    #[test]
    fn a_partition_that_no_broker_reports_makes_the_lag_unknown() {
        let lines = vec![link(0), Report::Partition(complete(0, 5, 300))];
        assert_eq!(merged(1, lines.clone()).lag().to_string(), "0 records, 0.3 s");
        assert_eq!(merged(2, lines.clone()).lag(), Lag::UNKNOWN);
        let grown = Report::Mirror { topic: "orders".to_owned(), partitions: 2 };
        assert_eq!(merged(1, [lines, vec![grown]].concat()).topic_lag("orders"), Lag::UNKNOWN);
    }

    #[test]
    fn a_topic_whose_mirror_cannot_be_created_makes_the_lag_unknown() {
        let lag = |kind| {
            let problem = TopicProblem { kind, message: "why".to_owned() };
            let topic = Report::Topic { name: "new".to_owned(), problem };
            merged(1, vec![link(0), topic, Report::Partition(complete(0, 5, 300))]).lag().records
        };
        assert_eq!((lag(ProblemKind::Failed), lag(ProblemKind::Taken)), (None, Some(0)));
        assert_eq!(lag(ProblemKind::Conflict), None);
    }

    #[test]
    fn an_unconfirmed_count_is_only_a_lower_bound() {
        let stale =
            PartitionReport { source_end: Some(9), confirmation_age: None, ..complete(0, 5, 7000) };
        let lag = merged(1, vec![link(0), Report::Partition(stale)]).lag();
        assert_eq!(lag.to_string(), "an unknown number of records (at least 4), 7 s");
    }

    #[test]
    fn a_link_without_reports_is_not_active() {
        let status = LinkStatus::merge(BTreeMap::new(), [(BrokerId::new(1), Ok(Vec::new()))]);
        assert_eq!((status.state, status.groups_age), (LinkState::Connecting, None));
        assert_eq!(status.lag(), Lag::UNKNOWN);
    }

    #[test]
    fn control_characters_from_the_source_are_replaced() {
        let group = Report::Group { name: "a\x1bb".to_owned(), problem: "c\nd".to_owned().into() };
        let status = LinkStatus::merge(BTreeMap::new(), [(BrokerId::new(1), Ok(vec![group]))]);
        assert_eq!(status.group_problems["a b"].message, "c d");
    }
}
