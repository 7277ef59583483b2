//! Keeps a copy of committed records before a truncation removes them.
//!
//! A copy is a file of record batches in the partition's directory, so it is deleted with the
//! partition. Its name, `.keld-truncated-<time>-<from>-<to>`, means nothing to Kafka. The suffix
//! `.link` follows if a cluster link caused the truncation, and then `.partial` until the file holds
//! the whole range. Even an empty one records the loss.

use super::{PartitionLog, ReadBounds};
use keld_env::{Disk, OpenMode};
use keld_record::BatchHeader;
use keld_types::Offset;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::{Path, PathBuf};

const PREFIX: &str = ".keld-truncated-";
const LINK_SUFFIX: &str = ".link";
const PARTIAL_SUFFIX: &str = ".partial";

/// The largest copy in bytes. It is written under the partition lock.
const COPY_BYTES_MAX: u64 = 64 << 20;
/// The most copies per partition, apart from a link's. A new one replaces the oldest.
const COPIES_MAX: usize = 8;
/// The bytes that are read and written at a time.
const STEP_BYTES: usize = 1 << 20;

/// Why a replica truncates committed records.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum TruncationCause {
    /// An unclean leader election, here or at a mirror's source.
    Election,
    /// A failover or failback of a cluster link.
    Link,
}

/// A copy of committed records that were truncated from a log.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct TruncatedRecords {
    /// The time of the truncation in Unix milliseconds.
    pub truncated_ms: i64,
    /// The first truncated offset.
    pub from: Offset,
    /// The high watermark before the truncation.
    pub to: Offset,
    /// Whether the file holds all of these records.
    pub is_complete: bool,
    /// Why they were truncated.
    pub cause: TruncationCause,
    /// The path of the file.
    pub path: PathBuf,
}

impl TruncatedRecords {
    /// Lists the copies in the partition directory `dir`, oldest first. Blocks on I/O.
    pub fn list(disk: &dyn Disk, dir: &Path) -> io::Result<Vec<Self>> {
        let entries = disk.list(dir)?;
        let mut copies: Vec<Self> =
            entries.iter().filter_map(|entry| Self::parse(dir, &entry.name)).collect();
        copies.sort();
        Ok(copies)
    }

    /// The paths of a copy of `offsets` in `dir`: while it is written, and once it is complete.
    pub fn paths(
        dir: &Path,
        now_ms: i64,
        offsets: &Range<Offset>,
        cause: TruncationCause,
    ) -> [PathBuf; 2] {
        let suffix = if cause == TruncationCause::Link { LINK_SUFFIX } else { "" };
        let name = format!("{PREFIX}{now_ms}-{}-{}{suffix}", offsets.start, offsets.end);
        [dir.join(format!("{name}{PARTIAL_SUFFIX}")), dir.join(name)]
    }

    fn parse(dir: &Path, name: &str) -> Option<Self> {
        let rest = name.strip_prefix(PREFIX)?;
        let partial = rest.strip_suffix(PARTIAL_SUFFIX);
        let rest = partial.unwrap_or(rest);
        let of_link = rest.strip_suffix(LINK_SUFFIX);
        let mut numbers = of_link.unwrap_or(rest).splitn(3, '-').map(str::parse::<i64>);
        Some(Self {
            truncated_ms: numbers.next()?.ok()?,
            from: Offset::new(numbers.next()?.ok()?),
            to: Offset::new(numbers.next()?.ok()?),
            is_complete: partial.is_none(),
            cause: of_link.map_or(TruncationCause::Election, |_| TruncationCause::Link),
            path: dir.join(name),
        })
    }
}

impl PartitionLog {
    /// Copies the local records from `offset` up to the high watermark, which the caller is about
    /// to truncate. A failure is only logged, because the replica must follow its leader anyway.
    /// The truncation makes the file's name durable. Blocks on I/O.
    pub fn keep_committed_from(&mut self, offset: Offset, now_ms: i64, cause: TruncationCause) {
        let from = offset.max(self.local_start);
        let to = self.high_watermark;
        if from >= to {
            return;
        }

        let [partial, complete] = TruncatedRecords::paths(&self.dir, now_ms, &(from..to), cause);
        let kept = self.write_copy(&partial, from, to);
        match kept.and_then(|()| self.shared.disk.rename(&partial, &complete)) {
            Ok(()) => tracing::warn!(
                partition = %self.partition, %from, %to, path = %complete.display(),
                "kept a copy of the committed records that are being truncated"
            ),
            Err(error) => tracing::error!(
                partition = %self.partition, %from, %to, path = %partial.display(), %error,
                "cannot keep all of the committed records that are being truncated"
            ),
        }
    }

    fn write_copy(&mut self, path: &Path, from: Offset, to: Offset) -> io::Result<()> {
        let disk = self.shared.disk.as_ref();
        let mut copies = TruncatedRecords::list(disk, &self.dir)?;
        copies.retain(|copy| copy.cause == TruncationCause::Election);
        for old in copies.iter().rev().skip(COPIES_MAX - 1) {
            disk.remove_file(&old.path)?;
        }
        let file = disk.open(path, OpenMode::Truncate)?;

        let bounds = ReadBounds {
            offset_max: to,
            bytes_max: STEP_BYTES,
            min_one_batch: true,
            with_aborted: false,
        };
        let mut copy = || -> io::Result<()> {
            let mut next = from;
            let mut position = 0;
            while next < to {
                let data = self.read(next, &bounds).map_err(io::Error::other)?;
                let bytes = data.read_all()?;
                let (batches, end) = whole_batches(&bytes);
                next = end.filter(|end| *end > next).ok_or(io::ErrorKind::UnexpectedEof)?;

                let length = batches.len() as u64;
                if position + length > COPY_BYTES_MAX {
                    return Err(io::ErrorKind::FileTooLarge.into());
                }
                file.write_all_at(&mut [IoSlice::new(batches)], position)?;
                position += length;
            }
            Ok(())
        };
        let copied = copy();
        file.sync_data().and(copied)
    }
}

/// Returns the complete batches at the start of `bytes`, and the offset after them.
fn whole_batches(bytes: &[u8]) -> (&[u8], Option<Offset>) {
    let mut rest = bytes;
    let mut end = None;
    while let Ok(header) = BatchHeader::parse_stored(rest)
        && let Some(following) = rest.get(header.size()..)
    {
        rest = following;
        end = Some(header.next_offset());
    }
    (bytes.split_at(bytes.len() - rest.len()).0, end)
}
