//! The context of a running pipe, and the consumer group through which nodes share it.

use std::sync::Arc;
use std::time::Duration;

use keld_client::{
    Assignor, Client, ClientError, Consumer, ConsumerConfig, ConsumerRecord, OffsetReset,
};
use keld_pipes::{Classes, Item, Payload, Pipe, PipeDirection, RedriveRequest};
use keld_record::{Header, TimestampType};
use keld_types::{
    GroupId, IsolationLevel, LeaderEpoch, Offset, PartitionIndex, TopicName, TopicPartition,
};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::input_tables::InputTables;
use crate::pipe_error::PipeError;
use crate::pipe_owner_acls::OwnerPermissions;
use crate::status::{StatusReporter, Wait};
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
    pub(crate) worker: WorkerContext,
    pub(crate) pipe: Arc<Pipe>,
    pub(crate) classes: watch::Receiver<Arc<Classes>>,
    pub(crate) report: Arc<StatusReporter>,
    pub(crate) permissions: Arc<OwnerPermissions>,
    pub(crate) tables: Arc<InputTables>,
    /// Whether the pipe is one of `keld pipe run`, which the cluster does not store.
    pub(crate) is_standalone: bool,
    /// The pipe with the topics that its patterns match now, if it has patterns.
    pub(crate) matched: Option<watch::Receiver<Arc<Pipe>>>,
    /// The pending request to process the pipe's dead letters again.
    pub(crate) redrive: watch::Receiver<Option<RedriveRequest>>,
    pub(crate) end: CancellationToken,
}

impl PipeContext {
    /// The pipe with the topics that an ordered sink has gained since this run began.
    pub(crate) fn current_pipe(&self) -> Arc<Pipe> {
        self.matched.as_ref().map_or_else(|| Arc::clone(&self.pipe), |it| Arc::clone(&it.borrow()))
    }

    /// Whether the pipe is a sink with `sink.transactions=true`.
    pub(crate) fn is_ordered_sink(&self) -> bool {
        self.pipe.target_topic().is_none()
            && matches!(&self.pipe.way, PipeDirection::Out { options, .. } if options.is("transactions"))
    }

    /// Logs a failure without the pipe's secrets: as a warning if a retry may succeed, and as an
    /// error if the user must act.
    pub(crate) fn log_failure(&self, error: &PipeError, event: &str) {
        let reason = self.pipe.redact(&error.to_string());
        let cause = error.cause_name();
        match error {
            PipeError::Unavailable { .. } => {
                tracing::warn!(pipe = self.pipe.name, cause, reason, "{event}")
            }
            PipeError::Config(_) | PipeError::Denied(_) | PipeError::Data(_) => {
                tracing::error!(pipe = self.pipe.name, cause, reason, "{event}")
            }
        }
    }
}

/// Reports a stall in the pipe's status while its consumer has not joined the group. Polling alone
/// would not show this, because it just returns no records.
pub(crate) struct GroupWait {
    report: Arc<StatusReporter>,
    wait: Option<Wait>,
}

impl GroupWait {
    const COORDINATOR: &str = "the group coordinator; if topic __consumer_offsets does not exist, \
        check that offsets.topic.replication.factor does not exceed the number of brokers";

    pub(crate) fn new(report: &Arc<StatusReporter>) -> Self {
        Self { report: Arc::clone(report), wait: Some(report.wait_for(Self::COORDINATOR)) }
    }

    /// Starts the stall timer if `consumer` is not a member of its group, and clears it once the
    /// consumer has joined. Call it after each poll.
    pub(crate) fn update(&mut self, consumer: &Consumer) {
        if consumer.member_id().is_some_and(|id| !id.is_empty()) {
            self.wait = None;
        } else if self.wait.is_none() {
            self.wait = Some(self.report.wait_for(Self::COORDINATOR));
        }
    }
}

/// The pipe's consumer group, `keld-pipe-NAME`.
pub(crate) fn group_id(pipe: &Pipe) -> GroupId {
    GroupId::new(format!("{}{}", keld_pipes::PIPE_ID_PREFIX, pipe.name))
}

/// The group whose offsets show which dead letters of `pipe` have been redriven.
pub(crate) fn redrive_group_id(pipe: &Pipe) -> GroupId {
    GroupId::new(format!("{}/errors.redrive", group_id(pipe)))
}

/// Joins the pipe's consumer group, unless `config` names another. The caller commits offsets.
pub(crate) fn join(
    client: &Client,
    pipe: &Pipe,
    topics: impl IntoIterator<Item = TopicName>,
    config: ConsumerConfig,
) -> Result<Consumer, ClientError> {
    let config = ConsumerConfig {
        group: config.group.clone().or_else(|| Some(group_id(pipe))),
        auto_commit: false,
        session_timeout: SESSION_TIMEOUT,
        heartbeat_interval: HEARTBEAT,
        create_topics: false,
        ..config
    };
    let mut consumer = Consumer::new(client, config)?.continuing_after_data_loss();
    consumer.subscribe(topics)?;
    Ok(consumer)
}

/// Creates a `read_committed` consumer of the topics `from`, as a member of the pipe's consumer
/// group. The `assignors` must be eager, because a rebalance discards the pipe's buffered records.
pub(crate) fn consume(
    job: &PipeContext,
    from: &[String],
    poll_records_max: usize,
    assignors: Vec<Assignor>,
) -> Result<Consumer, ClientError> {
    let config = ConsumerConfig {
        assignors,
        offset_reset: OffsetReset::Earliest,
        isolation: IsolationLevel::ReadCommitted,
        poll_records_max,
        ..ConsumerConfig::default()
    };
    let from = from.iter().map(|topic| TopicName::new(topic.as_str()));
    join(&job.worker.client, &job.pipe, from, config)
}

pub(crate) fn consumed_item(record: ConsumerRecord) -> Item {
    Item {
        topic: record.partition.topic.as_str().to_owned(),
        partition: record.partition.partition.get(),
        offset: record.offset.get(),
        timestamp_ms: record.timestamp,
        key: record.key,
        value: record.value.map_or(Payload::Nothing, Payload::Bytes),
        headers: record.headers.into_iter().map(|header| (header.key, header.value)).collect(),
        ..Item::default()
    }
}

/// The reverse of [`consumed_item`].
pub(crate) fn consumed_record(item: Item) -> ConsumerRecord {
    let topic = TopicName::new(item.topic.as_str());
    ConsumerRecord {
        partition: TopicPartition::new(topic, PartitionIndex::new(item.partition)),
        offset: Offset::new(item.offset),
        leader_epoch: LeaderEpoch::new(-1),
        timestamp: item.timestamp_ms,
        timestamp_type: TimestampType::CreateTime,
        value: item.bytes(),
        key: item.key,
        headers: item.headers.into_iter().map(|(key, value)| Header { key, value }).collect(),
    }
}
