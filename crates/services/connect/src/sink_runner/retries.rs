//! Continues after a sink has failed: with a retry, at a later snapshot, or without one table.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use keld_pipes::RestartBackoff;
use keld_pipes::change_event::SnapshotMark;
use keld_types::Offset;

use super::{POLL, SinkRunner, batches};
use crate::connector_traits::Batch;
use crate::pipe_error::PipeError;
use crate::status::PipeState;

impl SinkRunner<'_> {
    /// Handles a table that does not take `batch`, whose first consumed record is at `start`.
    pub(super) async fn skip_or_set_aside(
        &mut self,
        batch: &Batch,
        start: Offset,
        error: PipeError,
    ) -> Result<(), PipeError> {
        let topic = &batch.partition.topic;
        let replaces_rows = self.sink.replaces_rows(topic);
        let snapshot = self.failed.repairing_snapshot(topic, &error, replaces_rows).await?;
        let replaced = batch
            .items
            .iter()
            .rfind(|it| SnapshotMark::of(&it.headers).is_replaced_by(snapshot, it.timestamp_ms));
        if let Some(last) = replaced
            && !self.sink.may_be_change_log(topic).await
        {
            // The snapshot may have no row for this partition.
            let next = Offset::new(last.offset + 1);
            self.consumer.seek(&batch.partition, next)?;
            self.deferred.remove(&batch.partition);
            self.failed.remove(topic);
            let note =
                self.positions.committed_note(&batch.partition).unwrap_or_default().to_owned();
            self.commit(batch.partition.clone(), next, note).await;
            return Ok(());
        }

        let retry_at = self.failed.add(topic, error, Duration::ZERO)?;
        Ok(self.pause_at(&batch.partition, start, retry_at)?)
    }

    /// Calls the sink with `input` until that succeeds. Returns `None` if the group rebalances first.
    pub(super) async fn retry<Input: Sync, Output: Send>(
        &mut self,
        input: &Input,
        call: impl for<'c> Fn(&'c mut Self, &'c Input) -> BoxFuture<'c, Result<Output, PipeError>>,
    ) -> Result<Option<Output>, PipeError> {
        let mut restarts = RestartBackoff::default();
        let mut has_failed = false;
        loop {
            let wait = self.wait_for_sink();
            let result = call(self, input).await;
            drop(wait);

            match result {
                Ok(output) => {
                    if has_failed {
                        self.job.report.is(PipeState::Running, "");
                    }
                    return Ok(Some(output));
                }
                Err(error) => {
                    if !self.back_off(error, &mut restarts).await? {
                        return Ok(None);
                    }
                }
            }
            has_failed = true;
            // The pipe's owner may have lost access during the backoff.
            self.job.permissions.check_inputs(&self.job.pipe)?;
        }
    }

    /// Reports a sink failure and backs off. Returns false if the group rebalanced meanwhile.
    pub(super) async fn back_off(
        &mut self,
        error: PipeError,
        restarts: &mut RestartBackoff,
    ) -> Result<bool, PipeError> {
        let pause = restarts.failed(Duration::ZERO).max(error.retry_after());
        self.job.log_failure(&error, &format!("sink failed: retrying in {} s", pause.as_secs()));
        self.job.report.is(PipeState::Failed, &error.to_string());

        let is_same = self.rest(pause).await?;
        if is_same {
            self.job.report.restarted();
        } else {
            // The failed call may now be another node's, so its error expires as after a restart.
            self.job.report.failed(&error.to_string(), Duration::ZERO, Duration::ZERO);
            self.job.report.is(PipeState::Running, "");
        }
        Ok(is_same)
    }

    /// Waits for `pause`, and keeps polling with all partitions paused so that the consumer stays
    /// in its group. Returns false if the group rebalances.
    pub(super) async fn rest(&mut self, pause: Duration) -> Result<bool, PipeError> {
        let clock = Arc::clone(&self.job.worker.env.clock);
        let until = clock.monotonic() + pause;
        while clock.monotonic() < until {
            let held = self.consumer.assignment();
            self.consumer.pause(&held)?;
            let left = until.saturating_sub(clock.monotonic());
            let mut records = self.consumer.poll(left.min(POLL)).await?;
            let has_rebalanced = self.take_partitions().await?;
            self.inputs.screen(&mut self.consumer, &mut records).await?;
            // Records can only come from newly assigned partitions. Seek back to read them again.
            for batch in batches(records) {
                if let Some(first) = batch.items.first() {
                    self.consumer.seek(&batch.partition, Offset::new(first.offset))?;
                }
            }
            if has_rebalanced {
                return Ok(false);
            }
        }
        let held = self.consumer.assignment();
        self.consumer.resume(&held)?;
        Ok(true)
    }
}
