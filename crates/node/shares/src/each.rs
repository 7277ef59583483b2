//! Giving records one by one, where each may ask for something: its time, or its turn among those of
//! its key.

use crate::acquire::{Acquired, Lots, Wanted};
use crate::partition::SharePartition;
use crate::record::{LATER, Lock, Record, State};
use crate::rules::Rules;
use keld_types::Offset;
use std::time::Duration;

/// A record and what it asks for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Single {
    /// Where it stands.
    pub offset: Offset,
    /// Of those with the same number one at a time is with a member.
    pub key: Option<u64>,
    /// Nobody gets it before.
    pub not_before: Duration,
}

impl SharePartition {
    /// Lets the next record of a key be had where the one before is finished, or came back.
    pub(crate) fn pass_turns(&mut self) {
        let freed = self.window.freed();
        if self.turns.by_key.is_empty() || self.turns.looked_at == freed {
            return;
        }
        self.turns.looked_at = freed;
        let (window, mut next) = (&self.window, Vec::new());
        self.turns.by_key.retain(|_, offsets| {
            while offsets.first().is_some_and(|first| !window.is_outstanding(*first)) {
                offsets.pop_first();
            }
            if !offsets.iter().any(|offset| window.is_with_member(*offset)) {
                next.extend(offsets.first().filter(|offset| window.waits_for_turn(**offset)));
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

    /// As [`acquire`](Self::acquire), for records that were looked at one by one: all that stand from
    /// `from` up to `end`, in their order.
    pub fn acquire_each(
        &mut self,
        wanted: &Wanted<'_>,
        from: Offset,
        (singles, end): (&[Single], Offset),
        rules: &Rules,
        now: Duration,
    ) -> Vec<Acquired> {
        if from > self.window.end() {
            // The log was cut since it was read.
            return Vec::new();
        }
        let lock = Lock { member: wanted.member.clone(), until: now + rules.lock };
        let mut got = Lots::new(wanted.lot_size);
        let mut at = from.max(self.window.start());
        for single in singles {
            if single.offset < at {
                continue;
            }
            if got.count >= wanted.records_max {
                return self.given(got, lock.until);
            }
            self.nothing_stands(at..single.offset);
            at = single.offset.next();
            if !self.give_one(single, &lock, rules, now, &mut got) {
                return self.given(got, lock.until);
            }
        }
        self.nothing_stands(at..end);
        self.given(got, lock.until)
    }

    /// Gives a record if it may be had; false when nothing behind it is to be given either.
    fn give_one(
        &mut self,
        single: &Single,
        lock: &Lock,
        rules: &Rules,
        now: Duration,
        got: &mut Lots,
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
                single.key.is_none_or(|key| self.turns.has(key, single.offset, &self.window));
            if has_turn { None } else { Some(LATER) }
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
                if from != LATER {
                    self.available_again(run.start, from);
                }
            }
        }
        true
    }
}
