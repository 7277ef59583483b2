//! Browser checks of the group pages: resets of single partitions, groups without commits, deleted
//! topics and 10,000 groups.

use std::thread;

use keld_testkit::{Broker, Client, Connection, NodeOptions, TestNode, eventually};
use serde_json::{Value, json};

use super::fixture::Target;
use super::{Visitor, console, keld};
use crate::support::start;

pub(super) fn check(visitor: &mut Visitor, target: &Target<'_>) {
    let bootstrap = &target.bootstrap;
    keld(bootstrap, &["topic", "create", "reset-a", "reset-b", "-p", "4"], "");
    for partition in ["0", "1", "2", "3"] {
        keld(bootstrap, &["produce", "reset-a", "-p", partition], "1\n2\n3\n");
    }
    let both = ["--topic", "reset-a", "--topic", "reset-b", "--to", "earliest", "--execute"];
    keld(bootstrap, &[&["group", "reset", "resetter"][..], &both].concat(), "");
    let committed = || {
        let rows = keld(bootstrap, &["group", "lag", "resetter", "-o", "json"], "");
        let rows: Vec<Value> = serde_json::from_str(&rows).expect("rows");
        rows.iter().filter_map(|row| row["committed"].as_i64()).collect::<Vec<_>>()
    };
    visitor.go("groups/resetter");
    visitor.press("Reset partition reset-a-1");
    visitor.choose("Reset to", "offset");
    visitor.fill("Position", "2");
    visitor.answer("Preview");
    visitor.see("Review the new offsets");
    visitor.picture(&target.named("reset-partition"));
    visitor.answer("Reset offsets");
    visitor.see("Reset the offsets of resetter in 1 partition");
    assert_eq!(committed(), [0, 2, 0, 0, 0, 0, 0, 0]);

    visitor.press("Reset offsets");
    visitor.choose("Reset to", "latest");
    for (topic, partitions, text) in [
        ("", "0", "Choose the topic of these partitions"),
        ("reset-a", "3-1", "is not a partition or a range"),
        ("reset-a", "9", "there is no partition 9"),
        ("reset-a", "0, 2-3", "Review the new offsets"),
    ] {
        visitor.choose("Topic", topic);
        visitor.fill("Partitions", partitions);
        visitor.answer("Preview");
        visitor.see(text);
    }
    // New records do not call for another preview, or a busy topic could never be reset.
    keld(bootstrap, &["produce", "reset-a", "-p", "0"], "4\n");
    visitor.answer("Reset offsets");
    visitor.see("Reset the offsets of resetter in 3 partitions");
    assert_eq!(committed(), [4, 2, 3, 3, 0, 0, 0, 0]);

    // A member that never commits, and whose topic is then deleted.
    let mut driver = start(Client::FranzGo, bootstrap);
    let join = json!({ "consumer": "c", "group": "reset-idle", "topics": ["reset-a"], "protocol": "consumer" });
    driver.call("join", join);
    eventually("the member has its partitions", || {
        let own = driver.call("assignment", json!({ "consumer": "c" }));
        if own.as_array().is_some_and(|own| own.len() == 4) { Ok(()) } else { Err(own) }
    });
    visitor.go("groups/reset-idle");
    visitor.see("Consumer lag: 13 records");
    visitor.act("see", json!({ "text": "none", "within": "td[data-label='Committed offset']" }));
    visitor.press("Reset offsets");
    visitor.see("The group has 1 active member");
    visitor.answer("Cancel");
    keld(bootstrap, &["topic", "delete", "reset-a"], "");
    visitor.go("groups?match=reset");
    let lag = |group: &str| format!("[data-key=r{group}] td[data-label='Consumer lag']");
    visitor.act("see", json!({ "text": "unknown", "within": lag("reset-idle") }));
    visitor.act("see", json!({ "text": "0", "exact": true, "within": lag("resetter") }));
    visitor.go("groups/reset-idle");
    visitor.see("The group has not committed any offsets");
    visitor.press("Reset offsets");
    visitor.fill("Topic", "reset-a");
    visitor.answer("Preview");
    visitor.see("topic reset-a does not exist");
    visitor.answer("Cancel");
    visitor.go("topics");
    driver.call("close", json!({ "consumer": "c" }));
    keld(bootstrap, &["group", "delete", "resetter"], "");
    keld(bootstrap, &["topic", "delete", "reset-b"], "");
}

/// Commits offset 1 for partition 0 of the topic `many` on behalf of `group`, using OffsetCommit
/// version 2.
fn commit(connection: &mut Connection, group: &str) {
    let string = |text: &str| {
        let length = u16::try_from(text.len()).expect("short").to_be_bytes();
        [&length[..], text.as_bytes()].concat()
    };
    let header = [&[0, 8, 0, 2, 0, 0, 0, 1][..], &string("")].concat();
    let member = [&string(group)[..], &[0xff; 4], &string(""), &[0xff; 8]].concat();
    let partition = [&[0; 4][..], &1_i64.to_be_bytes(), &string("")].concat();
    let one = 1_i32.to_be_bytes();
    let request = [&header[..], &member, &one, &string("many"), &one, &partition].concat();
    // The coordinator may still be loading.
    eventually("the offset is committed", || {
        let response = connection.exchange(&request).expect("a response");
        if response.ends_with(&[0, 0]) { Ok(()) } else { Err(format!("{response:?}")) }
    });
}

#[test]
fn pages_show_ten_thousand_groups_a_page_at_a_time() {
    let node = TestNode::started(Broker::Keld, NodeOptions::default()).expect("a node");
    let bootstrap = &node.bootstrap();
    keld(bootstrap, &["topic", "create", "many"], "");
    keld(bootstrap, &["produce", "many"], "1\n2\n3\n");
    keld(bootstrap, &["group", "reset", "g0000", "--topic", "many", "--to", "1", "--execute"], "");
    thread::scope(|scope| {
        for hundreds in 0..100 {
            scope.spawn(move || {
                let mut connection = Connection::open(bootstrap).expect("connected");
                (0..100).for_each(|it| commit(&mut connection, &format!("g{hundreds:02}{it:02}")));
            });
        }
    });
    let mut visitor = Visitor::at(&format!("{}#/groups", console(&node)));
    visitor.see("1–50 of 10,000");
    let lag_is_shown = |visitor: &mut Visitor, group: &str| {
        let cell = format!("[data-key=r{group}] td[data-label='Consumer lag']");
        visitor.act("see", json!({ "text": "2", "exact": true, "within": cell }));
    };
    lag_is_shown(&mut visitor, "g0049");
    visitor.press("Next");
    lag_is_shown(&mut visitor, "g0099");
    assert_eq!(visitor.act("count", json!({ "selector": "tbody tr" })), 50);
    visitor.fill("Search groups", "g9999");
    lag_is_shown(&mut visitor, "g9999");
    visitor.go("groups/g9999");
    visitor.see("Consumer lag: 2 records");
    visitor.go("topics/many/readers?skip=9950");
    visitor.see("9,951–10,000 of 10,000");
    visitor.is_content();
}
