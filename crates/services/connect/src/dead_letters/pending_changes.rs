//! Finds the input topics that have changes among the dead letters which no redrive has processed.
//! A destination that keeps the rows of such a topic differs from its table.

use std::collections::BTreeMap;
use std::ops::Range;

use keld_client::{Admin, OffsetSpec};
use keld_record::Header;
use keld_types::{Offset, TopicPartition};

use super::{IS_CHANGE, LetterOrigin};
use crate::partition_scan::PartitionScan;
use crate::pipe_context::{PipeContext, redrive_group_id};
use crate::pipe_error::PipeError;
use crate::sink_progress::list_offsets;

/// How many older offsets of a partition one search reads. A pipe can have millions of dead letters that
/// are no changes.
const OLDER_OFFSETS_MAX: i64 = 100_000;

#[derive(Default)]
pub(crate) struct PendingChanges {
    /// The offsets that have been read in each partition of the dead-letter topic.
    read: BTreeMap<TopicPartition, Range<i64>>,
    /// The offset of the newest change of each input topic, in each of those partitions.
    newest: BTreeMap<(String, TopicPartition), Offset>,
}

impl PendingChanges {
    /// Whether the searches so far have found a change of `topic`.
    pub(crate) fn has(&self, topic: &str) -> bool {
        self.newest.keys().any(|(it, _)| it == topic)
    }

    /// Reads the new dead letters in `partitions`, which are all that the dead-letter topic has, and
    /// some of the older ones.
    pub(crate) async fn search(
        &mut self,
        job: &PipeContext,
        partitions: Vec<TopicPartition>,
    ) -> Result<(), PipeError> {
        let client = &job.worker.client;
        for (partition, end) in list_offsets(client, partitions.clone(), OffsetSpec::Latest).await?
        {
            self.extend(job, &partition, end.get()).await?;
        }
        self.newest.retain(|(_, partition), _| partitions.contains(partition));

        if !self.newest.is_empty() {
            let starts = list_offsets(client, partitions, OffsetSpec::Earliest).await?;
            let group = redrive_group_id(&job.pipe);
            let redriven = Admin::new(client.clone()).list_group_offsets(&group, None).await?;
            self.newest.retain(|(_, partition), offset| {
                let redriven = redriven.get(partition).and_then(|it| it.as_ref().ok());
                starts.get(partition).copied().max(redriven.map(|it| it.offset)) <= Some(*offset)
            });
        }
        Ok(())
    }

    async fn extend(
        &mut self,
        job: &PipeContext,
        partition: &TopicPartition,
        end: i64,
    ) -> Result<(), PipeError> {
        // A lower end means that the topic was recreated.
        let read = self.read.get(partition).filter(|it| it.end <= end).cloned();
        let read = read.unwrap_or_else(|| {
            self.newest.retain(|(_, it), _| it != partition);
            end..end
        });

        let mut start = 0.max(read.start - OLDER_OFFSETS_MAX);
        for offsets in [read.end..end, start..read.start].into_iter().filter(|it| !it.is_empty()) {
            let mut scan = PartitionScan::open(&job.worker.client, partition, offsets).await?;
            if scan.log_start.get() >= start {
                start = 0;
            }
            while let Some(letters) = scan.fetch().await? {
                for letter in &letters {
                    if Header::last_value(&letter.headers, IS_CHANGE).is_some()
                        && let Some(origin) = LetterOrigin::of(letter)
                        && origin.pipe == job.pipe.name
                    {
                        let key = (origin.topic.to_owned(), partition.clone());
                        let newest = self.newest.entry(key).or_insert(letter.offset);
                        *newest = letter.offset.max(*newest);
                    }
                }
            }
        }
        self.read.insert(partition.clone(), start..end);
        Ok(())
    }
}
