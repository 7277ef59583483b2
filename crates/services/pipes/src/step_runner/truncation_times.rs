//! Gives the truncations of a database source a millisecond of their own.
//!
//! Readers order a truncation among the records of other partitions by timestamp, and then by LSN.
//! MySQL's events have no LSN, and a step may remove it.

use crate::pipe_record::{Item, RecordKind};

/// Timestamps also place records before a snapshot, so they must stay close to the clock.
const SHIFT_MS_MAX: i64 = 200;

#[derive(Debug, Default)]
pub(super) struct TruncationTimes {
    /// The timestamp of the last record, and whether that was a truncation.
    last: (i64, bool),
}

impl TruncationTimes {
    /// Raises the timestamp of the source's next record if it must follow the last one.
    pub(super) fn separate(&mut self, item: &mut Item) {
        let (last_ms, was_truncation) = self.last;
        let is_truncation =
            item.key.is_none() && RecordKind::of(item, false) == RecordKind::Truncation;
        let earliest_ms = last_ms + i64::from(is_truncation != was_truncation);
        if (1..=SHIFT_MS_MAX).contains(&(earliest_ms - item.timestamp_ms)) {
            item.timestamp_ms = earliest_ms;
        }
        self.last = (item.timestamp_ms, is_truncation);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn no_row_has_the_timestamp_of_a_truncation() {
        let mut times = TruncationTimes::default();
        let records = [("c", 5), ("t", 5), ("t", 5), ("c", 5), ("c", 6), ("c", 9)];
        let found = records.map(|(op, time_ms)| {
            let mut item = Item::new(json!({ "op": op, "after": null }), time_ms);
            times.separate(&mut item);
            item.timestamp_ms
        });
        assert_eq!(found, [5, 6, 6, 7, 7, 9]);
    }
}
