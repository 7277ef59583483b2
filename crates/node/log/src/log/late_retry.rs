//! Detects the retry of a batch that is older than its producer's last five, by searching the log.
//!
//! The Java producer limits in-flight requests per connection, not per partition. While a batch
//! awaits the old leader's response, the new leader can append any number of later ones. If the
//! retry is then rejected as out of order, the producer repeats it until `delivery.timeout.ms` and
//! reports records as failed that are in the log (KAFKA-9199).
//!
//! A retry is acknowledged only if its batch is found. A low sequence number alone proves nothing,
//! because a producer's first batch in a partition may have any sequence number. Equal sequence
//! numbers prove nothing either: a promoted mirror has the batches of another cluster's producers,
//! whose IDs can equal local ones. The records are therefore compared.

use super::PartitionLog;
use super::append::AppendInfo;
use crate::error::LogError;
use crate::producers::BatchMetadata;
use crate::segment_scan::LOOKUP_WINDOW;
use keld_record::{BatchHeader, RecordBatch, TimestampType, Validated, decrement_sequence};
use keld_types::{LeaderEpoch, Offset, ProducerId};
use std::cell::Cell;
use std::cmp::Ordering;
use std::ops::Range;

/// The most batch headers that one search visits. The search holds the partition's lock, and each
/// header costs at most one read of `LOOKUP_WINDOW` bytes from the page cache.
const HEADERS_MAX: u32 = 4096;
/// Sequence numbers wrap around, so one that is further behind than this counts as ahead.
const SEQUENCES_BEHIND_MAX: i32 = i32::MAX / 2;

impl PartitionLog {
    /// Returns the stored batch that `retry` repeats, if it precedes its producer's recent batches.
    /// Never waits for the disk: a page cache miss ends the search, as does any non-fatal error.
    #[cold]
    pub(super) fn find_late_retry(
        &mut self,
        retry: &Validated,
    ) -> Result<Option<BatchMetadata>, LogError> {
        let stored = self.search_now(|log| match log.search_sequence(&retry.header)? {
            Some(header) => log.batch_at(header.base_offset),
            None => Ok(None),
        })?;
        let original = stored.filter(|stored| repeats(retry, stored));
        Ok(original.map(|original| BatchMetadata::of(original.header())))
    }

    /// Whether `retry` is another batch than `original`, which is one of its producer's last five
    /// and has its sequence numbers.
    ///
    /// A batch that another cluster may have written counts as repeated only with evidence: the same
    /// records and timestamps, or the same timestamp if it cannot be read.
    ///
    /// A batch of this cluster that is deleted, compacted or not in the page cache counts as repeated,
    /// as in Kafka. So does one that differs only in its timestamps, because a client may rebuild a
    /// batch to send it again.
    #[cold]
    pub(super) fn differs_from_stored(
        &mut self,
        retry: &Validated,
        original: &AppendInfo,
        leader_epoch: LeaderEpoch,
    ) -> Result<bool, LogError> {
        let written_in = self.epoch_for_offset(original.first_offset);
        if written_in == Some(leader_epoch) {
            return Ok(false);
        }
        let cluster =
            |epoch: LeaderEpoch| epoch.get() / self.config.append.sequence_scope.epochs_per_cluster;
        let may_be_foreign = written_in.map_or(0, cluster) != cluster(leader_epoch);

        let stored = match written_in {
            Some(_) => self.search_now(|log| log.batch_at(original.first_offset))?,
            None => None,
        };
        Ok(match stored.filter(|it| it.header().record_count == retry.header.record_count) {
            Some(stored) if may_be_foreign => !repeats(retry, &stored),
            Some(stored) => !has_same_records(retry, &stored),
            None => may_be_foreign && original.log_append_time_ms != retry.header.max_timestamp,
        })
    }

    /// Reads the intact batch whose base offset is `offset`, if the log has one.
    fn batch_at(&mut self, offset: Offset) -> Result<Option<RecordBatch>, LogError> {
        let Some((&base, _)) = self.segments.range(..=offset).next_back() else { return Ok(None) };
        let found = self.translate(base, offset)?;
        let Some((position, header)) = found.filter(|(_, it)| it.base_offset == offset) else {
            return Ok(None);
        };
        let batch = self.read_batch(base, position, &header)?;
        Ok(Some(batch).filter(|batch| batch.verify_crc().is_ok()))
    }

    /// Runs `search` without waiting for the disk. Only a fatal error is returned.
    fn search_now(
        &mut self,
        search: impl FnOnce(&mut Self) -> Result<Option<RecordBatch>, LogError>,
    ) -> Result<Option<RecordBatch>, LogError> {
        match self.nonblocking(search) {
            Ok(found) => Ok(found),
            Err(error) if error.is_fatal() => Err(self.note_error(error)),
            Err(error) => {
                tracing::debug!(partition = %self.partition, %error, "cannot search for a retry");
                Ok(None)
            }
        }
    }

    /// Finds the batch with the producer, epoch and first sequence number of `retry`. A producer's
    /// batches are in sequence order, so this is an exponential search backwards, then a bisection.
    fn search_sequence(&mut self, retry: &BatchHeader) -> Result<Option<BatchHeader>, LogError> {
        let entry = self.producers.get(retry.producer_id);
        let entry = entry.filter(|entry| entry.producer_epoch == retry.producer_epoch);
        let Some(oldest) = entry.and_then(|entry| entry.window.as_slice().first().copied()) else {
            return Ok(None);
        };
        let behind = |header: &BatchHeader| {
            decrement_sequence(oldest.first_sequence(), header.base_sequence)
        };
        let wanted = behind(retry);
        if !(1..=SEQUENCES_BEHIND_MAX).contains(&wanted) {
            return Ok(None);
        }
        // The batch's base offset is in `low..high`. Each sequence number takes one offset, so the
        // first probe finds the batch unless other producers wrote in between.
        let mut low = self.local_start;
        let mut high = oldest.first_offset() + (1 - i64::from(wanted));
        let mut step = 1_i64;
        let headers_left = Cell::new(HEADERS_MAX);
        while low < high && headers_left.get() > 0 {
            let probe = high + -step.min((high - low + 1) / 2);
            step = step.saturating_mul(2);
            let found = self.first_batch_of(retry.producer_id, probe..high, &headers_left)?;
            let Some(stored) = found else {
                high = probe;
                continue;
            };
            let order = match stored.producer_epoch == retry.producer_epoch {
                true => wanted.cmp(&behind(&stored)),
                false => Ordering::Less,
            };
            match order {
                Ordering::Less => low = stored.next_offset(),
                Ordering::Equal => return Ok(Some(stored)),
                Ordering::Greater => high = probe,
            }
        }
        Ok(None)
    }

    /// Returns the first data batch of `producer` whose base offset is in `offsets`. Counts the
    /// visited headers off `headers_left`, and gives up at zero.
    fn first_batch_of(
        &mut self,
        producer: ProducerId,
        offsets: Range<Offset>,
        headers_left: &Cell<u32>,
    ) -> Result<Option<BatchHeader>, LogError> {
        let is_wanted = |header: &BatchHeader| {
            header.producer_id == producer
                && !header.is_control()
                && offsets.contains(&header.base_offset)
        };
        let ends_scan = |header: &BatchHeader| {
            headers_left.set(headers_left.get().saturating_sub(1));
            is_wanted(header) || header.base_offset >= offsets.end || headers_left.get() == 0
        };
        let mut window = [0; LOOKUP_WINDOW];
        let first = self.segments.range(..=offsets.start).next_back();
        let mut from = first.map_or(offsets.start, |(base, _)| *base);
        while let Some(base) = self.segments.range(from..offsets.end).next().map(|(base, _)| *base)
        {
            let start =
                if base < offsets.start { self.floor_position(base, offsets.start)? } else { 0 };
            if let Some((_, header)) = self.find_batch(base, start, &mut window, ends_scan)? {
                return Ok(Some(header).filter(is_wanted));
            }
            from = base.next();
        }
        Ok(None)
    }
}

/// Whether `retry` repeats `stored`, which has the same producer, epoch and first sequence number.
fn repeats(retry: &Validated, stored: &RecordBatch) -> bool {
    let (new, old) = (&retry.header, stored.header());
    let is_restamped =
        [new, old].iter().any(|header| header.timestamp_type() == TimestampType::LogAppendTime);
    // With `LogAppendTime`, the base timestamp stays the producer's unless the batch is re-encoded.
    let lost_base = |header: &BatchHeader| {
        header.base_timestamp == header.max_timestamp || header.delete_horizon_ms().is_some()
    };
    let has_same_time = match is_restamped {
        true => new.base_timestamp == old.base_timestamp || retry.rewritten || lost_base(old),
        false => new.max_timestamp == old.max_timestamp,
    };
    has_same_time && new.last_sequence() == old.last_sequence() && has_same_records(retry, stored)
}

/// Whether two batches have the same keys, values and headers. Payloads that differ are decoded,
/// because a leader may have recompressed or restamped them.
fn has_same_records(retry: &Validated, stored: &RecordBatch) -> bool {
    if retry.payload == stored.payload() {
        return true;
    }

    let Ok(retry) = RecordBatch::parse(&retry.to_bytes()) else { return false };
    let (Ok(new_records), Ok(old_records)) = (retry.records(), stored.records()) else {
        return false;
    };
    retry.header().record_count == stored.header().record_count
        && new_records.zip(old_records).all(|pair| {
            let (Ok(new), Ok(old)) = pair else { return false };
            (new.key, new.value, new.headers) == (old.key, old.value, old.headers)
        })
}
