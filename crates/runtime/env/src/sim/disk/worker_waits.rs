//! Finds the operations for which a worker thread would have waited for the disk: any sync, and a
//! process's first access to a file's stored bytes.

use super::faults::DiskOperation;
use super::inodes::Inode;
use crate::sim::worker::worker_task;
use std::collections::BTreeSet;
use std::path::Path;

#[derive(Debug, Default)]
pub(super) struct WorkerWaits {
    cached: BTreeSet<Inode>,
    pub(super) first: Option<String>,
}

impl WorkerWaits {
    pub(super) fn note_wait(&mut self, operation: DiskOperation, path: &Path) {
        if let Some(task) = worker_task() {
            let text = || format!("task `{task}` waited for {operation:?} of {}", path.display());
            self.first.get_or_insert_with(text);
        }
    }

    /// Marks a file as cached, and returns whether it was not.
    pub(super) fn load(&mut self, inode: Inode) -> bool {
        self.cached.insert(inode)
    }
}
