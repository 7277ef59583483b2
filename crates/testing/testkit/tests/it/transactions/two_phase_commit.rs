//! Two-phase commit (KIP-939): transactions that an external coordinator completes.

use super::{begin, write};
use crate::support::{start, unique};
use keld_testkit::{Broker, Client, NodeOptions, TestNode, ask, ask_at, eventually};
use keld_wire::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use keld_wire::messages::describe_transactions_response::TransactionState;
use keld_wire::messages::{
    AddPartitionsToTxnRequest, DescribeTransactionsRequest, InitProducerIdRequest,
};
use serde_json::json;

/// The first version of InitProducerId that supports two-phase commit.
const TWO_PHASE_VERSION: i16 = 6;

/// The last version of AddPartitionsToTxn that clients use.
const CLIENTS_VERSION: i16 = 3;

fn described(node: &TestNode, id: &str) -> TransactionState {
    let transactional_ids = vec![id.into()];
    let request =
        DescribeTransactionsRequest { transactional_ids, ..DescribeTransactionsRequest::default() };
    let answer = ask(&node.bootstrap(), request).expect("an answer");
    answer.transaction_states.into_iter().next().expect("a transaction")
}

#[test]
fn a_two_phase_commit_transaction_does_not_time_out() {
    let options = NodeOptions::default()
        .with("unstable.api.versions.enable", "true")
        .with("transaction.two.phase.commit.enable", "true")
        .with("transaction.abort.timed.out.transaction.cleanup.interval.ms", "100");
    let node = TestNode::started(Broker::under_test(), options).expect("a node");
    let mut driver = start(Client::Java, &node.bootstrap());
    let topic = unique("prepared");
    driver.call("create_topic", json!({ "topic": topic, "partitions": 1 }));

    let id = super::coordinated(&node);
    let request = InitProducerIdRequest {
        transactional_id: Some((&*id).into()),
        transaction_timeout_ms: 1,
        enable2_pc: true,
        ..InitProducerIdRequest::default()
    };
    let producer = ask_at(&node.bootstrap(), request, TWO_PHASE_VERSION).expect("an answer");
    assert!(producer.error_code.is_none(), "{producer:?}");
    let request = AddPartitionsToTxnRequest {
        v3_and_below_transactional_id: (&*id).into(),
        v3_and_below_producer_id: producer.producer_id,
        v3_and_below_producer_epoch: producer.producer_epoch,
        v3_and_below_topics: vec![AddPartitionsToTxnTopic {
            name: (&*topic).into(),
            partitions: vec![0],
            ..AddPartitionsToTxnTopic::default()
        }],
        ..AddPartitionsToTxnRequest::default()
    };
    let added = ask_at(&node.bootstrap(), request, CLIENTS_VERSION).expect("an answer");
    let result = &added.results_by_topic_v3_and_below[0].results_by_partition[0];
    assert!(result.partition_error_code.is_none(), "{added:?}");

    let settings = json!({ "transaction.timeout.ms": "500" });
    let overdue = json!({ "producer": "o", "transactional_id": "overdue", "settings": settings });
    driver.call("transactor", overdue);
    begin(&mut driver, "o");
    write(&mut driver, "o", &topic, 0, "overdue");
    eventually("the transaction that began later is overdue", || {
        let state = described(&node, "overdue").transaction_state;
        if *state == *"CompleteAbort" { Ok(()) } else { Err(state) }
    });
    let prepared = described(&node, &id);
    assert_eq!(&*prepared.transaction_state, "Ongoing");
    assert_eq!(prepared.transaction_timeout_ms, i32::MAX);

    // The next producer with the same transactional ID ends the transaction.
    driver.call("transactor", json!({ "producer": "next", "transactional_id": id }));
    assert_ne!(&*described(&node, &id).transaction_state, "Ongoing");
}
