//! Erases the copies of purged records that are outside their partition directories.

use super::LogDirectory;
use crate::error::LogError;

impl LogDirectory {
    /// Removes every record from the directory's journal, after syncing the segments that depend on
    /// it. The journal stays in use. Blocks on I/O.
    pub fn erase_journal(&self) -> Result<(), LogError> {
        self.journal.get().map_or(Ok(()), |journal| journal.erase())
    }
}
