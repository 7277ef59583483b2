//! Tests of the generated SQL. The integration tests run it against PostgreSQL.

use serde_json::json;

use super::*;
use crate::pipe_record::Payload;
use crate::postgres::UNCHANGED;

fn item(key: Value, value: Value) -> Item {
    let key = (!key.is_null()).then(|| key.to_string().into());
    let value = if value.is_null() { Payload::Nothing } else { Payload::Json(value) };
    Item { key, value, ..Item::default() }
}

fn target() -> TargetTable {
    let column = |(name, id): (&str, u32)| TargetColumn {
        name: name.to_owned(),
        of: Type::of(id),
        writable: Writable::Always,
    };
    TargetTable {
        name: "shop.orders".to_owned(),
        columns: [("id", 23), ("note", 25), ("day", 1082)].map(column).into(),
        keys: vec!["id".to_owned()],
        applies_truncate: false,
        is_ordered: false,
    }
}

/// Returns the SQL for `items`, simplified for comparison: quotes are removed, and `rows` replaces
/// the function call that expands JSON into rows.
fn statements(items: &[Item]) -> Vec<String> {
    let short = |sql: String| {
        sql.replace('"', "").replace("json_populate_recordset(NULL::shop.orders, ", "rows(")
    };
    target().sql(items).expect("valid").into_iter().map(short).collect()
}

#[test]
fn changes_of_one_key_are_folded() {
    let sql = statements(&[
        item(json!({ "id": 1 }), json!({ "note": "old", "day": 1 })),
        item(json!(1), json!({ "note": "it's" })),
        item(json!({ "id": 2 }), json!({ "op": "c", "after": { "id": 2, "note": "x" } })),
        item(json!({ "id": 2 }), json!({ "op": "d", "before": { "id": 2 }, "after": null })),
        item(json!({ "id": 2 }), Value::Null),
        item(json!({ "id": 3 }), Value::Null),
        item(json!({ "id": 3 }), json!({ "note": UNCHANGED })),
    ]);
    assert_eq!(
        sql,
        [
            "DELETE FROM shop.orders AS t USING rows('[{id:2},{id:3}]') AS gone WHERE t.id = gone.id",
            "INSERT INTO shop.orders (day, id, note) OVERRIDING SYSTEM VALUE SELECT day, id, note \
             FROM rows('[{id:1,note:it''s,day:1970-01-02}]') AS r \
             ON CONFLICT (id) DO UPDATE SET day = excluded.day, note = excluded.note",
            "INSERT INTO shop.orders (id) OVERRIDING SYSTEM VALUE SELECT id FROM rows('[{id:3}]') \
             AS r WHERE NOT EXISTS (SELECT FROM shop.orders AS t WHERE t.id = r.id)",
        ]
    );
}

#[test]
fn across_partitions_a_key_change_moves_only_a_row_with_unchanged_values() {
    let moves = |is_ordered: bool, item: &Item| {
        let sql = TargetTable { is_ordered, ..target() }.sql(std::slice::from_ref(item));
        sql.expect("valid").concat().starts_with("UPDATE")
    };
    let mut delete = item(json!({ "id": 1 }), json!({ "op": "d", "after": null }));
    delete.headers.push((NEW_KEY.into(), Some(r#"{"id":2}"#.into())));
    assert!(moves(true, &delete) && !moves(false, &delete));
    delete.headers.push((HAS_UNCHANGED.into(), Some("true".into())));
    assert!(moves(false, &delete));
}

#[test]
fn a_schema_wrapper_is_removed_and_its_decimals_are_decoded() {
    let decimal = json!({
        "field": "note", "name": "org.apache.kafka.connect.data.Decimal", "parameters": { "scale": "2" }
    });
    let schema = json!({ "type": "struct", "fields": [{ "field": "after", "fields": [decimal] }] });
    for (bytes, digits) in [("B88=", "1999e-2"), ("/wA=", "-256e-2"), ("AA==", "0e-2")] {
        let key = json!({ "schema": { "type": "struct" }, "payload": { "id": 1 } });
        let value =
            json!({ "schema": schema, "payload": { "op": "c", "after": { "note": bytes } } });
        let sql = statements(&[item(key, value)]).concat();
        assert!(sql.contains(&format!("[{{id:1,note:{digits}}}]")), "{sql}");
    }
    assert!(is_unchanged(&keld_types::base64::encode(UNCHANGED.as_bytes()).into()));
}

#[test]
fn errors_say_whether_the_record_or_the_table_is_at_fault() {
    let error = |key: Value, value: Value| target().sql(&[item(key, value)]).expect_err("no row");
    let UpsertError::Table(reason) = error(json!(1), json!({ "colour": 1 })) else {
        panic!("a column")
    };
    assert!(reason.contains("has no column colour: add it"), "{reason}");
    for (key, value, expected) in [
        (Value::Null, json!({ "note": "x" }), "the record has no field id"),
        (json!(1), json!([1]), "the value is not a JSON object"),
        (json!(1), json!({ "op": "t", "after": null }), "was truncated"),
    ] {
        let UpsertError::Item(0, reason) = error(key, value) else { panic!("{expected}") };
        assert!(reason.contains(expected), "{reason}");
    }
}
