//! The share partition: loading, lock expiry and releasing records.

use crate::delivery_state::{
    AFTER_EARLIER_KEY, DeadLetterCause, DeliveryState, Lock, Outcome, Record, State,
};
use crate::in_flight_window::Window;
use crate::key_order::KeyQueues;
use crate::settings::DeliverySettings;
use crate::state_write::{DeadLetter, PendingWrites, StateBatch};
use keld_types::{MemberId, Offset};
use std::ops::Range;
use std::time::Duration;

/// The maximum number of records that a share partition holds back, either until their scheduled
/// delivery time or until an earlier record with the same key is finished.
const PARKED_MAX: i64 = 50_000;

/// The delivery state of one partition's records for one share group.
#[derive(Clone, Debug)]
pub struct SharePartition {
    pub(crate) window: Window,
    /// The offset at which the search for records to deliver starts. No record below it is
    /// available or waiting for a delivery delay to end.
    pub(crate) available_from: Offset,
    /// The earliest time at which a record's acquisition lock expires or its delivery delay ends.
    pub(crate) alarm: Option<Duration>,
    pub(crate) writes: PendingWrites,
    /// Number of undelivered records held back by a delivery time or by key ordering.
    pub(crate) parked: i64,
    pub(crate) key_queues: KeyQueues,
}

/// How a member's share session ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SessionEnd {
    /// The member closed its share session. The records that it still holds were not processed, so
    /// their delivery does not count towards the delivery limit.
    Clean,
    /// The member's connection was lost. The records that it held count as delivered once more
    /// toward `share.delivery.count.limit`, because one of them may have crashed the consumer.
    Lost,
}

/// The persisted state of a share partition is invalid.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("records {first} to {last} in state {state} behind offset {behind}")]
pub struct InvalidState {
    first: Offset,
    last: Offset,
    state: i8,
    behind: Offset,
}

impl SharePartition {
    /// Creates a share partition that has no stored state, with the start offset `start`. That
    /// offset is marked to be persisted. Otherwise the next leader would choose a new start offset
    /// and skip the records in between.
    pub fn begin(start: Offset) -> Self {
        let mut partition = Self::at(start);
        partition.writes.is_start_dirty = true;
        partition
    }

    fn at(start: Offset) -> Self {
        Self {
            window: Window::new(start),
            available_from: start,
            alarm: None,
            writes: PendingWrites::default(),
            parked: 0,
            key_queues: KeyQueues::default(),
        }
    }

    /// Restores a share partition from its persisted state. Offsets between state batches were
    /// delivered but never acknowledged, and become available.
    pub fn load(
        start: Offset,
        batches: &[StateBatch],
        rules: &DeliverySettings,
        now: Duration,
    ) -> Result<Self, InvalidState> {
        let mut partition = Self::at(start);
        for batch in batches {
            let (StateBatch { first, last, .. }, behind) = (*batch, partition.window.end());
            if last < start {
                continue;
            }
            let state = DeliveryState::from_id(batch.state)
                .filter(|_| first <= last && (first >= behind || behind == start))
                .ok_or(InvalidState { first, last, state: batch.state, behind })?;
            partition.window.push(first, Record::FRESH);
            let deliveries = batch.deliveries;
            let state = match state {
                DeliveryState::Available => {
                    State::Available { from: rules.available_from(deliveries, now) }
                }
                DeliveryState::Acknowledged => State::Acknowledged,
                DeliveryState::Archived => State::Archived,
                DeliveryState::Archiving => {
                    let cause = if deliveries >= rules.deliveries_max {
                        DeadLetterCause::DeliveredTooOften
                    } else {
                        DeadLetterCause::Rejected
                    };
                    let first = first.max(start);
                    partition.writes.letters.push(DeadLetter { first, last, deliveries, cause });
                    State::Archiving(cause)
                }
            };
            partition.window.push(last.next(), Record { deliveries, state });
        }
        partition.window.advance();
        partition.alarm = Some(now);
        Ok(partition)
    }

    /// The share partition start offset: the offset of the first record that is neither
    /// acknowledged nor archived.
    pub fn start(&self) -> Offset {
        self.window.start()
    }

    /// The share partition's end offset. No record from this offset on has been considered for
    /// delivery yet.
    pub fn end(&self) -> Offset {
        self.window.end()
    }

    /// Returns the time at which the next acquisition lock expires or delivery delay ends, if any.
    /// The caller must call [`Self::expire`] by then.
    pub fn alarm(&self) -> Option<Duration> {
        self.alarm
    }

    /// Returns the offset from which to read the log for the next share fetch, or `None` if no
    /// record can be acquired now.
    pub fn next(&mut self, rules: &DeliverySettings, now: Duration) -> Option<Offset> {
        self.expire(rules, now);
        self.advance_key_queues();
        let mut paused = None;
        let mut ready = None;
        self.parked = 0;
        for (run, record) in self.window.from(self.available_from) {
            match &record.state {
                State::Available { from } if *from <= now => {
                    ready = Some(run.start);
                    break;
                }
                State::Available { .. } => {
                    paused.get_or_insert(run.start);
                    if record.deliveries == 0 {
                        self.parked += run.end - run.start;
                    }
                }
                _taken => {}
            }
        }
        let end = self.window.end();
        self.available_from = paused.or(ready).unwrap_or(end);
        ready.or_else(|| self.has_room(rules).then_some(end))
    }

    /// Whether the share partition is below its limit of in-flight records
    /// (`share.partition.max.record.locks`), so that members may acquire new ones. Records that
    /// wait for their delivery time or for an earlier record of their key count against a separate
    /// limit.
    pub(crate) fn has_room(&self, rules: &DeliverySettings) -> bool {
        self.window.outstanding() - self.parked < rules.locks_max && self.parked < PARKED_MAX
    }

    /// Releases the records whose acquisition lock has expired, and makes records available whose
    /// delivery delay has ended. Returns whether any record changed.
    pub fn expire(&mut self, rules: &DeliverySettings, now: Duration) -> bool {
        if self.alarm.is_none_or(|alarm| now < alarm) {
            return false;
        }
        let (mut ended, mut ready) = (Vec::new(), Vec::new());
        for (run, record) in self.window.from(self.window.start()) {
            match &record.state {
                State::Acquired(lock) if lock.until <= now => ended.push(run),
                State::Available { from } if !from.is_zero() && *from <= now => ready.push(run),
                _other => {}
            }
        }
        let is_news = !(ended.is_empty() && ready.is_empty());
        for run in ready {
            self.window.change(&run, |record| {
                record.state = State::Available { from: Duration::ZERO };
            });
        }
        for run in ended {
            self.release_failed(&run, rules, now);
        }
        self.window.advance();
        let due =
            self.window.from(self.window.start()).filter_map(|(_, record)| match &record.state {
                State::Acquired(Lock { until, .. }) => Some(*until),
                State::Available { from } if *from > now && *from != AFTER_EARLIER_KEY => {
                    Some(*from)
                }
                _other => None,
            });
        self.alarm = due.min();
        is_news
    }

    /// Releases all records that `member` has acquired, when its session ends.
    pub fn release(
        &mut self,
        member: &MemberId,
        how: SessionEnd,
        rules: &DeliverySettings,
        now: Duration,
    ) {
        let runs = self.window.from(self.window.start());
        let own = runs.filter(
            |(_, record)| matches!(&record.state, State::Acquired(lock) if lock.member == *member),
        );
        let own: Vec<Range<Offset>> = own.map(|(run, _)| run).collect();
        for run in own {
            match how {
                SessionEnd::Lost => self.release_failed(&run, rules, now),
                // This restores the state that is already persisted, so no write is needed.
                SessionEnd::Clean => {
                    self.window.change(&run, |record| {
                        record.deliveries = record.deliveries.saturating_sub(1);
                        record.state = State::Available { from: Duration::ZERO };
                    });
                    self.available_again(run.start, Duration::ZERO);
                }
            }
        }
        self.window.advance();
    }

    /// Drops the delivery state of the records below `offset`, the partition's log start offset.
    pub fn log_starts_at(&mut self, offset: Offset) {
        if offset > self.window.start() {
            self.window.cut_before(offset);
            self.available_from = self.available_from.max(offset);
            self.writes.is_start_dirty = true;
        }
    }

    /// Drops the delivery state of the records from `offset`, the log end offset, on. Call it after
    /// a leader change lost those records.
    pub fn log_ends_at(&mut self, offset: Offset) {
        if offset < self.window.end() {
            self.window.cut_from(offset);
            self.available_from = self.available_from.min(offset);
            self.writes.is_start_dirty = true;
        }
    }

    /// Releases the acquired records in the offset range `run` after their delivery failed.
    fn release_failed(&mut self, run: &Range<Offset>, rules: &DeliverySettings, now: Duration) {
        let mut from = Duration::ZERO;
        self.window.change(run, |record| {
            from = rules.available_from(record.deliveries, now);
            record.transition(released(record.deliveries, rules), from);
        });
        self.available_again(run.start, from);
        self.writes.note(run.clone());
    }

    /// Records that the share partition's records from offset `at` can be redelivered, starting at
    /// the time `from`. The next search for deliverable records starts at `at` or earlier. Unless
    /// `from` is zero (immediately), a timer is also set for that time.
    pub(crate) fn available_again(&mut self, at: Offset, from: Duration) {
        self.available_from = self.available_from.min(at).max(self.window.start());
        if !from.is_zero() {
            self.alarm = Some(self.alarm.map_or(from, |alarm| alarm.min(from)));
        }
    }
}

/// Returns the delivery state that a record gets when it is released after `deliveries` deliveries.
/// It is available again unless it has reached the delivery limit.
pub(crate) fn released(deliveries: i16, rules: &DeliverySettings) -> Outcome {
    match (deliveries >= rules.deliveries_max, rules.has_dead_letters) {
        (false, _) => Outcome::Available,
        (true, false) => Outcome::Archived,
        (true, true) => Outcome::Archiving(DeadLetterCause::DeliveredTooOften),
    }
}
