//! Copies a pipe's committed offsets to `__keld_pipes` from time to time.
//!
//! A group's offsets expire while its pipe is paused or down. Without a checkpoint, the pipe would
//! then look new, and `input_gaps` would not notice the records that were deleted meanwhile.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use keld_client::{Admin, OffsetSpec};
use keld_pipes::{Change, InputCheckpoint, PipeDirection};
use keld_transport::timer;
use keld_types::{TopicName, TopicPartition};

use crate::config_store::{PipeStore, StoreError};
use crate::pipe_context::{PipeContext, group_id};
use crate::sink_progress::list_offsets;

/// The interval between checkpoints. An older one only widens the reported gap.
const INTERVAL: Duration = Duration::from_secs(1000);

/// How often the cached metadata is checked for a topic without a checkpoint.
const POLL: Duration = Duration::from_secs(2);

/// The ID and the partitions of each topic.
type TopicPartitions = BTreeMap<String, (String, Vec<TopicPartition>)>;

/// Stores checkpoints for as long as the pipe runs.
pub(crate) async fn run(job: &PipeContext) -> Infallible {
    // A sink with whole transactions resumes from the offsets in its destination.
    let is_source = matches!(job.pipe.way, PipeDirection::In { .. });
    if is_source || job.is_standalone || job.is_ordered_sink() {
        std::future::pending::<Infallible>().await;
    }

    let clock = &*job.worker.env.clock;
    let mut stored = TopicPartitions::new();
    let mut due_at = clock.monotonic();
    loop {
        timer::sleep(clock, POLL).await;
        let topics = input_topics(job);
        if topics.is_empty() || topics == stored && clock.monotonic() < due_at {
            continue;
        }

        match Box::pin(store(job, &topics)).await {
            Ok(()) => {
                stored = topics;
                due_at = clock.monotonic() + INTERVAL;
            }
            Err(error) => {
                tracing::debug!(pipe = job.pipe.name, %error, "cannot store a checkpoint")
            }
        }
    }
}

/// The existing topics that need a checkpoint. A copy expects a captured table from offset 0 anyway.
fn input_topics(job: &PipeContext) -> TopicPartitions {
    let metadata = job.worker.client.metadata();
    let mut topics = TopicPartitions::new();
    for topic in job.pipe.consumed_topics() {
        let name = TopicName::new(topic);
        let is_copied = job.pipe.writes_copies() && job.tables.known(topic).is_some();
        let Some(found) = metadata.topics.get(&name).filter(|_| !is_copied) else { continue };
        let partitions =
            found.partitions.iter().map(|it| TopicPartition::new(name.clone(), it.index));
        topics.insert(topic.to_owned(), (found.id.to_string(), partitions.collect()));
    }
    topics
}

async fn store(job: &PipeContext, topics: &TopicPartitions) -> Result<(), StoreError> {
    let PipeContext { worker, pipe, .. } = job;
    let admin = Admin::new(worker.client.clone());
    let committed = admin.list_group_offsets(&group_id(pipe), None).await?;
    let partitions: Vec<_> = topics.values().flat_map(|(_, all)| all.clone()).collect();
    let starts = list_offsets(&worker.client, partitions, OffsetSpec::Earliest).await?;

    let mut store = PipeStore::without_statuses(&worker.client);
    store.catch_up(Duration::ZERO).await?;
    let mut checkpoints = store.state().checkpoints.get(&pipe.name).cloned().unwrap_or_default();
    checkpoints.retain(|topic, _| pipe.consumes(topic));

    for (topic, (id, partitions)) in topics {
        let checkpoint = checkpoints.entry(topic.clone()).or_default();
        let is_new = checkpoint.topic_id != *id;
        if is_new {
            *checkpoint = InputCheckpoint { topic_id: id.clone(), offsets: BTreeMap::new() };
        }
        for partition in partitions {
            // Only in a new topic does the pipe begin at the earliest record without a gap.
            let offset = match committed.get(partition) {
                Some(Ok(commit)) if commit.offset.get() >= 0 => Some(commit.offset),
                _ => starts.get(partition).copied().filter(|_| is_new),
            };
            checkpoint.offsets.extend(offset.map(|it| (partition.partition.get(), it.get())));
        }
    }
    store.note(&Change::Checkpoints(pipe.name.clone(), checkpoints)).await
}
