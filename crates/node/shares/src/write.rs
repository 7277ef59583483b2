//! What of a share partition is written down, one write at a time.
//!
//! Whatever changes while a write is under way is in the next one, so that many acknowledgements cost
//! one. A write tells only what changed, and the start that follows from it.

use crate::partition::SharePartition;
use crate::record::{DeliveryState, Outcome, Record, State};
use crate::rules::Rules;
use crate::writes::{DeadLetter, StateBatch, Ticket, Write};
use keld_types::Offset;
use std::time::Duration;

impl SharePartition {
    /// What is to be written now; `None` while a write is under way, and when there is nothing.
    pub fn begin_write(&mut self) -> Option<Write> {
        let has_news = !self.writes.changed.is_empty() || self.writes.is_start_news;
        if self.writes.under_way.is_some() || !has_news {
            return None;
        }
        let number = self.writes.next;
        self.writes.next += 1;
        self.writes.is_start_news = false;
        let mut changed = std::mem::take(&mut self.writes.changed);
        changed.sort_by_key(|range| range.start);
        // A later change of the same records is told of with the earlier one.
        changed.dedup_by(|next, before| {
            let touches = next.start <= before.end;
            if touches {
                before.end = before.end.max(next.end);
            }
            touches
        });
        let finishes = |record: &Record| {
            matches!(&record.state, State::Settling { outcome, write, .. }
                if *write == number && outcome.delivery_state().is_final())
        };
        let mut from_start = self.window.from(self.window.start());
        let left = from_start.find(|(_, record)| record.is_outstanding() && !finishes(record));
        let start = left.map_or(self.window.end(), |(run, _)| run.start);
        let mut outstanding = self.window.outstanding();
        let mut batches: Vec<StateBatch> = Vec::new();
        for (run, record) in changed.iter().flat_map(|range| self.window.within(range)) {
            if finishes(record) {
                outstanding -= run.end - run.start;
            }
            if run.end <= start {
                continue;
            }
            let (first, last) = (run.start.max(start), Offset::new(run.end.get() - 1));
            let state = record.written_state();
            if state == DeliveryState::Archiving {
                self.writes.archiving.push(first..run.end);
            }
            let deliveries = match &record.state {
                // This delivery is not over.
                State::Acquired(_) => record.deliveries.saturating_sub(1),
                _other => record.deliveries,
            };
            let batch = StateBatch { first, last, state: state.id(), deliveries };
            match batches.last_mut() {
                Some(before)
                    if before.last.next() == first
                        && (before.state, before.deliveries) == (batch.state, deliveries) =>
                {
                    before.last = last;
                }
                _another => batches.push(batch),
            }
        }
        self.writes.under_way = Some(changed);
        let finished = (self.window.end() - start) - outstanding;
        Some(Write { start, finished: i32::try_from(finished).unwrap_or(i32::MAX), batches })
    }

    /// What became of the write that is under way. Whoever holds a ticket up to the one that this
    /// gives can be answered. A write that failed leaves records with those who had them; what became
    /// of the others holds without being written, and may be forgotten by the next leader.
    pub fn end_write(&mut self, is_written: bool, rules: &Rules, now: Duration) -> Ticket {
        let number = self.writes.next.saturating_sub(1);
        for range in self.writes.under_way.take().unwrap_or_default() {
            let mut came_back = None;
            self.window.change(&range, |record| match &record.state {
                State::Settling { write, .. } if *write != number => {}
                State::Settling { outcome, .. } if is_written => {
                    let (outcome, from) = (*outcome, rules.available_from(record.deliveries, now));
                    if outcome == Outcome::Available {
                        came_back = Some(came_back.map_or(from, |other: Duration| other.min(from)));
                    }
                    record.become_(outcome, from);
                }
                State::Settling { lock, .. } => record.state = State::Acquired(lock.clone()),
                _other => {}
            });
            if let Some(from) = came_back {
                self.available_again(range.start, from);
            }
        }
        // A record that reached its delivery limit during this write belongs to the next one.
        for range in std::mem::take(&mut self.writes.archiving) {
            for (run, record) in self.window.within(&range) {
                if let State::Dying(cause) = record.state {
                    let (first, last) = (run.start, Offset::new(run.end.get() - 1));
                    let deliveries = record.deliveries;
                    self.writes.letters.push(DeadLetter { first, last, deliveries, cause });
                }
            }
        }
        if !is_written {
            // Locks may have ended meanwhile.
            self.alarm = Some(now);
            self.expire(rules, now);
        }
        self.window.advance();
        Ticket(number)
    }

    /// The ticket of the write that will carry the changes made so far.
    pub fn next_ticket(&self) -> Ticket {
        Ticket(self.writes.next)
    }

    /// Dead letters that are to be written now.
    pub fn take_letters(&mut self) -> Vec<DeadLetter> {
        std::mem::take(&mut self.writes.letters)
    }

    /// A dead letter is written, or nobody will: the records are archived.
    pub fn bury(&mut self, letter: &DeadLetter) {
        let range = letter.first..letter.last.next();
        self.window.change(&range, |record| {
            if matches!(record.state, State::Dying(_)) {
                record.state = State::Archived;
            }
        });
        self.writes.note(range);
        self.window.advance();
    }
}
