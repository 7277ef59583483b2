//! Rebuilds producer state by replaying stored record batches on top of a producer snapshot.

use super::{CompletedTxn, Marker, ProducerAppend, ProducerChecks, Producers};
use crate::error::InvalidIndex;
use bytes::Bytes;
use keld_record::{BatchError, BatchHeader, ControlRecord, EndTxnMarker, RecordBatch};
use keld_types::TopicPartition;

/// Size in bytes of the largest control batch that is read to parse its transaction marker.
pub(crate) const MARKER_BYTES_MAX: usize = 4096;

/// Builds a producer snapshot from an earlier snapshot and the batches after it.
#[derive(Debug)]
pub struct ProducerReplay {
    partition: TopicPartition,
    producers: Producers,
}

impl ProducerReplay {
    /// Creates a replay of producer state that starts with no known producers.
    pub fn empty(partition: TopicPartition) -> Self {
        Self { partition, producers: Producers::default() }
    }

    /// Creates a replay of producer state that starts from `snapshot`, the content of a `.snapshot`
    /// file. Empty content means no producers.
    pub fn new(partition: TopicPartition, snapshot: &[u8]) -> Result<Self, InvalidIndex> {
        Ok(Self { partition, producers: decode_producers(snapshot)? })
    }

    /// Applies the next record batch to the producer state. `bytes` is the whole batch, and is read
    /// only for a control batch.
    pub fn apply(&mut self, header: &BatchHeader, bytes: &Bytes) {
        if !header.has_producer_id() {
            return;
        }
        let marker = header.is_control().then(|| marker_of(bytes).ok().flatten()).flatten();
        if let Some(completed) = self.producers.replay(&self.partition, header, marker) {
            self.producers.complete(&completed);
            self.producers.forget_completed_below(header.next_offset());
        }
    }

    /// Encodes the producer state after the last applied batch as the content of a `.snapshot`
    /// file.
    pub fn snapshot(&self) -> Bytes {
        super::encode(self.producers.entries().iter()).into()
    }
}

/// Decodes a producer snapshot without expiring any producer. Empty content means no producers.
pub(crate) fn decode_producers(snapshot: &[u8]) -> Result<Producers, InvalidIndex> {
    if snapshot.is_empty() {
        return Ok(Producers::default());
    }
    let entries = super::decode(snapshot)
        .map_err(|reason| InvalidIndex { index: "producer snapshot", reason })?;
    Ok(Producers::from_entries(entries, i64::MIN, i64::MAX))
}

impl Producers {
    /// Updates the producer state for a batch that is replayed from the log. `marker` is the
    /// batch's transaction marker, if it is a control batch. Returns the transaction that the batch
    /// ends, if any, which the caller must pass to [`complete`](Self::complete).
    pub(crate) fn replay(
        &mut self,
        partition: &TopicPartition,
        header: &BatchHeader,
        marker: Option<Marker>,
    ) -> Option<CompletedTxn> {
        let id = header.producer_id;
        let mut append = ProducerAppend::new(id, self.get(id), ProducerChecks::Replay);
        let replayed = if header.is_control() {
            // A control batch has no marker once its transaction is compacted away.
            append.marker(partition, header.producer_epoch, marker?, header.base_offset)
        } else {
            append.data(partition, header).map(|()| None)
        };
        self.update(&append);
        // Replay rejects nothing, because the leader already validated the batch.
        replayed.ok().flatten()
    }
}

/// Parses the transaction marker in an encoded control batch. Returns `None` if the batch holds
/// something else.
pub(crate) fn marker_of(bytes: &Bytes) -> Result<Option<Marker>, BatchError> {
    let batch = RecordBatch::parse(bytes)?;
    let Ok(mut records) = batch.records() else { return Ok(None) };
    let Some(Ok(record)) = records.next() else { return Ok(None) };
    let Ok(control) = ControlRecord::from_record(&record) else { return Ok(None) };
    let Ok(Some(end)) = EndTxnMarker::from_control_record(&control) else { return Ok(None) };
    Ok(Some(Marker {
        is_abort: !end.committed,
        coordinator_epoch: end.coordinator_epoch,
        timestamp: record.timestamp,
    }))
}
