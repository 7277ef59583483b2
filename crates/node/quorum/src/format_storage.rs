//! Formats log directories, compatibly with Apache Kafka. Writes `bootstrap.checkpoint`, the
//! initial voter snapshot of a dynamic quorum, and finally `meta.properties`, which marks a
//! directory as formatted.

mod bootstrap;
mod error;
mod options;
mod voters;

pub use error::StorageError;
pub use options::FormatRequest;
pub use voters::InitialControllers;

use crate::metadata_log_dir;
use bootstrap::Bootstrap;
use keld_config::NodeConfig;
use keld_env::Env;
use keld_log::{LogDirectory, MetaProperties};
use keld_metadata::snapshot::{self, BATCH_BYTES_MAX, Snapshot, SnapshotHeader, SnapshotId};
use keld_types::{ClusterId, DirectoryId, LeaderEpoch};
use std::collections::BTreeSet;
use std::io::Write;
use std::path::{Path, PathBuf};

/// Initializes those of the node's storage directories that are not formatted yet, and prints the
/// same output as `kafka-storage format`.
pub fn format(
    env: &Env,
    config: &NodeConfig,
    request: &FormatRequest,
    out: &mut dyn Write,
) -> Result<(), StorageError> {
    let bootstrap = Bootstrap::new(config, request)?;
    let directories = all_directories(config);
    let mut empty = Vec::new();
    let mut taken = Vec::new();
    let mut broken = Vec::new();
    for path in directories {
        match LogDirectory::read_meta(env.disk.as_ref(), &path) {
            Ok(None) => empty.push(path),
            Ok(Some(meta)) => {
                verify(config, request, &path, &meta)?;
                taken.push(path);
            }
            Err(error) => {
                tracing::debug!(path = %path.display(), %error, "cannot be read");
                broken.push(path);
            }
        }
    }
    if let (false, Some(first)) = (request.ignore_formatted, taken.first()) {
        return Err(StorageError::refused(format!(
            "Log directory {} is already formatted. Use --ignore-formatted to ignore this \
             directory and format the others.",
            first.display()
        )));
    }
    for path in &broken {
        let shown = path.display();
        writeln!(out, "I/O error trying to read log directory {shown}. Ignoring...")?;
    }
    if empty.is_empty() && taken.is_empty() {
        return Err(StorageError::refused("No available log directories to format."));
    }
    if empty.is_empty() {
        writeln!(out, "All of the log directories are already formatted.")?;
        return Ok(());
    }
    // An existing metadata log may be in any of `log.dirs`. Do not create a second one.
    let disk = env.disk.as_ref();
    let voters = request.initial_controllers.as_ref().map(|known| &known.voters[..]);
    let begins_alone = match voters {
        Some(voters) => matches!(voters, [only] if only.id == config.node_id),
        None => metadata_log_dir::begins_alone(disk, config),
    };
    let metadata_log_dir = metadata_log_dir::locate(disk, config, begins_alone)
        .map_err(|error| StorageError::refused(error.to_string()))?;
    let config = &NodeConfig { metadata_log_dir, ..config.clone() };
    writeln!(out, "Bootstrap metadata: {}", bootstrap.describe())?;
    for path in empty {
        format_one(env, config, request, &bootstrap, &path, out)?;
    }
    Ok(())
}

/// All of the node's storage directories, sorted: `log.dirs` and the metadata directory.
pub fn all_directories(config: &NodeConfig) -> BTreeSet<PathBuf> {
    let mut directories: BTreeSet<PathBuf> = config.log_dirs.iter().cloned().collect();
    directories.insert(config.metadata_log_dir.clone());
    directories
}

fn verify(
    config: &NodeConfig,
    request: &FormatRequest,
    path: &Path,
    meta: &MetaProperties,
) -> Result<(), StorageError> {
    let file = path.join("meta.properties");
    if meta.cluster_id.as_str() != request.cluster_id {
        return Err(StorageError::refused(format!(
            "Invalid cluster.id in: {}. Expected {}, but read {}",
            file.display(),
            request.cluster_id,
            meta.cluster_id
        )));
    }
    if meta.node_id != config.node_id {
        return Err(StorageError::refused(format!(
            "node.id is {} in the configuration, but {} belongs to node {found}: set \
             node.id={found} if the data is this node's, or use empty directories in log.dirs for \
             a new node",
            config.node_id,
            file.display(),
            found = meta.node_id,
        )));
    }
    Ok(())
}

fn format_one(
    env: &Env,
    config: &NodeConfig,
    request: &FormatRequest,
    bootstrap: &Bootstrap,
    path: &PathBuf,
    out: &mut dyn Write,
) -> Result<(), StorageError> {
    let controllers =
        request.initial_controllers.as_ref().filter(|_| *path == config.metadata_log_dir);
    let own =
        controllers.and_then(|known| known.voters.iter().find(|voter| voter.id == config.node_id));
    let description = match (*path == config.metadata_log_dir, controllers, own) {
        (false, _, _) => "data directory",
        (true, None, _) => "metadata directory",
        (true, Some(_), None) => "dynamic metadata directory",
        (true, Some(_), Some(_)) => "dynamic metadata voter directory",
    };
    let shown = path.display();
    writeln!(out, "Formatting {description} {shown} with metadata.version {}.", bootstrap.version)?;
    let failed = |error: &dyn std::fmt::Display| {
        StorageError::refused(format!("Error while writing meta.properties file {shown}: {error}"))
    };
    let disk = env.disk.as_ref();
    let now_ms = env.clock.wall_ms();
    let epoch = LeaderEpoch::new(0);
    disk.create_dir_all(path).map_err(|error| failed(&error))?;
    let content = Snapshot { records: bootstrap.records.clone(), ..Snapshot::default() };
    let file = snapshot::write(&content, epoch, now_ms, BATCH_BYTES_MAX)
        .map_err(|error| failed(&error))?;
    disk.replace_file(&path.join("bootstrap.checkpoint"), &file).map_err(|error| failed(&error))?;
    if let Some(controllers) = controllers {
        let listener = config.controller_listener_names.first().ok_or_else(|| {
            StorageError::refused("You must specify the name of the initial controller listener.")
        })?;
        let header = SnapshotHeader {
            last_contained_timestamp_ms: now_ms,
            kraft_version: bootstrap.kraft_version,
            voters: Some(controllers.to_record(listener.as_str())),
        };
        let content = Snapshot { header, records: Vec::new() };
        let file = snapshot::write(&content, epoch, now_ms, BATCH_BYTES_MAX)
            .map_err(|error| failed(&error))?;
        let dir = path.join("__cluster_metadata-0");
        disk.create_dir_all(&dir).map_err(|error| failed(&error))?;
        let name = format!("{}.checkpoint", SnapshotId::BOOTSTRAP);
        disk.replace_file(&dir.join(name), &file).map_err(|error| failed(&error))?;
        disk.sync_dir(path).map_err(|error| failed(&error))?;
    }
    let meta = MetaProperties {
        cluster_id: ClusterId::new(request.cluster_id.as_str()),
        node_id: config.node_id,
        directory_id: Some(
            own.map_or_else(|| DirectoryId::new(env.random.uuid()), |voter| voter.directory_id),
        ),
    };
    LogDirectory::format(disk, path, &meta).map_err(|error| failed(&error))?;
    // The directory itself may be new, so sync its parent too.
    match path.parent() {
        Some(parent) => disk.sync_dir(parent).map_err(|error| failed(&error)),
        None => Ok(()),
    }
}
