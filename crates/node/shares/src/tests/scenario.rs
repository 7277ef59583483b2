//! Runs the scenario files with [`keld_scenario`].

use super::{RULES, Store, batch};
use crate::acknowledge::{AcknowledgeType, Acknowledged};
use crate::acquire::{AcquireRequest, Acquired, Batch, BatchPayload};
use crate::delivery_state::{DeadLetterCause, State};
use crate::partition::{SessionEnd, SharePartition};
use crate::settings::DeliverySettings;
use crate::state_write::{DeadLetter, StateBatch, WriteTicket};
use keld_scenario::{ParsedCommand, Script, check};
use keld_types::{MemberId, Offset};
use std::fmt::Write as _;
use std::path::Path;
use std::time::Duration;

#[test]
fn scenario_files_produce_their_expected_output() {
    check(&Path::new(env!("CARGO_MANIFEST_DIR")).join("scenarios"), 10, Runner::new);
}

struct Runner {
    rules: DeliverySettings,
    now: Duration,
    log: Vec<Batch>,
    partition: SharePartition,
    store: Store,
    write: Option<crate::state_write::Write>,
    /// The share group members whose acknowledgement is not answered yet, each with the state write
    /// that must complete first.
    waiting: Vec<(String, WriteTicket)>,
    letters: Vec<DeadLetter>,
}

/// Parses a single offset such as `3`, or an offset range such as `3-7`, into the first and last
/// offset.
fn range(text: &str) -> (i64, i64) {
    let number = |text: &str| text.parse().unwrap_or_else(|_| panic!("{text} is no offset"));
    match text.split_once('-') {
        Some((first, last)) => (number(first), number(last)),
        None => (number(text), number(text)),
    }
}

fn shown(first: Offset, last: Offset) -> String {
    if first == last { first.to_string() } else { format!("{first}-{last}") }
}

impl Script for Runner {
    fn command(&mut self, command: &ParsedCommand<'_>) -> String {
        let mut out = String::new();
        match command.verb {
            "rules" => self.rules(command),
            "begin" => {
                let at = Offset::new(range(command.words[0]).0);
                self.partition = SharePartition::begin(at);
            }
            "log" => {
                for word in &command.words {
                    let (at, holds) = match word.split_once(':') {
                        Some((at, _)) => (at, BatchPayload::Nothing),
                        None => (*word, BatchPayload::Records),
                    };
                    let (first, last) = range(at);
                    self.log.push(batch(first, last, holds));
                }
            }
            "compact" => {
                let (first, last) = range(command.words[0]);
                let gone = first..=last;
                self.log.retain(|batch| !gone.contains(&batch.first.get()));
            }
            "fetch" => out = self.fetch(command),
            "ack" => out = self.acknowledge(command),
            "write" => out = self.write(),
            "written" | "failed" => out = self.end_write(command.verb == "written"),
            "leave" => {
                let how = if command.has("lost") { SessionEnd::Lost } else { SessionEnd::Clean };
                let member = MemberId::new(command.words[0]);
                self.partition.release(&member, how, &self.rules, self.now);
            }
            "advance" => {
                self.now += Duration::from_secs(command.number("s").expect("seconds"));
                if self.partition.expire(&self.rules, self.now) {
                    out = "others may look\n".to_owned();
                }
            }
            "log-starts" => {
                let at = Offset::new(range(command.words[0]).0);
                self.log.retain(|batch| batch.last >= at);
                self.partition.log_starts_at(at);
            }
            "log-ends" => {
                let at = Offset::new(range(command.words[0]).0);
                self.log.retain(|batch| batch.first < at);
                self.partition.log_ends_at(at);
            }
            "bury" => {
                for letter in std::mem::take(&mut self.letters) {
                    self.partition.archive_dead_letter(&letter);
                }
            }
            "reload" => out = self.reload(),
            "stored" => out = self.stored(command),
            "show" => out = self.show(),
            other => panic!("unknown command {other}"),
        }
        self.partition.window.check();
        out
    }
}

impl Runner {
    fn new() -> Self {
        Self {
            rules: RULES,
            now: Duration::from_secs(1),
            log: Vec::new(),
            partition: SharePartition::begin(Offset::ZERO),
            store: Store::default(),
            write: None,
            waiting: Vec::new(),
            letters: Vec::new(),
        }
    }

    fn rules(&mut self, command: &ParsedCommand<'_>) {
        let rules = &mut self.rules;
        rules.deliveries_max = command.number("deliveries").unwrap_or(rules.deliveries_max);
        rules.locks_max = command.number("locks").unwrap_or(rules.locks_max);
        let pause = command.number("pause").map(Duration::from_secs);
        rules.retry_pause = pause.unwrap_or(rules.retry_pause);
        rules.has_dead_letters |= command.has("dead-letters");
    }

    /// Runs a scenario's share fetch as the broker would: reads and acquires records repeatedly
    /// until that makes no more progress.
    fn fetch(&mut self, command: &ParsedCommand<'_>) -> String {
        let member = MemberId::new(command.words[0]);
        let wanted = AcquireRequest {
            member: &member,
            records_max: command.number("max").unwrap_or(500),
            is_strict: command.has("strict"),
            lot_size: command.number("lot").unwrap_or(500),
        };
        let mut got: Vec<Acquired> = Vec::new();
        while got.is_empty()
            && let Some(from) = self.partition.next(&self.rules, self.now)
        {
            let read: Vec<Batch> =
                self.log.iter().copied().filter(|batch| batch.last >= from).collect();
            if read.is_empty() {
                break;
            }
            got = self.partition.acquire(&wanted, from, &read, &self.rules, self.now);
        }
        if got.is_empty() {
            return format!("{member}: nothing\n");
        }
        let line = |lot: &Acquired| {
            format!("{member}: {} ×{}\n", shown(lot.first, lot.last), lot.deliveries)
        };
        got.iter().map(line).collect()
    }

    fn acknowledge(&mut self, command: &ParsedCommand<'_>) -> String {
        let member = MemberId::new(command.words[0]);
        let kind = |text: &str| match text {
            "gap" => AcknowledgeType::Gap,
            "accept" => AcknowledgeType::Accept,
            "release" => AcknowledgeType::Release,
            "reject" => AcknowledgeType::Reject,
            "renew" => AcknowledgeType::Renew,
            other => panic!("unknown type {other}"),
        };
        let parts = command.words[1..].iter().map(|word| {
            let (at, kinds) = word.split_once(':').expect("offsets and a type");
            (range(at), kinds.split(',').map(kind).collect::<Vec<_>>())
        });
        let parts: Vec<_> = parts.collect();
        let said = parts.iter().map(|((first, last), types)| Acknowledged {
            first: Offset::new(*first),
            last: Offset::new(*last),
            types,
        });
        let said: Vec<_> = said.collect();
        match self.partition.acknowledge(&member, &said, &self.rules, self.now) {
            Ok(None) => format!("{member}: done\n"),
            Ok(Some(ticket)) => {
                self.waiting.push((member.to_string(), ticket));
                String::new()
            }
            Err(error) => format!("{member}: {error}\n"),
        }
    }

    fn write(&mut self) -> String {
        let Some(write) = self.partition.begin_write() else { return "nothing to write\n".into() };
        let mut out = format!("start {} finished {}\n", write.start, write.finished);
        for StateBatch { first, last, state, deliveries } in &write.batches {
            let at = shown(*first, *last);
            writeln!(out, "  {at} state {state} ×{deliveries}").expect("a string grows");
        }
        self.write = Some(write);
        out
    }

    fn end_write(&mut self, is_written: bool) -> String {
        let write = self.write.take().expect("a write");
        if is_written {
            self.store.take(&write);
        }
        let up_to = self.partition.end_write(is_written, &self.rules, self.now);
        let mut out = String::new();
        self.waiting.retain(|(member, ticket)| {
            if *ticket <= up_to {
                let what = if is_written { "done" } else { "not written" };
                writeln!(out, "{member}: {what}").expect("a string grows");
            }
            *ticket > up_to
        });
        out + &self.take_dead_letters()
    }

    fn take_dead_letters(&mut self) -> String {
        let letters = self.partition.take_dead_letters();
        let line = |letter: &DeadLetter| {
            let why = match letter.cause {
                DeadLetterCause::Rejected => "rejected",
                DeadLetterCause::DeliveredTooOften => "delivered too often",
            };
            let at = shown(letter.first, letter.last);
            format!("dead letter {at} ×{}: {why}\n", letter.deliveries)
        };
        let out = letters.iter().map(line).collect();
        self.letters.extend(letters);
        out
    }

    /// Simulates a new leader that loads the persisted state.
    fn reload(&mut self) -> String {
        let start = self.store.start.expect("something is written");
        let batches = self.store.batches();
        let loaded = SharePartition::load(start, &batches, &self.rules, self.now);
        self.partition = loaded.expect("a valid state");
        (self.write, self.letters) = (None, Vec::new());
        self.waiting.clear();
        self.take_dead_letters()
    }

    /// Runs the scenario command that loads the share partition from a persisted state. Each
    /// argument describes one offset range as `first-last:state×deliveries`.
    fn stored(&mut self, command: &ParsedCommand<'_>) -> String {
        let start = Offset::new(command.number("start").expect("a start"));
        let batches = command.words.iter().map(|word| {
            let (at, what) = word.split_once(':').expect("offsets and a state");
            let (state, deliveries) = what.split_once('×').expect("a state and a count");
            let (first, last) = range(at);
            StateBatch {
                first: Offset::new(first),
                last: Offset::new(last),
                state: state.parse().expect("a state"),
                deliveries: deliveries.parse().expect("a count"),
            }
        });
        let batches: Vec<_> = batches.collect();
        match SharePartition::load(start, &batches, &self.rules, self.now) {
            Ok(partition) => {
                self.partition = partition;
                self.take_dead_letters()
            }
            Err(error) => format!("{error}\n"),
        }
    }

    fn show(&self) -> String {
        let window = &self.partition.window;
        let mut out = format!("{}..{}\n", window.start(), window.end());
        for (run, record) in window.from(window.start()) {
            let at = shown(run.start, Offset::new(run.end.get() - 1));
            let what = match &record.state {
                State::Available { from } if *from <= self.now => "available".to_owned(),
                State::Available { from } => {
                    format!("available in {} s", (*from - self.now).as_secs())
                }
                State::Acquired(lock) => format!("with {}", lock.member),
                State::Settling { lock, .. } => format!("{} said what became of it", lock.member),
                State::Archiving(_) => "given up".to_owned(),
                State::Acknowledged => "acknowledged".to_owned(),
                State::Archived => "archived".to_owned(),
            };
            writeln!(out, "  {at} {what} ×{}", record.deliveries).expect("a string grows");
        }
        out
    }
}
