//! PyIceberg and DuckDB read each kind of table, in a directory and through a REST catalog.

mod fixture;
mod spark;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use keld_testkit::{MockS3, StoreFault, StoreObserver, StoreOperation, eventually};
use serde_json::{Value, json};

use self::fixture::Lake;
use super::try_read;
use crate::transactions::commands::keld;

const BEARER: &str = "sink.catalog.token=static-token";

#[test]
fn engines_read_each_kind_of_table_with_and_without_a_catalog() {
    let mut lake = Lake::start();
    upsert_tables_before_a_kill(&mut lake);
    // These run while the upsert pipes wait for the session timeout of their killed consumers.
    typed_and_partitioned_tables(&mut lake);
    a_table_of_an_earlier_release_is_renamed_and_adopted(&mut lake);
    namesakes_get_their_own_tables(&mut lake);
    another_engines_table_keeps_its_history(&mut lake);
    upsert_tables_after_a_kill(&mut lake);
    a_table_that_the_catalog_lacks_is_registered(&mut lake);
    vended_credentials_are_used_and_renewed(&lake);
    catalog_faults(&mut lake);
    let output = lake.node.output();
    assert!(["static-token", "s3cr&t", "very-secret"].iter().all(|it| !output.contains(it)));
    assert!(!output.contains("cannot compact"), "{output}");
}

fn typed_and_partitioned_tables(lake: &mut Lake) {
    lake.keld(&["topic", "create", "typed"], "");
    let types = "sink.column.total=decimal(20,2)|sink.column.raw=binary|sink.column.labels=map<long>|\
                 sink.partition.column=seen";
    lake.pipe("daily", "typed", &format!("{}|{types}|sink.partition=day", lake.location()));
    let catalog = format!("{}|{BEARER}|sink.catalog.namespace=keld", lake.through_gateway());
    lake.pipe("hourly", "typed", &format!("{catalog}|{types}|sink.partition=hour"));
    let first = json!({
        "seen": "2026-12-24T12:00:00Z", "price": 10, "total": "123456789012345678.90", "raw": "gA==",
        "labels": { "a": 1 }, "cart": { "items": [{ "sku": "żółw", "n": 2 }, null] },
    });
    lake.keld(&["produce", "typed", "-H", "trace=abc"], &format!("{first}\n"));
    let tables = ["typed", "keld.typed"];
    for table in tables {
        lake.expect(table, "select price from events", &json!([[10]]));
    }
    let later = [
        json!({ "seen": "2026-12-24T13:00:00Z", "price": 19.99, "cart": { "items": [], "paid": true } }),
        json!({ "seen": "2026-12-24T13:00:00Z", "total": "free" }),
        json!({ "seen": "2026-12-25T00:00:00Z", "total": -0.01 }),
    ];
    lake.keld(&["produce", "typed"], &later.map(|value| format!("{value}\n")).concat());
    let items = json!([{ "sku": "żółw", "n": 2 }, null]);
    let expected = json!([
        [10.0, "123456789012345678.90", "gA==", { "a": 1 }, { "items": items, "paid": null }, [{ "key": "trace", "value": "YWJj" }]],
        [19.99, null, null, null, { "items": [], "paid": true }, []],
        [null, "-0.01", null, null, null, []],
    ]);
    for (table, files) in tables.into_iter().zip([2, 1]) {
        let sql = "select price, total, raw, labels, cart, coalesce(_headers, []) from events order by _offset";
        let response = lake.expect(table, sql, &expected);
        assert_eq!(response["types"]["total"], "decimal(20, 2)");
        lake.expect(
            table,
            "select count(*) from events where seen >= '2026-12-24 13:00:00+00'",
            &json!([[2]]),
        );
        let filter = "seen >= '2026-12-24T12:00:00+00:00' and seen < '2026-12-24T14:00:00+00:00'";
        assert_eq!(lake.ask(table, json!({ "filter": filter }))["files"], 2, "{table}");
        let partitions = lake.ask(table, json!({ "action": "partitions" }));
        assert_eq!(partitions["rows"][0], files, "{table}: {partitions}");
    }
    let errors = eventually("the record is in the dead-letter topic", || {
        try_read(&lake.node, "daily-errors", "%s %h\n")?.pop().ok_or("no record".to_owned())
    });
    assert!(errors.contains("\"free\"") && errors.contains("`total` does not fit"), "{errors}");
}

/// Builds a change event in Debezium's default JSON format, which embeds the schema and encodes
/// decimals as bytes. `op` is the Debezium operation code.
fn change(op: &str, id: u8, cents: u8, note: &str) -> String {
    let decimal = json!({ "scale": "2", "connect.decimal.precision": "10" });
    let row = json!([
        { "field": "id", "type": "int32" },
        { "field": "total", "type": "bytes", "name": "org.apache.kafka.connect.data.Decimal", "parameters": decimal },
        { "field": "day", "type": "int32", "name": "io.debezium.time.Date" },
        { "field": "note", "type": "string" },
    ]);
    let schema = json!({ "type": "struct", "fields": [{ "field": "after", "type": "struct", "fields": row }] });
    let total = keld_types::base64::encode(&[0, cents]);
    let after = matches!(op, "c" | "u")
        .then(|| json!({ "id": id, "total": total, "day": 1, "note": note }));
    let value =
        json!({ "schema": schema, "payload": { "before": null, "after": after, "op": op } });
    format!("{}\t{value}\n", json!({ "schema": { "type": "struct" }, "payload": { "id": id } }))
}

const UNCHANGED: &str = "__debezium_unavailable_value";

#[track_caller]
fn expect_orders(lake: &mut Lake, expected: &Value) {
    for table in ["orders", "keld.orders"] {
        lake.expect(table, "select id, total, note from events order by id", expected);
    }
}

fn upsert_tables_before_a_kill(lake: &mut Lake) {
    lake.keld(&["topic", "create", "orders"], "");
    lake.pipe(
        "current",
        "orders",
        &format!("{}|sink.mode=upsert|sink.index.bytes=0", lake.location()),
    );
    let signed = "sink.catalog.sigv4.service=glue|sink.s3.key=keld|sink.s3.secret=very-secret";
    let settings =
        format!("{}|{signed}|sink.mode=upsert|sink.partition=day", lake.through_gateway());
    lake.pipe("signed", "orders", &settings);
    lake.produce("orders", &[1, 2, 3].map(|id| change("c", id, 100, &format!("n{id}"))).concat());
    expect_orders(lake, &json!([[1, "1.00", "n1"], [2, "1.00", "n2"], [3, "1.00", "n3"]]));
    lake.produce("orders", &(change("u", 1, 250, UNCHANGED) + &change("d", 2, 0, "")));
    lake.node.kill();
    lake.node.start().unwrap_or_else(|error| panic!("start: {error:#}"));
}

fn upsert_tables_after_a_kill(lake: &mut Lake) {
    expect_orders(lake, &json!([[1, "2.50", "n1"], [3, "1.00", "n3"]]));

    // The rows move to a file and a manifest of another engine, and the pipe's snapshots expire.
    lake.act("keld.orders", &json!({ "action": "rewrite" }));
    lake.act("keld.orders", &json!({ "action": "expire" }));
    lake.produce("orders", &change("u", 3, 7, UNCHANGED));
    expect_orders(lake, &json!([[1, "2.50", "n1"], [3, "0.07", "n3"]]));
    lake.produce(
        "orders",
        &[change("t", 0, 0, ""), change("c", 4, 1, "a"), change("c", 5, 1, "b")].concat(),
    );
    lake.produce("orders", "{\"id\":4}\t\n");
    expect_orders(lake, &json!([[5, "0.01", "b"]]));
    lake.expect("keld.orders", "select day from events", &json!([["1970-01-02"]]));
}

fn namesakes_get_their_own_tables(lake: &mut Lake) {
    let topics = ["eu.goods", "eu-goods"];
    lake.keld(&["topic", "create", topics[0]], "");
    lake.pipe("goods", "eu*", &format!("{}|{BEARER}|sink.mode=upsert", lake.through_gateway()));
    let tables = ["keld.eu_goods", "keld.eu_goods_48617245"];
    for (index, (topic, table)) in topics.into_iter().zip(tables).enumerate() {
        if index > 0 {
            lake.keld(&["topic", "create", topic], "");
        }
        lake.produce(topic, &format!("k\t{}\n", json!({ "topic": topic })));
        lake.expect(table, "select topic from events", &json!([[topic]]));
    }
    lake.expect(tables[0], "select topic from events", &json!([[topics[0]]]));
    lake.keld(&["pipe", "delete", "goods"], "");
}

fn another_engines_table_keeps_its_history(lake: &mut Lake) {
    lake.act("keld.aged", &json!({ "action": "create-aged" }));
    lake.keld(&["topic", "create", "aged"], "");
    lake.pipe("aged", "aged", &format!("{}|{BEARER}", lake.through_gateway()));
    lake.produce("aged", "k\t{\"id\":2}\n");

    let sql = "select count(*) from events";
    lake.expect("keld.aged", sql, &json!([[4]]));
    let history = lake.ask("keld.aged", json!({ "history": true, "sql": sql }));
    assert_eq!(history["rows"], json!([[1], [2], [3], [4]]));
    lake.keld(&["pipe", "delete", "aged"], "");
}

/// Notes whether a store has been listed, which Amazon S3 Tables does not allow.
#[derive(Debug, Default)]
struct Listings(AtomicBool);

impl StoreObserver for Listings {
    fn before(&self, operation: StoreOperation, _key: &str) {
        self.0.fetch_or(operation == StoreOperation::List, Ordering::Relaxed);
    }
}

fn vended_credentials_are_used_and_renewed(lake: &Lake) {
    let store = MockS3::start(&lake.directory.path().join("s3")).expect("it starts");
    let listings = Arc::new(Listings::default());
    store.set_observer(listings.clone());
    let options = store.options();
    let endpoint = options.iter().find(|(name, _)| *name == "keld.remote.endpoint");
    let port = endpoint.and_then(|(_, url)| url.rsplit(':').next()).expect("a port");
    let commit = |count: u32| {
        lake.produce("vended", "k\t{\"n\":1}\n");
        eventually("the catalog has the commit", || {
            let address = lake.catalog.trim_start_matches("http://");
            let path = "/v1/namespaces/keld/tables/vended";
            let (_, table) =
                crate::registry::call(address, "GET", path, &Value::Null).expect("a response");
            let offset =
                table["metadata"]["properties"]["keld.vended.0"].as_str().unwrap_or_default();
            offset.ends_with(&format!(" {count}")).then_some(()).ok_or_else(|| table.to_string())
        });
    };

    lake.keld(&["topic", "create", "vended"], "");
    lake.vend(port, "test-key");
    let settings =
        format!("{}|{BEARER}|sink.catalog.vended.credentials=true", lake.through_gateway());
    lake.pipe("vended", "vended", &settings);
    commit(1);
    lake.vend(port, "next-key");
    store.set_fault(Some(StoreFault::ExpiredKey));
    commit(2);

    assert!(store.objects().join("vended/data").is_dir());
    assert!(!listings.0.load(Ordering::Relaxed), "the catalog chose the location");
    let explained = lake.keld(&["pipe", "explain", "vended"], "");
    assert!(!explained.contains("ExpiredToken"), "{explained}");
    lake.keld(&["pipe", "delete", "vended"], "");
}

fn catalog_faults(lake: &mut Lake) {
    lake.keld(&["topic", "create", "faulty"], "");
    let client = format!("{}|sink.catalog.client.id=pipe", lake.through_gateway());
    lake.pipe("oauth", "faulty", &format!("{client}|sink.catalog.client.secret=s3cr&t"));
    let faults = [
        "409",
        "applied-502",
        "applied-silently",
        "repeated",
        "revoked",
        "500",
        "throttled",
        "403",
    ];
    for (count, fault) in (1..).zip(faults) {
        assert_eq!(lake.fault(fault), 1, "{fault}");
        lake.produce("faulty", &format!("k\t{{\"n\":{count}}}\n"));
        lake.expect("keld.faulty", "select count(*), max(n) from events", &json!([[count, count]]));
    }
    eventually("the eight files are merged", || {
        let response = lake.ask("keld.faulty", json!({ "sql": "select sum(n) from events" }));
        let is_merged = response["files"] == 1 && response["rows"] == json!([[36]]);
        if is_merged { Ok(()) } else { Err(response) }
    });
    // The offsets of a recreated topic start again at 0.
    lake.keld(&["topic", "delete", "faulty"], "");
    eventually("the topic is recreated", || keld(&lake.node, &["topic", "create", "faulty"], ""));
    lake.produce("faulty", "k\t{\"n\":9}\n");
    lake.expect("keld.faulty", "select count(*), max(n) from events", &json!([[9, 9]]));

    let settings = format!("from=faulty|sink=table|{client}|sink.catalog.client.secret=wrong");
    let settings = settings.split('|').flat_map(|setting| ["-c", setting]);
    // Whether the command already sees the failure depends on timing.
    keld(
        &lake.node,
        &["pipe", "create", "denied"].into_iter().chain(settings).collect::<Vec<_>>(),
        "",
    )
    .ok();
    eventually("the pipe reports the failure", || {
        let status = lake.keld(&["pipe", "explain", "denied"], "");
        if status.contains("HTTP 401 (invalid_client)") { Ok(()) } else { Err(status) }
    });
    lake.keld(&["pipe", "delete", "denied"], "");
}

/// Creates an Iceberg table with the schema that an earlier Keld release wrote. Then starts the
/// pipe `history`, which writes the topic `old` to that table. Returns the table's directory.
fn start_released_table(lake: &Lake) -> PathBuf {
    let root = lake.directory.path().join("old");
    let mut metadata: Value = serde_json::from_str(include_str!(
        "../../../../../../tests/released/table/v1.metadata.json"
    ))
    .expect("JSON");
    // The manifests refer to the table's original location, so only its schema is used.
    for (name, value) in [
        ("location", json!(root)),
        ("current-snapshot-id", Value::Null),
        ("snapshots", json!([])),
        ("snapshot-log", json!([])),
        ("refs", json!({})),
        ("properties", json!({})),
    ] {
        metadata[name] = value;
    }
    std::fs::create_dir_all(root.join("metadata")).expect("created");
    std::fs::write(root.join("metadata/v1.metadata.json"), metadata.to_string()).expect("written");
    lake.keld(&["topic", "create", "old"], "");
    lake.pipe("history", "old", &lake.location());
    root
}

fn a_table_of_an_earlier_release_is_renamed_and_adopted(lake: &mut Lake) {
    let root = start_released_table(lake);
    let mut count = 0;
    let mut append = |lake: &mut Lake, table: &str, column: &str| {
        count += 1;
        lake.produce("old", &format!("k\t{{\"turn\":{count},\"cart\":{{\"n\":1}}}}\n"));
        let sql = format!("select count({column}), count(distinct turn), min(cart) from events");
        lake.expect(table, &sql, &json!([[count, count, "{\"n\":1}"]]));
    };
    append(lake, "old", "_partition");
    for is_changed in [true, false] {
        let output = lake.keld(&["pipe", "rename-column", "history", "-o", "json"], "");
        assert_eq!(serde_json::from_str::<Value>(&output).expect("JSON")[0]["changed"], is_changed);
    }
    let register =
        |file: &str| json!({ "action": "register", "metadata": root.join("metadata").join(file) });
    lake.act("pinned.old", &register("v2.metadata.json"));
    lake.act("follows.old", &register("latest.metadata.json"));
    append(lake, "old", "_topic_partition");
    append(lake, "follows.old", "_topic_partition");

    // The catalog's entry is behind the directory when the pipe starts to use it.
    let switch = |lake: &Lake, namespace: &str| {
        lake.keld(&["pipe", "delete", "history"], "");
        let catalog =
            format!("{}|{BEARER}|sink.catalog.namespace={namespace}", lake.through_gateway());
        lake.pipe("history", "old", &format!("{}|{catalog}", lake.location()));
    };
    switch(lake, "pinned");
    append(lake, "pinned.old", "_topic_partition");
    std::fs::remove_file(root.join("metadata/v2.metadata.json")).expect("expired");
    append(lake, "pinned.old", "_topic_partition");

    let rename = ["pipe", "rename-column", "history", "--from", "turn", "--to", "round"];
    lake.keld(&rename, "");
    lake.expect("pinned.old", "select count(distinct round) from events", &json!([[5]]));
}

fn a_table_that_the_catalog_lacks_is_registered(lake: &mut Lake) {
    lake.keld(&["pipe", "delete", "current"], "");
    let catalog = format!("{}|{BEARER}|sink.catalog.namespace=adopted", lake.through_gateway());
    lake.pipe("current", "orders", &format!("{}|{catalog}|sink.mode=upsert", lake.location()));
    lake.produce("orders", &change("c", 6, 1, "c"));
    lake.expect("adopted.orders", "select id from events order by id", &json!([[5], [6]]));
}
