//! The batch that `redrive` is about to produce, stored as the metadata of its committed offset.
//!
//! All records of a batch get the same timestamp. After an interruption, the next run finds the
//! records that did arrive by that timestamp and their content, and produces only the others. A
//! transaction would not do: share groups read uncommitted records by default.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use keld_client::{Admin, ConsumerRecord, OffsetSpec, ProducerRecord, SharedLog};
use keld_types::{IsolationLevel, Offset, TopicPartition};

use super::READ_BYTES;
use crate::command_error::Outcome;

/// A batch of dead-letter records that is about to be republished. It is first recorded with the
/// committed offset at which it starts, so that an interrupted run can be completed without
/// duplicates.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Intent {
    /// The offset that follows the batch's last dead-letter record.
    pub(super) until: Offset,
    /// The timestamp given to all republished records of this batch, in milliseconds since 1970.
    pub(super) timestamp: i64,
}

impl fmt::Display for Intent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "redriving until={} timestamp={}", self.until, self.timestamp)
    }
}

impl Intent {
    pub(super) fn parse(metadata: &str) -> Option<Self> {
        let (until, timestamp) =
            metadata.strip_prefix("redriving until=")?.split_once(" timestamp=")?;
        Some(Self { until: Offset::new(until.parse().ok()?), timestamp: timestamp.parse().ok()? })
    }

    /// Removes from a batch of dead-letter records those that an interrupted run has already
    /// republished.
    pub(super) async fn remove_produced(
        self,
        admin: &Admin,
        records: &mut Vec<ProducerRecord>,
    ) -> Outcome {
        let since = OffsetSpec::Timestamp(self.timestamp);
        let wanted: BTreeMap<_, _> =
            records.iter().filter_map(target).map(|at| (at, since)).collect();
        for (at, first) in admin.list_offsets(&wanted, IsolationLevel::ReadUncommitted).await? {
            let log = SharedLog::sharing(admin.client(), at.clone(), READ_BYTES);
            // Negative if the partition has no record that recent.
            let mut next = first?.offset;
            let end = log.end().await?;
            let is_missing = |record: &ProducerRecord| target(record).as_ref() == Some(&at);
            while (Offset::ZERO..end).contains(&next) && records.iter().any(is_missing) {
                let read = log.read(next, Duration::from_millis(200)).await?;
                for found in read.records.iter().filter(|found| found.timestamp == self.timestamp) {
                    if let Some(index) = records.iter().position(|record| is_same(record, found)) {
                        records.remove(index);
                    }
                }
                next = read.next;
            }
        }
        Ok(())
    }
}

fn target(record: &ProducerRecord) -> Option<TopicPartition> {
    Some(TopicPartition::new(record.topic.clone(), record.partition?))
}

fn is_same(record: &ProducerRecord, found: &ConsumerRecord) -> bool {
    (&record.topic, record.partition) == (&found.partition.topic, Some(found.partition.partition))
        && (&record.key, &record.value, &record.headers)
            == (&found.key, &found.value, &found.headers)
}
