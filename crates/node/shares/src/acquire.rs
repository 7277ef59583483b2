//! Giving records to a member.

use crate::partition::SharePartition;
use crate::record::{Lock, Record, State};
use crate::rules::Rules;
use keld_types::{MemberId, Offset};
use std::ops::Range;
use std::time::Duration;

/// What a member asks for.
#[derive(Clone, Copy, Debug)]
pub struct Wanted<'a> {
    /// Who asks.
    pub member: &'a MemberId,
    /// How many records, at most.
    pub records_max: i64,
    /// Not one more than that; else batches of the log are given whole, which is cheaper for all.
    pub is_strict: bool,
    /// From how many records on they are given as another lot, which a member acknowledges as one.
    pub lot_size: i64,
}

/// A batch of the log.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Batch {
    /// Its first offset.
    pub first: Offset,
    /// Its last one.
    pub last: Offset,
    /// What is in it.
    pub holds: Holds,
}

/// What a batch holds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Holds {
    /// Records for members.
    Records,
    /// Control records, or those of a transaction that was aborted, where that matters.
    Nothing,
}

/// Records that a member got.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Acquired {
    /// The first.
    pub first: Offset,
    /// The last.
    pub last: Offset,
    /// How often they were delivered, with this time.
    pub deliveries: i16,
}

/// What a member has got so far.
pub(crate) struct Lots {
    lots: Vec<Acquired>,
    pub(crate) count: i64,
    lot_size: i64,
}

impl Lots {
    pub(crate) fn new(lot_size: i64) -> Self {
        Self { lots: Vec::new(), count: 0, lot_size: lot_size.max(1) }
    }

    pub(crate) fn add(&mut self, run: &Range<Offset>, deliveries: i16) {
        let last = Offset::new(run.end.get() - 1);
        self.count += run.end - run.start;
        match self.lots.last_mut() {
            Some(lot)
                if lot.last.next() == run.start
                    && lot.deliveries == deliveries
                    && run.start - lot.first < self.lot_size =>
            {
                lot.last = last;
            }
            _another => self.lots.push(Acquired { first: run.start, last, deliveries }),
        }
    }
}

impl SharePartition {
    /// Gives a member what it may have of what was read from an offset on, which
    /// [`next`](Self::next) told. Batches come in their order; places between them hold nothing.
    pub fn acquire(
        &mut self,
        wanted: &Wanted<'_>,
        from: Offset,
        batches: &[Batch],
        rules: &Rules,
        now: Duration,
    ) -> Vec<Acquired> {
        let lock = Lock { member: wanted.member.clone(), until: now + rules.lock };
        let mut got = Lots::new(wanted.lot_size);
        if from > self.window.end() {
            // The log was cut since it was read.
            return Vec::new();
        }
        let mut at = from.max(self.window.start());
        for batch in batches.iter().filter(|batch| batch.last >= from) {
            self.nothing_stands(at..batch.first);
            at = at.max(batch.first);
            let end = batch.last.next();
            if batch.holds == Holds::Nothing {
                self.nothing_stands(at..end);
                at = at.max(end);
                continue;
            }
            while at < end && got.count < wanted.records_max {
                let Some(next) = self.give(wanted, &lock, at..end, (rules, now), &mut got) else {
                    return self.given(got, lock.until);
                };
                at = next;
            }
            if at < end {
                break;
            }
        }
        self.given(got, lock.until)
    }

    pub(crate) fn given(&mut self, got: Lots, until: Duration) -> Vec<Acquired> {
        if !got.lots.is_empty() {
            self.alarm = Some(self.alarm.map_or(until, |alarm| alarm.min(until)));
        }
        if self.window.advance() && self.window.start() == self.window.end() {
            // Nobody will say anything of what was left out; who looks at the lag would see it.
            self.writes.is_start_news = true;
        }
        got.lots
    }

    /// Gives the first records of a range that are alike, if they may be had. Where to go on; `None`
    /// when nothing more is to be given now.
    fn give(
        &mut self,
        wanted: &Wanted<'_>,
        lock: &Lock,
        range: Range<Offset>,
        (rules, now): (&Rules, Duration),
        got: &mut Lots,
    ) -> Option<Offset> {
        let left = wanted.records_max - got.count;
        let seen = self.window.within(&range).next();
        let Some((run, record)) = seen else {
            // Nobody has had them.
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
        let suspicious = rules.suspicious_from();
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

    /// The log has no record for members there, or no more.
    pub(crate) fn nothing_stands(&mut self, range: Range<Offset>) {
        self.window.change(&range, |record| {
            if matches!(record.state, State::Available { .. }) {
                record.state = State::Archived;
            }
        });
        self.window.push(range.end, Record::NOTHING);
    }
}
