//! Applies `keld.disk.write.timeout.ms` to the log directories (`docs/design/replication.md`).

use crate::data_plane::replicas::logs::LogDirectories;
use keld_config::NodeConfig;
use keld_env::{Env, TimeLimitedDisk};
use std::sync::Arc;
use std::time::Duration;

/// A time limit for writes that is not in force yet.
pub(super) struct WriteTimeout {
    disk: Arc<TimeLimitedDisk>,
    timeout: Duration,
}

impl WriteTimeout {
    /// Wraps the disk of `env`, if the option is set.
    pub(super) fn install(config: &NodeConfig, env: &mut Env) -> Option<Self> {
        let timeout_ms = u64::try_from(config.replication.disk_write_timeout_ms).ok();
        let timeout = Duration::from_millis(timeout_ms.filter(|ms| *ms > 0)?);
        let disk = Arc::new(TimeLimitedDisk::new(Arc::clone(&env.disk)));
        env.disk = disk.clone();
        Some(Self { disk, timeout })
    }

    /// Starts the limit. The replay of the journals precedes it, because that must not fail on a
    /// slow disk.
    pub(super) fn start(self, logs: &LogDirectories) {
        let metadata_dir = logs.metadata_directory().map(|directory| directory.path());
        let mut limited = Vec::new();
        for dir in logs.dirs.iter().filter(|dir| dir.holds_partitions) {
            if Some(dir.path.as_path()) == metadata_dir {
                tracing::warn!(
                    dir = %dir.path.display(),
                    "keld.disk.write.timeout.ms does not apply to the directory of the metadata \
                     log; give that log its own disk with metadata.log.dir"
                );
            } else {
                limited.push(dir.path.clone());
            }
        }
        self.disk.limit(limited, self.timeout);
    }
}
