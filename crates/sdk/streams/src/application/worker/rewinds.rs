//! Follows the consumer when an input topic is recreated or truncated.

use super::{Worker, WorkerError};
use crate::application::changelog_reader;

impl Worker {
    /// Call before the polled records are queued. A stream continues with its state, but a table
    /// would keep the rows of the deleted topic.
    pub(super) fn apply_rewinds(&mut self) -> Result<(), WorkerError> {
        for rewind in self.consumer.take_rewinds() {
            if self.process.layout.logs.contains(&rewind.partition.topic) {
                changelog_reader::check_table(&rewind).map_err(WorkerError::Fatal)?;
            }

            // A lookup that is in flight may return the end of the old log.
            self.pending_ends = None;
            self.upstream_waits.clear();
            if let Some(stepper) = &mut self.stepper {
                stepper.forget_cut();
            }
            let mut tasks = self.tasks.values_mut();
            if let Some(input) = tasks.find_map(|work| work.inputs.get_mut(&rewind.partition)) {
                input.rewind(rewind.offset);
            }
        }
        Ok(())
    }
}
