//! Decodes one partition's fetched bytes into records.
//!
//! Control batches are skipped. With `read_committed`, so are a producer's transactional batches
//! from the first offset of an aborted transaction up to its abort marker.

use super::ConsumerRecord;
use crate::error::ClientError;
use bytes::Bytes;
use keld_record::{
    Batches, ControlRecord, EndTxnMarker, RecordBatch, RecordIterator, stored_batches,
};
use keld_types::{IsolationLevel, LeaderEpoch, Offset, ProducerId, TopicPartition};
use std::collections::{BTreeSet, VecDeque};

/// An aborted transaction listed in a Fetch response.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct AbortedRange {
    /// The offset of the aborted transaction's first record. This must be the struct's first field,
    /// so that the derived `Ord` sorts by it.
    pub(crate) first_offset: Offset,
    pub(crate) producer_id: ProducerId,
}

/// One partition's fetched batches, decoded lazily into records.
#[derive(Debug)]
pub(crate) struct Buffer {
    partition: TopicPartition,
    isolation: IsolationLevel,
    batches: Batches,
    current: Option<(RecordBatch, RecordIterator)>,
    aborted: VecDeque<AbortedRange>,
    aborting: BTreeSet<ProducerId>,
    /// The offset of the next record to return. Earlier records are skipped, because the first
    /// fetched batch can start before the fetch offset.
    position: Offset,
    /// The offset after the last complete batch, where the next fetch starts.
    end: Offset,
    /// The leader epoch of the last complete batch.
    end_epoch: Option<LeaderEpoch>,
    /// The first error from decoding the fetched record batches. The buffer returns no records
    /// after that point.
    failed: Option<ClientError>,
}

impl Buffer {
    /// Creates a buffer over the record batches that a fetch from offset `position` returned.
    pub(crate) fn new(
        partition: TopicPartition,
        position: Offset,
        records: Bytes,
        isolation: IsolationLevel,
        mut aborted: Vec<AbortedRange>,
    ) -> Self {
        aborted.sort_unstable();
        let whole = stored_batches(records.clone()).map_while(Result::ok).last();
        let end_epoch = whole.as_ref().map(|batch| batch.header().partition_leader_epoch);
        let end = whole.map_or(position, |batch| batch.header().next_offset().max(position));
        Self {
            partition,
            isolation,
            batches: stored_batches(records),
            current: None,
            aborted: aborted.into(),
            aborting: BTreeSet::new(),
            position,
            end,
            end_epoch,
            failed: None,
        }
    }

    /// The offset after the last returned or skipped record.
    pub(crate) fn position(&self) -> Offset {
        self.position
    }

    /// Returns the offset that the consumer's position will have once all buffered records are
    /// consumed.
    pub(crate) fn end(&self) -> Offset {
        self.end
    }

    pub(super) fn end_epoch(&self) -> Option<LeaderEpoch> {
        self.end_epoch
    }

    /// Returns the next record, or `None` at the end. After an error, every call returns that
    /// error.
    pub(crate) fn next(&mut self) -> Result<Option<ConsumerRecord>, ClientError> {
        if let Some(error) = &self.failed {
            return Err(error.clone());
        }
        let next = self.read_next();
        self.failed = next.as_ref().err().cloned();
        next
    }

    fn read_next(&mut self) -> Result<Option<ConsumerRecord>, ClientError> {
        loop {
            let Some((batch, records)) = &mut self.current else {
                if !self.next_batch()? {
                    return Ok(None);
                }
                continue;
            };
            let header = batch.header();
            match records.next() {
                Some(Ok(record)) => {
                    if record.offset < self.position {
                        continue;
                    }
                    self.position = record.offset.next();
                    return Ok(Some(ConsumerRecord {
                        partition: self.partition.clone(),
                        offset: record.offset,
                        leader_epoch: header.partition_leader_epoch,
                        timestamp: record.timestamp,
                        timestamp_type: header.timestamp_type(),
                        key: record.key,
                        value: record.value,
                        headers: record.headers,
                    }));
                }
                Some(Err(error)) => return Err(self.unreadable(error.to_string())),
                None => {
                    // Also skip offsets that compaction removed from the batch.
                    self.position = self.position.max(header.next_offset());
                    self.current = None;
                }
            }
        }
    }

    /// Advances to the next fetched batch whose records the application may see. Returns `false` if
    /// there is none.
    fn next_batch(&mut self) -> Result<bool, ClientError> {
        let Some(batch) = self.next_visible()? else { return Ok(false) };
        let records = batch.records().map_err(|error| self.unreadable(error.to_string()))?;
        self.current = Some((batch, records));
        Ok(true)
    }

    /// Returns the next fetched batch whose records the application may see, without decoding the
    /// records.
    pub(super) fn next_stored(&mut self) -> Result<Option<RecordBatch>, ClientError> {
        let batch = self.next_visible()?;
        if let Some(batch) = &batch {
            self.position = self.position.max(batch.header().next_offset());
        }
        Ok(batch)
    }

    fn next_visible(&mut self) -> Result<Option<RecordBatch>, ClientError> {
        while let Some(batch) = self.batches.next() {
            let batch = batch.map_err(|error| self.unreadable(error.to_string()))?;
            batch.verify_crc().map_err(|error| self.unreadable(error.to_string()))?;
            if self.is_visible(&batch)? {
                return Ok(Some(batch));
            }
            self.position = self.position.max(batch.header().next_offset());
        }
        Ok(None)
    }

    fn is_visible(&mut self, batch: &RecordBatch) -> Result<bool, ClientError> {
        let header = batch.header();
        if self.isolation == IsolationLevel::ReadCommitted {
            while let Some(aborted) =
                self.aborted.front().filter(|aborted| aborted.first_offset <= header.last_offset())
            {
                self.aborting.insert(aborted.producer_id);
                self.aborted.pop_front();
            }
            if header.is_control() && self.is_abort(batch)? {
                self.aborting.remove(&header.producer_id);
            }
            if header.is_transactional() && self.aborting.contains(&header.producer_id) {
                return Ok(false);
            }
        }
        Ok(!header.is_control())
    }

    fn is_abort(&self, batch: &RecordBatch) -> Result<bool, ClientError> {
        let mut records = batch.records().map_err(|error| self.unreadable(error.to_string()))?;
        let Some(record) = records.next() else { return Ok(false) };
        let record = record.map_err(|error| self.unreadable(error.to_string()))?;
        let marker = ControlRecord::from_record(&record)
            .and_then(|control| EndTxnMarker::from_control_record(&control))
            .map_err(|error| self.unreadable(error.to_string()))?;
        Ok(marker.is_some_and(|marker| !marker.committed))
    }

    fn unreadable(&self, reason: String) -> ClientError {
        ClientError::Records { partition: self.partition.clone(), offset: self.position, reason }
    }
}
