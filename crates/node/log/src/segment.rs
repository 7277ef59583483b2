//! The in-memory state of a segment: base offset, size and indexes.

use crate::config::LogConfig;
use crate::index::{Index, IndexEntry, OffsetEntry, TimeEntry};
use keld_record::BatchHeader;
use keld_types::Offset;

/// A segment's largest timestamp and its offset.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct MaxTimestamp {
    pub(crate) timestamp: i64,
    /// The last offset of the batch that has the segment's largest timestamp.
    pub(crate) offset: Offset,
}

/// The in-memory state of a segment.
#[derive(Clone, Debug)]
pub(crate) struct Segment {
    pub(crate) base_offset: Offset,
    /// Valid bytes in the `.log` file.
    pub(crate) size: u64,
    pub(crate) offsets: Index<OffsetEntry>,
    pub(crate) times: Index<TimeEntry>,
    /// The number of entries that precede an in-memory offset index, and are only in its file.
    pub(crate) spilled_offsets: usize,
    /// The same for the time index.
    pub(crate) spilled_times: usize,
    /// Whether this process built the segment's indexes from its record batches, rather than
    /// loading them from disk. Such indexes need no verification.
    pub(crate) is_index_built: bool,
    /// The segment's largest record timestamp, or `None` until it is first needed.
    pub(crate) max_timestamp: Option<MaxTimestamp>,
    /// The first batch's largest timestamp, from which `segment.ms` is measured.
    pub(crate) first_timestamp: Option<i64>,
    /// When the segment was created or loaded.
    pub(crate) created_ms: i64,
    /// The jitter subtracted from `segment.ms` for this segment.
    pub(crate) jitter_ms: i64,
    /// Whether `.txnindex` is known not to exist. False if not checked yet.
    pub(crate) has_no_txn_index: bool,
    /// Whether the segment is known to have no `.index` and `.timeindex` files, from its creation
    /// or from the state saved at a clean shutdown. `false` if that has not been checked yet.
    pub(crate) has_no_index_files: bool,
    /// Bytes appended to the segment since its last index entry was added.
    pub(crate) bytes_since_entry: u64,
    /// The cached offset and file position at which the next sequential read of the segment is
    /// expected to start.
    pub(crate) next_read: Option<NextRead>,
}

/// The place where the next sequential read of a segment is expected to start: the offset and file
/// position just after the last batch read.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct NextRead {
    pub(crate) offset: Offset,
    pub(crate) position: u64,
}

/// The size, last offset and timestamp of the batches about to be appended, used to decide whether
/// to roll a new segment first.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PendingAppend {
    pub(crate) bytes: u64,
    pub(crate) last_offset: Offset,
    pub(crate) max_timestamp: i64,
    pub(crate) now_ms: i64,
}

impl Segment {
    /// An empty segment.
    pub(crate) fn empty(base_offset: Offset, now_ms: i64, jitter_ms: i64) -> Self {
        Self {
            base_offset,
            size: 0,
            offsets: Index::Memory(Vec::new()),
            times: Index::Memory(Vec::new()),
            spilled_offsets: 0,
            spilled_times: 0,
            is_index_built: true,
            max_timestamp: Some(MaxTimestamp { timestamp: -1, offset: base_offset }),
            first_timestamp: None,
            created_ms: now_ms,
            jitter_ms,
            has_no_txn_index: false,
            has_no_index_files: false,
            bytes_since_entry: 0,
            next_read: None,
        }
    }

    /// An empty segment that is known to have no index files.
    pub(crate) fn alone(base_offset: Offset, now_ms: i64, jitter_ms: i64) -> Self {
        let empty = Self::empty(base_offset, now_ms, jitter_ms);
        Self { has_no_txn_index: true, has_no_index_files: true, ..empty }
    }

    /// An existing segment whose content has not been read yet.
    pub(crate) fn on_disk(base_offset: Offset, size: u64, now_ms: i64, jitter_ms: i64) -> Self {
        Self {
            size,
            offsets: Index::File,
            times: Index::File,
            is_index_built: false,
            max_timestamp: None,
            ..Self::empty(base_offset, now_ms, jitter_ms)
        }
    }

    /// Converts `offset` to an offset relative to the segment's base offset, as indexes store it.
    /// Returns `None` if the result does not fit in 31 bits.
    pub(crate) fn relative(&self, offset: Offset) -> Option<u32> {
        i32::try_from(offset - self.base_offset).ok().and_then(|delta| u32::try_from(delta).ok())
    }

    /// Converts an offset relative to the segment's base offset, as indexes store it, to an
    /// absolute offset.
    pub(crate) fn absolute(&self, relative: u32) -> Offset {
        self.base_offset + i64::from(relative)
    }

    /// Whether the append described by `growth` must go to a new segment, because this one would
    /// exceed its size, age or index limits.
    pub(crate) fn must_roll(&self, growth: &PendingAppend, config: &LogConfig) -> bool {
        let waited = match self.first_timestamp {
            Some(first) if first >= 0 => growth.max_timestamp.saturating_sub(first),
            Some(_) | None => growth.now_ms.saturating_sub(self.created_ms),
        };
        let is_old = waited > config.segment_ms.saturating_sub(self.jitter_ms);
        self.size.saturating_add(growth.bytes) > config.segment_bytes
            || (self.size > 0 && is_old)
            || self.is_index_full(config)
            || self.relative(growth.last_offset).is_none()
    }

    /// Whether the indexes are in memory and have room for `batches` more entries.
    pub(crate) fn has_index_room(&self, batches: usize, config: &LogConfig) -> bool {
        let (offsets_max, times_max) = Self::index_bounds(config);
        let fits = |held: usize, max: u64| (held + batches) as u64 <= max;
        matches!(&self.offsets, Index::Memory(entries) if fits(self.spilled_offsets + entries.len(), offsets_max))
            && matches!(&self.times, Index::Memory(entries) if fits(self.spilled_times + entries.len(), times_max))
    }

    /// The maximum number of entries in the offset index and the time index.
    fn index_bounds(config: &LogConfig) -> (u64, u64) {
        // The last slot of the time index is kept for the entry made when the segment is sealed.
        let offsets_max = config.segment_index_bytes / OffsetEntry::SIZE as u64;
        let times_max = (config.segment_index_bytes / TimeEntry::SIZE as u64).saturating_sub(1);
        (offsets_max, times_max)
    }

    fn is_index_full(&self, config: &LogConfig) -> bool {
        let (offsets_max, times_max) = Self::index_bounds(config);
        let full = |held: usize, max: u64| self.size > 0 && held as u64 >= max;
        matches!(&self.offsets, Index::Memory(entries) if full(self.spilled_offsets + entries.len(), offsets_max))
            || matches!(&self.times, Index::Memory(entries) if full(self.spilled_times + entries.len(), times_max))
    }

    /// Updates the segment's size and largest timestamp for an appended batch. Adds index entries
    /// if more than `index.interval.bytes` have been appended since the last ones.
    pub(crate) fn push(&mut self, header: &BatchHeader, config: &LogConfig) {
        if self.size == 0 {
            self.first_timestamp = Some(header.max_timestamp);
        }
        let last_offset = header.last_offset();
        if self.max_timestamp.is_none_or(|max| header.max_timestamp > max.timestamp) {
            let timestamp = header.max_timestamp;
            self.max_timestamp = Some(MaxTimestamp { timestamp, offset: last_offset });
        }
        if self.bytes_since_entry > config.index_interval_bytes
            && let (Some(relative_offset), Ok(position)) =
                (self.relative(last_offset), u32::try_from(self.size))
        {
            if let Index::Memory(entries) = &mut self.offsets {
                entries.push(OffsetEntry { relative_offset, position });
            }
            self.index_max_timestamp();
            self.bytes_since_entry = 0;
        }
        self.size += header.size() as u64;
        self.bytes_since_entry += header.size() as u64;
    }

    /// Adds the largest timestamp so far to the time index if it is larger than the last entry's.
    pub(crate) fn index_max_timestamp(&mut self) {
        let Some(max) = self.max_timestamp else { return };
        let Some(relative_offset) = self.relative(max.offset) else { return };
        if let Index::Memory(entries) = &mut self.times
            && entries.last().map_or(-1, |last| last.timestamp) < max.timestamp
        {
            entries.push(TimeEntry { timestamp: max.timestamp, relative_offset });
        }
    }
}
