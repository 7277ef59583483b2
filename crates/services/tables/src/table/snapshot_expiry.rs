//! Removes old snapshots from a table's metadata, and finds the files that only they use.

use std::collections::BTreeSet;

use super::metadata::{MAIN, Metadata, MetadataLogEntry, Snapshot, SnapshotLogEntry, SnapshotRef};
use super::{MODE, OFFSET, Table};
use crate::data_file::relative_path;
use crate::manifest::Manifest;

/// The key in a snapshot's summary whose value lists the files that the snapshot replaced.
pub(super) const REPLACED: &str = "keld.replaced";

/// The default of `sink.history.ms`.
const HISTORY_MS: i64 = 3_600_000;

/// Iceberg's default of `history.expire.max-snapshot-age-ms`, five days.
const ICEBERG_HISTORY_MS: i64 = 5 * 86_400_000;

/// The number of leading entries that were superseded before `before_ms`, except the last `kept_min`.
/// An entry's age counts from its replacement, since a reader may have started using it until then.
fn expired_count<T>(
    entries: &[T],
    time_ms: fn(&T) -> i64,
    before_ms: i64,
    kept_min: usize,
) -> usize {
    let successors = entries.iter().skip(1).take(entries.len().saturating_sub(kept_min));
    successors.take_while(|next| time_ms(next) < before_ms).count()
}

impl Table {
    /// A retention setting of the branch `main`, or else of the table.
    fn retention(&self, name: &str, of_branch: fn(&SnapshotRef) -> Option<i64>) -> Option<i64> {
        let of_table = || self.property(&format!("history.expire.{name}"))?.parse().ok();
        self.document.refs.get(MAIN).and_then(of_branch).or_else(of_table)
    }

    /// Whether Keld has created the table. Its own columns then have the first field IDs.
    pub fn is_created_by_keld(&self) -> bool {
        // Another engine's copy of such a table has the same columns, but not the mode.
        let mut snapshots = self.document.snapshots.iter();
        self.schema.find(OFFSET).is_some_and(|column| column.id == 2)
            && (self.property(MODE).is_some()
                || snapshots.all(|it| it.summary_value(REPLACED).is_some()))
    }

    /// Removes the snapshots and log entries that were superseded more than `history_ms` ago.
    /// Returns the locations of the files that can then be deleted.
    pub(super) fn expire(&mut self, now_ms: i64, history_ms: Option<i64>) -> Vec<String> {
        // With tags, branches or `gc.enabled=false`, the user manages retention.
        if self.document.refs.len() > 1
            || self.property("gc.enabled").is_some_and(|it| it.eq_ignore_ascii_case("false"))
        {
            return Vec::new();
        }
        let age_ms = self.retention("max-snapshot-age-ms", |main| main.max_snapshot_age_ms);
        let has_own_rule = age_ms.is_some() || self.is_created_by_keld();
        let default_ms = if has_own_rule { HISTORY_MS } else { ICEBERG_HISTORY_MS };
        let history_ms = history_ms.unwrap_or(default_ms).max(age_ms.unwrap_or(0));
        let before_ms = now_ms.saturating_sub(history_ms);
        let kept_min = self.retention("min-snapshots-to-keep", |main| main.min_snapshots_to_keep);
        let kept_min = usize::try_from(kept_min.unwrap_or(0)).unwrap_or(0);
        let parent = self.snapshot().and_then(|snapshot| snapshot.parent_snapshot_id);
        let Metadata { snapshots, snapshot_log, metadata_log, .. } = &mut self.document;

        // After a rollback, files that an abandoned snapshot replaced are live again. Only the unbroken
        // line of parents that ends in the new snapshot proves that a replaced file is unused.
        let mut pairs = snapshots.iter().zip(snapshots.iter().skip(1));
        let last_fork =
            pairs.rposition(|(before, after)| after.parent_snapshot_id != Some(before.snapshot_id));
        let linear_from = last_fork.map_or(0, |index| index + 1);

        let count = expired_count(snapshots, |it: &Snapshot| it.timestamp_ms, before_ms, kept_min);
        let count =
            snapshots.iter().take(count).take_while(|it| Some(it.snapshot_id) != parent).count();
        let mut paths = Vec::new();
        for (index, snapshot) in snapshots.drain(..count).enumerate() {
            paths.extend(snapshot.manifest_list.clone());
            if index >= linear_from {
                let replaced = snapshot.summary_value(REPLACED).unwrap_or_default();
                let replaced = serde_json::from_str::<Vec<String>>(replaced).unwrap_or_default();
                paths.extend(replaced.iter().map(|path| format!("{}/{path}", self.location)));
            }
        }

        let count = expired_count(
            snapshot_log,
            |it: &SnapshotLogEntry| it.timestamp_ms,
            before_ms,
            kept_min,
        );
        snapshot_log.drain(..count);
        // A catalog deletes its own metadata files.
        if self.version.is_some() {
            let count =
                expired_count(metadata_log, |it: &MetadataLogEntry| it.timestamp_ms, before_ms, 0);
            paths.extend(metadata_log.drain(..count).map(|entry| entry.metadata_file));
        }
        if !paths.is_empty() {
            // Another engine may have added a replaced file again.
            let live = self.all_files().map(|file| &*file.path);
            let live = live.chain(self.manifests.iter().map(Manifest::path));
            let live: BTreeSet<&str> =
                live.filter_map(|it| relative_path(&self.location, it)).collect();
            paths.retain(|path| {
                relative_path(&self.location, path).is_some_and(|it| !live.contains(it))
            });
        }
        paths
    }
}
