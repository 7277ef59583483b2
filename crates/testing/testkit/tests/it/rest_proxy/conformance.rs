//! Behaviour that clients of Confluent's REST Proxy rely on, and the handling of invalid requests.

use super::fixture::Proxy;
use crate::console::{ask, http};
use keld_testkit::{TestNode, eventually};
use rustix::process::{Pid, Resource, Rlimit, getrlimit, prlimit};
use serde_json::{Value, json};
use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpStream};
use std::time::Duration;

const PAYMENT: &str = r#"{"type":"record","name":"Payment","namespace":"shop","fields":[{"name":"cents","type":"long"}]}"#;

#[test]
fn the_proxy_follows_confluents_api() {
    let proxy = Proxy::start();
    rejected_v2_requests_write_nothing(&proxy);
    v3_selects_schemas(&proxy);
    v3_keeps_timestamps_headers_and_batches(&proxy);
    commits_cover_only_returned_records(&proxy);
    v3_administers_topics(&proxy);
    body_errors_name_their_cause(&proxy);
    requests_reuse_a_producer_until_their_topic_changes(&proxy);
}

fn requests_reuse_a_producer_until_their_topic_changes(proxy: &Proxy) {
    const REQUESTS: i64 = 40;
    let produce = |record: Value| {
        let body = json!({ "records": [record] });
        let written = proxy.json("POST /topics/single", &body, 200)["offsets"][0].take();
        (written["partition"].as_i64(), written["offset"].as_i64())
    };

    proxy.keld("topic create single -p 1", "");
    for offset in 0..REQUESTS {
        assert_eq!(produce(json!({ "value": offset })), (Some(0), Some(offset)));
    }
    let server = proxy.node.bootstrap();
    let describe = "describe-producers --topic single --partition 0";
    let table =
        proxy.keld(&format!("kafka-transactions --bootstrap-server {server} {describe}"), "");
    // The table has a header, and a producer that is idle for too long is replaced.
    assert!((2..10).contains(&table.lines().count()), "{table}");

    proxy.keld("topic delete single", "");
    proxy.keld("topic create single -p 3", "");
    assert_eq!(produce(json!({ "value": 0, "partition": 2 })), (Some(2), Some(0)));

    // Each request chooses a partition for its records without a key.
    let partitions: Vec<_> = (0..REQUESTS).map(|_| produce(json!({ "value": 0 })).0).collect();
    assert!(partitions.iter().any(|it| *it != partitions[0]), "{partitions:?}");
}

fn rejected_v2_requests_write_nothing(proxy: &Proxy) {
    // The name also checks that the console does not claim every path that contains `/console`.
    proxy.keld("topic create console-logs -p 2", "");
    let produce = "POST /topics/console-logs";
    let valid = json!({ "value": { "cents": 1 } });
    for (last, code) in [
        (json!({ "value": { "cents": "many" } }), 42203),
        (json!({ "key": "k", "value": { "cents": 1 } }), 42201),
        (json!({ "cents": 1 }), 422),
        (json!({}), 422),
        (json!([null, { "cents": 1 }]), 422),
        (json!({ "value": { "cents": 1 }, "partition": 0.5 }), 422),
    ] {
        let body = json!({ "value_schema": PAYMENT, "records": [valid, last] });
        assert_eq!(proxy.send(produce, "avro", &body, 422)["error_code"], code, "{last}");
    }
    proxy.json(&format!("{produce}/partitions/2"), &json!({ "records": [valid] }), 404);

    let body = json!({ "records": [
        { "value": "aGk", "partition": "1" }, { "value": "aGk=", "partition": 2 },
        { "key": "aw", "value": null, "partition": 1 },
    ] });
    let offsets = &proxy.send(produce, "BINARY", &body, 200)["offsets"];
    assert_eq!(offsets[1]["error_code"], 1, "{offsets}");
    let stored = proxy.keld("consume console-logs -o beginning -e -f %p:%o:%k:%s;", "");
    assert_eq!(stored, "1:0::hi;1:1:k:;");
}

fn v3_selects_schemas(proxy: &Proxy) {
    proxy.keld("topic create payments", "");
    let produce = |value: Value, status| {
        let request = format!("POST {}/topics/payments/records", proxy.v3);
        proxy.json(&request, &json!({ "value": value }), status)["value"].clone()
    };
    let data = json!({ "cents": 5 });
    assert_eq!(produce(json!({ "data": data }), 200)["type"], "JSON", "no schema yet");
    let object = r#"{"type":"object","title":"Payment"}"#;
    let message = "syntax = \"proto3\"; package pay; message Payment { int32 cents = 1; }";
    for (format, schema, strategy, subject) in [
        ("JSONSCHEMA", object, "RECORD_NAME", "Payment"),
        ("PROTOBUF", message, "TOPIC_RECORD_NAME", "payments-pay.Payment"),
        ("AVRO", PAYMENT, "TOPIC_NAME", "payments-value"),
    ] {
        let value = json!({ "type": format, "schema": schema, "subject_name_strategy": strategy, "data": data });
        let first = produce(value, 200);
        assert_eq!(
            [&first["type"], &first["subject"], &first["schema_version"]],
            [&json!(format), &json!(subject), &json!(1)]
        );
        for value in [
            json!({ "schema_id": first["schema_id"], "subject_name_strategy": strategy, "data": data }),
            json!({ "schema_version": 1, "subject": subject, "data": data }),
            json!({ "subject": subject, "data": data }),
        ] {
            assert_eq!(produce(value, 200), first);
        }
    }
    assert_eq!(produce(json!({ "data": data }), 200)["type"], "AVRO");
    let wider = PAYMENT.replace("]}", r#",{"name":"note","type":"string","default":""}]}"#);
    let data = json!({ "cents": 5, "note": "n" });
    produce(json!({ "type": "AVRO", "schema": wider, "data": data }), 200);
    assert_eq!(produce(json!({ "data": data }), 200)["schema_version"], 2);
    for (value, status) in [
        (json!({ "cents": 5 }), 400),
        (json!({ "data": "text" }), 422),
        (json!({ "subject": "absent", "data": data }), 422),
        (json!({ "subject_name_strategy": "RECORD_NAME", "data": data }), 400),
        (json!({ "type": "JSON", "schema_id": 1, "data": data }), 400),
        (json!({ "schema_id": 1, "schema_version": 1, "data": data }), 400),
    ] {
        produce(value, status);
    }
}

fn v3_keeps_timestamps_headers_and_batches(proxy: &Proxy) {
    proxy.keld("topic create history -c retention.ms=-1", "");
    let batch = format!("POST {}/topics/history/records:batch", proxy.v3);
    let value = json!({ "type": "string", "data": "old" });
    let first = json!({
        "id": "a", "partition_id": "0", "timestamp": "2024-06-01T14:00:00.5+02:00", "value": value,
        "headers": [{ "name": "none" }, { "name": "some", "value": "aGk" }],
    });
    proxy.json(&batch, &json!({ "entries": [first, first] }), 400);
    let entries = json!({ "entries": [
        first, { "id": "b", "timestamp": "yesterday", "value": value },
        { "id": "c", "partition_id": 1, "value": value },
    ] });
    let response = proxy.json(&batch, &entries, 207);
    assert_eq!(response["successes"][0]["offset"], 0, "{response}");
    let failures = response["failures"].as_array().expect("failures").iter();
    let failures: Value = failures.map(|entry| json!([entry["id"], entry["error_code"]])).collect();
    assert_eq!(failures, json!([["b", 400], ["c", 40402]]));
    let stored = proxy.keld("consume history -o beginning -e -J", "");
    let stored: Value = serde_json::from_str(&stored).expect("one record");
    assert_eq!(stored["timestamp"], 1_717_243_200_500_i64);
    let headers = json!([{ "key": "none", "value": null }, { "key": "some", "value": "hi" }]);
    assert_eq!(stored["headers"], headers);
}

fn commits_cover_only_returned_records(proxy: &Proxy) {
    proxy.keld("topic create mails -c retention.ms=-1", "");
    let record = |n: i64| format!("{}\n", json!({ "value": "1", "timestamp": 1_000 * n }));
    proxy.keld("produce mails -J", &(1..=5).map(record).collect::<String>());
    let base = "/consumers/sender/instances/one";
    let post = |path: &str, body: Value| proxy.json(&format!("POST {base}/{path}"), &body, 204);
    let create = |mut config: Value| {
        (config["name"], config["format"]) = (json!("one"), json!("JSON"));
        config["auto.offset.reset"] = json!("earliest");
        proxy.json("POST /consumers/sender", &config, 200);
    };
    // Each response has one record, and the rest of the fetch stays buffered in the instance.
    let next_offset = || {
        eventually("a record is returned", || {
            let records = proxy.get(&format!("{base}/records?max_bytes=1"));
            records[0]["offset"].as_i64().ok_or("not yet")
        })
    };
    let lag = format!("{}/consumer-groups/sender/lags/mails/partitions/0", proxy.v3);
    let committed = || proxy.get(&lag)["current_offset"].clone();
    let delete = || proxy.json(&format!("DELETE {base}"), &Value::Null, 204);

    create(json!({}));
    post("subscription", json!({ "topic_pattern": "mail.*" }));
    assert_eq!(next_offset(), 0);
    assert_eq!(proxy.get(&format!("{base}/subscription"))["topics"], json!(["mails"]));
    follow_links(proxy, &format!("{}/consumer-groups/sender/consumers", proxy.v3));
    post("offsets", Value::Null);
    assert_eq!(committed(), 1);
    assert_eq!(next_offset(), 1);
    delete();
    assert_eq!(committed(), 2, "closing commits the returned records by default");

    create(json!({ "auto.commit.enable": false }));
    post("subscription", json!({ "topics": ["mails"] }));
    proxy.json(&format!("DELETE {base}/subscription"), &Value::Null, 204);
    post("assignments", json!({ "partitions": [{ "topic": "mails", "partition": "0" }] }));
    assert_eq!(next_offset(), 2);
    let position = json!({ "topic": "mails", "partition": 0, "timestamp": "1970-01-01T00:00:05Z" });
    post("positions", json!({ "timestamps": [position] }));
    assert_eq!(next_offset(), 4);
    let no_offset = json!({ "offsets": [{ "topic": "mails", "partition": 0 }] });
    proxy.json(&format!("POST {base}/offsets"), &no_offset, 422);
    delete();
    assert_eq!(committed(), 2);
    for config in [json!({ "auto.commit.enable": "no" }), json!({ "auto.comit.enable": false })] {
        assert_eq!(proxy.json("POST /consumers/sender", &config, 422)["error_code"], 42204);
    }
}

/// Follows the REST API's links from a group's consumers to their assignments, and checks that each
/// resource is served at its own `self` URL.
fn follow_links(proxy: &Proxy, consumers: &str) {
    let follow = |url: &Value| {
        let url = url.as_str().expect("a URL");
        proxy.get(url.strip_prefix(&format!("http://{}", proxy.address)).expect("this node"))
    };
    let consumer = &proxy.get(consumers)["data"][0];
    assert_eq!(&follow(&consumer["metadata"]["self"]), consumer);
    let assignment = &follow(&consumer["assignments"]["related"])["data"][0];
    assert_eq!(&follow(&assignment["metadata"]["self"]), assignment);
    assert_eq!(follow(&assignment["partition"]["related"])["topic_name"], "mails");
}

fn v3_administers_topics(proxy: &Proxy) {
    let topics = format!("{}/topics", proxy.v3);
    let create = format!("POST {topics}");
    proxy.json(&create, &json!({ "topic_name": "stock", "partition_count": 2 }), 400);
    let body = json!({ "topic_name": "stock", "replicas_assignments": { "0": [1], "1": [1] } });
    assert_eq!(proxy.json(&create, &body, 201)["partitions_count"], 2);
    let grow = format!("PATCH {topics}/stock");
    proxy.json(&grow, &json!({ "partitions_count": 9, "validate_only": true }), 200);
    assert_eq!(proxy.json(&grow, &json!({ "partitions_count": 3 }), 200)["partitions_count"], 3);
    assert_eq!(proxy.json(&grow, &json!({ "partitions_count": 1 }), 400)["error_code"], 40002);
    let topic = proxy.get(&format!("{topics}/stock?include_authorized_operations=true"));
    let operations = topic["authorized_operations"].as_array().expect("operations");
    assert!(operations.contains(&json!("WRITE")), "{topic}");

    let retention = json!([{ "name": "retention.ms", "value": 60_000 }]);
    let body = json!({ "data": [
        { "topic_name": "stock", "configs": retention }, { "topic_name": "absent", "configs": retention },
    ] });
    let failures = &proxy.json(&format!("POST {topics}/-/configs:alter"), &body, 207)["failures"];
    assert_eq!((&failures[0]["topic_name"], &failures[1]), (&json!("absent"), &Value::Null));
    let config = eventually("the broker has the config", || {
        let config = proxy.get(&format!("{topics}/stock/configs/retention.ms"));
        if config["value"] == "60000" { Ok(config) } else { Err(config) }
    });
    assert_eq!(config["source"], "DYNAMIC_TOPIC_CONFIG");
    let synonym = json!({ "name": "retention.ms", "value": "60000", "source": config["source"] });
    assert_eq!(config["synonyms"][0], synonym);

    let offsets = proxy.get(&format!("{topics}/mails/partitions/0/offset"));
    assert_eq!([&offsets["earliest_offset"], &offsets["latest_offset"]], [0, 5]);
    let replica = proxy.get(&format!("{topics}/mails/partitions/0/replicas/1"));
    assert_eq!([&replica["is_leader"], &replica["is_in_sync"]], [true, true]);
    for path in ["mails/partitions/0/replicas/2", "mails/partitions/0/reassignment"] {
        proxy.json(&format!("GET {topics}/{path}"), &Value::Null, 404);
    }
}

fn body_errors_name_their_cause(proxy: &Proxy) {
    let (status, body) = proxy.send_text("POST /topics/mails", "json", &" ".repeat((48 << 20) + 1));
    assert!(status == 413 && body.contains("larger than the limit"), "{status} {body}");

    let mut stream = TcpStream::connect(&proxy.address).expect("connected");
    stream.set_read_timeout(Some(Duration::from_secs(60))).expect("a timeout");
    let head = format!("POST /topics/mails HTTP/1.1\r\nHost: {}", proxy.address);
    write!(stream, "{head}\r\nContent-Length: 100\r\n\r\n{{").expect("sent");
    stream.shutdown(Shutdown::Write).expect("half closed");
    let mut response = String::new();
    stream.read_to_string(&mut response).expect("a response");
    assert!(response.starts_with("HTTP/1.1 400") && response.contains("truncated"), "{response}");
}

#[test]
fn a_request_gets_a_response_if_no_thread_can_start() {
    let node = TestNode::keld().expect("a node");
    let (address, pid) = (http(&node), node.pid().expect("a process"));
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).expect("a status");
    let data = status.lines().find_map(|line| line.strip_prefix("VmData:")).expect("VmData");
    let data_kib: u64 = data.trim_end_matches("kB").trim().parse().expect("a size");
    let limit_data = |limit| {
        let pid = Pid::from_raw(pid.cast_signed()).expect("a process ID");
        prlimit(Some(pid), Resource::Data, limit).expect("the limit is set");
    };
    let list_topics = || ask(&address, &format!("GET /topics HTTP/1.1\r\nHost: {address}"), "");

    // A thread's stack needs 2 MiB.
    let inherited = getrlimit(Resource::Data);
    limit_data(Rlimit { current: Some((data_kib + 1024) * 1024), ..inherited });
    let (status, body) = list_topics();
    // The C library may reuse the stack of a thread that has ended, and then the request succeeds.
    let is_unavailable = status.contains("503") && body.contains("cannot start a thread");
    assert!(is_unavailable || status.contains("200"), "{status} {body}");
    limit_data(inherited);
    let (status, body) = list_topics();
    assert!(status.contains("200"), "{status} {body}");
    assert!(!node.output().contains("panic"), "{}", node.output());
}
