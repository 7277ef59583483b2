//! A table keeps its columns, types and sums across restarts and upgrades.

use std::os::unix::fs::MetadataExt as _;

use serde_json::json;

use super::super::decoder::Batch;
use super::super::fingerprint::head_sum;
use super::Source;

#[test]
fn a_csv_position_of_release_5_repeats_no_row_and_keeps_the_header() {
    let mut source = Source::new("logs/*.csv");
    source.settings.extend([("source.format", "csv"), ("source.infer.types", "true")]);
    let text = "item;n\r\nlamp;2\r\ndesk;3\r\n";
    source.append("stock.csv", text);

    let metadata = source.path("stock.csv").metadata().expect("there");
    let checked = text.trim_end().as_bytes();
    let mut crc = flate2::Crc::new();
    crc.update(checked);
    let cursor = json!({
        "position": text.len(), "lines": 3, "is_after_return": false, "is_in_row": false,
        "is_in_array": false, "in_item": null,
    });
    let header = json!({ "separator": b';', "cells": ["item", "n"], "is_spaced": false });
    let position = json!({
        "path": source.path("stock.csv"), "end": text.len(),
        "head": checked.len(), "sum": head_sum(checked),
        "rows": { "checkpoint": { "cursor": cursor, "header": header }, "skip_until": 0 },
        "tail": { "from": 0, "length": checked.len(), "crc": crc.sum() },
    });
    let key = format!("{}-{}", metadata.dev(), metadata.ino());
    source.stored = [(key, position), ("begun".into(), json!(true))].into();
    source.stored_ms = source.now().wall_ms;

    source.append("stock.csv", "rug;4\r\n");
    source.run(3);
    source.stop();
    source.append("stock.csv", "sofa;5\r\n");
    source.run(3);
    let rows = [json!({ "item": "rug", "n": 4 }), json!({ "item": "sofa", "n": 5 })];
    assert_eq!(source.records, rows);
    assert_eq!(source.failure(), None);

    // The sums include the rows that release 5 wrote.
    source.append("stock.csv", "Total;14\r\n");
    let (mut catalog, mut batch) = (source.start(), Batch::default());
    catalog.scan(source.now());
    catalog.read(source.now());
    catalog.emit(&mut batch);
    let errors = Vec::from_iter(batch.items.iter().filter_map(|it| it.parse_error.as_deref()));
    assert!(
        matches!(errors[..], [it] if it.contains("line 6: the row has the totals")),
        "{errors:?}"
    );
}

#[test]
fn the_last_row_of_a_large_export_decides_a_type_too() {
    let rows = format!("1,{}\n", "x".repeat(9000)).repeat(120);
    for name in ["orders.csv", "orders.csv.gz"] {
        let mut source = Source::new("logs/*.csv*");
        source.settings.extend([("source.format", "csv"), ("source.infer.types", "true")]);
        source.append("orders.csv", format!("id,note\n{rows}A2,x\n"));
        if name != "orders.csv" {
            source.compress("orders.csv", name);
        }

        source.run(10);
        assert_eq!(source.records.len(), 121, "{name}");
        assert!(source.records.iter().all(|it| it["id"].is_string()), "{name}");
    }
}

#[test]
fn a_table_that_is_rotated_without_a_new_header_keeps_its_columns() {
    let mut source = Source::new("logs/*.csv");
    source.settings.push(("source.format", "csv"));
    source.append("visits.csv", "user,act\nann,login\n");
    source.run(3);

    source.copy("visits.csv", "visits.csv.1");
    source.overwrite("visits.csv", "");
    source.run(3);
    source.append("visits.csv", "bob,login\n");
    source.run(3);

    source.stop();
    source.append("visits.csv", "cy,login\n");
    source.rename("visits.csv.1", "visits.csv.2");
    source.rename("visits.csv", "visits.csv.1");
    source.append("visits.csv", "di,login\n");
    source.run(10);

    let rows = ["ann", "bob", "cy", "di"].map(|user| json!({ "user": user, "act": "login" }));
    assert_eq!(source.records, rows);
    assert_eq!(source.failure(), None);
}
