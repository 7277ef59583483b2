//! Replaces the patterns in a sink's `from` by topics, and notices when those change.
//!
//! Sinks and permission checks get a list of topics, and never see a pattern.
//!
//! A change restarts the pipe on each node, and each restart rebalances its group. That would abort
//! the transaction of an ordered sink for as long as its source finds tables, so such a sink takes
//! new topics between two transactions.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use keld_client::{Admin, Client};
use keld_pipes::Pipe;
use keld_security::acl::AclOperation;
use keld_transport::timer;
use tokio::sync::watch;

use crate::pipe_context::PipeContext;
use crate::pipe_error::PipeError;

/// How often a pipe with a pattern lists the cluster's topics.
const INTERVAL: Duration = Duration::from_secs(5);

/// Matches the patterns of one pipe against the cluster's topics.
pub(crate) struct TopicMatcher<'a> {
    job: &'a PipeContext,
    /// It has its own client, so that the worker's does not cache all topics.
    admin: Admin,
}

impl<'a> TopicMatcher<'a> {
    /// Returns `None` if the pipe has no pattern.
    pub(crate) fn of(job: &'a PipeContext) -> Option<Self> {
        job.pipe.topic_patterns().next()?;
        // The pipe's own network may not reach the broker.
        let network = job.worker.client.env().network.clone();
        let env = keld_env::Env { network, ..job.worker.env.clone() };
        let client = Client::lazy(env, job.worker.client.config().clone());
        Some(Self { job, admin: Admin::new(client) })
    }

    /// The pipe with the matching topics. As in Kafka, a pattern skips those that the pipe's owner
    /// may not read.
    async fn current(&self) -> Result<Pipe, PipeError> {
        // In this order, a table that gets its first row is in one of the lists.
        let PipeContext { worker, pipe, tables, .. } = self.job;
        let mut absent = Vec::new();
        let mut captured = Vec::new();
        if pipe.writes_copies() {
            let deadline = worker.env.clock.monotonic() + INTERVAL;
            timer::until(&*worker.env.clock, deadline, tables.refresh_if_allowed(&worker.client))
                .await
                .ok();
            absent = tables.unused_topics();
            captured = tables.topics();
        }
        let topics = self.admin.list_topics(false).await?;
        let listed: BTreeSet<&str> = topics.iter().map(|topic| topic.name.as_str()).collect();

        // A deleted topic stays an input, so that its table is reported and read again.
        captured.retain(|topic| !listed.contains(topic.as_str()) && pipe.consumes(topic));
        for topic in captured {
            if Box::pin(tables.is_deleted(&worker.client, &topic)).await {
                absent.push(topic);
            }
        }

        let names = listed.iter().copied().chain(absent.iter().map(String::as_str));
        let names = names.filter(|name| self.job.pipe.consumes(name));
        let is_readable =
            |name: &&str| self.job.permissions.check(AclOperation::Read, name).is_ok();
        Ok(self.job.pipe.with_topics(names.filter(is_readable)))
    }

    /// Waits until the pipe has a topic to read, and returns it with its topics.
    pub(crate) async fn resolve(&self) -> Result<Pipe, PipeError> {
        loop {
            let pipe = self.current().await?;
            if pipe.consumed_topics().next().is_some() {
                self.job.report.warn("");
                return Ok(pipe);
            }
            self.job.report.warn("`from` matches no topic that the pipe's owner may read");
            self.job.report.opened();
            timer::sleep(&*self.job.worker.env.clock, INTERVAL).await;
        }
    }

    /// Passes new topics to an ordered sink through `matched`. After any other change, it ends the
    /// pipe's run, and the next run follows at once.
    pub(crate) async fn follow(&self, matched: &watch::Sender<Arc<Pipe>>) -> Infallible {
        loop {
            timer::sleep(&*self.job.worker.env.clock, INTERVAL).await;
            let Ok(current) = self.current().await else { continue };
            let earlier = Arc::clone(&matched.borrow());
            if current.consumed_topics().eq(earlier.consumed_topics()) {
                continue;
            }

            tracing::info!(pipe = current.name, "the topics that match `from` have changed");
            if !self.job.is_ordered_sink()
                || !current.input_topics().is_superset(&earlier.input_topics())
            {
                self.job.end.cancel();
                std::future::pending::<Infallible>().await;
            }
            matched.send_replace(Arc::new(current));
        }
    }
}
