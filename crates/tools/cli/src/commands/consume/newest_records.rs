//! `keld consume --last`: the newest records across all partitions.
//!
//! Each partition is read backwards in growing offset ranges until it yields enough records or its
//! start is reached. The newest records overall are printed, oldest first.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use keld_client::ConsumerRecord;
use keld_types::{Offset, TopicPartition};

use super::Reading;
use keld_ops::command_error::{Failure, Outcome};
use keld_ops::records::detached;

/// The factor by which each offset range is longer than the previous one, as `keld consume --last`
/// reads a partition backwards.
const GROWTH: i64 = 8;

/// The minimum number of offsets that `keld consume --last` reads in each further range, once its
/// first range did not yield enough matches.
const STRETCH_MIN: i64 = 1_000;

/// The minimum number of surplus records that `keld consume --last` buffers before it discards the
/// older ones.
const SURPLUS_MIN: usize = 10_000;

/// The progress of `keld consume --last` in one partition: the offset range not read yet, and the
/// number of matching records so far.
#[derive(Clone, Copy, Debug)]
struct Left {
    from: i64,
    to: i64,
    found: usize,
}

impl Reading<'_> {
    /// Prints the last `count` matching records.
    pub(super) async fn read_latest(&mut self, count: usize) -> Outcome {
        let mut open = BTreeMap::new();
        for partition in self.receiving.consumer.assignment() {
            let to = self.ends.get(&partition).copied().unwrap_or(0);
            let from = self.position(&partition, to).await?;
            open.insert(partition, Left { from, to, found: 0 });
        }
        let mut kept: Vec<ConsumerRecord> = Vec::new();
        let mut length = i64::try_from(count).unwrap_or(i64::MAX).max(1);
        loop {
            open.retain(|_, left| left.found < count && left.from < left.to);
            open.retain(|partition, _| !self.client.omit_if_abandoned(partition));
            if open.is_empty() {
                break;
            }
            self.read_stretch(&mut open, length, (count, &mut kept)).await?;
            length = length.saturating_mul(GROWTH).max(STRETCH_MIN);
        }
        keep_newest(&mut kept, count);
        kept.sort_unstable_by(print_order);
        self.print_all(&kept).await
    }

    /// Takes one step backwards for `keld consume --last`: reads the newest `length` unread offsets
    /// of each partition in `open`. Matching records are added to `kept`, of which only the newest
    /// `count` must be retained.
    async fn read_stretch(
        &mut self,
        open: &mut BTreeMap<TopicPartition, Left>,
        length: i64,
        (count, kept): (usize, &mut Vec<ConsumerRecord>),
    ) -> Result<(), Failure> {
        let stretches: BTreeMap<TopicPartition, (i64, i64)> = open
            .iter()
            .map(|(name, left)| {
                (name.clone(), (left.to.saturating_sub(length).max(left.from), left.to))
            })
            .collect();
        self.receiving.consumer.assign(stretches.keys().cloned())?;
        let names: Vec<TopicPartition> = stretches.keys().cloned().collect();
        self.receiving.consumer.resume(&names)?;
        for (name, (from, _)) in &stretches {
            self.receiving.consumer.seek(name, Offset::new(*from))?;
        }
        let mut reading = names;
        while !reading.is_empty() {
            let (records, matches) = self.poll().await?;
            for record in records {
                let Some((_, to)) = stretches.get(&record.partition) else { continue };
                let is_match = record.offset.get() < *to && matches.contains(&record);
                if is_match && let Some(left) = open.get_mut(&record.partition) {
                    left.found += 1;
                    kept.push(detached(record));
                }
            }
            if kept.len().saturating_sub(count) > (count / 8).max(SURPLUS_MIN) {
                keep_newest(kept, count);
            }
            let mut rest = Vec::new();
            for name in reading {
                let end = stretches.get(&name).map_or(0, |(_, to)| *to);
                if self.position(&name, end).await? < end {
                    rest.push(name);
                } else {
                    self.receiving.consumer.pause(&[name])?;
                }
            }
            reading = rest;
            self.report_progress();
        }
        for (name, (from, _)) in stretches {
            if let Some(left) = open.get_mut(&name) {
                left.to = from;
            }
        }
        Ok(())
    }
}

/// Compares by timestamp. No two records of one read are equal in this order.
fn print_order(one: &ConsumerRecord, two: &ConsumerRecord) -> Ordering {
    (one.timestamp, one.offset, &one.partition).cmp(&(two.timestamp, two.offset, &two.partition))
}

/// Keeps only the newest `count` records, in any order.
fn keep_newest(kept: &mut Vec<ConsumerRecord>, count: usize) {
    if kept.len() > count {
        kept.select_nth_unstable_by(count, |one, two| print_order(two, one));
        kept.truncate(count);
    }
}

#[cfg(test)]
mod tests {
    use keld_record::TimestampType;
    use keld_types::{LeaderEpoch, PartitionIndex, TopicName};

    use super::*;

    #[test]
    fn the_newest_records_are_kept_whatever_the_order_of_their_timestamps() {
        let record = |number: i32| ConsumerRecord {
            partition: TopicPartition::new(TopicName::new("t"), PartitionIndex::new(number % 2)),
            offset: Offset::new(i64::from(number / 2)),
            leader_epoch: LeaderEpoch::new(0),
            timestamp: i64::from(number / 2 * 7 % 5),
            timestamp_type: TimestampType::CreateTime,
            key: None,
            value: None,
            headers: Vec::new(),
        };
        let all: Vec<ConsumerRecord> = (0..40).map(record).collect();
        let mut sorted = all.clone();
        sorted.sort_by_key(|it| (it.timestamp, it.offset, it.partition.partition));

        for count in [0, 1, 13, 40, 41] {
            let mut kept = all.clone();
            keep_newest(&mut kept, count);
            kept.sort_unstable_by(print_order);
            assert_eq!(kept, sorted[sorted.len().saturating_sub(count)..], "{count}");
        }
    }
}
