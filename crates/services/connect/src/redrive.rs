//! Processes a pipe's dead letters again when `keld topic redrive` has stored a request
//! (`docs/design/dead-letters-and-masks.md#redrive`). `keld replay` stores its tasks in the same way.
//!
//! One node does the work. A pipe that consumes topics does nothing else meanwhile, so that no newer
//! record is written between the search for one and the write.

mod newer_records;
mod progress;
mod replaced_rows;
mod replay_task;
mod to_sink;
mod to_source;

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use keld_client::{Assignor, Consumer, ConsumerConfig, OffsetReset};
use keld_pipes::replay::ReplayTask;
use keld_pipes::{Change, Counts, Item, PipeDirection, RedriveRequest};
use keld_security::acl::AclOperation;
use keld_types::TopicName;

use self::newer_records::KeyColumns;
use self::progress::{JOIN_POLL_TIMEOUT, POLL_INTERVAL_MAX, Progress};
use self::to_sink::SinkTarget;
use crate::config_store::PipeStore;
use crate::lookup_table_loader::Lookups;
use crate::partition_scan::partitions_of;
use crate::pipe_context::{LEAVE_TIMEOUT, PipeContext, join};
use crate::pipe_error::PipeError;
use crate::sink_positions::TopicOrigins;
use crate::topic_copier;

/// How long a redrive waits for the other nodes to stop consuming the pipe's input.
const TAKEOVER_TIMEOUT: Duration = Duration::from_secs(60);

/// Runs `ordinary`, the pipe's usual work, and the redrives that are requested. Returns the error if
/// the pipe failed, or `None` if it was cancelled or must start again.
pub(crate) async fn alongside(
    job: &PipeContext,
    lookups: &Arc<Lookups>,
    origins: &Arc<TopicOrigins>,
    ordinary: impl Future<Output = Option<PipeError>>,
) -> Option<PipeError> {
    let is_source = matches!(job.pipe.way, PipeDirection::In { .. });
    let mut requests = job.redrive.clone();
    let mut request = requests.borrow_and_update().clone();
    let excludes = |request: &Option<RedriveRequest>| {
        !is_source && request.as_ref().is_some_and(RedriveRequest::is_exclusive)
    };
    let is_exclusive = excludes(&request);
    let follow = async {
        loop {
            let work = async {
                if let Some(request) = request.take() {
                    Box::pin(run(job, lookups, origins, request)).await?;
                }
                std::future::pending::<Result<Infallible, PipeError>>().await
            };
            tokio::select! {
                Err(error) = work => return error,
                Ok(()) = requests.changed() => {}
            }
            request = requests.borrow_and_update().clone();
            if is_exclusive || excludes(&request) {
                job.end.cancel();
                return std::future::pending().await;
            }
        }
    };

    tokio::select! {
        biased;
        error = follow => Some(error),
        () = job.end.cancelled(), if is_exclusive => None,
        ended = ordinary, if !is_exclusive => ended,
    }
}

/// Waits for this node's turn, works on `request` unless another node has, and stores the result.
async fn run(
    job: &PipeContext,
    lookups: &Arc<Lookups>,
    origins: &Arc<TopicOrigins>,
    mut request: RedriveRequest,
) -> Result<(), PipeError> {
    let mut member = progress::lead(job).await?;
    let mut store = PipeStore::without_statuses(&job.worker.client);
    store.catch_up(Duration::ZERO).await?;

    if store.state().redrives.get(&job.pipe.name) == Some(&request) {
        let worked = Box::pin(work(job, (lookups, origins), &mut member, &mut request)).await;
        // A newer record must not be written before the corrected ones, so the pipe retries.
        if worked.is_err() && request.replay.is_some() && request.is_exclusive() {
            member.close(LEAVE_TIMEOUT).await.ok();
            return worked;
        }
        request.error = worked.err().map(|error| job.pipe.redact(&error.to_string()));
        request.is_pending = false;
        tracing::info!(pipe = job.pipe.name, counts = ?request.counts, error = request.error, "redrive ended");

        let change = Change::Redrive { pipe: job.pipe.name.clone(), request: Box::new(request) };
        member.close(LEAVE_TIMEOUT).await.ok();
        return store.note(&change).await.map_err(PipeError::unavailable);
    }
    member.close(LEAVE_TIMEOUT).await.ok();
    Ok(())
}

async fn work(
    job: &PipeContext,
    (lookups, origins): (&Arc<Lookups>, &Arc<TopicOrigins>),
    member: &mut Consumer,
    request: &mut RedriveRequest,
) -> Result<(), PipeError> {
    let task = request.replay.clone();
    match &task {
        None => job.permissions.check(AclOperation::Read, &request.topic)?,
        Some(ReplayTask::Inspect(topics)) => {
            let inspected = replay_task::inspect(job, (lookups, origins), topics);
            request.identities = Box::pin(inspected).await?;
            return Ok(());
        }
        Some(_) => {}
    }
    lookups.ready().await;
    let mut progress = Progress::new(job, member, request).await?;
    let PipeDirection::Out { from, .. } = &job.pipe.way else {
        return Box::pin(to_source::run(job, lookups, &mut progress)).await;
    };

    let mut inputs = take_over(job, from).await?;
    job.report.opened();
    let worked = match &task {
        None => Box::pin(of_consumed(job, (lookups, origins), &mut inputs, &mut progress)).await,
        Some(task) => {
            let consumers = (&mut inputs, &mut progress);
            Box::pin(replay_task::run(job, (lookups, origins), consumers, task)).await
        }
    };
    inputs.close(LEAVE_TIMEOUT).await.ok();
    worked
}

/// Joins the pipe's group, and waits until no other node has a partition of the topics `from`.
async fn take_over(job: &PipeContext, from: &[String]) -> Result<Consumer, PipeError> {
    let client = &job.worker.client;
    let mut wanted = BTreeSet::new();
    for topic in from {
        wanted.extend(partitions_of(client, topic).await?);
    }

    let config = ConsumerConfig {
        assignors: vec![Assignor::Range],
        poll_interval_max: POLL_INTERVAL_MAX,
        offset_reset: OffsetReset::Earliest,
        ..ConsumerConfig::default()
    };
    let topics = from.iter().map(|topic| TopicName::new(topic.as_str()));
    let mut consumer = join(client, &job.pipe, topics, config)?;
    let clock = &*job.worker.env.clock;
    let deadline = clock.monotonic() + TAKEOVER_TIMEOUT;
    loop {
        // The records are not needed, and no offset is committed for them.
        consumer.poll(JOIN_POLL_TIMEOUT).await?;
        let assigned = consumer.assignment();
        consumer.pause(&assigned)?;
        if wanted.iter().all(|partition| assigned.contains(partition)) {
            return Ok(consumer);
        }
        if clock.monotonic() >= deadline {
            consumer.close(LEAVE_TIMEOUT).await.ok();
            return Err(PipeError::unavailable(
                "another process keeps consuming the pipe's input: upgrade all nodes, and stop \
                 `keld pipe run`",
            ));
        }
    }
}

/// Gives a sink or a target topic the records whose keys have no newer ones.
async fn of_consumed(
    job: &PipeContext,
    (lookups, origins): (&Arc<Lookups>, &Arc<TopicOrigins>),
    inputs: &mut Consumer,
    progress: &mut Progress<'_>,
) -> Result<(), PipeError> {
    while let Some(mut letters) = progress.next_letters().await? {
        letters.sort_by_cached_key(|it| {
            let Item { topic, partition, offset, .. } = &it.original.item;
            (topic.clone(), *partition, *offset)
        });
        let items: Vec<Item> = letters.iter().map(|it| it.original.item.clone()).collect();
        let mut sink = match job.pipe.target_topic() {
            Some(_) => None,
            None => Some(Box::pin(SinkTarget::open(job, lookups, origins)).await?),
        };
        let columns = match &mut sink {
            Some(sink) => sink.key_columns(&items).await?,
            None => KeyColumns::new(),
        };

        let ages = Box::pin(newer_records::of_consumed(job, &items, &columns)).await?;
        let aged: Vec<_> = letters.iter().map(|it| &it.record).zip(ages).collect();
        let is_kept = progress.keep_newest(&aged).await?;
        let kept = items.into_iter().zip(is_kept).filter(|(_, is_kept)| *is_kept);
        let items: Vec<Item> = kept.map(|(item, _)| item).collect();
        job.permissions.check_inputs(&job.pipe)?;

        let count = items.len() as u64;
        let rejected = match &mut sink {
            Some(sink) => {
                let letters = Box::pin(sink.write(inputs, items, progress)).await?;
                let rejected = letters.len() as u64;
                progress.commit(letters).await?;
                rejected
            }
            None => {
                let errors = || {
                    let mut all = Counts::default();
                    job.report.status().counts.values().for_each(|it| all.add(*it));
                    all.errors
                };
                let before = errors();
                let consumed = progress.consumed()?;
                let transactions = &mut progress.transactions;
                Box::pin(topic_copier::write_again(job, lookups, transactions, items, &consumed))
                    .await?;
                errors() - before
            }
        };
        progress.advance(count, rejected);
    }
    Ok(())
}
