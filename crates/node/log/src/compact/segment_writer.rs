//! Writes a compacted segment to `.cleaned` files, which have no effect until they are renamed.

use crate::config::LogConfig;
use crate::directory_state::DirectoryState;
use crate::error::LogError;
use crate::file_names::{FileMark, SegmentFile};
use crate::index::{self, Index, IndexEntry};
use crate::segment::{MaxTimestamp, Segment};
use crate::txn_index::AbortedTxn;
use keld_env::{File, OpenMode};
use keld_record::BatchHeader;
use keld_types::Offset;
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Size in bytes of the buffer for writing a compacted segment.
const WRITE_BYTES: usize = 256 << 10;
/// Bytes written to a compacted segment between two fsyncs. This keeps the final fsync short and
/// avoids monopolizing the disk.
const SYNC_BYTES: u64 = 32 << 20;
/// The same for an erasure, which rewrites whole segments while producers write. Their fsyncs wait
/// behind this one, for about 30 ms per 16 MiB on the benchmarks' disk.
const ERASURE_SYNC_BYTES: u64 = 1 << 20;
/// Bytes written to a compacted segment between two checks of the free disk space.
const ASK_BYTES: u64 = 16 << 20;
/// Caps the disk space that compaction must leave free at the volume's size divided by this number.
/// Appends to the log use the same cap.
const RESERVE_DIVISOR: u64 = 20;
/// Maximum size of a compacted segment in bytes, because positions in a segment are 31 bits wide in
/// Kafka.
const SIZE_MAX: u64 = i32::MAX as u64;

/// The error returned when a record batch does not fit into compaction's output segment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct DoesNotFit;

/// The writer of one compacted segment.
#[derive(Debug)]
pub(crate) struct SegmentWriter {
    segment: Segment,
    file: Arc<dyn File>,
    dir: PathBuf,
    buffer: Vec<u8>,
    /// The bytes of the compacted segment that have been written from the write buffer to its file.
    flushed: u64,
    synced: u64,
    sync_bytes: u64,
    /// The size of the output file, in bytes, at which free disk space is checked next.
    ask_at: u64,
    /// Bytes of disk space that compaction must leave free. This is twice the reserve that applies
    /// to appends, so compaction stops first when the disk fills up.
    reserve: u64,
    aborted: Vec<AbortedTxn>,
}

/// Returns the path of a segment file with the suffix that `mark` stands for, such as `.cleaned` or
/// `.swap`.
pub(crate) fn suffixed_path(
    dir: &Path,
    kind: SegmentFile,
    base: Offset,
    mark: FileMark,
) -> PathBuf {
    dir.join(format!("{}{}", kind.name(base), mark.suffix()))
}

/// Opens a file that compaction reads or writes. Returns `None` if the file or its partition
/// directory no longer exists.
pub(crate) fn open(
    shared: &DirectoryState,
    path: &Path,
    mode: OpenMode,
) -> Result<Option<Arc<dyn File>>, LogError> {
    match shared.disk.open(path, mode) {
        Ok(file) => Ok(Some(file)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(shared.failure("open", path, error)),
    }
}

impl SegmentWriter {
    /// Creates the `.cleaned` output segment with base offset `base`. Returns `None` if the
    /// partition directory no longer exists.
    pub(crate) fn create(
        shared: &DirectoryState,
        dir: &Path,
        (base, created_ms): (Offset, i64),
        config: &LogConfig,
    ) -> Result<Option<Self>, LogError> {
        let path = suffixed_path(dir, SegmentFile::Log, base, FileMark::Cleaned);
        let file = open(shared, &path, OpenMode::Truncate)?;
        Ok(file.map(|file| Self {
            segment: Segment::empty(base, created_ms, 0),
            file,
            dir: dir.to_owned(),
            buffer: Vec::with_capacity(WRITE_BYTES),
            flushed: 0,
            synced: 0,
            sync_bytes: SYNC_BYTES,
            ask_at: 0,
            reserve: config.free_bytes_min.saturating_mul(2),
            aborted: Vec::new(),
        }))
    }

    /// Syncs the segment in the small parts of an erasure.
    pub(crate) fn sync_often(&mut self) {
        self.sync_bytes = ERASURE_SYNC_BYTES;
    }

    pub(crate) fn base(&self) -> Offset {
        self.segment.base_offset
    }

    /// Returns the write buffer of compaction's output segment. The caller appends a batch's bytes
    /// to it and then calls [`push`](Self::push).
    pub(crate) fn buffer(&mut self) -> &mut Vec<u8> {
        &mut self.buffer
    }

    /// Adds an aborted transaction to the output segment's transaction index, because compaction
    /// retains its marker.
    pub(crate) fn push_aborted(&mut self, txn: AbortedTxn) {
        self.aborted.push(txn);
    }

    /// Updates the output segment's size and indexes for the batch that the caller has just
    /// appended to the write buffer. Fails if the batch does not fit in the segment.
    pub(crate) fn push(
        &mut self,
        header: &BatchHeader,
        config: &LogConfig,
    ) -> Result<(), DoesNotFit> {
        let is_near = self.segment.relative(header.last_offset()).is_some();
        if !is_near || self.segment.size + header.size() as u64 > SIZE_MAX {
            return Err(DoesNotFit);
        }
        self.segment.push(header, config);
        Ok(())
    }

    /// Writes the buffered batches to the compacted segment's file if they amount to at least
    /// `WRITE_BYTES`. Returns the number of bytes written.
    pub(crate) fn write_if_full(&mut self, shared: &DirectoryState) -> Result<u64, LogError> {
        if self.buffer.len() < WRITE_BYTES {
            return Ok(0);
        }
        self.write(shared)
    }

    fn write(&mut self, shared: &DirectoryState) -> Result<u64, LogError> {
        let path = suffixed_path(&self.dir, SegmentFile::Log, self.base(), FileMark::Cleaned);
        if self.flushed >= self.ask_at {
            self.ask_at = self.flushed + ASK_BYTES;
            // If the free space query fails, the write reports any shortage itself.
            if let Ok(space) = shared.disk.space(&self.dir)
                && space.usable_bytes < self.reserve.min(space.total_bytes / RESERVE_DIVISOR)
            {
                return Err(LogError::NoSpace { path });
            }
        }
        self.file
            .write_all_at(&mut [IoSlice::new(&self.buffer)], self.flushed)
            .map_err(|error| shared.failure("write", &path, error))?;
        let written = self.buffer.len() as u64;
        self.flushed += written;
        self.buffer.clear();
        // Release the memory that an unusually large batch needed.
        self.buffer.shrink_to(2 * WRITE_BYTES);
        if self.flushed - self.synced >= self.sync_bytes {
            self.file.sync_data().map_err(|error| shared.failure("sync", &path, error))?;
            self.synced = self.flushed;
        }
        Ok(written)
    }

    /// Writes and syncs all files of the compacted segment. The transaction index is written only
    /// if it has entries, or if `has_old_txns` says that it must replace an old one. Returns the
    /// new segment and the types of its files, or `None` if the partition directory no longer
    /// exists.
    pub(crate) fn finish(
        mut self,
        shared: &DirectoryState,
        has_old_txns: bool,
    ) -> Result<Option<(Segment, Vec<SegmentFile>)>, LogError> {
        self.write(shared)?;
        self.segment.index_max_timestamp();
        let mut files = vec![(SegmentFile::Log, Arc::clone(&self.file))];
        let (offsets, times) = (
            std::mem::replace(&mut self.segment.offsets, Index::File),
            std::mem::replace(&mut self.segment.times, Index::File),
        );
        let Some(file) = self.write_index(shared, SegmentFile::OffsetIndex, &offsets)? else {
            return Ok(None);
        };
        files.push((SegmentFile::OffsetIndex, file));
        let Some(file) = self.write_index(shared, SegmentFile::TimeIndex, &times)? else {
            return Ok(None);
        };
        files.push((SegmentFile::TimeIndex, file));
        if has_old_txns || !self.aborted.is_empty() {
            let bytes: Vec<u8> = self.aborted.iter().flat_map(AbortedTxn::encode).collect();
            let kind = SegmentFile::TxnIndex;
            let Some(file) = self.write_file(shared, kind, |file| {
                file.write_all_at(&mut [IoSlice::new(&bytes)], 0)
            })?
            else {
                return Ok(None);
            };
            files.push((kind, file));
        }
        for (kind, file) in &files {
            let path = suffixed_path(&self.dir, *kind, self.base(), FileMark::Cleaned);
            file.sync_data().map_err(|error| shared.failure("sync", &path, error))?;
        }
        self.segment.is_index_built = false;
        let base = self.base();
        self.segment.max_timestamp.get_or_insert(MaxTimestamp { timestamp: -1, offset: base });
        Ok(Some((self.segment, files.into_iter().map(|(kind, _)| kind).collect())))
    }

    fn write_index<E: IndexEntry>(
        &self,
        shared: &DirectoryState,
        kind: SegmentFile,
        index: &Index<E>,
    ) -> Result<Option<Arc<dyn File>>, LogError> {
        self.write_file(shared, kind, |file| match index {
            Index::Memory(entries) => index::write_all(file, entries),
            Index::File => Ok(()),
        })
    }

    fn write_file(
        &self,
        shared: &DirectoryState,
        kind: SegmentFile,
        write: impl FnOnce(&dyn File) -> io::Result<()>,
    ) -> Result<Option<Arc<dyn File>>, LogError> {
        let path = suffixed_path(&self.dir, kind, self.base(), FileMark::Cleaned);
        let Some(file) = open(shared, &path, OpenMode::Truncate)? else { return Ok(None) };
        write(file.as_ref()).map_err(|error| shared.failure("write", &path, error))?;
        Ok(Some(file))
    }
}
