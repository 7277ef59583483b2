//! The tail cache, which serves caught-up consumers from memory.
//!
//! While a consumer waits at the log end, each append records the file positions of its batches and
//! keeps the bytes of small ones. A fetch then needs no index or file read. Small responses are
//! copied from the cache. From 32 KiB on they are file ranges, because `sendfile` is cheaper than
//! the copy (`keld-net`, `send_queue.rs`).
//!
//! Invariants:
//!
//! - The cache returns what the log would (`tests.rs` compares them).
//! - It is ignored once the log's end mark differs from the recorded one, so truncation, rolling
//!   and replacing the log need no invalidation call.
//! - A partition's cache is dropped after 4 MiB of appends without a read.
//! - All caches share the budget of [`TailCaches`], with LRU eviction.
//! - Unsent responses copied from caches have a second budget of the same size, however many
//!   consumers stall. Beyond it, responses are file ranges.
//! - It holds no file, which would keep a deleted segment on the disk.
//! - Lagging consumers never use the cache.

use bytes::Bytes;
use keld_log::{EndMark, FetchData, FileRange, PartitionLog, ReadBounds};
use keld_record::Validated;
use keld_types::Offset;
use parking_lot::{Mutex, MutexGuard};
use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

/// The maximum distance from the log end, in bytes, at which a partition's cache of recent batches
/// serves reads.
const SPAN_BYTES: u64 = 4 << 20;
/// The maximum number of record batches in one partition's cache of recent batches.
const BATCHES_MAX: usize = 4096;
/// Maximum record bytes cached per partition.
const CACHED_BYTES_MAX: usize = 64 << 10;
/// The size in bytes from which a fetch response is sent directly from the segment file instead of
/// being copied from the in-memory cache of recent batches. The contents of a single batch of this
/// size or more are not cached.
const RANGE_BYTES_MIN: usize = 32 << 10;
/// The bytes of bookkeeping for each record batch in a partition's cache of recent batches. They
/// count against the cache's memory budget in addition to the record data.
const BATCH_COST: usize = size_of::<Batch>();

/// The node-wide memory budget and LRU state of the tail caches, which hold each partition's most
/// recent batches for caught-up consumers.
#[derive(Debug)]
pub struct TailCaches {
    bytes_max: usize,
    bytes: AtomicUsize,
    /// The total size in bytes of the fetch responses that were copied from the partitions' caches
    /// of recent batches and have not been sent yet.
    copied: AtomicUsize,
    clock: AtomicU64,
    slots: Mutex<Vec<Weak<Slot>>>,
}

/// A fetch response whose records were copied from a partition's cache of recent batches. Until it
/// is dropped, its bytes count against the node's memory limit for such responses.
struct CopiedResponse {
    tails: Arc<TailCaches>,
    bytes: Vec<u8>,
    length: usize,
}

impl AsRef<[u8]> for CopiedResponse {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for CopiedResponse {
    fn drop(&mut self) {
        self.tails.copied.fetch_sub(self.length, Ordering::Relaxed);
    }
}

/// One partition's cache of recent batches (tail cache), shared between the partition and the
/// node-wide LRU eviction. To avoid a deadlock, lock the partition's state before this cache.
#[derive(Debug)]
struct Slot {
    tails: Arc<TailCaches>,
    used_at: AtomicU64,
    kept: Mutex<CachedBatches>,
}

/// A partition's in-memory cache of its most recent record batches. It is allocated only while a
/// consumer reads at the end of the log.
#[derive(Debug, Default)]
pub(crate) struct TailCache {
    tails: Option<Arc<TailCaches>>,
    slot: Option<Arc<Slot>>,
}

/// The cached batches of a partition.
#[derive(Debug, Default)]
struct CachedBatches {
    /// Where the log ended after the last cached batch was appended, or `None` if the cache is
    /// empty. Reads bypass the cache once the log ends anywhere else.
    end: Option<EndMark>,
    /// The most recent record batches of the log, in offset order and without gaps. The last one is
    /// the batch that ended the log when the cache was last updated.
    batches: VecDeque<Batch>,
    /// An in-memory copy of the last bytes of the segment file, up to where the log ended when the
    /// cache was last updated.
    bytes: VecDeque<u8>,
    /// The bytes appended to the partition since a fetch last read from its in-memory cache of
    /// recent batches.
    unread: u64,
    /// The number of bytes that this partition's cache has added to the node-wide total,
    /// [`TailCaches::bytes`].
    counted: usize,
}

/// The result of a fetch that was served from a partition's in-memory cache of recent batches.
#[derive(Debug)]
pub(crate) struct TailRead {
    /// The fetched data as a read from the log would return it, but without the list of aborted
    /// transactions.
    pub(crate) data: FetchData,
    /// Where the fetched data ends on disk: the base offset of its segment and the byte position in
    /// that segment. `None` if no data was read.
    pub(crate) end: Option<(Offset, u64)>,
}

#[derive(Clone, Copy, Debug)]
struct Batch {
    first_offset: Offset,
    last_offset: Offset,
    position: u64,
    size: usize,
}

impl TailCaches {
    /// Creates the node-wide memory budget of `bytes_max` bytes for the partitions' caches of
    /// recent batches. Zero disables these caches.
    pub fn new(bytes_max: usize) -> Arc<Self> {
        Arc::new(Self {
            bytes_max,
            bytes: AtomicUsize::new(0),
            copied: AtomicUsize::new(0),
            clock: AtomicU64::new(0),
            slots: Mutex::default(),
        })
    }

    /// Returns the memory that all partitions' caches of recent batches use, in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Returns the total size in bytes of the fetch responses that were copied from the caches of
    /// recent batches and have not been sent yet.
    pub fn copied_bytes(&self) -> usize {
        self.copied.load(Ordering::Relaxed)
    }

    /// Reserves `length` bytes of memory for a fetch response that is copied from a partition's
    /// cache of recent batches. Returns `None` if that would exceed the node's limit on such
    /// copies.
    fn copy(self: &Arc<Self>, length: usize) -> Option<CopiedResponse> {
        let before = self.copied.fetch_add(length, Ordering::Relaxed);
        let copied = CopiedResponse { tails: Arc::clone(self), bytes: Vec::new(), length };
        (before + length <= self.bytes_max).then_some(copied)
    }

    fn tick(&self) -> u64 {
        self.clock.fetch_add(1, Ordering::Relaxed)
    }

    fn open(self: &Arc<Self>) -> Arc<Slot> {
        let slot = Arc::new(Slot {
            tails: Arc::clone(self),
            used_at: AtomicU64::new(self.tick()),
            kept: Mutex::default(),
        });
        self.slots.lock().push(Arc::downgrade(&slot));
        slot
    }

    /// Drops the partitions' caches of recent batches, least recently read first, until a quarter
    /// of the node's memory budget for them is free.
    fn evict(&self) {
        let mut slots = self.slots.lock();
        slots.retain(|slot| slot.strong_count() > 0);
        let mut live: Vec<_> = slots.iter().filter_map(Weak::upgrade).collect();
        drop(slots);
        live.sort_by_key(|slot| slot.used_at.load(Ordering::Relaxed));
        for slot in live {
            if self.bytes() <= self.bytes_max / 4 * 3 {
                break;
            }
            slot.clear();
        }
    }
}

impl Slot {
    fn kept(&self) -> MutexGuard<'_, CachedBatches> {
        self.kept.lock()
    }

    fn clear(&self) {
        let mut kept = self.kept();
        *kept = CachedBatches { counted: kept.counted, ..CachedBatches::default() };
        self.count(&mut kept);
    }

    /// Updates the total memory usage of all partitions' caches of recent batches with the current
    /// size of `kept`, this partition's cache.
    fn count(&self, kept: &mut CachedBatches) {
        let cost = kept.bytes.capacity() + kept.batches.capacity() * BATCH_COST;
        if cost > kept.counted {
            self.tails.bytes.fetch_add(cost - kept.counted, Ordering::Relaxed);
        } else {
            self.tails.bytes.fetch_sub(kept.counted - cost, Ordering::Relaxed);
        }
        kept.counted = cost;
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let counted = self.kept().counted;
        self.tails.bytes.fetch_sub(counted, Ordering::Relaxed);
    }
}

impl TailCache {
    /// Allows this partition to cache its most recent batches, within the node-wide memory budget
    /// `tails`.
    pub(crate) fn allow(&mut self, tails: &Arc<TailCaches>) {
        self.tails = (tails.bytes_max > 0).then(|| Arc::clone(tails));
    }

    /// Starts caching the partition's new batches, because a consumer is waiting at the log end.
    pub(crate) fn open(&mut self) {
        match (&self.slot, &self.tails) {
            (Some(slot), _) => slot.used_at.store(slot.tails.tick(), Ordering::Relaxed),
            (None, Some(tails)) => self.slot = Some(tails.open()),
            (None, None) => {}
        }
    }

    /// Adds `batches`, which were just appended to `log`, to the partition's cache of recent
    /// batches.
    pub(crate) fn push(&mut self, log: &PartitionLog, batches: &[Validated]) {
        let Some(slot) = &self.slot else { return };
        let mut kept = slot.kept();
        if !kept.push(log, batches) {
            drop(kept);
            self.slot = None;
            return;
        }
        slot.count(&mut kept);
        drop(kept);
        if slot.tails.bytes() > slot.tails.bytes_max {
            slot.tails.evict();
        }
    }

    /// Serves a read from the partition's cache of recent batches, with the same result as
    /// [`PartitionLog::read`]. Returns `None` on a cache miss. Get `offset_max` from
    /// [`PartitionLog::check_read`].
    pub(crate) fn read(
        &self,
        log: &PartitionLog,
        offset: Offset,
        offset_max: Offset,
        bounds: &ReadBounds,
    ) -> Option<TailRead> {
        let slot = self.slot.as_ref()?;
        if offset >= offset_max {
            return Some(TailRead { data: FetchData::empty(offset, bounds), end: None });
        }
        let data = slot.kept().read(log, offset, offset_max, bounds, &slot.tails)?;
        slot.used_at.store(slot.tails.tick(), Ordering::Relaxed);
        Some(data)
    }

    #[cfg(test)]
    fn is_open(&self) -> bool {
        self.slot.is_some()
    }
}

impl CachedBatches {
    /// Adds newly appended batches to the partition's cache of recent batches. Returns `false` if
    /// the cache should be dropped, for example because too many bytes were appended since it was
    /// last read.
    fn push(&mut self, log: &PartitionLog, batches: &[Validated]) -> bool {
        let size = batches.iter().map(|batch| batch.header.size()).sum();
        let end = log.end_mark();
        let goes_on = self.end.is_some_and(|earlier| end.follows(&earlier, size));
        if !goes_on {
            *self = Self { counted: self.counted, unread: self.unread, ..Self::default() };
        }
        self.unread += size as u64;
        if self.unread > SPAN_BYTES {
            return false;
        }
        self.end = Some(end);
        let mut position = end.position.saturating_sub(size as u64);
        for batch in batches {
            let header = &batch.header;
            let (first_offset, last_offset) = (header.base_offset, header.last_offset());
            let size = header.size();
            self.batches.push_back(Batch { first_offset, last_offset, position, size });
            position += size as u64;
            if size >= RANGE_BYTES_MIN {
                self.bytes.clear();
            } else {
                if self.bytes.len() + size > CACHED_BYTES_MAX {
                    self.bytes.drain(..self.bytes.len().saturating_sub(RANGE_BYTES_MIN));
                }
                self.bytes.extend(&batch.header_bytes());
                self.bytes.extend(batch.payload.iter());
            }
        }
        while self.batches.len() > BATCHES_MAX
            || self.batches.front().is_some_and(|first| first.position + SPAN_BYTES < end.position)
        {
            self.batches.pop_front();
        }
        true
    }

    fn read(
        &mut self,
        log: &PartitionLog,
        offset: Offset,
        offset_max: Offset,
        bounds: &ReadBounds,
        tails: &Arc<TailCaches>,
    ) -> Option<TailRead> {
        let end = self.end.filter(|end| *end == log.end_mark())?;
        let first = self.batches.partition_point(|batch| batch.last_offset < offset);
        let batch = *self.batches.get(first)?;
        if first == 0 && offset < batch.first_offset {
            // The offset may precede the cached range.
            return None;
        }
        let stop = self.batches.partition_point(|batch| batch.last_offset < offset_max);
        let stop = self.batches.get(stop).map_or(end.position, |batch| batch.position);
        let available = usize::try_from(stop.saturating_sub(batch.position)).ok()?;
        let wanted = match bounds.min_one_batch {
            true => bounds.bytes_max.max(batch.size),
            false => bounds.bytes_max,
        };
        let mut data = FetchData::empty(offset, bounds);
        data.is_first_batch_incomplete = wanted < batch.size;
        let mut length = wanted.min(available);
        data.has_more = length < available;
        if length < available && length > batch.size {
            // Trim a trailing partial batch, which the consumer would discard.
            let limit = batch.position + length as u64;
            let fits = |batch: &Batch| batch.position + batch.size as u64 <= limit;
            let last = self.batches.get(self.batches.partition_point(fits).checked_sub(1)?)?;
            let whole = usize::try_from(last.position - batch.position).ok()? + last.size;
            data.left_out = length.saturating_sub(whole);
            length -= data.left_out;
        }
        self.unread = 0;
        if length == 0 {
            return Some(TailRead { data, end: None });
        }
        let behind = Some((end.base_offset, batch.position + length as u64));
        data.length = length;
        let held_from = end.position - self.bytes.len() as u64;
        if length < RANGE_BYTES_MIN
            && batch.position >= held_from
            && let Some(copied) = tails.copy(length)
        {
            let start = usize::try_from(batch.position - held_from).ok()?;
            data.bytes = Some(copy_out(&self.bytes, start, copied));
            return Some(TailRead { data, end: behind });
        }
        let file = log.active_segment_file()?;
        data.ranges.push(FileRange { file, position: batch.position, length });
        Some(TailRead { data, end: behind })
    }
}

fn copy_out(bytes: &VecDeque<u8>, start: usize, mut copied: CopiedResponse) -> Bytes {
    let length = copied.length;
    copied.bytes.reserve_exact(length);
    let (front, back) = bytes.as_slices();
    let skipped = front.get(start..).unwrap_or_default();
    let (head, _) = skipped.split_at(skipped.len().min(length));
    copied.bytes.extend_from_slice(head);
    let start = start.saturating_sub(front.len());
    let rest = back.get(start..start + (length - head.len())).unwrap_or_default();
    copied.bytes.extend_from_slice(rest);
    Bytes::from_owner(copied)
}

#[cfg(test)]
mod tests;
