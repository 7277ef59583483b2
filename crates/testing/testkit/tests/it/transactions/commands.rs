//! `keld transaction` and `keld produce --transactional-id`.

use crate::support::{numbered, start, unique};
use bytes::Bytes;
use keld_record::{BatchBuilder, BatchProducer, Compression};
use keld_testkit::{Broker, Client, Connection, NodeOptions, TestNode, eventually, now_ms, setup};
use keld_types::{ErrorCode, ProducerEpoch, ProducerId};
use keld_wire::messages::ProduceRequest;
use keld_wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
use keld_wire::{ApiKey, Records, Response, encode_request, parse_response};
use serde_json::{Value, json};
use std::io::Write;
use std::process::{Command, Stdio};

/// Runs `keld` with the arguments `words` against `node`. Returns its standard output, or its
/// standard error as the error if it fails.
pub(crate) fn keld(node: &TestNode, words: &[&str], stdin: &str) -> Result<String, String> {
    let binary = setup::keld_binary().unwrap_or_else(|error| panic!("{error:#}"));
    let mut command = Command::new(binary);
    command.args(words).args(["-b", &node.bootstrap()]);
    let pipes = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = pipes.spawn().expect("starts");
    child.stdin.take().expect("a pipe").write_all(stdin.as_bytes()).expect("read");
    let output = child.wait_with_output().expect("ends");
    let [out, err] =
        [output.stdout, output.stderr].map(|said| String::from_utf8(said).expect("text"));
    if output.status.success() { Ok(out) } else { Err(err) }
}

fn rows(node: &TestNode, words: &[&str]) -> Value {
    let out = keld(node, &[words, &["-o", "json"]].concat(), "").expect("works");
    serde_json::from_str(&out).expect("JSON")
}

fn read_committed(node: &TestNode, topic: &str) -> String {
    let words = ["consume", "-t", topic, "-o", "beginning", "-e", "--read-committed"];
    keld(node, &words, "").expect("works")
}

/// Creates a hanging transaction in `topic`. It writes a transactional record that no transaction
/// coordinator knows about, as old clients could.
fn leave_hanging(node: &TestNode, topic: &str) {
    let producer = BatchProducer {
        id: ProducerId::new(123_456),
        epoch: ProducerEpoch::new(0),
        base_sequence: 0,
    };
    let mut builder = BatchBuilder::new(Compression::None).producer(producer).transactional(true);
    builder.append(now_ms() - 60_000, None, Some(b"left"), &[]).expect("small");
    let data = PartitionProduceData {
        records: Some(Records::from(builder.finish().expect("a batch"))),
        ..PartitionProduceData::default()
    };
    let request = ProduceRequest {
        transactional_id: Some("nobody".into()),
        acks: -1,
        timeout_ms: 10_000,
        topic_data: vec![TopicProduceData {
            name: topic.into(),
            partition_data: vec![data],
            ..TopicProduceData::default()
        }],
        ..ProduceRequest::default()
    };
    // Later versions add the partition to the transaction.
    const VERSION: i16 = 11;
    let frame = encode_request(1, None, &request.into(), VERSION).expect("encodes");
    let mut connection = Connection::open(&node.bootstrap()).expect("connects");
    connection.send_raw(&frame.to_bytes().expect("no files")).expect("sent");
    let answer = Bytes::from(connection.receive().expect("an answer"));
    match parse_response(answer, ApiKey::Produce, VERSION).expect("readable").1 {
        Response::Produce(found) => {
            assert_eq!(found.responses[0].partition_responses[0].error_code, ErrorCode::NONE);
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn transactions_are_shown_written_and_ended_from_the_command_line() {
    let options = NodeOptions::default().with("transaction.partition.verification.enable", "false");
    let node = TestNode::started(Broker::under_test(), options)
        .unwrap_or_else(|error| panic!("start the node: {error:#}"));
    let (topic, id) = (unique("shown"), unique("shown"));
    let create = ["topic", "create", &topic, "-p", "1", "-c", "max.message.bytes=500"];
    keld(&node, &create, "").expect("created");

    let produce = ["produce", "-t", &topic, "--transactional-id", "load"];
    keld(&node, &produce, "one\ntwo\n").expect("written");
    let refused = keld(&node, &produce, &format!("three\n{}\n", "x".repeat(1000)));
    let refused = refused.expect_err("too large for the topic");
    assert!(refused.contains("the transaction must be aborted"), "{refused}");
    assert_eq!(read_committed(&node, &topic), "one\ntwo\n");

    let mut driver = start(Client::FranzGo, &node.bootstrap());
    driver.call("transactor", json!({ "producer": "p", "transactional_id": id }));
    driver.call("begin", json!({ "producer": "p" }));
    let records = numbered(1, "open");
    driver.call("write", json!({ "producer": "p", "topic": topic, "records": records }));
    let found = rows(&node, &["transaction", "describe", &id]);
    assert_eq!(found[0]["state"], "Ongoing");
    assert_eq!(found[0]["partitions"], json!([format!("{topic}-0")]));
    let names = rows(&node, &["transaction", "list", "--state", "Ongoing"]);
    assert_eq!(names.as_array().map(Vec::len), Some(1), "{names}");
    let hanging = ["transaction", "find-hanging", "-t", &topic, "--older-than", "0"];
    assert_eq!(rows(&node, &hanging), json!([]), "its coordinator knows of it");
    let abort = ["transaction", "abort", &id];
    assert!(keld(&node, &abort, "").expect("aborted").starts_with("aborted the transaction"));
    driver.call_err("end", json!({ "producer": "p", "commit": true }));
    assert!(keld(&node, &abort, "").expect("nothing to do").contains("has no open transaction"));
    let unknown = keld(&node, &["transaction", "abort", "nobody"], "").expect_err("unknown");
    assert!(unknown.contains("transactional ID nobody does not exist"), "{unknown}");

    leave_hanging(&node, &topic);
    let found = rows(&node, &hanging);
    let offset = found[0]["start_offset"].to_string();
    assert_eq!(found[0]["producer_id"], 123_456, "{found}");
    let abort = ["transaction", "abort", "-t", &topic, "-p", "0", "--start-offset", &offset];
    keld(&node, &abort, "").expect("aborted");
    eventually("nothing hangs", || match rows(&node, &hanging) {
        found if found == json!([]) => Ok(()),
        found => Err(found),
    });
    assert_eq!(read_committed(&node, &topic), "one\ntwo\n");
}
