//! Replaces the patterns in a sink's `from` by topics, and notices when those change.
//!
//! A run of a pipe has a fixed list of topics, so sinks and permission checks never see a pattern.

use std::convert::Infallible;
use std::time::Duration;

use keld_client::{Admin, Client};
use keld_pipes::Pipe;
use keld_security::acl::AclOperation;
use keld_transport::timer;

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
        let client = Client::lazy(job.worker.env.clone(), job.worker.client.config().clone());
        Some(Self { job, admin: Admin::new(client) })
    }

    /// The pipe with the matching topics. As in Kafka, a pattern skips those that the pipe's owner
    /// may not read.
    async fn current(&self) -> Result<Pipe, PipeError> {
        let topics = self.admin.list_topics(false).await?;
        let names = topics.iter().map(|topic| topic.name.as_str());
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
            timer::sleep(&*self.job.worker.env.clock, INTERVAL).await;
        }
    }

    /// Ends the pipe's run once its topics are no longer those of `resolved`. The next run follows
    /// at once.
    pub(crate) async fn restart_on_change(&self, resolved: &Pipe) -> Infallible {
        loop {
            timer::sleep(&*self.job.worker.env.clock, INTERVAL).await;
            let current = self.current().await;
            if current.is_ok_and(|it| it.consumed_topics().ne(resolved.consumed_topics())) {
                tracing::info!(pipe = resolved.name, "the topics that match `from` have changed");
                self.job.end.cancel();
                return std::future::pending().await;
            }
        }
    }
}
