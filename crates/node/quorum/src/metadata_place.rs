//! Where a node's metadata log lies, found out before anything is opened or written.
//!
//! It belongs in `metadata.log.dir`, else in the first of `log.dirs`. But people write `log.dirs` in
//! another order, put a new disk first, set the option later, or start without a disk. A controller
//! that begins an empty log then begins an empty cluster, which knows none of the partitions on its
//! disks.
//!
//! | where it belongs | in others of `log.dirs` | outcome |
//! |---|---|---|
//! | a log | none | it is used |
//! | a log | another | it is used if it is named, or goes as far as the other; else refused |
//! | none | one | that one is used; refused where `metadata.log.dir` names the empty place |
//! | none | several | refused |
//! | none | none | a new one, unless this node would begin a cluster beside partitions it has |
//!
//! A node that is no controller can have the metadata from others at any time: it is never refused.

use keld_config::NodeConfig;
use keld_env::{Disk, FileKind, OpenMode};
use keld_metadata::snapshot::{self, SnapshotId};
use keld_record::{BatchHeader, HEADER_LENGTH};
use keld_types::Offset;
use std::io;
use std::path::{Path, PathBuf};

/// The directory of the metadata log in a log directory.
const NAME: &str = "__cluster_metadata-0";

/// Largest `0-0.checkpoint` that is read: it has the voters only.
const VOTERS_BYTES_MAX: u64 = 1 << 20;

/// Metadata is not where it belongs, and nobody but the operator can say what is right.
#[derive(Debug, thiserror::Error)]
pub enum MisplacedMetadata {
    /// The option names an empty place.
    #[error(
        "no metadata log is in metadata.log.dir={}, but there is one in {}; set \
         metadata.log.dir={} to go on with it (nothing was changed)",
        named.display(), found.display(), found.display()
    )]
    Elsewhere {
        /// `metadata.log.dir`.
        named: PathBuf,
        /// Where it is.
        found: PathBuf,
    },
    /// Two logs, of which the one that would be used is not the longer one.
    #[error(
        "there are metadata logs in {} and in {}; set metadata.log.dir to the one that is right, \
         most likely {} (nothing was changed)",
        first.display(), other.display(), other.display()
    )]
    Several {
        /// One place.
        first: PathBuf,
        /// Another, in which the log goes further.
        other: PathBuf,
    },
    /// There are partitions, but no metadata that knows them.
    #[error(
        "no metadata log is in {dirs}, but there are partitions, as {}: an empty cluster would not \
         know them. Mount the disk that is missing, or set metadata.log.dir to the directory that \
         has `{NAME}` (nothing was changed)",
        partition.display()
    )]
    Missing {
        /// Where it was looked for.
        dirs: String,
        /// One of the partitions.
        partition: PathBuf,
    },
}

/// The directory whose metadata log is to be used, or begun. `begins_alone`: an empty one would make
/// this node a cluster of its own.
pub fn locate(
    disk: &dyn Disk,
    config: &NodeConfig,
    begins_alone: bool,
) -> Result<PathBuf, MisplacedMetadata> {
    let own = &config.metadata_log_dir;
    let (decides, is_named) = (config.roles.controller, config.is_metadata_log_dir_named);
    let others = config.log_dirs.iter().filter(|dir| *dir != own && has_log(disk, dir));
    let others: Vec<&PathBuf> = others.collect();
    match (has_log(disk, own), &others[..]) {
        (true, [_, ..]) if decides && !is_named => {
            let end = end_of(disk, own);
            match others.into_iter().find(|other| end_of(disk, other) > end) {
                Some(other) => {
                    Err(MisplacedMetadata::Several { first: own.clone(), other: other.clone() })
                }
                None => Ok(own.clone()),
            }
        }
        (true, _) => Ok(own.clone()),
        (false, [found]) if !is_named => {
            tracing::warn!(
                found = %found.display(), first = %own.display(),
                "the metadata log is not in the first of log.dirs; it is used where it is"
            );
            Ok((*found).clone())
        }
        (false, [found, ..]) if decides && is_named => {
            Err(MisplacedMetadata::Elsewhere { named: own.clone(), found: (*found).clone() })
        }
        (false, [first, second, ..]) if decides => {
            let is_later = end_of(disk, first) > end_of(disk, second);
            let (first, other) = if is_later { (second, first) } else { (first, second) };
            Err(MisplacedMetadata::Several { first: (*first).clone(), other: (*other).clone() })
        }
        (false, _) => match first_partition(disk, config).filter(|_| decides && begins_alone) {
            Some(partition) => {
                let dirs = config.log_dirs.iter().chain([own].into_iter().filter(|_| is_named));
                let dirs: Vec<String> = dirs.map(|dir| dir.display().to_string()).collect();
                Err(MisplacedMetadata::Missing { dirs: dirs.join(", "), partition })
            }
            None => Ok(own.clone()),
        },
    }
}

/// Whether this node would be the whole quorum on an empty log.
pub fn begins_alone(disk: &dyn Disk, config: &NodeConfig) -> bool {
    let voters = &config.quorum.voters;
    if !voters.is_empty() {
        return voters.len() == 1 && voters.contains_key(&config.node_id);
    }
    let formatted = format!("{}.checkpoint", SnapshotId::BOOTSTRAP);
    let path = config.metadata_log_dir.join(NAME).join(formatted);
    let stored = disk.read_file(&path, VOTERS_BYTES_MAX).ok();
    let voters = stored.and_then(|stored| snapshot::read(&stored.into()).ok()?.header.voters);
    voters.is_some_and(|known| {
        known.voters.len() == 1
            && known.voters.iter().all(|voter| voter.voter_id == config.node_id.get())
    })
}

/// A partition that one of the log directories has: somebody wrote to it under some metadata.
pub fn first_partition(disk: &dyn Disk, config: &NodeConfig) -> Option<PathBuf> {
    config.log_dirs.iter().find_map(|dir| partition_in(disk, dir))
}

/// A partition that a log directory has.
pub fn partition_in(disk: &dyn Disk, dir: &Path) -> Option<PathBuf> {
    let entries = disk.list(dir).ok()?;
    let names = entries.iter().filter(|entry| entry.kind == FileKind::Directory);
    let mut paths = names.filter(|entry| entry.name != NAME).map(|entry| dir.join(&entry.name));
    paths.find(|path| matches!(disk.stat(&path.join("partition.metadata")), Ok(Some(_))))
}

/// Whether a directory has a metadata log; what cannot be read is taken for one.
fn has_log(disk: &dyn Disk, dir: &Path) -> bool {
    match disk.list(&dir.join(NAME)) {
        Ok(entries) => entries.iter().any(|entry| {
            let snapshot = SnapshotId::from_file_name(&entry.name);
            entry.name.ends_with(".log") || snapshot.is_some_and(|id| id != SnapshotId::BOOTSTRAP)
        }),
        Err(error) => error.kind() != io::ErrorKind::NotFound,
    }
}

/// Where a metadata log ends; zero when it cannot be read. Nothing in it is verified.
fn end_of(disk: &dyn Disk, dir: &Path) -> Offset {
    let dir = dir.join(NAME);
    let entries = disk.list(&dir).unwrap_or_default();
    let names = || entries.iter().map(|entry| entry.name.as_str());
    let snapshots = names().filter_map(SnapshotId::from_file_name).map(|id| id.end_offset);
    let last = names().filter(|name| name.ends_with(".log")).max();
    let in_log = last.and_then(|name| end_of_segment(disk, &dir.join(name)).ok());
    snapshots.chain(in_log).max().unwrap_or(Offset::ZERO)
}

fn end_of_segment(disk: &dyn Disk, path: &Path) -> io::Result<Offset> {
    let file = disk.open(path, OpenMode::Read)?;
    let (mut position, mut end) = (0, Offset::ZERO);
    let mut header = [0; HEADER_LENGTH];
    while file.read_at(&mut header, position)? == HEADER_LENGTH
        && let Ok(batch) = BatchHeader::parse(&header)
    {
        end = batch.next_offset();
        position += u64::try_from(batch.size()).unwrap_or(u64::MAX);
    }
    Ok(end)
}
