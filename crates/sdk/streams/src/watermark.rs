//! A task's watermark: the event time up to which all of its inputs have been read.
//!
//! The watermark is the minimum over the task's input partitions and over the upstream tasks that
//! write its repartition topics. It is unknown until each of them has reported, and an unknown
//! watermark closes no window. Their values are committed with the task's offsets.

use bytes::Bytes;
use keld_record::Header;
use keld_types::TopicName;
use std::collections::BTreeMap;

/// The value of a watermark that is not known yet. It is below every valid timestamp.
pub(crate) const UNKNOWN: i64 = -1;

/// The name of the only header of a watermark record.
const HEADER: &str = "__streams.watermark";

/// A task that writes to a repartition topic.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct UpstreamTask {
    pub(crate) subtopology: usize,
    pub(crate) partition: i32,
}

/// A record in a repartition topic that announces an upstream task's watermark.
///
/// Its key and value are null. Its one header has this big-endian value:
///
/// | bytes | field |
/// |---|---|
/// | 0 to 7 | the index of the sender's subtopology |
/// | 8 to 11 | the sender's partition |
/// | 12 to 19 | the watermark in Unix milliseconds |
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct WatermarkRecord {
    pub(crate) sender: UpstreamTask,
    pub(crate) watermark: i64,
}

impl WatermarkRecord {
    pub(crate) fn to_header(self) -> Header {
        let mut value = (self.sender.subtopology as u64).to_be_bytes().to_vec();
        value.extend(self.sender.partition.to_be_bytes());
        value.extend(self.watermark.to_be_bytes());
        Header::new(HEADER, value)
    }

    /// Parses a record's key, value and headers. Returns `None` for a data record.
    pub(crate) fn parse(
        (key, value): (Option<&Bytes>, Option<&Bytes>),
        headers: &[Header],
    ) -> Option<Self> {
        let (None, None, [header]) = (key, value, headers) else { return None };
        let fields = header.value.as_deref().filter(|_| header.key == HEADER)?;
        let (subtopology, fields) = fields.split_first_chunk()?;
        let (partition, watermark) = fields.split_first_chunk()?;
        let sender = UpstreamTask {
            subtopology: usize::try_from(u64::from_be_bytes(*subtopology)).ok()?,
            partition: i32::from_be_bytes(*partition),
        };
        Some(Self { sender, watermark: i64::from_be_bytes(watermark.try_into().ok()?) })
    }
}

/// The task's partition of an input topic that is not a repartition topic.
#[derive(Clone, Debug)]
struct InputPartition {
    watermark: i64,
    /// The wall-clock time of the last record, or of the task's start, in Unix milliseconds.
    active_ms: i64,
    /// The watermark up to which the topic's writer has delivered, or `i64::MAX` if none is awaited.
    released: i64,
}

impl InputPartition {
    fn effective(&self) -> i64 {
        self.watermark.min(self.released)
    }
}

/// Computes one task's watermark from its inputs.
#[derive(Clone, Debug)]
pub(crate) struct WatermarkTracker {
    idle_timeout_ms: i64,
    partitions: BTreeMap<TopicName, InputPartition>,
    /// The last watermark of each upstream task, by repartition topic.
    upstream: BTreeMap<TopicName, BTreeMap<UpstreamTask, i64>>,
}

impl WatermarkTracker {
    /// Creates a tracker without inputs.
    pub(crate) fn new(idle_timeout_ms: i64) -> Self {
        Self { idle_timeout_ms, partitions: BTreeMap::new(), upstream: BTreeMap::new() }
    }

    pub(crate) fn add_input(&mut self, topic: TopicName, wall_ms: i64) {
        let input = InputPartition { watermark: UNKNOWN, active_ms: wall_ms, released: i64::MAX };
        self.partitions.insert(topic, input);
    }

    /// Holds the watermark of the input `topic` back until [`release`](Self::release).
    pub(crate) fn hold(&mut self, topic: &TopicName) {
        if let Some(partition) = self.partitions.get_mut(topic) {
            partition.released = UNKNOWN;
        }
    }

    /// The watermark that the input `topic` would have if it were not held back.
    pub(crate) fn held(&self, topic: &TopicName) -> Option<i64> {
        self.partitions.get(topic).filter(|it| it.watermark > it.released).map(|it| it.watermark)
    }

    pub(crate) fn release(&mut self, topic: &TopicName, watermark: i64) {
        if let Some(partition) = self.partitions.get_mut(topic) {
            partition.released = partition.released.max(watermark);
        }
    }

    pub(crate) fn add_upstream(&mut self, topic: TopicName, task: UpstreamTask) {
        self.upstream.entry(topic).or_default().insert(task, UNKNOWN);
    }

    /// Returns the task's watermark in Unix milliseconds, or [`UNKNOWN`].
    pub(crate) fn watermark(&self) -> i64 {
        let inputs = self.partitions.values().map(InputPartition::effective);
        let upstream = self.upstream.values().flat_map(BTreeMap::values).copied();
        inputs.chain(upstream).min().unwrap_or(UNKNOWN)
    }

    pub(crate) fn is_repartition_topic(&self, topic: &TopicName) -> bool {
        self.upstream.contains_key(topic)
    }

    /// Observes a data record with a valid timestamp. In a repartition topic it has no effect,
    /// because the records of several upstream tasks are interleaved there.
    pub(crate) fn observe_record(&mut self, topic: &TopicName, timestamp: i64, wall_ms: i64) {
        if let Some(partition) = self.partitions.get_mut(topic) {
            partition.watermark = partition.watermark.max(timestamp);
            partition.active_ms = wall_ms;
        }
    }

    /// Observes a watermark record. A restarted upstream task can send a lower one than before.
    pub(crate) fn observe_upstream(&mut self, topic: &TopicName, record: WatermarkRecord) {
        let tasks = self.upstream.get_mut(topic);
        if let Some(watermark) = tasks.and_then(|tasks| tasks.get_mut(&record.sender)) {
            *watermark = record.watermark.max(*watermark);
        }
    }

    /// Whether the task's partition of `topic` has had no record for the idle timeout.
    pub(crate) fn is_idle(&self, topic: &TopicName, wall_ms: i64) -> bool {
        let partition = self.partitions.get(topic);
        partition.is_some_and(|it| wall_ms.saturating_sub(it.active_ms) >= self.idle_timeout_ms)
    }

    /// Observes that the task has processed every record that its partition of `topic` held at the
    /// time `wall_ms`. If the partition was idle then, its watermark follows the wall clock.
    pub(crate) fn observe_end(&mut self, topic: &TopicName, wall_ms: i64) {
        if self.is_idle(topic, wall_ms)
            && let Some(partition) = self.partitions.get_mut(topic)
        {
            let by_clock = wall_ms.saturating_sub(self.idle_timeout_ms);
            partition.watermark = partition.watermark.max(by_clock);
        }
    }

    /// The earliest wall-clock time since which an input partition has had no record, or `i64::MAX`.
    pub(crate) fn quiet_since_ms(&self) -> i64 {
        self.partitions.values().map(|partition| partition.active_ms).min().unwrap_or(i64::MAX)
    }

    /// The lowest watermark that a partition with only old records gets once it is idle.
    pub(crate) fn backfill_end_ms(&self) -> Option<i64> {
        let behind = self.partitions.values().filter(|it| it.watermark < it.active_ms);
        behind.map(|partition| partition.active_ms).min()
    }

    /// The watermark of the input `topic`, or those of the tasks that write it.
    pub(crate) fn values(&self, topic: &TopicName) -> Vec<i64> {
        let upstream = self.upstream.get(topic).into_iter().flat_map(BTreeMap::values).copied();
        self.partitions
            .get(topic)
            .map(InputPartition::effective)
            .into_iter()
            .chain(upstream)
            .collect()
    }

    /// Continues from earlier [`values`](Self::values) of `topic`. If it has other writers now, they
    /// all start at the lowest, up to which windows have closed.
    pub(crate) fn load(&mut self, topic: &TopicName, values: &[i64]) {
        let writers = self.values(topic).len();
        if values.len() != writers {
            let lowest = values.iter().copied().min().unwrap_or(UNKNOWN);
            return self.load(topic, &vec![lowest; writers]);
        }

        let partition = self.partitions.get_mut(topic).map(|it| &mut it.watermark);
        let upstream = self.upstream.get_mut(topic).into_iter().flat_map(BTreeMap::values_mut);
        for (watermark, value) in partition.into_iter().chain(upstream).zip(values) {
            *watermark = *value;
        }
        self.release(topic, values.first().copied().unwrap_or(UNKNOWN));
    }

    /// Restarts the idle timeouts, because the task will read its uncommitted records again.
    pub(crate) fn note_activity(&mut self, wall_ms: i64) {
        self.partitions.values_mut().for_each(|partition| partition.active_ms = wall_ms);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn from(partition: i32, watermark: i64) -> WatermarkRecord {
        WatermarkRecord { sender: UpstreamTask { subtopology: 1, partition }, watermark }
    }

    #[test]
    fn the_slowest_upstream_task_sets_the_watermark() {
        let (topic, mut tracker) = (TopicName::new("shuffle"), WatermarkTracker::new(10));
        (0..2).for_each(|partition| tracker.add_upstream(topic.clone(), from(partition, 0).sender));
        tracker.observe_upstream(&topic, from(0, 900));
        tracker.observe_record(&topic, 900, 0);
        tracker.observe_end(&topic, 5000);
        assert_eq!(tracker.watermark(), UNKNOWN);
        tracker.observe_upstream(&topic, from(1, 40));
        tracker.observe_upstream(&topic, from(1, 7));
        assert_eq!(tracker.watermark(), 40);
        assert_eq!(tracker.values(&topic), [900, 40]);

        tracker.load(&topic, &[60]);
        assert_eq!(tracker.values(&topic), [60, 60], "the number of writers has changed");
        tracker.load(&topic, &[60, UNKNOWN]);
        assert_eq!(tracker.watermark(), UNKNOWN);
        tracker.observe_upstream(&topic, from(1, 70));
        assert_eq!(tracker.watermark(), 60);
    }

    #[test]
    fn only_an_idle_partition_that_is_read_to_its_end_follows_the_clock() {
        let (topic, mut tracker) = (TopicName::new("orders"), WatermarkTracker::new(10));
        tracker.add_input(topic.clone(), 1000);
        tracker.observe_record(&topic, 5, 1005);
        tracker.observe_end(&topic, 1014);
        assert_eq!(tracker.watermark(), 5);
        tracker.observe_end(&topic, 1015);
        assert_eq!(tracker.watermark(), 1005);
        // An end offset from before a rollback does not show that the partition is idle now.
        tracker.note_activity(1030);
        tracker.observe_end(&topic, 1029);
        assert_eq!(tracker.watermark(), 1005);
    }

    #[test]
    fn neither_records_nor_the_clock_overtake_an_awaited_writer() {
        let topic = TopicName::new("minutes");
        let mut tracker = WatermarkTracker::new(10);
        tracker.add_input(topic.clone(), 1000);
        tracker.hold(&topic);
        tracker.observe_record(&topic, 50, 1000);
        tracker.observe_end(&topic, 2000);
        assert_eq!((tracker.watermark(), tracker.held(&topic)), (UNKNOWN, Some(1990)));

        tracker.release(&topic, 40);
        assert_eq!(tracker.values(&topic), [40]);
        tracker.load(&topic, &[60]);
        assert_eq!((tracker.watermark(), tracker.held(&topic)), (60, None));
    }

    #[test]
    fn a_watermark_record_has_no_key_no_value_and_one_complete_header() {
        let (record, data) = (from(3, 1_700_000_000_000), Bytes::from("x"));
        let header = record.to_header();
        let parse = |key, headers: &[Header]| WatermarkRecord::parse((key, None), headers);
        assert_eq!(parse(None, std::slice::from_ref(&header)), Some(record));
        assert_eq!(parse(Some(&data), std::slice::from_ref(&header)), None);
        assert_eq!(parse(None, &[header.clone(), header]), None);
        assert_eq!(parse(None, &[Header::new(HEADER, vec![0; 19])]), None);
        assert_eq!(parse(None, &[Header::new("other", vec![0; 20])]), None);
    }
}
