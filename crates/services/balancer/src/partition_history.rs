//! Each partition's assignment, size and traffic over time.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::iter::Peekable;
use std::time::Duration;

use keld_types::{BrokerId, TopicId, TopicPartition};

use super::observation::{Observation, PartitionView};

/// The length of the periods over which a partition's peak size is tracked. A peak is remembered
/// for one to two periods, so that the size does not seem to drop whenever retention deletes a
/// segment. Only slow partitions delete segments less often, and their size hardly changes anyway.
const PEAK_PERIOD: Duration = Duration::from_secs(6 * 3600);

/// The measurements of one partition.
#[derive(Clone, Debug, Default)]
pub(super) struct Measured {
    topic_id: TopicId,
    /// The partition's replica assignment when the balancer last observed the cluster. During a
    /// reassignment, this is the target assignment.
    replicas: Vec<BrokerId>,
    /// The partition's last measured size in bytes, and when it was measured.
    size: Option<(u64, Duration)>,
    /// The partition's largest size in bytes during the previous and during the current
    /// `PEAK_PERIOD`.
    peaks: [u64; 2],
    /// The smoothed growth of the log, in bytes per second.
    smoothed: Option<f64>,
    /// The growth of the partition's log between the last two measurements, in bytes per second.
    latest: f64,
}

impl Measured {
    pub(super) fn bytes(&self) -> u64 {
        self.size.map_or(0, |(bytes, _)| bytes)
    }

    pub(super) fn peak_bytes(&self) -> u64 {
        self.peaks[0].max(self.peaks[1])
    }

    /// The smoothed traffic in bytes per second. `None` before the second measurement.
    pub(super) fn traffic(&self) -> Option<u64> {
        self.smoothed.map(|rate| rate as u64)
    }

    /// The partition's write rate in bytes per second. A new replica must copy faster than this to
    /// catch up.
    pub(super) fn inflow(&self) -> u64 {
        self.latest.max(self.smoothed.unwrap_or(0.0)) as u64
    }

    fn record(&mut self, bytes: u64, now: Duration, smoothing: Duration) {
        self.peaks[1] = self.peaks[1].max(bytes);
        // A log that shrank lost segments to retention or compaction, which hides its growth.
        if let Some((before, then)) = self.size.replace((bytes, now))
            && let Some(growth) = bytes.checked_sub(before)
            && now > then
        {
            let elapsed = (now - then).as_secs_f64();
            self.latest = growth as f64 / elapsed;
            let old = self.smoothed.unwrap_or(self.latest);
            let weight = elapsed / (elapsed + smoothing.as_secs_f64());
            self.smoothed = Some(old + (self.latest - old) * weight);
        }
    }
}

/// The measurements of all existing partitions.
#[derive(Debug, Default)]
pub(super) struct PartitionHistory {
    partitions: BTreeMap<TopicPartition, Measured>,
    period_began: Option<Duration>,
}

impl PartitionHistory {
    /// Updates each partition's size and traffic from `observation`. Returns the partitions whose
    /// replica assignment has changed since the previous observation.
    pub(super) fn observe(
        &mut self,
        observation: &Observation,
        smoothing: Duration,
    ) -> Vec<TopicPartition> {
        let now = observation.now;
        let is_new_period = now >= *self.period_began.get_or_insert(now) + PEAK_PERIOD;
        if is_new_period {
            self.period_began = Some(now);
        }
        let mut known = std::mem::take(&mut self.partitions).into_iter().peekable();
        let disks = observation.disks.iter().flatten();
        let mut sizes: BTreeMap<BrokerId, _> = disks
            .filter_map(|(id, disks)| Some((*id, disks.as_ref().ok()?.sizes.iter().peekable())))
            .collect();
        let mut reassigned = Vec::new();
        let update = |(name, view): (&TopicPartition, &PartitionView)| {
            let replicas = view.target();
            let previous = seek(&mut known, name).filter(|it| it.topic_id == view.topic_id);
            if previous.as_ref().is_some_and(|it| it.replicas != replicas) {
                reassigned.push(name.clone());
            }
            let mut measured =
                Measured { topic_id: view.topic_id, replicas, ..previous.unwrap_or_default() };
            if is_new_period {
                measured.peaks = [measured.peaks[1], measured.bytes()];
            }
            let size = |id: &BrokerId| seek(sizes.get_mut(id)?, name).copied();
            if let Some(bytes) = view.replicas.iter().filter_map(size).max() {
                measured.record(bytes, now, smoothing);
            }
            (name.clone(), measured)
        };
        self.partitions = observation.cluster.partitions.iter().map(update).collect();
        reassigned
    }

    pub(super) fn of(&self, partition: &TopicPartition) -> Option<&Measured> {
        self.partitions.get(partition)
    }

    /// Iterates over the measurements of all partitions, in the same order as the partitions of the
    /// last observation.
    pub(super) fn all(&self) -> impl Iterator<Item = &Measured> {
        self.partitions.values()
    }
}

/// Advances the sorted iterator `entries` to the partition `name`, and returns its value if it has
/// one. Looking up partitions in sorted order this way avoids a map search, which compares topic
/// names, for every replica.
fn seek<K: Borrow<TopicPartition>, V>(
    entries: &mut Peekable<impl Iterator<Item = (K, V)>>,
    name: &TopicPartition,
) -> Option<V> {
    loop {
        let key: &TopicPartition = entries.peek()?.0.borrow();
        match key.cmp(name) {
            Ordering::Less => entries.next(),
            Ordering::Equal => return entries.next().map(|(_, value)| value),
            Ordering::Greater => return None,
        };
    }
}
