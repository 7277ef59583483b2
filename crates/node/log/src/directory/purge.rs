//! Erases the copies of purged records that are outside their partition directories.

use super::LogDirectory;
use crate::error::LogError;
use std::io;

impl LogDirectory {
    /// Removes every record from the directory's journal, after syncing the segments that depend on
    /// it. The journal stays in use. Blocks on I/O.
    ///
    /// Fails while the previous journal is kept for an inaccessible partition. Its leases cannot be
    /// listed, so any of the journal's records may be the only copy of an acknowledged write.
    pub fn erase_journal(&self) -> Result<(), LogError> {
        if let Some(path) = self.replayed.pending.values().next() {
            let source = io::Error::other("restore access to this file, and restart the broker");
            let action = "erase the journal that is kept for";
            return Err(LogError::Unusable { action, path: path.clone(), source });
        }
        self.journal.get().map_or(Ok(()), |journal| journal.erase())
    }
}
