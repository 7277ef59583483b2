//! Follows the consumer when it moves back, because a topic was recreated or its log was truncated.

use keld_client::{ConsumerRecord, GroupOffset, Rewind, RewindCause};
use keld_types::{LeaderEpoch, Offset, TopicPartition};

use super::SinkRunner;
use crate::pipe_error::PipeError;
use crate::pipe_progress;
use crate::sink_positions::Offsets;

impl SinkRunner<'_> {
    /// Handles the rewinds of the last poll. Their partitions' `records` are read again.
    pub(super) async fn follow_rewinds(
        &mut self,
        records: &mut Vec<ConsumerRecord>,
    ) -> Result<(), PipeError> {
        let rewinds = self.consumer.take_rewinds().into_iter();
        let (recreated, truncated): (Vec<Rewind>, Vec<Rewind>) =
            rewinds.partition(|rewind| rewind.cause == RewindCause::Recreated);

        if !recreated.is_empty() {
            let partitions: Vec<TopicPartition> =
                recreated.into_iter().map(|it| it.partition).collect();
            for partition in &partitions {
                self.consumer.seek(partition, Offset::ZERO)?;
            }
            records.retain(|record| !partitions.contains(&record.partition));
            // This comes first, because a committed offset makes the topic look known.
            Box::pin(self.inputs.start_over(&partitions)).await?;
            Box::pin(self.start_over(&partitions)).await?;
        }
        if !truncated.is_empty() {
            Box::pin(self.restart_below(truncated)).await?;
        }
        Ok(())
    }

    /// Makes the sink begin `partitions` anew, because their topic was recreated.
    async fn start_over(&mut self, partitions: &[TopicPartition]) -> Result<(), PipeError> {
        // An offset of the old topic may have been committed since, and the flush below can fail.
        self.positions.forget(partitions);
        for partition in partitions {
            if self.inputs.may_commit(partition) {
                self.commit(partition.clone(), Offset::ZERO, String::new()).await;
            }
        }

        let _wait = self.wait_for_sink();
        let mut safe = self.sink.settle(true).await?;
        safe.retain(|(partition, _)| !partitions.contains(partition));
        if !safe.is_empty() {
            self.commit_settled(safe).await;
        }

        self.sink.leave(partitions);
        for partition in partitions {
            self.sink.begin(partition, "").await?;
        }
        Ok(())
    }

    /// Restarts the pipe with positions that are not above the `truncations`. If this is interrupted,
    /// the next consumer finds them again from the committed offsets.
    async fn restart_below(&mut self, truncations: Vec<Rewind>) -> Result<(), PipeError> {
        // The buffers have lost records, which a last flush would commit.
        let partitions: Vec<_> = truncations.iter().map(|it| it.partition.clone()).collect();
        self.sink.leave(&partitions);
        let mut committed = self.consumer.committed(&partitions).await?;

        let mut stored = Vec::new();
        let mut offsets = Offsets::new();
        for Rewind { partition, offset, .. } in truncations {
            let commit = committed.remove(&partition).and_then(Result::ok);
            let epoch = commit.as_ref().map_or(LeaderEpoch::NONE, |it| it.leader_epoch);
            stored.push(pipe_progress::truncation(self.job, &partition, offset, epoch).await?);
            if let Some(commit) = commit.filter(|it| it.offset > offset) {
                offsets.insert(partition, GroupOffset::new(offset, commit.metadata));
            }
        }

        pipe_progress::store_truncations(self.job, stored).await?;
        self.consumer.commit_offsets(&offsets).await?;
        pipe_progress::restart(self.job).await
    }
}
