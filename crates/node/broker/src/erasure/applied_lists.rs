//! Applies confirmed lists to a replica that has come back from an old snapshot of its disk.
//!
//! A file in the replica's directory names the lists that it has applied, one per line. A snapshot
//! takes that file back together with the segments. Without the file, the replica is searched again.

use super::pass::EraserParts;
use crate::data_plane::replicas::cleaner::erasure::LocalErasureError;
use keld_metadata::ConfigMap;
use keld_replication::Partition;
use keld_types::{ErasureList, ErasureOption};
use std::collections::BTreeSet;
use std::sync::Arc;

const FILE: &str = ".keld-erased";
/// Enough for 40,000 lists. A longer file counts as empty.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// The IDs of the lists in `options` that are confirmed, or of those that are not.
pub(super) fn list_ids(options: &ConfigMap, are_confirmed: bool) -> Vec<String> {
    let lists = ErasureOption::lists(options.keys().map(String::as_str)).into_iter();
    lists.filter(|(_, is_confirmed)| *is_confirmed == are_confirmed).map(|it| it.0.into()).collect()
}

/// The records of the lists in `options`, confirmed or not, for whose ID `is_wanted` holds.
pub(super) fn records_of(options: &ConfigMap, is_wanted: impl Fn(&str) -> bool) -> ErasureList {
    let mut records = ErasureList::default();
    for (name, value) in options {
        if matches!(ErasureOption::parse(name), Some(ErasureOption::List(id)) if is_wanted(id)) {
            records.add_value(value);
        }
    }
    records
}

impl EraserParts {
    /// Rewrites `replica` for the confirmed lists in `options` that its file does not name.
    pub(super) async fn apply_confirmed(
        &self,
        replica: &Arc<Partition>,
        options: &ConfigMap,
    ) -> Result<(), LocalErasureError> {
        let applied = self.applied_lists(replica).await;
        let mut missing = list_ids(options, true);
        missing.retain(|id| !applied.contains(id));

        let mut records = records_of(options, |id| missing.iter().any(|it| it == id));
        if let Some(offsets) = records.0.remove(&replica.id().partition) {
            self.cleaner.erase(replica, &Arc::new(offsets), &|_| {}).await?;
            self.note_applied(replica, options, &missing).await;
        }
        Ok(())
    }

    /// Adds `lists` to the replica's file, and removes those that the topic no longer has.
    pub(super) async fn note_applied(
        &self,
        replica: &Partition,
        options: &ConfigMap,
        lists: &[String],
    ) {
        let applied = self.applied_lists(replica).await;
        let mut ids = list_ids(options, true);
        ids.retain(|id| applied.contains(id) || lists.contains(id));

        let Some(path) = replica.with_log(|log| log.dir().join(FILE)) else { return };
        let disk = Arc::clone(&self.node_context.env.disk);
        let write = move || disk.replace_file(&path, ids.join("\n").as_bytes());
        if let Some(Err(error)) = self.node_context.env.block("erase", write).await {
            tracing::debug!(%error, "the replica is searched again at the next start");
        }
    }

    async fn applied_lists(&self, replica: &Partition) -> BTreeSet<String> {
        let path = replica.with_log(|log| {
            // The shutdown manifest is outside this directory, so it would not go back with it.
            log.omit_from_manifest();
            log.dir().join(FILE)
        });
        let disk = Arc::clone(&self.node_context.env.disk);
        let read = move || disk.read_file(&path?, FILE_BYTES_MAX).ok();
        let bytes = self.node_context.env.block("erase", read).await.flatten().unwrap_or_default();
        String::from_utf8_lossy(&bytes).lines().map(str::to_owned).collect()
    }
}
