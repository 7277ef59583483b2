//! Tests of both transaction protocol versions against a whole node.

use super::data_path::{fetch, partition};
use super::simulation::disk_and_clock::Machine;
use super::support::{Client, World, formatted};
use keld_env::sim::WALL_START_MS;
use keld_record::{BatchBuilder, BatchProducer, Compression, ControlRecord, EndTxnMarker, batches};
use keld_types::{ErrorCode, ProducerEpoch, ProducerId};
use keld_wire::Rpc;
use keld_wire::messages as wire;
use keld_wire::messages::fetch_response::PartitionData;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

/// The Produce version used by transactional producers that add their partitions explicitly, with
/// AddPartitionsToTxn.
pub(super) const ANNOUNCED: i16 = 11;
/// The Produce version with which a write implicitly adds its partition to the transaction.
pub(super) const JOINING: i16 = 12;

/// A transactional producer as initialized by the coordinator.
#[derive(Clone, Debug)]
pub(super) struct Producer {
    pub(super) name: String,
    pub(super) id: i64,
    pub(super) epoch: i16,
}

impl Producer {
    /// Builds a transactional Produce request with one record for partition `index` of topic `t`.
    pub(super) fn write(&self, index: i32, sequence: i32, value: &str) -> wire::ProduceRequest {
        use wire::produce_request as request;
        let producer = BatchProducer {
            id: ProducerId::new(self.id),
            epoch: ProducerEpoch::new(self.epoch),
            base_sequence: sequence,
        };
        let builder = BatchBuilder::new(Compression::None).producer(producer);
        let mut builder = builder.transactional(true);
        builder.append(WALL_START_MS, None, Some(value.as_bytes()), &[]).unwrap();
        let partition = request::PartitionProduceData {
            index,
            records: Some(builder.finish().unwrap().into()),
            ..Default::default()
        };
        let topic = request::TopicProduceData {
            name: "t".into(),
            partition_data: vec![partition],
            ..Default::default()
        };
        wire::ProduceRequest {
            transactional_id: Some(self.name.as_str().into()),
            acks: -1,
            timeout_ms: 30_000,
            topic_data: vec![topic],
            ..Default::default()
        }
    }

    pub(super) fn end(&self, committed: bool) -> wire::EndTxnRequest {
        wire::EndTxnRequest {
            transactional_id: self.name.as_str().into(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            committed,
            ..Default::default()
        }
    }

    /// Applies the producer id and epoch from an EndTxn response.
    pub(super) fn take(&mut self, answer: &wire::EndTxnResponse) {
        assert_eq!(answer.error_code, ErrorCode::NONE);
        (self.id, self.epoch) = (answer.producer_id, answer.producer_epoch);
    }

    fn announce(&self, index: i32) -> wire::AddPartitionsToTxnRequest {
        wire::AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: self.name.as_str().into(),
            v3_and_below_producer_id: self.id,
            v3_and_below_producer_epoch: self.epoch,
            v3_and_below_topics: vec![
                wire::add_partitions_to_txn_request::AddPartitionsToTxnTopic {
                    name: "t".into(),
                    partitions: vec![index],
                    ..Default::default()
                },
            ],
            ..Default::default()
        }
    }

    fn offset(&self, offset: i64) -> wire::TxnOffsetCommitRequest {
        use wire::txn_offset_commit_request as request;
        let partition = request::TxnOffsetCommitRequestPartition {
            committed_offset: offset,
            ..Default::default()
        };
        let topic = request::TxnOffsetCommitRequestTopic {
            name: "t".into(),
            partitions: vec![partition],
            ..Default::default()
        };
        wire::TxnOffsetCommitRequest {
            transactional_id: self.name.as_str().into(),
            group_id: "g".into(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            topics: vec![topic],
            ..Default::default()
        }
    }
}

pub(super) fn initialize(name: &str, timeout_ms: i32) -> wire::InitProducerIdRequest {
    wire::InitProducerIdRequest {
        transactional_id: Some(name.into()),
        transaction_timeout_ms: timeout_ms,
        ..Default::default()
    }
}

pub(super) fn find(key_type: i8, key: &str) -> wire::FindCoordinatorRequest {
    wire::FindCoordinatorRequest {
        key_type,
        coordinator_keys: vec![key.into()],
        ..Default::default()
    }
}

pub(super) fn describe(name: &str) -> wire::DescribeTransactionsRequest {
    wire::DescribeTransactionsRequest { transactional_ids: vec![name.into()], ..Default::default() }
}

/// A partition as a `read_committed` consumer sees it.
#[derive(PartialEq, Debug)]
pub(super) struct Seen {
    pub(super) values: Vec<String>,
    pub(super) last_stable: i64,
}

pub(super) fn read_committed(index: i32) -> wire::FetchRequest {
    wire::FetchRequest {
        isolation_level: 1,
        max_wait_ms: 0,
        ..fetch("t", vec![partition(index, 0)])
    }
}

/// Decodes a fetched partition as a `read_committed` consumer does, dropping the records of aborted
/// transactions.
pub(super) fn seen(data: &PartitionData) -> Seen {
    assert_eq!(data.error_code, ErrorCode::NONE);
    let mut values = Vec::new();
    let mut aborting = BTreeSet::new();
    let aborted = data.aborted_transactions.clone().expect("a list, maybe an empty one");
    for batch in batches(data.records.as_ref().unwrap().to_bytes().unwrap()) {
        let batch = batch.unwrap();
        let header = *batch.header();
        let producer = header.producer_id.get();
        let began = |it: &&wire::fetch_response::AbortedTransaction| {
            it.producer_id == producer && it.first_offset == header.base_offset.get()
        };
        aborting.extend(aborted.iter().filter(began).map(|it| it.producer_id));
        for record in batch.records().unwrap() {
            let record = record.unwrap();
            if header.is_control() {
                let control = ControlRecord::from_record(&record).unwrap();
                assert!(EndTxnMarker::from_control_record(&control).unwrap().is_some());
                aborting.remove(&producer);
            } else if !aborting.contains(&producer) {
                values.push(String::from_utf8(record.value.unwrap().to_vec()).unwrap());
            }
        }
    }
    Seen { values, last_stable: data.last_stable_offset }
}

/// A test node with topic `t` that is the coordinator of every group and transactional id.
struct Served {
    world: World,
}

impl Served {
    fn new() -> Self {
        let options = [("offsets.topic.num.partitions", "2")];
        let world = World::new(&options);
        world.create("t", 2, &[]);
        Self { world }
    }

    fn ask<R: Rpc + Send + Sync + 'static>(&self, request: R, version: i16) -> R::Response
    where
        R::Response: Send + 'static,
    {
        self.world.talk(move |env| async move {
            Client::connect(&env).await.call(request, version).await
        })
    }

    /// Initializes a transactional producer, retrying until its coordinator is available.
    fn producer(&self, name: &str, timeout_ms: i32) -> Producer {
        for _ in 0..1_000 {
            self.ask(find(1, name), 6);
            let answer = self.ask(initialize(name, timeout_ms), 5);
            if answer.error_code == ErrorCode::NONE {
                let (id, epoch) = (answer.producer_id, answer.producer_epoch);
                return Producer { name: name.to_owned(), id, epoch };
            }
            assert!(answer.error_code.is_retriable(), "{:?}", answer.error_code);
        }
        panic!("no coordinator");
    }

    fn write(&self, producer: &Producer, sequence: i32, value: &str, version: i16) -> ErrorCode {
        let answer = self.ask(producer.write(0, sequence, value), version);
        answer.responses[0].partition_responses[0].error_code
    }

    fn state(&self, name: &str) -> String {
        let answer = self.ask(describe(name), 0);
        assert_eq!(answer.transaction_states[0].error_code, ErrorCode::NONE);
        answer.transaction_states[0].transaction_state.to_string()
    }

    /// Waits until the transaction of the transactional id `name` is complete, and returns its
    /// final state.
    fn ended(&self, name: &str) -> String {
        for _ in 0..1_000 {
            let state = self.state(name);
            if state.starts_with("Complete") {
                return state;
            }
        }
        panic!("{name} does not end");
    }

    fn seen(&self) -> Seen {
        let answer = self.ask(read_committed(0), 12);
        seen(&answer.responses[0].partitions[0])
    }

    /// Queries the test partition's last stable offset with ListOffsets.
    fn end_offset(&self) -> i64 {
        use wire::list_offsets_request as request;
        let partition = request::ListOffsetsPartition { timestamp: -1, ..Default::default() };
        let topic = request::ListOffsetsTopic {
            name: "t".into(),
            partitions: vec![partition],
            ..Default::default()
        };
        let request = wire::ListOffsetsRequest {
            replica_id: -1,
            isolation_level: 1,
            topics: vec![topic],
            ..Default::default()
        };
        self.ask(request, 7).topics[0].partitions[0].offset
    }

    /// The committed offset of group `g`.
    fn offset(&self, require_stable: bool) -> (ErrorCode, i64) {
        use wire::offset_fetch_request as request;
        let topic = request::OffsetFetchRequestTopics {
            name: "t".into(),
            partition_indexes: vec![0],
            ..Default::default()
        };
        let group = request::OffsetFetchRequestGroup {
            group_id: "g".into(),
            topics: Some(vec![topic]),
            ..Default::default()
        };
        let request =
            wire::OffsetFetchRequest { groups: vec![group], require_stable, ..Default::default() };
        let answer = self.ask(request, 9);
        let partition = &answer.groups[0].topics[0].partitions[0];
        (partition.error_code, partition.committed_offset)
    }
}

fn values(values: &[&str], last_stable: i64) -> Seen {
    Seen { values: values.iter().map(|value| (*value).to_owned()).collect(), last_stable }
}

#[test]
fn read_committed_consumers_see_a_transaction_atomically() {
    let node = Served::new();
    let mut producer = node.producer("p", 60_000);
    assert_eq!(node.write(&producer, 0, "one", JOINING), ErrorCode::NONE);
    assert_eq!(node.write(&producer, 1, "two", JOINING), ErrorCode::NONE);
    assert_eq!((node.seen(), node.end_offset()), (values(&[], 0), 0));
    assert_eq!(node.state("p"), "Ongoing");
    let before = producer.clone();
    producer.take(&node.ask(producer.end(true), 5));
    assert_eq!((producer.id, producer.epoch), (before.id, before.epoch + 1));
    assert_eq!(node.ended("p"), "CompleteCommit");
    assert_eq!((node.seen(), node.end_offset()), (values(&["one", "two"], 3), 3));
    // A retried EndTxn gets the same response, and a late record is rejected.
    producer.take(&node.ask(before.end(true), 5));
    assert_eq!(node.write(&before, 2, "late", JOINING), ErrorCode::INVALID_PRODUCER_EPOCH);

    assert_eq!(node.write(&producer, 0, "three", JOINING), ErrorCode::NONE);
    producer.take(&node.ask(producer.end(false), 5));
    assert_eq!(node.ended("p"), "CompleteAbort");
    assert_eq!(node.write(&producer, 0, "four", JOINING), ErrorCode::NONE);
    producer.take(&node.ask(producer.end(true), 5));
    assert_eq!(node.ended("p"), "CompleteCommit");
    assert_eq!(node.seen(), values(&["one", "two", "four"], 7));
}

#[test]
fn older_producers_must_send_add_partitions_to_txn_before_producing() {
    let node = Served::new();
    let producer = node.producer("p", 60_000);
    assert_eq!(node.write(&producer, 0, "one", 10), ErrorCode::INVALID_TXN_STATE);
    assert_eq!(node.write(&producer, 0, "one", ANNOUNCED), ErrorCode::TRANSACTION_ABORTABLE);
    for version in 0..=3 {
        let answer = node.ask(producer.announce(0), version);
        let topic = &answer.results_by_topic_v3_and_below[0];
        assert_eq!(topic.results_by_partition[0].partition_error_code, ErrorCode::NONE);
        let sequence = i32::from(version);
        assert_eq!(node.write(&producer, sequence, "one", ANNOUNCED), ErrorCode::NONE);
        assert_eq!(node.ask(producer.end(version % 2 == 0), version).error_code, ErrorCode::NONE);
        // The producer keeps its epoch, and need not wait until the markers are written.
    }
    assert_eq!(node.ended("p"), "CompleteAbort");
    assert_eq!(node.seen(), values(&["one", "one"], 8));
    let missing = node.ask(producer.announce(7), 3);
    let topic = &missing.results_by_topic_v3_and_below[0];
    let code = topic.results_by_partition[0].partition_error_code;
    assert_eq!(code, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION);
}

#[test]
fn a_new_producer_with_the_same_transactional_id_fences_the_old_one() {
    let node = Served::new();
    let old = node.producer("p", 60_000);
    assert_eq!(node.write(&old, 0, "old", JOINING), ErrorCode::NONE);
    let new = node.producer("p", 60_000);
    assert_eq!(new.id, old.id);
    assert!(new.epoch > old.epoch);
    assert_eq!(node.seen(), values(&[], 2));
    assert_eq!(node.write(&old, 1, "old", JOINING), ErrorCode::INVALID_PRODUCER_EPOCH);
    assert_eq!(node.ask(old.end(true), 5).error_code, ErrorCode::PRODUCER_FENCED);
    assert_eq!(node.ask(old.end(true), 1).error_code, ErrorCode::INVALID_PRODUCER_EPOCH);
    assert_eq!(node.write(&new, 0, "new", JOINING), ErrorCode::NONE);
    assert_eq!(node.ask(new.end(true), 5).error_code, ErrorCode::NONE);
    assert_eq!(node.ended("p"), "CompleteCommit");
    assert_eq!(node.seen(), values(&["new"], 4));
}

#[test]
fn a_transaction_that_takes_too_long_is_aborted() {
    let node = Served::new();
    let producer = node.producer("p", 5_000);
    assert_eq!(node.write(&producer, 0, "slow", JOINING), ErrorCode::NONE);
    node.world.run_for(Duration::from_secs(20));
    assert_eq!(node.ended("p"), "CompleteAbort");
    assert_eq!(node.seen(), values(&[], 2));
    assert_eq!(node.ask(producer.end(true), 5).error_code, ErrorCode::PRODUCER_FENCED);
}

#[test]
fn transactional_offsets_become_visible_only_on_commit() {
    let node = Served::new();
    let mut producer = node.producer("p", 60_000);
    let commit = |producer: &Producer, offset, version| {
        for _ in 0..1_000 {
            let answer = node.ask(producer.offset(offset), version);
            let code = answer.topics[0].partitions[0].error_code;
            if code == ErrorCode::NONE {
                return;
            }
            assert!(code.is_retriable(), "{code:?}");
            node.ask(find(0, "g"), 6);
        }
        panic!("no group coordinator");
    };
    commit(&producer, 5, 5);
    assert_eq!(node.offset(true), (ErrorCode::UNSTABLE_OFFSET_COMMIT, -1));
    assert_eq!(node.offset(false), (ErrorCode::NONE, -1));
    producer.take(&node.ask(producer.end(true), 5));
    node.ended("p");
    assert_eq!(node.offset(true), (ErrorCode::NONE, 5));
    commit(&producer, 6, 5);
    producer.take(&node.ask(producer.end(false), 5));
    node.ended("p");
    assert_eq!(node.offset(true), (ErrorCode::NONE, 5));
    // As older producers do it.
    let add = wire::AddOffsetsToTxnRequest {
        transactional_id: "p".into(),
        producer_id: producer.id,
        producer_epoch: producer.epoch,
        group_id: "g".into(),
        ..Default::default()
    };
    assert_eq!(node.ask(add, 4).error_code, ErrorCode::NONE);
    commit(&producer, 7, 4);
    assert_eq!(node.ask(producer.end(true), 4).error_code, ErrorCode::NONE);
    node.ended("p");
    assert_eq!(node.offset(true), (ErrorCode::NONE, 7));
}

#[test]
fn a_transaction_outlives_a_restart_of_its_coordinator() {
    let node = Served::new();
    let mut producer = node.producer("p", 60_000);
    assert_eq!(node.write(&producer, 0, "before", JOINING), ErrorCode::NONE);
    let node = Served { world: node.world.restarted(&["/data"], &[]) };
    let end = |producer: &Producer| {
        for _ in 0..1_000 {
            let answer = node.ask(producer.end(true), 5);
            if !answer.error_code.is_retriable() {
                return answer;
            }
        }
        panic!("no coordinator");
    };
    for _ in 0..1_000 {
        match node.write(&producer, 1, "after", JOINING) {
            ErrorCode::NONE => break,
            code => assert!(code.is_retriable(), "{code:?}"),
        }
    }
    producer.take(&end(&producer));
    assert_eq!(node.ended("p"), "CompleteCommit");
    assert_eq!(node.seen(), values(&["before", "after"], 3));
}

#[test]
fn list_and_describe_apis_report_transaction_and_producer_state() {
    let node = Served::new();
    let producer = node.producer("open", 60_000);
    node.producer("idle", 60_000);
    assert_eq!(node.write(&producer, 0, "one", JOINING), ErrorCode::NONE);
    let list = |request: wire::ListTransactionsRequest, version| {
        let answer = node.ask(request, version);
        assert_eq!(answer.error_code, ErrorCode::NONE);
        let names = answer.transaction_states.iter().map(|it| it.transactional_id.to_string());
        let mut names: Vec<String> = names.collect();
        names.sort_unstable();
        names
    };
    let all = wire::ListTransactionsRequest::default;
    assert_eq!(list(all(), 0), ["idle", "open"]);
    let state_filters = vec!["Ongoing".into(), "Nonsense".into()];
    assert_eq!(list(wire::ListTransactionsRequest { state_filters, ..all() }, 0), ["open"]);
    let transactional_id_pattern = Some("i.*".into());
    let named = wire::ListTransactionsRequest { transactional_id_pattern, ..all() };
    assert_eq!(list(named, 2), ["idle"]);
    let bad =
        wire::ListTransactionsRequest { transactional_id_pattern: Some("a)|(b".into()), ..all() };
    assert_eq!(node.ask(bad, 2).error_code, ErrorCode::INVALID_REGULAR_EXPRESSION);
    let described = node.ask(describe("open"), 0);
    let state = &described.transaction_states[0];
    assert_eq!((&*state.topics[0].topic, &state.topics[0].partitions[..]), ("t", &[0][..]));
    assert_eq!((state.producer_id, state.transaction_timeout_ms), (producer.id, 60_000));
    let unknown = node.ask(describe("nobody"), 0);
    let code = unknown.transaction_states[0].error_code;
    assert_eq!(code, ErrorCode::TRANSACTIONAL_ID_NOT_FOUND);
    let request = wire::DescribeProducersRequest {
        topics: vec![wire::describe_producers_request::TopicRequest {
            name: "t".into(),
            partition_indexes: vec![0],
            ..Default::default()
        }],
        ..Default::default()
    };
    let producers = node.ask(request, 0);
    let shown = &producers.topics[0].partitions[0].active_producers[0];
    assert_eq!((shown.producer_id, shown.current_txn_start_offset), (producer.id, 0));
}

#[test]
fn requests_of_one_connection_are_appended_in_their_order() {
    let node = Served::new();
    let producer = node.producer("p", 60_000);
    let requests: Vec<_> =
        (0..5).map(|sequence| producer.write(0, sequence, &sequence.to_string())).collect();
    node.world.talk(move |env| async move {
        let mut client = Client::connect(&env).await;
        client.send_together(&requests, JOINING).await;
        for offset in 0..5 {
            let (_, answer): (_, wire::ProduceResponse) =
                client.receive(keld_wire::ApiKey::Produce, JOINING).await.unwrap();
            let partition = &answer.responses[0].partition_responses[0];
            assert_eq!((partition.error_code, partition.base_offset), (ErrorCode::NONE, offset));
        }
    });
}

#[test]
fn the_next_transaction_begins_while_the_last_one_ends() {
    let node = Served::new();
    let mut producer = node.producer("p", 60_000);
    for _ in 0..5 {
        assert_eq!(node.write(&producer, 0, "one", JOINING), ErrorCode::NONE);
        let next = Producer { epoch: producer.epoch + 1, ..producer.clone() };
        let (end, write) = (producer.end(true), next.write(0, 0, "next"));
        // The second request arrives before the markers of the first are written.
        let code = node.world.talk(|env| async move {
            let mut client = Client::connect(&env).await;
            client.send(&end, 5).await;
            client.send(&write, JOINING).await;
            let (_, ended): (_, wire::EndTxnResponse) =
                client.receive(keld_wire::ApiKey::EndTxn, 5).await.unwrap();
            assert_eq!(ended.error_code, ErrorCode::NONE);
            let (_, written): (_, wire::ProduceResponse) =
                client.receive(keld_wire::ApiKey::Produce, JOINING).await.unwrap();
            written.responses[0].partition_responses[0].error_code
        });
        assert_eq!(code, ErrorCode::NONE);
        producer = next;
        producer.take(&node.ask(producer.end(false), 5));
    }
}

#[test]
fn a_batch_of_a_transaction_needs_a_transactional_id() {
    let node = Served::new();
    let producer = node.producer("p", 60_000);
    let request = wire::ProduceRequest { transactional_id: None, ..producer.write(0, 0, "one") };
    let answer = node.ask(request, JOINING);
    let code = answer.responses[0].partition_responses[0].error_code;
    assert_eq!(code, ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED);
    assert_eq!(node.seen(), values(&[], 0));
}

#[test]
fn pipelined_first_writes_of_a_transaction_share_their_syncs() {
    const SYNC: Duration = Duration::from_millis(200);
    let machine = Arc::new(Machine::default());
    let world = World::try_in(formatted(1), &["/data"], &[], |env| machine.wrap(env)).unwrap();
    world.create("t", 8, &[]);
    let served = Served { world };
    let producer = served.producer("wide", 60_000);
    (0..8).for_each(|index| drop(served.ask(producer.announce(index), 3)));
    let requests: Vec<_> = (0..8).map(|index| producer.write(index, 0, "x")).collect();
    machine.slow_sync(SYNC);

    let took = served.world.talk(|env| async move {
        let mut client = Client::connect(&env).await;
        let began = env.clock.monotonic();
        client.send_together(&requests, ANNOUNCED).await;
        for _ in 0..8 {
            let answer = client
                .receive::<wire::ProduceResponse>(keld_wire::ApiKey::Produce, ANNOUNCED)
                .await;
            assert_eq!(
                answer.unwrap().1.responses[0].partition_responses[0].error_code,
                ErrorCode::NONE
            );
        }
        env.clock.monotonic() - began
    });

    assert!(took < SYNC * 4, "{took:?}");
}
