//! Compares an Iceberg table, as PyIceberg reads it, with the PostgreSQL table that it copies.
//!
//! The comparison runs in SQL, so that it shares no code with Keld's encoding of values.

use super::postgres_fixture::Database;
use super::postgres_types::ColumnType;
use keld_testkit::setup;
use serde_json::json;
use std::io::Write as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};

/// Returns the response of `iceberg_reader.py` for each table directory, as a line of JSON.
pub(super) fn read_tables(directories: &[PathBuf]) -> Vec<String> {
    ask_reader(&directories.iter().map(|table| json!({ "table": table })).collect::<Vec<_>>())
}

/// Returns the response of `iceberg_reader.py` to each request, as a line of JSON.
pub(super) fn ask_reader(requests: &[serde_json::Value]) -> Vec<String> {
    let python = setup::events_python().unwrap_or_else(|error| panic!("{error:#}"));
    let mut command = Command::new("timeout");
    command.arg("300").arg(python).arg(setup::tests_directory().join("python/iceberg_reader.py"));
    let child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
    let mut child = child.expect("Python runs");
    let input: String = requests.iter().map(|request| format!("{request}\n")).collect();
    child.stdin.take().expect("piped").write_all(input.as_bytes()).expect("written");
    let output = child.wait_with_output().expect("Python ends");
    let lines = String::from_utf8(output.stdout).expect("text");
    assert_eq!(lines.lines().count(), requests.len(), "{}", output.status);
    lines.lines().map(str::to_owned).collect()
}

/// Asserts that the Iceberg rows in the JSON `response` equal the rows of the PostgreSQL `table`,
/// comparing only `columns`.
pub(super) fn assert_same_rows(
    database: &Database,
    table: &str,
    columns: &[(String, &ColumnType)],
    response: &str,
) {
    let (source, copy): (Vec<String>, Vec<String>) = columns
        .iter()
        .map(|(name, of)| comparable(of.sql, name, &format!("(r ->> '{name}')")))
        .map(|(source, copy)| (format!("({source})::text"), format!("({copy})::text")))
        .unzip();
    // An Iceberg table that never had a row does not exist, and its response has no `rows`.
    let sql = format!(
        "CREATE TEMP TABLE response AS SELECT $json${response}$json$::json AS body;
         CREATE TEMP TABLE source AS SELECT ARRAY[{}] AS v FROM {table};
         CREATE TEMP TABLE lake AS SELECT ARRAY[{}] AS v FROM response, json_array_elements(body -> 'rows') r;
         DO $$ DECLARE
           missing text := (SELECT min(v::text) FROM (TABLE source EXCEPT ALL TABLE lake) t);
           extra text := (SELECT min(v::text) FROM (TABLE lake EXCEPT ALL TABLE source) t);
         BEGIN IF coalesce(missing, extra) IS NOT NULL THEN
           RAISE E'{table} differs: %\\nmissing: %\\nextra: %', (SELECT body -> 'error' FROM response),
             regexp_replace(missing, '([0-9a-f]{{8}})[0-9a-f]{{99,}}', '\\1...', 'g'),
             regexp_replace(extra, '([0-9a-f]{{8}})[0-9a-f]{{99,}}', '\\1...', 'g');
         END IF; END $$;",
        source.join(", "),
        copy.join(", "),
    );
    database.script("postgres", &sql);
}

/// Returns two SQL expressions that are equal if a copied value matches its source. `column` is the
/// source column and `sql` is its type. `value` is an expression for the copied value, as text in
/// Debezium's encoding.
fn comparable(sql: &str, column: &str, value: &str) -> (String, String) {
    let number = |source: String| (source, format!("round({value}::numeric)"));
    let since_epoch = |unit: &str| format!("round(extract(epoch FROM {column}) * {unit})");
    let or_infinite = |finite: String, positive: i64, negative: i64| {
        format!(
            "CASE {column} WHEN 'infinity' THEN {positive} WHEN '-infinity' THEN {negative} \
             ELSE {finite} END"
        )
    };
    let decoded = match sql {
        "date" => {
            let days = format!("{column} - date '1970-01-01'");
            return number(or_infinite(days, 2_146_033_979, -2_147_472_691));
        }
        "timestamp" => {
            let us = since_epoch("1e6");
            return number(or_infinite(us, i64::MAX, i64::MIN));
        }
        "timestamp(0)" => {
            let ms = since_epoch("1e3");
            return number(or_infinite(ms, 9_223_372_036_825_200_000, -9_223_372_036_832_400_000));
        }
        "time" => return number(since_epoch("1e6")),
        "time(2)" | "moment" => return number(since_epoch("1e3")),
        "timestamptz" => format!("regexp_replace({value}, '^-0043(.*)', '0044\\1 BC')"),
        "bytea" => format!("decode({value}, 'base64')"),
        _ if sql.ends_with("[]") => format!(
            "CASE WHEN {value} LIKE '[%]' THEN ARRAY(SELECT json_array_elements_text({value}::json))::text \
             ELSE {value} END"
        ),
        _ => value.to_owned(),
    };
    (column.to_owned(), format!("({decoded})::{sql}"))
}
