//! Per-record acquisition, for delayed delivery and per-key ordering.

use crate::acquire::{AcquireRequest, Acquired, AcquiredRanges};
use crate::delivery_state::{AFTER_EARLIER_KEY, Lock, Record, State};
use crate::partition::SharePartition;
use crate::settings::DeliverySettings;
use keld_types::Offset;
use std::time::Duration;

/// A record's offset, with the ordering key and the earliest delivery time that restrict when a
/// share group may receive it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RecordConstraints {
    /// The record's offset.
    pub offset: Offset,
    /// The record's ordering key. Only one record per key is acquired at a time.
    pub key: Option<u64>,
    /// The earliest time at which the record may be delivered.
    pub not_before: Duration,
}

impl SharePartition {
    /// For each record key, makes the next waiting record available for delivery if the previous
    /// record with that key has been finished or released.
    pub(crate) fn advance_key_queues(&mut self) {
        let freed = self.window.freed();
        if self.key_queues.by_key.is_empty() || self.key_queues.checked_at == freed {
            return;
        }
        self.key_queues.checked_at = freed;
        let (window, mut next) = (&self.window, Vec::new());
        self.key_queues.by_key.retain(|_, offsets| {
            while offsets.first().is_some_and(|first| !window.is_outstanding(*first)) {
                offsets.pop_first();
            }
            if !offsets.iter().any(|offset| window.is_locked(*offset)) {
                next.extend(offsets.first().filter(|offset| window.waits_for_key(**offset)));
            }
            !offsets.is_empty()
        });
        for offset in next {
            self.window.change(&(offset..offset.next()), |record| {
                record.state = State::Available { from: Duration::ZERO };
            });
            self.available_again(offset, Duration::ZERO);
        }
    }

    /// Acquires records for a share group member like [`acquire`](Self::acquire), but honours
    /// per-key ordering and delayed delivery. `singles` must hold the key and earliest delivery
    /// time of every record in the offset range `from..end`, in offset order.
    pub fn acquire_each(
        &mut self,
        wanted: &AcquireRequest<'_>,
        from: Offset,
        (singles, end): (&[RecordConstraints], Offset),
        rules: &DeliverySettings,
        now: Duration,
    ) -> Vec<Acquired> {
        if from > self.window.end() {
            // The log was truncated after the read.
            return Vec::new();
        }
        let lock = Lock { member: wanted.member.clone(), until: now + rules.lock };
        let mut got = AcquiredRanges::new(wanted.lot_size);
        let mut at = from.max(self.window.start());
        for single in singles {
            if single.offset < at {
                continue;
            }
            if got.count >= wanted.records_max {
                return self.finish_acquire(got, lock.until);
            }
            self.archive_gap(at..single.offset);
            at = single.offset.next();
            if !self.acquire_one(single, &lock, rules, now, &mut got) {
                return self.finish_acquire(got, lock.until);
            }
        }
        self.archive_gap(at..end);
        self.finish_acquire(got, lock.until)
    }

    /// Acquires one record if its ordering key and earliest delivery time allow it. Returns `false`
    /// if the caller must stop acquiring.
    fn acquire_one(
        &mut self,
        single: &RecordConstraints,
        lock: &Lock,
        rules: &DeliverySettings,
        now: Duration,
        got: &mut AcquiredRanges,
    ) -> bool {
        let run = single.offset..single.offset.next();
        let seen = self.window.within(&run).next().map(|(_, record)| record.clone());
        let deliveries = match &seen {
            None if !self.has_room(rules) => return false,
            None => 0,
            Some(Record { deliveries, state: State::Available { from } }) if *from <= now => {
                *deliveries
            }
            Some(_taken) => return true,
        };
        let not_yet = if deliveries == 0 && single.not_before > now {
            Some(single.not_before)
        } else {
            let has_turn =
                single.key.is_none_or(|key| self.key_queues.has(key, single.offset, &self.window));
            if has_turn { None } else { Some(AFTER_EARLIER_KEY) }
        };
        let record = match not_yet {
            Some(from) => Record { deliveries, state: State::Available { from } },
            None => Record {
                deliveries: deliveries.saturating_add(1),
                state: State::Acquired(lock.clone()),
            },
        };
        let given = record.deliveries;
        if seen.is_none() {
            self.window.push(run.end, record);
        } else {
            self.window.change(&run, |it| *it = record.clone());
        }
        match not_yet {
            None => got.add(&run, given),
            Some(from) => {
                self.parked += i64::from(deliveries == 0);
                if from != AFTER_EARLIER_KEY {
                    self.available_again(run.start, from);
                }
            }
        }
        true
    }
}
