//! Tests of the offsets and the history of a table that other engines also change.

use std::sync::Arc;

use serde_json::{Value, json};

use super::{LOCATION, MemoryTable, rules};
use crate::{CommitContext, CommitError, DEFECTS, Defect, LAST_COMMIT, Mode, Table, TableChange};

const OFFSET: &str = "keld.p.0";

/// Lets another engine change the metadata.
fn edit(table: &mut MemoryTable, change: impl FnOnce(&mut Value)) {
    let mut document: Value = serde_json::from_slice(&table.table.metadata()).expect("JSON");
    change(&mut document);
    let version = table.table.version() + 1;
    table
        .files
        .insert(format!("{LOCATION}/{}", Table::path_of(version)), document.to_string().into());
    table.table = Arc::new(table.load(LOCATION, version));
}

/// Rolls back to the first snapshot, and expires the others.
fn keep_first_snapshot(document: &mut Value) {
    document["current-snapshot-id"] = document["snapshots"][0]["snapshot-id"].clone();
    document["snapshots"].as_array_mut().expect("snapshots").truncate(1);
}

#[test]
fn offsets_and_replaced_columns_follow_a_rollback_also_after_expiry() {
    let mut table = MemoryTable::new(rules(Mode::Append));
    table.append(&[r#"{"n":1}"#]);
    table.append(&[r#"{"n":0.5}"#]);
    let prepared = TableChange::new(&table.table).expect("a change");

    edit(&mut table, keep_first_snapshot);
    assert_eq!((table.table.property(OFFSET), table.table.defect()), (Some("id 1"), None));
    assert_eq!(table.table.next(&prepared, table.context()).err(), Some(CommitError::Conflict));
    assert_eq!(table.rows(), [json!({ "n": 1 })]);

    // A commit without rows, as of another pipe, stores the offset.
    table.commit(&TableChange::new(&table.table).expect("a change"));
    assert_eq!((table.table.property(OFFSET), &*table.column_type("n")), (Some("id 1"), "long"));
}

#[test]
fn a_rollback_to_another_engines_snapshot_is_followed_only_if_its_offsets_are_known() {
    for (sequence, offset, defect) in
        [(0, "id 0", None), (1, "id 2", Some((Defect::RolledBack, 0)))]
    {
        let mut table = MemoryTable::new(rules(Mode::Append));
        table.append(&["{}"]);
        table.append(&["{}"]);
        edit(&mut table, |document| {
            keep_first_snapshot(document);
            document["snapshots"][0]["sequence-number"] = sequence.into();
            document["snapshots"][0]["summary"] = json!({ "operation": "append" });
        });
        assert_eq!((table.table.property(OFFSET), table.table.defect()), (Some(offset), defect));

        let change = TableChange::new(&table.table).expect("a change");
        assert_eq!(table.table.next(&change, table.context()).is_ok(), defect.is_none());
        edit(&mut table, |document| document["properties"][LAST_COMMIT] = "accepted".into());
        assert_eq!(table.table.defect(), None);
    }
}

#[test]
fn a_defect_of_the_previous_release_ends_with_a_later_snapshot() {
    let mut table = MemoryTable::new(rules(Mode::Upsert));
    table.write([]);
    for (noted, snapshot, defect) in [
        (r#"{"snapshot":5,"incomplete_rows":0,"has_rejected":false}"#, "5", None),
        (r#"{"snapshot":5,"incomplete_rows":2}"#, "5", Some((Defect::Noted, 5))),
        (r#"{"snapshot":5,"has_rejected":true}"#, "6 open", None),
    ] {
        edit(&mut table, |document| {
            document["properties"][DEFECTS] = noted.into();
            document["properties"]["keld.source.snapshot"] = snapshot.into();
        });
        assert_eq!(table.table.defect(), defect, "{noted}");
    }
}

#[test]
fn another_engines_table_keeps_five_days_unless_a_setting_says_otherwise() {
    const DAY_MS: i64 = 86_400_000;
    for (is_own, property, history_ms, days, kept) in [
        (true, None, None, 2, 2),
        (false, None, None, 2, 4),
        (false, None, None, 6, 2),
        (false, None, Some(DAY_MS), 2, 2),
        (false, Some(DAY_MS), None, 2, 2),
        (false, Some(9 * DAY_MS), Some(DAY_MS), 6, 4),
    ] {
        let mut table = MemoryTable::new(rules(Mode::Append));
        for _ in 0..3 {
            table.append(&["{}"]);
        }
        edit(&mut table, |document| {
            document["schemas"][0]["fields"][1]["id"] = if is_own { 2 } else { 9 }.into();
            if let Some(age_ms) = property {
                let name = "history.expire.max-snapshot-age-ms";
                document["properties"][name] = age_ms.to_string().into();
            }
        });

        let change = TableChange::new(&table.table).expect("a change");
        let context = CommitContext { now_ms: days * DAY_MS, random: 99 << 66, history_ms };
        let next = table.table.next(&change, context).expect("a commit").table;
        let document: Value = serde_json::from_slice(&next.metadata()).expect("JSON");
        let count = document["snapshots"].as_array().map(Vec::len);
        assert_eq!(count, Some(kept), "{is_own} {property:?} {history_ms:?} {days}");
    }
}
