//! Removes old snapshots from a table's metadata, and finds the files that only they use.

use std::collections::BTreeSet;

use serde_json::Value;

use super::{Table, items};
use crate::data_file::relative_path;
use crate::manifest::Manifest;

/// The key in a snapshot's summary whose value lists the files that the snapshot replaced.
pub(super) const REPLACED: &str = "keld.replaced";

impl Table {
    /// A retention setting of the branch `main`, or else of the table, or else 0.
    fn retention(&self, name: &str) -> i64 {
        let of_table = || self.property(&format!("history.expire.{name}"))?.parse().ok();
        self.document["refs"]["main"][name].as_i64().or_else(of_table).unwrap_or(0)
    }

    /// Removes the snapshots and log entries that were superseded more than `history_ms` ago.
    /// Returns the locations of the files that can then be deleted.
    pub(super) fn expire(&mut self, now_ms: i64, history_ms: i64) -> Vec<String> {
        // With tags, branches or `gc.enabled=false`, the user manages retention.
        if self.document["refs"].as_object().is_some_and(|refs| refs.len() > 1)
            || self.property("gc.enabled").is_some_and(|it| it.eq_ignore_ascii_case("false"))
        {
            return Vec::new();
        }
        let history_ms = history_ms.max(self.retention("max-snapshot-age-ms"));
        let kept_min = usize::try_from(self.retention("min-snapshots-to-keep")).unwrap_or(0);
        let before_ms = now_ms.saturating_sub(history_ms);
        // After a rollback, files that an abandoned snapshot replaced are live again. Only the unbroken
        // line of parents that ends in the new snapshot proves that a replaced file is unused.
        let snapshots = self.snapshots();
        let mut pairs = snapshots.iter().zip(snapshots.iter().skip(1));
        let last_fork =
            pairs.rposition(|(before, after)| after["parent-snapshot-id"] != before["snapshot-id"]);
        let linear_from = last_fork.map_or(0, |index| index + 1);
        let parent = self.snapshot().map(|snapshot| snapshot["parent-snapshot-id"].clone());
        // An entry's age counts from its replacement, since a reader may have started using it
        // until then.
        let is_old = |next: &Value| next["timestamp-ms"].as_i64().unwrap_or_default() < before_ms;
        let mut take = |name: &str| {
            let is_parent =
                |entry: &Value| name == "snapshots" && parent.as_ref() == entry.get("snapshot-id");
            let entries = items(&self.document[name]);
            let pairs = entries.iter().zip(entries.iter().skip(1));
            let kept_min = if name == "metadata-log" { 0 } else { kept_min };
            let pairs = pairs.take(entries.len().saturating_sub(kept_min));
            let length =
                pairs.take_while(|(entry, next)| is_old(next) && !is_parent(entry)).count();
            let entries = self.document.get_mut(name).and_then(Value::as_array_mut);
            entries.map_or_else(Vec::new, |entries| entries.drain(..length).collect::<Vec<Value>>())
        };
        let mut paths = Vec::new();
        for (index, snapshot) in take("snapshots").into_iter().enumerate() {
            paths.extend(snapshot["manifest-list"].as_str().map(str::to_owned));
            if index >= linear_from {
                let replaced = snapshot["summary"][REPLACED].as_str().unwrap_or_default();
                let replaced = serde_json::from_str::<Vec<String>>(replaced).unwrap_or_default();
                paths.extend(replaced.iter().map(|path| format!("{}/{path}", self.location)));
            }
        }
        take("snapshot-log");
        // A catalog deletes its own metadata files.
        if self.version.is_some() {
            let old = take("metadata-log");
            paths.extend(
                old.iter().filter_map(|it| it["metadata-file"].as_str().map(str::to_owned)),
            );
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
