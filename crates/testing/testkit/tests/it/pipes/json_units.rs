//! A sink that writes times as JSON numbers keeps one unit in each field.

use super::postgres_copy_fixture::Fixture;
use super::removals::{await_equal, create_with};
use serde_json::Value;

#[test]
fn a_file_keeps_milliseconds_after_its_column_has_gained_precision() {
    let schema = "CREATE TABLE visits (id int PRIMARY KEY, at timestamp(3))";
    let rows = "INSERT INTO visits VALUES (1, '2026-01-01 00:00:00.001')";
    let test = Fixture::without_source(schema, rows, &[]);
    test.database.follow(&test.node, "db", &[]);
    let folder = format!("sink.folder={}", test.root.path().display());
    create_with(&test.node, "file", &["from=db.public.visits", "sink=file", &folder], &[]);
    let await_time = |id: u32, expected: &str| {
        await_equal("the file", &expected.to_owned(), || {
            let text = std::fs::read_to_string(test.root.path().join("db.public.visits-0.jsonl"));
            let text = text.map_err(|error| error.to_string())?;
            let mut events = text.lines().rev().filter_map(|it| it.parse::<Value>().ok());
            let event = events.find(|it| it["after"]["id"] == id).ok_or(&*text)?;
            Ok(event["after"]["at"].to_string())
        });
    };
    await_time(1, "1767225600001");

    test.restart("file");
    test.database.sql("ALTER TABLE visits ALTER at TYPE timestamp(6)");
    test.database.sql("INSERT INTO visits VALUES (2, '2026-01-01 00:00:00.0025')");
    await_time(2, "1767225600002.5");
    await_time(1, "1767225600001");
}
