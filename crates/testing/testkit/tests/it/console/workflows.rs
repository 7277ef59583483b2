//! Console tests for records, running clients and cluster links.

use super::{Visitor, ask, keld, token};
use crate::links::{alone, link};
use crate::registry::call;
use crate::support::{numbered, start};
use keld_testkit::{Client, TestNode, eventually};
use serde_json::{Value, json};
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;
use std::time::Duration;

/// Tests the web console's record browser: it pages to older records, seeks by offset and by time,
/// and deletes the oldest records.
pub(super) fn page_records(visitor: &mut Visitor, bootstrap: &str) {
    // One record per minute from 2026-01-01T00:00Z, which is 01:00 in the browser's time zone.
    let record = |number: i64| {
        let timestamp = 1_767_225_600_000 + number * 60_000;
        format!("{}\n", json!({ "value": format!("number {number}."), "timestamp": timestamp }))
    };
    keld(bootstrap, &["topic", "create", "dated", "-c", "retention.ms=-1"], "");
    keld(bootstrap, &["produce", "dated", "-J"], &(0..120).map(record).collect::<String>());
    visitor.go("topics/dated");
    for shown in ["100 records shown", "120 records shown"] {
        visitor.press("Load older");
        visitor.see(shown);
    }
    visitor.see("number 0.");
    for (way, label, place, shown, first) in [
        (
            "offset",
            "Offset (negative counts from the end)",
            "115",
            "5 records shown",
            "number 115.",
        ),
        ("time", "Time (Europe/Zurich)", "2026-01-01T02:50", "10 records shown", "number 110."),
    ] {
        visitor.choose("Start position", way);
        visitor.fill(label, place);
        visitor.press("Search");
        visitor.see(shown);
        assert_eq!(visitor.act("read", json!({ "selector": ".record .data" })), first);
    }

    visitor.go("topics/dated/partitions");
    visitor.press("Delete records");
    visitor.fill("Delete records before", "-2");
    visitor.answer("Preview");
    visitor.see("118 records will be permanently deleted");
    let left = || keld(bootstrap, &["consume", "dated", "-o", "beginning", "-e"], "");
    assert_eq!(left().lines().count(), 120, "a preview changes nothing");
    visitor.answer("Delete records");
    visitor.see("Deleted 118 records");
    assert_eq!(left(), "number 118.\nnumber 119.\n");
}

/// Opens the dialog that resends a record of a single-partition topic.
#[track_caller]
fn open_republish_dialog(visitor: &mut Visitor, topic: &str, offset: usize) {
    visitor.go(&format!("topics/{topic}?from=offset&at={offset}"));
    visitor.see(&format!("-o {offset} "));
    visitor.act("click", json!({ "selector": format!("[data-key='m0:{offset}'] > button") }));
    visitor.press("Republish");
    visitor.see("byte for byte");
}

/// Key, value and headers of a record as they are stored.
fn stored(bootstrap: &str, topic: &str, offset: usize) -> Value {
    let words = ["consume", topic, "-o", &offset.to_string(), "-c", "1", "-e", "-J"];
    let mut record: Value = serde_json::from_str(&keld(bootstrap, &words, "")).expect("a record");
    let members = record.as_object_mut().expect("an object");
    members.retain(|name, _| !["offset", "timestamp"].contains(&name.as_str()));
    record
}

/// Tests that a record resent from the web console is byte-identical to the original, except for
/// the parts that the user edited.
pub(super) fn republish(visitor: &mut Visitor, bootstrap: &str, registry: &str) {
    let register = |fields: Value| {
        let schema = json!({ "type": "record", "name": "Key", "fields": fields }).to_string();
        let body = json!({ "schema": schema });
        let (_, answer) =
            call(registry, "POST", "/subjects/again-key/versions", &body).expect("an answer");
        answer["id"].as_u64().unwrap_or_else(|| panic!("{answer}"))
    };
    let id = json!({ "name": "id", "type": "long" });
    let first = register(json!([id]));
    let latest = register(json!([id, { "name": "note", "type": "string", "default": "" }]));
    let odd = json!([
        { "key": "binary", "value_hex": "ff00" }, { "key_hex": "fe", "value": "" },
        { "key": "none", "value": null }, { "key": " spaces ", "value": " around " },
        { "key": "a:b", "value": "two\r\nlines" }, { "key": "two\nlines", "value": "{" },
        { "key": "long", "value": "h".repeat(9_000) }, { "key": "plain", "value": "a: b" },
    ]);
    let by_schema = format!("00{first:08x}54");
    let records = [
        json!({ "key": "k".repeat(9_000), "value": "a line\r\nanother\n\r".repeat(1_000) }),
        json!({ "key_hex": "00ff", "value_hex": "ff0d0a00".repeat(3_000), "headers": odd }),
        json!({ "key_hex": by_schema, "value_hex": by_schema }),
    ];
    keld(bootstrap, &["topic", "create", "again"], "");
    keld(bootstrap, &["produce", "again", "-J"], &records.map(|it| format!("{it}\n")).concat());
    let written = |visitor: &mut Visitor, offset: usize| {
        visitor.answer("Produce");
        visitor.see(&format!("Produced to partition 0 at offset {offset}"));
        stored(bootstrap, "again", offset)
    };
    for offset in 0..3 {
        open_republish_dialog(visitor, "again", offset);
        if offset == 1 {
            visitor.picture("again");
        }
        assert_eq!(written(visitor, offset + 3), stored(bootstrap, "again", offset), "{offset}");
    }

    open_republish_dialog(visitor, "again", 1);
    visitor.fill("Value", "ff 01");
    let mut wanted = stored(bootstrap, "again", 1);
    (wanted["value"], wanted["value_base64"]) = (json!("\u{fffd}\u{1}"), json!("/wE="));
    assert_eq!(written(visitor, 6), wanted);

    open_republish_dialog(visitor, "again", 2);
    visitor.fill("Key", r#"{"id":7,"note":"n"}"#);
    let mut wanted = stored(bootstrap, "again", 2);
    let latest = char::from(u8::try_from(latest).expect("few schemas"));
    wanted["key"] = json!(format!("\0\0\0\0{latest}\u{e}\u{2}n"));
    assert_eq!(written(visitor, 7), wanted);
}

/// Tests that the web console displays a 10 MB record without breaking its layout and can resend
/// it. Also tests that abandoned record searches stop counting against the limit on concurrent
/// searches.
pub(super) fn handle_large_records(visitor: &mut Visitor, bootstrap: &str, address: &str) {
    keld(bootstrap, &["topic", "create", "large", "-c", "max.message.bytes=20000000"], "");
    keld(bootstrap, &["produce", "large"], &"small\n".repeat(10_000));
    let head =
        |request: &str| format!("{request} HTTP/1.1\r\nHost: {address}\r\n{}", token(address));
    let value = format!("{{\"text\":\"{}\"}}", "0123456789".repeat(1_000_000));
    let body = json!({ "topic": "large", "record": { "value": value } }).to_string();
    let (status, _) = ask(address, &head("POST /console/api/record"), &body);
    assert!(status.contains("200"), "{status}");

    // Each search's results exceed the socket buffer, so it runs until its connection is dropped.
    let search = head("GET /console/api/records?topic=large&find=text&count=2&bytes=20000000");
    let begun = |_| {
        let mut stream = TcpStream::connect(address).expect("connected");
        stream.set_read_timeout(Some(Duration::from_secs(60))).expect("set");
        write!(stream, "{search}\r\n\r\n").expect("asked");
        let mut lines = BufReader::new(&stream).lines().map(|line| line.expect("its turn"));
        assert!(lines.any(|line| line == "event: begin"));
        stream
    };
    // At most four searches run at once, so the next four start only if these release their slots.
    drop([0, 1, 2, 3].map(begun));
    drop([4, 5, 6, 7].map(begun));

    open_republish_dialog(visitor, "large", 10_000);
    visitor.answer("Produce");
    visitor.see("Produced to partition 0 at offset 10,001");
    let again = keld(bootstrap, &["consume", "large", "-o", "10001", "-c", "1", "-e"], "");
    assert!(again.trim_end() == value, "{} bytes", again.len());
    visitor.see("Full size: 9.5");
    visitor.press("Show all");
    visitor.see("Showing the first 1,000,000 characters");
    assert_eq!(visitor.act("flaws", json!({})), json!([]));
}

/// Tests that the web console shows the groups of each group protocol with their members, and an
/// open transaction.
pub(super) fn show_clients(visitor: &mut Visitor, bootstrap: &str) {
    let mut driver = start(Client::FranzGo, bootstrap);
    for protocol in ["classic", "consumer"] {
        let group = format!("by-{protocol}");
        let join = json!({ "consumer": group, "group": group, "topics": ["orders"], "protocol": protocol });
        driver.call("join", join);
    }
    driver.call("transactor", json!({ "producer": "p", "transactional_id": "paying" }));
    driver.call("begin", json!({ "producer": "p" }));
    let records = numbered(1, "open");
    driver.call(
        "write",
        json!({ "producer": "p", "topic": "dated", "partition": 0, "records": records }),
    );
    visitor.go("brokers");
    visitor.see("Open transactions");
    visitor.see("paying");
    for group in ["by-classic", "by-consumer"] {
        eventually("the member has its partitions", || {
            let own = driver.call("assignment", json!({ "consumer": group }));
            if own.as_array().is_some_and(|own| own.len() == 3) { Ok(()) } else { Err(own) }
        });
        visitor.go(&format!("groups/{group}"));
        visitor.see(&format!("keld group describe {group}"));
        ["Stable", "1 member.", "orders-2"].iter().for_each(|text| visitor.see(text));
        let members = json!({ "selector": "table[aria-label=Members] tbody tr" });
        assert_eq!(visitor.act("count", members), 1);
    }
    visitor.picture("group-with-members");
    visitor.go("groups/workers");
    visitor.see("jobs-0");
    visitor.go("groups");
    visitor.see("keld group list");
    let script =
        "[...document.querySelectorAll('td[data-label=Type]')].map((it) => it.textContent)";
    let kinds = visitor.act("evaluate", json!({ "script": script }));
    assert_eq!(kinds, json!(["classic", "consumer", "share"]));
}

/// Tests managing two cluster links in the web console. One link is paused and promoted, and the
/// other is failed over.
pub(super) fn manage_links(visitor: &mut Visitor, node: &TestNode) {
    let west = alone("d2VzdC13ZXN0LXdlc3QtMQ");
    let (there, here) = (west.bootstrap(), node.bootstrap());
    keld(&there, &["topic", "create", "planned", "sudden"], "");
    for topic in ["planned", "sudden"] {
        keld(&there, &["produce", topic], "from there");
        link(node, &format!("create west-{topic} --from {there} --topics {topic}"));
    }
    visitor.go("links");
    ["west-planned", "active", &there].iter().for_each(|text| visitor.see(text));
    visitor.picture("links-with-data");
    visitor.act("press", json!({ "role": "link", "name": "west-planned" }));
    visitor.see("mirrored");
    visitor.press("Pause");
    visitor.act("see", json!({ "text": "paused", "within": "header.title" }));
    visitor.press("Resume");
    visitor.act("see", json!({ "text": "active", "within": "header.title" }));
    for (topic, button) in [("planned", "Promote"), ("sudden", "Fail over")] {
        let read = || keld(&here, &["consume", topic, "-o", "beginning", "-e"], "");
        eventually("the record is here", || (!read().is_empty()).then_some(()).ok_or("not yet"));
        eventually("the source confirms that nothing is missing", || {
            let described = link(node, &format!("describe west-{topic}"));
            if described["behind_records"] == 0 { Ok(()) } else { Err(described) }
        });
        visitor.go(&format!("links/west-{topic}"));
        visitor.see(&format!("keld link describe west-{topic}"));
        visitor.press(button);
        visitor.act("see", json!({ "text": "0 records", "within": "dialog td" }));
        if topic == "sudden" {
            visitor.picture("failover");
            visitor.answer(button);
            visitor.see("Accept the loss to fail over");
            visitor.act("check", json!({ "label": "I accept that records may be lost" }));
        }
        visitor.answer(button);
        visitor.see(&format!("The topics of west-{topic} now accept writes"));
        keld(&here, &["produce", topic], "from here");
        assert_eq!(read(), "from there\nfrom here\n");
    }
}
