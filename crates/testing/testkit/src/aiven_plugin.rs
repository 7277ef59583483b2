//! The options with which Apache Kafka tiers to a directory through Aiven's plugin.
//!
//! Keld accepts the same options, so one `server.properties` serves both. This file uses only the
//! standard library, because `bench` includes it.

use std::path::Path;

/// Returns the broker options that enable Aiven's tiered storage plugin. `plugin` is the directory
/// with the plugin's jars. `root` is an existing directory that serves as the remote store.
pub fn aiven_options(plugin: &Path, root: &Path) -> Vec<(&'static str, String)> {
    let backend = "io.aiven.kafka.tieredstorage.storage.filesystem.FileSystemStorage";
    let manager = "io.aiven.kafka.tieredstorage.RemoteStorageManager";
    vec![
        ("remote.log.storage.system.enable", "true".to_owned()),
        ("remote.log.storage.manager.class.name", manager.to_owned()),
        ("remote.log.storage.manager.class.path", format!("{0}/*:{0}/classes/", plugin.display())),
        ("remote.log.metadata.manager.listener.name", "PLAINTEXT".to_owned()),
        ("rsm.config.chunk.size", "4194304".to_owned()),
        ("rsm.config.storage.backend.class", backend.to_owned()),
        ("rsm.config.storage.root", root.display().to_string()),
    ]
}
