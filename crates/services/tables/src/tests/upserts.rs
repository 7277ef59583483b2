//! Tests of upsert mode against a model of the source table.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use keld_pipes::change_event::{SNAPSHOT, SNAPSHOT_CONTINUES, UNCHANGED};
use keld_pipes::postgres::{Column, Type, declared_event_types};
use serde_json::{Value, json};

use super::{LOCATION, MemoryTable, record, rules};
use crate::data_file::Content;
use crate::partition::TimeTransform;
use crate::{ColumnRules, MigratedSource, Mode, Record, Table, committable_rows};

/// A source table whose changes go to a topic with three partitions.
#[derive(Default)]
struct Source {
    rows: BTreeMap<u64, (u64, String)>,
    topic: Vec<Record>,
    lsn: i64,
    snapshot: i64,
}

fn key(id: u64) -> String {
    json!({ "id": id }).to_string()
}

impl Source {
    fn emit(&mut self, op: &str, id: u64, after: Value, header: Option<(&'static str, u64)>) {
        self.lsn += 1;
        let value =
            json!({ "before": null, "after": after, "op": op, "source": { "lsn": self.lsn } });
        let mut change = Record {
            partition: (id % 3) as i32,
            time_ms: self.lsn / 4,
            key: (op != "t").then(|| key(id).into()),
            headers: Vec::from_iter(header.map(|(name, id)| (name.into(), Some(key(id).into())))),
            ..record(&value.to_string())
        };
        if self.snapshot > 0 {
            change.headers.push((SNAPSHOT.into(), Some(self.snapshot.to_string().into())));
        }
        let tombstone = (op == "d").then(|| Record { value: None, ..change.clone() });
        self.topic.extend([change].into_iter().chain(tombstone));
    }

    fn change(&mut self, [kind, id, other]: [u64; 3], moves_keys: bool) {
        let n = self.lsn.unsigned_abs();
        let unchanged = |id: u64| json!({ "id": id, "n": n, "toast": UNCHANGED });
        match (kind, self.rows.remove(&id)) {
            (0, _) => {
                self.rows.clear();
                self.emit("t", other, Value::Null, None);
            }
            (1..20, Some(_)) => self.emit("d", id, Value::Null, None),
            (20..40, Some((_, toast)))
                if moves_keys && other != id && !self.rows.contains_key(&other) =>
            {
                self.rows.insert(other, (n, toast));
                self.emit("d", id, Value::Null, Some(("__debezium.newkey", other)));
                self.emit("c", other, unchanged(other), Some(("__debezium.oldkey", id)));
            }
            (20..80, Some((_, toast))) => {
                self.rows.insert(id, (n, toast));
                self.emit("u", id, unchanged(id), None);
            }
            (_, old) => {
                self.rows.insert(id, (n, format!("t{n}")));
                let op = if old.is_some() { "u" } else { "c" };
                self.emit(op, id, json!({ "id": id, "n": n, "toast": format!("t{n}") }), None);
            }
        }
    }

    /// Deletes a row without an event, and reads the table again.
    fn repeat_snapshot(&mut self) {
        self.rows.pop_first();
        self.rows.insert(99, (0, "new".to_owned()));
        self.lsn += 4;
        self.snapshot = self.lsn / 4;
        let last = self.rows.keys().next_back().copied();
        for (id, (n, toast)) in self.rows.clone() {
            let header = (Some(id) != last).then_some((SNAPSHOT_CONTINUES, 0));
            self.emit("r", id, json!({ "id": id, "n": n, "toast": toast }), header);
        }
    }

    fn partitions(&self) -> [VecDeque<Record>; 3] {
        [0, 1, 2]
            .map(|index| self.topic.iter().filter(|it| it.partition == index).cloned().collect())
    }

    fn assert_equal(&self, table: &MemoryTable, seed: u64) {
        let mut rows = table.rows();
        rows.sort_by_key(|row| row["id"].as_u64());
        let row = |(id, (n, toast)): (&u64, &(u64, String))| json!({ "_key": key(*id), "id": id, "n": n, "toast": toast });
        assert_eq!(rows, self.rows.iter().map(row).collect::<Vec<_>>(), "seed {seed}");
    }
}

fn random(seed: u64) -> impl FnMut(u64) -> u64 {
    let mut state = seed;
    move |bound| {
        state =
            state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state >> 33) % bound
    }
}

#[test]
fn the_table_equals_the_source_however_far_a_partition_lags() {
    for (seed, repeats_snapshot) in [(0, false), (1, false), (2, true), (3, true)] {
        let (mut random, mut source) = (random(seed), Source::default());
        let mut table = MemoryTable::new(rules(Mode::Upsert));
        (0..500).for_each(|_| source.change([random(100), random(30), random(30)], false));
        if repeats_snapshot {
            source.repeat_snapshot();
            (0..20).for_each(|_| source.change([1 + random(99), random(30), random(30)], false));
        }
        let mut partitions = source.partitions();
        while partitions.iter().any(|records| !records.is_empty()) {
            let records = &mut partitions[random(3) as usize];
            let count = records.len().min(random(50) as usize);
            assert_eq!(table.write(records.drain(..count)), []);
            table.compact();
        }
        source.assert_equal(&table, seed);
    }
}

#[test]
fn a_snapshot_replaces_rows_whose_offsets_a_failover_has_reused() {
    let mut source = Source::default();
    let mut table = MemoryTable::new(rules(Mode::Upsert));
    (0..9).for_each(|id| source.change([90, id, 0], false));
    table.next_offset = 100;
    assert_eq!(table.write(std::mem::take(&mut source.topic)), []);

    table.next_offset = 0;
    source.repeat_snapshot();
    for record in std::mem::take(&mut source.topic) {
        assert_eq!(table.write([record]), []);
    }
    source.assert_equal(&table, 0);
}

#[test]
fn a_key_change_keeps_unchanged_values_or_is_known_to_lack_them() {
    for seed in 0..6 {
        let (mut random, mut source) = (random(seed), Source::default());
        let mut table = MemoryTable::new(rules(Mode::Upsert));
        for _ in 0..8 {
            (0..50).for_each(|_| source.change([random(100), random(12), random(12)], true));
            let mut records = std::mem::take(&mut source.topic);
            let rest = records.split_off(random(records.len() as u64) as usize);
            assert_eq!((table.write(records), table.write(rest)), (vec![], vec![]));
            table.compact();
            if std::mem::take(&mut table.is_incomplete) {
                source.repeat_snapshot();
                assert_eq!(table.write(std::mem::take(&mut source.topic)), []);
            }
            source.assert_equal(&table, seed);
        }
    }
}

#[test]
fn committable_rows_keep_unchanged_values_however_far_a_partition_lags() {
    for seed in 0..2 {
        let (mut random, mut source) = (random(seed), Source::default());
        let mut table = MemoryTable::new(rules(Mode::Upsert));
        (0..400).for_each(|_| source.change([1 + random(99), random(20), random(20)], true));

        let mut partitions = source.partitions();
        let mut buffers: [Vec<Record>; 3] = Default::default();
        while partitions.iter().any(|records| !records.is_empty()) {
            let index = random(3) as usize;
            let count = partitions[index].len().min(random(50) as usize);
            buffers[index].extend(partitions[index].drain(..count));

            let admit = |record: &Record| Arc::new(table.layout().admit(record.clone()).unwrap());
            let rows = buffers.each_ref().map(|it| it.iter().map(admit).collect::<Vec<_>>());
            let lengths = committable_rows(&rows.each_ref().map(Vec::as_slice));
            let ready = buffers.iter_mut().zip(lengths).flat_map(|(it, length)| it.drain(..length));
            assert_eq!(table.write(ready), []);
            table.compact();
        }
        assert!(!table.is_incomplete, "seed {seed}");
        source.assert_equal(&table, seed);
    }
}

#[test]
fn small_commits_neither_rewrite_a_large_file_nor_pile_up_delete_files() {
    let mut table = MemoryTable::new(rules(Mode::Upsert));
    let keyed = |id: u64, value: Option<&str>| Record {
        key: Some(key(id).into()),
        ..value.map(record).unwrap_or_default()
    };
    table.write((0..100).map(|id| keyed(id, Some(r#"{"n":1}"#))));
    let first = table.table.data_files().next().expect("a file").path.clone();
    for id in 0..30 {
        table.write([keyed(id, None)]);
        table.compact();
        assert!(table.table.files(Content::PositionDeletes).count() < 12);
    }
    assert_eq!(
        (table.rows().len(), table.table.data_files().all(|it| it.path == first)),
        (70, true)
    );
    table.write((30..100).map(|id| keyed(id, None)));
    assert!(table.table.data_files().next().is_none() && !table.table.has_deletes());
}

#[test]
fn invalid_change_records_are_rejected_and_unavailable_values_are_marked() {
    let mut table = MemoryTable::new(rules(Mode::Upsert));
    let keyed = |key: &'static str, value: &str| Record { key: Some(key.into()), ..record(value) };
    let errors = table.write([
        keyed("a", "text"),
        keyed("a", "[1]"),
        keyed("a", r#"{"op":"m","after":null}"#),
        keyed("a", r#"{"op":"u","after":null}"#),
        record(r#"{"n":1}"#),
        record(r#"{"op":"d","before":null}"#),
        record(r#"{"op":"c","after":{"n":1}}"#),
        keyed(r#"{"b":1, "a":2}"#, r#"{"n":2}"#),
    ]);
    assert_eq!(errors.len(), 6, "{errors:?}");
    let wrapped = r#"{"schema":{"type":"struct"},"payload":{"a":2,"b":1}}"#;
    let unknown = format!(r#"{{"t":"{UNCHANGED}"}}"#);
    assert_eq!(table.write([keyed(wrapped, r#"{"n":"three"}"#), keyed("c", &unknown)]), []);
    let second = json!({ "_key": r#"{"a":2,"b":1}"#, "n": "three" });
    assert_eq!(
        table.rows(),
        [json!({ "n": "1" }), second, json!({ "_key": "c", "_other": unknown })]
    );
}

#[test]
fn dates_and_timestamps_get_their_types_on_request() {
    let columns = [("day", 1082, -1), ("ms", 1114, 3), ("us", 1114, -1), ("zoned", 1184, -1)].map(
        |(name, id, modifier)| Column {
            name: name.to_owned(),
            of: Type { id, modifier },
            is_key: false,
        },
    );
    let row = json!({ "day": 1, "ms": 2, "us": 2, "zoned": "1970-01-01T00:00:01Z" });
    let value = json!({ "op": "c", "after": row }).to_string();
    for (has_source_times, expected, us) in [
        (true, ["date", "timestamp", "timestamp", "timestamptz"], [2000, 2]),
        (false, ["long", "long", "long", "string"], [2, 2]),
    ] {
        let types = declared_event_types(&columns);
        let mut table = MemoryTable::new(ColumnRules { has_source_times, ..rules(Mode::Upsert) });
        assert!(
            table.write([Record { key: Some(key(1).into()), types, ..record(&value) }]).is_empty()
        );
        assert_eq!(["day", "ms", "us", "zoned"].map(|name| table.column_type(name)), expected);
        assert_eq!(["ms", "us"].map(|name| table.rows()[0][name].clone()), us);
    }
}

#[test]
fn a_numeric_with_a_precision_becomes_a_decimal() {
    // The modifiers of `numeric(10,2)`, `numeric(50,2)` and `numeric`.
    let columns = [("total", 655_366), ("wide", 3_276_806), ("any", -1)].map(|(name, modifier)| {
        Column { name: name.to_owned(), of: Type { id: 1700, modifier }, is_key: false }
    });
    let insert = |id: u64, total: &str| {
        let value = json!({ "op": "c", "after": { "total": total, "wide": "1.00", "any": "1" } });
        let types = declared_event_types(&columns);
        Record { key: Some(key(id).into()), types, ..record(&value.to_string()) }
    };
    let mut table = MemoryTable::new(rules(Mode::Upsert));
    assert!(table.write([insert(1, "19.50")]).is_empty());
    let types = ["total", "wide", "any"].map(|name| table.column_type(name));
    assert_eq!(types, ["decimal(10, 2)", "string", "string"]);
    assert!(table.write([insert(2, "NaN")]).is_empty());
    let totals: Vec<Value> = table.rows().iter().map(|row| row["total"].clone()).collect();
    assert_eq!(totals, ["19.50", "NaN"]);
}

const INT: u32 = 23;
const TEXT: u32 = 25;
const DATE: u32 = 1082;
const TIMESTAMP: u32 = 1114;

fn column(name: &str, type_id: u32) -> Column {
    Column { name: name.to_owned(), of: Type { id: type_id, modifier: -1 }, is_key: false }
}

/// An insert into a source table whose column `at` has the type `type_id`.
fn typed_insert(id: u64, type_id: u32, at: Value) -> Record {
    let types = declared_event_types(&[column("at", type_id)]);
    let value = json!({ "op": "c", "after": { "at": at } });
    Record { key: Some(key(id).into()), types, ..record(&value.to_string()) }
}

#[test]
fn a_date_column_widens_to_a_timestamp_and_then_to_text() {
    let mut table = MemoryTable::new(rules(Mode::Upsert));
    assert!(table.write([typed_insert(1, DATE, json!(1))]).is_empty());

    let rows = [typed_insert(2, DATE, json!(2)), typed_insert(3, TIMESTAMP, json!(5))];
    assert!(table.write(rows).is_empty());
    assert_eq!(table.column_type("at"), "timestamp");
    let times: Vec<Value> = table.rows().iter().map(|row| row["at"].clone()).collect();
    assert_eq!(times, [86_400_000_000_i64, 172_800_000_000, 5]);

    let rows = [typed_insert(3, TEXT, json!("soon")), typed_insert(4, DATE, json!(3))];
    assert_eq!(table.write(rows), []);
    let texts: Vec<Value> = table.rows().iter().map(|row| row["at"].clone()).collect();
    assert_eq!(texts, ["1970-01-02T00:00:00", "1970-01-03T00:00:00", "soon", "1970-01-04"]);
}

#[test]
fn a_snapshot_replaces_a_column_that_a_migration_has_outdated() {
    let names = BTreeSet::from(["at".to_owned()]);
    let none = BTreeSet::new();
    for (old, name, new, value, kind) in [
        (INT, "at", DATE, json!(2), "date"),
        (DATE, "at", INT, json!(20_260_102), "long"),
        (TIMESTAMP, "at", TEXT, json!("soon"), "string"),
        (INT, "At", INT, json!(2), "long"),
    ] {
        let mut table = MemoryTable::new(rules(Mode::Upsert));
        assert!(table.write([1, 2].map(|id| typed_insert(id, old, json!(1)))).is_empty());

        let columns = [column(name, new)];
        let source = MigratedSource { columns: &columns, retyped: &names, former: &names };
        let unmigrated = MigratedSource { retyped: &none, former: &none, ..source };
        let layout = table.layout();
        assert_eq!(layout.outdated_column(source), Some("at"));
        assert_eq!(layout.outdated_column(unmigrated), None);

        let row = Record {
            value: Some(json!({ "op": "r", "after": { name: value } }).to_string().into()),
            headers: vec![(SNAPSHOT.into(), Some("7".into()))],
            time_ms: 7,
            ..typed_insert(1, new, Value::Null)
        };
        let context = table.context();
        let replace = |snapshot: i64| {
            layout.replace_outdated_columns(source, snapshot, row.clone(), context).expect("valid")
        };
        assert!(replace(0).is_none(), "no snapshot would fill the column");
        table.commit(&replace(7).expect("a change"));
        assert_eq!(table.column_type(name), kind);
        assert_eq!(table.layout().outdated_column(source), None);
        assert!(table.rows().iter().all(|row| row[name].is_null()));

        assert!(table.write([row]).is_empty());
        let values: Vec<Value> = table.rows().iter().map(|row| row[name].clone()).collect();
        assert_eq!(values, [value]);
    }
}

#[test]
fn settings_that_store_a_number_as_a_time_are_named() {
    let partitioning = Some((TimeTransform::Month, "at".to_owned()));
    let table = MemoryTable::new(ColumnRules { partitioning, ..rules(Mode::Upsert) });
    for (name, type_id, expected) in [
        ("at", INT, Some("sink.partition.column")),
        ("at", DATE, None),
        ("at", TEXT, None),
        ("other", INT, None),
    ] {
        let settings = table.layout().settings_forcing_time(&column(name, type_id));
        assert_eq!(settings.as_deref(), expected);
    }
}

fn snapshot_row(type_id: u32, at: Value) -> Record {
    let headers = vec![(SNAPSHOT.into(), Some("7".into()))];
    Record { headers, time_ms: 7, ..typed_insert(1, type_id, at) }
}

fn metadata(table: &MemoryTable) -> Value {
    serde_json::from_slice(&table.table.metadata()).expect("JSON")
}

/// Begins the snapshot of `row`, after the source's column `at` has changed to `type_id`.
fn replace_column(table: &mut MemoryTable, type_id: u32, row: &Record) {
    let columns = [column("at", type_id)];
    let names = BTreeSet::from(["at".to_owned()]);
    let source = MigratedSource { columns: &columns, retyped: &names, former: &names };
    let change = table.layout().replace_outdated_columns(source, 7, row.clone(), table.context());
    if let Some(change) = change.expect("valid") {
        table.commit(&change);
    }
    assert_eq!(table.layout().outdated_column(source), None);
}

#[test]
fn a_snapshot_retypes_an_identifier_field_that_is_in_the_sort_order() {
    // A rewrite fills the new column, so only then is it required.
    for (old, kind, stays_identifier) in [(INT, "long", true), (DATE, "date", false)] {
        let field = json!({ "id": 1, "name": "at", "type": kind, "required": true });
        let document = json!({
            "format-version": 2, "location": LOCATION, "last-column-id": 1,
            "schemas": [{ "fields": [field], "identifier-field-ids": [1] }],
            "partition-specs": [{ "spec-id": 0 }],
            "sort-orders": [{ "order-id": 1, "fields": [{ "source-id": 1, "transform": "identity" }] }],
            "default-sort-order-id": 1,
        });
        let base = Table::read(LOCATION, 0, document.to_string().as_bytes()).expect("metadata");
        let mut table = MemoryTable::new(rules(Mode::Upsert));
        table.table = Arc::new(base.clone());
        let errors =
            table.write([typed_insert(1, old, json!(1)), typed_insert(2, TEXT, json!("a"))]);
        assert!(errors[0].to_string().contains("or resync"), "{errors:?}");

        let row = snapshot_row(TEXT, json!("a"));
        replace_column(&mut table, TEXT, &row);
        assert!(table.write([row]).is_empty());
        assert_eq!(table.rows(), [json!({ "at": "a", "_key": key(1) })]);

        let id = table.table.schema().find("at").expect("a column").id;
        let stored = metadata(&table);
        let schema = stored["schemas"].as_array().and_then(|it| it.last()).expect("a schema");
        assert_eq!(schema["identifier-field-ids"], json!(stays_identifier.then_some([id])));
        assert_eq!(stored["default-sort-order-id"], 2);
        assert_eq!(stored["sort-orders"][1]["fields"][0]["source-id"], id);
        let request = String::from_utf8(table.table.update_request(&base)).expect("text");
        assert!(request.contains("add-sort-order") && request.contains("set-default-sort-order"));
    }
}

#[test]
fn a_snapshot_replaces_a_partition_column_once_the_settings_allow_it() {
    for (new, value, spec_id) in [(TEXT, json!("soon"), 0), (TIMESTAMP, json!(5), 2)] {
        let partitioning = Some((TimeTransform::Day, "at".to_owned()));
        let mut table = MemoryTable::new(ColumnRules { partitioning, ..rules(Mode::Upsert) });
        let errors =
            table.write([typed_insert(1, DATE, json!(1)), typed_insert(2, TEXT, json!("a"))]);
        assert!(errors[0].to_string().contains("change sink.partition.column"), "{errors:?}");

        table.rules = Arc::new(rules(Mode::Upsert));
        let row = snapshot_row(new, value.clone());
        replace_column(&mut table, new, &row);
        assert!(table.write([row]).is_empty());
        assert_eq!(table.rows(), [json!({ "at": value, "_key": key(1) })]);
        assert_eq!(table.column_type("_replaced_6_at"), "date");
        assert_eq!(metadata(&table)["default-spec-id"], spec_id);
    }
}
