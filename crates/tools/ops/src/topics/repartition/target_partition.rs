//! Compares the records that an earlier run copied with the ones that this run would write.

use std::collections::VecDeque;

use keld_client::Admin;
use keld_record::Record;
use keld_types::{IsolationLevel, Offset, TopicName, TopicPartition};

use crate::command_error::Failure;
use crate::decoded_batches;

/// A partition of the copy, as it was before this run.
pub(super) struct TargetPartition {
    partition: TopicPartition,
    end: Offset,
    /// The records that are fetched and not compared yet: at most one fetch.
    fetched: VecDeque<Record>,
    next_fetch: Offset,
}

impl TargetPartition {
    pub(super) fn new(partition: TopicPartition, end: i64) -> Self {
        let end = Offset::new(end);
        Self { partition, end, fetched: VecDeque::new(), next_fetch: Offset::ZERO }
    }

    /// Whether `record` has already been copied to `offset`. Fails if another record is there.
    /// Offsets must be passed in order.
    pub(super) async fn has(
        &mut self,
        admin: &Admin,
        offset: Offset,
        record: &Record,
    ) -> Result<bool, Failure> {
        if offset >= self.end {
            return Ok(false);
        }
        let partition = &self.partition;
        while self.next_fetch <= offset {
            let isolation = IsolationLevel::ReadUncommitted;
            let (batches, next) =
                decoded_batches::read(admin, partition, self.next_fetch, isolation).await?;
            if next <= self.next_fetch {
                return Err(Failure::failed(format!("{partition} ends before offset {offset}")));
            }
            self.fetched.extend(batches.into_iter().flat_map(|batch| batch.records));
            self.next_fetch = next;
        }

        // Compaction may have removed the record from the copy.
        if self.fetched.front().is_some_and(|found| found.offset == offset)
            && let Some(found) = self.fetched.pop_front()
            && (&found.key, &found.value, &found.headers)
                != (&record.key, &record.value, &record.headers)
        {
            let reason = format!("{partition} has another record at offset {offset}");
            return Err(not_a_copy(&partition.topic, &reason));
        }
        Ok(true)
    }
}

/// The error for an existing topic in which the copy cannot continue.
pub(super) fn not_a_copy(topic: &TopicName, reason: &str) -> Failure {
    Failure::failed(format!("topic {topic} exists and is not the start of this copy: {reason}"))
        .with_hint("choose another name, or delete that topic if an earlier copy left it")
}
