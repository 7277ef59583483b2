//! `.keld-committed`: the metadata log's recovery point. Invalid bytes below it are damage, not a
//! torn write.
//!
//! The file is overwritten in place after each commit, without a sync. It holds only offsets that
//! are committed and durable, so an older value that a power loss brings back is still true.
//!
//! | bytes | field (big-endian) |
//! |---|---|
//! | 8 | the recovery point |
//! | 8 | the log end offset before the last repair, or −1 |
//! | 4 | the leader epoch at that offset |
//! | 4 | CRC-32C of the above |

use crate::error::QuorumError;
use bytes::{Buf, BufMut};
use keld_env::{Disk, File, OpenMode};
use keld_raft::OffsetAndEpoch;
use keld_record::crc32c;
use keld_types::{LeaderEpoch, Offset};
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

const FILE_NAME: &str = ".keld-committed";
const FILE_BYTES: u64 = 24;

/// The metadata log's recovery point and its file.
#[derive(Debug)]
pub(crate) struct RecoveryPoint {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    file: Option<Arc<dyn File>>,
    offset: Offset,
    lost_end: Option<OffsetAndEpoch>,
}

impl RecoveryPoint {
    /// Reads the file in the metadata log's directory `dir`. Without a valid one, the point is 0.
    pub(crate) fn load(disk: Arc<dyn Disk>, dir: &Path) -> Result<Self, QuorumError> {
        let path = dir.join(FILE_NAME);
        let content = match disk.read_file(&path, FILE_BYTES) {
            Ok(content) => content,
            Err(error) => match error.kind() {
                io::ErrorKind::NotFound | io::ErrorKind::InvalidData => Vec::new(),
                _ => return Err(QuorumError::file("read", &path)(error)),
            },
        };

        let decoded = decode(&content);
        if decoded.is_none() && content.iter().any(|byte| *byte != 0) {
            tracing::warn!(path = %path.display(), "ignoring a corrupt recovery point");
        }
        let (offset, lost_end) = decoded.unwrap_or((Offset::ZERO, None));
        Ok(Self { disk, path, file: None, offset, lost_end })
    }

    pub(crate) fn offset(&self) -> Offset {
        self.offset
    }

    /// Where the log ended before damage was cut off, if that ever happened.
    pub(crate) fn lost_end(&self) -> Option<OffsetAndEpoch> {
        self.lost_end
    }

    /// Raises the point to `offset`, which is committed and durable. A failed write leaves an older
    /// value, which is safe.
    pub(crate) fn raise(&mut self, offset: Offset) {
        if offset <= self.offset {
            return;
        }
        self.offset = offset;
        if let Err(error) = self.overwrite() {
            tracing::warn!(path = %self.path.display(), %error, "cannot write the recovery point");
        }
    }

    /// Durably lowers the point before the log, which ends at `lost_end`, is truncated to `offset`.
    pub(crate) fn lower(
        &mut self,
        offset: Offset,
        lost_end: Option<OffsetAndEpoch>,
    ) -> Result<(), QuorumError> {
        if offset >= self.offset && lost_end <= self.lost_end {
            return Ok(());
        }
        self.offset = self.offset.min(offset);
        self.lost_end = self.lost_end.max(lost_end);
        self.sync()
    }

    /// Makes the current value durable.
    pub(crate) fn sync(&mut self) -> Result<(), QuorumError> {
        self.file = None;
        let replaced = self.disk.replace_file(&self.path, &self.encode());
        replaced.map_err(QuorumError::file("write", &self.path))
    }

    fn overwrite(&mut self) -> io::Result<()> {
        let content = self.encode();
        let file = match &self.file {
            Some(file) => file,
            None => self.file.insert(self.disk.open(&self.path, OpenMode::Create)?),
        };
        file.write_all_at(&mut [IoSlice::new(&content)], 0)
    }

    fn encode(&self) -> Vec<u8> {
        let mut content = Vec::new();
        content.put_i64(self.offset.get());
        content.put_i64(self.lost_end.map_or(-1, |end| end.offset.get()));
        content.put_i32(self.lost_end.map_or(-1, |end| end.epoch.get()));
        content.put_u32(crc32c(&content));
        content
    }
}

fn decode(content: &[u8]) -> Option<(Offset, Option<OffsetAndEpoch>)> {
    let (mut fields, crc) = content.split_last_chunk::<4>()?;
    if crc32c(fields) != u32::from_be_bytes(*crc) {
        return None;
    }
    let offset = Offset::new(fields.try_get_i64().ok()?);
    let lost_end = OffsetAndEpoch {
        offset: Offset::new(fields.try_get_i64().ok()?),
        epoch: LeaderEpoch::new(fields.try_get_i32().ok()?),
    };
    Some((offset, Some(lost_end).filter(|end| end.offset >= Offset::ZERO)))
}
