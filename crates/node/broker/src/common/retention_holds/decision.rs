//! Decides how much expired data stays for declared pipes and views. No I/O happens here.

use keld_diagnostics::{DeclaredReader, ReaderName};
use keld_env::DiskSpace;
use keld_tiering::Extent;
use keld_types::{Offset, TopicPartition};

/// How long a segment is kept after its write, however old its records' timestamps are. It is short,
/// because a restart renews the time of a local segment.
const BACKFILL_MS_MAX: i64 = 86_400_000;

/// A disk is filling while less than one in this many of its bytes is free.
const FILLING_DIVISOR: u64 = 10;

/// On a filling disk, a partition keeps at most one in this many of the free bytes. To delete less
/// would stop a pipe and free nothing.
const FREE_SHARE_DIVISOR: u64 = 1000;

/// The first offset of one partition that a reader needs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Hold {
    pub(crate) from: Offset,
    /// The slowest reader. `None` if the readers are unknown.
    pub(crate) reader: Option<ReaderName>,
}

/// The most that a hold keeps.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct HoldLimits {
    pub(crate) bytes: u64,
    pub(crate) duration_ms: i64,
}

/// The result of [`Hold::release`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Release {
    /// The end of the last extent that may be deleted.
    pub(crate) end: Option<Offset>,
    /// The size of the expired extents that stay.
    pub(crate) kept_bytes: u64,
}

/// The committed offset of `reader` in `partition`, if it consumes that topic.
pub(super) fn position(reader: &DeclaredReader, partition: &TopicPartition) -> Option<Offset> {
    let offsets = reader.topics.get(partition.topic.as_str())?;
    Some(Offset::new(offsets.get(&partition.partition.get()).copied().unwrap_or(0)))
}

impl Hold {
    /// The hold of `readers` on `partition`. Unknown readers may need every record, but none of the
    /// internal topics, on which their own lookup depends.
    pub(super) fn of(
        readers: Option<&[DeclaredReader]>,
        partition: &TopicPartition,
    ) -> Option<Self> {
        let Some(readers) = readers else {
            let is_internal = partition.topic.as_str().starts_with("__");
            return (!is_internal).then_some(Self { from: Offset::ZERO, reader: None });
        };

        let positions = readers.iter().filter_map(|it| Some((position(it, partition)?, &it.name)));
        positions.min().map(|(from, name)| Self { from, reader: Some(name.clone()) })
    }

    /// Decides which of the `expired` extents, oldest first, may go at `now_ms`. Time retention
    /// deletes what is older than `expired_before_ms`.
    pub(crate) fn release(
        &self,
        expired: &[Extent],
        limits: HoldLimits,
        expired_before_ms: Option<i64>,
        now_ms: i64,
    ) -> Release {
        let is_overdue = |extent: &Extent| {
            let overdue_before_ms =
                expired_before_ms.map(|at| at.saturating_sub(limits.duration_ms));
            overdue_before_ms.is_some_and(|before| extent.max_timestamp_ms < before)
                && now_ms.saturating_sub(extent.written_ms)
                    >= limits.duration_ms.min(BACKFILL_MS_MAX)
        };

        let mut release =
            Release { end: None, kept_bytes: expired.iter().map(|it| it.bytes).sum() };
        for extent in expired {
            if extent.end > self.from && release.kept_bytes <= limits.bytes && !is_overdue(extent) {
                break;
            }
            release =
                Release { end: Some(extent.end), kept_bytes: release.kept_bytes - extent.bytes };
        }
        release
    }
}

impl HoldLimits {
    /// The limits on a volume with `space`.
    pub(crate) fn on(self, space: Option<DiskSpace>) -> Self {
        Self { bytes: self.bytes.min(disk_allowance(space)), ..self }
    }

    /// The latest delete horizon at which an unread tombstone is overdue, in a log of `log_bytes`.
    /// Tombstones take less space than the records that they replace, so only a filling disk limits
    /// their bytes.
    pub(crate) fn tombstones_overdue_until_ms(
        self,
        log_bytes: u64,
        space: Option<DiskSpace>,
        now_ms: i64,
    ) -> i64 {
        match log_bytes > disk_allowance(space) {
            true => now_ms,
            false => now_ms.saturating_sub(self.duration_ms),
        }
    }
}

fn disk_allowance(space: Option<DiskSpace>) -> u64 {
    let filling = space.filter(|it| it.usable_bytes < it.total_bytes / FILLING_DIVISOR);
    filling.map_or(u64::MAX, |it| it.usable_bytes / FREE_SHARE_DIVISOR)
}

#[cfg(test)]
mod tests {
    use super::*;
    use keld_types::{PartitionIndex, TopicName};

    const DAY_MS: i64 = 86_400_000;
    const LIMITS: HoldLimits = HoldLimits { bytes: 1000, duration_ms: 14 * DAY_MS };

    fn from(readers: Option<&[DeclaredReader]>, topic: &str, index: i32) -> Option<i64> {
        let partition = TopicPartition::new(TopicName::new(topic), PartitionIndex::new(index));
        Hold::of(readers, &partition).map(|hold| hold.from.get())
    }

    #[test]
    fn the_slowest_reader_holds_and_an_unknown_one_holds_everything() {
        let reader = |name: &str, offsets: &[(i32, i64)]| DeclaredReader {
            name: ReaderName::Pipe(name.to_owned()),
            topics: [("t".to_owned(), offsets.iter().copied().collect())].into(),
            is_progress_known: true,
        };
        let readers = [reader("a", &[(0, 7), (1, 3)]), reader("b", &[(0, 5)])];

        assert_eq!(from(Some(&readers), "t", 0), Some(5));
        assert_eq!(from(Some(&readers), "t", 1), Some(0), "b has not started there");
        assert_eq!(from(Some(&readers), "u", 0), None);
        assert_eq!(from(None, "u", 0), Some(0));
        assert_eq!(from(None, "__consumer_offsets", 0), None);
    }

    #[test]
    fn unread_extents_stay_up_to_each_limit() {
        // Three extents of 100 bytes, from the days 1 to 3. Retention is one day.
        let extents = |written_day: Option<i64>| {
            [1, 2, 3].map(|day| Extent {
                end: Offset::new(day * 10),
                bytes: 100,
                max_timestamp_ms: day * DAY_MS,
                written_ms: written_day.unwrap_or(day) * DAY_MS,
            })
        };
        let release = |from, limits, day: i64, written_day| {
            let hold = Hold { from: Offset::new(from), reader: None };
            let now_ms = day * DAY_MS + 1;
            let release =
                hold.release(&extents(written_day), limits, Some(now_ms - DAY_MS), now_ms);
            (release.end.map(Offset::get), release.kept_bytes)
        };
        let on_disk =
            |usable_bytes| LIMITS.on(Some(DiskSpace { total_bytes: 2_000_000, usable_bytes }));

        assert_eq!(release(0, LIMITS, 5, None), (None, 300));
        assert_eq!(release(19, LIMITS, 5, None), (Some(10), 200));
        assert_eq!(release(30, LIMITS, 5, None), (Some(30), 0));
        assert_eq!(release(0, HoldLimits { bytes: 199, ..LIMITS }, 5, None), (Some(20), 100));
        assert_eq!(release(0, LIMITS, 17, None), (Some(20), 100));
        assert_eq!(release(0, LIMITS, 99, Some(99)), (None, 300), "a backfill");
        assert_eq!(release(0, LIMITS, 100, Some(99)), (Some(30), 0));
        assert_eq!(release(0, on_disk(200_000), 5, None), (None, 300));
        assert_eq!(release(0, on_disk(99_000), 5, None), (Some(30), 0));
    }

    #[test]
    fn tombstones_are_overdue_after_the_duration_or_on_a_filling_disk() {
        let until = |usable_bytes| {
            let space = DiskSpace { total_bytes: 1_000_000, usable_bytes };
            LIMITS.tombstones_overdue_until_ms(5000, Some(space), 20 * DAY_MS) / DAY_MS
        };
        assert_eq!([500_000, 50_000].map(until), [6, 20]);
    }
}
