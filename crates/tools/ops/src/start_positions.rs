//! Parses start positions, resolves them to offsets and seeks to them.

use std::collections::BTreeMap;

use jiff::ZonedDateTime;
use keld_client::{Admin, Consumer, OffsetSpec};
use keld_types::{IsolationLevel, Offset, PartitionIndex, TopicName, TopicPartition};

use crate::command_error::{Failure, Outcome};
use crate::shared_arguments::joined;
use crate::shared_reports::Note;
use crate::text_formatting::plural;
use crate::time_spec::{TimeSpec, utc_ms};

/// A start position in a partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Start {
    /// Start reading at the partition's log start offset.
    Beginning,
    /// Start reading at the end of the partition.
    End,
    /// Start reading at this absolute offset.
    At(i64),
    /// Start reading at the partition's end offset plus this negative number.
    FromEnd(i64),
    /// Start reading at the first record whose timestamp is at or after this time, in epoch
    /// milliseconds.
    Timestamp(i64),
}

impl Start {
    /// Parses a position in the syntax that `consume -o`, `group reset --to`, `topic trim --to` and
    /// the console share. A plain number is always an offset. Relative times count from `now`.
    pub fn parse(text: &str, now: &ZonedDateTime) -> Result<Self, Failure> {
        let time = |text: &str| utc_ms(text).or_else(|| Some(TimeSpec::parse(text, now).ok()?.ms));
        let start = match (text, text.strip_prefix("s@"), text.parse::<i64>()) {
            ("beginning" | "earliest", ..) => Some(Self::Beginning),
            ("end" | "latest" | "stored", ..) => Some(Self::End),
            (_, Some(text), _) => text.parse().ok().or_else(|| time(text)).map(Self::Timestamp),
            (_, None, Ok(offset @ 0..)) => Some(Self::At(offset)),
            (_, None, Ok(back)) => Some(Self::FromEnd(back)),
            (_, None, Err(_)) => time(text).map(|ms| Self::Timestamp(ms.max(0))),
        };
        start.ok_or_else(|| {
            Failure::usage(format!(
                "invalid offset `{text}`: expected earliest, latest, an offset, -N from the end, a \
                 duration such as 2h, a time such as 2026-05-01T00:00:00Z, or s@MILLISECONDS"
            ))
        })
    }
}

/// Returns a warning if `offset` is outside any of the partitions, which have the given start and
/// end offsets.
pub fn out_of_range<'a>(
    offset: i64,
    bounds: impl Iterator<Item = (&'a TopicPartition, (i64, i64))>,
) -> Option<Note> {
    let mut outside = bounds.filter(|(_, (start, end))| !(*start..=*end).contains(&offset));
    let (partition, (start, end)) = outside.next()?;
    let others = match outside.count() {
        0 => String::new(),
        count => format!(", and outside {}", plural(count, "more partition")),
    };
    Some(Note::Warning(format!(
        "offset {offset} is outside {partition}, which has offsets {start} to {end}\
         {others}; the nearest offset is used instead"
    )))
}

/// Returns the partitions of `topics`. If `only` is given, returns just the partition with that
/// index in each topic.
pub async fn partitions(
    admin: &Admin,
    topics: &[TopicName],
    only: Option<i32>,
) -> Result<Vec<TopicPartition>, Failure> {
    let found = described(admin, topics, only).await?;
    Ok(found.into_iter().map(|(partition, _)| partition).collect())
}

/// Lists the partitions of `topics`, each with whether it has a leader. If `only` is given, lists
/// just the partition with that index in each topic.
pub(crate) async fn described(
    admin: &Admin,
    topics: &[TopicName],
    only: Option<i32>,
) -> Result<Vec<(TopicPartition, bool)>, Failure> {
    let mut partitions = Vec::new();
    for (name, result) in admin.describe_topics(topics).await? {
        let topic = result.map_err(|error| Failure::of_topic(&name, &error))?;
        for partition in topic.partitions {
            if only.is_none_or(|only| partition.index.get() == only) {
                let is_led = partition.leader.is_some();
                partitions.push((TopicPartition::new(name.clone(), partition.index), is_led));
            }
        }
    }
    match only {
        Some(index) if partitions.is_empty() => {
            let topics = joined(topics, " or ");
            Err(Failure::failed(format!("there is no partition {index} in topic {topics}"))
                .with_hint("`keld topic describe` lists the partitions"))
        }
        _ => Ok(partitions),
    }
}

/// Looks up one offset, such as the earliest or the latest, in each of the given partitions. Fails
/// if any partition is unavailable, but leaves out those that a partial read has abandoned.
pub async fn offsets(
    admin: &Admin,
    partitions: &[TopicPartition],
    spec: OffsetSpec,
    isolation: IsolationLevel,
) -> Result<BTreeMap<TopicPartition, i64>, Failure> {
    let wanted = partitions.iter().map(|partition| (partition.clone(), spec)).collect();
    admin
        .list_offsets(&wanted, isolation)
        .await?
        .into_iter()
        .filter(|(partition, _)| !admin.client().has_abandoned_partition(partition))
        .map(|(partition, result)| Ok((partition, result?.offset.get())))
        .collect()
}

/// Each partition's first offset at or after time `ms`, or its end if there is none.
pub async fn at_time(
    admin: &Admin,
    mut ends: BTreeMap<TopicPartition, i64>,
    ms: i64,
    isolation: IsolationLevel,
) -> Result<BTreeMap<TopicPartition, i64>, Failure> {
    let partitions: Vec<TopicPartition> = ends.keys().cloned().collect();
    let found = offsets(admin, &partitions, OffsetSpec::Timestamp(ms), isolation).await?;
    ends.extend(found.into_iter().filter(|(_, offset)| *offset >= 0));
    Ok(ends)
}

/// Converts `number` to an offset within `low..=high`. A negative `number` counts back from `high`.
/// The result is clamped to the range.
pub fn within(number: i64, (low, high): (i64, i64)) -> i64 {
    let offset = if number < 0 { high.saturating_add(number) } else { number };
    offset.min(high).max(low)
}

/// The start and end offsets of a topic's available partitions. Empty if the topic does not exist.
pub async fn bounds(
    admin: &Admin,
    topic: &TopicName,
) -> Result<BTreeMap<i32, (i64, i64)>, Failure> {
    let described = admin.describe_topics(std::slice::from_ref(topic)).await?.remove(topic);
    let partitions = described.into_iter().flatten().flat_map(|topic| topic.partitions);
    let partitions: Vec<TopicPartition> =
        partitions.map(|found| TopicPartition::new(topic.clone(), found.index)).collect();
    let mut both = [BTreeMap::new(), BTreeMap::new()];
    for (offsets, spec) in both.iter_mut().zip([OffsetSpec::Earliest, OffsetSpec::Latest]) {
        let wanted = partitions.iter().map(|partition| (partition.clone(), spec)).collect();
        let listed = admin.list_offsets(&wanted, IsolationLevel::ReadUncommitted).await?;
        offsets.extend(listed.into_iter().filter_map(|(partition, offset)| {
            Some((partition.partition.get(), offset.ok()?.offset.get()))
        }));
    }
    let [starts, ends] = both;
    Ok(starts.into_iter().filter_map(|(at, start)| Some((at, (start, *ends.get(&at)?)))).collect())
}

/// The start and end offsets of partitions.
#[derive(Debug, Default)]
pub(crate) struct Bounds {
    firsts: BTreeMap<TopicPartition, i64>,
    ends: BTreeMap<TopicPartition, i64>,
}

impl Bounds {
    pub(crate) async fn find(
        admin: &Admin,
        partitions: &[TopicPartition],
        isolation: IsolationLevel,
    ) -> Result<Self, Failure> {
        let firsts = offsets(admin, partitions, OffsetSpec::Earliest, isolation).await?;
        Ok(Self { firsts, ends: offsets(admin, partitions, OffsetSpec::Latest, isolation).await? })
    }

    pub(crate) fn ends(&self) -> &BTreeMap<TopicPartition, i64> {
        &self.ends
    }

    pub(crate) fn of(&self, partition: &TopicPartition) -> (i64, i64) {
        let of = |offsets: &BTreeMap<_, i64>| offsets.get(partition).copied().unwrap_or_default();
        (of(&self.firsts), of(&self.ends))
    }

    /// Resolves `start` to an offset in each partition.
    pub(crate) async fn starts(
        &self,
        admin: &Admin,
        start: Start,
        isolation: IsolationLevel,
    ) -> Result<BTreeMap<TopicPartition, i64>, Failure> {
        let at = |number| {
            let each = self.ends.keys();
            each.map(|name| (name.clone(), within(number, self.of(name)))).collect()
        };
        Ok(match start {
            Start::Beginning => self.firsts.clone(),
            Start::End => self.ends.clone(),
            Start::At(number) | Start::FromEnd(number) => at(number),
            Start::Timestamp(ms) => at_time(admin, self.ends.clone(), ms, isolation).await?,
        })
    }
}

/// Encodes partition positions as a cursor for [`decode_cursor`].
pub(crate) fn encode_cursor(positions: impl Iterator<Item = (PartitionIndex, i64)>) -> String {
    let positions = positions.map(|(partition, offset)| format!("{partition}:{offset}"));
    positions.collect::<Vec<_>>().join(",")
}

/// Decodes a cursor from [`encode_cursor`].
pub(crate) fn decode_cursor(text: &str) -> Result<BTreeMap<PartitionIndex, i64>, Failure> {
    let position_of = |part: &str| {
        let (partition, offset) = part.split_once(':')?;
        Some((PartitionIndex::new(partition.parse().ok()?), offset.parse().ok()?))
    };
    let positions: Option<_> = text.split(',').map(position_of).collect();
    positions.ok_or_else(|| Failure::usage(format!("invalid page cursor `{text}`")))
}

/// Seeks the consumer to `start` in each partition.
pub async fn position(
    consumer: &mut Consumer,
    admin: &Admin,
    partitions: &[TopicPartition],
    (start, isolation): (Start, IsolationLevel),
) -> Outcome {
    let bounds = match start {
        Start::FromEnd(_) => Bounds::find(admin, partitions, isolation).await?,
        _ => Bounds::default(),
    };
    let found = match start {
        Start::Timestamp(ms) => {
            offsets(admin, partitions, OffsetSpec::Timestamp(ms), isolation).await?
        }
        _ => BTreeMap::new(),
    };
    for partition in partitions {
        let found = found.get(partition).copied().unwrap_or_default();
        match start {
            Start::Beginning => consumer.seek_to(partition, OffsetSpec::Earliest)?,
            Start::End => consumer.seek_to(partition, OffsetSpec::Latest)?,
            Start::At(offset) => consumer.seek(partition, Offset::new(offset))?,
            Start::FromEnd(back) => {
                consumer.seek(partition, Offset::new(within(back, bounds.of(partition))))?;
            }
            Start::Timestamp(_) if found >= 0 => consumer.seek(partition, Offset::new(found))?,
            Start::Timestamp(_) => consumer.seek_to(partition, OffsetSpec::Latest)?,
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn start_positions_are_parsed() {
        let now = crate::time_spec::now(100_000_000);
        let start = |text| Start::parse(text, &now).expect("valid");
        for day_ago in ["-P1D", "1d", "24h", "1 day", "s@1d"] {
            assert_eq!(start(day_ago), Start::Timestamp(13_600_000), "{day_ago}");
        }
        assert_eq!(start("1970-01-01T00:00:01"), Start::Timestamp(1000));
        assert_eq!(start("1777716000000"), Start::At(1_777_716_000_000));
        assert_eq!(start("beginning"), Start::Beginning);
        assert_eq!(start("5"), Start::At(5));
        assert_eq!(start("-5"), Start::FromEnd(-5));
        assert_eq!(start("s@7"), Start::Timestamp(7));
        assert_eq!(start("s@1970-01-01T00:00:01Z"), Start::Timestamp(1000));
        assert_eq!(start("1970-01-01T00:00:01Z"), Start::Timestamp(1000));
        for bad in ["soon", "s@soon", "", "-", "-Px"] {
            assert!(Start::parse(bad, &now).is_err(), "{bad}");
        }
    }

    #[test]
    fn cursors_round_trip() {
        let read = decode_cursor("0:5,12:700").expect("valid");
        let index = PartitionIndex::new;
        assert_eq!(read, [(index(0), 5), (index(12), 700)].into());
        assert_eq!(encode_cursor(read.into_iter()), "0:5,12:700");
        for bad in ["", "5", "a:1", "1:b", "1:2,"] {
            assert!(decode_cursor(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn negative_offsets_count_from_the_end() {
        assert_eq!(within(-10, (3, 100)), 90);
        assert_eq!(within(-200, (3, 100)), 3);
        assert_eq!([0, 50, 101].map(|number| within(number, (3, 100))), [3, 50, 100]);
    }
}
