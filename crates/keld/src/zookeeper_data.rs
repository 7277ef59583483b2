//! Detects log directories that Apache Kafka wrote in ZooKeeper mode.

use anyhow::ensure;
use keld_config::{NodeConfig, Properties};
use keld_quorum::all_directories;

/// Fails if the node's directories hold data from ZooKeeper mode that was never migrated to KRaft.
///
/// Such data has version 0 of `meta.properties` and no metadata log.
pub(crate) fn reject(config: &NodeConfig) -> anyhow::Result<()> {
    let directories = all_directories(config);
    if directories.iter().any(|path| path.join("__cluster_metadata-0").exists()) {
        return Ok(());
    }
    for path in &directories {
        // Formatting and startup report a file that cannot be read.
        let bytes = std::fs::read(path.join("meta.properties")).unwrap_or_default();
        let meta = Properties::read(bytes).unwrap_or_default();
        ensure!(
            meta.get("version").unwrap_or("0").trim() != "0" || !meta.contains("broker.id"),
            "{} was written by Kafka in ZooKeeper mode, so its topic metadata is in ZooKeeper, \
             which Keld cannot read. Migrate that cluster to KRaft with Kafka 3.9 first, or start \
             Keld with an empty directory and copy the topics with `keld link` (nothing was changed)",
            path.display()
        );
    }
    Ok(())
}
