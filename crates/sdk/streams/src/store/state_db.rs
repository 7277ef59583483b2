//! A process's on-disk state: a snapshot of each store, including entries evicted from memory.
//!
//! One embedded LSM database serves all stores, with one keyspace per store. Each write ingests all
//! changes since the previous one, sorted, together with their changelog offset. A write is atomic
//! across crashes.
//!
//! | key in a keyspace | value |
//! |---|---|
//! | 0 | the [`Snapshot`] |
//! | 1, the entry's key | the entry's timestamp (8 bytes), its value |
//!
//! The changelog is the source of truth. Unreadable files are discarded and restored from it.

use super::Changes;
use super::compaction::{CompactionGate, CompactionPause};
use super::entry::{Entry, Kind};
use super::key_layout::Raw;
use fjall::compaction::filter::{CompactionFilter, Context, Factory, ItemAccessor, Verdict};
use fjall::config::BlockSizePolicy;
use fjall::{Database, KeyspaceCreateOptions};
use keld_env::Disk;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

const SNAPSHOT: &[u8] = &[0];
const ENTRY: u8 = 1;
/// The version of the on-disk format of state stores. Snapshots with another version are discarded.
const FORMAT: u8 = 1;

/// The data block size of the state database, in bytes. With the default of 4 KiB, the block index
/// of 5 GB of state would fill the whole cache. Larger blocks slow point reads without speeding up
/// writes.
const BLOCK_BYTES: u32 = 16 << 10;

/// How often, in milliseconds, the on-disk snapshot of an unchanged state store gets a new
/// timestamp, so that a restore does not discard it as too old.
pub(super) const RENEWAL_MS: i64 = 60 * 60 * 1000;

/// The state on disk cannot be read or written.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the state on disk {what}: {reason}")]
pub(crate) struct DiskError {
    what: &'static str,
    reason: String,
}

impl DiskError {
    /// Creates the error for a state store's disk write whose background thread panicked.
    pub(crate) fn panicked() -> Self {
        unwritable("writing panicked")
    }
}

fn unreadable(reason: impl fmt::Debug) -> DiskError {
    DiskError { what: "cannot be read", reason: format!("{reason:?}") }
}

fn unwritable(reason: impl fmt::Debug) -> DiskError {
    DiskError { what: "cannot be written", reason: format!("{reason:?}") }
}

/// Describes a state store's on-disk contents: the changelog position and the store's counters at
/// the time they were written.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Snapshot {
    /// The topic ID of the state store's changelog. If the topic now has another ID, it has been
    /// recreated and this snapshot is unusable.
    pub(crate) topic: [u8; 16],
    /// The first changelog offset that the state store's on-disk snapshot does not include.
    pub(crate) offset: i64,
    /// When the state store's snapshot was written to disk, in Unix milliseconds.
    pub(crate) wall_ms: i64,
    pub(crate) counters: [i64; 3],
    /// For the copy of a mirror, the offset below which a failover must not truncate it.
    pub(crate) mirrored_end: Option<i64>,
}

impl Snapshot {
    fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![FORMAT];
        bytes.extend_from_slice(&self.topic);
        let [latest, seen, number] = self.counters;
        let values = [self.offset, self.wall_ms, latest, seen, number];
        for value in values.into_iter().chain(self.mirrored_end) {
            bytes.extend_from_slice(&value.to_be_bytes());
        }
        bytes
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let rest = bytes.strip_prefix(&[FORMAT])?;
        let (topic, rest) = rest.split_first_chunk::<16>()?;
        let (values, rest) = rest.as_chunks::<8>();
        let values: Vec<i64> = values.iter().map(|value| i64::from_be_bytes(*value)).collect();
        let [offset, wall_ms, latest, seen, number, ..] = values[..] else { return None };
        let (counters, mirrored_end) = ([latest, seen, number], values.get(5).copied());
        rest.is_empty().then_some(Self { topic: *topic, offset, wall_ms, counters, mirrored_end })
    }
}

/// The expiry of one state store's entries on disk.
#[derive(Debug)]
struct Horizon {
    /// The earliest timestamp that has not expired. LSM compaction drops older entries.
    time: AtomicI64,
    /// The earliest timestamp of the entries that were restored from the changelog offset
    /// `restored_from` on. It is `i64::MIN` at first, because an earlier process may have restored
    /// any entry.
    oldest_restored: AtomicI64,
    restored_from: AtomicI64,
}

impl Default for Horizon {
    fn default() -> Self {
        let unknown = || AtomicI64::new(i64::MIN);
        Self { time: unknown(), oldest_restored: unknown(), restored_from: unknown() }
    }
}

/// The kind and the horizon of each state store, by the name of its keyspace.
#[derive(Debug, Default)]
struct Horizons(Mutex<BTreeMap<String, (Kind, Arc<Horizon>)>>);

/// The embedded database that holds all on-disk state of one process.
pub(crate) struct StateDb {
    database: Database,
    horizons: Arc<Horizons>,
    compaction: Arc<CompactionGate>,
    path: PathBuf,
}

impl fmt::Debug for StateDb {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StateDb").field("path", &self.path).finish_non_exhaustive()
    }
}

/// The cache sizes of the state database.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Caches {
    pub(crate) block_bytes: u64,
    /// If `false`, each block that is not cached costs an `open`, and an idle database holds only
    /// two descriptors.
    pub(crate) keeps_files_open: bool,
}

/// An error from opening the state database.
#[derive(Debug)]
pub(crate) enum OpenError {
    /// The state database cannot be opened because another process has locked its directory.
    Taken,
    Disk(DiskError),
}

impl StateDb {
    /// Opens or creates the database at `path`, discarding it if it is unreadable. Blocks the
    /// thread.
    pub(crate) fn open(disk: &dyn Disk, path: &Path, caches: Caches) -> Result<Self, OpenError> {
        match Self::try_open(path, caches) {
            Err(OpenError::Disk(error)) => {
                tracing::warn!(%error, path = %path.display(), "discarding local state and restoring it from the changelog");
                disk.remove_dir_all(path).map_err(|error| OpenError::Disk(unwritable(error)))?;
                Self::try_open(path, caches)
            }
            opened => opened,
        }
    }

    fn try_open(path: &Path, caches: Caches) -> Result<Self, OpenError> {
        let horizons: Arc<Horizons> = Arc::default();
        let compaction: Arc<CompactionGate> = Arc::default();
        let of_filters = (Arc::clone(&horizons), Arc::clone(&compaction));
        let open = || {
            let filters = move |name: &str| -> Option<Arc<dyn Factory>> {
                let (horizons, compaction) = of_filters.clone();
                Some(Arc::new(RetentionFilterFactory {
                    name: name.to_owned(),
                    horizons,
                    compaction,
                }))
            };
            let mut builder = Database::builder(path);
            if !caches.keeps_files_open {
                builder = builder.max_cached_files(Some(0));
            }
            builder
                .cache_size(caches.block_bytes)
                .worker_threads(1)
                .with_compaction_filter_factories(Arc::new(filters))
                .open()
        };
        // Some kinds of corruption make `fjall` panic.
        let opened = std::panic::catch_unwind(std::panic::AssertUnwindSafe(open));
        match opened {
            Ok(Ok(database)) => Ok(Self { database, horizons, compaction, path: path.to_owned() }),
            Ok(Err(fjall::Error::Locked)) => Err(OpenError::Taken),
            Ok(Err(error)) => Err(OpenError::Disk(unreadable(error))),
            Err(_) => Err(OpenError::Disk(unreadable("it is corrupt"))),
        }
    }

    /// Pauses compaction until the returned guard is dropped.
    pub(crate) fn pause_compaction(&self) -> CompactionPause {
        self.compaction.hold()
    }

    /// Opens or creates a store's keyspace.
    pub(crate) fn keyspace(&self, name: &str, kind: Kind) -> Result<Keyspace, DiskError> {
        let horizon = {
            let mut horizons = self.horizons.0.lock();
            let new = || (kind, Arc::new(Horizon::default()));
            Arc::clone(&horizons.entry(name.to_owned()).or_insert_with(new).1)
        };
        let keyspace = self.database.keyspace(name, || {
            let blocks = BlockSizePolicy::all(BLOCK_BYTES);
            KeyspaceCreateOptions::default().data_block_size_policy(blocks)
        });
        Ok(Keyspace {
            keyspace: keyspace.map_err(unwritable)?,
            kind,
            horizon,
            compaction: Arc::clone(&self.compaction),
        })
    }

    /// Deletes the on-disk data of the state store `name` and returns a handle to its now empty
    /// storage. No other handle to that storage may exist.
    pub(crate) fn empty_keyspace(&self, name: &str, kind: Kind) -> Result<Keyspace, DiskError> {
        let keyspace = self.keyspace(name, kind)?;
        if keyspace.keyspace.first_key_value().is_none() {
            return Ok(keyspace);
        }
        // Delete instead of clear: `fjall` replays a clear at every open, which would erase later
        // writes.
        self.database.delete_keyspace(keyspace.keyspace).map_err(unwritable)?;
        self.keyspace(name, kind)
    }
}

/// One state store's on-disk storage in the [`StateDb`]. Handles that are opened with the same name
/// share the same data.
#[derive(Clone)]
pub(crate) struct Keyspace {
    keyspace: fjall::Keyspace,
    kind: Kind,
    horizon: Arc<Horizon>,
    compaction: Arc<CompactionGate>,
}

impl fmt::Debug for Keyspace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Keyspace").field("kind", &self.kind).finish_non_exhaustive()
    }
}

impl Keyspace {
    /// Reads the changelog position and counters that were saved with the state store's on-disk
    /// data. Returns `None` if the store has never been written to disk.
    pub(crate) fn snapshot(&self) -> Result<Option<Snapshot>, DiskError> {
        let found = self.keyspace.get(SNAPSHOT).map_err(unreadable)?;
        Ok(found.and_then(|bytes| Snapshot::decode(&bytes)))
    }

    /// Sets the earliest timestamp that has not expired. Older entries are hidden from reads and
    /// dropped by LSM compaction.
    pub(crate) fn set_horizon(&self, horizon: i64) {
        self.horizon.time.store(horizon, Ordering::Relaxed);
    }

    /// Keeps a restored entry with the timestamp `time` from expiring. Call it before the entry is
    /// written, because that write can start an LSM compaction.
    pub(super) fn note_restored(&self, time: i64) {
        self.horizon.time.fetch_min(time, Ordering::Relaxed);
        self.horizon.oldest_restored.fetch_min(time, Ordering::Relaxed);
    }

    /// Expires the entries that are older than every entry of a changelog that starts at
    /// `log_start`. It is for a store that is only restored, and so does not know its stream time.
    /// No restore may be running.
    ///
    /// The timestamp of a record before `log_start` would not be safe: a trim also passes the
    /// offsets of a live window's earlier values, once compaction has removed them.
    pub(crate) fn expire_trimmed(&self, log_start: i64) -> Result<(), DiskError> {
        let Horizon { oldest_restored, restored_from, .. } = &*self.horizon;
        if log_start >= restored_from.load(Ordering::Relaxed)
            && let Some(snapshot) = self.snapshot()?
        {
            restored_from.store(snapshot.offset, Ordering::Relaxed);
            self.set_horizon(oldest_restored.swap(i64::MAX, Ordering::Relaxed));
        }
        Ok(())
    }

    pub(super) fn get(&self, key: &[u8]) -> Result<Option<Entry>, DiskError> {
        let found = self.keyspace.get(entry_key(key)).map_err(unreadable)?;
        let entry = found.map(|bytes| entry_of(&bytes)).transpose()?;
        Ok(entry.filter(|entry| self.is_young(key, entry)))
    }

    /// Returns the entries with keys in `from..=to`, in key order.
    pub(super) fn range(
        &self,
        from: &[u8],
        to: &[u8],
    ) -> impl Iterator<Item = Result<(Raw, Entry), DiskError>> {
        let found = (from <= to).then(|| self.keyspace.range(entry_key(from)..=entry_key(to)));
        found.into_iter().flatten().filter_map(|found| {
            let read = found.into_inner().map_err(unreadable).and_then(|(key, value)| {
                let key = key.get(1..).ok_or_else(|| unreadable("a key is empty"))?;
                let entry = entry_of(&value)?;
                Ok(self.is_young(key, &entry).then(|| (Raw::from(key), entry)))
            });
            read.transpose()
        })
    }

    fn is_young(&self, key: &[u8], entry: &Entry) -> bool {
        let time = self.kind.time_of(key, entry.time);
        time.is_none_or(|time| time >= self.horizon.time.load(Ordering::Relaxed))
    }

    /// Writes a state store's `changes` to disk, together with `snapshot`, which records the
    /// changelog offset that the data on disk then reflects. With no changes, it writes only to
    /// refresh the timestamp of an aging snapshot.
    ///
    /// Calls `freed` once the changes have left memory, before syncing. Blocks the thread.
    pub(crate) fn write(
        &self,
        changes: Changes,
        snapshot: &Snapshot,
        freed: impl FnOnce(),
    ) -> Result<(), DiskError> {
        let is_old = |last: Snapshot| {
            !(0..RENEWAL_MS).contains(&snapshot.wall_ms.saturating_sub(last.wall_ms))
        };
        // An unreadable snapshot is not renewed.
        if changes.is_empty() && !self.snapshot().is_ok_and(|last| last.is_some_and(is_old)) {
            return Ok(());
        }
        self.compaction.note_files(self.keyspace.l0_table_count());
        let mut writing = self.keyspace.start_ingestion().map_err(unwritable)?;
        writing.write(SNAPSHOT, snapshot.encode()).map_err(unwritable)?;
        let mut write = |key: &[u8], bytes: Option<&[u8]>| {
            let key = entry_key(key);
            let written = match bytes {
                Some(bytes) => writing.write(&key[..], bytes),
                None => writing.write_tombstone(&key[..]),
            };
            written.map_err(unwritable)
        };
        match changes {
            Changes::RestoreBuffer(run) => run.try_for_each_sorted(&mut write)?,
            Changes::Sorted(changes) => {
                let mut bytes = Vec::new();
                for (key, entry) in &changes {
                    bytes.clear();
                    if let Some(entry) = entry {
                        bytes.extend_from_slice(&entry.time.to_be_bytes());
                        bytes.extend_from_slice(&entry.value);
                    }
                    write(key, entry.is_some().then_some(&bytes[..]))?;
                }
            }
        }
        freed();
        writing.finish().map_err(unwritable)
    }
}

fn entry_key(key: &[u8]) -> Raw {
    let mut bytes = Raw::with_capacity(key.len() + 1);
    bytes.push(ENTRY);
    bytes.extend_from_slice_copy(key);
    bytes
}

fn entry_of(bytes: &[u8]) -> Result<Entry, DiskError> {
    let (time, value) =
        bytes.split_first_chunk::<8>().ok_or_else(|| unreadable("an entry is too short"))?;
    Ok(Entry { time: i64::from_be_bytes(*time), value: Raw::from(value) })
}

/// Creates the compaction filters that drop expired entries.
#[derive(Debug)]
struct RetentionFilterFactory {
    name: String,
    horizons: Arc<Horizons>,
    compaction: Arc<CompactionGate>,
}

// `Factory` requires it. The state behind both locks is valid after a panic.
impl std::panic::RefUnwindSafe for RetentionFilterFactory {}

impl Factory for RetentionFilterFactory {
    fn name(&self) -> &str {
        "horizon"
    }

    fn make_filter(&self, _: &Context) -> Box<dyn CompactionFilter> {
        let known = self
            .horizons
            .0
            .lock()
            .get(&self.name)
            .map(|(kind, horizon)| (*kind, horizon.time.load(Ordering::Relaxed)));
        Box::new(RetentionFilter { known, to_ask: Some(Arc::clone(&self.compaction)) })
    }
}

/// The filter that drops a state store's expired entries during one LSM compaction.
struct RetentionFilter {
    /// The state store's kind, and the earliest timestamp that has not expired in the store. If
    /// this is `None`, the LSM compaction keeps all entries.
    known: Option<(Kind, i64)>,
    /// The gate at which this LSM compaction waits while state stores are being restored. The
    /// compaction does not wait until it reaches its first entry, because before that the storage
    /// engine (`fjall`) holds locks that writers need.
    to_ask: Option<Arc<CompactionGate>>,
}

impl CompactionFilter for RetentionFilter {
    fn filter_item(
        &mut self,
        item: ItemAccessor<'_>,
        _: &Context,
    ) -> Result<Verdict, fjall::LsmError> {
        if let Some(compaction) = self.to_ask.take() {
            compaction.wait();
        }
        let Some((kind, horizon)) = self.known else { return Ok(Verdict::Keep) };
        let Some(key) = item.key().strip_prefix(&[ENTRY]) else { return Ok(Verdict::Keep) };
        let time = match kind {
            Kind::Keys { kept: None } | Kind::Buffer => None,
            Kind::Windows { .. } | Kind::Sessions { .. } => kind.time_of(key, 0),
            Kind::Keys { kept: Some(_) } => {
                item.value()?.first_chunk::<8>().map(|time| i64::from_be_bytes(*time))
            }
        };
        let is_old = time.is_some_and(|time| time < horizon);
        Ok(if is_old { Verdict::Remove } else { Verdict::Keep })
    }
}
