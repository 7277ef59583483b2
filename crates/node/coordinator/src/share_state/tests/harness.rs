//! A test harness that runs the coordinator on an in-memory log, with a manual clock.

use crate::record::CoordinatorRecord;
use crate::share_state::{
    ShareStateConfig, ShareStateOperation, ShareStateReply, ShareStateShard, ShareStateStep,
};
use crate::{CoordinatorMachine, Now, ReplyToken};
use keld_types::{
    ErrorCode, GroupId, Offset, PartitionIndex, TopicId, TopicIdPartition, TopicName, Uuid,
};
use std::collections::BTreeSet;
use std::time::Duration;

/// A log record with its offset.
pub(super) type Entry = (Offset, CoordinatorRecord);

/// The number of partitions that each test topic has.
const PARTITIONS: i32 = 3;

pub(super) struct World {
    config: ShareStateConfig,
    pub(super) shard: ShareStateShard,
    pub(super) now: Now,
    pub(super) log: Vec<Entry>,
    next_offset: i64,
    /// While this is set, the simulated log's high watermark does not advance, so appended records
    /// stay uncommitted.
    pub(super) holds_commits: bool,
    /// An error to inject into the next append to the simulated log.
    pub(super) failure: Option<ErrorCode>,
    pub(super) replies: Vec<(ReplyToken, ShareStateReply)>,
    next_token: u64,
    gone: BTreeSet<TopicId>,
}

/// Builds a partition whose topic ID has `topic` in its low bits.
pub(super) fn partition(topic: u64, index: i32) -> TopicIdPartition {
    let topic_id = TopicId::new(Uuid::from_parts(0, topic));
    TopicIdPartition { topic_id, partition: PartitionIndex::new(index) }
}

impl World {
    pub(super) fn new(config: ShareStateConfig) -> Self {
        let now = Now { wall_ms: 1_000_000, monotonic: Duration::from_secs(1) };
        let mut world = Self {
            shard: ShareStateShard::new(config.clone()),
            config,
            now,
            log: Vec::new(),
            next_offset: 0,
            holds_commits: false,
            failure: None,
            replies: Vec::new(),
            next_token: 0,
            gone: BTreeSet::new(),
        };
        let step = world.shard.finish_loading(now);
        world.drive(step);
        world
    }

    pub(super) fn ask(
        &mut self,
        group: &str,
        calls: Vec<(TopicIdPartition, ShareStateOperation)>,
    ) -> ReplyToken {
        let token = self.token();
        let gone = self.gone.clone();
        let exists = |it: TopicIdPartition| {
            !gone.contains(&it.topic_id) && (0..PARTITIONS).contains(&it.partition.get())
        };
        let step = self.shard.ask(&GroupId::new(group), calls, &exists, token, self.now);
        self.drive(step);
        token
    }

    fn token(&mut self) -> ReplyToken {
        self.next_token += 1;
        ReplyToken::new(self.next_token)
    }

    /// Processes the coordinator's output `step` as the broker would: delivers its replies and
    /// appends its records to the simulated log.
    fn drive(&mut self, mut step: ShareStateStep) {
        loop {
            self.replies.extend(step.replies);
            if step.records.is_empty() {
                break;
            }
            step = match self.failure.take() {
                Some(error) => self.shard.append_failed(error, self.now),
                None => {
                    let base = Offset::new(self.next_offset);
                    step.records.into_iter().for_each(|record| self.append(record));
                    self.shard.appended(base, self.now)
                }
            };
        }
        if !self.holds_commits {
            let committed = self.shard.committed(Offset::new(self.next_offset), self.now);
            assert_eq!(committed.records, [], "a commit asked for more records");
            self.replies.extend(committed.replies);
        }
    }

    /// Advances the simulated log's high watermark, so that the records held back are committed.
    pub(super) fn release(&mut self) {
        self.holds_commits = false;
        self.drive(ShareStateStep::default());
    }

    fn append(&mut self, record: CoordinatorRecord) {
        self.log.push((Offset::new(self.next_offset), record));
        self.next_offset += 1;
    }

    /// Appends a record as if a previous coordinator had written it, and rebuilds the coordinator
    /// from the log.
    pub(super) fn foreign(&mut self, record: CoordinatorRecord) {
        self.append(record);
        self.reload();
    }

    pub(super) fn delete_topic(&mut self, topic: u64) {
        let id = partition(topic, 0).topic_id;
        self.gone.insert(id);
        let topics = vec![(TopicName::new(topic.to_string()), id)];
        let step = self.shard.topics_deleted(topics, self.now);
        self.drive(step);
    }

    /// Deletes the records at the start of the log that the share coordinator reports as
    /// superseded, if it replies.
    pub(super) fn prune(&mut self) -> Option<Offset> {
        let token = self.token();
        let step = self.shard.redundant(token, self.now);
        self.drive(step);
        let place = self.replies.iter().position(|(known, _)| *known == token)?;
        let (_, ShareStateReply::Redundant(offset)) = self.replies.remove(place) else {
            return None;
        };
        self.log.retain(|(known, _)| *known >= offset);
        Some(offset)
    }

    /// Advances the clock, firing each timer on the way.
    pub(super) fn advance(&mut self, by: Duration) {
        let end = self.now.monotonic + by;
        while let Some(deadline) = self.shard.next_deadline().filter(|it| *it <= end) {
            self.set_clock(deadline.max(self.now.monotonic));
            while let Some(step) = self.shard.fire(self.now) {
                self.drive(step);
            }
        }
        self.set_clock(end);
    }

    fn set_clock(&mut self, monotonic: Duration) {
        let by = monotonic - self.now.monotonic;
        self.now.monotonic = monotonic;
        self.now.wall_ms += i64::try_from(by.as_millis()).expect("scenarios are short");
    }

    /// Builds a new share coordinator state by replaying the simulated log.
    pub(super) fn load(&self) -> ShareStateShard {
        let mut shard = ShareStateShard::new(self.config.clone());
        for (offset, record) in &self.log {
            shard.replay(record, *offset, None);
        }
        shard
    }

    /// Simulates a coordinator failover. Waiting requests fail.
    pub(super) fn reload(&mut self) {
        let step = self.shard.give_up(self.now);
        assert_eq!(step.records, [], "a shard that is given up writes");
        self.replies.extend(step.replies);
        self.shard = self.load();
        let step = self.shard.finish_loading(self.now);
        self.drive(step);
    }
}

/// Formats as text the share coordinator state that a replay of the log must reproduce.
pub(super) fn digest(shard: &ShareStateShard) -> String {
    format!("{:#?}", shard.states)
}
