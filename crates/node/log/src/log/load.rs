//! Opens a log from its files: resolves an interrupted compaction, then loads the segments, log end
//! offset, leader epochs and producer state.

use super::recovery_state::SavedProducers;
use super::suspicions::Suspicions;
use super::{DamagedRange, PartitionLog};
use crate::checkpoint;
use crate::config::LogConfig;
use crate::directory_state::DirectoryState;
use crate::epochs::LeaderEpochCache;
use crate::error::LogError;
use crate::file_names::{self, FileMark, SegmentFile};
use crate::index::{self, OffsetEntry};
use crate::journal::lease::LeaseId;
use crate::metadata_files;
use crate::segment::Segment;
use crate::segment_scan::{HeaderScan, scan_window};
use keld_env::FileKind;
use keld_record::HEADER_LENGTH;
use keld_types::{LeaderEpoch, Offset, TopicId, TopicPartition};
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;

/// Whether the node's previous shutdown was clean.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Shutdown {
    /// The previous shutdown was clean and flushed everything, so the log needs no recovery.
    Clean,
    /// The process was killed or lost power, so unsynced writes may be torn.
    Unclean,
}

/// The parameters and checkpointed offsets for opening a log.
#[derive(Clone, Debug)]
pub(crate) struct LogSetup {
    pub(crate) partition: TopicPartition,
    /// The topic's id, if the caller knows it.
    pub(crate) topic_id: Option<TopicId>,
    pub(crate) config: LogConfig,
    /// The current time in Unix milliseconds.
    pub(crate) now_ms: i64,
    pub(crate) shutdown: Shutdown,
    /// Whether to verify the records below the recovery point too, after any kind of shutdown.
    pub(crate) verifies_all: bool,
    /// The checkpointed offset below which all records were synced to disk.
    pub(crate) recovery_point: Offset,
    /// The checkpointed log start offset.
    pub(crate) log_start: Offset,
    /// The checkpointed high watermark.
    pub(crate) high_watermark: Offset,
}

impl PartitionLog {
    /// Opens the log in `dir`, which is created if it is missing.
    pub(crate) fn open(
        shared: &Arc<DirectoryState>,
        dir: PathBuf,
        mut setup: LogSetup,
    ) -> Result<Self, LogError> {
        shared.check()?;
        let is_new = match shared.disk.stat(&dir) {
            Ok(found) => found.is_none(),
            Err(error) => return Err(shared.failure("stat", &dir, error)),
        };
        if is_new {
            shared.checkpoint_before_creation()?;
            shared
                .disk
                .create_dir_all(&dir)
                .map_err(|error| shared.failure("create", &dir, error))?;
            if setup.recovery_point > Offset::ZERO {
                tracing::error!(
                    partition = %setup.partition, recovery_point = %setup.recovery_point,
                    "the directory of a checkpointed partition is missing; starting with an empty \
                     log"
                );
            }
            // The checkpoints refer to an earlier directory of the same name.
            shared.forget_offsets(&setup.partition);
            setup.recovery_point = Offset::ZERO;
            setup.log_start = Offset::ZERO;
            setup.high_watermark = Offset::ZERO;
        }
        let (topic_id, now_ms, shutdown) = (setup.topic_id, setup.now_ms, setup.shutdown);
        let high_watermark = setup.high_watermark;
        let verifies_all = setup.verifies_all;
        let mut log = Self::blank(shared, dir, setup);
        log.names.inside.made = u64::from(is_new);
        log.names.is_own_unsynced = is_new;
        log.load_topic_id(topic_id)?;
        let oldest_deleted = log.load_segments(now_ms)?;
        log.has_txn_index_list = is_new;
        if !is_new {
            log.load_log_start_copy();
            log.load_txn_index_list();
        }
        log.load_losses()?;
        if log.config.replicated {
            log.check_oldest_segment(oldest_deleted);
        }
        log.drop_emptied_segments()?;
        log.check_listed_segments()?;
        log.load_epochs()?;
        let (saved_epochs, recovery_point) = (log.epochs.clone(), log.durable);
        let loaded = log.load_end(shutdown, verifies_all, now_ms);
        log.recover_all_if_corrupt(loaded, now_ms)?;
        log.epochs.truncate_from_end(log.log_end);
        log.fill_epochs()?;
        log.restore_remote_epochs()?;
        let has_synced_segments = shutdown == Shutdown::Unclean && log.durable > recovery_point;
        log.save_recovered_epochs(saved_epochs, has_synced_segments)?;
        log.epochs.truncate_from_start(log.log_start);
        log.set_high_watermark(high_watermark);
        if shutdown == Shutdown::Unclean {
            // The killed process may not have synced its directory entries and metadata files.
            log.names.inside.made += 1;
            log.metadata_files.writes.made += u64::from(!is_new);
            log.names.is_own_unsynced = true;
        }
        if log.log_end > log.durable {
            log.unsynced.since_ms = Some(now_ms);
        }
        log.suspicions.verify_reads_below(log.log_end);
        log.load_findings()?;
        match log.restore_txn_indexes() {
            Err(error) if error.is_fatal() => return Err(error),
            // Reads that need a lost index fail, and have it rebuilt later.
            Ok(()) | Err(_) => {}
        }
        if shutdown == Shutdown::Unclean {
            // Otherwise the rebuilt indexes of all logs would be in memory at once.
            log.spill_indexes();
        }
        Ok(log)
    }

    /// Creates the in-memory log value without loading any segments or other state from disk.
    pub(super) fn blank(shared: &Arc<DirectoryState>, dir: PathBuf, setup: LogSetup) -> Self {
        Self {
            shared: Arc::clone(shared),
            number: shared.next_log(),
            partition: setup.partition,
            dir: dir.into(),
            topic_id: None,
            origin: Default::default(),
            noted: Cell::new((Offset::NONE, Offset::NONE, Offset::NONE)),
            config: setup.config,
            segments: BTreeMap::new(),
            active_file: Default::default(),
            is_idle: true,
            log_start: setup.log_start.max(Offset::ZERO),
            local_start: setup.log_start.max(Offset::ZERO),
            high_watermark: Offset::ZERO,
            log_end: Offset::ZERO,
            durable: setup.recovery_point.max(Offset::ZERO),
            unsynced: Default::default(),
            names: Default::default(),
            metadata_files: Default::default(),
            epochs: LeaderEpochCache::default(),
            producers: Default::default(),
            snapshots: BTreeSet::new(),
            damaged: Vec::new(),
            damage_locations: Vec::new(),
            removed: Arc::default(),
            truncations: 0,
            revision: 0,
            rewrites: 0,
            preallocation: Default::default(),
            compacting: Default::default(),
            failed: false,
            no_wait: false,
            txn_index: None,
            unusable: None,
            lost: Vec::new(),
            listed_segments: None,
            marks: Default::default(),
            recovery_state: Default::default(),
            is_patch_refused: false,
            scrub_findings: Vec::new(),
            suspicions: Suspicions::new(),
            txn_indexes: Default::default(),
            has_txn_index_list: false,
            lacks_txn_entry: false,
            was_tiered: false,
            protected_after_ms: None,
            stable_max: None,
        }
    }

    fn load_topic_id(&mut self, expected: Option<TopicId>) -> Result<(), LogError> {
        let path = self.dir.join(file_names::PARTITION_METADATA);
        self.topic_id = expected;
        let Some(content) = self.shared.read_small(&path, metadata_files::BYTES_MAX)? else {
            return Ok(());
        };
        if metadata_files::is_lost_write(&content) {
            return Ok(());
        }
        let found = metadata_files::decode_partition_metadata(&content)
            .map_err(|reason| LogError::InvalidFile { path, reason })?;
        if let Some(expected) = expected.filter(|expected| *expected != found) {
            let partition = self.partition.clone();
            return Err(LogError::InconsistentTopicId { partition, expected, found });
        }
        self.topic_id = Some(found);
        self.metadata_files.has_topic_id = true;
        Ok(())
    }

    /// Notes a loss if the first segment begins after the checkpointed log start offset. The
    /// checkpoint lags behind retention, which leaves the `.deleted` segment `oldest_deleted`.
    fn check_oldest_segment(&mut self, oldest_deleted: Option<Offset>) {
        let Some((&first, _)) = self.segments.first_key_value() else { return };
        let from = self.local_start;
        let is_lost = from < first
            && !self.config.tiered
            && self.shared.has_log_start(&self.partition)
            && oldest_deleted.is_none_or(|deleted| deleted >= first)
            && !self.awaits_oldest_records();
        if is_lost {
            self.note_lost_range(from, DamagedRange { from, to: first }, "was removed");
        }
    }

    /// Completes or rolls back an interrupted compaction, then lists segments and snapshots. Returns
    /// the base offset of the oldest segment that awaited its deletion.
    fn load_segments(&mut self, now_ms: i64) -> Result<Option<Offset>, LogError> {
        let mut files = self.list_files()?;
        let deleted =
            files.iter().filter(|it| (it.1, it.2) == (SegmentFile::Log, FileMark::Deleted));
        let oldest_deleted = deleted.map(|it| it.0).min();
        // The journal was replayed and removed, so these leases need no durable removal.
        for lease in files.iter().copied().filter_map(LeaseId::of_file) {
            self.shared.remove_if_there(&lease.path(&self.dir))?;
            self.names.inside.made += 1;
        }
        files.retain(|file| LeaseId::of_file(*file).is_none());
        if files.iter().any(|(_, _, mark)| *mark != FileMark::None) {
            self.clear_leftovers(&files)?;
            files = self.list_files()?;
        }
        let logs: BTreeSet<Offset> = files
            .iter()
            .filter(|(_, kind, _)| *kind == SegmentFile::Log)
            .map(|(offset, _, _)| *offset)
            .collect();
        let of_kinds = |kinds: &[SegmentFile]| -> BTreeSet<Offset> {
            let found = files.iter().filter(|(_, kind, _)| kinds.contains(kind));
            found.map(|(offset, _, _)| *offset).collect()
        };
        let indexed = of_kinds(&[SegmentFile::OffsetIndex, SegmentFile::TimeIndex]);
        let with_txns = of_kinds(&[SegmentFile::TxnIndex]);
        for (offset, kind, _) in files.iter().copied() {
            match kind {
                SegmentFile::Snapshot => {
                    self.snapshots.insert(offset);
                }
                SegmentFile::Log => {
                    let size = self.file_size(offset)?;
                    let mut segment = Segment::on_disk(offset, size, now_ms, self.jitter(offset));
                    segment.has_no_index_files = !indexed.contains(&offset);
                    segment.has_no_txn_index = !with_txns.contains(&offset);
                    self.segments.insert(offset, segment);
                }
                SegmentFile::OffsetIndex | SegmentFile::TimeIndex | SegmentFile::TxnIndex => {
                    if !logs.contains(&offset) {
                        let path = kind.path(&self.dir, offset);
                        tracing::warn!(path = %path.display(), "removing an orphaned index file");
                        self.shared.remove_if_there(&path)?;
                        self.names.inside.made += 1;
                    }
                }
            }
        }
        Ok(oldest_deleted)
    }

    fn file_size(&self, base: Offset) -> Result<u64, LogError> {
        let path = SegmentFile::Log.path(&self.dir, base);
        match self.shared.disk.stat(&path) {
            Ok(found) => Ok(found.map_or(0, |(_, length)| length)),
            Err(error) => Err(self.shared.failure("stat", &path, error)),
        }
    }

    pub(super) fn list_files(&self) -> Result<Vec<(Offset, SegmentFile, FileMark)>, LogError> {
        let entries = self
            .shared
            .with_descriptor(|| self.shared.disk.list(&self.dir))
            .map_err(|error| self.shared.failure("list", &self.dir, error))?;
        Ok(entries
            .iter()
            .filter(|entry| entry.kind == FileKind::File)
            .filter_map(|entry| file_names::parse_file_name(&entry.name))
            .collect())
    }

    /// Cleans up the files of an interrupted compaction. `.deleted`, `.fetched` and `.cleaned`
    /// files are removed, and a `.swap` segment replaces the old segments in its offset range. The
    /// exception is a `.swap` segment with a `.cleaned` file at or below its offset. That file
    /// shows that the compaction output, which may span several segments, is incomplete. The
    /// directory is synced between the steps, so a crash here leads to the same decision at the
    /// next startup.
    fn clear_leftovers(
        &mut self,
        files: &[(Offset, SegmentFile, FileMark)],
    ) -> Result<(), LogError> {
        let path = |(offset, kind, mark): &(Offset, SegmentFile, FileMark)| {
            self.dir.join(format!("{}{}", kind.name(*offset), mark.suffix()))
        };
        let cleaned_min = files.iter().filter(|f| f.2 == FileMark::Cleaned).map(|f| f.0).min();
        let counts = |file: &(Offset, SegmentFile, FileMark)| {
            file.2 == FileMark::Swap && cleaned_min.is_none_or(|min| file.0 < min)
        };
        let of_mark = |mark| files.iter().filter(move |file| file.2 == mark);
        let mut is_discarding = false;
        for file in of_mark(FileMark::Swap).filter(|file| !counts(file)) {
            self.shared.remove_if_there(&path(file))?;
            is_discarding = true;
        }
        if is_discarding {
            // Sync while the `.cleaned` files still mark these `.swap` files as incomplete.
            self.shared.sync_dir(&self.dir)?;
        }
        let unwanted = [FileMark::Cleaned, FileMark::Deleted, FileMark::Fetched];
        for file in unwanted.into_iter().flat_map(of_mark) {
            self.shared.remove_if_there(&path(file))?;
        }
        let swaps = files.iter().filter(|file| counts(file));
        let (logs, others): (Vec<_>, Vec<_>) = swaps.partition(|file| file.1 == SegmentFile::Log);
        let mut covered: Option<(Offset, Offset)> = None;
        for swap in &logs {
            let end = self.next_offset_of(&path(swap))?.unwrap_or(swap.0).max(swap.0.next());
            let (from, to) = covered.unwrap_or((swap.0, end));
            covered = Some((from.min(swap.0), to.max(end)));
        }
        if let Some((from, to)) = covered {
            let replaced = of_mark(FileMark::None)
                .filter(|file| file.1 != SegmentFile::Snapshot && file.0 >= from && file.0 < to);
            for file in replaced {
                self.shared.remove_if_there(&path(file))?;
            }
            self.shared.sync_dir(&self.dir)?;
        }
        // Rename the `.log` first. An index with its final name next to a `.log.swap` counts as
        // stale.
        for swaps in [logs, others] {
            for swap in &swaps {
                let target = swap.1.path(&self.dir, swap.0);
                self.shared.rename(&path(swap), &target)?;
            }
            if !swaps.is_empty() {
                self.shared.sync_dir(&self.dir)?;
            }
        }
        // Replaced files must not reappear after a later crash, because they would be trusted.
        self.shared.sync_dir(&self.dir)
    }

    /// The offset after the last batch of a segment file; `None` when it has none.
    fn next_offset_of(&self, path: &std::path::Path) -> Result<Option<Offset>, LogError> {
        let file = self.shared.open(path, keld_env::OpenMode::Read)?;
        let size = file.len().map_err(|error| self.shared.failure("stat", path, error))?;
        let mut window = scan_window(size);
        let mut scan = HeaderScan::new(file.as_ref(), 0, size, &mut window);
        let mut next = None;
        while let Ok(Some((_, header))) = scan.next() {
            next = Some(header.next_offset());
        }
        Ok(next)
    }

    /// Loads the leader epoch cache. If the file is missing or corrupt, it is later rebuilt from
    /// the batches.
    fn load_epochs(&mut self) -> Result<(), LogError> {
        let path = self.dir.join(file_names::LEADER_EPOCHS);
        let decoded = match self.shared.read_small(&path, checkpoint::BYTES_MAX) {
            Ok(None) => return Ok(()),
            Ok(Some(content)) => checkpoint::decode_epochs(&content),
            Err(LogError::InvalidFile { reason, .. }) => Err(reason),
            Err(error) if error.is_unusable() => Err(error.to_string()),
            Err(error) => return Err(error),
        };
        match decoded {
            Ok(entries) => self.epochs = LeaderEpochCache::from_entries(&entries),
            Err(reason) => {
                tracing::warn!(path = %path.display(), reason, "rebuilding the leader epoch cache");
            }
        }
        Ok(())
    }

    /// Adds the leader epochs of the log's oldest batches to the leader epoch cache, if they
    /// precede its first entry. After a crash, the checkpoint may lack entries for segments whose
    /// deletion did not complete.
    fn fill_epochs(&mut self) -> Result<(), LogError> {
        let known = self.epochs.entries().to_vec();
        let end = known.first().map_or(self.log_end, |(_, start)| *start);
        if end <= self.local_start {
            return Ok(());
        }
        let from = self.first_epochs()?;
        let mut epochs = LeaderEpochCache::default();
        self.for_each_header(from, |_, _, header| {
            epochs.note_batch(header.partition_leader_epoch, header.base_offset);
            header.next_offset() < end
        })?;
        for (epoch, start) in known {
            // The batches take precedence: an epoch starts at its first batch.
            if epochs.latest().is_none_or(|(latest, at)| epoch > latest && start > at) {
                epochs.assign(epoch, start);
            }
        }
        self.epochs = epochs;
        Ok(())
    }

    /// Returns the offset from which to scan batches for leader epochs, skipping segments whose
    /// message format predates leader epochs.
    fn first_epochs(&mut self) -> Result<Offset, LogError> {
        let mut from = self.local_start;
        let later: Vec<Offset> = self.segments.range(from..).map(|(base, _)| *base).collect();
        for base in later {
            let mut window = [0; HEADER_LENGTH];
            match self.find_batch(base, 0, &mut window, |_| true) {
                Ok(Some((_, header))) if header.partition_leader_epoch < LeaderEpoch::new(0) => {
                    from = base;
                }
                Ok(_) | Err(LogError::Corrupt { .. }) => break,
                Err(error) => return Err(error),
            }
        }
        Ok(from)
    }

    /// Determines the log end offset, running recovery if needed.
    fn load_end(
        &mut self,
        shutdown: Shutdown,
        verifies_all: bool,
        now_ms: i64,
    ) -> Result<(), LogError> {
        let marked = self.load_damage_mark()?;
        if self.segments.is_empty() {
            return self.load_empty(now_ms);
        }
        if verifies_all {
            return self.recover(Offset::ZERO, now_ms);
        }
        let end = match (shutdown, marked) {
            (Shutdown::Clean, false) => match self.end_of_active() {
                Ok(end) => Some(end),
                // A clean shutdown does not leave this state, so run recovery.
                Err(LogError::Corrupt { .. }) => None,
                Err(error) => return Err(error),
            },
            (Shutdown::Clean | Shutdown::Unclean, _) => None,
        };
        // A clean shutdown checkpoints the exact log end offset. A mismatch means a later
        // modification.
        match end {
            Some(end) if end == self.durable => {
                self.log_end = end;
                self.finish_load(end, None, now_ms)
            }
            Some(_) | None => self.recover(self.first_unverified(), now_ms),
        }
    }

    fn load_empty(&mut self, now_ms: i64) -> Result<(), LogError> {
        let start = self.log_start;
        if self.durable > start {
            // The files of durable records are missing.
            self.damaged.push(DamagedRange { from: start, to: self.durable });
            self.write_damage_mark()?;
        }
        self.log_end = start.max(self.durable);
        self.segments.insert(start, Segment::alone(start, now_ms, self.jitter(start)));
        // The segment file is created by the first append, so an empty partition is only a
        // directory.
        self.remove_snapshots(|_| true)?;
        Ok(())
    }

    /// Finds the offset after the active segment's last batch, using the offset index and then
    /// scanning the batch headers after its last entry.
    fn end_of_active(&mut self) -> Result<Offset, LogError> {
        let base = self.active_base();
        let size = self.segment_size(base);
        let mut start = 0;
        if let Some(file) = self.index_file(SegmentFile::OffsetIndex, base)? {
            let last = index::last_in_file::<OffsetEntry>(file.as_ref()).map_err(|error| {
                let path = SegmentFile::OffsetIndex.path(&self.dir, base);
                self.shared.failure("read", &path, error)
            })?;
            // The lookup verifies the entry against the batch it points to.
            if let Some(last) = last {
                let target = base + i64::from(last.relative_offset);
                start = self.floor_position(base, target)?;
            }
        }
        let file = self.log_file(base)?;
        // An idle partition must not hold a descriptor. The next append reopens the file.
        self.active_file.close();
        let mut window = scan_window(size);
        let mut scan = HeaderScan::new(file.as_ref(), start, size, &mut window);
        let mut end = base;
        loop {
            let position = scan.position();
            match scan.next() {
                Ok(Some((_, header))) => end = header.next_offset(),
                Ok(None) => return Ok(end),
                Err(error) => return Err(self.scan_failure(base, position, error)),
            }
        }
    }

    /// Finishes loading the log: sets the log start offset and rebuilds the producer state,
    /// starting from `saved` or else from a producer snapshot at or below the offset
    /// `snapshot_max`. The log end offset must already be known.
    pub(super) fn finish_load(
        &mut self,
        snapshot_max: Offset,
        saved: Option<SavedProducers>,
        now_ms: i64,
    ) -> Result<(), LogError> {
        let first = self.segments.first_key_value().map_or(self.log_end, |(base, _)| *base);
        if !self.awaits_oldest_records() {
            self.raise_local_start(first);
        }
        if self.log_end < self.local_start {
            // All remaining records were already deleted by DeleteRecords or retention.
            let start = self.local_start;
            tracing::warn!(
                partition = %self.partition, log_end = %self.log_end, log_start = %start,
                "the log end offset is below the log start offset; restarting the log at its \
                 start offset"
            );
            return self.restart_at(start, now_ms);
        }
        let from = self.load_snapshot(snapshot_max, now_ms)?;
        let Some(saved) = saved.filter(|saved| saved.end > from) else {
            return self.replay_producers_from(from, now_ms);
        };
        self.producers = saved.producers;
        self.replay_producers_from(saved.end, now_ms)
    }
}
