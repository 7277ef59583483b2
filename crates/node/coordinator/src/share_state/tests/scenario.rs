//! Runs `src/share_state/scenarios/*.txt` with [`keld_scenario`].
//!
//! A share partition is written `group/topic-partition`, with a number as the topic. Batches are
//! written `first-last:state:count`.

use super::harness::{World, digest, partition};
use crate::record::CoordinatorRecord;
use crate::share_state::record::{self, Change};
use crate::share_state::{
    ShareStateConfig, ShareStateOperation, ShareStateReply, ShareStateResult, StateBatch,
};
use crate::state_machine::CoordinatorMachine;
use bytes::Bytes;
use keld_scenario::{ParsedCommand, Script, check};
use keld_types::{ErrorCode, Offset, TopicIdPartition};
use std::fmt::Write as _;
use std::path::Path;
use std::time::Duration;

#[test]
fn scenario_files_produce_their_expected_output() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/share_state/scenarios");
    check(&folder, 5, Runner::new);
}

struct Runner {
    world: World,
    out: String,
    logged: Offset,
}

fn share_partition(text: &str) -> (&str, TopicIdPartition) {
    let (group, rest) = text.split_once('/').expect("a group and a slash");
    let (topic, index) = rest.split_once('-').expect("a topic, a dash and a partition");
    (group, partition(topic.parse().expect("a topic"), index.parse().expect("a partition")))
}

fn batch(text: &str) -> StateBatch {
    let mut parts = text.split(':');
    let (first, last) = parts.next().and_then(|it| it.split_once('-')).expect("a range");
    let mut number = || parts.next().and_then(|it| it.parse::<i16>().ok()).expect("a number");
    StateBatch {
        first_offset: Offset::new(first.parse().expect("an offset")),
        last_offset: Offset::new(last.parse().expect("an offset")),
        delivery_state: i8::try_from(number()).expect("a state"),
        delivery_count: number(),
    }
}

fn show(batches: impl Iterator<Item = StateBatch>) -> String {
    let batches = batches.map(|it| {
        let StateBatch { first_offset, last_offset, delivery_state, delivery_count } = it;
        format!(" {first_offset}-{last_offset}:{delivery_state}:{delivery_count}")
    });
    batches.collect()
}

impl Script for Runner {
    fn command(&mut self, command: &ParsedCommand<'_>) -> String {
        self.carry_out(command);
        for (token, reply) in std::mem::take(&mut self.world.replies) {
            let text = match reply {
                ShareStateReply::Answers(answers) => {
                    answers.iter().map(|(_, it)| answer(it)).collect::<Vec<_>>().join("; ")
                }
                ShareStateReply::Error(error) => error.to_string(),
                other @ ShareStateReply::Redundant(_) => format!("{other:?}"),
            };
            self.say(&format!("#{} {text}", token.get()));
        }
        std::mem::take(&mut self.out)
    }
}

fn answer(answer: &ShareStateResult) -> String {
    if !answer.error_code.is_none() {
        let message = answer.error_message.as_deref().unwrap_or_default();
        return format!("{} {message}", answer.error_code);
    }
    format!(
        "state={} leader={} start={} complete={}{}",
        answer.state_epoch,
        answer.leader_epoch,
        answer.start_offset,
        answer.delivery_complete_count,
        show(answer.batches.iter().copied()),
    )
}

impl Runner {
    fn new() -> Self {
        let config = ShareStateConfig { updates_per_snapshot: 2, ..ShareStateConfig::default() };
        Self { world: World::new(config), out: String::new(), logged: Offset::ZERO }
    }

    fn say(&mut self, line: &str) {
        writeln!(self.out, "{line}").expect("a string grows");
    }

    fn carry_out(&mut self, command: &ParsedCommand<'_>) {
        let state_epoch = command.number("state").unwrap_or(0);
        let leader_epoch = command.number("leader").unwrap_or(0);
        let start_offset = Offset::new(command.number("start").unwrap_or(-1));
        let call = match command.verb {
            "initialize" => ShareStateOperation::Initialize { state_epoch, start_offset },
            "read" => ShareStateOperation::Read { leader_epoch },
            "summary" => ShareStateOperation::ReadSummary,
            "write" => ShareStateOperation::Write {
                state_epoch,
                leader_epoch,
                start_offset,
                delivery_complete_count: command.number("complete").unwrap_or(-1),
                batches: command.words[1..].iter().map(|it| batch(it)).collect(),
            },
            "delete" => ShareStateOperation::Delete,
            _other => return self.act(command),
        };
        let many = command.words.iter().filter(|it| it.contains('/') && command.verb != "write");
        let mut named: Vec<&str> = many.copied().collect();
        if command.verb == "write" {
            named.push(command.words[0]);
        }
        let (group, _) = share_partition(named[0]);
        let calls = named.iter().map(|it| (share_partition(it).1, call.clone()));
        self.world.ask(group, calls.collect());
    }

    fn act(&mut self, command: &ParsedCommand<'_>) {
        match command.verb {
            "advance" => {
                let seconds = command.words[0].parse().expect("seconds");
                self.world.advance(Duration::from_secs(seconds));
            }
            "fail" => {
                let named = |code: &ErrorCode| code.name() == Some(command.words[0]);
                self.world.failure = Some(ErrorCode::all().find(named).expect("an error's name"));
            }
            "hold-commits" => self.world.holds_commits = true,
            "release-commits" => self.world.release(),
            "delete-topic" => {
                self.world.delete_topic(command.words[0].parse().expect("a topic"));
            }
            "prune" => {
                let offset = self.world.prune().expect("all is committed");
                self.say(&format!("nothing before {offset} is needed"));
            }
            "move" => {
                let before = digest(&self.world.shard);
                self.world.reload();
                assert_eq!(before, digest(&self.world.shard), "the log says something else");
            }
            "log" => self.log(),
            "raw" => {
                let key = Bytes::copy_from_slice(command.words[0].as_bytes());
                self.world.foreign(CoordinatorRecord { key, value: None });
            }
            "skipped" => {
                let count = self.world.shard.skipped_records();
                self.say(&format!("{count} records left alone"));
            }
            other => panic!("no such command: {other}"),
        }
    }

    /// Adds to the scenario's output the records that the share coordinator appended since this
    /// method was last called.
    fn log(&mut self) {
        for (offset, record) in self.world.log.clone() {
            if offset < self.logged {
                continue;
            }
            self.logged = offset.next();
            let line = match record::parse(&record) {
                Err(reason) => reason,
                Ok((of, change)) => {
                    let topic = of.partition.topic_id.uuid().least_significant();
                    let name = format!("{offset} {}/{topic}-{}", of.group, of.partition.partition);
                    match change {
                        Change::Deleted => format!("{name} forgotten"),
                        Change::Snapshot(it) => format!(
                            "{name} snapshot {} state={} leader={} start={} complete={}{}{}",
                            it.snapshot_epoch,
                            it.state_epoch,
                            it.leader_epoch,
                            it.start_offset,
                            it.delivery_complete_count,
                            show(it.deliveries.batches()),
                            if it.created_ms == it.written_ms { "" } else { " (repeated)" },
                        ),
                        Change::Update(it) => format!(
                            "{name} update of {} leader={} start={} complete={}{}",
                            it.snapshot_epoch,
                            it.leader_epoch,
                            it.start_offset,
                            it.delivery_complete_count,
                            show(it.deliveries.batches()),
                        ),
                    }
                }
            };
            self.say(&line);
        }
    }
}
