//! Finds the outputs of a pipe into which other pipes copy other topics
//! (`docs/design/removals.md#shared-topics`).

use std::collections::BTreeSet;
use std::time::Duration;

use keld_env::Monotonic;
use keld_pipes::Pipe;

use crate::config_store::PipeStore;
use crate::pipe_context::PipeContext;
use crate::pipe_error::PipeError;
use crate::topic_origins::read_copiers;

/// How long the list of pipes is used for the many records of a snapshot.
const LIST_AGE_MAX: Duration = Duration::from_secs(1);

pub(super) struct OtherWriters<'a> {
    job: &'a PipeContext,
    store: PipeStore,
    topics: BTreeSet<String>,
    expires_at: Monotonic,
}

impl<'a> OtherWriters<'a> {
    pub(super) fn new(job: &'a PipeContext) -> Self {
        let store = PipeStore::without_statuses(&job.worker.client);
        Self { job, store, topics: BTreeSet::new(), expires_at: Monotonic::ZERO }
    }

    /// Whether another pipe copies another input to `topic`. For a truncation, the answer is current.
    pub(super) async fn share(
        &mut self,
        topic: &str,
        is_truncation: bool,
    ) -> Result<bool, PipeError> {
        let PipeContext { worker, pipe, classes, .. } = self.job;
        let now = worker.env.clock.monotonic();
        if is_truncation || now >= self.expires_at {
            let is_other = |it: &&Pipe| {
                it.name != pipe.name && !it.consumed_topics().eq(pipe.consumed_topics())
            };
            let pipes = read_copiers(&mut self.store).await?;
            let classes = classes.borrow();
            self.topics =
                pipes.iter().filter(is_other).flat_map(|it| it.event_topics(&classes)).collect();
            self.expires_at = now + LIST_AGE_MAX;
        }
        Ok(self.topics.contains(topic))
    }
}
