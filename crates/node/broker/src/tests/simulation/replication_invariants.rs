//! The invariants of replication, checked after every step of the simulation.
//!
//! The oracle remembers committed batches, leaders, votes and controller decisions. None of them
//! may change later, on any replica, after any crash:
//!
//! - A leader's high watermark never falls within its epoch, and advances only while enough
//!   replicas are in sync.
//! - Every electable replica (ISR and ELR) is in the leader's maximal ISR, and has every committed
//!   record if it runs; with `fsync` durability, on disk.
//! - Replicas are equal, byte for byte, below their high watermarks.
//! - A partition and the quorum have one leader per epoch, and a voter votes once per epoch.
//! - Every acknowledged record is committed.

use super::clients::{History, Key};
use super::metadata_log::MetadataLogs;
use super::nodes::Slot;
use super::seeded_config::Plan;
use crate::node::Node;
use bytes::Bytes;
use keld_log::{PartitionLog, ReadBounds};
use keld_metadata::{ClusterImage, PartitionRegistration};
use keld_record::{batches, crc32c};
use keld_replication::{IsrChangeKind, Leadership, Partition, Role};
use keld_types::{BrokerId, LeaderEpoch, Offset, PartitionEpoch, PartitionIndex, TopicName};
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Arc;

/// `min.insync.replicas` of all topics.
const MIN_ISR: usize = 2;

/// The simulation's invariant checker. It remembers the facts, such as committed batches and
/// leaders, that no later state of the cluster may contradict.
pub(super) struct Oracle {
    pub(super) plan: Plan,
    /// The newest cluster metadata that any simulated node has had.
    image: Arc<ClusterImage>,
    truths: BTreeMap<Key, Truth>,
    /// The last observed state of each replica, by node id, the node's process number (one per
    /// restart) and partition.
    replicas: BTreeMap<(i32, u64, Key), Seen>,
    metadata: MetadataLogs,
    trace: u64,
}

/// The committed history of a partition, against which the simulation checks its replicas.
#[derive(Default)]
struct Truth {
    batches: Vec<Committed>,
    end: i64,
    /// The highest high watermark of any replica, including one whose disk has just failed.
    told_end: i64,
    /// The lowest log end offset among the ISR's replicas. It is 0 unless all of them are running.
    in_sync_end: i64,
    leaders: BTreeMap<LeaderEpoch, BrokerId>,
}

/// A record batch that the simulation's invariant checker has seen committed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Committed {
    base: i64,
    end: i64,
    checksum: u32,
}

/// The last observed state of a replica.
#[derive(Default)]
struct Seen {
    /// How many of the partition's committed batches have been verified in this replica.
    verified: usize,
    log_end: i64,
    led: Option<Led>,
    /// The replica's log end offset at startup. The records below it are as durable as they were
    /// before the restart.
    found_end: Option<i64>,
}

/// The state of a partition's leader at the simulation's previous invariant check.
#[derive(Clone, Copy)]
struct Led {
    epoch: LeaderEpoch,
    partition_epoch: PartitionEpoch,
    high_watermark: i64,
    in_sync: usize,
}

/// The current state of a replica, as the simulation's invariant checker reads it.
struct Replica {
    node: i32,
    life: u64,
    partition: Arc<Partition>,
    role: Role,
    log_end: i64,
    high_watermark: i64,
    durable: i64,
    log_start: i64,
    /// Whether the replica's log directory has not failed.
    is_online: bool,
}

impl Oracle {
    pub(super) fn new(plan: &Plan) -> Self {
        Self {
            plan: plan.clone(),
            image: Arc::new(ClusterImage::empty()),
            truths: BTreeMap::new(),
            replicas: BTreeMap::new(),
            metadata: MetadataLogs::default(),
            trace: 0,
        }
    }

    /// Returns the newest cluster metadata that any simulated node has had.
    pub(super) fn image(&self) -> &ClusterImage {
        &self.image
    }

    /// Returns a hash of every cluster state that the simulation observed. Equal hashes for the
    /// same seed show that the simulation is deterministic.
    pub(super) fn trace(&self, steps: u64) -> u64 {
        mix(self.trace, steps)
    }

    /// Checks the replication invariants on all nodes. If `is_full` is set, every log is read again
    /// from the start.
    pub(super) fn look(
        &mut self,
        slots: &[Slot],
        history: Option<&History>,
        is_full: bool,
    ) -> Result<(), String> {
        for slot in slots {
            self.metadata.look_at_votes(slot)?;
            if let Some(node) = slot.node() {
                self.metadata.look_at_leader(slot.id, node)?;
                self.take_image(node)?;
            }
        }
        if is_full {
            self.metadata.compare(slots)?;
            self.replicas.values_mut().for_each(|seen| seen.verified = 0);
        }
        for key in self.plan.keys() {
            self.look_at(key, slots)
                .map_err(|wrong| format!("{}-{}: {wrong}", self.plan.topics[key.0].name, key.1))?;
        }
        for (key, end) in history.iter().flat_map(|history| &history.acknowledged_end) {
            let truth = self.truths.entry(*key).or_default();
            // Since the last check, a leader may have acknowledged a record and been replaced by
            // one whose high watermark has not caught up.
            let committed = truth.told_end.max(truth.in_sync_end);
            if *end > committed {
                return Err(format!(
                    "{key:?}: all below {end} was acknowledged, only {committed} is committed"
                ));
            }
            truth.told_end = truth.told_end.max(*end);
        }
        Ok(())
    }

    fn registration(&self, key: Key) -> Option<&Arc<PartitionRegistration>> {
        let name = TopicName::new(self.plan.topics[key.0].name.as_str());
        self.image.partition_of(&name, PartitionIndex::new(key.1))
    }

    /// Stores the node's metadata image if it is the newest seen so far, and checks the
    /// controllers' changes in it.
    fn take_image(&mut self, node: &Arc<Node>) -> Result<(), String> {
        let image = node.image();
        if image.provenance.offset <= self.image.provenance.offset {
            return Ok(());
        }
        let before = std::mem::replace(&mut self.image, image);
        self.trace = mix(self.trace, self.image.provenance.offset.get() as u64);
        for topic in self.image.topics.values() {
            for (index, known) in topic.partitions.iter() {
                let old = before.partition_of(&topic.name, *index);
                check_registration(&self.image, known, old.map(|old| &**old))
                    .map_err(|wrong| format!("{}-{index}: {wrong}: {known:?}", topic.name))?;
            }
        }
        Ok(())
    }

    /// Whether the newest metadata holds the broker registration of this node's current process.
    pub(super) fn is_registered(&self, node: &Node) -> bool {
        let known = self.image.broker(node.config().node_id);
        known.is_some_and(|known| known.incarnation_id == node.node_context.incarnation_id)
    }

    fn look_at(&mut self, key: Key, slots: &[Slot]) -> Result<(), String> {
        let name = self.plan.topics[key.0].name.as_str();
        let is_fsync = self.plan.topics[key.0].is_fsync;
        let mut replicas: Vec<Replica> =
            slots.iter().filter_map(|slot| replica_of(slot, name, key.1)).collect();
        // Leaders first, newest epoch first, so that committed batches are learned from the replica
        // that committed them.
        replicas.sort_by_key(|replica| match &replica.role {
            Role::Leader(leadership) => (0, -leadership.epoch.get()),
            Role::Follower { .. } => (1, 0),
        });
        let known = self.registration(key).cloned();
        let held_by = |id: &BrokerId| {
            let held = replicas.iter().find(|replica| replica.node == id.get())?;
            held.is_online.then_some(held.log_end)
        };
        let ends = known.iter().flat_map(|known| &known.isr).map(held_by);
        let in_sync_end = ends.min().flatten().unwrap_or(0);
        self.truths.entry(key).or_default().in_sync_end = in_sync_end;
        for replica in &replicas {
            self.trace = mix(self.trace, replica.fingerprint());
            let truth = self.truths.entry(key).or_default();
            truth.told_end = truth.told_end.max(replica.high_watermark);
            if !replica.is_online {
                continue;
            }
            if let Role::Leader(leadership) = &replica.role {
                self.look_at_leader(key, replica, leadership)?;
                if let Some(known) = &known {
                    check_superset(replica, leadership, known)?;
                }
            }
            self.learn(key, replica)?;
        }
        for replica in replicas.iter().filter(|replica| replica.is_online) {
            let member = known.as_ref().is_some_and(|known| {
                let id = BrokerId::new(replica.node);
                known.isr.contains(&id) || known.elr.contains(&id)
            });
            let slot = &slots[(replica.node - 1) as usize];
            let is_member = member && slot.node().is_some_and(|node| self.is_registered(node));
            self.verify(key, replica, is_member, is_fsync)?;
        }
        Ok(())
    }

    fn look_at_leader(
        &mut self,
        key: Key,
        replica: &Replica,
        leadership: &Leadership,
    ) -> Result<(), String> {
        let truth = self.truths.entry(key).or_default();
        let id = BrokerId::new(replica.node);
        let leader = *truth.leaders.entry(leadership.epoch).or_insert(id);
        if leader != id {
            return Err(format!("{leader} and {id} both lead in epoch {}", leadership.epoch));
        }
        let seen = self.replicas.entry((replica.node, replica.life, key)).or_default();
        let Leadership { epoch, partition_epoch, isr, .. } = leadership;
        let now = Led {
            epoch: *epoch,
            partition_epoch: *partition_epoch,
            high_watermark: replica.high_watermark,
            in_sync: isr.len(),
        };
        let before = seen.led.replace(now).filter(|before| before.epoch == now.epoch);
        let Some(before) = before else { return Ok(()) };
        if before.high_watermark > now.high_watermark {
            return Err(format!(
                "the high watermark of {id} fell from {} to {} in epoch {epoch}",
                before.high_watermark, now.high_watermark
            ));
        }
        // After two ISR changes since the last check, the ISR between them is unknown.
        let is_unseen = now.partition_epoch.get() > before.partition_epoch.get() + 1;
        let was_enough = is_unseen || before.in_sync.max(now.in_sync) >= MIN_ISR;
        if before.high_watermark < now.high_watermark && !was_enough {
            return Err(format!(
                "the high watermark of {id} moved to {} with {isr:?} in sync",
                now.high_watermark
            ));
        }
        Ok(())
    }

    /// Adds this replica's batches below its high watermark to the simulation's record of the
    /// partition's committed batches.
    fn learn(&mut self, key: Key, replica: &Replica) -> Result<(), String> {
        let truth = self.truths.entry(key).or_default();
        if replica.high_watermark <= truth.end {
            return Ok(());
        }
        for batch in replica.read(truth.end, replica.high_watermark)? {
            if batch.base != truth.end {
                return Err(format!("{batch:?} of {} does not follow {}", replica.node, truth.end));
            }
            truth.end = batch.end;
            truth.batches.push(batch);
        }
        if truth.end != replica.high_watermark {
            return Err(format!(
                "node {} holds all below {} for committed, and has only {}",
                replica.node, replica.high_watermark, truth.end
            ));
        }
        Ok(())
    }

    /// Checks a replica's log against the partition's committed history. A replica that could be
    /// elected leader must have all of it. Any other replica is checked up to its own high
    /// watermark.
    fn verify(
        &mut self,
        key: Key,
        replica: &Replica,
        is_member: bool,
        is_fsync: bool,
    ) -> Result<(), String> {
        let Some(truth) = self.truths.get(&key) else { return Ok(()) };
        let id = replica.node;
        let seen = self.replicas.entry((id, replica.life, key)).or_default();
        let found_end = seen.found_end.get_or_insert(replica.log_end);
        *found_end = replica.log_end.min(*found_end);
        if is_member {
            let durable = replica.durable.max(*found_end);
            let has = if is_fsync { durable } else { replica.log_end };
            if has < truth.end {
                return Err(format!(
                    "node {id} may be elected and has {has} of {} (log end {}, {:?}); {:?}",
                    truth.end,
                    replica.log_end,
                    replica.role,
                    self.registration(key)
                ));
            }
        }
        let limit = if is_member { truth.end } else { replica.high_watermark.min(truth.end) };
        if replica.log_end < seen.log_end {
            seen.verified = 0;
        }
        seen.log_end = replica.log_end;
        let expected = truth.batches.get(seen.verified..).unwrap_or_default();
        let from = expected.first().map_or(truth.end, |batch| batch.base);
        if from >= limit {
            return Ok(());
        }
        let found = replica.read(from, limit)?;
        for (at, batch) in found.iter().enumerate() {
            match expected.get(at) {
                Some(committed) if committed == batch => seen.verified += 1,
                committed => {
                    return Err(format!(
                        "node {id} has {batch:?} where {committed:?} was committed ({:?})",
                        replica.role
                    ));
                }
            }
        }
        Ok(())
    }

    /// Compares the mirror partition `key` on `node` with the source cluster's committed batches.
    /// Skips the first `verified` batches, which were compared earlier. Returns how many further
    /// batches match.
    pub(super) fn compare_mirror(
        &self,
        key: Key,
        verified: usize,
        node: &Node,
    ) -> Result<usize, String> {
        let Some(truth) = self.truths.get(&key) else { return Ok(0) };
        let expected = truth.batches.get(verified..).unwrap_or_default();
        let Some(from) = expected.first().map(|batch| batch.base) else { return Ok(0) };
        let name = self.plan.topics[key.0].name.as_str();
        let Some(replica) = replica_in(node, node.config().node_id.get(), name, key.1) else {
            return Ok(0);
        };
        let to = replica.log_end.min(truth.end);
        if to <= from {
            return Ok(0);
        }
        let found = replica.read(from, to)?;
        for (found, committed) in found.iter().zip(expected) {
            if found != committed {
                return Err(format!(
                    "the mirror of {name}-{} has {found:?} where {committed:?} was committed",
                    key.1
                ));
            }
        }
        Ok(found.len())
    }

    /// Whether every replica has caught up: its log end offset and its high watermark both equal
    /// the end of the partition's committed records.
    pub(super) fn is_replicated(&self, slots: &[Slot]) -> bool {
        self.plan.keys().into_iter().all(|key| {
            let topic = &self.plan.topics[key.0];
            let replicas = slots.iter().filter_map(|slot| replica_of(slot, &topic.name, key.1));
            let end = self.truths.get(&key).map_or(0, |truth| truth.end);
            let whole =
                replicas.filter(|replica| replica.log_end == end && replica.high_watermark == end);
            whole.count() == topic.replicas[key.1 as usize].len()
        })
    }

    /// The final check: every acknowledged record is on every replica, once and in order.
    pub(super) fn finish(&mut self, slots: &[Slot], history: &History) -> Result<(), String> {
        self.look(slots, Some(history), true)?;
        self.metadata.compare(slots)?;
        // `TransactionalProducers::check` covers the transactional topic.
        let plain = |key: &Key| !self.plan.topics[key.0].is_transactional;
        for key in self.plan.keys().into_iter().filter(plain) {
            let name = self.plan.topics[key.0].name.clone();
            let replica = slots.iter().find_map(|slot| replica_of(slot, &name, key.1));
            let values = replica.ok_or("no replica")?.values()?;
            let wrong = |what: String| format!("{name}-{}: {what}", key.1);
            for ((_, offset), value) in
                history.acknowledged.range((key, i64::MIN)..=(key, i64::MAX))
            {
                let found = values.get(offset);
                if found != Some(value) {
                    let what =
                        format!("{value:?} was acknowledged at {offset}, there is {found:?}");
                    return Err(wrong(what));
                }
            }
            for ((_, offset), value) in history.read.range((key, i64::MIN)..=(key, i64::MAX)) {
                let found = values.get(offset);
                if found != Some(value) {
                    let what = format!("{value:?} was read at {offset}, there is {found:?}");
                    return Err(wrong(what));
                }
            }
            let mut next: BTreeMap<u32, i32> = BTreeMap::new();
            for (offset, value) in &values {
                let text = std::str::from_utf8(value).map_err(|error| error.to_string())?;
                let (producer, sequence) = text.split_once(':').ok_or("a value of nobody")?;
                let producer: u32 = producer.parse().map_err(|_| "a value of nobody")?;
                let next = next.entry(producer).or_default();
                if sequence != next.to_string() {
                    return Err(wrong(format!("{text} at {offset}, where {next} comes next")));
                }
                *next += 1;
            }
            let produced = history.produced.range((key, 0)..=(key, u32::MAX));
            for ((_, producer), count) in produced {
                let found = next.get(producer).copied().unwrap_or(0);
                if found != *count {
                    return Err(wrong(format!("{found} of {count} records of {producer}")));
                }
            }
        }
        Ok(())
    }

    /// Describes all replicas for a failure report.
    pub(super) fn describe(&self, slots: &[Slot]) -> String {
        let mut out = String::new();
        for key in self.plan.keys() {
            let name = &self.plan.topics[key.0].name;
            let end = self.truths.get(&key).map_or(0, |truth| truth.end);
            writeln!(out, "{name}-{}: committed {end}", key.1).unwrap();
            for replica in slots.iter().filter_map(|slot| replica_of(slot, name, key.1)) {
                writeln!(
                    out,
                    "  node {}: end {} hw {} durable {} {:?} {:?}",
                    replica.node,
                    replica.log_end,
                    replica.high_watermark,
                    replica.durable,
                    replica.role,
                    replica.partition.pending_isr_change().map(|change| change.kind.clone()),
                )
                .unwrap();
            }
        }
        for slot in slots {
            let status = slot.node().and_then(|node| node.quorum.status());
            let status = status.map(|s| (s.leader, s.epoch, s.high_watermark, s.log_end));
            writeln!(out, "node {}: quorum {status:?}", slot.id).unwrap();
        }
        out
    }
}

/// Checks a partition's metadata, by itself and against its previous state (invariant I8 in
/// `docs/design/simulation.md`).
fn check_registration(
    image: &ClusterImage,
    known: &PartitionRegistration,
    before: Option<&PartitionRegistration>,
) -> Result<(), &'static str> {
    let is_fenced = |id: &BrokerId| image.broker(*id).is_none_or(|broker| broker.fenced);
    if known.isr.iter().any(|id| known.elr.contains(id)) {
        return Err("a member of the ISR is in the ELR");
    }
    if known.isr.len() >= MIN_ISR && !known.elr.is_empty() {
        return Err("there is an ELR though enough replicas are in sync");
    }
    let is_last = known.isr.len() == 1 && known.leader == BrokerId::NONE;
    if !is_last && known.isr.iter().any(is_fenced) {
        return Err("a fenced broker is in the ISR");
    }
    if known.leader != BrokerId::NONE && !known.isr.contains(&known.leader) {
        return Err("the leader is not in the ISR");
    }
    let Some(before) = before else { return Ok(()) };
    if known.leader_epoch < before.leader_epoch || known.partition_epoch < before.partition_epoch {
        return Err("an epoch went back");
    }
    let is_same_epoch = known.leader_epoch == before.leader_epoch;
    if is_same_epoch && known.leader != before.leader {
        return Err("two leaders in an epoch");
    }
    Ok(())
}

/// Checks that every electable replica is in the leader's maximal ISR, if the leader can commit
/// (invariant I1 in `docs/design/simulation.md`).
fn check_superset(
    replica: &Replica,
    leadership: &Leadership,
    known: &PartitionRegistration,
) -> Result<(), String> {
    let is_current =
        leadership.epoch == known.leader_epoch && known.leader == BrokerId::new(replica.node);
    if !is_current || leadership.isr.len() < MIN_ISR {
        return Ok(());
    }
    let pending = replica.partition.pending_isr_change();
    let joins = |id: &BrokerId| {
        pending.as_ref().is_some_and(|change| change.kind == IsrChangeKind::Expand(*id))
    };
    let electable = known.isr.iter().chain(&known.elr);
    let mut uncounted = electable.filter(|id| !leadership.isr.contains(id) && !joins(id));
    match uncounted.next() {
        None => Ok(()),
        Some(id) => Err(format!(
            "{id} may be elected and is not counted by its leader {leadership:?}, {pending:?}; \
             {known:?}"
        )),
    }
}

fn replica_of(slot: &Slot, topic: &str, index: i32) -> Option<Replica> {
    let replica = replica_in(slot.node()?, slot.id, topic, index)?;
    Some(Replica { life: slot.life, ..replica })
}

fn replica_in(node: &Node, node_id: i32, topic: &str, index: i32) -> Option<Replica> {
    let partition = node.partitions.partition(topic, PartitionIndex::new(index))?;
    let (log_end, high_watermark, durable, log_start) = partition.with_log(|log| {
        (
            log.log_end_offset().get(),
            log.high_watermark().get(),
            log.durable_offset().get(),
            log.log_start_offset().get(),
        )
    })?;
    let (role, is_online) = (partition.role(), partition.is_online());
    Some(Replica {
        node: node_id,
        life: 0,
        partition,
        role,
        log_end,
        high_watermark,
        durable,
        log_start,
        is_online,
    })
}

impl Replica {
    fn fingerprint(&self) -> u64 {
        let role = match &self.role {
            Role::Leader(leadership) => leadership.epoch.get() as u64,
            Role::Follower { epoch, .. } => (1 << 32) | epoch.get() as u64,
        };
        [self.node as u64, role, self.log_end as u64, self.high_watermark as u64]
            .into_iter()
            .fold(self.durable as u64, mix)
    }

    fn bytes(&self, from: i64, to: i64) -> Result<Bytes, String> {
        let read = |log: &mut PartitionLog| {
            let bounds = ReadBounds {
                offset_max: Offset::new(to),
                bytes_max: 1 << 24,
                min_one_batch: true,
                with_aborted: false,
            };
            let mut all = Vec::new();
            let mut next = from;
            // A read ends with its segment.
            while next < to {
                let found = log.read(Offset::new(next), &bounds).map_err(|e| e.to_string())?;
                let found = found.read_all().map_err(|e| e.to_string())?;
                let last = batches(found.clone()).map_while(Result::ok).last();
                let Some(last) = last else { break };
                next = last.header().next_offset().get();
                all.extend_from_slice(&found);
            }
            Ok(Bytes::from(all))
        };
        self.partition.with_log(read).unwrap_or_else(|| Err("the log is gone".to_owned()))
    }

    /// Reads the log's batches between two offsets. Each must have the epoch that the leader epoch
    /// cache gives (invariant I10 in `docs/design/simulation.md`).
    fn read(&self, from: i64, to: i64) -> Result<Vec<Committed>, String> {
        let bytes = self.bytes(from, to)?;
        let mut found = Vec::new();
        for batch in batches(bytes) {
            let batch = batch.map_err(|error| format!("node {}: {error}", self.node))?;
            let header = batch.header();
            let epoch = header.partition_leader_epoch;
            let noted = self.partition.with_log(|log| log.epoch_for_offset(header.base_offset));
            if noted.flatten() != Some(epoch) {
                let all = self.partition.with_log(|log| log.epoch_entries().to_vec());
                return Err(format!(
                    "node {}: {} was written in epoch {epoch}, {all:?} are noted",
                    self.node, header.base_offset
                ));
            }
            found.push(Committed {
                base: header.base_offset.get(),
                end: header.next_offset().get(),
                checksum: crc32c(batch.bytes()),
            });
        }
        Ok(found)
    }

    /// The values of all client records in the replica's log, by offset.
    fn values(&self) -> Result<BTreeMap<i64, Bytes>, String> {
        let mut values = BTreeMap::new();
        for batch in batches(self.bytes(self.log_start, self.log_end)?) {
            let batch = batch.map_err(|error| error.to_string())?;
            for record in batch.records().map_err(|error| error.to_string())? {
                let record = record.map_err(|error| error.to_string())?;
                values.insert(record.offset.get(), record.value.unwrap_or_default());
            }
        }
        Ok(values)
    }
}

/// Mixes `value` into the running hash `trace`, which tests that a simulation is deterministic.
pub(super) fn mix(trace: u64, value: u64) -> u64 {
    (trace.rotate_left(5) ^ value).wrapping_mul(0x517c_c1b7_2722_0a95)
}
