//! A test harness that runs the coordinator on an in-memory log, with a manual clock.

use crate::record::CoordinatorRecord;
use crate::transactions::{
    EndedTransaction, TransactionConfig, TransactionReply, TransactionShard, TransactionStep,
};
use crate::{CoordinatorMachine, Now, ReplyToken};
use keld_types::{ErrorCode, Offset, ProducerId};
use std::collections::BTreeMap;
use std::time::Duration;

/// A log record with its offset.
pub(super) type Entry = (Offset, CoordinatorRecord);

pub(super) struct World {
    pub(super) config: TransactionConfig,
    pub(super) shard: TransactionShard,
    pub(super) now: Now,
    pub(super) log: Vec<Entry>,
    pub(super) next_offset: i64,
    /// While this is set, the simulated log's high watermark does not advance, so appended records
    /// stay uncommitted.
    pub(super) holds_commits: bool,
    /// An error to inject into the next append to the simulated log.
    pub(super) failure: Option<ErrorCode>,
    /// Replies to clients that the test has not consumed yet.
    pub(super) replies: Vec<(ReplyToken, TransactionReply)>,
    /// Transactions whose markers must be written.
    pub(super) ended: Vec<EndedTransaction>,
    next_token: u64,
    next_producer_id: i64,
    /// The reply token of the test's pending `fetch_pending_markers` call, which is answered once
    /// there are transaction markers to write.
    runner: Option<ReplyToken>,
    owes_producer_id: bool,
    /// The calls that the test, acting as the broker, has made to the coordinator and that have no
    /// reply yet. They are keyed by reply token. If a call reported that a transaction's markers
    /// were written, the value is that transaction.
    reports: BTreeMap<ReplyToken, Option<EndedTransaction>>,
}

impl World {
    pub(super) fn new(config: TransactionConfig) -> Self {
        let now = Now { wall_ms: 1_000_000, monotonic: Duration::from_secs(1) };
        let mut world = Self {
            shard: TransactionShard::new(config.clone()),
            config,
            now,
            log: Vec::new(),
            next_offset: 0,
            holds_commits: false,
            failure: None,
            replies: Vec::new(),
            ended: Vec::new(),
            next_token: 0,
            next_producer_id: 100,
            runner: None,
            owes_producer_id: false,
            reports: BTreeMap::new(),
        };
        let step = world.shard.finish_loading(now);
        world.drive(step);
        world
    }

    pub(super) fn token(&mut self) -> ReplyToken {
        self.next_token += 1;
        ReplyToken::new(self.next_token)
    }

    pub(super) fn producer_id(&mut self) -> ProducerId {
        self.next_producer_id += 1;
        ProducerId::new(self.next_producer_id - 1)
    }

    /// Sends a request to the transaction coordinator, and retries with an unused producer ID if
    /// the coordinator asks for one.
    pub(super) fn ask(
        &mut self,
        request: impl Fn(&mut TransactionShard, Option<ProducerId>, ReplyToken, Now) -> TransactionStep,
    ) -> ReplyToken {
        let token = self.token();
        let step = request(&mut self.shard, None, token, self.now);
        let needs_id = (token, TransactionReply::NeedsProducerId);
        if step.replies.contains(&needs_id) {
            assert_eq!(step.records, [], "a decision that was not taken has records");
            let fresh = self.producer_id();
            let step = request(&mut self.shard, Some(fresh), token, self.now);
            assert!(!step.replies.contains(&needs_id), "one producer id was not enough");
            self.drive(step);
        } else {
            self.drive(step);
        }
        token
    }

    /// Processes the coordinator's output `step` as the broker would: delivers its replies and
    /// appends its records to the simulated log.
    pub(super) fn drive(&mut self, step: TransactionStep) {
        self.drive_one(step);
        while self.runner.is_none() {
            let token = self.token();
            self.runner = Some(token);
            let step = self.shard.fetch_pending_markers(token);
            self.drive_one(step);
        }
        if std::mem::take(&mut self.owes_producer_id) {
            let (id, token) = (self.producer_id(), self.token());
            self.reports.insert(token, None);
            let step = self.shard.take_producer_id(id, token, self.now);
            self.drive(step);
        }
    }

    fn drive_one(&mut self, mut step: TransactionStep) {
        loop {
            self.take_replies(step.replies);
            if step.records.is_empty() {
                break;
            }
            step = match self.failure.take() {
                Some(error) => self.shard.append_failed(error, self.now),
                None => {
                    let base = Offset::new(self.next_offset);
                    for record in step.records {
                        self.append(record);
                    }
                    self.shard.appended(base, self.now)
                }
            };
        }
        if !self.holds_commits {
            let committed = self.shard.committed(Offset::new(self.next_offset), self.now);
            assert_eq!(committed.records, [], "a commit asked for more records");
            self.take_replies(committed.replies);
        }
    }

    fn take_replies(&mut self, replies: Vec<(ReplyToken, TransactionReply)>) {
        for (token, reply) in replies {
            if let Some(ended) = self.reports.remove(&token) {
                // The driver retries.
                self.ended.extend(ended.filter(|_| reply != TransactionReply::Done));
                continue;
            }
            if self.runner != Some(token) {
                self.replies.push((token, reply));
                continue;
            }
            self.runner = None;
            if let TransactionReply::PendingMarkers(pending_markers) = reply {
                self.ended.extend(pending_markers.ended);
                self.owes_producer_id |= pending_markers.needs_producer_id;
            }
        }
    }

    /// Reports that a transaction's markers are written.
    pub(super) fn finish(&mut self, ended: &EndedTransaction) {
        let token = self.token();
        self.reports.insert(token, Some(ended.clone()));
        let id = &ended.transactional_id;
        let step = self.shard.markers_written(id, ended.producer, token, self.now);
        self.drive(step);
    }

    /// Advances the simulated log's high watermark, so that the records held back are committed.
    pub(super) fn release(&mut self) {
        self.holds_commits = false;
        self.drive(TransactionStep::default());
    }

    fn append(&mut self, record: CoordinatorRecord) {
        self.log.push((Offset::new(self.next_offset), record));
        self.next_offset += 1;
    }

    /// Appends a record as if a previous coordinator had written it, and rebuilds the coordinator
    /// from the log.
    pub(super) fn foreign(&mut self, record: CoordinatorRecord) {
        self.append(record);
        let log = self.log.clone();
        self.reload(&log);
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

    /// Builds a new transaction coordinator state by replaying `log`.
    pub(super) fn load(&self, log: &[Entry]) -> TransactionShard {
        let mut shard = TransactionShard::new(self.config.clone());
        for (offset, record) in log {
            shard.replay(record, *offset, None);
        }
        shard
    }

    /// Simulates a coordinator failover. Waiting requests fail and markers are requested again.
    pub(super) fn reload(&mut self, log: &[Entry]) {
        let step = self.shard.give_up(self.now);
        assert_eq!(step.records, [], "a shard that is given up writes");
        self.take_replies(step.replies);
        self.ended.clear();
        self.reports.clear();
        self.runner = None;
        self.shard = self.load(log);
        let step = self.shard.finish_loading(self.now);
        self.drive(step);
    }
}

/// Simulates log compaction of the first `prefix` records of `log`, keeping the latest record of
/// each key. With `drops_tombstones`, tombstones are removed too.
pub(super) fn compact(log: &[Entry], prefix: usize, drops_tombstones: bool) -> Vec<Entry> {
    let (dirty, rest) = log.split_at(prefix.min(log.len()));
    let latest: BTreeMap<_, _> =
        dirty.iter().map(|(offset, record)| (record.key.clone(), *offset)).collect();
    let is_kept = |(offset, record): &&Entry| {
        latest.get(&record.key) == Some(offset) && (record.value.is_some() || !drops_tombstones)
    };
    dirty.iter().filter(is_kept).chain(rest).cloned().collect()
}

/// Formats as text the transaction coordinator state that a replay of the log must reproduce.
pub(super) fn digest(shard: &TransactionShard) -> String {
    let mut transactions = shard.transactions.clone();
    for transaction in transactions.values_mut() {
        transaction.last_epoch = keld_types::ProducerEpoch::NONE;
    }
    format!("{transactions:#?}\n{:?}", shard.ongoing)
}
