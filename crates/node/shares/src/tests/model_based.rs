//! Randomized tests against a simple model with one entry per offset and a persisted store.
//!
//! At every step, no member acquires a locked or acknowledged record or exceeds a limit, and a
//! confirmed acknowledgement survives any leader change. At the end every record was accepted,
//! rejected, delivered up to the limit, or deleted from the log.

use super::{RULES, Store, batch};
use crate::acknowledge::{AcknowledgeType, Acknowledged};
use crate::acquire::{AcquireRequest, Batch, BatchPayload};
use crate::delivery_state::{DeliveryState, State};
use crate::partition::{SessionEnd, SharePartition};
use crate::settings::DeliverySettings;
use crate::state_write::{Write, WriteTicket};
use keld_types::{MemberId, Offset};
use proptest::prelude::*;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

#[derive(Clone, Debug)]
enum Step {
    Append { length: i64, holds_records: bool, gap: i64 },
    Fetch { member: u8, max: i64, is_strict: bool },
    Acknowledge { member: u8, skip: usize, kinds: Vec<AcknowledgeType> },
    Write,
    EndWrite { is_written: bool },
    Advance { seconds: u64 },
    Leave { member: u8, how: SessionEnd },
    LogStarts { ahead: i64 },
    Reload,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    use AcknowledgeType::{Accept, Gap, Reject, Release, Renew};
    let kind = prop_oneof![
        6 => Just(Accept),
        3 => Just(Release),
        1 => Just(Reject),
        1 => Just(Gap),
        1 => Just(Renew)
    ];
    let how = prop_oneof![Just(SessionEnd::Clean), Just(SessionEnd::Lost)];
    let step = prop_oneof![
        4 => (1..6_i64, prop::bool::weighted(0.8), 0..2_i64).prop_map(
            |(length, holds_records, gap)| Step::Append { length, holds_records, gap }
        ),
        6 => (0..3_u8, 1..9_i64, any::<bool>())
            .prop_map(|(member, max, is_strict)| Step::Fetch { member, max, is_strict }),
        8 => (0..3_u8, 0..4_usize, prop::collection::vec(kind, 1..6))
            .prop_map(|(member, skip, kinds)| Step::Acknowledge { member, skip, kinds }),
        5 => Just(Step::Write),
        5 => prop::bool::weighted(0.8).prop_map(|is_written| Step::EndWrite { is_written }),
        2 => (1..40_u64).prop_map(|seconds| Step::Advance { seconds }),
        1 => (0..3_u8, how).prop_map(|(member, how)| Step::Leave { member, how }),
        1 => (0..4_i64).prop_map(|ahead| Step::LogStarts { ahead }),
        1 => Just(Step::Reload),
    ];
    prop::collection::vec(step, 1..120)
}

fn member(number: u8) -> MemberId {
    MemberId::new(format!("m{number}"))
}

/// The state of a model-based test: the share partition under test, its simulated log and persisted
/// state, and what the share group's members have been told.
struct Model {
    rules: DeliverySettings,
    now: Duration,
    partition: SharePartition,
    log: Vec<Batch>,
    log_end: i64,
    log_start: i64,
    store: Store,
    write: Option<Write>,
    /// For each acquired offset, the member that believes it holds the acquisition lock, and the
    /// time at which the lock expires.
    held: BTreeMap<Offset, (MemberId, Duration)>,
    deliveries: BTreeMap<Offset, i16>,
    /// The acknowledgements that members have sent and that are not answered yet, each with the
    /// state write that it waits for.
    said: Vec<(WriteTicket, Offset, AcknowledgeType)>,
    /// The offsets whose acknowledgement was confirmed to a member. They must never be delivered
    /// again.
    confirmed: BTreeSet<Offset>,
    /// The offsets of the records that a share group member has accepted or rejected, whether or
    /// not that acknowledgement was persisted.
    finished: BTreeSet<Offset>,
}

impl Model {
    fn new(rules: DeliverySettings) -> Self {
        let mut model = Self {
            rules,
            now: Duration::from_secs(1),
            partition: SharePartition::begin(Offset::ZERO),
            log: Vec::new(),
            log_end: 0,
            log_start: 0,
            store: Store::default(),
            write: None,
            held: BTreeMap::new(),
            deliveries: BTreeMap::new(),
            said: Vec::new(),
            confirmed: BTreeSet::new(),
            finished: BTreeSet::new(),
        };
        // Persist the start offset before any member fetches.
        model.carry_out(&Step::Write);
        model.carry_out(&Step::EndWrite { is_written: true });
        model
    }

    fn holds_record(&self, offset: Offset) -> bool {
        let stands = |batch: &&Batch| batch.first <= offset && offset <= batch.last;
        self.log.iter().find(stands).is_some_and(|batch| batch.holds == BatchPayload::Records)
    }

    fn carry_out(&mut self, step: &Step) {
        match step {
            Step::Append { length, holds_records, gap } => {
                let first = self.log_end + gap;
                let holds =
                    if *holds_records { BatchPayload::Records } else { BatchPayload::Nothing };
                self.log.push(batch(first, first + length - 1, holds));
                self.log_end = first + length;
            }
            Step::Fetch { member: number, max, is_strict } => {
                self.fetch(&member(*number), *max, *is_strict);
            }
            Step::Acknowledge { member: number, skip, kinds } => {
                self.acknowledge(&member(*number), *skip, kinds);
            }
            Step::Write => {
                if self.write.is_none() {
                    self.write = self.partition.begin_write();
                }
            }
            Step::EndWrite { is_written } => self.end_write(*is_written),
            Step::Advance { seconds } => {
                self.now += Duration::from_secs(*seconds);
                self.partition.expire(&self.rules, self.now);
            }
            Step::Leave { member: number, how } => {
                let member = member(*number);
                self.partition.release(&member, *how, &self.rules, self.now);
                if *how == SessionEnd::Clean {
                    for (offset, (holder, until)) in &self.held {
                        let is_given_back = *holder == member && *until > self.now;
                        if is_given_back && !self.said.iter().any(|(_, said, _)| said == offset) {
                            *self.deliveries.entry(*offset).or_default() -= 1;
                        }
                    }
                }
                self.held.retain(|_, (holder, _)| *holder != member);
            }
            Step::LogStarts { ahead } => {
                self.log_start = (self.log_start + ahead).min(self.log_end);
                let start = Offset::new(self.log_start);
                self.log.retain(|batch| batch.last >= start);
                self.partition.log_starts_at(start);
            }
            Step::Reload => self.reload(),
        }
        self.partition.window.check();
    }

    fn fetch(&mut self, member: &MemberId, records_max: i64, is_strict: bool) -> bool {
        let Some(from) = self.partition.next(&self.rules, self.now) else { return false };
        let read: Vec<Batch> =
            self.log.iter().copied().filter(|batch| batch.last >= from).collect();
        let wanted = AcquireRequest { member, records_max, is_strict, lot_size: 3 };
        let before = (self.partition.start(), self.partition.end());
        let got = self.partition.acquire(&wanted, from, &read, &self.rules, self.now);
        let mut count = 0;
        for lot in &got {
            for offset in (lot.first.get()..=lot.last.get()).map(Offset::new) {
                count += 1;
                assert!(self.holds_record(offset), "{offset} is no record");
                assert!(!self.confirmed.contains(&offset), "{offset} was acknowledged");
                let others = self.held.get(&offset).filter(|(_, until)| *until > self.now);
                assert_eq!(others, None, "{offset} is acquired by another member");
                assert!(lot.deliveries <= self.rules.deliveries_max, "{offset}: {lot:?}");
                self.held.insert(offset, (member.clone(), self.now + self.rules.lock));
                *self.deliveries.entry(offset).or_default() += 1;
            }
        }
        assert!(!is_strict || count <= records_max, "{count} of {records_max}");
        !got.is_empty() || before != (self.partition.start(), self.partition.end())
    }

    fn acknowledge(&mut self, member: &MemberId, skip: usize, kinds: &[AcknowledgeType]) {
        let settling = |offset: &Offset| self.said.iter().any(|(_, said, _)| said == offset);
        let own = self.held.iter().filter(|(offset, (holder, until))| {
            holder == member && *until > self.now && !settling(offset)
        });
        let own: Vec<Offset> =
            own.map(|(offset, _)| *offset).skip(skip).take(kinds.len()).collect();
        let said = own.iter().zip(kinds).map(|(offset, kind)| Acknowledged {
            first: *offset,
            last: *offset,
            types: std::slice::from_ref(kind),
        });
        let said: Vec<_> = said.collect();
        let answer = self.partition.acknowledge(member, &said, &self.rules, self.now);
        let ticket = answer.expect("the member has them");
        for (offset, kind) in own.iter().zip(kinds) {
            match kind {
                AcknowledgeType::Renew => {
                    self.held.insert(*offset, (member.clone(), self.now + self.rules.lock));
                }
                _settles => {
                    let is_below_start = *offset < self.partition.start();
                    let ticket = ticket.filter(|_| !is_below_start);
                    self.said.extend(ticket.map(|ticket| (ticket, *offset, *kind)));
                }
            }
        }
    }

    fn end_write(&mut self, is_written: bool) {
        let Some(write) = self.write.take() else { return };
        if is_written {
            self.store.take(&write);
        }
        let up_to = self.partition.end_write(is_written, &self.rules, self.now);
        let (answered, waiting) =
            std::mem::take(&mut self.said).into_iter().partition(|(ticket, ..)| *ticket <= up_to);
        self.said = waiting;
        for (_, offset, kind) in Vec::from_iter::<Vec<_>>(answered) {
            if !is_written {
                continue;
            }
            self.held.remove(&offset);
            if kind != AcknowledgeType::Release {
                self.confirmed.insert(offset);
                self.finished.insert(offset);
            }
        }
    }

    fn reload(&mut self) {
        let start = self.store.start.expect("the start is written first");
        let loaded = SharePartition::load(start, &self.store.batches(), &self.rules, self.now)
            .expect("valid");
        self.partition = loaded;
        self.partition.log_starts_at(Offset::new(self.log_start));
        self.write = None;
        self.held.clear();
        self.said.clear();
        for (run, record) in self.partition.window.from(self.partition.start()) {
            let is_final = matches!(record.state, State::Acknowledged | State::Archived);
            for offset in (run.start.get()..run.end.get()).map(Offset::new) {
                let stored = self.store.records.get(&offset).copied().unwrap_or_default();
                let state = DeliveryState::from_id(stored.0).expect("a known state");
                assert_eq!(is_final, state.is_final(), "{offset}");
                assert!(is_final || !self.confirmed.contains(&offset), "{offset} is forgotten");
                // Unpersisted delivery counts are lost.
                self.deliveries.insert(offset, record.deliveries);
            }
        }
    }

    /// Lets one member consume all remaining records of the share partition.
    fn drain(&mut self) {
        let last = member(9);
        for _ in 0..10_000 {
            self.carry_out(&Step::Write);
            self.carry_out(&Step::EndWrite { is_written: true });
            if !self.fetch(&last, 100, false) {
                if self.partition.start().get() >= self.log_end.min(self.partition.end().get())
                    && self.partition.end().get() >= self.last_record()
                {
                    return;
                }
                self.carry_out(&Step::Advance { seconds: 31 });
                continue;
            }
            self.acknowledge(&last, 0, &[AcknowledgeType::Accept; 200]);
        }
        panic!("it does not end: {:?} of {:?}", self.partition, self.log);
    }

    fn last_record(&self) -> i64 {
        self.log.last().map_or(0, |batch| batch.last.get() + 1)
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 2_000, ..ProptestConfig::default() })]

    #[test]
    fn acknowledgements_persist_and_unacknowledged_records_are_redelivered(
        steps in steps(),
        locks_max in 1..12_i64,
        deliveries_max in 2..6_i16,
    ) {
        let mut model = Model::new(DeliverySettings { locks_max, deliveries_max, ..RULES });
        for step in &steps {
            model.carry_out(step);
        }
        model.drain();
        let log_start = Offset::new(model.log_start);
        for batch in model.log.iter().filter(|batch| batch.holds == BatchPayload::Records) {
            for offset in (batch.first.get()..=batch.last.get()).map(Offset::new) {
                let deliveries = model.deliveries.get(&offset).copied().unwrap_or_default();
                let is_done = model.finished.contains(&offset)
                    || deliveries >= deliveries_max
                    || offset < log_start;
                prop_assert!(is_done, "{offset} was left out after {deliveries} deliveries");
            }
        }
    }
}
