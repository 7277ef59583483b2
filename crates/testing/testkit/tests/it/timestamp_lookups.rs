//! Tests offset lookups by time in a partition whose oldest records were deleted.

use crate::raw_requests::{ask, batch_at, produce};
use crate::support::{TIMESTAMP, read, start};
use keld_testkit::{Client, TestNode};
use keld_wire::Response;
use keld_wire::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use keld_wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use keld_wire::messages::{DeleteRecordsRequest, ListOffsetsRequest};
use serde_json::json;

const TOPIC: &str = "events";

/// The ListOffsets timestamp for the record with the largest timestamp.
const MAX_TIMESTAMP: i64 = -3;

#[test]
fn deleted_records_do_not_affect_timestamp_lookups() {
    let node = TestNode::keld().expect("a node");
    let address = node.bootstrap();
    let mut client = start(Client::ConfluentPython, &address);
    let configs = json!({ "segment.bytes": "1048576", "retention.ms": "-1" });
    client.call("create_topic", json!({ "topic": TOPIC, "partitions": 1, "configs": configs }));
    // Each segment holds two records. The first record has the largest timestamp.
    for (offset, time_ms) in (0..).zip([9000, 1000, 5000, 6000]) {
        assert_eq!(produce(&address, TOPIC, batch_at(TIMESTAMP + time_ms, 400_000)), (0, offset));
    }
    assert_eq!(offset_of_max_timestamp(&address), 0);

    delete_records_below(&address, 1);
    let found = read(&mut client, TOPIC, 0, json!({ "timestamp": TIMESTAMP + 4000 }), 1);
    assert_eq!(found[0]["offset"], 2);
    assert_eq!(offset_of_max_timestamp(&address), 3);
}

fn delete_records_below(address: &str, offset: i64) {
    let partitions = vec![DeleteRecordsPartition { offset, ..Default::default() }];
    let topics = vec![DeleteRecordsTopic { name: TOPIC.into(), partitions, ..Default::default() }];
    let request = DeleteRecordsRequest { topics, timeout_ms: 10_000, ..Default::default() };
    let Response::DeleteRecords(response) = ask(address, &request.into(), 2) else {
        panic!("not a DeleteRecords response");
    };
    assert_eq!(response.topics[0].partitions[0].low_watermark, offset);
}

fn offset_of_max_timestamp(address: &str) -> i64 {
    let partitions = vec![ListOffsetsPartition { timestamp: MAX_TIMESTAMP, ..Default::default() }];
    let topics = vec![ListOffsetsTopic { name: TOPIC.into(), partitions, ..Default::default() }];
    let request = ListOffsetsRequest { replica_id: -1, topics, ..Default::default() };
    let Response::ListOffsets(response) = ask(address, &request.into(), 7) else {
        panic!("not a ListOffsets response");
    };
    response.topics[0].partitions[0].offset
}
