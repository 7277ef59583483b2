//! Transactions: InitProducerId with a transactional ID, AddPartitionsToTxn, AddOffsetsToTxn,
//! TxnOffsetCommit, EndTxn, WriteTxnMarkers, DescribeTransactions, ListTransactions, and their
//! effect on produce and fetch.
//!
//! A coordinator writes markers after it responds, so checks that depend on them wait until the
//! transaction is complete.

use super::comparison_runner::{Pair, Side, versions};
use super::topics::{create, topic};
use keld_record::{BatchBuilder, BatchProducer, Compression};
use keld_types::{ErrorCode, ProducerEpoch, ProducerId, Uuid};
use keld_wire::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use keld_wire::messages::describe_producers_request::TopicRequest;
use keld_wire::messages::fetch_request::{FetchPartition, FetchTopic};
use keld_wire::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use keld_wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
use keld_wire::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use keld_wire::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use keld_wire::messages::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, DescribeProducersRequest,
    DescribeTransactionsRequest, EndTxnRequest, FetchRequest, FindCoordinatorRequest,
    InitProducerIdRequest, ListTransactionsRequest, OffsetFetchRequest, ProduceRequest,
    TxnOffsetCommitRequest, WriteTxnMarkersRequest,
};
use keld_wire::{ApiKey, Records, Response, Str};

/// The topic for all transaction requests.
const TOPIC: &str = "transacted";

/// The last Produce version with which a producer must add partitions to its transaction
/// explicitly, using AddPartitionsToTxn. `END_ANNOUNCED` is the corresponding EndTxn version.
const PRODUCE_ANNOUNCED: i16 = 11;
const END_ANNOUNCED: i16 = 4;

/// Returns the transactional producer ID and epoch that this broker (Kafka or Keld) last returned
/// to the test.
pub(crate) fn producer(side: &Side) -> (i64, i16) {
    let epoch = i16::try_from(side.number("transactional epoch")).expect("an epoch");
    (side.number("transactional producer"), epoch)
}

pub(crate) fn keep_producer(side: &mut Side, response: &Response) {
    let (id, epoch) = match response {
        Response::InitProducerId(found) => (found.producer_id, found.producer_epoch),
        Response::EndTxn(found) => (found.producer_id, found.producer_epoch),
        _ => return,
    };
    if id >= 0 {
        side.keep_number("transactional producer", id);
        side.keep_number("transactional epoch", epoch);
    }
}

pub(crate) fn introduce(id: &str) -> InitProducerIdRequest {
    InitProducerIdRequest {
        transactional_id: Some(id.into()),
        transaction_timeout_ms: 60_000,
        ..InitProducerIdRequest::default()
    }
}

pub(crate) fn add(
    side: &Side,
    id: &str,
    name: &str,
    partitions: &[i32],
) -> AddPartitionsToTxnRequest {
    let (producer, epoch) = producer(side);
    AddPartitionsToTxnRequest {
        v3_and_below_transactional_id: id.into(),
        v3_and_below_producer_id: producer,
        v3_and_below_producer_epoch: epoch,
        v3_and_below_topics: vec![AddPartitionsToTxnTopic {
            name: name.into(),
            partitions: partitions.to_vec(),
            ..AddPartitionsToTxnTopic::default()
        }],
        ..AddPartitionsToTxnRequest::default()
    }
}

pub(crate) fn add_offsets(side: &Side, id: &str, group: &str) -> AddOffsetsToTxnRequest {
    let (producer_id, producer_epoch) = producer(side);
    AddOffsetsToTxnRequest {
        transactional_id: id.into(),
        producer_id,
        producer_epoch,
        group_id: group.into(),
        ..AddOffsetsToTxnRequest::default()
    }
}

/// The first TxnOffsetCommit version that identifies topics by ID.
const BY_TOPIC_ID: i16 = 6;

fn commit_offset(
    side: &Side,
    version: i16,
    id: &str,
    group: &str,
    offset: i64,
) -> TxnOffsetCommitRequest {
    let (producer_id, producer_epoch) = producer(side);
    TxnOffsetCommitRequest {
        transactional_id: id.into(),
        group_id: group.into(),
        producer_id,
        producer_epoch,
        topics: vec![TxnOffsetCommitRequestTopic {
            name: if version < BY_TOPIC_ID { TOPIC.into() } else { Str::default() },
            topic_id: if version < BY_TOPIC_ID { Uuid::ZERO } else { side.uuid("id of the topic") },
            partitions: vec![TxnOffsetCommitRequestPartition {
                partition_index: 0,
                committed_offset: offset,
                committed_metadata: Some("note".into()),
                ..TxnOffsetCommitRequestPartition::default()
            }],
            ..TxnOffsetCommitRequestTopic::default()
        }],
        ..TxnOffsetCommitRequest::default()
    }
}

pub(crate) fn end(side: &Side, id: &str, committed: bool) -> EndTxnRequest {
    let (producer_id, producer_epoch) = producer(side);
    EndTxnRequest {
        transactional_id: id.into(),
        producer_id,
        producer_epoch,
        committed,
        ..EndTxnRequest::default()
    }
}

/// Builds a transactional Produce request with one record for partition 0, which has the sequence
/// number `sequence`.
fn write(side: &Side, id: &str, sequence: i32) -> ProduceRequest {
    let (producer, epoch) = producer(side);
    let mut builder = BatchBuilder::new(Compression::None).transactional(true);
    builder = builder.producer(BatchProducer {
        id: ProducerId::new(producer),
        epoch: ProducerEpoch::new(epoch),
        base_sequence: sequence,
    });
    builder.append(1_700_000_000_000, Some(b"key"), Some(b"value"), &[]).expect("small");
    ProduceRequest {
        transactional_id: Some(id.into()),
        acks: -1,
        timeout_ms: 10_000,
        topic_data: vec![TopicProduceData {
            name: TOPIC.into(),
            partition_data: vec![PartitionProduceData {
                index: 0,
                records: Some(Records::from(builder.finish().expect("a batch"))),
                ..PartitionProduceData::default()
            }],
            ..TopicProduceData::default()
        }],
        ..ProduceRequest::default()
    }
}

pub(crate) fn describe(ids: &[&str]) -> DescribeTransactionsRequest {
    DescribeTransactionsRequest {
        transactional_ids: ids.iter().map(|id| Str::from(*id)).collect(),
        ..DescribeTransactionsRequest::default()
    }
}

fn committed(group: &str, require_stable: bool) -> OffsetFetchRequest {
    OffsetFetchRequest {
        groups: vec![OffsetFetchRequestGroup {
            group_id: group.into(),
            topics: Some(vec![OffsetFetchRequestTopics {
                name: TOPIC.into(),
                partition_indexes: vec![0],
                ..OffsetFetchRequestTopics::default()
            }]),
            ..OffsetFetchRequestGroup::default()
        }],
        require_stable,
        ..OffsetFetchRequest::default()
    }
}

/// A fetch from the start of partition 0.
fn fetch(isolation_level: i8) -> FetchRequest {
    FetchRequest {
        isolation_level,
        max_bytes: 1 << 20,
        topics: vec![FetchTopic {
            topic: TOPIC.into(),
            partitions: vec![FetchPartition {
                partition_max_bytes: 1 << 20,
                ..FetchPartition::default()
            }],
            ..FetchTopic::default()
        }],
        ..FetchRequest::default()
    }
}

/// Waits until the commit or abort marker of transaction `id` has been written to all its
/// partitions.
fn settle(pair: &mut Pair, id: &str) {
    pair.ask_until(
        "settled",
        0,
        |_| describe(&[id]),
        |_, response| match response {
            Response::DescribeTransactions(found) => found
                .transaction_states
                .iter()
                .all(|one| one.transaction_state.as_str().starts_with("Complete")),
            _ => false,
        },
    );
}

pub(crate) fn run(pair: &mut Pair) {
    pair.ask_then(
        "topic",
        7,
        |_| create(vec![topic(TOPIC, 2)]),
        |side, response| {
            if let Response::CreateTopics(found) = response {
                side.keep_uuid("id of the topic", found.topics[0].topic_id);
            }
        },
    );
    // The first request creates the internal topic.
    pair.ask_until(
        "of transactions",
        4,
        |_| FindCoordinatorRequest {
            key_type: 1,
            coordinator_keys: vec!["some".into()],
            ..FindCoordinatorRequest::default()
        },
        |_, response| match response {
            Response::FindCoordinator(found) => {
                found.coordinators.iter().all(|one| one.error_code == ErrorCode::NONE)
            }
            _ => false,
        },
    );
    introductions(pair);
    announced(pair);
    written(pair);
    offsets(pair);
    markers(pair);
    listing(pair);
}

fn introductions(pair: &mut Pair) {
    for version in versions(ApiKey::InitProducerId).filter(|version| *version <= 5) {
        let id = format!("introduced-{version}");
        pair.ask_until(
            "ready",
            version,
            |_| introduce(&format!("{id}-first")),
            |_, response| {
                matches!(response, Response::InitProducerId(found) if found.error_code.is_none())
            },
        );
        pair.ask_then("by name", version, |_| introduce(&id), keep_producer);
        pair.ask_then("by name again", version, |_| introduce(&id), keep_producer);
    }
    let id = "introduced-5";
    let known = |side: &Side, id: i64, epoch: i16| InitProducerIdRequest {
        producer_id: producer(side).0 + id,
        producer_epoch: producer(side).1 + epoch,
        ..introduce("introduced-5")
    };
    pair.ask_then("as itself", 5, |side| known(side, 0, 0), keep_producer);
    pair.ask("as itself, once more", 5, |side| known(side, 0, -1));
    pair.ask("as itself of long ago", 5, |side| known(side, 0, -2));
    pair.ask("as one to come", 5, |side| known(side, 0, 5));
    pair.ask("as somebody else", 5, |side| known(side, 77, 0));
    pair.ask("with an id alone", 5, |side| InitProducerIdRequest {
        producer_id: producer(side).0,
        ..introduce(id)
    });
    for timeout in [0, -1, i32::MAX] {
        pair.ask(&format!("timeout {timeout}"), 5, |_| InitProducerIdRequest {
            transaction_timeout_ms: timeout,
            ..introduce("timeouts")
        });
    }
}

/// Compares transactions whose producers add partitions explicitly, as before `transaction.version`
/// 2.
fn announced(pair: &mut Pair) {
    let id = "announced";
    pair.ask_then("announced", 4, |_| introduce(id), keep_producer);
    pair.ask("nothing written", END_ANNOUNCED, |side| end(side, id, true));
    pair.ask("not announced", PRODUCE_ANNOUNCED, |side| write(side, id, 0));
    for version in 0..=3 {
        pair.ask("good", version, |side| add(side, id, TOPIC, &[0]));
        pair.ask("unknown topic", version, |side| add(side, id, "missing", &[0]));
        pair.ask("unknown partition", version, |side| add(side, id, TOPIC, &[1, 9]));
        pair.ask("unknown id", version, |side| add(side, "nobody", TOPIC, &[0]));
        pair.ask("empty id", version, |side| add(side, "", TOPIC, &[0]));
        pair.ask("another producer", version, |side| AddPartitionsToTxnRequest {
            v3_and_below_producer_id: producer(side).0 + 77,
            ..add(side, id, TOPIC, &[0])
        });
        for (name, by) in [("older epoch", -1), ("newer epoch", 1)] {
            pair.ask(name, version, |side| AddPartitionsToTxnRequest {
                v3_and_below_producer_epoch: producer(side).1 + by,
                ..add(side, id, TOPIC, &[0])
            });
        }
    }
    for version in 4..=5 {
        for verify_only in [true, false] {
            let transaction = |side: &Side, id: &str, partitions: &[i32]| {
                let (producer_id, producer_epoch) = producer(side);
                AddPartitionsToTxnTransaction {
                    transactional_id: id.into(),
                    producer_id,
                    producer_epoch,
                    verify_only,
                    topics: add(side, id, TOPIC, partitions).v3_and_below_topics,
                    ..AddPartitionsToTxnTransaction::default()
                }
            };
            pair.ask(&format!("several, verify {verify_only}"), version, |side| {
                AddPartitionsToTxnRequest {
                    transactions: vec![
                        transaction(side, id, &[0, 1]),
                        transaction(side, "nobody", &[0]),
                    ],
                    ..AddPartitionsToTxnRequest::default()
                }
            });
        }
    }
    pair.ask("announced", PRODUCE_ANNOUNCED, |side| write(side, id, 0));
    pair.ask("announced, again", PRODUCE_ANNOUNCED, |side| write(side, id, 0));
    pair.ask("out of order", PRODUCE_ANNOUNCED, |side| write(side, id, 5));
    pair.ask("open", 0, |_| describe(&[id]));
    pair.ask("with an open transaction", 0, |_| DescribeProducersRequest {
        topics: vec![TopicRequest {
            name: TOPIC.into(),
            partition_indexes: vec![0],
            ..TopicRequest::default()
        }],
        ..DescribeProducersRequest::default()
    });
    for isolation in [0, 1] {
        pair.ask(&format!("open, isolation {isolation}"), 12, |_| fetch(isolation));
    }
    for version in 0..=END_ANNOUNCED {
        pair.ask("unknown id", version, |side| end(side, "nobody", true));
        pair.ask("empty id", version, |side| end(side, "", true));
        pair.ask("another producer", version, |side| EndTxnRequest {
            producer_id: producer(side).0 + 77,
            ..end(side, id, true)
        });
        pair.ask("older epoch", version, |side| EndTxnRequest {
            producer_epoch: producer(side).1 - 1,
            ..end(side, id, true)
        });
        pair.ask("commit", version, |side| end(side, id, true));
        settle(pair, id);
        pair.ask("commit again", version, |side| end(side, id, true));
        pair.ask("abort what is committed", version, |side| end(side, id, false));
        pair.ask("next", 3, |side| add(side, id, TOPIC, &[0, 1]));
    }
    pair.ask("abort", END_ANNOUNCED, |side| end(side, id, false));
    settle(pair, id);
    pair.ask("abort again", END_ANNOUNCED, |side| end(side, id, false));
    pair.ask("commit what is aborted", END_ANNOUNCED, |side| end(side, id, true));
}

/// Compares how Kafka and Keld handle transaction version 2, in which Produce adds partitions to
/// the transaction implicitly and each commit or abort bumps the producer epoch.
fn written(pair: &mut Pair) {
    let id = "written";
    pair.ask_then("written", 5, |_| introduce(id), keep_producer);
    pair.ask("first", 12, |side| write(side, id, 0));
    pair.ask("first again", 12, |side| write(side, id, 0));
    pair.ask("open", 0, |_| describe(&[id]));
    pair.ask("unknown id", 5, |side| end(side, "nobody", true));
    pair.ask("newer epoch", 5, |side| EndTxnRequest {
        producer_epoch: producer(side).1 + 1,
        ..end(side, id, true)
    });
    let keep_before = |side: &mut Side, response: &Response| {
        let (_, epoch) = producer(side);
        side.keep_number("epoch before", epoch);
        keep_producer(side, response);
    };
    pair.ask_then("commit", 5, |side| end(side, id, true), keep_before);
    settle(pair, id);
    let before = |side: &Side, committed: bool| EndTxnRequest {
        producer_epoch: i16::try_from(side.number("epoch before")).expect("an epoch"),
        ..end(side, id, committed)
    };
    pair.ask("commit again", 5, |side| before(side, true));
    pair.ask("abort what is committed", 5, |side| before(side, false));
    pair.ask("commit nothing", 5, |side| end(side, id, true));
    pair.ask("of the epoch before", 12, |side| {
        let (producer, epoch) = producer(side);
        let mut request = write(side, id, 1);
        let mut builder = BatchBuilder::new(Compression::None).transactional(true);
        builder = builder.producer(BatchProducer {
            id: ProducerId::new(producer),
            epoch: ProducerEpoch::new(epoch - 1),
            base_sequence: 1,
        });
        builder.append(1_700_000_000_000, None, Some(b"late"), &[]).expect("small");
        let records = Records::from(builder.finish().expect("a batch"));
        request.topic_data[0].partition_data[0].records = Some(records);
        request
    });
    pair.ask("of the next transaction", 12, |side| write(side, id, 0));
    pair.ask_then("abort", 5, |side| end(side, id, false), keep_before);
    settle(pair, id);
    pair.ask("abort again", 5, |side| before(side, false));
    pair.ask("after an abort", 12, |_| fetch(1));
    pair.ask_then("abort nothing", 5, |side| end(side, id, false), keep_producer);
    settle(pair, id);

    // A new producer with the same transactional ID aborts the open transaction and fences the old
    // one.
    pair.ask("to be ended", 12, |side| write(side, id, 0));
    let keep_fenced = |side: &mut Side, response: &Response| {
        if matches!(response, Response::InitProducerId(found) if found.error_code.is_none()) {
            let (_, epoch) = producer(side);
            side.keep_number("epoch before", epoch);
            keep_producer(side, response);
        }
    };
    pair.ask_until(
        "newer",
        5,
        |_| introduce(id),
        |side, response| {
            keep_fenced(side, response);
            matches!(response, Response::InitProducerId(found) if found.error_code.is_none())
        },
    );
    pair.ask_then("newest", 5, |_| introduce(id), keep_producer);
    pair.ask("fenced", 5, |side| before(side, true));
}

fn offsets(pair: &mut Pair) {
    let (id, group) = ("offsets", "transacting");
    pair.ask_then("of offsets", 5, |_| introduce(id), keep_producer);
    for version in versions(ApiKey::AddOffsetsToTxn) {
        pair.ask("good", version, |side| add_offsets(side, id, group));
        pair.ask("unknown id", version, |side| add_offsets(side, "nobody", group));
        pair.ask("empty group", version, |side| add_offsets(side, id, ""));
        pair.ask("older epoch", version, |side| AddOffsetsToTxnRequest {
            producer_epoch: producer(side).1 - 1,
            ..add_offsets(side, id, group)
        });
    }
    for version in versions(ApiKey::TxnOffsetCommit) {
        let offset = i64::from(version);
        pair.ask("good", version, |side| commit_offset(side, version, id, group, offset));
        pair.ask("empty group", version, |side| commit_offset(side, version, id, "", offset));
        pair.ask("unknown topic", version, |side| {
            let mut request = commit_offset(side, version, id, group, offset);
            if version < BY_TOPIC_ID {
                request.topics[0].name = "missing".into();
            } else {
                request.topics[0].topic_id = Uuid::from_parts(1, 2);
            }
            request
        });
        pair.ask("large metadata", version, |side| {
            let mut request = commit_offset(side, version, id, group, offset);
            request.topics[0].partitions[0].committed_metadata = Some("m".repeat(5000).into());
            request
        });
        if version >= 3 {
            pair.ask("of a stranger", version, |side| TxnOffsetCommitRequest {
                member_id: "stranger".into(),
                generation_id_or_member_epoch: 3,
                ..commit_offset(side, version, id, group, offset)
            });
        }
    }
    pair.ask("not committed yet", 9, |_| committed(group, false));
    pair.ask("stable only", 9, |_| committed(group, true));
    pair.ask_then("with offsets", 5, |side| end(side, id, true), keep_producer);
    settle(pair, id);
    pair.ask("committed", 9, |_| committed(group, true));
    pair.ask("to be aborted", 5, |side| commit_offset(side, 5, id, group, 99));
    pair.ask_then("offsets aborted", 5, |side| end(side, id, false), keep_producer);
    settle(pair, id);
    pair.ask("as before", 9, |_| committed(group, true));
}

/// Compares how Kafka and Keld handle WriteTxnMarkers from a client. The requests use the current
/// coordinator epoch, because a higher one would fence the real transaction coordinators.
fn markers(pair: &mut Pair) {
    let id = "marked";
    let marker =
        |side: &Side, partition: i32, epoch: i16, coordinator_epoch: i32| WriteTxnMarkersRequest {
            markers: vec![WritableTxnMarker {
                producer_id: producer(side).0,
                producer_epoch: producer(side).1 + epoch,
                transaction_result: false,
                topics: vec![WritableTxnMarkerTopic {
                    name: TOPIC.into(),
                    partition_indexes: vec![partition],
                    ..WritableTxnMarkerTopic::default()
                }],
                coordinator_epoch,
                ..WritableTxnMarker::default()
            }],
            ..WriteTxnMarkersRequest::default()
        };
    for version in versions(ApiKey::WriteTxnMarkers) {
        pair.ask_until(
            "marked",
            5,
            |_| introduce(id),
            |side, response| {
                keep_producer(side, response);
                matches!(response, Response::InitProducerId(found) if found.error_code.is_none())
            },
        );
        pair.ask_then("marked now", 5, |_| introduce(id), keep_producer);
        pair.ask("marked", 12, |side| write(side, id, 0));
        pair.ask("older epoch", version, |side| marker(side, 0, -1, 0));
        pair.ask("unknown partition", version, |side| marker(side, 9, 0, 0));
        pair.ask("good", version, |side| marker(side, 0, 0, 0));
        pair.ask("again", version, |side| marker(side, 0, 0, 0));
        pair.ask("older coordinator", version, |side| marker(side, 0, 0, -1));
        pair.ask("nothing open", version, |side| marker(side, 1, 0, 0));
    }
}

fn listing(pair: &mut Pair) {
    for version in versions(ApiKey::ListTransactions) {
        for state in ["CompleteCommit", "Ongoing", "ongoing", "Nonsense"] {
            pair.ask(&format!("state {state}"), version, |_| ListTransactionsRequest {
                state_filters: vec![state.into()],
                ..ListTransactionsRequest::default()
            });
        }
        pair.ask("of a producer", version, |side| ListTransactionsRequest {
            producer_id_filters: vec![producer(side).0, 123_456],
            ..ListTransactionsRequest::default()
        });
        if version >= 1 {
            pair.ask("open for a day", version, |_| ListTransactionsRequest {
                duration_filter: 86_400_000,
                ..ListTransactionsRequest::default()
            });
        }
        if version >= 2 {
            for pattern in ["intro.*", "introduced", "", "["] {
                pair.ask(&format!("pattern {pattern}"), version, |_| ListTransactionsRequest {
                    transactional_id_pattern: Some(pattern.into()),
                    ..ListTransactionsRequest::default()
                });
            }
        }
    }
    pair.ask("several", 0, |_| describe(&["written", "nobody", ""]));
    pair.ask("none", 0, |_| describe(&[]));
}
