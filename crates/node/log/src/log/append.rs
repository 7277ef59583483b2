//! Leader appends, which assign offsets, and follower appends, which keep them. Each append is a
//! single write.

use super::txn_index_list::TxnIndexState;
use super::{PartitionLog, conditional_append};
use crate::config::LogConfig;
use crate::error::{AppendError, LogError};
use crate::file_names::SegmentFile;
use crate::producers::{BatchMetadata, CompletedTxn, ProducerAppend, ProducerChecks, marker_of};
use crate::segment::PendingAppend;
use crate::txn_index::{AbortedTxn, ENTRY_BYTES};
use bytes::Bytes;
use keld_env::OpenMode;
use keld_record::{
    AppendOrigin, BatchError, BatchHeader, HEADER_LENGTH, TimestampType, ValidateOptions, Validated,
};
use keld_types::{InjectedBug, LeaderEpoch, Offset, TopicPartition};
use smallvec::SmallVec;
use std::io::IoSlice;
use std::sync::Arc;

/// Parameters of a leader append, with batches checked by `keld_record::validate`.
#[derive(Debug)]
pub struct LeaderAppend<'a> {
    /// The validated record batches to append, in order. The log assigns their offsets and leader
    /// epoch.
    pub batches: &'a mut [Validated],
    /// Whether the append comes from a client or a coordinator.
    pub origin: AppendOrigin,
    /// Whether a client's producer that the log does not know must begin at sequence number 0.
    pub must_begin_at_zero: bool,
    /// The leader's epoch.
    pub leader_epoch: LeaderEpoch,
    /// The current time in Unix milliseconds.
    pub now_ms: i64,
}

/// The result of a successful append.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AppendInfo {
    /// The first record's offset.
    pub first_offset: Offset,
    /// The last record's offset.
    pub last_offset: Offset,
    /// The largest timestamp of the appended records, or −1 if the batch was a duplicate of an
    /// earlier one.
    pub max_timestamp: i64,
    /// The append time in milliseconds if the topic uses `LogAppendTime`, or −1 with `CreateTime`.
    /// For a duplicate batch, the timestamp of the batch that it repeats.
    pub log_append_time_ms: i64,
    /// The log start offset.
    pub log_start_offset: Offset,
    /// Bytes written to the log, or 0 if the batch was a duplicate of an earlier one.
    pub bytes: usize,
    /// Whether the batch duplicated one that the producer had already written. If so, nothing was
    /// appended, and the reported offsets are those of the earlier batch.
    pub is_duplicate: bool,
}

/// A record batch that is ready to be written to the log: its final header, and the bytes that
/// follow the header.
struct Batch<'a> {
    header: BatchHeader,
    /// The encoded header to write before the batch's other bytes (`rest`), or `None` if those
    /// bytes already begin with the header.
    head: Option<[u8; HEADER_LENGTH]>,
    rest: &'a [u8],
}

/// The pending state changes of the producers in an append.
type ProducerChanges = SmallVec<ProducerAppend, 1>;

impl LogConfig {
    /// Builds the options for `keld_record::validate` from the log's configuration.
    pub fn validate_options<'a>(
        &self,
        partition: &'a TopicPartition,
        origin: AppendOrigin,
        leader_epoch: LeaderEpoch,
        now_ms: i64,
    ) -> ValidateOptions<'a> {
        ValidateOptions {
            origin,
            compression: self.append.compression,
            compacted: self.compact,
            timestamp_type: self.append.timestamp_type,
            timestamp_before_max_ms: self.append.timestamp_before_max_ms,
            timestamp_after_max_ms: self.append.timestamp_after_max_ms,
            message_bytes_max: Some(
                i32::try_from(self.append.max_message_bytes).unwrap_or(i32::MAX),
            ),
            decompressed_record_bytes_max: self.append.max_decompressed_message_bytes,
            ..ValidateOptions::new(partition, leader_epoch, now_ms)
        }
    }
}

impl PartitionLog {
    /// Appends as the leader: checks the producer's sequence, assigns offsets, writes once.
    ///
    /// On an error nothing was appended. After [`AppendError::Log`] with a fatal error the log is
    /// not used any more.
    pub fn append_as_leader(
        &mut self,
        append: LeaderAppend<'_>,
    ) -> Result<AppendInfo, AppendError> {
        self.check_usable()?;
        self.check_undamaged()?;
        let LeaderAppend { batches, origin, must_begin_at_zero, leader_epoch, now_ms } = append;
        if leader_epoch < self.latest_epoch() {
            return Err(AppendError::StaleLeaderEpoch {
                partition: self.partition.clone(),
                found: leader_epoch,
                current: self.latest_epoch(),
            });
        }
        let rules = match origin {
            AppendOrigin::Client => ProducerChecks::Client { must_begin_at_zero },
            AppendOrigin::Coordinator => ProducerChecks::Coordinator,
        };
        if leader_epoch.get() >= self.config.append.sequence_scope.rename_step
            && origin == AppendOrigin::Client
        {
            self.forget_renamed_producers(batches, leader_epoch);
        }
        if origin == AppendOrigin::Client
            && let Some(duplicate) = self.find_duplicate(batches)
            && !self.is_false_duplicate(batches, &duplicate, leader_epoch)?
        {
            return Ok(duplicate);
        }
        let mut next = self.log_end;
        for batch in batches.iter_mut() {
            batch.assign(next);
            batch.header.partition_leader_epoch = leader_epoch;
            next = batch.header.next_offset();
        }
        let is_log_append_time = batches
            .first()
            .is_some_and(|batch| batch.header.timestamp_type() == TimestampType::LogAppendTime);
        let mut to_write = SmallVec::<Batch<'_>, 1>::with_capacity(batches.len());
        for batch in batches.iter() {
            let head = Some(batch.header_bytes());
            to_write.push(Batch { header: batch.header, head, rest: &batch.payload });
        }
        if self.config.append.is_conditional
            && origin == AppendOrigin::Client
            && let Err(unmet) = conditional_append::check(batches)
        {
            // A late retry of a write that succeeded fails its condition too, and must not be
            // reported as refused.
            let error = self.check_producers(&to_write, rules).err();
            return self.duplicate_or(error.unwrap_or(AppendError::Invalid(unmet)), batches);
        }
        let mut info = match self.append_batches(&to_write, rules, now_ms) {
            Ok(info) => info,
            Err(error) => return self.duplicate_or(error, batches),
        };
        if is_log_append_time {
            info.log_append_time_ms = info.max_timestamp;
        }
        Ok(info)
    }

    /// Appends several batches with one write, with the same result as calling
    /// [`append_as_leader`](Self::append_as_leader) for each. Returns `None` and appends nothing if
    /// any batch is invalid or a duplicate, or if the active segment is full. The caller must then
    /// append the batches one by one.
    pub fn append_together(&mut self, append: LeaderAppend<'_>) -> Option<Vec<AppendInfo>> {
        let LeaderAppend { batches, origin, must_begin_at_zero, leader_epoch, now_ms } = append;
        if !self.fits_together(batches, now_ms) || self.find_duplicate(batches).is_some() {
            return None;
        }
        // A rejection changes nothing. Appending one by one will show which batch caused it.
        let append = LeaderAppend { batches, origin, must_begin_at_zero, leader_epoch, now_ms };
        self.append_as_leader(append).ok()?;
        Some(batches.iter().map(|batch| self.appended(&batch.header)).collect())
    }

    /// Whether `batches` can be appended with one write: there are at least two, and the active
    /// segment and its indexes have room for all of them.
    fn fits_together(&self, batches: &[Validated], now_ms: i64) -> bool {
        let Some((_, active)) = self.segments.last_key_value() else { return false };
        let records: i64 =
            batches.iter().map(|batch| i64::from(batch.header.last_offset_delta) + 1).sum();
        let growth = PendingAppend {
            bytes: batches.iter().map(|batch| batch.size() as u64).sum(),
            last_offset: self.log_end + records,
            max_timestamp: batches
                .iter()
                .map(|batch| batch.header.max_timestamp)
                .max()
                .unwrap_or(-1),
            now_ms,
        };
        batches.len() > 1
            && active.has_index_room(batches.len(), &self.config)
            && !active.must_roll(&growth, &self.config)
    }

    /// Builds the `AppendInfo` for a batch that was just written.
    fn appended(&self, header: &BatchHeader) -> AppendInfo {
        let is_log_append_time = header.timestamp_type() == TimestampType::LogAppendTime;
        AppendInfo {
            first_offset: header.base_offset,
            last_offset: header.last_offset(),
            max_timestamp: header.max_timestamp,
            log_append_time_ms: if is_log_append_time { header.max_timestamp } else { -1 },
            log_start_offset: self.log_start,
            bytes: header.size(),
            is_duplicate: false,
        }
    }

    /// Appends batches that already carry offsets and epochs, for a follower or the Raft log.
    ///
    /// Takes the leading complete batches of `records` whose epoch is at most `leader_epoch`
    /// (KAFKA-18723). The first offset must not be below the log end offset. If no batch qualifies,
    /// the result has `bytes == 0`.
    pub fn append_as_follower(
        &mut self,
        records: &Bytes,
        leader_epoch: LeaderEpoch,
        now_ms: i64,
    ) -> Result<AppendInfo, AppendError> {
        self.check_usable()?;
        self.check_undamaged()?;
        let mut to_write = SmallVec::<Batch<'_>, 1>::new();
        let mut position = 0;
        let mut next = self.log_end;
        let mut latest = self.latest_epoch();
        while let Some(rest) = records.get(position..).filter(|rest| !rest.is_empty()) {
            let corrupt =
                |reason: String| AppendError::Corrupt { partition: self.partition.clone(), reason };
            let header = match BatchHeader::parse_stored(rest) {
                Ok(header) if header.size() <= rest.len() => header,
                // The last batch of a Fetch response may be truncated.
                Ok(_) | Err(BatchError::Incomplete { .. }) => break,
                Err(error) => return Err(corrupt(error.to_string())),
            };
            if header.partition_leader_epoch > leader_epoch {
                break;
            }
            let epoch = header.partition_leader_epoch;
            if epoch >= LeaderEpoch::new(0) && epoch < latest {
                return Err(corrupt(format!("epoch {epoch} after {latest}")));
            }
            latest = latest.max(epoch);
            let (batch, _) = rest.split_at(header.size());
            let computed = keld_record::stored_crc(batch);
            if computed != header.crc {
                let error = BatchError::Crc { stored: header.crc, computed };
                return Err(corrupt(error.to_string()));
            }
            let is_last = header.last_offset().next() == header.last_offset();
            if header.base_offset < next || header.last_offset_delta < 0 || is_last {
                return Err(AppendError::UnexpectedOffset {
                    partition: self.partition.clone(),
                    first: header.base_offset,
                    next,
                });
            }
            to_write.push(Batch { header, head: None, rest: batch });
            next = header.next_offset();
            position += header.size();
        }
        self.append_batches(&to_write, ProducerChecks::Replay, now_ms)
    }

    /// Detects a producer's retry: if a batch has the same sequence range as a recently appended
    /// one, returns the result of that earlier append.
    fn find_duplicate(&self, batches: &[Validated]) -> Option<AppendInfo> {
        if InjectedBug::RetryNotRecognized.is_injected() {
            return None;
        }
        batches.iter().filter(|batch| batch.header.has_producer_id()).find_map(|batch| {
            let entry = self.producers.get(batch.header.producer_id)?;
            Some(self.duplicate(entry.duplicate_of(&batch.header)?))
        })
    }

    /// Whether the batch only shares its sequence numbers with `duplicate`. The sequence check then
    /// rejects it.
    fn is_false_duplicate(
        &mut self,
        batches: &[Validated],
        duplicate: &AppendInfo,
        leader_epoch: LeaderEpoch,
    ) -> Result<bool, LogError> {
        match batches {
            [batch] => self.differs_from_stored(batch, duplicate, leader_epoch),
            _ => Ok(false),
        }
    }

    /// Returns the result of the earlier append if a single batch was rejected as out of order but
    /// is already in the log. Otherwise returns the rejection, `error`.
    #[cold]
    fn duplicate_or(
        &mut self,
        error: AppendError,
        batches: &[Validated],
    ) -> Result<AppendInfo, AppendError> {
        if let (AppendError::OutOfOrderSequence { .. }, [batch]) = (&error, batches)
            && !InjectedBug::RetryNotRecognized.is_injected()
            && let Some(original) = self.find_late_retry(batch)?
        {
            return Ok(self.duplicate(&original));
        }
        Err(error)
    }

    /// Builds the `AppendInfo` for a retry of the stored batch `original`.
    fn duplicate(&self, original: &BatchMetadata) -> AppendInfo {
        AppendInfo {
            first_offset: original.first_offset(),
            last_offset: original.last_offset,
            max_timestamp: -1,
            log_append_time_ms: original.timestamp,
            log_start_offset: self.log_start,
            bytes: 0,
            is_duplicate: true,
        }
    }

    fn append_batches(
        &mut self,
        batches: &[Batch<'_>],
        rules: ProducerChecks,
        now_ms: i64,
    ) -> Result<AppendInfo, AppendError> {
        let (Some(first), Some(last)) = (batches.first(), batches.last()) else {
            return Ok(self.nothing_appended());
        };
        let (first_offset, last_offset) = (first.header.base_offset, last.header.last_offset());
        let bytes: usize = batches.iter().map(|batch| batch.header.size()).sum();
        if bytes as u64 > self.config.segment_bytes {
            return Err(AppendError::LargerThanSegment {
                partition: self.partition.clone(),
                size: bytes,
                segment_bytes: self.config.segment_bytes,
            });
        }
        let (changes, completed) = self.check_producers(batches, rules)?;
        self.shared.space.expire(now_ms);
        self.shared.take_space(self.config.free_bytes_min, bytes as u64)?;
        let max_timestamp =
            batches.iter().map(|batch| batch.header.max_timestamp).max().unwrap_or(-1);
        let growth = PendingAppend { bytes: bytes as u64, last_offset, max_timestamp, now_ms };
        let has_aborted = completed.iter().any(|txn| txn.is_aborted);
        let written = self.write_batches(batches, &growth, first_offset, has_aborted);
        if let Err(error) = written {
            self.txn_index = None;
            self.forget_unwritten_epochs();
            if self.forget_lost(&error)? {
                self.check_undamaged()?;
            }
            return Err(self.note_error(error).into());
        }
        for change in &changes {
            self.producers.update(change);
        }
        let base = self.active_base();
        for completed in &completed {
            let result = self.complete_txn(base, completed);
            self.note(result)?;
        }
        if has_aborted {
            self.txn_index = None;
        }
        self.unsynced.since_ms.get_or_insert(now_ms);
        if self.log_end - self.durable >= self.config.flush_messages {
            self.flush(now_ms)?;
        }
        Ok(AppendInfo {
            first_offset,
            last_offset,
            max_timestamp,
            log_append_time_ms: -1,
            log_start_offset: self.log_start,
            bytes,
            is_duplicate: false,
        })
    }

    fn nothing_appended(&self) -> AppendInfo {
        AppendInfo {
            first_offset: self.log_end,
            last_offset: self.log_end + -1,
            max_timestamp: -1,
            log_append_time_ms: -1,
            log_start_offset: self.log_start,
            bytes: 0,
            is_duplicate: false,
        }
    }

    /// Validates the batches against the producer state and returns the changes, before any write.
    fn check_producers(
        &self,
        batches: &[Batch<'_>],
        rules: ProducerChecks,
    ) -> Result<(ProducerChanges, SmallVec<CompletedTxn, 1>), AppendError> {
        let mut changes = ProducerChanges::new();
        let mut completed = SmallVec::new();
        for batch in batches.iter().filter(|batch| batch.header.has_producer_id()) {
            let header = &batch.header;
            let id = header.producer_id;
            let known = changes.iter().position(|change| change.producer_id() == id);
            let index = known.unwrap_or_else(|| {
                changes.push(ProducerAppend::new(id, self.producers.get(id), rules));
                changes.len() - 1
            });
            let Some(change) = changes.get_mut(index) else { continue };
            if !header.is_control() {
                change.data(&self.partition, header)?;
                continue;
            }
            if let Some(marker) = batch.marker() {
                let epoch = header.producer_epoch;
                completed.extend(change.marker(
                    &self.partition,
                    epoch,
                    marker,
                    header.base_offset,
                )?);
            }
        }
        Ok((changes, completed))
    }

    /// Writes batches to the log: updates the leader epoch cache, rolls the segment if needed,
    /// writes the bytes, then updates the indexes and the log end offset.
    fn write_batches(
        &mut self,
        batches: &[Batch<'_>],
        growth: &PendingAppend,
        first_offset: Offset,
        has_aborted: bool,
    ) -> Result<(), LogError> {
        self.write_partition_metadata()?;
        if let Some(first) = batches.first() {
            self.remove_stale_epochs(first.header.partition_leader_epoch)?;
        }
        for batch in batches {
            self.assign_epoch(batch.header.partition_leader_epoch, batch.header.base_offset)?;
        }
        self.write_new_epochs()?;
        self.origin.is_unchanged = false;
        self.is_idle = false;
        self.maybe_roll(first_offset, growth)?;
        let base = self.active_base();
        let file = self.active_log()?;
        if has_aborted {
            // Open the index first: writing the marker cannot be undone. The list must not see it empty.
            self.load_txn_index_list();
            let path = SegmentFile::TxnIndex.path(&self.dir, base);
            self.txn_index = Some(self.shared.open(&path, OpenMode::Create)?);
        }
        let position = self.segment_size(base);
        self.preallocate(file.as_ref(), base, position, growth.bytes);
        // Set only now, so that reopening the file above does not count as having missed a write
        // error.
        self.unsynced.has_writes = true;
        let mut slices = SmallVec::<IoSlice<'_>, 2>::with_capacity(batches.len() * 2);
        for batch in batches {
            if let Some(head) = &batch.head {
                slices.push(IoSlice::new(head));
            }
            slices.push(IoSlice::new(batch.rest));
        }
        if let Err(error) = file.write_all_at(&mut slices, position) {
            let path = SegmentFile::Log.path(&self.dir, base);
            let failure = self.shared.failure("write", &path, error);
            if !failure.is_fatal() {
                self.shared.space.note_full(&self.shared.path, growth.bytes);
                // Remove any partial write beyond the log's end.
                file.truncate(position)
                    .map_err(|error| self.shared.failure("truncate", &path, error))?;
            }
            return Err(failure);
        }
        self.unsynced.keep(position, growth.bytes, batches.iter().flat_map(Batch::parts));
        if self.config.free_bytes_min == 0 {
            self.shared.space.note_written(&self.shared.path, growth.bytes);
        }
        if let Some(active) = self.segments.get_mut(&base) {
            for batch in batches {
                active.push(&batch.header, &self.config);
            }
        }
        self.log_end = growth.last_offset.next();
        Ok(())
    }

    /// Completes a transaction, adding it to the transaction index if it was aborted.
    pub(super) fn complete_txn(
        &mut self,
        base: Offset,
        completed: &CompletedTxn,
    ) -> Result<(), LogError> {
        if completed.is_aborted {
            let entry = AbortedTxn {
                producer_id: completed.producer_id,
                first_offset: completed.first_offset,
                last_offset: completed.last_offset,
                last_stable_offset: self.producers.last_stable_offset(completed),
            };
            match self.write_txn_entry(base, &entry) {
                // The marker is written already. Reads use it until the index has been rebuilt.
                Err(LogError::NoSpace { .. }) => {
                    self.lacks_txn_entry = true;
                    self.set_txn_index(base, TxnIndexState::Lost);
                }
                written => written?,
            }
        }
        self.producers.complete(completed);
        Ok(())
    }

    fn write_txn_entry(&mut self, base: Offset, entry: &AbortedTxn) -> Result<(), LogError> {
        // Later, the list would take the new entry for one of another release.
        self.load_txn_index_list();
        let path = SegmentFile::TxnIndex.path(&self.dir, base);
        let file = match &self.txn_index {
            Some(file) => Arc::clone(file),
            None => self.shared.open(&path, OpenMode::Create)?,
        };
        self.names.inside.made += 1;
        if let Some(segment) = self.segments.get_mut(&base) {
            segment.has_no_txn_index = false;
        }

        let length = file.len().map_err(|error| self.shared.failure("stat", &path, error))?;
        // Overwrite a trailing partial entry.
        let position = length / ENTRY_BYTES * ENTRY_BYTES;
        let entry = entry.encode();
        file.write_all_at(&mut [IoSlice::new(&entry)], position)
            .map_err(|error| self.shared.failure("write", &path, error))?;
        self.note_txn_entry(base, position, &entry);
        Ok(())
    }
}

impl Batch<'_> {
    /// The batch's bytes as they are stored.
    fn parts(&self) -> [&[u8]; 2] {
        [self.head.as_ref().map_or(&[], |head| head), self.rest]
    }

    /// Parses the transaction marker of a control batch.
    fn marker(&self) -> Option<crate::producers::Marker> {
        marker_of(&Bytes::from(self.parts().concat())).ok().flatten()
    }
}
