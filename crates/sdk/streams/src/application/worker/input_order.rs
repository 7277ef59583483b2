//! Looks up the end offsets that let a task with several inputs process them in timestamp order.
//!
//! An empty queue does not show that a partition has no records: its fetch may be slower than the
//! others. So before a task processes records beside an empty queue, it asks the leaders for the
//! last stable offsets, and reads up to those. The consumer's lag would not do, because it is as old
//! as the last fetch and includes open transactions.

use super::{BUSY_POLL_TIMEOUT, Worker};
use keld_client::{Admin, OffsetSpec};
use keld_transport::timer;
use keld_types::{IsolationLevel, Offset, TopicPartition};
use std::collections::BTreeMap;
use tokio::sync::oneshot;

/// A lookup in flight. It runs in the background, so that an unreachable leader does not stall the
/// tasks with one input.
#[derive(Debug)]
pub(super) struct PendingEnds {
    /// The high watermarks that the consumer knew when the lookup started.
    pub(super) written: BTreeMap<TopicPartition, Offset>,
    pub(super) ends: oneshot::Receiver<BTreeMap<TopicPartition, Offset>>,
}

impl Worker {
    /// Starts a lookup if a task needs one, and waits briefly for it. Returns whether it completed.
    pub(super) async fn look_up_input_ends(&mut self) -> bool {
        let Some(mut pending) = self.pending_ends.take().or_else(|| self.start_lookup()) else {
            return false;
        };

        let clock = &*self.process.env.clock;
        let deadline = clock.monotonic() + BUSY_POLL_TIMEOUT;
        let Ok(ends) = timer::until(clock, deadline, &mut pending.ends).await else {
            self.pending_ends = Some(pending);
            return false;
        };

        let ends = ends.unwrap_or_default();
        for work in self.tasks.values_mut() {
            let found = work.inputs.partitions().map(|partition| {
                Some((partition.clone(), *ends.get(partition)?, *pending.written.get(partition)?))
            });
            // A task needs the ends of all its inputs, or asks again.
            for (partition, end, written) in found.collect::<Option<Vec<_>>>().unwrap_or_default() {
                if let Some(input) = work.inputs.get_mut(&partition) {
                    input.set_end(end, written);
                }
            }
        }
        true
    }

    /// The high watermarks of `partitions`, as far as the consumer knows them.
    pub(super) fn high_watermarks<'p>(
        &self,
        partitions: impl Iterator<Item = &'p TopicPartition>,
    ) -> BTreeMap<TopicPartition, Offset> {
        let positions = self.consumer.next_offsets();
        let high_watermark = |partition: &TopicPartition| {
            let position = positions.get(partition).map_or(Offset::ZERO, |it| it.offset);
            (partition.clone(), position + self.consumer.lag(partition).unwrap_or(0))
        };
        partitions.map(high_watermark).collect()
    }

    fn start_lookup(&self) -> Option<PendingEnds> {
        let mut waiting = self.tasks.values().filter(|work| work.inputs.needs_ends()).peekable();
        waiting.peek()?;

        let written = self.high_watermarks(waiting.flat_map(|work| work.inputs.partitions()));
        let wanted = written.keys().map(|it| (it.clone(), OffsetSpec::Latest)).collect();
        let admin = Admin::new(self.client.clone());
        let (sender, ends) = oneshot::channel();
        let lookup = async move {
            match admin.list_offsets(&wanted, IsolationLevel::ReadCommitted).await {
                Ok(listed) => {
                    let ends =
                        listed.into_iter().filter_map(|(at, it)| Some((at, it.ok()?.offset)));
                    // The worker may have stopped.
                    drop(sender.send(ends.collect()));
                }
                Err(error) => tracing::warn!(%error, "joins wait: cannot look up the end offsets"),
            }
        };
        self.process.env.spawn.spawn("streams input ends", Box::pin(lookup));
        Some(PendingEnds { written, ends })
    }
}
