//! Checks the tiered storage invariants (T1 to T8 in `docs/design/tiered-storage.md`) after every
//! simulation step.
//!
//! The oracle reads the replicas' logs, the committed records of `__remote_log_metadata` and the
//! bucket. It shares only the record format and the object names with the code under test. No
//! election is unclean, so all replicas have one leader epoch history and an offset has one value.

use super::history::{PartitionHistory, Replica};
use super::readers::Response;
use crate::tests::simulation::clients::{History, Key};
use crate::tests::simulation::nodes::Slot;
use crate::tests::simulation::replication_invariants::mix;
use bytes::Bytes;
use keld_object_store::sim::{SimBucket, SimEvent};
use keld_tiering::{METADATA_TOPIC, MetadataRecord, ObjectKind, SegmentState, StoreClaim};
use keld_types::Uuid;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::ops::Range;

/// The key prefix of Keld's own objects in the bucket, such as the restore catalog, as opposed to
/// segment objects.
const OWN_PREFIX: &str = "keld/";

/// A tiered topic of the simulation.
#[derive(Clone, Copy, Debug)]
pub(super) struct TopicPlan {
    pub(super) name: &'static str,
    pub(super) partitions: i32,
    pub(super) retention_bytes: Option<usize>,
}

/// A remote segment, according to the committed metadata.
#[derive(Debug)]
struct Segment {
    key: Key,
    offsets: Range<i64>,
    /// The keys of the `.log`, `.indexes` and `.rsm-manifest` objects.
    objects: [String; 3],
    state: SegmentState,
}

pub(super) struct Oracle {
    topics: Vec<TopicPlan>,
    bucket: SimBucket,
    partitions: BTreeMap<Key, PartitionHistory>,
    metadata: PartitionHistory,
    segments: BTreeMap<Uuid, Segment>,
    /// The content of every object that was ever written.
    written: BTreeMap<String, Bytes>,
    /// Whether the simulation has deleted its main test topic.
    is_deleted: bool,
    /// Descriptions of the remote segment state changes that this checker has seen. The simulation
    /// drains this list.
    pub(super) events: Vec<String>,
    pub(super) trace: u64,
}

impl Oracle {
    pub(super) fn new(topics: Vec<TopicPlan>, bucket: SimBucket) -> Self {
        let keys = topics.iter().enumerate();
        let keys = keys.flat_map(|(at, topic)| (0..topic.partitions).map(move |it| (at, it)));
        Self {
            partitions: keys.map(|key| (key, PartitionHistory::default())).collect(),
            topics,
            bucket,
            metadata: PartitionHistory::default(),
            segments: BTreeMap::new(),
            written: BTreeMap::new(),
            is_deleted: false,
            events: Vec::new(),
            trace: 0,
        }
    }

    /// Returns each partition with the offset after its last committed record.
    pub(super) fn ends(&self) -> Vec<(Key, i64)> {
        self.partitions.iter().map(|(key, history)| (*key, history.end)).collect()
    }

    /// Records that the simulation has deleted its main test topic. From now on, that topic's
    /// segments are expected to disappear from the object store.
    pub(super) fn note_topic_deletion(&mut self) {
        self.is_deleted = true;
    }

    pub(super) fn check(
        &mut self,
        slots: &[Slot],
        responses: Vec<(Key, Response)>,
    ) -> Result<(), String> {
        let mut replicas = Vec::new();
        for (key, history) in &mut self.partitions {
            for replica in replicas_of(slots, self.topics[key.0].name, key.1) {
                history.learn(&replica).map_err(|wrong| format!("{key:?}: {wrong}"))?;
                self.trace = mix(self.trace, (replica.local_start + replica.log_end) as u64);
                replicas.push((*key, replica));
            }
        }
        let known = self.metadata.end;
        for replica in replicas_of(slots, METADATA_TOPIC, 0) {
            self.metadata.learn(&replica)?;
        }
        let events = self.bucket.take_events();
        for event in &events {
            let SimEvent::Written { key, bytes } = event else { continue };
            let before = self.written.insert(key.clone(), bytes.clone());
            if before.is_some_and(|before| before != *bytes) && !key.starts_with(OWN_PREFIX) {
                return Err(format!("T2: {key} was written twice with different bytes"));
            }
        }
        for (_, value) in self.metadata.values(known) {
            self.apply(MetadataRecord::decode(&value).map_err(|error| error.to_string())?)?;
        }
        events.iter().try_for_each(|event| self.check_event(event))?;
        for (key, replica) in replicas.iter().filter(|(key, _)| !self.is_gone(*key)) {
            self.check_replica(*key, replica).map_err(|wrong| format!("{wrong} in {key:?}"))?;
        }
        // The checks above have shown that no offset is missing.
        for slot in slots.iter().filter(|_| !self.is_deleted) {
            if let Some(gap) = slot.node().and_then(|node| node.remote.as_ref()?.coverage_gap()) {
                return Err(format!("T1: node {} raises a false alarm: {gap}", slot.id));
            }
        }
        for (key, response) in responses {
            self.check_response(key, response).map_err(|wrong| format!("{wrong} in {key:?}"))?;
        }
        Ok(())
    }

    fn is_gone(&self, key: Key) -> bool {
        self.is_deleted && key.0 == 0
    }

    /// The first offset at or above the log start offset that no fully uploaded remote segment
    /// contains.
    fn covered_end(&self, key: Key) -> i64 {
        let mut end = self.partitions[&key].log_start;
        let is_live = |it: &&Segment| it.key == key && it.state == SegmentState::CopyFinished;
        let live = || self.segments.values().filter(is_live);
        while let Some(next) = live().find(|segment| segment.offsets.contains(&end)) {
            end = next.offsets.end;
        }
        end
    }

    fn apply(&mut self, record: MetadataRecord) -> Result<(), String> {
        match record {
            MetadataRecord::Segment { partition, segment } => {
                let topic = self.topics.iter().position(|it| it.name == partition.topic.as_str());
                let key = (topic.ok_or("a segment of no topic")?, partition.id.partition.get());
                let offsets = segment.start_offset.get()..segment.end_offset.get() + 1;
                self.events.push(format!("{key:?} {offsets:?} {}: CopyStarted", segment.id));
                let (last_stable, covered) =
                    (self.partitions[&key].last_stable, self.covered_end(key));
                if offsets.end > last_stable {
                    return Err(format!("T2: {offsets:?} of {key:?} passes the LSO {last_stable}"));
                }
                if offsets.start > covered && !self.is_gone(key) {
                    return Err(format!("T4: {offsets:?} of {key:?} skips offset {covered}"));
                }
                let kinds = [ObjectKind::Log, ObjectKind::Indexes, ObjectKind::Manifest];
                let objects = kinds.map(|kind| segment.key(&partition, kind));
                // A former leader announces a swept attempt again if it has written to it since.
                let known = self.segments.get(&segment.id);
                if known.is_none_or(|known| known.state == SegmentState::DeleteFinished) {
                    let state = SegmentState::CopyStarted;
                    self.segments.insert(segment.id, Segment { key, offsets, objects, state });
                }
                Ok(())
            }
            MetadataRecord::Update { update, .. } => self.update(update.id, update.state),
            record if StoreClaim::of(&record).is_some() => Ok(()),
            MetadataRecord::PartitionDelete { .. } if self.is_deleted => Ok(()),
            record => Err(format!("T5: {record:?} for a topic that exists")),
        }
    }

    fn update(&mut self, id: Uuid, state: SegmentState) -> Result<(), String> {
        let segment = self.segments.get_mut(&id).ok_or(format!("T3: {id} was never started"))?;
        // A repeated or overtaken update has no effect.
        if state <= segment.state {
            return Ok(());
        }
        let before = std::mem::replace(&mut segment.state, state);
        let (key, offsets) = (segment.key, segment.offsets.clone());
        self.events.push(format!("{key:?} {offsets:?} {id}: {state:?}"));
        match (before, state) {
            (_, SegmentState::CopyFinished) => {
                let mut objects = segment.objects.iter();
                if let Some(missing) = objects.find(|object| !self.written.contains_key(*object)) {
                    return Err(format!("T3: {id} is finished, but the store lacks {missing}"));
                }
                let bytes = self.written[&segment.objects[0]].clone();
                let history = self.partitions.get_mut(&key).ok_or("no such partition")?;
                match history.merge(bytes, offsets.start) {
                    Ok(end) if end == offsets.end => Ok(()),
                    other => Err(format!("T6: the object of {offsets:?} of {key:?}: {other:?}")),
                }
            }
            (SegmentState::CopyFinished, _) => {
                let covered = self.covered_end(key);
                match covered >= offsets.end || self.is_gone(key) {
                    true => Ok(()),
                    false => Err(format!(
                        "T5: {offsets:?} of {key:?} is deleted, but the log has offset {covered}"
                    )),
                }
            }
            _ => Ok(()),
        }
    }

    fn check_event(&self, event: &SimEvent) -> Result<(), String> {
        let (SimEvent::Written { key, .. } | SimEvent::Deleted { key }) = event;
        if key.starts_with(OWN_PREFIX) {
            return Ok(());
        }
        let segment = self.segments.values().find(|segment| segment.objects.contains(key));
        match (event, segment.map(|segment| segment.state)) {
            (_, None) => Err(format!("T3: {key} was written before its start was committed")),
            (
                SimEvent::Deleted { .. },
                Some(SegmentState::CopyStarted | SegmentState::CopyFinished),
            ) => Err(format!("T5: {key} was deleted before its deletion was committed")),
            _ => Ok(()),
        }
    }

    fn check_replica(&self, key: Key, replica: &Replica) -> Result<(), String> {
        let Replica { node, log_start, local_start, log_end, .. } = *replica;
        if log_start > local_start || local_start > log_end {
            return Err(format!("T1: node {node} has {log_start}, {local_start}, {log_end}"));
        }
        let covered = self.covered_end(key);
        if covered < local_start {
            return Err(format!(
                "T3: offset {covered} is not remote, but node {node} starts at {local_start}"
            ));
        }
        if log_start == 0 {
            return Ok(());
        }
        // Retention estimates the overlap of segments, and counts records that are not committed.
        let kept = self.partitions[&key].batches.range(log_start..).map(|(_, it)| it.bytes.len());
        let kept: usize = kept.sum();
        match self.topics[key.0].retention_bytes {
            Some(limit) if kept >= limit * 2 / 3 => Ok(()),
            limit => Err(format!(
                "T5: node {node} starts at {log_start} and keeps {kept} bytes of {limit:?}"
            )),
        }
    }

    fn check_response(&mut self, key: Key, response: Response) -> Result<(), String> {
        let history = self.partitions.get_mut(&key).ok_or("no such partition")?;
        let log_start = history.log_start;
        match response {
            Response::Records { offset, bytes } => {
                history.merge(bytes, offset).map(drop).map_err(|wrong| format!("T6: {wrong}"))
            }
            Response::OutOfRange { offset } if offset >= log_start => {
                Err(format!("T7: offset {offset} is out of range with the log start {log_start}"))
            }
            Response::LogStart { offset } if offset > log_start => {
                Err(format!("T7: the log start is reported as {offset}, but is {log_start}"))
            }
            Response::ByTime { timestamp, offset, end } => {
                let before = if offset < 0 { end } else { offset };
                let batches = history.batches.range(..before);
                let mut skipped = batches.filter(|(_, it)| it.end > log_start && it.end <= before);
                let found = history.batches.range(..=offset).next_back();
                if skipped.any(|(_, batch)| batch.max_timestamp >= timestamp)
                    || found.is_some_and(|(_, batch)| batch.max_timestamp < timestamp)
                {
                    return Err(format!("T7: offset {offset} is not the first at {timestamp}"));
                }
                Ok(())
            }
            Response::OutOfRange { .. } | Response::LogStart { .. } => Ok(()),
        }
    }

    /// Checks that all due uploads and local segment deletions are done, and that the bucket holds
    /// no leftover objects (invariant T8 in `docs/design/tiered-storage.md`).
    pub(super) fn check_at_rest(&self, slots: &[Slot]) -> Result<(), String> {
        for (key, history) in self.partitions.iter().filter(|(key, _)| !self.is_gone(**key)) {
            for replica in replicas_of(slots, self.topics[key.0].name, key.1) {
                if (replica.local_start, replica.log_end) != (history.end, history.end) {
                    let Replica { node, local_start, log_end, .. } = replica;
                    let end = history.end;
                    return Err(format!(
                        "node {node} has {local_start}..{log_end} of {key:?} ({end})"
                    ));
                }
            }
        }
        let mut objects = self.bucket.objects();
        objects.retain(|key, _| !key.starts_with(OWN_PREFIX));
        for (id, segment) in &self.segments {
            let is_needed = segment.offsets.end > self.partitions[&segment.key].log_start
                && !self.is_gone(segment.key);
            match segment.state {
                SegmentState::DeleteFinished => {}
                SegmentState::CopyFinished if is_needed => {
                    for key in &segment.objects {
                        objects.remove(key).ok_or(format!("T1: {key} is missing"))?;
                    }
                }
                _ => return Err(format!("T8: {id} is not swept: {segment:?}")),
            }
        }
        match objects.into_keys().chain(self.bucket.open_uploads()).next() {
            Some(key) => Err(format!("T8: {key} belongs to no live segment")),
            None => Ok(()),
        }
    }

    /// Checks that every acknowledged record is committed at its offset.
    pub(super) fn check_acknowledged(&self, clients: &History) -> Result<(), String> {
        for (key, history) in &self.partitions {
            let values = BTreeMap::from_iter(history.values(0));
            for ((_, offset), value) in clients.acknowledged.range((*key, 0)..(*key, i64::MAX)) {
                if values.get(offset) != Some(value) {
                    return Err(format!("{key:?} lacks {value:?} at offset {offset}"));
                }
            }
            let sent: i32 =
                clients.produced.range((*key, 0)..(*key, u32::MAX)).map(|it| it.1).sum();
            if sent > 0 && values.len() != sent as usize {
                return Err(format!("{key:?} has {} records of {sent}", values.len()));
            }
        }
        Ok(())
    }

    /// The replicas' offsets, for a failure report.
    pub(super) fn describe(&self, slots: &[Slot]) -> String {
        let mut text = String::new();
        for key in self.partitions.keys() {
            for replica in replicas_of(slots, self.topics[key.0].name, key.1) {
                let Replica { node, log_start, local_start, high_watermark, log_end, .. } = replica;
                let offsets = [log_start, local_start, high_watermark, log_end];
                writeln!(text, "{key:?} node {node}: start, local, hw, end {offsets:?}").unwrap();
            }
        }
        text
    }
}

fn replicas_of(slots: &[Slot], topic: &str, index: i32) -> Vec<Replica> {
    slots.iter().filter_map(|slot| Replica::of(slot.node()?, topic, index)).collect()
}
