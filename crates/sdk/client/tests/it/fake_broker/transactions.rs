//! The fake broker's transaction coordinator, which supports one transactional ID.

use super::{FakeBroker, Fault, Log, State};
use keld_record::{BatchBuilder, BatchHeader, BatchProducer, Compression, EndTxnMarker};
use keld_types::{ErrorCode, ProducerEpoch, ProducerId};
use keld_wire::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnTopicResult,
};
use keld_wire::messages::txn_offset_commit_response::{
    TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use keld_wire::messages::{
    AddOffsetsToTxnResponse, AddPartitionsToTxnRequest, AddPartitionsToTxnResponse, EndTxnRequest,
    EndTxnResponse, InitProducerIdRequest, InitProducerIdResponse, TxnOffsetCommitRequest,
    TxnOffsetCommitResponse,
};
use keld_wire::{Request, Response};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The producer ID that the fake transaction coordinator gives to every producer.
const PRODUCER: i64 = 7;

#[derive(Debug)]
pub(crate) struct Transactions {
    /// The `transaction.version` level of the fake broker.
    pub(crate) level: i16,
    /// Faults to inject into the next coordinator requests.
    pub(crate) faults: VecDeque<Fault>,
    epoch: i16,
    /// The producer's previous epoch. The fake coordinator still accepts it, so that a request can
    /// be retried after a lost response.
    epoch_before: i16,
    open: BTreeSet<(String, i32)>,
    offsets: BTreeMap<(String, i32), i64>,
    /// `Some(true)` if the last transaction was committed, and `Some(false)` if it was aborted.
    ended: Option<bool>,
}

impl Default for Transactions {
    fn default() -> Self {
        Self {
            level: 0,
            faults: VecDeque::new(),
            epoch: -1,
            epoch_before: -1,
            open: BTreeSet::new(),
            offsets: BTreeMap::new(),
            ended: None,
        }
    }
}

impl Transactions {
    fn check(&self, producer: i64, epoch: i16) -> ErrorCode {
        if (producer, epoch) == (PRODUCER, self.epoch) {
            ErrorCode::NONE
        } else {
            ErrorCode::PRODUCER_FENCED
        }
    }

    /// Checks whether the fake broker may append a transactional batch, as a partition leader does.
    pub(super) fn admit(
        &mut self,
        place: (String, i32),
        header: &BatchHeader,
    ) -> Result<(), ErrorCode> {
        assert!(header.is_transactional(), "a plain batch of a transactional producer");
        if header.producer_epoch.get() != self.epoch {
            return Err(ErrorCode::INVALID_PRODUCER_EPOCH);
        }
        if self.level >= 2 {
            self.open.insert(place);
        } else if !self.open.contains(&place) {
            return Err(ErrorCode::INVALID_TXN_STATE);
        }
        Ok(())
    }
}

impl State {
    /// Ends the fake broker's open transaction by writing a commit or abort marker to each of its
    /// partitions.
    fn end_transaction(&mut self, committed: bool) {
        let transactions = &mut self.transactions;
        for place in std::mem::take(&mut transactions.open) {
            let marker = EndTxnMarker { committed, coordinator_epoch: 0 };
            let producer = BatchProducer {
                id: ProducerId::new(PRODUCER),
                epoch: ProducerEpoch::new(transactions.epoch),
                base_sequence: -1,
            };
            let builder = BatchBuilder::new(Compression::None).producer(producer);
            let mut builder = builder.transactional(true).control(true);
            builder.append_control(1, &marker.to_control_record()).expect("fits");
            self.logs.entry(place).or_default().append(&builder.finish_batch().expect("a batch"));
        }
        let offsets = std::mem::take(&mut transactions.offsets);
        if committed {
            self.committed.extend(offsets);
        }
        transactions.ended = Some(committed);
    }

    fn introduce(&mut self, request: &InitProducerIdRequest) -> InitProducerIdResponse {
        let transactions = &self.transactions;
        let asks_again = request.producer_epoch == transactions.epoch_before;
        let is_known = [-1, transactions.epoch].contains(&request.producer_epoch) || asks_again;
        if !is_known {
            let error_code = ErrorCode::PRODUCER_FENCED;
            return InitProducerIdResponse { error_code, ..InitProducerIdResponse::default() };
        }
        if request.producer_epoch == -1 || !asks_again {
            self.end_transaction(false);
            self.transactions.epoch_before = request.producer_epoch;
            self.transactions.epoch += 1;
        }
        InitProducerIdResponse {
            producer_id: PRODUCER,
            producer_epoch: self.transactions.epoch,
            ..InitProducerIdResponse::default()
        }
    }

    fn end(&mut self, request: &EndTxnRequest) -> EndTxnResponse {
        let is_new = self.transactions.level >= 2;
        let asks_again = is_new
            && request.producer_epoch == self.transactions.epoch_before
            && self.transactions.ended == Some(request.committed)
            && self.transactions.open.is_empty();
        let mut error_code = ErrorCode::NONE;
        if !asks_again {
            error_code = self.transactions.check(request.producer_id, request.producer_epoch);
            if error_code.is_none() {
                self.end_transaction(request.committed);
                if is_new {
                    self.transactions.epoch_before = self.transactions.epoch;
                    self.transactions.epoch += 1;
                }
            }
        }
        let (producer_id, producer_epoch) =
            if is_new { (PRODUCER, self.transactions.epoch) } else { (-1, -1) };
        EndTxnResponse { error_code, producer_id, producer_epoch, ..EndTxnResponse::default() }
    }

    fn add_partitions(
        &mut self,
        request: &AddPartitionsToTxnRequest,
    ) -> AddPartitionsToTxnResponse {
        assert!(self.transactions.level < 2, "partitions are announced to an old coordinator only");
        let (producer, epoch) =
            (request.v3_and_below_producer_id, request.v3_and_below_producer_epoch);
        let partition_error_code = self.transactions.check(producer, epoch);
        let mut results = Vec::new();
        for topic in &request.v3_and_below_topics {
            let mut results_by_partition = Vec::new();
            for index in &topic.partitions {
                if partition_error_code.is_none() {
                    self.transactions.open.insert((topic.name.to_string(), *index));
                }
                results_by_partition.push(AddPartitionsToTxnPartitionResult {
                    partition_index: *index,
                    partition_error_code,
                    ..AddPartitionsToTxnPartitionResult::default()
                });
            }
            results.push(AddPartitionsToTxnTopicResult {
                name: topic.name.clone(),
                results_by_partition,
                ..AddPartitionsToTxnTopicResult::default()
            });
        }
        AddPartitionsToTxnResponse {
            results_by_topic_v3_and_below: results,
            ..AddPartitionsToTxnResponse::default()
        }
    }

    fn commit_offsets(&mut self, request: &TxnOffsetCommitRequest) -> TxnOffsetCommitResponse {
        let error_code = self.transactions.check(request.producer_id, request.producer_epoch);
        let mut topics = Vec::new();
        for topic in &request.topics {
            let mut partitions = Vec::new();
            for partition in &topic.partitions {
                if error_code.is_none() {
                    let place = (topic.name.to_string(), partition.partition_index);
                    self.transactions.offsets.insert(place, partition.committed_offset);
                }
                partitions.push(TxnOffsetCommitResponsePartition {
                    partition_index: partition.partition_index,
                    error_code,
                    ..TxnOffsetCommitResponsePartition::default()
                });
            }
            topics.push(TxnOffsetCommitResponseTopic {
                name: topic.name.clone(),
                partitions,
                ..TxnOffsetCommitResponseTopic::default()
            });
        }
        TxnOffsetCommitResponse { topics, ..TxnOffsetCommitResponse::default() }
    }
}

impl FakeBroker {
    /// Handles a transaction request. Returns `None` for other requests.
    pub(super) fn coordinate(&self, request: &Request, fault: Option<Fault>) -> Option<Response> {
        let mut state = self.state();
        let refusal = match fault {
            Some(Fault::Refuse(code)) => Some(code),
            _ => None,
        };
        Some(match request {
            Request::InitProducerId(request) if request.transactional_id.is_some() => {
                let refuse = |error_code| InitProducerIdResponse {
                    error_code,
                    ..InitProducerIdResponse::default()
                };
                refusal.map_or_else(|| state.introduce(request), refuse).into()
            }
            Request::EndTxn(request) => {
                let refuse =
                    |error_code| EndTxnResponse { error_code, ..EndTxnResponse::default() };
                refusal.map_or_else(|| state.end(request), refuse).into()
            }
            Request::AddPartitionsToTxn(request) => {
                let mut response = match refusal {
                    None => state.add_partitions(request),
                    Some(_) => AddPartitionsToTxnResponse::default(),
                };
                if let Some(partition_error_code) = refusal {
                    let partition = AddPartitionsToTxnPartitionResult {
                        partition_error_code,
                        ..AddPartitionsToTxnPartitionResult::default()
                    };
                    response.results_by_topic_v3_and_below = vec![AddPartitionsToTxnTopicResult {
                        results_by_partition: vec![partition],
                        ..AddPartitionsToTxnTopicResult::default()
                    }];
                }
                response.into()
            }
            Request::AddOffsetsToTxn(request) => {
                let check =
                    || state.transactions.check(request.producer_id, request.producer_epoch);
                let error_code = refusal.unwrap_or_else(check);
                AddOffsetsToTxnResponse { error_code, ..AddOffsetsToTxnResponse::default() }.into()
            }
            Request::TxnOffsetCommit(request) => state.commit_offsets(request).into(),
            _ => return None,
        })
    }
}

impl Log {
    /// The values that a `read_committed` consumer sees.
    pub(crate) fn committed_values(&self) -> Vec<String> {
        let mut open = Vec::new();
        let mut committed = Vec::new();
        for batch in &self.batches {
            let records = batch.records().expect("readable").map(|one| one.expect("readable"));
            if batch.header().is_control() {
                let record = records.into_iter().next().expect("a marker");
                let control = keld_record::ControlRecord::from_record(&record).expect("a marker");
                let marker = EndTxnMarker::from_control_record(&control).expect("readable");
                let ended = std::mem::take(&mut open);
                if marker.expect("a marker").committed {
                    committed.extend(ended);
                }
                continue;
            }
            open.extend(records.map(|record| {
                String::from_utf8(record.value.expect("a value").to_vec()).expect("text")
            }));
        }
        committed
    }
}
