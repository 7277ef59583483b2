//! Tests of the generated SQL. The integration tests run it against PostgreSQL.

use keld_schemas::{BinaryForm, Leaf, LogicalType, TimeUnit};
use serde_json::json;

use super::*;
use crate::change_event::UNCHANGED;
use crate::postgres::{Column, HAS_UNCHANGED, NEW_KEY, OLD_KEY, Type};

fn item(key: Value, value: Value) -> Item {
    let key = (!key.is_null()).then(|| key.to_string().into());
    let value = if value.is_null() { Payload::Nothing } else { Payload::Json(value) };
    Item { key, value, ..Item::default() }
}

fn target() -> TargetTable {
    let column = |(name, id, sql_type): (&str, u32, &str)| TargetColumn {
        rules: ValueRules { is_exact: true, uses_logical_types: true, replaces_nul: false },
        is_filled: true,
        ..TargetColumn::new(name.to_owned(), Type::of(id), sql_type.to_owned(), Writable::Always)
    };
    TargetTable {
        name: "shop.orders".to_owned(),
        columns: [("id", 23, "int"), ("note", 25, "text"), ("day", 1082, "date")]
            .map(column)
            .into(),
        keys: vec!["id".to_owned()],
        applies_truncate: false,
        is_ordered: false,
        owner: "copy/orders".to_owned(),
        referrers: Vec::new(),
        has_marks: false,
        snapshot: 0,
        truncation: None,
        may_lack_rows: false,
    }
}

/// Returns the SQL for `items` without double quotes, for comparison.
fn statements(items: &[Item]) -> Vec<String> {
    let short = |sql: String| sql.replace('"', "");
    target().sql(items).expect("valid").into_iter().map(short).collect()
}

#[test]
fn fields_find_their_columns_in_any_order() {
    let row = json!({ "day": null, "unknown": null, "note": "x", "id": 1 });
    let sql = statements(&[item(json!(1), row)]);
    assert!(sql[0].starts_with("INSERT INTO shop.orders (day, id, note) "), "{sql:?}");
}

#[test]
fn changes_to_the_same_key_are_merged() {
    let mut sql = statements(&[
        item(json!({ "id": 1 }), json!({ "note": "old", "day": 1 })),
        item(json!(1), json!({ "note": "it's" })),
        item(json!({ "id": 2 }), json!({ "op": "c", "after": { "id": 2, "note": "x" } })),
        item(json!({ "id": 2 }), json!({ "op": "d", "before": { "id": 2 }, "after": null })),
        item(json!({ "id": 2 }), Value::Null),
        item(json!({ "id": 3 }), Value::Null),
        item(json!({ "id": 3 }), json!({ "note": UNCHANGED })),
    ]);
    assert!(sql.remove(2).contains(MISSING_ROW), "a partial row needs an earlier one");
    assert_eq!(
        sql,
        [
            "DELETE FROM shop.orders AS t USING (SELECT id FROM json_to_recordset('[{id:2},{id:3}]') \
             AS j (id int)) AS gone WHERE t.id = gone.id",
            "INSERT INTO shop.orders (id, note) OVERRIDING SYSTEM VALUE SELECT id, note \
             FROM (SELECT id, note FROM json_to_recordset('[{id:1,note:it''s}]') \
             AS j (id int, note text)) AS r \
             ON CONFLICT (id) DO UPDATE SET note = excluded.note, day = DEFAULT",
            "UPDATE shop.orders AS t SET day = DEFAULT \
             FROM (SELECT id FROM json_to_recordset('[{id:3}]') AS j (id int)) AS r WHERE t.id = r.id",
        ]
    );
}

#[test]
fn across_partitions_a_key_change_parks_only_a_row_with_unchanged_values() {
    let first = |is_ordered: bool, item: &Item| {
        let sql = TargetTable { is_ordered, ..target() }.sql(std::slice::from_ref(item));
        sql.expect("valid").swap_remove(0)
    };
    let mut delete = item(json!({ "id": 1 }), json!({ "op": "d", "after": null }));
    delete.headers.push((NEW_KEY.into(), Some(r#"{"id":2}"#.into())));
    assert!(first(true, &delete).starts_with("UPDATE"));
    assert!(first(false, &delete).starts_with("DELETE"));
    delete.headers.push((HAS_UNCHANGED.into(), Some("true".into())));
    assert!(first(true, &delete).starts_with("UPDATE"));
    assert!(first(false, &delete).starts_with("INSERT INTO keld_moved_rows"));
    let mut insert = item(json!({ "id": 2 }), json!({ "note": UNCHANGED }));
    insert.headers.push((OLD_KEY.into(), Some(r#"{"id":1}"#.into())));
    insert.headers.push((HAS_UNCHANGED.into(), Some("true".into())));
    assert!(first(false, &insert).contains("RAISE foreign_key_violation"));
}

#[test]
fn a_new_table_takes_column_types_from_the_source_schema_or_values() {
    let columns = |items: &[Item], source: &[Column]| {
        let columns = new_table::columns_for(items, source);
        let types: Vec<String> = columns.iter().map(|column| column.of.id.to_string()).collect();
        new_table::create_statement("t", &columns, &types).replace('"', "").split_off(29)
    };
    let rows = [
        item(json!(1), json!({ "id": 1, "price": 10, "tag": null, "mixed": 1 })),
        item(json!(2), json!({ "id": 2, "price": 19.99, "tag": true, "mixed": "a" })),
    ];
    assert_eq!(columns(&rows, &[]), "(id 1700, price 1700, tag 16, mixed 25, PRIMARY KEY (id))");
    let source = [("id", 23), ("tag", 20_000)].map(|(name, id)| Column {
        name: name.to_owned(),
        of: Type::of(id),
        is_key: false,
    });
    assert_eq!(columns(&rows, &source), "(id 23, price 1700, tag 25, mixed 25, PRIMARY KEY (id))");
    let named = [item(json!("anna"), json!({ "to": {} }))];
    assert_eq!(columns(&named, &[]), "(to 3802, record_key 25, PRIMARY KEY (record_key))");
    let fields = json!([
        { "field": "day", "type": "int32", "name": "io.debezium.time.Date" },
        { "field": "sizes", "type": "array", "items": { "type": "int64" } },
    ]);
    let fields = json!([{ "field": "after", "fields": fields }, { "field": "op" }]);
    let wrapped = json!({
        "schema": { "type": "struct", "fields": fields },
        "payload": { "op": "c", "after": { "day": 1, "sizes": null } },
    });
    assert_eq!(columns(&[item(Value::Null, wrapped)], &[]), "(day 1082, sizes 1016)");
    assert_eq!(new_table::columns_for(&[item(json!(1), Value::Null)], &[]), []);
}

#[test]
fn a_new_table_holds_the_key_of_a_map_and_a_list_of_several_types() {
    let ids = |key: Value, value: Value, types: TypeTree| {
        let columns = new_table::columns_for(&[Item { types, ..item(key, value) }], &[]);
        columns.iter().map(|column| column.of.id).collect::<Vec<u32>>()
    };
    let time = TypeTree::Leaf(Leaf::Count(LogicalType::Timestamp(TimeUnit::Micros)));
    let map = TypeTree::map(time);
    assert_eq!(ids(json!("k"), json!({ "a": 1 }), map.clone()), [1184, 25]);
    assert_eq!(ids(json!({ "id": "k" }), json!({ "a": 1 }), map), [1184, 25]);

    let decimal = TypeTree::Leaf(Leaf::decimal(2, BinaryForm::Latin1));
    let list = TypeTree::array([decimal, TypeTree::Plain]);
    let row = TypeTree::object([("v", list)], &TypeTree::Plain);
    assert_eq!(ids(Value::Null, json!({ "v": ["A", "x"] }), row.clone()), [3802]);
    assert_eq!(ids(Value::Null, json!({ "v": ["A", null] }), row), [1231]);
}

#[test]
fn a_time_that_loses_nanoseconds_stops_an_exact_table() {
    let write = |id: u32, is_exact: bool, item: &Item| {
        let mut table = target();
        table.columns[2].of = Type::of(id);
        table.columns[2].rules.is_exact = is_exact;
        table.sql(std::slice::from_ref(item)).is_ok()
    };
    let records = |count: i64| {
        let nanos = TypeTree::Leaf(Leaf::Count(LogicalType::Timestamp(TimeUnit::Nanos)));
        let types = TypeTree::object([("day", nanos)], &TypeTree::Plain);
        let name = "io.debezium.time.NanoTimestamp";
        let fields = json!([{ "field": "day", "type": "int64", "name": name }]);
        let schema = json!({ "type": "struct", "fields": fields });
        [
            Item { types, ..item(json!(1), json!({ "day": count })) },
            item(json!(1), json!({ "schema": schema, "payload": { "day": count } })),
        ]
    };

    for whole in records(1_700_000_000_123_456_000) {
        assert!(write(1184, true, &whole));
    }
    let cut = records(1_700_000_000_123_456_789);
    for record in &cut {
        assert!(!write(1184, true, record) && write(1184, false, record));
    }
    for record in cut {
        let mut table = target();
        table.columns[2].of = Type::of(25);
        table.columns[2].rules.uses_logical_types = true;
        assert!(table.sql(&[record]).expect("text").concat().contains(":20.123456789"));
    }
}

#[test]
fn a_column_of_counts_keeps_its_first_unit() {
    let record = |unit: TimeUnit, count: i64| {
        let time = TypeTree::Leaf(Leaf::Count(LogicalType::Timestamp(unit)));
        let types = TypeTree::object([("day", time)], &TypeTree::Plain);
        Item { types, ..item(json!(count), json!({ "day": count })) }
    };
    let mut table = target();
    table.columns[2].of = Type::of(20);
    let records = [record(TimeUnit::Millis, 5), record(TimeUnit::Micros, 7000)];
    assert!(table.sql(&records).is_err(), "the unit must be stored first");
    assert_eq!(table.new_fields(&records), [("day".to_owned(), Some(1_000_000))].into());

    table.columns[2].unit_ns = Some(1_000_000);
    let sql = table.sql(&records).expect("valid").concat();
    assert!(sql.contains(r#""day":5}"#) && sql.contains(r#""day":7}"#), "{sql}");
    assert!(matches!(table.sql(&[record(TimeUnit::Micros, 7001)]), Err(UpsertError::Table(_))));
}

#[test]
fn a_key_has_the_checks_of_any_value() {
    let cents = Type { id: 1700, modifier: 655_366 };
    for (of, source, fits, stops, reason) in [
        (cents, None, json!(19.99), json!(19.999), "would round"),
        (Type::of(1114), None, json!(i64::MIN), json!(1_777_593_600_000_i64), "unlikely time"),
        (Type::of(1184), None, json!("2026-01-02"), json!(1_777_593_600), "has no unit"),
        (Type::of(1082), Some(1114), json!(86_400_000_000_i64), json!(1), "would round"),
        (Type::of(25), Some(1082), json!("2026-01-02"), json!(1), "another type"),
    ] {
        let mut table = target();
        table.columns[0].of = of;
        table.columns[0].source = source.map(Type::of);
        for value in [json!({ "note": "a" }), Value::Null] {
            let write = |key: &Value| table.sql(&[item(json!({ "id": key }), value.clone())]);
            assert!(write(&fits).is_ok(), "{fits}");
            let error = write(&stops);
            assert!(
                matches!(&error, Err(UpsertError::Table(it)) if it.contains(reason)),
                "{error:?}"
            );
        }
    }
}

#[test]
fn a_truncation_removes_the_earlier_changes_of_every_partition() {
    let event = |op: &str, partition: i32, timestamp_ms: i64, lsn: i64| Item {
        partition,
        timestamp_ms,
        offset: lsn,
        ..item(Value::Null, json!({ "op": op, "after": null, "source": { "lsn": lsn } }))
    };
    let truncate = [event("t", 0, 100_000, 50)];
    let truncation = Truncation::last_in(&truncate, None).expect("found");
    assert_eq!(Truncation::last_in(&truncate, Some(&truncation)), None);

    for (change, is_removed) in [
        (event("c", 0, 100_000, 49), true),
        (event("c", 0, 100_000, 51), false),
        (event("c", 1, 100_005, 49), true),
        (event("c", 1, 99_995, 51), false),
        // The database was restored.
        (event("c", 1, 900_000, 10), false),
    ] {
        assert_eq!(truncation.removes(&change), is_removed, "{change:?}");
    }
}

#[test]
fn a_schema_wrapper_is_removed_and_its_decimals_are_decoded() {
    let decimal = json!({
        "field": "note", "name": "org.apache.kafka.connect.data.Decimal", "parameters": { "scale": "2" }
    });
    let schema = json!({ "type": "struct", "fields": [{ "field": "after", "fields": [decimal] }] });
    for (bytes, digits) in [("B88=", "19.99"), ("/wA=", "-2.56"), ("AA==", "0.00")] {
        let key = json!({ "schema": { "type": "struct" }, "payload": { "id": 1 } });
        let value =
            json!({ "schema": schema, "payload": { "op": "c", "after": { "note": bytes } } });
        let sql = statements(&[item(key, value)]).concat();
        assert!(sql.contains(&format!("[{{id:1,note:{digits}}}]")), "{sql}");
    }
    assert!(is_unchanged(&keld_types::base64::encode(UNCHANGED.as_bytes()).into()));
}

#[test]
fn a_key_names_the_same_row_with_and_without_quotes() {
    let sql = statements(&[item(json!(7), json!({ "id": "7" })), item(json!(7), Value::Null)]);
    assert!(matches!(&sql[..], [only] if only.starts_with("DELETE")), "{sql:?}");
}

#[test]
fn a_schema_decides_the_unit_of_a_time() {
    for (name, number) in
        [("Timestamp", 1500), ("MicroTimestamp", 1_500_000), ("NanoTimestamp", 1_500_000_000)]
    {
        let name = format!("io.debezium.time.{name}");
        let fields = json!([{ "field": "note", "type": "int64", "name": name }]);
        let schema = json!({ "type": "struct", "fields": fields });
        let value = json!({ "schema": schema, "payload": { "note": number } });
        let sql = statements(&[item(json!(1), value)]).concat();
        assert!(sql.contains("note:1970-01-01 00:00:01.500}"), "{sql}");
    }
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

#[test]
fn rows_with_different_fields_are_upserted_in_one_statement() {
    let sql = statements(&[item(json!(1), json!({ "note": "a" })), item(json!(2), json!({}))]);
    let [only] = &sql[..] else { panic!("{sql:?}") };
    assert!(only.starts_with("WITH g0 AS (INSERT INTO shop.orders (id) "), "{only}");
    assert!(only.contains("note = DEFAULT, day = DEFAULT), g1 AS (INSERT INTO "), "{only}");
    assert!(only.ends_with("SET note = excluded.note, day = DEFAULT) SELECT"), "{only}");
}

#[test]
fn without_a_primary_key_the_old_row_is_found_by_its_values() {
    let table = TargetTable { keys: Vec::new(), is_ordered: true, ..target() };
    let sql = |value: Value| table.sql(&[item(Value::Null, value)]).expect("valid");
    let update = sql(json!({ "op": "u", "before": { "id": 1, "gone": 0 }, "after": { "id": 2 } }));
    let [delete, insert] = &update[..] else { panic!("{update:?}") };
    assert!(delete.starts_with("DELETE") && delete.contains(r#"[{"id":1}]"#), "{delete}");
    assert!(insert.starts_with("INSERT") && insert.contains(r#"[{"id":2}]"#), "{insert}");
    let delete = sql(json!({ "op": "d", "before": { "id": 1 }, "after": null }));
    assert!(matches!(&delete[..], [only] if only.contains("no_data_found")), "{delete:?}");
    assert_eq!(sql(Value::Null), Vec::<String>::new());

    let update = item(Value::Null, json!({ "op": "u", "before": { "id": 1 }, "after": {} }));
    let waiting = TargetTable { is_ordered: false, ..table }.sql(&[update]).expect("valid");
    assert!(waiting[0].contains("RAISE foreign_key_violation"), "{waiting:?}");
}
