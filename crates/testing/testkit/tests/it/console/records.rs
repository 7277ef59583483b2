//! Browser tests of the web console's topic page: the page header, the columns of the record table
//! and record exports.

use serde_json::{Value, json};

use super::fixture::Target;
use super::{Visitor, keld};

const LARGE: &str = "123456789012345678901234567890.10";

pub(super) fn check(visitor: &mut Visitor, target: &Target<'_>) {
    columns_and_whole_exports(visitor, target);
    unusual_records_survive(visitor, &target.bootstrap);
    internal_topics_are_hidden(visitor, &target.bootstrap);
    schemas_are_decoded(visitor, target);
}

/// Tests that the web console decodes Avro records with their registered schema. The Kafka cluster
/// and the Keld cluster both use the Keld node's Schema Registry.
fn schemas_are_decoded(visitor: &mut Visitor, target: &Target<'_>) {
    let bootstrap = &target.bootstrap;
    let registry = if target.is_keld { bootstrap } else { &target.other_bootstrap };
    let schema = r#"{"type":"record","name":"Id","fields":[{"name":"id","type":"long"}]}"#;
    let registered = keld(
        registry,
        &["schema", "register", "shop-ids", "-", "--format=avro", "-o", "json"],
        schema,
    );
    let registered: Value = serde_json::from_str(&registered).expect("JSON");
    let id = registered["id"].as_u64().unwrap_or_else(|| panic!("{registered}"));
    // The numbers 1 and 2^63 - 1.
    let values = [(id, "02"), (id, "feffffffffffffffff01")];
    let line = |(id, data)| format!("{}\n", json!({ "value_hex": format!("00{id:08x}{data}") }));
    keld(bootstrap, &["topic", "create", "shop-ids"], "");
    keld(bootstrap, &["produce", "shop-ids", "-J"], &values.map(line).concat());
    visitor.go("topics/shop-ids?where=.id > 1&columns=.id");
    visitor.see("9223372036854775807");
    let csv = export(visitor, "all", "csv");
    assert!(csv.lines().count() == 2 && csv.ends_with(",9223372036854775807\r\n"), "{csv}");

    // A record with an unknown schema is exported as it is, but a condition cannot decide on it.
    keld(bootstrap, &["produce", "shop-ids", "-J"], &line((9999, "02")));
    visitor.go("topics/shop-ids");
    visitor.see("3 records shown");
    assert_eq!(json_lines(&export(visitor, "all", "jsonl"))[0]["value"], r#"{"id":1}"#);
    visitor.see("1 record could not be deserialized");
    visitor.answer("Cancel");
    visitor.go("topics/shop-ids?where=.id > 1");
    visitor.see("schema 9999 is not known");
    visitor.go("topics");
    keld(bootstrap, &["topic", "delete", "shop-ids"], "");
}

fn export(visitor: &mut Visitor, scope: &str, format: &str) -> String {
    visitor.press("Export");
    visitor.choose("Records", scope);
    visitor.choose("Format", format);
    let file = visitor.act("download", json!({ "name": "Export", "within": "dialog" }));
    assert!(file["name"].as_str().is_some_and(|name| name.ends_with(format)), "{}", file["name"]);
    file["text"].as_str().expect("text").to_owned()
}

fn json_lines(text: &str) -> Vec<Value> {
    text.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect()
}

fn columns_and_whole_exports(visitor: &mut Visitor, target: &Target<'_>) {
    let bootstrap = &target.bootstrap;
    let limits = ["-c", "retention.ms=259200000", "-c", "retention.bytes=1073741824"];
    keld(bootstrap, &[&["topic", "create", "shop-orders", "-p", "3"][..], &limits].concat(), "");
    // Each partition has more than one chunk of an export.
    let orders = (0..3000).map(|id: usize| {
        let name = ["Anna Keller", "José Núñez", "Mei Tanaka", "Zoë Adeyemi"][id % 4];
        let city = ["Zürich", "Sevilla", "Osaka"][id % 3];
        let customer = json!({ "name": name, "address": { "city": city } });
        let value = json!({
            "id": id, "customer": customer, "total": id * 37 % 500, "note": "n".repeat(300),
        });
        format!("{}\n", json!({ "key": format!("order-{id}"), "value": value.to_string() }))
    });
    keld(bootstrap, &["produce", "shop-orders", "-J"], &orders.collect::<String>());
    visitor.go("topics/shop-orders");
    visitor.see("50 records shown");
    visitor.see("3 d or 1 GiB per partition");
    assert_eq!(visitor.act("read", json!({ "selector": ".facts dd" })), "delete");

    let all = json_lines(&export(visitor, "all", "jsonl"));
    let mut stored = json_lines(&keld(
        bootstrap,
        &["consume", "shop-orders", "-o", "beginning", "-e", "-J"],
        "",
    ));
    stored.sort_by_key(|record| (record["partition"].as_i64(), record["offset"].as_i64()));
    assert!(all.len() == 3000 && all == stored, "{} records", all.len());

    visitor.press("Columns");
    for field in [".customer.name", ".customer.address.city", ".total"] {
        visitor.act("check", json!({ "label": field }));
    }
    visitor.fill("Another field", "total");
    visitor.answer("Apply");
    visitor.see("expected .FIELD, key.FIELD, header.NAME or value");
    visitor.fill("Another field", "");
    visitor.answer("Apply");
    visitor.act("see", json!({ "text": "Zürich", "exact": true, "within": ".records" }));
    visitor.picture(&target.named("columns"));

    // A record that arrives later is not among those shown.
    let script =
        "[...document.querySelectorAll('.record .key')].map((it) => it.textContent).sort()";
    let shown = visitor.act("evaluate", json!({ "script": script }));
    keld(bootstrap, &["produce", "shop-orders"], r#"{"id":-1}"#);
    let exported = json_lines(&export(visitor, "shown", "jsonl"));
    let mut keys: Vec<_> = exported.iter().map(|record| record["key"].as_str()).collect();
    keys.sort_unstable();
    assert_eq!(json!(keys), shown);
    assert!(exported.iter().all(|it| it[".total"].is_number() && it.get("value").is_none()));

    visitor.go("topics/shop-orders?where=.id >= 2900&columns=.id");
    visitor.see("50 records shown");
    assert_eq!(export(visitor, "all", "csv").lines().count(), 1 + 100);

    keld(bootstrap, &["topic", "trim", "shop-orders", "--to", "latest", "--execute"], "");
    visitor.press("Export");
    visitor.answer("Export");
    visitor.see("No file was saved: cannot export offsets");
    visitor.see("some of these records have been deleted");
    visitor.picture(&target.named("export"));
    visitor.answer("Cancel");
}

fn unusual_records_survive(visitor: &mut Visitor, bootstrap: &str) {
    keld(bootstrap, &["topic", "create", "shop-odd", "-c", "cleanup.policy=compact"], "");
    let long = "x".repeat(20_000);
    let fields = format!(r#"{{"pad":"{long}","n":{LARGE},"f":"=1+1","z":null}}"#);
    let records = [
        json!({ "key": "=cmd()", "value": "a,\"b\"\r\n雪", "headers": [{ "key": "h", "value": null }] }),
        json!({ "key": "", "value": null }),
        json!({ "key": "-5", "value_hex": "ff00" }),
        json!({ "key": "@x", "value": fields }),
    ];
    keld(bootstrap, &["produce", "shop-odd", "-J"], &records.map(|it| format!("{it}\n")).concat());
    visitor.go("topics/shop-odd");
    visitor.see("4 records shown");
    visitor.see("the latest value of each key");
    let stored = keld(bootstrap, &["consume", "shop-odd", "-o", "beginning", "-e", "-J"], "");
    assert_eq!(export(visitor, "shown", "jsonl"), stored);
    // The cells after the partition, the offset and the timestamp.
    let rows = |csv: String| -> Vec<String> {
        let rows = csv.split("\r\n0,").skip(1);
        rows.filter_map(|row| Some(row.split_once("Z,")?.1.trim_end().to_owned())).collect()
    };
    let csv = export(visitor, "all", "csv");
    assert!(csv.starts_with("\u{feff}partition,offset,timestamp,key,value,headers\r\n"));
    assert_eq!(
        rows(csv),
        [
            "\"'=cmd()\",\"a,\"\"b\"\"\r\n雪\",\"[{\"\"key\"\":\"\"h\"\",\"\"value\"\":null}]\"",
            "\"\",,",
            "-5,base64:/wA=,",
            &format!("\"'@x\",\"{}\",", fields.replace('"', "\"\"")),
        ]
    );

    // The list has only the start of the long value, but its columns come from all of it.
    visitor.go("topics/shop-odd?columns=.n,.f,.z");
    visitor.act("see", json!({ "text": LARGE, "exact": true, "within": ".records" }));
    assert_eq!(rows(export(visitor, "all", "csv"))[3], format!("\"'@x\",{LARGE},\"'=1+1\","));
    visitor.see("2 values could not be read as JSON");
    visitor.answer("Cancel");
    keld(bootstrap, &["topic", "delete", "shop-odd", "shop-orders"], "");
}

fn internal_topics_are_hidden(visitor: &mut Visitor, bootstrap: &str) {
    let topics = ["__shop_state", "_confluent-shop", "_keld_shop", "_shop"];
    keld(bootstrap, &[&["topic", "create"][..], &topics].concat(), "");
    let script = "[...document.querySelectorAll('td.main')].map((it) => it.textContent).filter((it) => it[0] === '_')";
    for (sort, command) in [("topic", "keld topic list"), ("-bytes", "keld topic usage")] {
        visitor.go(&format!("topics?match=_&sort={sort}"));
        visitor.see(command);
        visitor.see("_shop");
        assert_eq!(visitor.act("evaluate", json!({ "script": script })), json!(["_shop"]));
    }
    visitor.act("check", json!({ "label": "Show internal topics" }));
    topics.iter().for_each(|topic| visitor.see(topic));
    keld(bootstrap, &[&["topic", "delete"][..], &topics].concat(), "");
}
