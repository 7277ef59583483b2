//! The context of a running pipe, and the consumer group through which nodes share it.

use std::sync::Arc;
use std::time::Duration;

use keld_client::{Client, ClientError, Consumer, ConsumerConfig};
use keld_pipes::{Classes, Pipe};
use keld_types::{GroupId, TopicName};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::status::StatusReporter;
use crate::worker_context::WorkerContext;

/// The session timeout of a pipe's consumer group. After it, another node takes over the work of an
/// unresponsive member.
const SESSION_TIMEOUT: Duration = Duration::from_secs(6);

/// The heartbeat interval of a pipe's consumer group.
const HEARTBEAT: Duration = Duration::from_secs(1);

/// The timeout for leaving a pipe's consumer group.
pub(crate) const LEAVE_TIMEOUT: Duration = Duration::from_secs(2);

/// The configuration, status and cancellation token of one pipe on this node.
#[derive(Clone, Debug)]
pub(crate) struct PipeContext {
    pub(crate) place: WorkerContext,
    pub(crate) pipe: Arc<Pipe>,
    pub(crate) classes: watch::Receiver<Arc<Classes>>,
    pub(crate) report: Arc<StatusReporter>,
    pub(crate) end: CancellationToken,
}

/// The pipe's consumer group, `keld-pipe-NAME`.
pub(crate) fn group_id(pipe: &Pipe) -> GroupId {
    GroupId::new(format!("keld-pipe-{}", pipe.name))
}

/// Joins the pipe's consumer group. The caller commits offsets.
pub(crate) fn join(
    client: &Client,
    pipe: &Pipe,
    topics: impl IntoIterator<Item = TopicName>,
    config: ConsumerConfig,
) -> Result<Consumer, ClientError> {
    let config = ConsumerConfig {
        group: Some(group_id(pipe)),
        auto_commit: false,
        session_timeout: SESSION_TIMEOUT,
        heartbeat_interval: HEARTBEAT,
        create_topics: false,
        ..config
    };
    let mut consumer = Consumer::new(client, config)?;
    consumer.subscribe(topics)?;
    Ok(consumer)
}
