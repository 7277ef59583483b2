//! The rows of a lookup table, in memory until they exceed their budget and then on disk.

use std::collections::{BTreeMap, HashMap};
use std::path::PathBuf;

use bytes::Bytes;
use keld_sql_engine::Result;

use super::disk_rows::DiskRows;
use super::{Entry, Versions};

/// The memory of a key's map entry and allocations, besides its data. A current row has two.
const ENTRY_BYTES: usize = 150;

/// Where the lookup tables of a view go when they outgrow memory.
#[derive(Clone, Debug)]
pub(crate) struct Spill {
    pub(crate) directory: PathBuf,
    /// The most memory of one table.
    pub(crate) memory_bytes_max: u64,
}

pub(super) enum Rows {
    Memory(MemoryRows),
    Disk(DiskRows),
}

#[derive(Default)]
pub(super) struct MemoryRows {
    versions: HashMap<String, Versions<Entry>>,
    /// The current rows by join key and record key.
    index: HashMap<Bytes, BTreeMap<String, Bytes>>,
    bytes: u64,
}

impl Default for Rows {
    fn default() -> Self {
        Self::Memory(MemoryRows::default())
    }
}

impl Rows {
    /// The approximate memory of the rows, without the caches of those on disk.
    pub(super) fn memory_bytes(&self) -> u64 {
        match self {
            Self::Memory(rows) => rows.bytes,
            Self::Disk(_) => 0,
        }
    }

    /// Appends the current rows with `join_key` to `matches`.
    pub(super) fn find(&self, join_key: &Bytes, matches: &mut Vec<Bytes>) -> Result<()> {
        match self {
            Self::Memory(rows) => {
                let found = rows.index.get(join_key).into_iter().flat_map(BTreeMap::values);
                matches.extend(found.cloned());
                Ok(())
            }
            Self::Disk(rows) => rows.find(join_key, matches),
        }
    }

    /// Changes the versions of the record key `key`.
    pub(super) fn update(
        &mut self,
        key: String,
        change: impl FnOnce(&mut Versions<Entry>),
    ) -> Result<()> {
        match self {
            Self::Memory(rows) => {
                rows.update(key, change);
                Ok(())
            }
            Self::Disk(rows) => rows.update(&key, change),
        }
    }

    /// Changes the versions of every record key.
    pub(super) fn update_all(&mut self, change: impl Fn(&mut Versions<Entry>)) -> Result<()> {
        match self {
            Self::Memory(rows) => {
                for key in rows.versions.keys().cloned().collect::<Vec<_>>() {
                    rows.update(key, &change);
                }
                Ok(())
            }
            Self::Disk(rows) => rows.update_all(change),
        }
    }

    /// Moves the rows to disk if they exceed their budget. After an error they are still in memory.
    pub(super) fn spill_if_full(&mut self, spill: &Spill) -> Result<()> {
        let Self::Memory(rows) = self else { return Ok(()) };
        if rows.bytes <= spill.memory_bytes_max {
            return Ok(());
        }

        tracing::info!(path = %spill.directory.display(), "moving a lookup table to disk");
        let on_disk = DiskRows::create(&spill.directory)?;
        for (key, versions) in &rows.versions {
            on_disk.update(key, |stored| stored.clone_from(versions))?;
        }
        *self = Self::Disk(on_disk);
        Ok(())
    }
}

impl MemoryRows {
    fn update(&mut self, key: String, change: impl FnOnce(&mut Versions<Entry>)) {
        let key_bytes = (key.len() + ENTRY_BYTES) as u64;
        let size = |(join_key, row): &Entry| key_bytes + (join_key.len() + row.len()) as u64;
        let versions = self.versions.entry(key.clone()).or_insert_with(|| {
            self.bytes += key_bytes;
            Versions::default()
        });

        if let Some(old) = versions.current()
            && let Some(rows) = self.index.get_mut(&old.0)
        {
            rows.remove(&key);
            if rows.is_empty() {
                self.index.remove(&old.0);
            }
            self.bytes -= size(old);
        }

        change(versions);
        if let Some(new) = versions.current() {
            self.bytes += size(new);
            self.index.entry(new.0.clone()).or_default().insert(key, new.1.clone());
        }
    }
}
