//! Tests cluster links to a source cluster that requires TLS and SASL. Schemas, compacted topics
//! and ACLs must be copied. With topic name prefixes, both clusters accept writes and mirror each
//! other.

use super::fixture::{PASSWORD, SecuredNode};
use super::keld;
use crate::links::{alone_with, link, shell, stored, until_same};
use crate::registry::{call, registry};
use crate::support::{numbered, produce, start};
use keld_testkit::{Client, NodeOptions, TestNode, eventually};
use serde_json::{Value, json};
use std::fs;

const OPTIONS: [(&str, &str); 7] = [
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("super.users", "User:ANONYMOUS;User:anna"),
    ("keld.registry.listeners", "http://127.0.0.1:0"),
    ("keld.http.access.control", "none"),
    ("log.cleaner.backoff.ms", "50"),
    ("log.cleaner.min.cleanable.ratio", "0.01"),
    ("log.initial.task.delay.ms", "10"),
];

/// Fills a compacted topic and waits until the cleaner has removed most of it.
fn compacted(node: &TestNode, topic: &str) {
    let mut driver = start(Client::FranzGo, &node.bootstrap());
    let configs = json!({ "cleanup.policy": "compact", "segment.bytes": "1048576" });
    driver.call("create_topic", json!({ "topic": topic, "partitions": 1, "configs": configs }));
    for round in 0..3 {
        let value = hex::encode(format!("{round}").repeat(4000).as_bytes());
        let record = |at| json!({ "key": hex::encode(format!("k{at}").as_bytes()), "value": value, "headers": [] });
        let records: Vec<Value> = (0..300).map(record).collect();
        let written =
            json!({ "topic": topic, "partition": 0, "codec": "none", "records": records });
        driver.call("produce", written);
    }
    eventually("the topic is compacted", || {
        let length = stored(&node.bootstrap(), topic, 0, 0)?.len();
        if length < 3_000_000 { Ok(()) } else { Err(format!("{length} bytes")) }
    });
}

fn acl(node: &TestNode, words: &[&str]) -> String {
    let (is_good, told) = keld(&[&["acl"], words, &["-b", &node.bootstrap()]].concat());
    assert!(is_good, "{words:?}: {told}");
    told
}

/// Corrupts the record with the value `value` in a stopped node's log by flipping one bit.
/// Recomputes the batch checksums, so that the log still looks valid. `partition` is the name of
/// the partition's directory.
fn flip(node: &TestNode, partition: &str, value: &str) {
    let path = node.log_dir().join(partition).join("00000000000000000000.log");
    let mut bytes = fs::read(&path).expect("a segment");
    let found = bytes.windows(value.len()).position(|part| part == value.as_bytes());
    bytes[found.expect("the value")] ^= 1;
    let (mut start, mut fixed) = (0, Vec::new());
    for batch in keld_record::batches(bytes.clone().into()) {
        let batch = batch.expect("a batch");
        fixed.push((start + 17, batch.computed_crc().to_be_bytes()));
        start += batch.bytes().len();
    }
    for (at, crc) in fixed {
        bytes[at..at + 4].copy_from_slice(&crc);
    }
    fs::write(path, bytes).expect("written");
}

#[test]
fn a_link_mirrors_schemas_and_acls_from_a_secured_source_and_both_clusters_write() {
    let west = SecuredNode::start_with(&OPTIONS);
    let options =
        OPTIONS.iter().fold(NodeOptions::default(), |all, (name, value)| all.with(name, value));
    let mut east = alone_with("cHJvdGVjdGVkLWVhc3QtMQ", options);
    let lines = format!(
        "security.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-512\nssl.truststore.type=PEM\n\
         ssl.truststore.location={}\n\
         sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \
         username=\"anna\" password=\"{PASSWORD}\";\n",
        west.certificate("ca")
    );
    let file = west.file("west.properties", &lines);
    let from = format!("--from {} --from-config {file}", west.address("LOGIN"));

    let (at_west, at_east) = (registry(&west.node), registry(&east));
    let schema = |text: &str| json!({ "schema": format!("\"{text}\"") });
    for (subject, text) in [("a", "int"), ("b", "long")] {
        let path = format!("/subjects/{subject}/versions");
        assert_eq!(call(&at_west, "POST", &path, &schema(text)).expect("an answer").0, 200);
    }
    compacted(&west.node, "users");
    acl(&west.node, &["add", "eve", "read", "-t", "users"]);
    acl(&east, &["add", "local", "read", "-t", "users"]);
    let made = link(&east, &format!("create west {from} --topics _schemas,users --acls User:*"));
    assert_eq!((&made["state"], &made["what"]), (&json!("active"), &json!("")), "{made}");
    until_same((&west.node, "_schemas"), (&east, "_schemas"), 1);
    eventually("the last user is here", || {
        // Each cluster compacts independently, so only the end has to match.
        let [one, other] =
            [&west.node, &east].map(|node| stored(&node.bootstrap(), "users", 0, 899));
        if one? == other? { Ok(()) } else { Err("not yet".to_owned()) }
    });
    for id in 1..=2 {
        let path = format!("/schemas/ids/{id}");
        let there = call(&at_west, "GET", &path, &Value::Null).expect("an answer");
        eventually("the schema has its id here", || {
            let here = call(&at_east, "GET", &path, &Value::Null).map_err(|it| it.to_string())?;
            if here == there { Ok(()) } else { Err(format!("{here:?}")) }
        });
    }
    let refused =
        call(&at_east, "POST", "/subjects/c/versions", &schema("bytes")).expect("an answer");
    assert!(refused.0 >= 400 && refused.1.to_string().contains("mirror"), "{refused:?}");
    eventually("the ACL is copied", || {
        let acls = acl(&east, &["list"]);
        if acls.contains("eve") { Ok(()) } else { Err(acls) }
    });
    acl(&west.node, &["remove", "eve", "-t", "users"]);
    eventually("the ACL is deleted", || {
        let acls = acl(&east, &["list"]);
        assert!(acls.contains("local"), "{acls}");
        if acls.contains("eve") { Err(acls) } else { Ok(()) }
    });

    // Both clusters write to a topic of the same name.
    let mut drivers = [&west.node, &east].map(|node| start(Client::FranzGo, &node.bootstrap()));
    for (driver, name) in drivers.iter_mut().zip(["west", "east"]) {
        driver.call("create_topic", json!({ "topic": "both", "partitions": 1 }));
        let records = numbered(10, &format!("by-{name}"));
        let written =
            json!({ "topic": "both", "partition": 0, "codec": "none", "records": records });
        driver.call("produce", written);
    }
    link(
        &west.node,
        &format!("create easts --from {} --topics both --prefix east.", east.bootstrap()),
    );
    until_same((&east, "both"), (&west.node, "east.both"), 1);
    let made = link(&east, &format!("create wests {from} --topics both,east.both --prefix west."));
    let told = made["topics"].to_string();
    assert!(told.contains("already a mirror"), "{told}");
    until_same((&west.node, "both"), (&east, "west.both"), 1);
    let at = json!({ "group": "billing", "topic": "both", "partition": 0, "offset": 4 });
    drivers[0].call("alter_offset", at);
    eventually("the group's offset is here", || {
        let at = json!({ "group": "billing", "topic": "west.both", "partition": 0 });
        let found = drivers[1].call("committed", at);
        if found == json!(4) { Ok(()) } else { Err(found) }
    });
    assert_eq!(produce(&mut drivers[1], "both", 0, &numbered(1, "more")), [10]);

    // `_schemas` fails over like any other topic, and skips the IDs that lost schemas may have.
    link(&east, "failover west _schemas");
    eventually("a new schema has an unused ID", || {
        let (status, answer) =
            call(&at_east, "POST", "/subjects/c/versions", &schema("bytes")).expect("an answer");
        if status == 200 && answer["id"] == 10_003 { Ok(()) } else { Err(answer) }
    });
    // A repeated failover cannot know whether the first one got that far.
    link(&east, "failover west _schemas");
    eventually("the IDs are skipped again", || {
        let (status, answer) =
            call(&at_east, "POST", "/subjects/d/versions", &schema("float")).expect("an answer");
        if status == 200 && answer["id"] == 20_004 { Ok(()) } else { Err(answer) }
    });

    // `verify` finds a record that changed on disk and reports its offset.
    east.stop().expect("a clean stop");
    flip(&east, "west.both-0", "by-west-7");
    east.start().expect("it starts");
    for (name, differs) in [("west", json!([null])), ("wests", json!([7]))] {
        let line = format!("keld link verify {name} --from-config {file} -b $AT -o json || true");
        let said = shell(&line, &[("AT", &east.bootstrap())]);
        let rows: Value = serde_json::from_str(&said).expect("JSON");
        let found = rows.as_array().expect("rows").iter().map(|row| row["differs_at"].clone());
        assert_eq!(Value::Array(found.collect()), differs, "{said}");
    }
    let output = east.output();
    assert!(!output.contains(PASSWORD), "the log contains a password");
}
