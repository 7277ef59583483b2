//! Consumer lag in records and seconds, and its trend.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::stream::{self, StreamExt as _};
use keld_client::{Admin, OffsetSpec};
use keld_types::{GroupId, IsolationLevel, PartitionIndex, TopicName, TopicPartition};
use serde::Serialize;

use super::caught_up::caught_up;
use super::group_types::{
    Offsets, check_exists, committed, described, is_consumed, list_offsets, pipe_of, share_lags,
};
use super::lag_sampling::{
    CONCURRENT_GROUPS_MAX, GroupSample, Rates, Unread, partition_rates, resample,
};
use crate::command_error::Failure;
use crate::gaps::Gaps;
use crate::partial_results::AFTER_OUTAGE;
use crate::text_formatting::plural;
use crate::topic_visibility::may_miss_topics;

/// The options for measuring a consumer group's lag.
#[derive(Clone, Copy, Debug)]
pub struct LagOptions {
    /// The isolation level for measuring lag. With `ReadCommitted`, lag is measured up to the last
    /// stable offset instead of the high watermark.
    pub isolation: IsolationLevel,
    /// The maximum time between the two offset samples from which the lag trend is computed. The
    /// second sample is taken earlier if the group catches up.
    pub watch: Duration,
}

impl LagOptions {
    /// The default time in seconds to wait for new commits when measuring the lag trend. Consumers
    /// auto-commit every 5 s by default.
    pub const DEFAULT_WATCH_SECONDS: u32 = 6;

    /// Creates options that measure lag up to the high watermark, and that wait at most `seconds`
    /// for new offset commits to compute its trend.
    pub fn over(seconds: u32) -> Self {
        let watch = Duration::from_secs(seconds.into());
        Self { isolation: IsolationLevel::ReadUncommitted, watch }
    }
}

/// A group's lag and its consume and produce rates, computed from two samples of its offsets.
struct Measurement {
    now: GroupSample,
    partition_rates: BTreeMap<TopicPartition, Rates>,
    unread: BTreeMap<TopicPartition, Unread>,
    wall_ms: i64,
}

impl Measurement {
    /// Measures the lag of groups: samples their offsets, waits for new offset commits, and samples
    /// the offsets again. Each group succeeds or fails on its own.
    async fn take(
        admin: &Admin,
        groups: &[GroupId],
        options: &LagOptions,
    ) -> BTreeMap<GroupId, Result<Self, Failure>> {
        let isolation = options.isolation;
        let samples = GroupSample::take_all(admin, groups).await;
        let (mut first, mut measurements) = (BTreeMap::new(), BTreeMap::new());
        for (group, sample) in samples {
            match sample {
                Ok(sample) => first.extend([(group, sample)]),
                Err(error) => measurements.extend([(group, Err(error))]),
            }
        }
        let later = resample(admin, &first, isolation, options.watch).await;
        let samples = stream::iter(later).map(|(group, now)| {
            let rates = first.get(&group).map(|before| partition_rates(before, &now, isolation));
            async move {
                // Without permission to read the topics, only the lag in seconds is unknown.
                let unread = now.unread(admin, isolation).await.unwrap_or_default();
                let wall_ms = admin.client().env().clock.wall_ms();
                let partition_rates = rates.unwrap_or_default();
                (group, Ok(Self { now, partition_rates, unread, wall_ms }))
            }
        });
        measurements.extend(samples.buffered(CONCURRENT_GROUPS_MAX).collect::<Vec<_>>().await);
        measurements
    }

    /// Whether the group has read every visible record of `partition`. Any remaining lag consists
    /// of transaction markers and aborted records, so no trend is reported for it.
    fn has_read(&self, partition: &TopicPartition) -> bool {
        self.unread.get(partition) == Some(&Unread::Nothing)
    }

    /// Seconds since the first unread record of a partition was written.
    fn behind_s(&self, partition: &TopicPartition) -> Option<i64> {
        Some(match self.unread.get(partition)? {
            Unread::Since(written_ms) => self.wall_ms.saturating_sub(*written_ms).max(0) / 1000,
            Unread::Nothing => 0,
        })
    }

    /// Returns the age in seconds of the group's oldest unread record, over all partitions.
    fn longest_behind_s(&self) -> Option<i64> {
        self.now.partitions.keys().filter_map(|partition| self.behind_s(partition)).max()
    }

    /// Returns the records consumed and produced between the two samples, summed over all of the
    /// group's partitions.
    fn rates(&self) -> Rates {
        let rates =
            self.partition_rates.iter().map(|(partition, rates)| match self.has_read(partition) {
                true => Rates { lag: 0, ..*rates },
                false => *rates,
            });
        rates.fold(Rates::default(), Rates::plus)
    }
}

/// One group's entry in a list of consumer groups.
#[derive(Clone, Debug, Serialize)]
pub struct GroupListing {
    /// The group ID.
    pub group: String,
    state: String,
    #[serde(rename = "type")]
    group_type: String,
    protocol: String,
    #[serde(flatten)]
    lag: Option<LagSummary>,
}

#[derive(Clone, Debug, Serialize)]
struct LagSummary {
    lag: Option<i64>,
    behind_s: Option<i64>,
    trend: Option<String>,
}

/// Lists the groups in `names`, or all if it is empty. With `lag`, measures their lag too.
pub async fn list(
    admin: &Admin,
    names: &[String],
    lag: Option<&LagOptions>,
) -> Result<Vec<GroupListing>, Failure> {
    let mut groups = admin.list_groups(&[], &[]).await?;
    if !names.is_empty() {
        let names: BTreeSet<&str> = names.iter().map(String::as_str).collect();
        groups.retain(|listing| names.contains(listing.group.as_str()));
    }
    let measurements = match lag {
        Some(options) => {
            let ids: Vec<GroupId> = groups.iter().map(|listing| listing.group.clone()).collect();
            Measurement::take(admin, &ids, options).await
        }
        None => BTreeMap::new(),
    };
    let listings = groups.into_iter().map(|listing| {
        let measurement = measurements.get(&listing.group).and_then(|it| it.as_ref().ok());
        GroupListing {
            group: listing.group.to_string(),
            state: listing.state,
            group_type: listing.group_type,
            protocol: listing.protocol_type,
            lag: lag.map(|options| LagSummary {
                lag: measurement.and_then(|it| it.now.known_lag(options.isolation)),
                behind_s: measurement.and_then(Measurement::longest_behind_s),
                trend: measurement.and_then(|it| it.rates().trend()),
            }),
        }
    });
    Ok(listings.collect())
}

/// A group's state and lag.
#[derive(Clone, Debug, Serialize)]
pub struct GroupLag {
    /// The group ID.
    pub group: String,
    /// The group state, such as `Stable`.
    pub state: String,
    protocol: Option<String>,
    coordinator: Option<i32>,
    /// The number of members.
    pub members: usize,
    /// The group's lag in offsets, summed over its partitions.
    pub lag: i64,
    /// The age of the oldest unread record, in seconds.
    pub behind_s: Option<i64>,
    /// A description of how the group's lag is changing, such as `grows by 10/s`.
    pub trend: Option<String>,
    /// The lag in each partition that is assigned to a member of the group or has a committed
    /// offset.
    pub partitions: Vec<PartitionLag>,
}

impl GroupLag {
    /// The gap of a total lag that omits a partition whose end offset is unknown.
    pub fn gaps(&self) -> Gaps {
        unknown_ends(self.partitions.iter().filter(|it| it.end.is_none()).map(|it| &*it.topic))
    }
}

fn unknown_ends<'a>(topics: impl Iterator<Item = &'a str>) -> Gaps {
    let mut gaps = Gaps::default();
    for topic in topics {
        gaps.add(format!("the lag omits partitions of {topic} whose end is unknown"), AFTER_OUTAGE);
    }
    gaps
}

/// A group's lag in one partition, in offsets and seconds.
#[derive(Clone, Debug, Serialize)]
pub struct PartitionLag {
    topic: String,
    partition: i32,
    member: Option<String>,
    committed: Option<i64>,
    end: Option<i64>,
    lag: Option<i64>,
    behind_s: Option<i64>,
    trend: Option<String>,
}

/// Measures a group's lag and its trend in each partition.
pub async fn describe(
    admin: &Admin,
    group: &GroupId,
    options: &LagOptions,
) -> Result<GroupLag, Failure> {
    let measurements = Measurement::take(admin, std::slice::from_ref(group), options).await;
    let measurement = measurements.into_values().next().ok_or(Failure::Silent)??;
    let sample = &measurement.now;
    check_exists(group, &sample.description, !sample.partitions.is_empty())?;
    let description = sample.description.as_ref().ok();
    let partitions = sample.partitions.iter().map(|(partition, offsets)| PartitionLag {
        topic: partition.topic.to_string(),
        partition: partition.partition.get(),
        member: offsets.member.clone(),
        committed: offsets.committed,
        end: offsets.end(options.isolation),
        lag: offsets.lag(options.isolation),
        behind_s: measurement.behind_s(partition),
        trend: measurement
            .partition_rates
            .get(partition)
            .filter(|_| !measurement.has_read(partition))
            .and_then(|rates| rates.trend()),
    });
    Ok(GroupLag {
        group: group.to_string(),
        state: description.map_or("Dead", |it| it.state.as_str()).to_owned(),
        protocol: description.map(|it| it.protocol.clone()),
        coordinator: description.map(|it| it.coordinator.get()),
        members: description.map_or(0, |it| it.members.len()),
        lag: sample.lag(options.isolation),
        behind_s: measurement.longest_behind_s(),
        trend: measurement.rates().trend(),
        partitions: partitions.collect(),
    })
}

/// A group's lag in one partition, in offsets.
#[derive(Clone, Debug, Serialize)]
pub struct OffsetLag {
    pub(crate) topic: String,
    partition: i32,
    committed: Option<i64>,
    end: Option<i64>,
    pub(crate) lag: Option<i64>,
}

/// A group's lag in each of its partitions, in offsets, measured once and without a trend.
#[derive(Clone, Debug)]
pub struct OffsetLags {
    /// The lag in each partition that is assigned to a member of the group or has a committed
    /// offset.
    pub partitions: Vec<OffsetLag>,
    /// If the group has no partitions to show lag for, a note for the user that says why.
    pub note: Option<String>,
}

impl OffsetLags {
    /// The gap of a list with a partition whose end offset is unknown.
    pub fn gaps(&self) -> Gaps {
        unknown_ends(self.partitions.iter().filter(|it| it.end.is_none()).map(|it| &*it.topic))
    }
}

/// Measures a group's current lag once, without waiting for new offset commits to compute a trend.
/// Fails if the group does not exist.
pub async fn lag(admin: &Admin, group: &GroupId) -> Result<OffsetLags, Failure> {
    let described = described(admin, group).await?;
    let committed = committed(admin, group, &described).await?;
    check_exists(group, &described, !committed.is_empty())?;
    let members = described.as_ref().ok();
    let members = members.map_or(&[][..], |description| &description.members);
    // Include assigned partitions without a commit: that consumer may be the one being
    // investigated.
    let assigned = members.iter().flat_map(|member| &member.assignment);
    let assigned = assigned.filter(|partition| is_consumed(group, partition)).cloned();
    let uncommitted: BTreeSet<TopicPartition> =
        assigned.filter(|partition| !committed.contains_key(partition)).collect();
    let is_empty = committed.is_empty() && uncommitted.is_empty();
    let is_partial = is_empty && may_miss_topics(admin).await?;
    let note = is_empty.then(|| match members.len() {
        _ if is_partial => {
            format!("group {group} has no offsets in the topics that this user may describe")
        }
        0 => format!("group {group} has committed no offsets and has no members"),
        _ if pipe_of(group.as_str()).is_some() => {
            format!("group {group} belongs to a pipe and has no partitions to consume")
        }
        count => format!(
            "group {group} has committed no offsets; no partitions are assigned to its {}",
            plural(count, "member")
        ),
    });
    let all = committed.keys().chain(&uncommitted).cloned();
    let ends = list_offsets(admin, all, OffsetSpec::Latest).await?;
    let starts = list_offsets(admin, uncommitted.into_iter(), OffsetSpec::Earliest).await?;
    let mut partitions = offset_lags(&committed, &starts, &ends);
    let behind = committed.iter().chain(&starts).filter(|(name, it)| ends.get(*name) > Some(*it));
    let positions = behind.map(|(name, offset)| (name.clone(), *offset)).collect();
    let caught_up = Box::pin(caught_up(admin, positions)).await;
    let mut reported = share_lags(admin, group, &described).await?;
    reported.extend(caught_up.into_iter().map(|name| (name, 0)));
    for it in &mut partitions {
        let name = TopicPartition::new(
            TopicName::new(it.topic.as_str()),
            PartitionIndex::new(it.partition),
        );
        it.lag = reported.get(&name).copied().or(it.lag);
    }
    Ok(OffsetLags { partitions, note })
}

/// Computes each partition's lag as its end offset in `ends` minus its `committed` offset. For a
/// partition without a committed offset, its log start offset in `starts` is used instead.
fn offset_lags(committed: &Offsets, starts: &Offsets, ends: &Offsets) -> Vec<OffsetLag> {
    let partitions: BTreeSet<&TopicPartition> = committed.keys().chain(starts.keys()).collect();
    let lags = partitions.into_iter().map(|partition| {
        let end = ends.get(partition).copied();
        let from = committed.get(partition).or(starts.get(partition)).copied();
        OffsetLag {
            topic: partition.topic.to_string(),
            partition: partition.partition.get(),
            committed: committed.get(partition).copied(),
            end,
            lag: end.zip(from).map(|(end, from)| end.saturating_sub(from).max(0)),
        }
    });
    lags.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_without_a_committed_offset_have_a_lag() {
        let offsets = |offsets: &[(i32, i64)]| -> Offsets {
            let partition =
                |index| TopicPartition::new(TopicName::new("t"), PartitionIndex::new(index));
            offsets.iter().map(|(index, offset)| (partition(*index), *offset)).collect()
        };
        // Partition 2 was deleted after the group had committed.
        let committed = offsets(&[(0, 5), (2, 7)]);
        let lags = offset_lags(&committed, &offsets(&[(1, 100)]), &offsets(&[(0, 9), (1, 600)]));
        let lags: Vec<_> =
            lags.iter().map(|it| (it.partition, it.committed, it.end, it.lag)).collect();
        assert_eq!(
            lags,
            [
                (0, Some(5), Some(9), Some(4)),
                (1, None, Some(600), Some(500)),
                (2, Some(7), None, None)
            ]
        );
    }
}
