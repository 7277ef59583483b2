//! Keeps the two events of a primary key change in one commit.
//!
//! The insert event takes its unchanged TOAST values from the row that the delete event removes, and
//! the two may be in different partitions. The source writes them next to each other, so the rows
//! up to any point of its log are committable.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::change_event::Operation;
use crate::row_stages::Row;

/// The index of a partition, and that of a row among its buffered rows.
type RowPosition = (usize, usize);

/// For the buffered rows of each partition, returns the length of the longest prefix that can be
/// committed without separating the events of a key change.
pub fn committable_rows(partitions: &[&[Arc<Row>]]) -> Vec<usize> {
    let mut events: BTreeMap<&(String, String), [Vec<RowPosition>; 2]> = BTreeMap::new();
    for (partition, rows) in partitions.iter().enumerate() {
        for (index, row) in rows.iter().enumerate() {
            let Some(change) = &row.change else { continue };
            let Some(keys) = &change.key_change else { continue };
            let [deletes, inserts] = events.entry(keys).or_default();
            let list = if change.operation == Operation::Delete { deletes } else { inserts };
            list.push((partition, index));
        }
    }

    let mut partners = BTreeMap::new();
    let mut excluded: Vec<RowPosition> = Vec::new();
    for [deletes, inserts] in events.values() {
        for (delete, insert) in deletes.iter().zip(inserts) {
            partners.extend([(*delete, *insert), (*insert, *delete)]);
        }
        excluded.extend(deletes.get(inserts.len()).or(inserts.get(deletes.len())));
    }

    // An excluded row excludes the rest of its partition, and the partners of those rows.
    let mut lengths: Vec<usize> = partitions.iter().map(|rows| rows.len()).collect();
    while let Some((partition, index)) = excluded.pop() {
        let length = &mut lengths[partition];
        if index < *length {
            let rest = partners.range((partition, index)..(partition, *length));
            excluded.extend(rest.map(|(_, partner)| *partner));
            *length = index;
        }
    }
    lengths
}

/// If `rows` end with the delete event of a key change, with or without its tombstone, returns the
/// number of those rows. Otherwise returns 0.
pub fn unfinished_key_change(rows: &[Arc<Row>]) -> usize {
    let begins_key_change = |row: &Row| {
        let change = row.change.as_ref();
        change.is_some_and(|it| it.operation == Operation::Delete && it.key_change.is_some())
    };
    match rows {
        [.., delete] if begins_key_change(delete) => 1,
        [.., delete, last]
            if begins_key_change(delete)
                && last.record.value.is_none()
                && last.record.key == delete.record.key =>
        {
            2
        }
        _ => 0,
    }
}
