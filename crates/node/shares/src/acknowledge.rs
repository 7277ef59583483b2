//! What members say became of their records.

use crate::partition::{SharePartition, released};
use crate::record::{Cause, Outcome, State};
use crate::rules::Rules;
use crate::writes::Ticket;
use keld_types::{MemberId, Offset};
use std::ops::Range;
use std::time::Duration;

/// What became of a record, by Kafka's numbers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AcknowledgeType {
    /// 0: there is none at this place.
    Gap,
    /// 1: it was handled.
    Accept,
    /// 2: somebody else is to have it.
    Release,
    /// 3: nobody is to have it again.
    Reject,
    /// 4: it is being handled; the member keeps it for longer.
    Renew,
}

impl AcknowledgeType {
    /// The type of a number.
    pub const fn from_id(id: i8) -> Option<Self> {
        Some(match id {
            0 => Self::Gap,
            1 => Self::Accept,
            2 => Self::Release,
            3 => Self::Reject,
            4 => Self::Renew,
            _unknown => return None,
        })
    }

    /// What the record becomes; `None` when it stays with its member.
    fn outcome(self, deliveries: i16, rules: &Rules) -> Option<Outcome> {
        Some(match self {
            Self::Gap => Outcome::Archived,
            Self::Accept => Outcome::Acknowledged,
            Self::Release => released(deliveries, rules),
            Self::Reject if rules.has_dead_letters => Outcome::Dying(Cause::Rejected),
            Self::Reject => Outcome::Archived,
            Self::Renew => return None,
        })
    }
}

/// Records of which a member says what became.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Acknowledged<'a> {
    /// The first.
    pub first: Offset,
    /// The last.
    pub last: Offset,
    /// One for all, or one for each.
    pub types: &'a [AcknowledgeType],
}

impl Acknowledged<'_> {
    /// Ranges of one type each.
    fn parts(&self) -> impl Iterator<Item = (Range<Offset>, AcknowledgeType)> {
        let one_for_all = self.types.len() == 1;
        let mut at = self.first;
        self.types.chunk_by(|one, other| one == other).filter_map(move |alike| {
            let length = i64::try_from(alike.len()).unwrap_or(i64::MAX);
            let last = self.last.next();
            let end = if one_for_all { last } else { (at + length).min(last) };
            let range = at..end;
            at = end;
            Some((range, *alike.first()?))
        })
    }
}

/// Nothing of what a member said is taken.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Refused {
    /// It does not have one of the records, or not any more, or has said what became of it.
    #[error("record {0} is not with this member")]
    NotAcquired(Offset),
    /// Nobody has ever had one of them.
    #[error("record {0} was not delivered")]
    NotDelivered(Offset),
}

impl SharePartition {
    /// Takes what a member says, all of it or nothing. The ticket tells when it counts; `None` when
    /// nothing has to be written for that. What the log does not have any more is left out.
    pub fn acknowledge(
        &mut self,
        member: &MemberId,
        said: &[Acknowledged<'_>],
        rules: &Rules,
        now: Duration,
    ) -> Result<Option<Ticket>, Refused> {
        self.expire(rules, now);
        let mut behind = self.window.start();
        for said in said.iter().filter(|said| said.last >= self.window.start()) {
            self.check(member, said, behind)?;
            behind = said.last.next();
        }
        let until = now + rules.lock;
        let write = self.writes.next;
        let mut is_settling = false;
        for (range, kind) in said.iter().flat_map(Acknowledged::parts) {
            let mut settles = false;
            self.window.change(&range, |record| {
                let State::Acquired(lock) = &mut record.state else { return };
                match kind.outcome(record.deliveries, rules) {
                    None => lock.until = until,
                    Some(outcome) => {
                        let lock = lock.clone();
                        record.state = State::Settling { lock, outcome, write };
                        settles = true;
                    }
                }
            });
            if settles {
                self.writes.note(range);
                is_settling = true;
            }
        }
        Ok(is_settling.then_some(Ticket(write)))
    }

    fn check(
        &self,
        member: &MemberId,
        said: &Acknowledged<'_>,
        behind: Offset,
    ) -> Result<(), Refused> {
        if said.last >= self.window.end() {
            // Kafka's answer depends on whether anything else is with members.
            let is_idle = self.window.start() == self.window.end();
            let refused = if is_idle { Refused::NotAcquired } else { Refused::NotDelivered };
            return Err(refused(said.last));
        }
        let first = said.first.max(self.window.start());
        if first < behind {
            return Err(Refused::NotAcquired(first));
        }
        let mut runs = self.window.within(&(first..said.last.next()));
        let other = runs.find(
            |(_, record)| !matches!(&record.state, State::Acquired(lock) if lock.member == *member),
        );
        other.map_or(Ok(()), |(run, _)| Err(Refused::NotAcquired(run.start)))
    }
}
