//! Stores the Parquet columns of a topic, which all partitions, nodes and restarts then share.
//!
//! Each version is the JSON object `_keld/_columns/TOPIC/NUMBER`. It is created exclusively, before
//! the first file that has its columns, and never deleted.

use std::sync::Arc;

use keld_object_store::ObjectStore;
use keld_tables::FileColumns;

use super::commit_log::ROOT;
use crate::pipe_error::PipeError;
use crate::source_offsets::to_value;

/// The newest version of a topic's columns.
pub(super) struct ColumnLog {
    store: Arc<dyn ObjectStore>,
    /// The key of the next version.
    next_key: String,
    pub(super) columns: FileColumns,
}

impl ColumnLog {
    pub(super) async fn read(store: &Arc<dyn ObjectStore>, topic: &str) -> Result<Self, PipeError> {
        let directory = format!("{ROOT}/_columns/{topic}");
        let key = |number: u64| format!("{directory}/{number:020}");
        let objects = store.list(&directory, "").await?;
        let newest = objects.iter().filter_map(|object| object.name.parse::<u64>().ok()).max();

        let mut columns = FileColumns::default();
        if let Some(key) = newest.map(key) {
            let bytes = store.get(&key, None).await?.unwrap_or_default();
            columns = serde_json::from_slice(&bytes).map_err(|_| {
                PipeError::data(format!("{} is damaged: restore it", store.location(&key)))
            })?;
        }
        let next_key = key(newest.unwrap_or(0).saturating_add(1));
        Ok(Self { store: Arc::clone(store), next_key, columns })
    }

    /// Stores `columns` if they are new. Returns false if another writer has changed them first.
    pub(super) async fn advance(&self, columns: &FileColumns) -> Result<bool, PipeError> {
        if *columns == self.columns {
            return Ok(true);
        }
        Ok(self.store.put_if_absent(&self.next_key, to_value(columns).to_string().into()).await?)
    }
}
