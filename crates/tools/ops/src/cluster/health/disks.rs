//! The disk use of the brokers, for the health report.

use serde::Serialize;

use crate::cluster::state_snapshot::{self, ClusterSnapshot};

/// The use of one log directory. A size that the broker does not report is `None`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct DiskUse {
    /// The broker ID.
    pub broker: i32,
    /// The path of the log directory.
    pub directory: String,
    /// The total size in bytes of the replicas in the log directory.
    pub log_bytes: Option<i64>,
    /// The size of the directory's volume.
    pub total_bytes: Option<i64>,
    /// The free space on the directory's volume.
    pub free_bytes: Option<i64>,
}

/// Lists the log directories of the brokers that responded, fullest volume first.
pub(super) fn usage(snapshot: &ClusterSnapshot) -> Vec<DiskUse> {
    let mut disks = Vec::new();
    for (id, directories) in &snapshot.directories {
        for directory in directories.iter().flatten() {
            let is_online = directory.error_code.is_none();
            let is_known = is_online && directory.total_bytes > 0 && directory.usable_bytes >= 0;
            let sizes = state_snapshot::replicas(directory).map(|(_, it)| it.partition_size.max(0));
            disks.push(DiskUse {
                broker: id.get(),
                directory: directory.log_dir.to_string(),
                log_bytes: is_online.then(|| sizes.fold(0, i64::saturating_add)),
                total_bytes: is_known.then_some(directory.total_bytes),
                free_bytes: is_known.then_some(directory.usable_bytes),
            });
        }
    }
    disks.sort_by_key(|disk| std::cmp::Reverse(disk.used_percent()));
    disks
}

impl DiskUse {
    /// Returns the percentage of the disk volume that is in use, rounded down.
    pub fn used_percent(&self) -> Option<i64> {
        let (total, free) = self.total_bytes.zip(self.free_bytes)?;
        total.saturating_sub(free).max(0).saturating_mul(100).checked_div(total)
    }
}
