//! A pipe that is to run, and the group by which nodes share it.

use std::sync::Arc;
use std::time::Duration;

use keld_client::{Client, ClientError, Consumer, ConsumerConfig};
use keld_pipes::{Classes, Pipe};
use keld_types::{GroupId, TopicName};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::place::Place;
use crate::report::Report;

/// How long a node may be silent before another one takes its pipes over.
const SILENCE_MAX: Duration = Duration::from_secs(6);

/// How often a node says that it is there.
const HEARTBEAT: Duration = Duration::from_secs(1);

/// How long leaving a group may take.
pub(crate) const LEAVE_MAX: Duration = Duration::from_secs(2);

/// What a pipe needs to run.
#[derive(Clone, Debug)]
pub(crate) struct Job {
    pub(crate) place: Place,
    pub(crate) pipe: Arc<Pipe>,
    pub(crate) classes: watch::Receiver<Arc<Classes>>,
    pub(crate) report: Arc<Report>,
    pub(crate) end: CancellationToken,
}

/// Joins the group by which nodes share a pipe. Positions are committed by whoever reads.
pub(crate) fn join(
    client: &Client,
    pipe: &Pipe,
    topics: impl IntoIterator<Item = TopicName>,
    config: ConsumerConfig,
) -> Result<Consumer, ClientError> {
    let config = ConsumerConfig {
        group: Some(GroupId::new(format!("keld-pipe-{}", pipe.name))),
        auto_commit: false,
        session_timeout: SILENCE_MAX,
        heartbeat_interval: HEARTBEAT,
        create_topics: false,
        ..config
    };
    let mut consumer = Consumer::new(client, config)?;
    consumer.subscribe(topics)?;
    Ok(consumer)
}
