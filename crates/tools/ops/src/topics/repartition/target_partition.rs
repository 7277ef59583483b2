//! Compares the records that an earlier run copied with the ones that this run would write.

use std::collections::VecDeque;

use keld_client::Admin;
use keld_record::Record;
use keld_types::{IsolationLevel, Offset, TopicName, TopicPartition};

use crate::command_error::Failure;
use crate::decoded_batches;

/// The content of an offset in the copy, compared with a record of the source.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Slot {
    Free,
    Copied,
    Other,
}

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

    /// Compares `record` with the one at `offset`. Offsets must not decrease between calls.
    pub(super) async fn compare(
        &mut self,
        admin: &Admin,
        offset: Offset,
        record: &Record,
    ) -> Result<Slot, Failure> {
        if offset >= self.end {
            return Ok(Slot::Free);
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
        if let Some(found) = self.fetched.front().filter(|found| found.offset == offset) {
            if (&found.key, &found.value, &found.headers)
                != (&record.key, &record.value, &record.headers)
            {
                return Ok(Slot::Other);
            }
            self.fetched.pop_front();
        }
        Ok(Slot::Copied)
    }
}

/// The error for an existing topic in which the copy cannot continue.
pub(super) fn not_a_copy(topic: &TopicName, reason: &str) -> Failure {
    Failure::failed(format!("topic {topic} exists and is not the start of this copy: {reason}"))
        .with_hint("choose another name, or delete that topic if an earlier copy left it")
}
