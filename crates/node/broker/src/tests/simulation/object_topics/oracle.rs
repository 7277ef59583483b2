//! Checks the invariants of `docs/design/object-topics.md` against the store's content.
//!
//! At every step, the store must be able to restore all records that any leader has committed. So a
//! run tests the loss of all disks at hundreds of moments, and not only at its end.

use super::world::TopicPlan;
use crate::tests::simulation::clients::Topic;
use crate::tests::simulation::nodes::Slot;
use bytes::Bytes;
use keld_catalog::{
    Chunk, Id, Metadata, PartitionKey, RoundHeader, RoundHistory, RoundName, StoredRange,
    object_keys,
};
use keld_object_store::sim::{SimBucket, SimEvent};
use keld_tiering::Manifest;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

pub(super) struct Oracle {
    bucket: SimBucket,
    partitions: BTreeMap<PartitionKey, Stored>,
    /// The content of every round that was ever written.
    written: BTreeMap<RoundName, Bytes>,
    /// A hash of the store's history.
    pub(super) trace: u64,
}

/// The stored offsets of an object partition whose records must all be restorable.
#[derive(Default)]
struct Stored {
    name: String,
    /// The end of its segments or its copy.
    base_end: i64,
    ranges: Vec<StoredRange>,
    /// The ranges of rounds that were deleted.
    swept: Vec<StoredRange>,
    /// The highest high watermark of any leader, and that leader's epochs.
    committed_end: i64,
    epochs: Vec<(i32, i64)>,
}

impl Oracle {
    pub(super) fn new(bucket: SimBucket) -> Self {
        Self { bucket, partitions: BTreeMap::new(), written: BTreeMap::new(), trace: 0 }
    }

    pub(super) fn expect(&mut self, plans: &[TopicPlan], topics: &[Topic]) {
        for (plan, topic) in plans.iter().zip(topics).filter(|(plan, _)| !plan.is_switched) {
            for index in 0..plan.partitions {
                let stored = Stored { name: format!("{}-{index}", plan.name), ..Stored::default() };
                self.partitions.insert((Id(topic.id), index), stored);
            }
        }
    }

    /// Ends the checks of the first cluster's partitions.
    pub(super) fn expect_nothing(&mut self) {
        self.partitions.clear();
    }

    /// Adds the store's changes to `events`.
    pub(super) fn check(&mut self, slots: &[Slot], events: &mut Vec<String>) -> Result<(), String> {
        for event in self.bucket.take_events() {
            let mut hasher = DefaultHasher::new();
            match event {
                SimEvent::Written { key, bytes } => {
                    (self.trace, &key, &bytes).hash(&mut hasher);
                    events.extend(self.note_written(&key, bytes)?);
                }
                SimEvent::Deleted { key } => {
                    (self.trace, &key).hash(&mut hasher);
                    events.extend(self.note_deleted(&key));
                }
            }
            self.trace = hasher.finish();
        }

        for replica in
            slots.iter().filter_map(Slot::node).flat_map(|node| node.partitions.partitions())
        {
            let stored = self.partitions.get_mut(&Id::of_partition(replica.id()));
            let Some((stored, view)) = stored.zip(replica.leader_view()) else { continue };
            if view.offsets.high_watermark.get() > stored.committed_end {
                stored.committed_end = view.offsets.high_watermark.get();
                stored.epochs =
                    view.epochs.iter().map(|(epoch, at)| (epoch.get(), at.get())).collect();
            }
        }
        self.partitions.values().try_for_each(Stored::check)
    }

    fn note_written(&mut self, key: &str, bytes: Bytes) -> Result<Option<String>, String> {
        let Some(round) = RoundName::parse(key) else {
            self.note_base(key, &bytes);
            let metadata = keld_catalog::decode::<Metadata>(&bytes).ok();
            let objects = |it: Metadata| it.topics.iter().filter(|topic| topic.is_object).count();
            return Ok(metadata
                .map(objects)
                .map(|count| format!("{key} has {count} object topics")));
        };
        if self.written.insert(round, bytes.clone()).is_some_and(|before| before != bytes) {
            return Err(format!("O4: {key} is written with other bytes"));
        }
        let header = RoundHeader::decode(&bytes).map_err(|error| format!("{key}: {error}"))?;
        if header == RoundHeader::default() {
            return Err(format!("O6: {key} is empty"));
        }

        let mut text = format!("round {}/{}:", round.broker, round.number);
        for range in header.ranges {
            let Some(stored) = self.partitions.get_mut(&range.partition) else { continue };
            write!(text, " {} {:?} {:?}", stored.name, range.offsets, range.epochs).unwrap();
            stored.ranges.push(StoredRange {
                is_damaged: false,
                round,
                payload_position: 0,
                range,
            });
        }
        for open in header.notes.iter().flat_map(|note| &note.open) {
            write!(text, " note {} {} {:?}", open.producer_id, open.partition.1, open.offsets)
                .unwrap();
        }
        Ok(Some(text))
    }

    /// Takes the end of a segment from its manifest, and that of a copy from a chunk's name.
    fn note_base(&mut self, key: &str, bytes: &Bytes) {
        let segment = key
            .ends_with(".rsm-manifest")
            .then(|| Manifest::parse(bytes).ok()?.segment())
            .flatten();
        if let Some((partition, segment)) = segment
            && let Some(stored) = self.partitions.get_mut(&Id::of_partition(partition.id))
        {
            stored.base_end = stored.base_end.max(segment.end_offset.next().get());
        }

        for (partition, stored) in &mut self.partitions {
            let name = key.strip_prefix(&format!("{}/", object_keys::copies(*partition)));
            if let Some(chunk) = name.and_then(|name| Chunk::parse(name, bytes.len() as u64)) {
                stored.base_end = stored.base_end.max(chunk.end);
            }
        }
    }

    fn note_deleted(&mut self, key: &str) -> Option<String> {
        let round = RoundName::parse(key)?;
        for stored in self.partitions.values_mut() {
            stored.swept.extend(stored.ranges.extract_if(.., |it| it.round == round));
        }
        Some(format!("swept {}/{}", round.broker, round.number))
    }

    /// The partitions' state, for a failure's report.
    pub(super) fn describe(&self, slots: &[Slot]) -> String {
        let mut text = String::new();
        for it in self.partitions.values() {
            writeln!(
                text,
                "{}: stored to {}, committed to {}",
                it.name, it.base_end, it.committed_end
            )
            .unwrap();
        }
        for (id, node) in slots.iter().filter_map(|slot| Some((slot.id, slot.node()?))) {
            for replica in node.partitions.partitions() {
                let (name, role, offsets) =
                    (replica.topic_partition(), replica.role(), replica.offsets());
                writeln!(text, "node {id} {name}: {role:?} {offsets:?}").unwrap();
            }
            let status = node.tiering_status.status();
            let store = status.store.map(|store| (store.fault, store.rounds));
            let faults: Vec<_> = status.partitions.into_iter().filter_map(|it| it.fault).collect();
            writeln!(text, "node {id}: {store:?} {:?} {faults:?}", status.object_topics).unwrap();
        }
        text
    }
}

impl Stored {
    fn check(&self) -> Result<(), String> {
        let Self { name, base_end, committed_end, .. } = self;
        let epoch_at =
            |epochs: &[(i32, i64)], offset| epochs.iter().rfind(|it| it.1 <= offset).map(|it| it.0);
        let history = RoundHistory::new(&self.ranges);
        let pieces = history
            .map(|it| it.pieces(*base_end..*committed_end, epoch_at(&self.epochs, base_end - 1)));

        let is_committed = |source: &StoredRange, offset| {
            source.range.offsets.contains(&offset)
                && epoch_at(&source.range.epochs, offset) == epoch_at(&self.epochs, offset)
        };
        let is_recovered = |offset: &i64| {
            let mut pieces = pieces.iter().flatten();
            pieces.any(|it| it.offsets.contains(offset) && is_committed(it.source, *offset))
        };
        let Some(offset) = (*base_end..*committed_end).find(|offset| !is_recovered(offset)) else {
            return Ok(());
        };

        let has = |ranges: &[StoredRange]| ranges.iter().any(|it| is_committed(it, offset));
        Err(if has(&self.ranges) {
            format!("O3: recovery would not find the committed offset {offset} of {name}")
        } else if has(&self.swept) {
            format!("O5: the committed offset {offset} of {name} was swept before it was stored")
        } else {
            format!("O1: offset {offset} of {name} is committed, but was never stored")
        })
    }
}
