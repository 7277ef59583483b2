//! A file pipe writes the events that a program logged, also across a pause and a rotation.

use std::fs;

use serde_json::json;

use crate::link_offset_sync::wait_for;
use crate::log_pipes::{append, fields, follow, pause, start};
use crate::record_search::ok;

#[test]
fn split_lines_traces_and_the_repeated_hour_survive_a_pause_and_a_rotation() {
    let root = tempfile::tempdir().expect("a directory");
    let dev = start(root.path());
    let [container, clock] = ["container.log", "clock.log"].map(|name| root.path().join(name));
    let entry = |stream: &str, text: &str| {
        let line = json!({ "log": text, "stream": stream, "time": "2026-12-24T12:00:00Z" });
        append(&container, &line.to_string());
    };

    entry("stdout", r#"{"card":"4111","#);
    entry("stderr", "12:00:00 ERROR broke\n");
    entry("stdout", r#""msg":"#);
    entry("stderr", "\tat shop.Cart.total(Cart.java:8)\n");
    append(&clock, "2025-10-26 02:50:00 first pass");
    follow(&dev, "box", &container, &["to=box", "step.1=remove .attrs.card"]);
    follow(&dev, "clock", &clock, &["to=clock", "source.zone=Europe/Berlin"]);
    let trace = "broke\n\tat shop.Cart.total(Cart.java:8)";
    wait_for(&json!([trace]), || fields(&dev, "box", "/msg").into());
    wait_for(&1, || fields(&dev, "clock", "/ts").len());

    for pipe in ["box", "clock"] {
        pause(&dev, pipe);
    }
    fs::rename(&container, root.path().join("container.log.1")).expect("renamed");
    entry("stdout", "\"paid\"}\n");
    entry("stdout", "closing\n");
    append(&clock, "2025-10-26 02:05:00 second pass");
    fs::rename(&clock, root.path().join("clock.log.1")).expect("renamed");
    append(&clock, "2025-10-26 02:55:00 second pass");
    for pipe in ["box", "clock"] {
        ok(&dev, &format!("pipe resume {pipe}"), "");
    }

    wait_for(&json!([trace, "paid", "closing"]), || fields(&dev, "box", "/msg").into());
    assert!(!json!(fields(&dev, "box", "")).to_string().contains("\"4111"));
    let times = ["00:50", "01:05", "01:55"].map(|time| format!("2025-10-26T{time}:00.000Z"));
    wait_for(&json!(times), || fields(&dev, "clock", "/ts").into());
}

#[test]
fn a_removed_field_in_a_part_of_a_line_reaches_no_topic() {
    let root = tempfile::tempdir().expect("a directory");
    let dev = start(root.path());
    let log = root.path().join("shop.log");
    let long = json!({ "card": "secret", "basket": "x".repeat(3000) });
    append(&log, r#"2026-12-24T12:00:00Z stdout F x","card":"secret"}"#);
    append(&log, &long.to_string());
    append(&log, r#"{"card":"secret","msg":"paid"}"#);

    let settings = ["to=shop", "step.1=remove .attrs.card", "source.event.bytes.max=2000"];
    follow(&dev, "shop", &log, &settings);
    wait_for(&json!(["paid"]), || fields(&dev, "shop", "/msg").into());

    let records = |topic: &str| ok(&dev, &format!("consume {topic} -o beginning -e -f %h%s"), "");
    let refused = records("shop-errors");
    assert_eq!(refused.matches("only a part of a line").count(), 3, "{refused}");
    assert!(!(refused + &records("shop")).contains("secret"));
}
