//! Stops a cluster whose destination or database has been claimed by its successor, and reports what
//! a predecessor has left there (`docs/design/failover.md`).

use std::ops::Range;
use std::sync::Arc;

use keld_client::Client;
use keld_pipes::{Change, GapCause, InputGap, Pipe, Term};
use keld_types::TopicPartition;

use crate::config_store::PipeStore;
use crate::input_tables::InputTables;
use crate::pipe_context::PipeContext;
use crate::pipe_error::PipeError;

/// This cluster's term for one pipe. The default is that of a command, which no claim stops.
#[derive(Clone, Debug, Default)]
pub(crate) struct TermFence {
    pub(crate) term: Term,
    pipe: Option<FencedPipe>,
}

#[derive(Clone, Debug)]
struct FencedPipe {
    client: Client,
    pipe: Arc<Pipe>,
    tables: Arc<InputTables>,
    /// Whether the pipe may pause all others.
    may_depose: bool,
}

impl TermFence {
    pub(crate) fn new(job: &PipeContext, term: Term) -> Self {
        let pipe = FencedPipe {
            client: job.worker.client.clone(),
            pipe: Arc::clone(&job.pipe),
            tables: Arc::clone(&job.tables),
            // The owner of a destination could otherwise stop the pipes of all users.
            may_depose: !job.is_standalone && job.permissions.is_administrators(),
        };
        Self { term, pipe: Some(pipe) }
    }

    /// The fence that `pipe` would have in `term`. It pauses no pipe.
    pub(crate) fn of_drill(client: &Client, pipe: &Arc<Pipe>, term: Term) -> Self {
        let (client, pipe) = (client.clone(), Arc::clone(pipe));
        let pipe = FencedPipe { client, pipe, tables: Arc::default(), may_depose: false };
        Self { term, pipe: Some(pipe) }
    }

    /// The claim that must replace `found`, if any. A cluster that has taken over from none has none.
    pub(crate) fn claim(&self, found: &str) -> Option<String> {
        let is_due = self.term.number > 0 && parse(found).as_ref() != Some(&self.term);
        is_due.then(|| serde_json::json!(self.term).to_string())
    }

    /// Fails if `found`, the claim that the other system has stored, replaces this cluster's term.
    /// `release` says how to remove that claim.
    pub(crate) async fn check(
        &self,
        found: &str,
        release: impl FnOnce() -> String,
    ) -> Result<(), PipeError> {
        let found = parse(found).filter(|found| *found != self.term);
        let Some((found, FencedPipe { client, pipe, may_depose, .. })) =
            found.zip(self.pipe.as_ref())
        else {
            return Ok(());
        };
        let metadata = Box::pin(client.refresh_topics([], false)).await?;
        if !self.term.is_replaced_by(metadata.cluster_id.as_deref().unwrap_or_default(), &found) {
            return Ok(());
        }

        let reason = format!(
            "cluster {:.40} has taken over pipe {}; if that cluster is gone for good, {}",
            found.cluster.escape_debug().to_string(),
            pipe.name,
            pipe.redact(&release())
        );
        if *may_depose {
            tracing::error!(reason, "pausing all pipes");
            let mut store = PipeStore::without_statuses(client);
            let depose = Change::Depose(reason.clone());
            Box::pin(store.note(&depose)).await.map_err(PipeError::unavailable)?;
        }
        Err(PipeError::config(reason))
    }

    /// Stores that the destination keeps records at the `offsets` of `partition`, which a failover has
    /// lost. The caller then converts the destination's position, so that this happens once.
    pub(crate) async fn report_surplus(
        &self,
        partition: &TopicPartition,
        offsets: Range<i64>,
    ) -> Result<(), PipeError> {
        let Some(FencedPipe { client, pipe, tables, .. }) = &self.pipe else { return Ok(()) };
        let topic = partition.topic.to_string();
        // The failover has requested a snapshot, which repairs a copy.
        if pipe.writes_copies() && Box::pin(tables.origin(client, &topic)).await?.is_some() {
            return Ok(());
        }

        let gap = InputGap {
            topic_id: client.topic(&partition.topic, false).await?.id.to_string(),
            offsets: [(partition.partition.get(), (offsets.start, offsets.end))].into(),
            snapshot: None,
            cause: GapCause::Surplus,
        };
        tracing::warn!(pipe = pipe.name, "{}", gap.describe(&topic));
        let change = Change::Gap { pipe: pipe.name.clone(), topic, gap };
        let mut store = PipeStore::without_statuses(client);
        Box::pin(store.note(&change)).await.map_err(PipeError::unavailable)
    }
}

/// The term in a stored claim. Other text is no claim.
pub(crate) fn parse(claim: &str) -> Option<Term> {
    serde_json::from_str(claim).ok()
}
