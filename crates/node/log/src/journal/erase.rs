//! Removes the journal's copies of records while the node runs, for the purge of a topic.

use super::file::{self, JournalFile};
use super::{Journal, Writer, locked};
use crate::error::LogError;

impl Journal {
    /// Syncs the segments that depend on the journal, and durably removes its files. They are
    /// created again on demand. Blocks on I/O.
    pub(crate) fn erase(&self) -> Result<(), LogError> {
        // Most of the work, done before journal writes are held up.
        self.sync_segments()?;

        let mut writer = locked(&self.writer);
        let mut background = locked(&self.background);
        if background.is_closed {
            return Ok(());
        }
        self.sync_unsynced(&mut background)?;
        background.covered_files = 0;

        *writer = Writer::default();
        locked(&self.durable_tables).clear();
        let mut pool = locked(&self.pool);
        pool.ready.clear();
        pool.usable = 0;
        pool.spent = file::paths(&self.shared.path).map(JournalFile::new).into();
        drop(pool);
        file::remove_all(&self.shared)
    }
}
