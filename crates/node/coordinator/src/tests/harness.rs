//! A test harness that runs the group coordinator on an in-memory log, with a manual clock.

use super::fake_metadata::Topics;
use crate::record::CoordinatorRecord;
use crate::{
    Cluster as _, CoordinatorConfig, CoordinatorMachine as _, GroupShard, Now, Reply, ReplyToken,
    RequestContext, Step,
};
use bytes::Bytes;
use keld_types::{ErrorCode, Offset, ProducerId, TopicId};
use keld_wire::messages::TxnOffsetCommitRequest;
use std::sync::Arc;
use std::time::Duration;

/// An entry of the in-memory log.
#[derive(Clone, Debug)]
pub(super) enum Entry {
    Record { offset: Offset, record: CoordinatorRecord, producer: Option<ProducerId> },
    Marker { producer: ProducerId, committed: bool },
}

pub(super) struct World {
    pub(super) config: CoordinatorConfig,
    pub(super) shard: GroupShard,
    pub(super) topics: Topics,
    pub(super) now: Now,
    pub(super) log: Vec<Entry>,
    pub(super) next_offset: i64,
    /// While this is set, the simulated log's high watermark does not advance, so appended records
    /// stay uncommitted.
    pub(super) holds_commits: bool,
    /// An error to inject into the next append to the simulated log.
    pub(super) failure: Option<ErrorCode>,
    /// Replies that the test has not consumed yet.
    pub(super) replies: Vec<(ReplyToken, Reply)>,
    next_token: u64,
    next_random: u128,
}

impl World {
    pub(super) fn new(config: CoordinatorConfig) -> Self {
        let now = Now { wall_ms: 1_000_000, monotonic: Duration::from_secs(1) };
        let mut world = Self {
            shard: GroupShard::new(config.clone()),
            topics: Topics::default(),
            config,
            now,
            log: Vec::new(),
            next_offset: 0,
            holds_commits: false,
            failure: None,
            replies: Vec::new(),
            next_token: 0,
            next_random: 0,
        };
        let step = world.shard.finish_loading(now);
        world.drive(step);
        world
    }

    /// Passes the test's current topic metadata to the group coordinator.
    pub(super) fn know_topics(&mut self) {
        self.shard.know(Arc::new(self.topics.clone()));
    }

    pub(super) fn token(&mut self) -> ReplyToken {
        self.next_token += 1;
        ReplyToken::new(self.next_token)
    }

    pub(super) fn context(&mut self, api_version: i16, client: &str) -> RequestContext {
        self.next_random += 1;
        RequestContext {
            api_version,
            client_id: Arc::from(client),
            client_host: Arc::from("/127.0.0.1"),
            random: self.next_random.to_be_bytes(),
            topic_access: None,
        }
    }

    /// Processes the coordinator's output `step` as the broker would: delivers its replies and
    /// appends its records to the simulated log.
    pub(super) fn drive(&mut self, mut step: Step) {
        loop {
            self.replies.append(&mut step.replies);
            if step.records.is_empty() {
                break;
            }
            step = match self.failure.take() {
                Some(error) => self.shard.append_failed(error, self.now),
                None => {
                    let base = Offset::new(self.next_offset);
                    for record in step.records {
                        self.append(record, None);
                    }
                    self.shard.appended(base, self.now)
                }
            };
        }
        if !self.holds_commits {
            let committed = self.shard.committed(Offset::new(self.next_offset), self.now);
            self.replies.extend(committed.replies);
            assert!(committed.records.is_empty(), "a commit asked for more records");
        }
    }

    /// Advances the simulated log's high watermark, so that the records held back are committed.
    pub(super) fn release(&mut self) {
        self.holds_commits = false;
        self.drive(Step::default());
    }

    fn append(&mut self, record: CoordinatorRecord, producer: Option<ProducerId>) {
        let offset = Offset::new(self.next_offset);
        self.log.push(Entry::Record { offset, record, producer });
        self.next_offset += 1;
    }

    /// Injects a log record that the coordinator under test did not write, such as a transactional
    /// offset commit or a record from Apache Kafka.
    pub(super) fn foreign(&mut self, record: CoordinatorRecord, producer: Option<ProducerId>) {
        self.shard.replay(&record, Offset::new(self.next_offset), producer);
        self.append(record, producer);
    }

    pub(super) fn end_transaction(&mut self, producer: ProducerId, committed: bool) {
        self.shard.replay_marker(producer, committed);
        self.log.push(Entry::Marker { producer, committed });
        self.next_offset += 1;
    }

    /// Sends a TxnOffsetCommit request to the coordinator, and appends the resulting records as the
    /// broker does.
    pub(super) fn stage(
        &mut self,
        request: &TxnOffsetCommitRequest,
        api_version: i16,
        producer: ProducerId,
    ) {
        let token = self.token();
        let topics = &self.topics;
        let topic_id = |name: &str| topics.topic(name).map_or(TopicId::ZERO, |topic| topic.id);
        let step = match self.shard.stage_offsets(request, api_version, topic_id, self.now) {
            Err(error) => self.shard.refuse(error, token, self.now),
            Ok(staged) => {
                let base = Offset::new(self.next_offset);
                for record in staged.records.clone() {
                    self.append(record, Some(producer));
                }
                self.shard.staged(staged, base, producer, token, self.now)
            }
        };
        self.drive(step);
    }

    /// Commits or aborts `producer`'s transaction while the coordinator is serving requests, rather
    /// than replaying its log.
    pub(super) fn end_live(&mut self, producer: ProducerId, committed: bool) {
        let token = self.token();
        let marker = Offset::new(self.next_offset);
        self.log.push(Entry::Marker { producer, committed });
        self.next_offset += 1;
        let step = self.shard.transaction_ended(producer, committed, marker, token, self.now);
        self.drive(step);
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

    /// Builds a new group coordinator state by replaying `log`.
    pub(super) fn load(&self, log: &[Entry]) -> GroupShard {
        let mut shard = GroupShard::new(self.config.clone());
        shard.know(Arc::new(self.topics.clone()));
        for entry in log {
            match entry {
                Entry::Record { offset, record, producer } => {
                    shard.replay(record, *offset, *producer);
                }
                Entry::Marker { producer, committed, .. } => {
                    shard.replay_marker(*producer, *committed);
                }
            }
        }
        let step = shard.finish_loading(self.now);
        assert_eq!(step, Step::default(), "loading asked for something");
        shard
    }

    /// Simulates a restart from `log`.
    pub(super) fn reload(&mut self, log: &[Entry]) {
        let step = self.shard.give_up(self.now);
        self.drive(step);
        self.shard = self.load(log);
    }
}

/// Encodes a version 0 subscription to `topics`.
pub(super) fn subscription(topics: &[&str]) -> Bytes {
    use keld_wire::Str;
    use keld_wire::consumer_protocol::ConsumerProtocolSubscription;
    let subscription = ConsumerProtocolSubscription {
        topics: topics.iter().map(|topic| Str::from(*topic)).collect(),
        ..ConsumerProtocolSubscription::default()
    };
    crate::record::encode(0, &subscription, 0)
}

/// Encodes a classic consumer assignment from text such as `t-0+t-1`.
pub(super) fn classic_assignment(places: &str) -> Option<Bytes> {
    use keld_wire::Str;
    use keld_wire::consumer_protocol::ConsumerProtocolAssignment;
    use keld_wire::consumer_protocol::consumer_protocol_assignment::TopicPartition;
    let topics = places.split('+').map(|place| {
        let (topic, partition) = place.rsplit_once('-')?;
        let (topic, partitions) = (Str::from(topic), vec![partition.parse().ok()?]);
        Some(TopicPartition { topic, partitions, ..TopicPartition::default() })
    });
    let assignment = ConsumerProtocolAssignment {
        assigned_partitions: topics.collect::<Option<_>>()?,
        ..ConsumerProtocolAssignment::default()
    };
    Some(crate::record::encode(0, &assignment, 0))
}
