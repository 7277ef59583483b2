//! Fault injection for the simulated disk: errors or latency by operation, path and count.

use std::io;
use std::path::Path;
use std::time::Duration;

/// The kinds of disk operation into which the simulator can inject a fault.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DiskOperation {
    /// The disk operation that opens or creates a file.
    Open,
    /// The disk operation that lists a directory.
    List,
    /// The disk operation that queries a file's type or length, or a volume's free space.
    Stat,
    /// The disk operation that creates directories.
    CreateDir,
    /// The disk operation that renames a file or directory.
    Rename,
    /// The disk operation that removes a file or directory.
    Remove,
    /// The disk operation that syncs a directory.
    SyncDir,
    /// The disk operation that reads from a file.
    Read,
    /// The disk operation that writes to a file.
    Write,
    /// The disk operation that truncates a file.
    Truncate,
    /// The disk operation that preallocates space for a file.
    Reserve,
    /// The disk operation that syncs a file.
    Sync,
    /// The disk operation that syncs a whole volume.
    SyncVolume,
}

/// The effect of an injected fault on a simulated disk operation: an error or a delay.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum FaultEffect {
    /// The disk operation fails with an error of this kind (`StorageFull` for a full disk, `Other`
    /// for EIO).
    Error(io::ErrorKind),
    /// The disk operation succeeds, but takes this long on the simulated clock.
    Latency(Duration),
}

/// An injected disk fault. The first `skip` matching operations are unaffected, and the next
/// `times` get the fault's effect.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DiskFault {
    /// The kind of disk operation that the fault applies to. `None` matches every kind.
    pub operation: Option<DiskOperation>,
    /// The fault applies only to paths that contain this text. An empty string matches every path.
    pub path_contains: String,
    /// The number of matching disk operations that run normally before the fault takes effect.
    pub skip: u64,
    /// The number of matching disk operations that the fault affects, after the first `skip`.
    pub times: u64,
    /// The error or delay that the fault causes in the affected disk operations.
    pub effect: FaultEffect,
}

#[derive(Debug, Default)]
pub(super) struct Faults(Vec<DiskFault>);

impl Faults {
    pub(super) fn add(&mut self, fault: DiskFault) {
        self.0.push(fault);
    }

    pub(super) fn effect(&mut self, operation: DiskOperation, path: &Path) -> Option<FaultEffect> {
        if self.0.is_empty() {
            return None;
        }
        let path = path.to_string_lossy();
        for fault in &mut self.0 {
            let matches = fault.operation.is_none_or(|wanted| wanted == operation)
                && path.contains(&fault.path_contains);
            if !matches || fault.times == 0 {
                continue;
            }
            if fault.skip > 0 {
                fault.skip -= 1;
                continue;
            }
            fault.times -= 1;
            return Some(fault.effect.clone());
        }
        None
    }
}
