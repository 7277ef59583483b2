//! Deletes the remote segments of deleted topics, after their grace period, and of topics that have
//! turned tiering off (invariant T8 in `docs/design/tiered-storage.md`).
//!
//! A topic that is missing from an outdated metadata image may be new instead of deleted. The
//! sweeper therefore first waits until its image includes every change that was committed when it
//! noticed the topic.

use super::deletion::{Deleter, ROUND_SEGMENTS_MAX};
use super::metadata::route;
use super::planner_input::topic_config;
use super::segment_adoption::Heirs;
use super::shared_handles::RemoteStorage;
use super::task_error::TaskError;
use keld_controller::{Command, Reply};
use keld_env::Monotonic;
use keld_metadata::{ClusterImage, ConfigResource};
use keld_quorum::{ActiveController, QuorumHandle};
use keld_tiering::{
    MetadataRecord, PartitionDeleteState, RemotePartition, RemoteSegment, SegmentState,
};
use keld_types::TopicIdPartition;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, watch};

/// The number of tiering task intervals after which any broker may delete a deleted partition's
/// remote segments. Until then that is left to the leader of its partition of
/// `__remote_log_metadata`. That leader may be an Apache Kafka broker, which never deletes them.
const TAKEOVER_INTERVALS: u32 = 20;

/// How long the remote segment metadata of a deleted, restored topic is kept in case a purge
/// follows. Such a topic uses objects that another topic uploaded. Only a purge deletes those, and
/// it needs the metadata to find them.
const PURGE_DELAY_MS: i64 = 60_000;

/// How long the task that deletes unneeded remote segments waits for confirmation that its metadata
/// image is up to date.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) struct Sweeper {
    remote: Arc<RemoteStorage>,
    deleter: Arc<Deleter>,
    quorum: QuorumHandle,
    /// The latest time at which this broker's metadata image is known to have included all
    /// committed changes.
    pub(super) current_as_of: watch::Sender<Option<Monotonic>>,
    /// Notified when a topic is deleted or its options change.
    pub(super) wakeup: Notify,
}

/// The next step for a partition that is deleted or no longer tiered.
#[derive(Debug)]
enum SweepStep {
    /// Record the start of the partition's grace period. Its remote segments are deleted when that
    /// period ends.
    Mark,
    Delete(Vec<RemoteSegment>),
    /// Remove the partition from the remote segment metadata, because it has no segments left.
    Forget,
}

impl Sweeper {
    pub(super) fn new(
        remote: Arc<RemoteStorage>,
        deleter: Arc<Deleter>,
        quorum: QuorumHandle,
    ) -> Self {
        let (current_as_of, wakeup) = (watch::Sender::new(None), Notify::new());
        Self { remote, deleter, quorum, current_as_of, wakeup }
    }

    /// Deletes the remote segments that topics no longer need, once per
    /// `remote.log.manager.task.interval.ms` and whenever woken. Never returns.
    pub(super) async fn run(&self) {
        let clock = &self.remote.node_context.env.clock;
        let mut due_since = BTreeMap::new();
        loop {
            let interval = Duration::from_millis(self.remote.option(|it| it.task_interval_ms));
            let next = clock.monotonic() + interval;
            tokio::select! {
                biased;
                () = self.wakeup.notified() => {}
                () = clock.sleep_until(next) => {}
            }
            // The store and the metadata topic report their own faults.
            if let Err(error) = self.sweep(&mut due_since, interval * TAKEOVER_INTERVALS).await {
                tracing::debug!(%error, "the sweep of deleted topics will be repeated");
            }
        }
    }

    async fn sweep(
        &self,
        due_since: &mut BTreeMap<TopicIdPartition, Monotonic>,
        takeover: Duration,
    ) -> Result<(), TaskError> {
        let RemoteStorage { metadata, node_context, .. } = &*self.remote;
        let now = node_context.env.clock.monotonic();
        let image = node_context.image();
        let known: Vec<_> = metadata
            .with_state(|state| state.partitions().map(|entry| entry.partition.clone()).collect());
        let mut due: Vec<_> =
            known.into_iter().filter(|one| self.next_step(&image, one).is_some()).collect();
        let since = |id| (id, due_since.get(&id).copied().unwrap_or(now));
        *due_since = due.iter().map(|partition| since(partition.id)).collect();
        due.retain(|one| {
            self.is_responsible(&image, one.id) || now > due_since[&one.id] + takeover
        });
        drop(image);
        if due.is_empty() {
            return Ok(());
        }
        metadata.catch_up_all().await?;
        self.confirm_image().await?;
        let mut result = Ok(());
        for partition in &due {
            result = result.and(self.sweep_partition(partition).await);
        }
        result
    }

    async fn sweep_partition(&self, partition: &RemotePartition) -> Result<(), TaskError> {
        let RemoteStorage { metadata, node_context, .. } = &*self.remote;
        loop {
            let image = node_context.image();
            // Unlike a deletion, turning tiering off can be undone.
            if image.topic_by_id(partition.id.topic_id).is_some() {
                self.confirm_image().await?;
            }
            drop(image);
            let step = self.next_step(&node_context.image(), partition);
            match step {
                None => return Ok(()),
                Some(SweepStep::Forget) => metadata.forget(partition.id),
                Some(SweepStep::Delete(segments)) => {
                    self.deleter.delete(partition, segments).await?
                }
                Some(SweepStep::Mark) => {
                    let mark = MetadataRecord::PartitionDelete {
                        partition: partition.clone(),
                        broker: node_context.config().node_id,
                        event_timestamp_ms: node_context.env.clock.wall_ms(),
                        state: PartitionDeleteState::Marked,
                    };
                    metadata.write(&[mark]).await?;
                }
            }
        }
    }

    fn next_step(&self, image: &ClusterImage, partition: &RemotePartition) -> Option<SweepStep> {
        let node_context = &self.remote.node_context;
        let is_deleted = image.topic_by_id(partition.id.topic_id).is_none();
        if !is_deleted && !self.has_turned_tiering_off(image, partition) {
            return None;
        }
        let (config, now_ms) = (node_context.config(), node_context.env.clock.wall_ms());
        let is_purged = || config.topics.purged_ids.contains(&partition.id.topic_id.to_string());
        let grace_ms = if !is_deleted || is_purged() { 0 } else { config.topics.delete_grace_ms };
        let heirs = is_deleted.then(|| Heirs::of(image, partition.id));
        self.remote.metadata.with_state(|state| {
            let entry = state.get(partition.id)?;
            let may_be_purged =
                is_deleted && !is_purged() && entry.segments.iter().any(RemoteSegment::is_borrowed);
            let grace_ms = if may_be_purged { grace_ms.max(PURGE_DELAY_MS) } else { grace_ms };
            match entry.deleted_at_ms {
                _ if entry.segments.is_empty() => return is_deleted.then_some(SweepStep::Forget),
                None if grace_ms > 0 => return Some(SweepStep::Mark),
                Some(at_ms) if grace_ms > 0 && now_ms < at_ms.saturating_add(grace_ms) => {
                    return None;
                }
                _ => {}
            }
            let due = entry.segments.iter().filter(|segment| match segment.state {
                SegmentState::CopyStarted | SegmentState::CopyFinished => {
                    heirs.as_ref().is_none_or(|heirs| !heirs.may_adopt(state, segment))
                }
                _ => self.deleter.is_settled(segment),
            });
            let due: Vec<_> = due.take(ROUND_SEGMENTS_MAX).cloned().collect();
            (!due.is_empty()).then_some(SweepStep::Delete(due))
        })
    }

    fn has_turned_tiering_off(&self, image: &ClusterImage, partition: &RemotePartition) -> bool {
        // Most topics lack the option, and need not be resolved.
        let options = image.config(&ConfigResource::topic(partition.topic.as_str()));
        options.is_some_and(|options| options.contains_key("remote.log.delete.on.disable")) && {
            let tiering = topic_config(&self.remote.node_context, image, &partition.topic).tiering;
            !tiering.enabled && tiering.delete_on_disable
        }
    }

    /// Whether this broker is responsible for deleting a partition's remote segments. The
    /// partition's leader is. For a deleted partition, it is the leader of its partition of
    /// `__remote_log_metadata`.
    fn is_responsible(&self, image: &ClusterImage, id: TopicIdPartition) -> bool {
        let leader = image.partition(id).map(|partition| partition.leader).or_else(|| {
            let topic = self.remote.metadata.topic()?;
            Some(topic.partition(route(&topic, id))?.leader)
        });
        leader == Some(self.remote.node_context.config().node_id)
    }

    /// Waits until this broker's metadata image includes all changes that are committed now.
    async fn confirm_image(&self) -> Result<(), TaskError> {
        let clock = &self.remote.node_context.env.clock;
        let (now, mut as_of) = (clock.monotonic(), self.current_as_of.subscribe());
        let confirmed = async {
            if matches!(self.quorum.active_controller(), ActiveController::Local(_)) {
                // The reply is sent once this node has applied the record.
                return matches!(self.quorum.submit(Command::NoOp).await, Reply::Done);
            }
            as_of.wait_for(|as_of| *as_of > Some(now)).await.is_ok()
        };
        tokio::select! {
            biased;
            is_confirmed = confirmed => is_confirmed.then_some(()).ok_or(TaskError::Interrupted),
            () = clock.sleep_until(now + CONFIRMATION_TIMEOUT) => Err(TaskError::Interrupted),
        }
    }
}
