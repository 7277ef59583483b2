//! Decides which documents a truncation or a repeated snapshot removes. Does no I/O.
//!
//! A row's document has its record's timestamp in its version, so its content needs no extra field:
//!
//! | bits of the version | content |
//! |---|---|
//! | 10 and above | the timestamp in milliseconds |
//! | 9 | set if the record follows a truncation or a snapshot of that millisecond |
//! | 0 to 8 | the writes that the server has counted since |

use std::collections::BTreeMap;

use keld_pipes::change_event::{SnapshotMark, payload, source_lsn};
use keld_pipes::{Item, RecordKind};
use serde::{Deserialize, Serialize};
use serde_json::Value;

const TIME_SHIFT: u32 = 10;
const FOLLOWS: i64 = 1 << 9;

/// Keeps a version within the server's range.
const TIME_MS_MAX: i64 = 1 << 50;

/// A lower version is the server's count of writes, in a document from before release 0.6.
const VERSION_MIN: i64 = 1 << 30;

/// The removals that the sink has read in one partition. They are the metadata of its offset.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Cuts {
    /// By the topic that names the index, which is not the input's after a `route`.
    pub(super) topics: BTreeMap<String, Cut>,
    /// The latest timestamp in the partition.
    #[serde(skip)]
    time_ms: i64,
}

/// The newest truncation and the newest complete snapshot.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct Cut {
    /// The truncation's timestamp and LSN.
    truncation: Option<(i64, Option<i64>)>,
    snapshot: i64,
    /// Whether the snapshot began after the last document without a timestamp was written.
    is_snapshot_new: bool,
    /// The source table, if the records name it.
    pub(super) table: Option<String>,
    /// Whether the index may still have documents that these remove.
    pub(super) is_pending: bool,
}

/// The names of the source table in a change event.
pub(super) fn table_of(event: &Value) -> Option<String> {
    let source = &payload(event)["source"];
    let name = |part: &str| source[part].as_str();
    let parts =
        [name("db").unwrap_or_default(), name("schema").unwrap_or_default(), name("table")?];
    Some(parts.join("."))
}

fn version_at(time_ms: i64) -> i64 {
    time_ms.clamp(0, TIME_MS_MAX) << TIME_SHIFT
}

impl Cuts {
    pub(super) fn of_note(note: &str) -> Self {
        serde_json::from_str(note).unwrap_or_default()
    }

    pub(super) fn note(&self) -> String {
        let note = (!self.topics.is_empty()).then(|| serde_json::to_string(self).ok());
        note.flatten().unwrap_or_default()
    }

    /// Takes in the next record, and returns the version of its document. The sink was opened at
    /// `opened_ms`.
    pub(super) fn add(
        &mut self,
        item: &Item,
        kind: RecordKind,
        value: &Value,
        opened_ms: i64,
    ) -> i64 {
        let mark = SnapshotMark::of(&item.headers);
        let known = self.topics.get(&item.topic);
        let is_end = mark.completed() > known.map_or(0, |cut| cut.snapshot);
        let is_truncation = kind == RecordKind::Truncation && !mark.is_empty;
        let truncated_ms = known.and_then(|cut| cut.truncation).map_or(0, |(time_ms, _)| time_ms);
        self.time_ms = self.time_ms.max(item.timestamp_ms);

        if is_end || is_truncation {
            let cut = self.topics.entry(item.topic.clone()).or_default();
            if is_end {
                cut.is_snapshot_new = cut.snapshot > 0 || mark.id > opened_ms;
                cut.snapshot = mark.id;
            }
            if is_truncation {
                // It removes all earlier records of its partition, even if the clock has gone back.
                let time_ms = self.time_ms.max(truncated_ms + 1);
                cut.truncation = Some((time_ms, source_lsn(&payload(value)["source"])));
            }
            cut.table = table_of(value).or(cut.table.take());
            cut.is_pending = true;
        }

        let follows = Some(truncated_ms.max(mark.id)).filter(|time_ms| *time_ms > 0);
        version_at(item.timestamp_ms).max(follows.map_or(0, |it| version_at(it) + FOLLOWS))
    }
}

impl Cut {
    /// Whether it removes the document with `version` and the fields `source`. `is_of_partition` is
    /// whether its key belongs to the partition in which the truncation was.
    pub(super) fn removes(&self, version: i64, source: &Value, is_of_partition: bool) -> bool {
        let event = payload(source);
        if version < VERSION_MIN {
            let is_replaced = match event["ts_ms"].as_i64().filter(|_| event["op"].is_string()) {
                Some(time_ms) => time_ms < self.snapshot,
                None => self.is_snapshot_new,
            };
            return self.truncation.is_some() || is_replaced;
        }

        let is_truncated = self.truncation.is_some_and(|(time_ms, lsn)| {
            let has_lower_lsn = source_lsn(&event["source"]).zip(lsn).is_some_and(|(a, b)| a < b);
            version < version_at(time_ms)
                || version < version_at(time_ms) + FOLLOWS && (is_of_partition || has_lower_lsn)
        });
        is_truncated || version < version_at(self.snapshot) + FOLLOWS
    }
}

#[cfg(test)]
mod tests {
    use keld_pipes::change_event::SNAPSHOT;
    use serde_json::json;

    use super::*;

    const NOW: i64 = 1_800_000_000_000;

    fn add(cuts: &mut Cuts, kind: RecordKind, time_ms: i64, snapshot: Option<i64>) -> i64 {
        let value = json!({ "source": { "lsn": 5 } });
        let mut item = Item::new(value.clone(), time_ms);
        item.headers.extend(snapshot.map(|id| (SNAPSHOT.into(), Some(id.to_string().into()))));
        cuts.add(&item, kind, &value, NOW + 100)
    }

    #[test]
    fn a_truncation_removes_what_came_before_it_even_within_one_millisecond() {
        let mut cuts = Cuts::default();
        let before = add(&mut cuts, RecordKind::Insert, NOW, None);
        add(&mut cuts, RecordKind::Truncation, NOW, None);
        let between = add(&mut cuts, RecordKind::Insert, NOW, None);
        let cut = cuts.topics[""].clone();
        assert_eq!(
            [before, between, 3].map(|it| cut.removes(it, &json!({}), true)),
            [true, false, true]
        );
        let of_other = |lsn| cut.removes(before, &json!({ "source": { "lsn": lsn } }), false);
        assert_eq!([4, 6].map(of_other), [true, false]);

        let mut cuts = Cuts::of_note(&cuts.note());
        add(&mut cuts, RecordKind::Truncation, NOW, None);
        let after = add(&mut cuts, RecordKind::Insert, NOW - 5, None);
        let removed = [between, after].map(|it| cuts.topics[""].removes(it, &json!({}), true));
        assert_eq!(removed, [true, false]);
    }

    #[test]
    fn an_earlier_snapshot_keeps_the_documents_that_an_earlier_release_wrote_after_it() {
        let mut cuts = Cuts::default();
        let old = add(&mut cuts, RecordKind::Insert, NOW, None);
        let new = add(&mut cuts, RecordKind::Update, NOW - 1, Some(NOW));
        let removes = |version, source| cuts.topics[""].removes(version, &source, true);
        assert_eq!([old, new, 1].map(|it| removes(it, json!({}))), [true, false, false]);
        let unversioned = [NOW - 1, NOW].map(|it| removes(1, json!({ "op": "c", "ts_ms": it })));
        assert_eq!(unversioned, [true, false]);
    }
}
