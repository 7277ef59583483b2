//! One partition of one share group.

use crate::record::{Cause, DeliveryState, LATER, Lock, Outcome, Record, State};
use crate::rules::Rules;
use crate::turns::Turns;
use crate::window::Window;
use crate::writes::{DeadLetter, StateBatch, Writes};
use keld_types::{MemberId, Offset};
use std::ops::Range;
use std::time::Duration;

/// How many records may wait for their time or their turn.
const PARKED_MAX: i64 = 50_000;

/// See the crate.
#[derive(Clone, Debug)]
pub struct SharePartition {
    pub(crate) window: Window,
    /// Below it nothing is available, now or later.
    pub(crate) available_from: Offset,
    /// Nothing is due before: the end of a lock, or of a pause between deliveries.
    pub(crate) alarm: Option<Duration>,
    pub(crate) writes: Writes,
    /// Records that nobody has had because of what they ask for.
    pub(crate) parked: i64,
    pub(crate) turns: Turns,
}

/// How a member goes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Departure {
    /// It said so, and what it still has it never looked at: that was no delivery.
    Clean,
    /// Its connection ended. What it had may be why.
    Lost,
}

/// A state that was read is none.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("records {first} to {last} in state {state} behind offset {behind}")]
pub struct InvalidState {
    first: Offset,
    last: Offset,
    state: i8,
    behind: Offset,
}

impl SharePartition {
    /// A partition that the group reads from an offset on. That it does is to be written, or another
    /// leader would choose an offset anew, and leave out what came meanwhile.
    pub fn begin(start: Offset) -> Self {
        let mut partition = Self::at(start);
        partition.writes.is_start_news = true;
        partition
    }

    fn at(start: Offset) -> Self {
        Self {
            window: Window::new(start),
            available_from: start,
            alarm: None,
            writes: Writes::default(),
            parked: 0,
            turns: Turns::default(),
        }
    }

    /// A partition as it was written. What nothing is said of between two batches was delivered, and
    /// nobody said what became of it.
    pub fn load(
        start: Offset,
        batches: &[StateBatch],
        rules: &Rules,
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
                        Cause::DeliveredTooOften
                    } else {
                        Cause::Rejected
                    };
                    let first = first.max(start);
                    partition.writes.letters.push(DeadLetter { first, last, deliveries, cause });
                    State::Dying(cause)
                }
            };
            partition.window.push(last.next(), Record { deliveries, state });
        }
        partition.window.advance();
        partition.alarm = Some(now);
        Ok(partition)
    }

    /// The first record of which something may still become.
    pub fn start(&self) -> Offset {
        self.window.start()
    }

    /// The first record that nobody has had.
    pub fn end(&self) -> Offset {
        self.window.end()
    }

    /// When to call [`Self::expire`] at the latest.
    pub fn alarm(&self) -> Option<Duration> {
        self.alarm
    }

    /// Where to read for a member; `None` while there is nothing that it could get.
    pub fn next(&mut self, rules: &Rules, now: Duration) -> Option<Offset> {
        self.expire(rules, now);
        self.pass_turns();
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

    /// Whether members may get records that nobody has had. Those that wait for their time or their
    /// turn hold nobody up, unless there are too many to remember.
    pub(crate) fn has_room(&self, rules: &Rules) -> bool {
        self.window.outstanding() - self.parked < rules.locks_max && self.parked < PARKED_MAX
    }

    /// Takes records back whose lock has ended; whether anything may be had now that could not.
    pub fn expire(&mut self, rules: &Rules, now: Duration) -> bool {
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
            self.take_back(&run, rules, now);
        }
        self.window.advance();
        let due =
            self.window.from(self.window.start()).filter_map(|(_, record)| match &record.state {
                State::Acquired(Lock { until, .. }) => Some(*until),
                State::Available { from } if *from > now && *from != LATER => Some(*from),
                _other => None,
            });
        self.alarm = due.min();
        is_news
    }

    /// A member goes: what it has others can get.
    pub fn release(&mut self, member: &MemberId, how: Departure, rules: &Rules, now: Duration) {
        let runs = self.window.from(self.window.start());
        let own = runs.filter(
            |(_, record)| matches!(&record.state, State::Acquired(lock) if lock.member == *member),
        );
        let own: Vec<Range<Offset>> = own.map(|(run, _)| run).collect();
        for run in own {
            match how {
                Departure::Lost => self.take_back(&run, rules, now),
                // As it was before: that stands written, or nothing does.
                Departure::Clean => {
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

    /// The log begins there now: what came before is gone.
    pub fn log_starts_at(&mut self, offset: Offset) {
        if offset > self.window.start() {
            self.window.cut_before(offset);
            self.available_from = self.available_from.max(offset);
            self.writes.is_start_news = true;
        }
    }

    /// The log ends there: what the group knew behind it was lost with a former leader.
    pub fn log_ends_at(&mut self, offset: Offset) {
        if offset < self.window.end() {
            self.window.cut_from(offset);
            self.available_from = self.available_from.min(offset);
            self.writes.is_start_news = true;
        }
    }

    /// Takes records from whoever has them: a delivery that came to nothing.
    fn take_back(&mut self, run: &Range<Offset>, rules: &Rules, now: Duration) {
        let mut from = Duration::ZERO;
        self.window.change(run, |record| {
            from = rules.available_from(record.deliveries, now);
            record.become_(released(record.deliveries, rules), from);
        });
        self.available_again(run.start, from);
        self.writes.note(run.clone());
    }

    /// Records from an offset on came back, and may be had from a time on.
    pub(crate) fn available_again(&mut self, at: Offset, from: Duration) {
        self.available_from = self.available_from.min(at).max(self.window.start());
        if !from.is_zero() {
            self.alarm = Some(self.alarm.map_or(from, |alarm| alarm.min(from)));
        }
    }
}

/// What a record becomes that comes back unused.
pub(crate) fn released(deliveries: i16, rules: &Rules) -> Outcome {
    match (deliveries >= rules.deliveries_max, rules.has_dead_letters) {
        (false, _) => Outcome::Available,
        (true, false) => Outcome::Archived,
        (true, true) => Outcome::Dying(Cause::DeliveredTooOften),
    }
}
