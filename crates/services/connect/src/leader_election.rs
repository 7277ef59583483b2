//! Runs a pipe on one node at a time.
//!
//! The leader is the member of the pipe's consumer group that is assigned the only partition of
//! `__keld_pipes`.

use std::convert::Infallible;
use std::time::Duration;

use futures_util::future::BoxFuture;
use keld_client::{ClientError, ConsumerConfig, RebalanceEvent};
use keld_pipes::TOPIC;
use keld_types::{GroupId, TopicName};
use tokio::sync::watch;

use crate::config_store::make_topic;
use crate::pipe_context::{GroupWait, LEAVE_TIMEOUT, PipeContext, group_id, join};
use crate::pipe_error::PipeError;
use crate::pipe_progress::tagged;
use crate::sink_positions::Offsets;
use crate::status::PipeState;

/// The poll timeout of the consumer whose group membership elects the leader.
const POLL_TIMEOUT: Duration = Duration::from_secs(1);

/// The poll timeout during a sink's first [`POLL_TIMEOUT`], because an assignment does not end a
/// poll. A source gives the previous leader that time to release its slot or port.
const JOIN_POLL_TIMEOUT: Duration = Duration::from_millis(20);

/// Runs the future that `start` returns for as long as this node is the leader, and commits each
/// new value of `commits` to the group. Returns the error, or `None` if the pipe was cancelled.
pub(crate) async fn run_as_leader<'a>(
    job: &PipeContext,
    start: &(dyn Fn() -> BoxFuture<'a, Result<Infallible, PipeError>> + Sync),
    commits: Option<watch::Receiver<Offsets>>,
) -> Option<PipeError> {
    run_as_leader_of(job, group_id(&job.pipe), start, commits).await
}

/// Like [`run_as_leader`], among the nodes that join `group`.
pub(crate) async fn run_as_leader_of<'a>(
    job: &PipeContext,
    group: GroupId,
    start: &(dyn Fn() -> BoxFuture<'a, Result<Infallible, PipeError>> + Sync),
    mut commits: Option<watch::Receiver<Offsets>>,
) -> Option<PipeError> {
    let topics = [TopicName::new(TOPIC)];
    let config = ConsumerConfig { group: Some(group), ..ConsumerConfig::default() };
    // A cluster whose pipes all run with `keld pipe run` lacks the topic.
    if let Err(ClientError::Topic { .. }) = job.worker.client.topic(&topics[0], false).await
        && let Err(error) = make_topic(&job.worker.client, TOPIC).await
    {
        return Some(
            PipeError::from(error)
                .context(format!("cannot create {TOPIC}, which elects the pipe's node")),
        );
    }
    let mut consumer = match join(&job.worker.client, &job.pipe, topics, config) {
        Ok(consumer) => consumer,
        Err(error) => return Some(error.into()),
    };
    let mut running: Option<BoxFuture<'a, Result<Infallible, PipeError>>> = None;
    let mut group_wait = GroupWait::new(&job.report);
    let clock = &*job.worker.env.clock;
    let join_deadline = clock.monotonic() + POLL_TIMEOUT;
    let ended = loop {
        let is_joining = commits.is_some() && clock.monotonic() < join_deadline;
        let timeout = if is_joining { JOIN_POLL_TIMEOUT } else { POLL_TIMEOUT };
        let run = async {
            match &mut running {
                Some(run) => run.await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            () = job.end.cancelled() => break None,
            Err(reason) = run => break Some(reason),
            polled = consumer.poll(timeout) => {
                if let Err(error) = polled {
                    break Some(error.into());
                }
            }
        }
        group_wait.update(&consumer);
        for event in consumer.take_events() {
            running = None;
            if let RebalanceEvent::Assigned(partitions) = event
                && !partitions.is_empty()
            {
                // The partition serves only for leader election.
                consumer.pause(&partitions).ok();
                job.report.is(PipeState::Waiting, "starting");
                running = Some(start());
            }
        }
        if running.is_none() && clock.monotonic() >= join_deadline {
            job.report.stands_by();
        }

        if let Some(commits) = &mut commits
            && running.is_some()
            && commits.has_changed().unwrap_or(false)
        {
            let offsets = tagged(job, &commits.borrow_and_update());
            if consumer.commit_offsets(&offsets).await.is_err() {
                commits.mark_changed();
            }
        }
    };
    drop(running);
    // Leave the group, so that failover need not wait for the session timeout.
    consumer.close(LEAVE_TIMEOUT).await.ok();
    ended
}
