//! Compares a follower's last committed batch with that of each new leader.
//!
//! Raft takes two logs with the same epoch at the same offset for equal. Voters that start on empty
//! volumes count epochs from zero again, so their log can pass that test with other records. The
//! first fetch from a leader is therefore a probe, which asks for a batch that both must have.
//! If the leader has replaced that batch with a snapshot, their random IDs are compared instead.

use crate::pending_batches::PendingBatch;
use bytes::Bytes;
use keld_log::{PartitionLog, ReadBounds};
use keld_metadata::{ClusterImage, MetadataRecord, VersionedRecord};
use keld_raft::{Fetch, FetchOutcome, FetchReply, RaftCode, RequestId};
use keld_record::{BatchHeader, batches};
use keld_types::{LeaderEpoch, Offset, Uuid};
use std::collections::BTreeSet;

#[derive(Debug, Default)]
pub(crate) struct HistoryCheck {
    /// The epoch whose leader needs no further probe.
    checked: Option<LeaderEpoch>,
    /// The probe in flight, with the header of the local batch.
    probe: Option<(RequestId, BatchHeader)>,
}

/// The meaning of a Fetch response.
pub(crate) enum Verdict {
    NoProbe,
    /// The leader has the batch, or cannot show it.
    NoDifference,
    DiffersAt(Offset),
}

impl HistoryCheck {
    /// Turns `fetch` into a probe if its epoch needs one. All records below `committed` are committed.
    pub(crate) fn prepare(
        &mut self,
        request_id: RequestId,
        fetch: &mut Fetch,
        log: &mut PartitionLog,
        committed: Offset,
    ) {
        if self.checked == Some(fetch.epoch) {
            return;
        }
        let Some(header) = batch_before(log, committed) else {
            self.checked = Some(fetch.epoch);
            return;
        };

        fetch.offset = header.base_offset;
        fetch.last_epoch = header.partition_leader_epoch;
        self.probe = Some((request_id, header));
    }

    pub(crate) fn evaluate(
        &mut self,
        request_id: RequestId,
        reply: &FetchReply,
        records: &Bytes,
    ) -> Verdict {
        let Some((_, own)) = self.probe.take_if(|(id, _)| *id == request_id) else {
            return Verdict::NoProbe;
        };
        if reply.answer.code != RaftCode::None {
            return Verdict::NoDifference;
        }

        self.checked = Some(reply.answer.epoch);
        let differs = match reply.outcome {
            FetchOutcome::Diverging(_) => true,
            FetchOutcome::Snapshot(_) => false,
            FetchOutcome::Records(_) => {
                intact_header(records.clone()).is_some_and(|it| it.crc != own.crc)
            }
        };
        if differs { Verdict::DiffersAt(own.base_offset) } else { Verdict::NoDifference }
    }
}

/// The random IDs in a cluster's metadata, which no other history can have.
///
/// Brokers do not count, because one that keeps running registers with both quorums.
#[derive(Debug, Default)]
pub(crate) struct HistoryIds {
    topics: BTreeSet<Uuid>,
    /// A registration outlasts its process, so a returning voter finds its own even if every topic
    /// has been replaced.
    controllers: BTreeSet<Uuid>,
}

impl HistoryIds {
    /// The IDs in `image` and in the batches that follow it.
    pub(crate) fn of<'a>(
        image: &ClusterImage,
        batches: impl Iterator<Item = &'a PendingBatch>,
    ) -> Self {
        let mut ids = Self {
            topics: image.topics.keys().map(|id| id.uuid()).collect(),
            controllers: image.controllers.values().map(|it| it.incarnation_id).collect(),
        };
        for batch in batches {
            ids.add(&batch.records);
        }
        ids
    }

    /// Whether `snapshot` has none of these IDs, although topics would be lost with them.
    pub(crate) fn is_unrelated_to(&self, snapshot: &[VersionedRecord]) -> bool {
        let mut other = Self::default();
        other.add(snapshot);
        !self.topics.is_empty()
            && self.topics.is_disjoint(&other.topics)
            && self.controllers.is_disjoint(&other.controllers)
    }

    fn add(&mut self, records: &[VersionedRecord]) {
        for versioned in records {
            if let MetadataRecord::Topic(topic) = &versioned.record {
                self.topics.insert(topic.topic_id);
            } else if let MetadataRecord::RegisterController(controller) = &versioned.record {
                self.controllers.insert(controller.incarnation_id);
            }
        }
    }
}

/// The header of the batch that ends at `end`, if the log has it intact. A fetch at offset 0 stands
/// for an empty log, so the first batch cannot be a probe.
fn batch_before(log: &mut PartitionLog, end: Offset) -> Option<BatchHeader> {
    let bounds =
        ReadBounds { offset_max: end, bytes_max: 1, min_one_batch: true, with_aborted: false };
    let bytes = log.read(end + -1, &bounds).ok()?.read_all().ok()?;
    intact_header(bytes).filter(|header| header.base_offset > Offset::ZERO)
}

/// Corruption on either side is no evidence of another history.
fn intact_header(bytes: Bytes) -> Option<BatchHeader> {
    let batch = batches(bytes).next()?.ok()?;
    batch.verify_crc().is_ok().then(|| *batch.header())
}
