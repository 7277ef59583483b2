//! Runs `src/transactions/scenarios/*.txt` with [`keld_scenario`].
//!
//! A producer is written `id/epoch`. Requested markers are printed immediately, and the `markers`
//! command writes them.

use super::harness::{World, compact, digest};
use crate::record::CoordinatorRecord;
use crate::state_machine::CoordinatorMachine;
use crate::transactions::transaction::{Transaction, TransactionStatus};
use crate::transactions::{
    AddPartitions, EndTransaction, Initialize, Producer, TransactionConfig, TransactionReply,
    TransactionVersion, record,
};
use bytes::Bytes;
use keld_scenario::{ParsedCommand, Script, check};
use keld_types::{
    ErrorCode, PartitionIndex, ProducerEpoch, ProducerId, TopicName, TopicPartition,
    TransactionalId,
};
use std::fmt::Write as _;
use std::path::Path;
use std::time::Duration;

#[test]
fn scenario_files_produce_their_expected_output() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/transactions/scenarios");
    check(&folder, 8, Runner::new);
}

struct Runner {
    world: World,
    out: String,
    shown: usize,
    logged: usize,
}

fn partition(text: &str) -> TopicPartition {
    let (topic, index) = text.rsplit_once('-').expect("a topic, a dash and a number");
    let index = PartitionIndex::new(index.parse().expect("a partition's number"));
    TopicPartition::new(TopicName::new(topic), index)
}

fn partitions(command: &ParsedCommand<'_>) -> Vec<TopicPartition> {
    command.words[2..].iter().map(|it| partition(it)).collect()
}

fn producer(text: &str) -> Producer {
    let (id, epoch) = text.split_once('/').expect("an id, a slash and an epoch");
    Producer {
        id: ProducerId::new(id.parse().expect("a producer id")),
        epoch: ProducerEpoch::new(epoch.parse().expect("a producer epoch")),
    }
}

fn show(producer: Producer) -> String {
    format!("{}/{}", producer.id, producer.epoch)
}

fn list(partitions: &[TopicPartition]) -> String {
    let partitions: Vec<String> = partitions.iter().map(ToString::to_string).collect();
    partitions.join(",")
}

fn id(command: &ParsedCommand<'_>) -> TransactionalId {
    TransactionalId::new(command.words[0])
}

fn version(command: &ParsedCommand<'_>) -> TransactionVersion {
    let is_first = command.option("version") == Some("1");
    if is_first { TransactionVersion::V1 } else { TransactionVersion::V2 }
}

impl Script for Runner {
    fn command(&mut self, command: &ParsedCommand<'_>) -> String {
        self.carry_out(command);
        self.print_news();
        std::mem::take(&mut self.out)
    }
}

impl Runner {
    fn new() -> Self {
        let world = World::new(TransactionConfig::default());
        Self { world, out: String::new(), shown: 0, logged: 0 }
    }

    fn say(&mut self, line: &str) {
        writeln!(self.out, "{line}").expect("a string grows");
    }

    fn carry_out(&mut self, command: &ParsedCommand<'_>) {
        match command.verb {
            "level" => {
                self.world.config.level = command.words[0].parse().expect("a level");
                self.world.shard.set_level(self.world.config.level);
            }
            "init" => {
                let request = Initialize {
                    transactional_id: id(command),
                    timeout_ms: command.number("timeout").unwrap_or(60_000),
                    expected: command.option("as").map(producer),
                };
                self.world.ask(|shard, fresh, token, now| {
                    shard.initialize(request.clone(), fresh, token, now)
                });
            }
            "add" => {
                let request = AddPartitions {
                    transactional_id: id(command),
                    producer: producer(command.words[1]),
                    partitions: partitions(command),
                    version: version(command),
                };
                self.world
                    .ask(|shard, _, token, now| shard.add_partitions(request.clone(), token, now));
            }
            "verify" => {
                let (id, producer) = (id(command), producer(command.words[1]));
                self.world.ask(|shard, _, token, _| {
                    shard.verify_partitions(&id, producer, partitions(command), token)
                });
            }
            "commit" | "abort" => {
                let request = EndTransaction {
                    transactional_id: id(command),
                    producer: producer(command.words[1]),
                    committed: command.verb == "commit",
                    version: version(command),
                };
                self.world
                    .ask(|shard, fresh, token, now| shard.end(request.clone(), fresh, token, now));
            }
            "markers" => {
                for ended in std::mem::take(&mut self.world.ended) {
                    self.world.finish(&ended);
                }
                self.shown = 0;
            }
            "advance" => self.world.advance(duration(command.words[0])),
            "fail" => {
                let named = |code: &ErrorCode| code.name() == Some(command.words[0]);
                self.world.failure = Some(ErrorCode::all().find(named).expect("an error's name"));
            }
            "hold-commits" => self.world.holds_commits = true,
            "release-commits" => self.world.release(),
            "move" => {
                let log = self.world.log.clone();
                self.reload(&log);
            }
            "move-compacted" => {
                let log = compact(&self.world.log, self.world.log.len(), true);
                self.reload(&log);
            }
            "state" => self.state(),
            "log" => self.log(),
            "given" => self.given(command),
            "raw" => {
                let key = Bytes::copy_from_slice(command.words[0].as_bytes());
                self.world.foreign(CoordinatorRecord { key, value: None });
                self.shown = 0;
            }
            "skipped" => {
                let count = self.world.shard.skipped_records();
                self.say(&format!("{count} records left alone"));
            }
            other => panic!("no such command: {other}"),
        }
    }

    fn reload(&mut self, log: &[super::harness::Entry]) {
        let before = digest(&self.world.shard);
        self.world.reload(log);
        assert_eq!(before, digest(&self.world.shard), "the log says something else");
        self.shown = 0;
    }

    /// Runs the scenario command that injects a `__transaction_state` record, as if another broker
    /// had written it.
    fn given(&mut self, command: &ParsedCommand<'_>) {
        let status = command.option("status").unwrap_or("Empty");
        let status = (0..6).filter_map(TransactionStatus::of_id).find(|it| it.name() == status);
        let given = producer(command.words[1]);
        let transaction = Transaction {
            producer: given,
            previous_id: given.id,
            next_id: ProducerId::new(command.number("next").unwrap_or(-1)),
            last_epoch: ProducerEpoch::NONE,
            timeout_ms: 60_000,
            status: status.expect("a status"),
            partitions: partitions(command).into_iter().collect(),
            started_ms: self.world.now.wall_ms,
            updated_ms: self.world.now.wall_ms,
            version: version(command),
        };
        let level = self.world.config.level;
        self.world.foreign(record::transaction(&id(command), &transaction, level));
        self.shown = 0;
    }

    fn state(&mut self) {
        let all: Vec<_> =
            self.world.shard.list().map(|(id, info)| (id.to_string(), info)).collect();
        if all.is_empty() {
            self.say("no transactional ids");
        }
        for (id, info) in all {
            let partitions = list(&info.partitions);
            let line = format!("{id} {} {} {partitions}", show(info.producer), info.status.name());
            self.say(line.trim_end());
        }
    }

    /// Adds to the scenario's output the records that the transaction coordinator appended since
    /// this method was last called.
    fn log(&mut self) {
        for (_, record) in self.world.log.clone().into_iter().skip(self.logged) {
            let line = match record::parse(&record) {
                Ok((id, None)) => format!("{id} forgotten"),
                Ok((id, Some(it))) => {
                    let (previous, next) = (it.previous_id, it.next_id);
                    let version = record.value.as_ref().map_or(0, |value| value[1]);
                    format!(
                        "{id} {} {} previous={previous} next={next} value=v{version}",
                        show(it.producer),
                        it.status.name()
                    )
                }
                Err(reason) => reason,
            };
            self.say(&line);
        }
        self.logged = self.world.log.len();
    }

    fn print_news(&mut self) {
        for (token, reply) in std::mem::take(&mut self.world.replies) {
            let text = match reply {
                TransactionReply::Done => "done".to_owned(),
                TransactionReply::Producer(producer) => format!("producer {}", show(producer)),
                TransactionReply::Partitions(verdicts) => {
                    let verdicts = verdicts.iter().map(|(it, error)| format!("{it} {error}"));
                    verdicts.collect::<Vec<_>>().join(", ")
                }
                TransactionReply::Error(error) => error.to_string(),
                other => format!("{other:?}"),
            };
            self.say(&format!("#{} {text}", token.get()));
        }
        let news: Vec<_> = self.world.ended.iter().skip(self.shown).cloned().collect();
        self.shown = self.world.ended.len();
        for ended in news {
            let verb = if ended.committed { "commits" } else { "aborts" };
            let partitions = list(&ended.partitions);
            let line =
                format!("{} {} {verb} {partitions}", ended.transactional_id, show(ended.producer));
            self.say(line.trim_end());
        }
    }
}

fn duration(text: &str) -> Duration {
    let split = text.find(|it: char| !it.is_ascii_digit()).expect("a unit");
    let (number, unit) = text.split_at(split);
    let number: u64 = number.parse().expect("a number");
    match unit {
        "ms" => Duration::from_millis(number),
        "s" => Duration::from_secs(number),
        "h" => Duration::from_secs(number * 3_600),
        "d" => Duration::from_secs(number * 86_400),
        other => panic!("no such unit: {other}"),
    }
}
