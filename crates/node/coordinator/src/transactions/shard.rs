//! The transaction coordinator for one partition of `__transaction_state`.
//!
//! Requests are evaluated against everything in the log, committed or not. Each reply waits until
//! the state it was based on is committed. A request thus builds on an uncommitted change where
//! Kafka would briefly return `CONCURRENT_TRANSACTIONS`.

use super::add_partitions::{AddPartitions, add, verify};
use super::background_schedule::Deadlines;
use super::config::TransactionConfig;
use super::end_txn::{EndTransaction, end};
use super::init_producer_id::{Initialize, initialize};
use super::pending_markers::{EndedTransaction, PendingMarkers};
use super::record;
use super::replies::{TransactionReply, TransactionStep};
use super::transaction::{
    Decision, Producer, Transaction, TransactionInfo, TransactionStatus, TransactionVersion,
};
use crate::current_time::Now;
use crate::record::CoordinatorRecord;
use crate::request::STRING_LENGTH_MAX;
use crate::shard_output::{ReplyToken, coordinator_error};
use crate::state_machine::CoordinatorMachine;
use keld_types::{
    ErrorCode, Offset, ProducerEpoch, ProducerId, TopicId, TopicName, TopicPartition,
    TransactionalId,
};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;
use tracing::warn;

/// The transactional IDs of one partition of `__transaction_state`.
///
/// ```text
/// loading --finish_loading--> serving --give_up--> (drop it)
/// ```
///
/// Invariants:
/// - A transactional ID's state is its newest record, apart from `last_epoch`.
/// - Markers are requested only after the transaction's prepare state is committed.
/// - After a step with records, the next call is `appended` or `append_failed`.
#[derive(Debug)]
pub struct TransactionShard {
    pub(super) config: TransactionConfig,
    pub(super) transactions: BTreeMap<TransactionalId, Transaction>,
    /// The ongoing transactions that can time out.
    pub(super) ongoing: BTreeSet<TransactionalId>,
    pub(super) deadlines: Deadlines,
    is_loading: bool,
    /// The offset of the last `__transaction_state` record that was replayed while the coordinator
    /// loaded its state.
    loaded: Option<Offset>,
    pub(super) writing: PendingWrite,
    replies: Vec<(ReplyToken, TransactionReply)>,
    appending: Option<PendingWrite>,
    /// The appends to `__transaction_state` that the high watermark has not passed yet, in log
    /// order.
    uncommitted: VecDeque<Uncommitted>,
    pending_markers: PendingMarkers,
    /// The reply token of the broker's pending `fetch_pending_markers` call, which is answered once
    /// there are transaction markers to write.
    marker_request: Option<ReplyToken>,
    /// A spare producer ID, for aborting a timed-out transaction whose epochs are exhausted.
    pub(super) spare_producer_id: Option<ProducerId>,
    skipped_records: u64,
    /// See [`CoordinatorMachine::delay_expiry`].
    pub(super) expiry_delay_ms: i64,
}

/// The records that the transaction coordinator has produced but not yet appended, and the replies
/// that wait for those records to be committed.
#[derive(Debug, Default)]
pub(super) struct PendingWrite {
    records: Vec<CoordinatorRecord>,
    /// The previous producer epoch (`last_epoch`) of each transactional ID that has a record in
    /// this append. It is kept here because the log records do not store it.
    last_epochs: Vec<(TransactionalId, ProducerEpoch)>,
    held: Vec<(ReplyToken, TransactionReply)>,
}

impl PendingWrite {
    /// The total size in bytes of the log records that are waiting to be appended.
    pub(super) fn length(&self) -> usize {
        self.records.iter().map(CoordinatorRecord::length).sum()
    }
}

#[derive(Debug)]
struct Uncommitted {
    last_offset: Offset,
    held: Vec<(ReplyToken, TransactionReply)>,
    /// The transactional IDs whose `PrepareCommit` or `PrepareAbort` state is in this append. Their
    /// markers can be written once it is committed.
    ended: Vec<TransactionalId>,
}

impl CoordinatorMachine for TransactionShard {
    type Reply = TransactionReply;

    fn replay(&mut self, record: &CoordinatorRecord, offset: Offset, _: Option<ProducerId>) {
        self.loaded = Some(offset);
        self.apply(record, offset);
    }

    /// Does nothing, because `__transaction_state` has no transactional records.
    fn replay_marker(&mut self, _: ProducerId, _: bool) {}

    /// Ends the replay of the log. Transactions that were in `PrepareCommit` or `PrepareAbort` at
    /// failover resume once the replayed records are committed.
    fn finish_loading(&mut self, now: Now) -> TransactionStep {
        self.is_loading = false;
        if let Some(last_offset) = self.loaded.take() {
            let ended = self.transactions.iter().filter(|(_, it)| it.status.is_ending());
            let ended = ended.map(|(id, _)| id.clone()).collect();
            self.uncommitted.push_back(Uncommitted { last_offset, held: Vec::new(), ended });
        }
        self.deadlines.begin(&self.config, now);
        TransactionStep::default()
    }

    fn skipped_records(&self) -> u64 {
        self.skipped_records
    }

    fn next_deadline(&self) -> Option<Duration> {
        self.deadlines.earliest(!self.ongoing.is_empty(), !self.transactions.is_empty())
    }

    fn delay_expiry(&mut self, delay_ms: i64) {
        self.expiry_delay_ms = delay_ms;
    }

    fn fire(&mut self, now: Now) -> Option<TransactionStep> {
        self.sweep(now)
    }

    fn appended(&mut self, base_offset: Offset, _: Now) -> TransactionStep {
        let Some(PendingWrite { records, last_epochs, held }) = self.appending.take() else {
            return TransactionStep::default();
        };
        let mut last_offset = base_offset;
        let mut offset = base_offset;
        for record in &records {
            self.apply(record, offset);
            last_offset = offset;
            offset = offset.next();
        }
        let mut ended = Vec::new();
        for (id, last_epoch) in last_epochs {
            let Some(transaction) = self.transactions.get_mut(&id) else { continue };
            transaction.last_epoch = last_epoch;
            if transaction.status.is_ending() {
                ended.push(id);
            }
        }
        self.uncommitted.push_back(Uncommitted { last_offset, held, ended });
        TransactionStep::default()
    }

    fn append_failed(&mut self, error: ErrorCode, now: Now) -> TransactionStep {
        let Some(PendingWrite { held, .. }) = self.appending.take() else {
            return TransactionStep::default();
        };
        let error = coordinator_error(error);
        self.replies.extend(held.into_iter().map(|(it, _)| (it, TransactionReply::Error(error))));
        // Back off background work, so that it does not spin while appends fail.
        self.deadlines.postpone(&self.config, now);
        self.step()
    }

    fn committed(&mut self, high_watermark: Offset, _: Now) -> TransactionStep {
        while let Some(first) = self.uncommitted.front() {
            if first.last_offset >= high_watermark {
                break;
            }
            let Some(Uncommitted { held, ended, .. }) = self.uncommitted.pop_front() else { break };
            self.replies.extend(held);
            for id in ended {
                let Some(transaction) = self.transactions.get(&id) else { continue };
                if transaction.status.is_ending() {
                    self.pending_markers.ended.push(EndedTransaction {
                        transactional_id: id,
                        producer: transaction.producer,
                        committed: transaction.status == TransactionStatus::PrepareCommit,
                        version: transaction.version,
                        partitions: transaction.partitions.iter().cloned().collect(),
                    });
                }
            }
        }
        self.step()
    }

    fn has_uncommitted(&self) -> bool {
        !self.uncommitted.is_empty()
    }

    /// Does nothing, because the task that writes transaction markers skips deleted topics.
    fn topics_deleted(&mut self, _: Vec<(TopicName, TopicId)>, _: Now) -> TransactionStep {
        TransactionStep::default()
    }

    fn give_up(&mut self, _: Now) -> TransactionStep {
        let appending = self.appending.take().map(|it| it.held);
        let waiting = std::mem::take(&mut self.uncommitted).into_iter().map(|it| it.held);
        let tokens = waiting.chain(appending).flatten().map(|(token, _)| token);
        let refused = TransactionReply::Error(ErrorCode::NOT_COORDINATOR);
        let replies = tokens.chain(self.marker_request.take()).map(|it| (it, refused.clone()));
        TransactionStep { records: Vec::new(), replies: replies.collect() }
    }
}

impl TransactionShard {
    /// Creates an empty transaction coordinator state for one `__transaction_state` partition,
    /// ready to replay that partition's log.
    pub fn new(config: TransactionConfig) -> Self {
        Self {
            config,
            transactions: BTreeMap::new(),
            ongoing: BTreeSet::new(),
            deadlines: Deadlines::default(),
            is_loading: true,
            loaded: None,
            writing: PendingWrite::default(),
            replies: Vec::new(),
            appending: None,
            uncommitted: VecDeque::new(),
            pending_markers: PendingMarkers::default(),
            marker_request: None,
            spare_producer_id: None,
            skipped_records: 0,
            expiry_delay_ms: 0,
        }
    }

    /// Updates the cluster's `transaction.version` level.
    pub fn set_level(&mut self, level: i16) {
        self.config.level = level;
    }

    /// Handles InitProducerId. `fresh` is an unused producer ID, which the caller supplies when it
    /// retries after a `NeedsProducerId` reply.
    pub fn initialize(
        &mut self,
        request: Initialize,
        fresh: Option<ProducerId>,
        token: ReplyToken,
        now: Now,
    ) -> TransactionStep {
        if let Some(refused) = self.reject_invalid_id(&request.transactional_id, token) {
            return refused;
        }
        let current = self.transactions.get(&request.transactional_id);
        let decision = initialize(current, request, self.version(), fresh, now.wall_ms);
        self.carry_out(decision, token)
    }

    /// Adds partitions to a producer's transaction.
    pub fn add_partitions(
        &mut self,
        request: AddPartitions,
        token: ReplyToken,
        now: Now,
    ) -> TransactionStep {
        if let Some(refused) = self.reject_invalid_id(&request.transactional_id, token) {
            return refused;
        }
        let is_too_long = |it: &TopicPartition| it.topic.as_str().len() > TopicName::LENGTH_MAX;
        let decision = if request.partitions.iter().any(is_too_long) {
            Decision::Answer(TransactionReply::Error(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION))
        } else {
            add(self.transactions.get(&request.transactional_id), request, now.wall_ms)
        };
        self.carry_out(decision, token)
    }

    /// Verifies which of `partitions` are in a producer's transaction.
    pub fn verify_partitions(
        &mut self,
        id: &TransactionalId,
        producer: Producer,
        partitions: Vec<TopicPartition>,
        token: ReplyToken,
    ) -> TransactionStep {
        if let Some(refused) = self.reject_invalid_id(id, token) {
            return refused;
        }
        let verdict = verify(self.transactions.get(id), producer, partitions);
        self.carry_out(Decision::Answer(verdict), token)
    }

    /// Handles EndTxn. `fresh` is an unused producer ID, which the caller supplies after a
    /// `NeedsProducerId` reply, as for [`Self::initialize`].
    pub fn end(
        &mut self,
        request: EndTransaction,
        fresh: Option<ProducerId>,
        token: ReplyToken,
        now: Now,
    ) -> TransactionStep {
        if let Some(refused) = self.reject_invalid_id(&request.transactional_id, token) {
            return refused;
        }
        let current = self.transactions.get(&request.transactional_id);
        let decision = end(current, &request, fresh, now.wall_ms);
        self.carry_out(decision, token)
    }

    /// Asks the coordinator for transaction markers that the broker must write. Like a long poll,
    /// the reply for `token` is held until there is work to do.
    pub fn fetch_pending_markers(&mut self, token: ReplyToken) -> TransactionStep {
        if let Some(before) = self.marker_request.replace(token) {
            self.replies
                .push((before, TransactionReply::PendingMarkers(PendingMarkers::default())));
        }
        self.step()
    }

    /// Reports that all markers of a transaction are written, which completes it.
    pub fn markers_written(
        &mut self,
        id: &TransactionalId,
        producer: Producer,
        token: ReplyToken,
        now: Now,
    ) -> TransactionStep {
        let ending = self.transactions.get(id);
        let ending = ending.filter(|it| it.status.is_ending() && it.producer == producer);
        let decision = match ending {
            Some(current) => {
                let next = Box::new(current.complete(now.wall_ms));
                Decision::Write(id.clone(), next, TransactionReply::Done)
            }
            None => Decision::Answer(TransactionReply::Done),
        };
        self.carry_out(decision, token)
    }

    /// Supplies an unused producer ID for aborting a timed-out transaction.
    pub fn take_producer_id(
        &mut self,
        id: ProducerId,
        token: ReplyToken,
        now: Now,
    ) -> TransactionStep {
        self.spare_producer_id = Some(id);
        self.deadlines.check_timeouts_at(now.monotonic);
        self.carry_out(Decision::Answer(TransactionReply::Done), token)
    }

    /// The current state of a transactional ID.
    pub fn describe(&self, id: &str) -> Option<TransactionInfo> {
        self.transactions.get(id).map(Transaction::info)
    }

    /// All transactional IDs with their states.
    pub fn list(&self) -> impl Iterator<Item = (&TransactionalId, TransactionInfo)> {
        self.transactions.iter().map(|(id, it)| (id, it.info()))
    }

    pub(super) fn version(&self) -> TransactionVersion {
        TransactionVersion::of_level(self.config.level)
    }

    pub(super) fn assert_may_act(&self) {
        assert!(self.appending.is_none(), "a step's records have not been appended yet");
        assert!(!self.is_loading, "the shard is still loading");
    }

    /// Rejects a transactional ID that is empty or too long for a record.
    fn reject_invalid_id(
        &mut self,
        id: &TransactionalId,
        token: ReplyToken,
    ) -> Option<TransactionStep> {
        let is_good = (1..=STRING_LENGTH_MAX).contains(&id.as_str().len());
        let refused = Decision::Answer(TransactionReply::Error(ErrorCode::INVALID_REQUEST));
        (!is_good).then(|| self.carry_out(refused, token))
    }

    fn carry_out(&mut self, decision: Decision, token: ReplyToken) -> TransactionStep {
        self.assert_may_act();
        match decision {
            Decision::Write(id, next, reply) => {
                self.write(&id, &next);
                self.writing.held.push((token, reply));
            }
            Decision::Answer(reply) => match self.uncommitted.back_mut() {
                Some(earlier) if reply != TransactionReply::NeedsProducerId => {
                    earlier.held.push((token, reply));
                }
                _nothing_to_wait_for => self.replies.push((token, reply)),
            },
        }
        self.step()
    }

    pub(super) fn write(&mut self, id: &TransactionalId, next: &Transaction) {
        self.writing.records.push(record::transaction(id, next, self.config.level));
        self.writing.last_epochs.push((id.clone(), next.last_epoch));
    }

    pub(super) fn forget(&mut self, id: &TransactionalId) {
        self.writing.records.push(record::tombstone(id));
    }

    pub(super) fn ask_for_producer_id(&mut self) {
        self.pending_markers.needs_producer_id = true;
    }

    /// Returns the log records to append and the replies to send that the current call to the
    /// transaction coordinator has collected, and empties those buffers.
    pub(super) fn step(&mut self) -> TransactionStep {
        if !self.pending_markers.is_empty()
            && let Some(marker_request) = self.marker_request.take()
        {
            let pending_markers = std::mem::take(&mut self.pending_markers);
            self.replies.push((marker_request, TransactionReply::PendingMarkers(pending_markers)));
        }
        let writing = std::mem::take(&mut self.writing);
        let records = writing.records.clone();
        if !records.is_empty() {
            self.appending = Some(writing);
        }
        TransactionStep { records, replies: std::mem::take(&mut self.replies) }
    }

    fn apply(&mut self, record: &CoordinatorRecord, offset: Offset) {
        match record::parse(record) {
            Ok((id, Some(transaction))) => {
                if transaction.can_time_out() {
                    self.ongoing.insert(id.clone());
                } else {
                    self.ongoing.remove(&id);
                }
                self.transactions.insert(id, transaction);
            }
            Ok((id, None)) => {
                self.ongoing.remove(&id);
                self.transactions.remove(&id);
            }
            Err(reason) => {
                self.skipped_records += 1;
                // A newer release's log may have many of these, so log only the first.
                if self.skipped_records == 1 {
                    let offset = offset.get();
                    warn!(offset, reason, "skipping an unrecognized transaction record");
                }
            }
        }
    }
}
