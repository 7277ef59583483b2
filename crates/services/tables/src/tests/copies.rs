//! Tests of copies without a key, and of the columns that their source loses.

use keld_pipes::change_event::UNCHANGED;
use keld_pipes::postgres::{Column, Type, declared_event_types};
use serde_json::{Value, json};

use super::{MemoryTable, record, rules};
use crate::{Mode, Record};

fn keyless(op: &str, before: &Value, after: &Value) -> Record {
    record(&json!({ "before": before, "after": after, "op": op }).to_string())
}

#[test]
fn a_change_without_a_key_replaces_one_row_with_its_old_values() {
    let mut table = MemoryTable::new(rules(Mode::Upsert));
    let row = |n: f64| json!({ "n": n, "text": "large", "list": [1], "_file": 1 });
    let insert = |n: f64| keyless("c", &Value::Null, &row(n));
    let delete = |n: f64| keyless("d", &row(n), &Value::Null);
    table.write([0.5, 0.5, 0.5, 1.5].map(insert));

    let mut updated = row(2.5);
    updated["text"] = UNCHANGED.into();
    // The delete of 3.5 is in a partition that comes before its insert.
    let late = Record { partition: 1, ..insert(3.5) };
    let tombstone = Record::default();
    let changes = [delete(0.5), tombstone, keyless("u", &row(0.5), &updated), delete(3.5), late];
    assert_eq!(table.write(changes), []);
    assert!(!table.is_incomplete);
    let rows = table.rows();
    let rows: Vec<_> = rows.iter().map(|it| (it["n"].as_f64(), it["text"].as_str())).collect();
    assert_eq!(rows, [0.5, 1.5, 2.5].map(|n| (Some(n), Some("large"))));

    assert_eq!(table.write([delete(9.5)]), []);
    assert!(table.is_incomplete && table.rows().len() == 3);
}

#[test]
fn lost_columns_are_renamed_or_dropped_and_older_records_do_not_add_them() {
    let mut table = MemoryTable::new(rules(Mode::Upsert));
    let keyed = |key: &'static str, value: &str| Record { key: Some(key.into()), ..record(value) };
    table.write([keyed("a", r#"{"old":"x","password":"p"}"#)]);

    table.lost = [("old".into(), Some("new".into())), ("password".into(), None)].into();
    let schema = table.layout().without_lost_columns().expect("valid").expect("a change");
    table.commit(&table.layout().change(schema).expect("a change"));
    let unchanged = json!({ "old": UNCHANGED, "password": UNCHANGED }).to_string();
    assert_eq!(
        table.write([keyed("a", &unchanged), keyed("b", r#"{"old":"y","password":"q"}"#)]),
        []
    );

    let expected = [json!({ "_key": "a", "new": "x" }), json!({ "_key": "b", "new": "y" })];
    assert_eq!(table.rows(), expected);
    assert_eq!(table.layout().without_lost_columns(), Ok(None));
}

#[test]
fn infinite_timestamps_stay_timestamps() {
    let columns = [("ms", 1114, 3), ("zoned", 1184, -1)].map(|(name, id, modifier)| Column {
        name: name.to_owned(),
        of: Type { id, modifier },
        is_key: false,
    });
    let insert = |ms: i64, zoned: &str| Record {
        types: declared_event_types(&columns),
        ..keyless("c", &Value::Null, &json!({ "ms": ms, "zoned": zoned }))
    };
    let mut table = MemoryTable::new(rules(Mode::Upsert));
    let rows = [
        insert(9_223_372_036_825_200_000, "infinity"),
        insert(-9_223_372_036_832_400_000, "-infinity"),
    ];
    assert_eq!(table.write(rows), []);
    assert_eq!(["ms", "zoned"].map(|name| table.column_type(name)), ["timestamp", "timestamptz"]);
    assert_eq!(table.rows(), [i64::MAX, -i64::MAX].map(|us| json!({ "ms": us, "zoned": us })));
}
