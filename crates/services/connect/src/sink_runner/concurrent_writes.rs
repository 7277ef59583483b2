//! Writes the batches of several partitions at the same time, for a sink that can.

use std::time::Duration;

use keld_client::{ClientError, ConsumerRecord};
use keld_pipes::{RestartBackoff, Transform};
use keld_types::TopicPartition;

use super::{RECORDS_MAX, SinkRunner, TransformedBatch};
use crate::connector_traits::Batch;
use crate::pipe_error::PipeError;

/// How long the consumer polls between two parts of a long write, to stay in its group.
const KEEP_ALIVE_POLL: Duration = Duration::from_millis(10);

impl SinkRunner<'_> {
    /// The number of partitions to write at the same time.
    pub(super) fn concurrency(&self) -> usize {
        // After a `key` step, one key can have records and deletes in several partitions.
        let changes_key = self.job.pipe.steps.iter().any(Transform::changes_key);
        if changes_key { 1 } else { self.sink.concurrency() }
    }

    /// Adds the fetched records of other partitions to the `records` of a poll. During a backlog, a
    /// poll has only those of one partition.
    ///
    /// It waits for no response, so the result is like that of one larger poll: its events are
    /// still to be handled, and the records of a partition are adjacent.
    pub(super) async fn poll_other_partitions(
        &mut self,
        records: &mut Vec<ConsumerRecord>,
    ) -> Result<(), ClientError> {
        let mut is_full = records.len() >= RECORDS_MAX;
        while is_full {
            let mut polled = partitions_of(records);
            if polled.len() >= self.concurrency() {
                break;
            }

            self.consumer.pause(&polled)?;
            let more = self.consumer.poll(Duration::ZERO).await;

            // The next owner of a revoked partition reads its records again.
            let assigned = self.consumer.assignment();
            polled.retain(|partition| assigned.contains(partition));
            records.retain(|record| polled.contains(&record.partition));
            self.consumer.resume(&polled)?;

            let more = more?;
            is_full = more.len() >= RECORDS_MAX;
            records.extend(more);
        }
        Ok(())
    }

    /// Like [`Self::carry`], for `batches` of different partitions.
    pub(super) async fn carry_concurrently(
        &mut self,
        batches: Vec<Batch>,
    ) -> Result<(), PipeError> {
        let mut transformed = Vec::with_capacity(batches.len());
        for batch in batches {
            match self.transform(batch).await {
                Ok(batch) => transformed.push(batch),
                Err(error) => {
                    // The pipe stops only at the batch that has failed.
                    self.write_all(transformed).await?;
                    return Err(error);
                }
            }
        }
        self.write_all(transformed).await
    }

    /// Writes and commits the `pending` batches. Retries until that succeeds or the group
    /// rebalances.
    async fn write_all(&mut self, mut pending: Vec<TransformedBatch>) -> Result<(), PipeError> {
        let mut restarts = RestartBackoff::default();
        while !pending.is_empty() {
            self.job.permissions.check_inputs(&self.job.pipe)?;
            let batches: Vec<&Batch> = pending.iter().map(|it| &it.batch).collect();
            let wait = self.wait_for_sink();
            let results = self.sink.write_concurrently(&batches).await;
            drop(wait);

            // Commit before the backoff, so that a rebalance does not repeat what is written.
            let mut errors = Vec::new();
            for (batch, result) in std::mem::take(&mut pending).into_iter().zip(results) {
                match result {
                    Ok(Some(outcome)) => {
                        self.finish(batch, outcome).await?;
                        restarts = RestartBackoff::default();
                    }
                    Ok(None) => pending.push(batch),
                    Err(error) => {
                        errors.push(error);
                        pending.push(batch);
                    }
                }
            }

            let error = errors.into_iter().max_by_key(PipeError::retry_after);
            let is_same = match error {
                Some(error) => self.back_off(error, &mut restarts).await?,
                None if pending.is_empty() => true,
                None => self.rest(KEEP_ALIVE_POLL).await?,
            };
            if !is_same {
                break;
            }
        }
        Ok(())
    }
}

/// The partitions of `records`, in which those of one partition are adjacent.
fn partitions_of(records: &[ConsumerRecord]) -> Vec<TopicPartition> {
    let runs = records.chunk_by(|one, other| one.partition == other.partition);
    runs.filter_map(<[_]>::first).map(|record| record.partition.clone()).collect()
}
