//! Acquires records for a share group member.

use crate::delivery_state::{Lock, Record, State};
use crate::partition::SharePartition;
use crate::settings::DeliverySettings;
use keld_types::{MemberId, Offset};
use std::ops::Range;
use std::time::Duration;

/// A share group member's request to acquire records.
#[derive(Clone, Copy, Debug)]
pub struct AcquireRequest<'a> {
    /// The member that acquires the records.
    pub member: &'a MemberId,
    /// The maximum number of records to acquire.
    pub records_max: i64,
    /// Whether the member must never acquire more than `records_max` records. If `false`, it
    /// acquires whole record batches and may exceed the limit, which is cheaper.
    pub is_strict: bool,
    /// The target number of records in each range of offsets that the member acquires (`batch_size`
    /// in ShareFetch). The member acknowledges each range as a unit.
    pub lot_size: i64,
}

/// The offset range of a record batch that was read from the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Batch {
    /// The batch's first offset.
    pub first: Offset,
    /// The batch's last offset.
    pub last: Offset,
    /// Whether the batch has deliverable records.
    pub holds: BatchPayload,
}

/// Whether a log batch contains deliverable records.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BatchPayload {
    /// The record batch contains records that can be delivered to share consumers.
    Records,
    /// The batch has nothing to deliver: it holds control records, or aborted records under
    /// `read_committed`.
    Nothing,
}

/// A range of records that a share group member has acquired.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Acquired {
    /// The first offset of the range.
    pub first: Offset,
    /// The last offset of the range, inclusive.
    pub last: Offset,
    /// The delivery count, including this delivery.
    pub deliveries: i16,
}

/// Collects the offset ranges that a share group member acquires in one ShareFetch request.
pub(crate) struct AcquiredRanges {
    ranges: Vec<Acquired>,
    pub(crate) count: i64,
    lot_size: i64,
}

impl AcquiredRanges {
    pub(crate) fn new(lot_size: i64) -> Self {
        Self { ranges: Vec::new(), count: 0, lot_size: lot_size.max(1) }
    }

    pub(crate) fn add(&mut self, run: &Range<Offset>, deliveries: i16) {
        let last = Offset::new(run.end.get() - 1);
        self.count += run.end - run.start;
        match self.ranges.last_mut() {
            Some(lot)
                if lot.last.next() == run.start
                    && lot.deliveries == deliveries
                    && run.start - lot.first < self.lot_size =>
            {
                lot.last = last;
            }
            _another => self.ranges.push(Acquired { first: run.start, last, deliveries }),
        }
    }
}

impl SharePartition {
    /// Acquires the available records in `batches` for a share group member. The batches must be in
    /// offset order and must have been read starting at the offset that [`next`](Self::next)
    /// returned. Offsets between the batches count as having no record.
    pub fn acquire(
        &mut self,
        wanted: &AcquireRequest<'_>,
        from: Offset,
        batches: &[Batch],
        rules: &DeliverySettings,
        now: Duration,
    ) -> Vec<Acquired> {
        let lock = Lock { member: wanted.member.clone(), until: now + rules.lock };
        let mut got = AcquiredRanges::new(wanted.lot_size);
        if from > self.window.end() {
            // The log was truncated after the read.
            return Vec::new();
        }
        let mut at = from.max(self.window.start());
        for batch in batches.iter().filter(|batch| batch.last >= from) {
            self.archive_gap(at..batch.first);
            at = at.max(batch.first);
            let end = batch.last.next();
            if batch.holds == BatchPayload::Nothing {
                self.archive_gap(at..end);
                at = at.max(end);
                continue;
            }
            while at < end && got.count < wanted.records_max {
                let Some(next) = self.acquire_run(wanted, &lock, at..end, (rules, now), &mut got)
                else {
                    return self.finish_acquire(got, lock.until);
                };
                at = next;
            }
            if at < end {
                break;
            }
        }
        self.finish_acquire(got, lock.until)
    }

    pub(crate) fn finish_acquire(&mut self, got: AcquiredRanges, until: Duration) -> Vec<Acquired> {
        if !got.ranges.is_empty() {
            self.alarm = Some(self.alarm.map_or(until, |alarm| alarm.min(until)));
        }
        if self.window.advance() && self.window.start() == self.window.end() {
            // No member will acknowledge the skipped offsets. Persist the start, or they show as
            // lag.
            self.writes.is_start_dirty = true;
        }
        got.ranges
    }

    /// Acquires records at the start of `range` for a share group member, if they are available. It
    /// handles one run of consecutive records with equal delivery state. Returns the offset to
    /// continue at, or `None` if the caller must stop acquiring.
    fn acquire_run(
        &mut self,
        wanted: &AcquireRequest<'_>,
        lock: &Lock,
        range: Range<Offset>,
        (rules, now): (&DeliverySettings, Duration),
        got: &mut AcquiredRanges,
    ) -> Option<Offset> {
        let left = wanted.records_max - got.count;
        let seen = self.window.within(&range).next();
        let Some((run, record)) = seen else {
            // These records have never been delivered.
            if !self.has_room(rules) {
                return None;
            }
            let length = range.end - range.start;
            let length = if wanted.is_strict { length.min(left) } else { length };
            let run = range.start..range.start + length;
            let record = Record { deliveries: 1, state: State::Acquired(lock.clone()) };
            self.window.push(run.end, record);
            got.add(&run, 1);
            return Some(run.end);
        };
        match &record.state {
            State::Available { from } if *from <= now => {}
            _taken => return Some(run.end),
        }
        let deliveries = record.deliveries;
        let mut length = run.end - run.start;
        if wanted.is_strict {
            length = length.min(left);
        }
        let suspicious = rules.isolation_threshold();
        let is_suspicious = deliveries >= suspicious;
        if is_suspicious {
            if got.count > 0 {
                return None;
            }
            let halvings = u32::try_from(deliveries - suspicious + 1).unwrap_or(0).min(62);
            let is_last_try = rules.deliveries_max > 2 && deliveries + 1 >= rules.deliveries_max;
            length = if is_last_try { 1 } else { (length >> halvings).max(1) };
        }
        let run = run.start..run.start + length;
        let deliveries = deliveries.saturating_add(1);
        self.window.change(&run, |record| {
            *record = Record { deliveries, state: State::Acquired(lock.clone()) };
        });
        got.add(&run, deliveries);
        (!is_suspicious).then_some(run.end)
    }

    /// Marks the offsets in `range` as archived, so that the share group skips them. Used where the
    /// log has no deliverable record.
    pub(crate) fn archive_gap(&mut self, range: Range<Offset>) {
        self.window.change(&range, |record| {
            if matches!(record.state, State::Available { .. }) {
                record.state = State::Archived;
            }
        });
        self.window.push(range.end, Record::GAP);
    }
}
