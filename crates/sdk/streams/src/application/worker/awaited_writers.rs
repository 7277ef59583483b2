//! Releases the watermarks of inputs that another application writes (`Topology::await_writer`).
//!
//! A round notes each partition's own watermark, waits for the writer, and looks up the end offsets.
//! The noted watermark applies once the task has read up to there.

use super::Worker;
use crate::application::changelog_reader;
use crate::topology_graph::Plan;
use keld_client::Client;
use keld_env::Monotonic;
use keld_types::{IsolationLevel, Offset, TopicPartition};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot::{self, error::TryRecvError};

/// The pause between two rounds.
const ROUND_INTERVAL: Duration = Duration::from_millis(500);

/// The pause after a round whose writers have not moved, as while they hold a long window.
const STALLED_INTERVAL: Duration = Duration::from_secs(2);

type Watermarks = BTreeMap<TopicPartition, i64>;

/// For each partition, an offset and the watermark that holds from there on.
type Releases = BTreeMap<TopicPartition, (Offset, i64)>;

#[derive(Debug, Default)]
pub(super) struct AwaitedWriters {
    due_at: Monotonic,
    /// The watermarks that the last round noted, and its result.
    noted: Watermarks,
    last: Releases,
    round: Option<oneshot::Receiver<Releases>>,
    unread: Releases,
}

impl AwaitedWriters {
    pub(super) fn is_busy(&self) -> bool {
        self.round.is_some() || !self.unread.is_empty()
    }
}

impl Worker {
    /// Advances the current round, or starts the next. It never blocks.
    pub(super) fn follow_writers(&mut self) {
        if self.process.layout.plan.writers.is_empty() {
            return;
        }

        let now = self.process.env.clock.monotonic();
        if let Some(round) = &mut self.writers.round {
            let releases = match round.try_recv() {
                Err(TryRecvError::Empty) => return,
                result => result.unwrap_or_default(),
            };
            let is_stalled = releases == self.writers.last;
            self.writers.due_at = now + if is_stalled { STALLED_INTERVAL } else { ROUND_INTERVAL };
            self.writers.last.clone_from(&releases);
            self.writers.unread = releases;
            self.writers.round = None;
        }

        let held = self.release_watermarks();
        let is_needed = self.watermark_rest().is_none() || held != self.writers.noted;
        if is_needed && !held.is_empty() && !self.writers.is_busy() && now >= self.writers.due_at {
            self.start_round(held);
        }
    }

    /// Applies the releases that the tasks have reached. Returns the watermarks that are still held.
    fn release_watermarks(&mut self) -> Watermarks {
        let positions = self.consumer.next_offsets();
        let mut releases = std::mem::take(&mut self.writers.unread);
        let mut held = Watermarks::new();
        for work in self.tasks.values_mut() {
            let Some(state) = &mut work.watermark else { continue };
            let position = |it: &TopicPartition| positions.get(it).map(|it| it.offset);
            for (partition, next) in work.inputs.next_offsets(position) {
                match releases.remove(partition) {
                    Some((end, watermark)) if next >= end => {
                        state.release(&partition.topic, watermark)
                    }
                    release => {
                        self.writers.unread.extend(release.map(|it| (partition.clone(), it)))
                    }
                }
                held.extend(
                    state.tracker().held(&partition.topic).map(|it| (partition.clone(), it)),
                );
            }
        }
        held
    }

    fn start_round(&mut self, held: Watermarks) {
        let (mut sender, result) = oneshot::channel();
        self.writers.round = Some(result);
        self.writers.noted.clone_from(&held);

        let client = self.client.clone();
        let plan = Arc::clone(&self.process.layout.plan);
        let task = async move {
            let releases = tokio::select! {
                biased;
                // The worker has stopped.
                () = sender.closed() => return,
                releases = round(&client, &plan, held) => releases,
            };
            drop(sender.send(releases.unwrap_or_default()));
        };
        self.process.env.spawn.spawn("streams awaited writers", Box::pin(task));
    }
}

async fn round(client: &Client, plan: &Plan, mut held: Watermarks) -> Option<Releases> {
    let mut waits = Vec::new();
    for (topic, progress) in &plan.writers {
        if held.keys().any(|partition| partition.topic.as_str() == topic) {
            waits.push((topic.clone(), progress()));
        }
    }
    for (topic, wait) in waits {
        let limit = wait.await?;
        for (_, watermark) in held.iter_mut().filter(|(it, _)| it.topic.as_str() == topic) {
            *watermark = limit.min(*watermark);
        }
    }

    let partitions: Vec<TopicPartition> = held.keys().cloned().collect();
    let ends =
        changelog_reader::ends(client, partitions.into_iter(), IsolationLevel::ReadUncommitted);
    let ends = ends.await.inspect_err(|error| {
        tracing::warn!(%error, "windows stay open: cannot look up the end offsets");
    });
    let ends = ends.ok()?;
    held.into_iter()
        .map(|(at, watermark)| ends.get(&at).map(|end| (at, (*end, watermark))))
        .collect()
}
