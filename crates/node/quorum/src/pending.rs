//! Batches on their way into the image: appended and not committed, or fetched and not appended.

use crate::error::QuorumError;
use crate::voters::{KnownVoters, note_control};
use bytes::Bytes;
use keld_metadata::{BatchContent, Provenance, VersionedRecord, read_batch};
use keld_raft::BatchSummary;

/// A batch that is appended and not committed yet.
#[derive(Clone, Debug)]
pub(crate) struct Pending {
    pub(crate) records: Vec<VersionedRecord>,
    pub(crate) last: Provenance,
}

/// The batches of a fetch response, read but not taken yet; or a piece of a snapshot.
#[derive(Debug, Default)]
pub(crate) struct Incoming {
    pub(crate) batches: Vec<IncomingBatch>,
    pub(crate) piece: Bytes,
}

#[derive(Debug)]
pub(crate) struct IncomingBatch {
    pub(crate) summary: BatchSummary,
    pub(crate) bytes: Bytes,
    pub(crate) pending: Pending,
    /// What the batch says of the voters, if it does.
    pub(crate) voters: Option<KnownVoters>,
}

/// Reads a batch, and notes in `known` what it says of the voters.
pub(crate) fn read_incoming(
    batch: &keld_record::RecordBatch,
    known: &mut KnownVoters,
) -> Result<IncomingBatch, QuorumError> {
    let header = *batch.header();
    let last = Provenance {
        offset: header.last_offset(),
        epoch: header.partition_leader_epoch,
        timestamp_ms: header.max_timestamp,
    };
    let before = known.clone();
    let records = match read_batch(batch)? {
        BatchContent::Data(records) => records,
        BatchContent::Control(records) => {
            for record in &records {
                note_control(record, known, header.base_offset)?;
            }
            Vec::new()
        }
    };
    Ok(IncomingBatch {
        summary: BatchSummary {
            base_offset: header.base_offset,
            last_offset: header.last_offset(),
            epoch: header.partition_leader_epoch,
        },
        bytes: batch.bytes().clone(),
        pending: Pending { records, last },
        voters: (*known != before).then(|| known.clone()),
    })
}
