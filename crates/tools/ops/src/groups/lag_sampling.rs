//! Measures a group's lag in records and in time, and its rate of change.
//!
//! Time lag is the age of the first unread record, which is fetched from the broker. For
//! `read_committed` consumers the log ends at the last stable offset, and aborted and control
//! records do not count as unread.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all, try_join3};
use keld_client::{
    Admin, ApiResult, Consumer, ConsumerConfig, GroupDescription, ListedOffset, OffsetReset,
    OffsetSpec, OutagePolicy,
};
use keld_env::Monotonic;
use keld_types::{GroupId, IsolationLevel, Offset, TopicPartition};

use super::caught_up::caught_up;
use super::group_types::{committed, described, is_consumed, is_share_group, share_lags};
use crate::command_error::Failure;

/// The timeout for fetching a group's first unread record in each partition, whose timestamp gives
/// the lag in seconds.
const FETCH_TIMEOUT: Duration = Duration::from_secs(5);

/// The timeout of each poll for a group's first unread records. It expires if only aborted or
/// control records remain.
const POLL_TIMEOUT: Duration = Duration::from_millis(200);

/// The most lagging partitions of a group for which a fetch asks for the smallest response. That
/// has only one partition's batch, so each partition takes a request.
const SINGLE_FETCHES_MAX: usize = 8;

/// The fetch limit per partition, in bytes, if more partitions lag: the default `batch.size`.
const PARTITION_FETCH_BYTES_MAX: i32 = 16 << 10;

/// Maximum number of groups queried concurrently.
pub(super) const CONCURRENT_GROUPS_MAX: usize = 8;

/// The number of groups that are sampled at once, and share the requests for their log offsets.
const BATCH_GROUPS_MAX: usize = 64;

/// How much older than the shared log offsets a group's committed offsets may be. Records that are
/// produced in between count as lag.
const SKEW_MAX: Duration = Duration::from_millis(500);

/// Interval between samples while waiting for a group to commit.
pub(super) const SAMPLE_INTERVAL: Duration = Duration::from_millis(500);

/// A group's committed offset in one partition, together with that partition's log offsets. A field
/// is `None` if its value is unavailable.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct PartitionOffsets {
    /// The committed offset.
    pub(super) committed: Option<i64>,
    /// The log start offset.
    pub(super) start: Option<i64>,
    /// The high watermark.
    pub(super) end: Option<i64>,
    /// The last stable offset.
    pub(super) stable: Option<i64>,
    /// The lag as a broker reports it: for a share group, and 0 if no record is left to read.
    pub(super) reported_lag: Option<i64>,
    /// The ID of the group member to which the partition is assigned, if any.
    pub(super) member: Option<String>,
}

/// A sample of a group's members and offsets.
#[derive(Clone, Debug)]
pub(super) struct GroupSample {
    pub(super) description: ApiResult<GroupDescription>,
    pub(super) partitions: BTreeMap<TopicPartition, PartitionOffsets>,
    pub(super) at: Monotonic,
}

type ListedOffsets = BTreeMap<TopicPartition, ApiResult<ListedOffset>>;

/// The log start offsets, high watermarks and last stable offsets of some partitions.
#[derive(Debug)]
struct LogBounds {
    starts: ListedOffsets,
    ends: ListedOffsets,
    stable: ListedOffsets,
}

/// Whether a partition has unread records.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Unread {
    /// The group has unread records in the partition. The value is the timestamp of the first one,
    /// in epoch milliseconds.
    Since(i64),
    /// The partition has no unread record that is visible at the requested isolation level.
    Nothing,
}

impl PartitionOffsets {
    /// The group's next offset: the committed one, or else the log start.
    pub(super) fn next(&self) -> Option<i64> {
        self.committed.or(self.start)
    }

    pub(super) fn end(&self, isolation: IsolationLevel) -> Option<i64> {
        match isolation {
            IsolationLevel::ReadUncommitted => self.end,
            IsolationLevel::ReadCommitted => self.stable,
        }
    }

    /// Returns the group's lag in this partition, in offsets.
    pub(super) fn lag(&self, isolation: IsolationLevel) -> Option<i64> {
        let (end, next) = self.end(isolation).zip(self.next())?;
        let lag = end.saturating_sub(next).max(0);
        Some(self.reported_lag.map_or(lag, |reported| reported.min(lag)))
    }

    /// Whether the group has consumed every record that existed at the earlier sample `before`.
    pub(super) fn has_consumed(&self, before: &Self, isolation: IsolationLevel) -> bool {
        self.lag(isolation).is_none_or(|lag| lag == 0) || self.next() >= before.end(isolation)
    }
}

impl LogBounds {
    async fn list(admin: &Admin, partitions: BTreeSet<TopicPartition>) -> Result<Self, Failure> {
        let wanted = |spec| partitions.iter().map(|partition| (partition.clone(), spec)).collect();
        let (earliest, latest) = (wanted(OffsetSpec::Earliest), wanted(OffsetSpec::Latest));
        let (starts, ends, stable) = try_join3(
            Box::pin(admin.list_offsets(&earliest, IsolationLevel::ReadUncommitted)),
            Box::pin(admin.list_offsets(&latest, IsolationLevel::ReadUncommitted)),
            Box::pin(admin.list_offsets(&latest, IsolationLevel::ReadCommitted)),
        )
        .await?;
        Ok(Self { starts, ends, stable })
    }
}

impl GroupSample {
    /// Reads the current members and offsets of `group`. Partitions that are assigned but have no
    /// committed offset are included.
    pub(super) async fn take(admin: &Admin, group: &GroupId) -> Result<Self, Failure> {
        let mut sample = Self::without_bounds(admin, group).await?;
        let partitions: BTreeSet<TopicPartition> = sample.partitions.keys().cloned().collect();
        let bounds = LogBounds::list(admin, partitions).await?;
        sample.add_bounds(admin, &bounds).await;
        sample.at = admin.client().env().clock.monotonic();
        Ok(sample)
    }

    /// Like [`take`](Self::take) for several groups, each of which succeeds or fails on its own.
    pub(super) async fn take_all(
        admin: &Admin,
        groups: &[GroupId],
    ) -> Vec<(GroupId, Result<Self, Failure>)> {
        let mut samples = Vec::with_capacity(groups.len());
        for batch in groups.chunks(BATCH_GROUPS_MAX) {
            let taken = Self::take_batch(admin, batch).await;
            samples.extend(batch.iter().cloned().zip(taken));
        }
        samples
    }

    /// Returns one result for each of `groups`, in their order.
    fn take_batch<'a>(
        admin: &'a Admin,
        groups: &'a [GroupId],
    ) -> BoxFuture<'a, Vec<Result<Self, Failure>>> {
        Box::pin(async move {
            if let [group] = groups {
                return vec![Box::pin(Self::take(admin, group)).await];
            }

            let mut reads = Vec::new();
            for group in groups {
                reads.push(Box::pin(Self::without_bounds(admin, group)));
            }
            let samples = join_all(reads).await;

            // The log offsets come second, so that no committed offset is beyond them.
            let mut partitions = BTreeSet::new();
            for sample in samples.iter().flatten() {
                partitions.extend(sample.partitions.keys().cloned());
            }
            let listed_at = admin.client().env().clock.monotonic();
            let bounds = LogBounds::list(admin, partitions).await.ok();

            let mut completions = Vec::new();
            for (group, sample) in groups.iter().zip(samples) {
                let bounds = bounds.as_ref();
                completions.push(Self::complete(admin, group, sample, bounds, listed_at));
            }
            join_all(completions).await
        })
    }

    /// Adds the `bounds` of a batch to `sample`. Samples the group again on its own if their lookup
    /// has failed, perhaps for another group's partition, or if another group has delayed it.
    async fn complete(
        admin: &Admin,
        group: &GroupId,
        sample: Result<Self, Failure>,
        bounds: Option<&LogBounds>,
        listed_at: Monotonic,
    ) -> Result<Self, Failure> {
        let mut sample = sample?;
        match bounds {
            Some(bounds) if listed_at.saturating_sub(sample.at) <= SKEW_MAX => {
                sample.add_bounds(admin, bounds).await;
                Ok(sample)
            }
            _ => Box::pin(Self::take(admin, group)).await,
        }
    }

    /// Reads the part of a sample that the group's coordinator knows.
    async fn without_bounds(admin: &Admin, group: &GroupId) -> Result<Self, Failure> {
        let description = described(admin, group).await?;
        let mut partitions: BTreeMap<TopicPartition, PartitionOffsets> = BTreeMap::new();
        for (partition, offset) in committed(admin, group, &description).await? {
            partitions.entry(partition).or_default().committed = Some(offset);
        }
        for (partition, lag) in share_lags(admin, group, &description).await? {
            partitions.entry(partition).or_default().reported_lag = Some(lag);
        }
        for member in description.iter().flat_map(|found| &found.members) {
            for partition in member.assignment.iter().filter(|it| is_consumed(group, it)) {
                partitions.entry(partition.clone()).or_default().member =
                    Some(member.member_id.clone());
            }
        }

        let at = admin.client().env().clock.monotonic();
        Ok(Self { description, partitions, at })
    }

    /// Sets the log offsets, and finds the partitions whose lag has no record to read.
    async fn add_bounds(&mut self, admin: &Admin, bounds: &LogBounds) {
        for (partition, offsets) in &mut self.partitions {
            let found =
                |listed: &ListedOffsets| Some(listed.get(partition)?.as_ref().ok()?.offset.get());
            offsets.start = found(&bounds.starts);
            offsets.end = found(&bounds.ends);
            offsets.stable = found(&bounds.stable);
        }

        let is_behind = |it: &PartitionOffsets| it.lag(IsolationLevel::ReadUncommitted) > Some(0);
        let behind = self.partitions.iter().filter(|(_, offsets)| is_behind(offsets));
        let positions = behind.filter_map(|(name, it)| Some((name.clone(), it.next()?))).collect();
        for partition in Box::pin(caught_up(admin, positions)).await {
            self.partitions.entry(partition).or_default().reported_lag = Some(0);
        }
    }

    /// The total lag in offsets.
    pub(super) fn lag(&self, isolation: IsolationLevel) -> i64 {
        let lags = self.partitions.values().filter_map(|offsets| offsets.lag(isolation));
        lags.fold(0, i64::saturating_add)
    }

    /// Returns the group's total lag in offsets. `None` if the group has no partitions, or the lag
    /// of any of them is unknown.
    pub(super) fn known_lag(&self, isolation: IsolationLevel) -> Option<i64> {
        let is_known = self.partitions.values().all(|offsets| offsets.lag(isolation).is_some());
        (is_known && !self.partitions.is_empty()).then(|| self.lag(isolation))
    }

    pub(super) fn is_share_group(&self) -> bool {
        is_share_group(&self.description)
    }

    /// Fetches the timestamp of each partition's first unread record. Partitions that do not
    /// respond are omitted.
    pub(super) async fn unread(
        &self,
        admin: &Admin,
        isolation: IsolationLevel,
    ) -> Result<BTreeMap<TopicPartition, Unread>, Failure> {
        let mut unread = BTreeMap::new();
        let mut left: BTreeMap<TopicPartition, (i64, i64)> = BTreeMap::new();
        for (partition, offsets) in &self.partitions {
            match offsets.next().zip(offsets.end(isolation)) {
                Some((next, end)) if next < end && offsets.reported_lag != Some(0) => {
                    left.insert(partition.clone(), (next, end));
                }
                Some(_) => {
                    unread.insert(partition.clone(), Unread::Nothing);
                }
                None => {}
            }
        }
        if left.is_empty() {
            return Ok(unread);
        }
        let partition_fetch_bytes_max =
            if left.len() > SINGLE_FETCHES_MAX { PARTITION_FETCH_BYTES_MAX } else { 1 };
        let mut reader = Consumer::new(
            admin.client(),
            ConsumerConfig {
                isolation,
                offset_reset: OffsetReset::Earliest,
                auto_commit: false,
                poll_records_max: 1,
                partition_fetch_bytes_max,
                create_topics: false,
                ..ConsumerConfig::default()
            },
        )?
        .continuing_after_data_loss();
        reader.assign(left.keys().cloned())?;
        for (partition, (next, _)) in &left {
            reader.seek(partition, Offset::new(*next))?;
        }
        let clock = &admin.client().env().clock;
        let deadline = clock.monotonic() + FETCH_TIMEOUT;
        while !left.is_empty() && clock.monotonic() < deadline {
            let records = reader.poll(POLL_TIMEOUT).await?;
            let mut seen: BTreeSet<TopicPartition> = BTreeSet::new();
            for record in &records {
                unread.insert(record.partition.clone(), Unread::Since(record.timestamp));
                seen.insert(record.partition.clone());
            }
            if records.is_empty() {
                for (partition, (_, end)) in &left {
                    if reader.position(partition).await?.get() >= *end {
                        unread.insert(partition.clone(), Unread::Nothing);
                        seen.insert(partition.clone());
                    }
                }
            }
            let seen: Vec<TopicPartition> = seen.into_iter().collect();
            reader.pause(&seen)?;
            for partition in &seen {
                left.remove(partition);
            }
        }
        Ok(unread)
    }

    /// Whether the group has consumed every record that existed at the earlier sample `before`.
    fn has_consumed(&self, before: &Self, isolation: IsolationLevel) -> bool {
        self.partitions.iter().all(|(partition, offsets)| {
            before.partitions.get(partition).is_none_or(|it| offsets.has_consumed(it, isolation))
        })
    }
}

/// Samples the groups' offsets repeatedly until every group has consumed the records of its first
/// sample, or the time `longest` has passed. One commit is not enough to stop: it covers seconds of
/// work, and would make a slow consumer look fast if it came just after the first sample.
pub(super) async fn resample(
    admin: &Admin,
    groups: &BTreeMap<GroupId, GroupSample>,
    isolation: IsolationLevel,
    longest: Duration,
) -> BTreeMap<GroupId, GroupSample> {
    let clock = &admin.client().env().clock;
    let deadline = clock.monotonic() + longest;
    let mut later = groups.clone();
    // The wait for a partition has used up the command's time, so its groups get no trend.
    let is_late = admin.client().has_stopped_waiting() && longest < OutagePolicy::TIMEOUT;
    loop {
        let stalled = groups.iter().filter(|(group, before)| {
            before.lag(isolation) > 0
                && (!is_late || before.known_lag(isolation).is_some())
                && later.get(*group).is_some_and(|now| !now.has_consumed(before, isolation))
        });
        let stalled: Vec<GroupId> = stalled.map(|(group, _)| group.clone()).collect();
        let now = clock.monotonic();
        if stalled.is_empty() || now >= deadline {
            return later;
        }
        clock.sleep_until(deadline.min(now + SAMPLE_INTERVAL)).await;
        for (group, sample) in GroupSample::take_all(admin, &stalled).await {
            // If the request failed, the group keeps its previous sample.
            later.extend(sample.ok().map(|sample| (group, sample)));
        }
    }
}

/// The records consumed and produced between two samples, in one or more partitions.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Rates {
    pub(super) read: i64,
    pub(super) written: i64,
    pub(super) lag: i64,
    pub(super) over: Duration,
}

impl Rates {
    pub(super) fn of(
        before: &PartitionOffsets,
        now: &PartitionOffsets,
        over: Duration,
        isolation: IsolationLevel,
    ) -> Self {
        let grown = |of: fn(&PartitionOffsets) -> Option<i64>| {
            of(now).zip(of(before)).map_or(0, |(now, before)| now.saturating_sub(before).max(0))
        };
        Self {
            read: grown(PartitionOffsets::next),
            written: grown(|offsets| offsets.end),
            lag: now.lag(isolation).unwrap_or_default(),
            over,
        }
    }

    /// Adds up the consumed and produced record counts of two measurements.
    pub(super) fn plus(self, other: Self) -> Self {
        Self {
            read: self.read.saturating_add(other.read),
            written: self.written.saturating_add(other.written),
            lag: self.lag.saturating_add(other.lag),
            over: self.over.max(other.over),
        }
    }

    /// Converts a number of records, counted between two offset samples, to records per second.
    pub(super) fn per_second(self, count: i64) -> i64 {
        let ms = i64::try_from(self.over.as_millis()).unwrap_or(i64::MAX).max(1);
        count.saturating_mul(1000) / ms
    }

    /// Describes how the consumer lag changed between two offset samples. Returns `None` if there
    /// is no lag or no time has passed.
    pub(super) fn trend(self) -> Option<String> {
        let Self { read, written, lag, over } = self;
        Some(match written - read {
            _ if lag == 0 => return None,
            _ if over.is_zero() => return None,
            _ if read == 0 => "stands still".to_owned(),
            // The lag of a group that keeps up rises and falls with its commits.
            growth if lag <= written && growth <= written / 4 => "steady".to_owned(),
            growth if growth > 0 => format!("grows by {}/s", self.per_second(growth).max(1)),
            0 => "steady".to_owned(),
            growth => {
                let shrinks = self.per_second(-growth).max(1);
                format!("shrinks, {} s left", lag / shrinks)
            }
        })
    }
}

/// Computes how many records were consumed and produced in each of a group's partitions between two
/// offset samples.
pub(super) fn partition_rates(
    before: &GroupSample,
    now: &GroupSample,
    isolation: IsolationLevel,
) -> BTreeMap<TopicPartition, Rates> {
    let over = now.at.saturating_sub(before.at);
    let partitions = now.partitions.iter();
    partitions
        .map(|(partition, offsets)| {
            let earlier = before.partitions.get(partition).unwrap_or(offsets);
            (partition.clone(), Rates::of(earlier, offsets, over, isolation))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_trend_compares_consume_and_produce_rates() {
        let rates = |read, written, lag, seconds| {
            Rates { read, written, lag, over: Duration::from_secs(seconds) }.trend()
        };
        assert_eq!(rates(5, 5, 0, 2), None);
        assert_eq!(rates(0, 9, 9, 0), None, "one sample has no trend");
        assert_eq!(rates(0, 9, 9, 2).as_deref(), Some("stands still"));
        assert_eq!(rates(10, 30, 50, 2).as_deref(), Some("grows by 10/s"));
        assert_eq!(rates(30, 10, 50, 2).as_deref(), Some("shrinks, 5 s left"));
        assert_eq!(rates(460, 500, 60, 5).as_deref(), Some("steady"), "between two commits");
        assert_eq!(rates(3, 3, 50, 2).as_deref(), Some("steady"));
    }

    #[test]
    fn read_committed_lag_ends_at_the_last_stable_offset() {
        let offsets = PartitionOffsets {
            committed: Some(5),
            end: Some(20),
            stable: Some(7),
            ..PartitionOffsets::default()
        };
        assert_eq!(offsets.lag(IsolationLevel::ReadUncommitted), Some(15));
        assert_eq!(offsets.lag(IsolationLevel::ReadCommitted), Some(2));
        let offsets =
            PartitionOffsets { start: Some(4), end: Some(6), ..PartitionOffsets::default() };
        assert_eq!(offsets.lag(IsolationLevel::ReadUncommitted), Some(2));
        assert_eq!(offsets.lag(IsolationLevel::ReadCommitted), None);
    }
}
