//! Runs Debezium's MySQL connector on Keld, and checks that a pipe emits the same events.

use super::mysql_fixture::{Change, Fixture, Flavor, PASSWORD, eventually};
use super::mysql_types::{LIKE_DEBEZIUM, create_table, insert};
use crate::ecosystem_applications::{add_connector, worker_settings};
use keld_testkit::Program;
use serde_json::json;
use std::collections::BTreeMap;

/// The fields of a record that consumers rely on, by their paths.
fn fields(change: &Change) -> BTreeMap<String, String> {
    let value = &change.value;
    let mut fields = BTreeMap::from([
        ("key".to_owned(), change.key.clone()),
        ("op".to_owned(), value["op"].to_string()),
    ]);
    for image in ["before", "after"] {
        for (column, cell) in value[image].as_object().into_iter().flatten() {
            fields.insert(format!("{image}.{column}"), cell.to_string());
        }
    }

    // Debezium and the pipe take separate snapshots.
    let origin = ["connector", "db", "table", "server_id", "gtid", "file", "pos", "row"];
    for name in origin.iter().take(if value["op"] == "r" { 3 } else { origin.len() }) {
        fields.insert(format!("source.{name}"), value["source"][*name].to_string());
    }
    fields
}

#[test]
fn mysql_events_match_debezium() {
    let test = Fixture::start(Flavor::MySql);
    test.server.sql(&(create_table(LIKE_DEBEZIUM) + &insert(LIKE_DEBEZIUM, 1)));
    test.server.sql("GRANT RELOAD, SHOW DATABASES ON *.* TO keld");
    let settings = test.root().join("worker.properties");
    let port = worker_settings(&test.node, &settings);
    let _worker = Program::debezium_mysql(settings.to_str().expect("text")).expect("it starts");
    test.follow(&[]);

    let converter = "org.apache.kafka.connect.json.JsonConverter";
    let connector = json!({
        "connector.class": "io.debezium.connector.mysql.MySqlConnector", "topic.prefix": "theirs",
        "decimal.handling.mode": "string", "skipped.operations": "none",
        "database.hostname": "127.0.0.1", "database.port": test.server.port.to_string(),
        "database.user": "keld", "database.password": PASSWORD, "database.server.id": "77",
        "database.include.list": "shop", "database.connectionTimeZone": "UTC",
        "include.schema.changes": "false",
        "schema.history.internal": "io.debezium.storage.file.history.FileSchemaHistory",
        "schema.history.internal.file.filename": test.root().join("history"),
        "key.converter": converter, "value.converter": converter,
        "key.converter.schemas.enable": "false", "value.converter.schemas.enable": "false",
    });
    add_connector(port, "debezium", &connector);
    let await_both = |count: usize| {
        let theirs = eventually(&format!("{count} records of Debezium"), || {
            let changes = test.changes("theirs.shop.typed")?;
            if changes.len() >= count { Ok(changes) } else { Err(format!("{changes:?}")) }
        });
        (test.await_changes("typed", count), theirs)
    };
    await_both(1);

    test.server.sql(&insert(LIKE_DEBEZIUM, 2));
    test.server.sql(
        "BEGIN; INSERT INTO typed (id) VALUES (3), (4); UPDATE typed SET c0 = 1 WHERE id = 1; COMMIT; \
         UPDATE typed SET id = 5 WHERE id = 2; DELETE FROM typed WHERE id = 1; \
         ALTER TABLE typed ADD later int; INSERT INTO typed (id, later) VALUES (6, 6)",
    );
    // A key change emits a delete and an insert, and each delete has a tombstone.
    let (ours, theirs) = await_both(11);
    let mut differences = Vec::new();
    for (at, (ours, theirs)) in ours.iter().map(fields).zip(theirs.iter().map(fields)).enumerate() {
        for path in ours.keys().chain(theirs.keys().filter(|path| !ours.contains_key(*path))) {
            let [own, other] = [&ours, &theirs].map(|fields| fields.get(path));
            if own != other {
                differences.push(format!("record {at}, {path}: Keld {own:?}, Debezium {other:?}"));
            }
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
    assert_eq!([ours.len(), theirs.len()], [11; 2]);
}
