//! Summarizes a consumer lag measurement for health checks, and derives each group's lag trend by
//! comparing it with an earlier measurement.

use super::measurement::{GroupLag, Measurement, PartitionLag, TopicLag};
use keld_diagnostics::{GroupBacklog, LagReport, LagTotals, LagTrend};
use keld_env::Monotonic;
use keld_types::{GroupId, TopicPartition};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

/// The minimum time between the two measurements from which a consumer lag trend is derived.
/// Shorter intervals are noisy, because lag rises and falls with every offset commit, by default
/// every 5 s.
const TREND_INTERVAL_MIN: Duration = Duration::from_secs(30);

/// The maximum number of groups in a consumer lag report for health checks.
const REPORTED_MAX: usize = 200;

/// The maximum length of a group id in a consumer lag report. Longer ids are truncated, so that
/// each report line fits in a Kafka protocol string.
const GROUP_ID_CHARS_MAX: usize = 1_024;

/// The last two consumer lag measurements that were at least [`TREND_INTERVAL_MIN`] apart, newest
/// first. Lag trends are computed against them.
#[derive(Debug, Default)]
pub(super) struct Baselines(Vec<Baseline>);

#[derive(Debug)]
struct Baseline {
    at: Monotonic,
    ends: BTreeMap<TopicPartition, Option<i64>>,
    /// Each consumer group's total position and lag in this earlier lag measurement. Groups whose
    /// lag was unknown are omitted.
    groups: BTreeMap<GroupId, Progress>,
}

/// A consumer group's position and lag, each summed over the partitions that it consumes.
#[derive(Clone, Copy, Debug, Default)]
struct Progress {
    partitions: usize,
    position: i64,
    lag: i64,
}

impl Baselines {
    pub(super) fn record(&mut self, lag: &Measurement) {
        if self.0.first().is_some_and(|newest| !newest.precedes(lag)) {
            return;
        }
        let groups = lag.groups.iter();
        let groups = groups.filter_map(|it| Some((it.id.clone(), progress(it, lag.wall_ms)?)));
        self.0.truncate(1);
        self.0.insert(0, Baseline { at: lag.at, ends: lag.ends.clone(), groups: groups.collect() });
    }

    pub(super) fn report(&self, lag: &Measurement) -> LagReport {
        let baseline = self.0.iter().find(|baseline| baseline.precedes(lag));
        let mut groups: Vec<_> =
            lag.groups.iter().filter_map(|group| backlog(group, lag.wall_ms, baseline)).collect();
        let unknown = lag.groups.iter().filter(|group| {
            consumed(group, lag.wall_ms).any(|(_, partition)| partition.age_ms.is_none())
        });
        let totals = LagTotals {
            groups: lag.groups.len(),
            lagging: groups.len(),
            unknown: unknown.count(),
            is_partial: !lag.is_complete,
        };
        // Abandoned groups have the oldest records, and must not displace those that still run.
        groups.sort_by_key(|group| {
            let idle = group.idle_s.map_or(u32::MAX, |s| s.max(1).ilog10());
            (if group.members > 0 { 0 } else { idle }, Reverse(group.behind_s))
        });
        groups.truncate(REPORTED_MAX);
        LagReport { totals, groups }
    }
}

impl Baseline {
    fn precedes(&self, lag: &Measurement) -> bool {
        lag.at.saturating_sub(self.at) >= TREND_INTERVAL_MIN
    }

    fn trend(&self, group: &GroupLag, wall_ms: i64) -> Option<LagTrend> {
        let (before, now) = (self.groups.get(&group.id)?, progress(group, wall_ms)?);
        if before.partitions != now.partitions {
            return None;
        }
        let has_read_all = consumed(group, wall_ms).all(|(topic, partition)| {
            let end = self.ends.get(&topic.partition(partition)).copied().flatten();
            let is_past = end.zip(partition.position).is_some_and(|(end, it)| it.offset >= end);
            is_past || partition.age_ms == Some(0)
        });
        Some(match now.lag.cmp(&before.lag) {
            _ if has_read_all && now.position > before.position => LagTrend::KeepingUp,
            std::cmp::Ordering::Greater => LagTrend::Growing,
            std::cmp::Ordering::Equal => LagTrend::Steady,
            std::cmp::Ordering::Less => LagTrend::Shrinking,
        })
    }
}

/// The partitions that count towards a group's lag: those of the topics that it currently consumes,
/// or of all its topics if the group has stopped. Other topics are excluded because a group keeps
/// its old offsets for days after it stops consuming them.
fn consumed(group: &GroupLag, wall_ms: i64) -> impl Iterator<Item = (&TopicLag, &PartitionLag)> {
    let is_running = group.topics.iter().any(|topic| topic.is_active(wall_ms)) || group.members > 0;
    let topics = group.topics.iter().filter(move |topic| !is_running || topic.is_active(wall_ms));
    topics.flat_map(|topic| topic.partitions.iter().map(move |partition| (topic, partition)))
}

fn progress(group: &GroupLag, wall_ms: i64) -> Option<Progress> {
    consumed(group, wall_ms).try_fold(Progress::default(), |sum, (_, partition)| {
        Some(Progress {
            partitions: sum.partitions + 1,
            position: sum.position.saturating_add(partition.position?.offset),
            lag: sum.lag.saturating_add(partition.records?),
        })
    })
}

/// Summarizes a group's consumer lag for health checks. Returns `None` if the group has no known
/// unread records.
fn backlog(group: &GroupLag, wall_ms: i64, baseline: Option<&Baseline>) -> Option<GroupBacklog> {
    let lagging = consumed(group, wall_ms).filter(|(_, it)| it.records > Some(0));
    let unread = lagging.filter(|(_, partition)| partition.age_ms != Some(0));
    let (topic, oldest) = unread.max_by_key(|(_, it)| (it.age_ms, it.records))?;
    let records = consumed(group, wall_ms).filter_map(|(_, partition)| partition.records);
    let last_commit_ms = group.topics.iter().filter_map(|topic| topic.last_commit_ms).max();
    Some(GroupBacklog {
        group: group.id.as_str().chars().take(GROUP_ID_CHARS_MAX).collect(),
        members: group.members,
        idle_s: last_commit_ms.map(|ms| wall_ms.saturating_sub(ms).max(0) / 1000),
        lag: records.fold(0, i64::saturating_add),
        behind_s: oldest.age_ms.map(|ms| ms / 1000),
        topic: topic.name.as_str().to_owned(),
        trend: baseline.and_then(|baseline| baseline.trend(group, wall_ms)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_trend_compares_measurements_at_least_30_seconds_apart() {
        let mut baselines = Baselines::default();
        let mut trends = |at_s, end, groups: &[(&str, &[i64])]| {
            let lag = Measurement::example(at_s, &[Some(end), Some(end)], groups);
            baselines.record(&lag);
            let groups = baselines.report(&lag).groups.into_iter();
            groups.map(|group| (group.group, group.trend)).collect::<BTreeMap<_, _>>()
        };
        let first: [(&str, &[i64]); 5] = [
            ("backfill", &[0, 0]),
            ("current", &[99, 99]),
            ("one-stuck", &[99, 99]),
            ("slow", &[50, 50]),
            ("steady", &[10, 10]),
        ];
        assert!(trends(100, 100, &first).values().all(Option::is_none));
        assert!(trends(110, 110, &first).values().all(Option::is_none), "too soon");
        let later: [(&str, &[i64]); 7] = [
            ("backfill", &[90, 90]),
            ("current", &[135, 135]),
            ("done", &[140, 140]),
            ("new", &[5, 5]),
            ("one-stuck", &[99, 140]),
            ("slow", &[60, 60]),
            ("steady", &[50, 50]),
        ];
        let expected = [
            ("backfill", Some(LagTrend::Shrinking)),
            ("current", Some(LagTrend::KeepingUp)),
            ("new", None),
            ("one-stuck", Some(LagTrend::Growing)),
            ("slow", Some(LagTrend::Growing)),
            ("steady", Some(LagTrend::Steady)),
        ];
        let expected = expected.map(|(group, trend)| (group.to_owned(), trend));
        assert_eq!(trends(140, 140, &later), BTreeMap::from(expected));
    }

    #[test]
    fn offsets_of_a_topic_that_the_group_has_left_are_no_backlog() {
        let mut lag = Measurement::example(1_000, &[Some(1_000)], &[("moved", &[0])]);
        assert_eq!(Baselines::default().report(&lag).totals.lagging, 1);
        lag.groups[0].topics[0].is_subscribed = false;
        assert_eq!(Baselines::default().report(&lag).groups, []);
        lag.groups[0].members = 0;
        assert_eq!(Baselines::default().report(&lag).groups[0].behind_s, Some(1_000));
    }
}
