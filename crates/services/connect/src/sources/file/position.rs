//! The stored positions of the `file` source, and the migration of those of earlier releases.

use std::collections::BTreeMap;
use std::ops::Not;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::content::{Inode, Stat};
use super::decoder::Cursor;
use super::fingerprint::Fingerprint;
use super::rotated_names::{is_rotated_name, log_path, name_of};

/// The key under which releases up to 0.5 stored the last positions of rotated files.
pub(super) const ROTATED: &str = "rotated";

/// How far one generation has been read, wherever that generation is now.
///
/// Release 0.5 reads `path`, `cursor`, `print`, `finished` and `awaits_copy` after a rollback.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct FilePosition {
    /// The file's last path that matched `source.paths`.
    pub(super) path: String,
    #[serde(flatten)]
    pub(super) cursor: Cursor,
    #[serde(flatten)]
    pub(super) print: Fingerprint,
    /// The order in which the files were found, from 1. Earlier releases stored none.
    pub(super) number: u64,
    /// The file's last real path, if that is not `path`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) at: Option<String>,
    /// The path of the log of which the file is a generation, if `path` does not show it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) log: Option<String>,
    pub(super) stat: Stat,
    /// How many bytes the file is known to have after the position.
    pub(super) unread: u64,
    /// The time since which the log is followed, in nanoseconds. A rotated file that is newer is
    /// read even if no pattern matches it.
    pub(super) since: i64,
    /// The size of an archive that has been read to its end, or skipped.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) finished: Option<u64>,
    #[serde(skip_serializing_if = "Not::not")]
    pub(super) is_archive: bool,
    /// Whether the file has left the name under which it was written.
    #[serde(skip_serializing_if = "Not::not")]
    pub(super) is_rotated: bool,
    /// Since when no file with the generation is in sight, in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) gone_ms: Option<i64>,
    /// Whether the file was truncated or compressed, so that its copy may lack the last lines.
    #[serde(skip_serializing_if = "Not::not")]
    pub(super) awaits_copy: bool,
    /// Whether the file went while the pipe was not looking, and so may have had more lines.
    #[serde(skip_serializing_if = "Not::not")]
    pub(super) went_unseen: bool,
    /// Whether the file is deleted, and an archive that has not taken over yet has the generation.
    #[serde(skip_serializing_if = "Not::not")]
    pub(super) has_archive: bool,
    /// When the pipe last saw the file as the newest of its log, in nanoseconds. It is set if the
    /// file then went while the pipe was not looking, until a loss is ruled out or accepted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) newest_until: Option<i64>,
    /// Whether the lines after the position have moved into another generation.
    #[serde(skip_serializing_if = "Not::not")]
    pub(super) is_continued: bool,
    /// When the file was last known to have the name of its log, in nanoseconds. It is set until
    /// the generations between this one and the current one are accounted for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) current_until: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) gap: Option<Gap>,
    /// Whether the loss of the file's rest waits for the user to accept it.
    #[serde(skip_serializing_if = "Not::not")]
    pub(super) is_reported: bool,
    /// Absent if the writer skipped gzip files by default.
    pub(super) knows_gzip: bool,
}

/// Later generations of a log that the pipe has not read.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Gap {
    /// The indexes of the rotated files imply one with this path.
    Deleted(String),
    /// These files may be generations, or the logs of other programs.
    Uncertain(Vec<String>),
}

impl FilePosition {
    /// The byte position before which the fingerprint has the content.
    pub(super) fn reach(&self) -> u64 {
        self.cursor.reach()
    }

    /// The length that the generation is known to have had.
    pub(super) fn length(&self) -> u64 {
        self.cursor.end().saturating_add(self.unread)
    }

    /// Whether the file was empty, so that no content identifies it.
    pub(super) fn is_blank(&self) -> bool {
        self.print.head == 0 && self.reach() == 0
    }

    /// Whether the file was last seen under the name to which its program writes.
    pub(super) fn was_written(&self) -> bool {
        !self.is_rotated && !is_rotated_name(name_of(&self.path))
    }

    pub(super) fn log_path(&self) -> String {
        self.log.clone().unwrap_or_else(|| log_path(&self.path))
    }

    pub(super) fn real_path(&self) -> &str {
        self.at.as_deref().unwrap_or(&self.path)
    }

    /// A file in sight has the key that release 0.5 gives it.
    pub(super) fn key(&self) -> String {
        let Inode(device, inode) = self.stat.inode;
        match self.gone_ms {
            None => format!("{device}-{inode}"),
            Some(_) => format!("gone-{}", self.number),
        }
    }
}

/// The positions among the `stored` values, each with its key. Those of the list [`ROTATED`] have
/// none, and count as gone since `stored_ms`.
pub(super) fn load(
    mut stored: BTreeMap<String, Value>,
    stored_ms: i64,
) -> Vec<(Option<String>, FilePosition)> {
    let rotated = stored.remove(ROTATED).and_then(|it| serde_json::from_value(it).ok());
    let rotated: Vec<FilePosition> = rotated.unwrap_or_default();
    let gone = rotated.into_iter().rev().map(|position| {
        (
            None,
            FilePosition {
                gone_ms: Some(stored_ms),
                is_rotated: true,
                knows_gzip: true,
                ..position
            },
        )
    });

    let keyed = stored.into_iter().filter_map(|(key, value)| {
        let mut position: FilePosition = serde_json::from_value(value).ok()?;
        if position.number == 0 {
            let (device, inode) = key.split_once('-')?;
            position.stat.inode = Inode(device.parse().ok()?, inode.parse().ok()?);
        }
        (!position.path.is_empty()).then_some((Some(key), position))
    });

    let mut positions: Vec<_> = gone.chain(keyed).collect();
    for (_, position) in positions.iter_mut().filter(|(_, it)| it.number == 0) {
        // An older rotated file was read by that release, which then forgot it.
        position.since = stored_ms.saturating_add(1).saturating_mul(1_000_000);
    }
    positions
}
