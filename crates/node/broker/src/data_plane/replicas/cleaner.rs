//! The log cleaner: compacts the partitions of topics with `cleanup.policy=compact`.
//!
//! One task picks the dirtiest eligible log, with up to `log.cleaner.threads` compactions at a
//! time, and otherwise waits for `log.cleaner.backoff.ms`. A compaction runs in steps off the
//! worker threads. Between steps it is throttled to `log.cleaner.io.max.bytes.per.second` and
//! checks for shutdown. The cleaner applies retention to compacted topics first, so that it never
//! compacts segments that are about to be deleted.
//!
//! Failure modes: an uncleanable log (corruption, or keys that do not fit in memory) is skipped
//! until it is repaired or the node restarts, logged once and counted. A full disk aborts the
//! compaction, which is retried after the backoff.

pub(crate) mod erasure;
mod metrics;
mod on_demand;

pub(crate) use metrics::CleanerMetrics;

use crate::common::node_context::NodeContext;
use crate::common::retention_holds::{Kept, Wait};
use crate::data_plane::replicas::partitions::{PartitionTable, TopicEntry};
use crate::data_plane::replicas::peer_fetch::PeerFetcher;
use crate::data_plane::replicas::retention::ReplicaExpiry;
use keld_config::CleanerConfig;
use keld_env::Monotonic;
use keld_log::{
    CompactError, CompactOptions, CompactStats, Compactable, Compaction, LogError, Step,
};
use keld_replication::Partition;
use keld_types::{ErrorCode, InjectedBug, Offset, TopicIdPartition, TopicPartition};
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, Semaphore, watch};

/// The maximum bytes that one step of a log compaction reads and writes when it is not throttled.
const STEP_BYTES: u64 = 8 << 20;
/// The minimum bytes per step of a log compaction, which bounds the overhead at low I/O rate
/// limits.
const STEP_BYTES_MIN: u64 = 64 << 10;

/// A node's log cleaner.
#[derive(Debug)]
pub(crate) struct Cleaner {
    node_context: Arc<NodeContext>,
    partitions: Arc<PartitionTable>,
    metrics: Arc<CleanerMetrics>,
    state: Mutex<State>,
    /// Notified when a compaction ends or the cleaner's settings change.
    ended: Notify,
    /// The number of log cleaner tasks that are still running and may access log directories.
    tasks: watch::Sender<usize>,
    /// Lets one compaction on demand run beside the `log.cleaner.threads` others.
    on_demand: Semaphore,
    peers: PeerFetcher,
}

#[derive(Debug, Default)]
struct State {
    /// The log cleaner settings that were in effect at its last search for logs to compact.
    config: Option<CleanerConfig>,
    in_progress: BTreeSet<TopicPartition>,
    /// Partitions whose logs cannot be compacted, each with its log's revision. The cleaner skips
    /// them until that changes.
    uncleanable: BTreeMap<TopicIdPartition, Option<u64>>,
    /// The partitions whose compaction failed temporarily, each with the time at which it is
    /// retried.
    paused: BTreeMap<TopicPartition, Monotonic>,
    /// The time until which compactions must pause so that their I/O so far stays within the rate
    /// limit.
    paid_until: Monotonic,
}

/// A guard that counts one running log cleaner task until it is dropped, so that shutdown can wait
/// for the task.
struct Task(Arc<Cleaner>);

impl Task {
    fn begin(cleaner: &Arc<Cleaner>) -> Self {
        cleaner.tasks.send_modify(|tasks| *tasks += 1);
        Self(Arc::clone(cleaner))
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.0.tasks.send_modify(|tasks| *tasks = tasks.saturating_sub(1));
    }
}

impl Cleaner {
    pub(crate) fn new(
        node_context: Arc<NodeContext>,
        partitions: Arc<PartitionTable>,
        metrics: Arc<CleanerMetrics>,
    ) -> Self {
        Self {
            peers: PeerFetcher::new(&node_context, "cleaner"),
            node_context,
            partitions,
            metrics,
            state: Mutex::default(),
            ended: Notify::new(),
            tasks: watch::Sender::default(),
            on_demand: Semaphore::new(1),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// The settings in use. `None` until the cleaner runs.
    pub(crate) fn config(&self) -> Option<CleanerConfig> {
        self.state().config
    }

    /// Ends the cleaner's backoff if its settings have changed, so that they apply at once.
    pub(crate) fn configure(&self) {
        if self.config().is_some_and(|used| used != self.node_context.config().cleaner) {
            self.ended.notify_one();
        }
    }

    /// Waits until all running log compactions have ended. Must be called only after the node's
    /// shutdown has begun.
    pub(crate) async fn ended(&self) {
        // An error means that the node is gone.
        self.tasks.subscribe().wait_for(|tasks| *tasks == 0).await.map(|_| ()).ok();
    }

    /// Repeatedly picks the dirtiest logs and compacts them, until the node stops.
    pub(crate) async fn run(self: Arc<Self>) {
        let _task = Task::begin(&self);
        loop {
            let config = self.node_context.config().cleaner;
            self.state().config = Some(config);
            let threads = usize::try_from(config.threads).unwrap_or(0);
            while config.runs() && self.state().in_progress.len() < threads {
                if self.applies_retention() {
                    self.node_context.survey_readers().await;
                }
                let this = Arc::clone(&self);
                let picked =
                    self.node_context.env.block("pick a log", move || this.dirtiest_log()).await;
                let Some(Some(partition)) = picked else { break };
                self.start_compaction(partition, config);
            }
            let backoff =
                Duration::from_millis(u64::try_from(config.backoff_ms).unwrap_or(0).max(1));
            let next = self.node_context.env.clock.monotonic() + backoff;
            tokio::select! {
                biased;
                () = self.node_context.stopped() => return,
                () = self.ended.notified() => {}
                () = self.node_context.env.clock.sleep_until(next) => {}
            }
        }
    }

    /// Whether a compacted topic also deletes segments by age or size.
    fn applies_retention(&self) -> bool {
        let deletes =
            |topic: &TopicEntry| compacted(topic).take(1).any(|it| it.settings().log.delete);
        self.partitions.topics().iter().any(|topic| deletes(topic))
    }

    /// Picks the log with the highest dirty ratio among those due for compaction, and marks it as
    /// being compacted. Blocks.
    fn dirtiest_log(&self) -> Option<Arc<Partition>> {
        let (now_ms, now) =
            (self.node_context.env.clock.wall_ms(), self.node_context.env.clock.monotonic());
        self.state().paused.retain(|_, until| *until > now);
        let uncleanable = self.state().uncleanable.clone();
        for (id, revision) in uncleanable {
            if self.partitions.partition_by_id(id).is_none_or(|it| revision_of(&it) != revision) {
                let mut state = self.state();
                state.uncleanable.remove(&id);
                self.metrics.set_uncleanable(state.uncleanable.len());
            }
        }
        let mut dirtiest: Option<(f64, Arc<Partition>)> = None;
        let (mut max_ratio, mut max_delay_ms) = (0.0_f64, 0);
        for partition in self.partitions.topics().iter().flat_map(|topic| compacted(topic)) {
            if !self.may_clean(partition) {
                continue;
            }
            let Some((found, min_ratio)) = self.inspect_log(partition, now_ms) else { continue };
            if found.waits_for_flush {
                partition.start_flush();
            }
            let ratio = found.dirty_ratio();
            max_ratio = max_ratio.max(ratio);
            max_delay_ms = max_delay_ms.max(found.delay_ms);
            let is_dirtier = dirtiest.as_ref().is_none_or(|(most, _)| ratio > *most);
            if found.is_due(min_ratio) && is_dirtier {
                dirtiest = Some((ratio, Arc::clone(partition)));
            }
        }
        self.metrics.looked(max_ratio, max_delay_ms);
        let (_, partition) = dirtiest?;
        // A compaction on demand may have taken the log meanwhile.
        let is_free = self.state().in_progress.insert(partition.topic_partition().clone());
        is_free.then_some(partition)
    }

    fn may_clean(&self, partition: &Partition) -> bool {
        let name = partition.topic_partition();
        let state = self.state();
        !state.in_progress.contains(name)
            && !state.paused.contains_key(name)
            && !state.uncleanable.contains_key(&partition.id())
    }

    /// Deletes a compacted log's segments that are past retention. Then returns the log's dirty
    /// (not yet compacted) portion and its minimum cleanable ratio. Returns `None` if the topic is
    /// not compacted or the log fails.
    fn inspect_log(&self, partition: &Partition, now_ms: i64) -> Option<(Compactable, f64)> {
        let expiry = ReplicaExpiry::new(&self.node_context, partition);
        let looked = partition.with_log(|log| {
            if !log.config().compact {
                return Ok(None);
            }
            if let Err(error) = log.roll_if_compaction_is_overdue(now_ms) {
                // The sealed segments can still be compacted, which may free the missing space.
                let partition = log.partition();
                tracing::warn!(%partition, %error, "cannot roll a segment for compaction");
            }
            let deleted = expiry.take_segments(log, now_ms)?.segments;
            let removal = log.is_removal_due(now_ms).then(|| log.removal());
            expiry.limit_compaction(log);
            let found = log.compactable(now_ms)?;
            Ok::<_, LogError>(Some((
                deleted,
                removal,
                found,
                log.config().min_cleanable_dirty_ratio,
            )))
        })?;
        let name = partition.topic_partition();
        let (deleted, removal, found, min_ratio) = match looked {
            Ok(looked) => looked?,
            Err(error) => {
                tracing::error!(partition = %name, %error, "cannot inspect the log for compaction");
                if !error.is_fatal() {
                    self.mark_uncleanable(partition);
                }
                return None;
            }
        };
        if deleted > 0 {
            tracing::info!(partition = %name, segments = deleted, "old segments deleted");
            partition.wake();
        }
        if let Some(removal) = removal
            && let Err(error) = removal.run().and_then(|()| removal.remove_due(now_ms))
        {
            tracing::error!(partition = %name, %error, "cannot remove old segments");
        }
        found.map(|found| (found, min_ratio))
    }

    fn mark_uncleanable(&self, partition: &Partition) {
        let revision = revision_of(partition);
        let mut state = self.state();
        state.uncleanable.insert(partition.id(), revision);
        self.metrics.set_uncleanable(state.uncleanable.len());
    }

    /// Starts a background task that compacts the log of `partition`, which the cleaner has already
    /// selected.
    fn start_compaction(self: &Arc<Self>, partition: Arc<Partition>, config: CleanerConfig) {
        let this = Arc::clone(self);
        let task = Task::begin(self);
        let work = async move {
            let name = partition.topic_partition().clone();
            let began = this.node_context.env.clock.monotonic();
            let result = this.compact(&partition, &config).await;
            let took = this.node_context.env.clock.monotonic().saturating_sub(began);
            let failed = match result {
                Ok(Some((stats, range))) => {
                    this.report(&name, &stats, range, took);
                    false
                }
                Ok(None) => false,
                Err(error) => {
                    this.note_compact_error(&partition, &error);
                    true
                }
            };
            let mut state = this.state();
            if failed {
                let pause = Duration::from_millis(u64::try_from(config.backoff_ms).unwrap_or(0));
                state.paused.insert(name.clone(), this.node_context.env.clock.monotonic() + pause);
            }
            state.in_progress.remove(&name);
            drop(state);
            this.ended.notify_one();
            drop(task);
        };
        self.node_context.env.spawn.spawn("compact", Box::pin(work));
    }

    fn note_compact_error(&self, partition: &Partition, error: &CompactError) {
        let name = partition.topic_partition();
        match error {
            CompactError::Aborted { .. } => {
                tracing::debug!(partition = %name, "compaction aborted: the log changed");
            }
            CompactError::Uncleanable { .. } => {
                tracing::error!(
                    partition = %name, %error,
                    "partition marked as uncleanable; the cleaner skips it until a repair or restart"
                );
                self.mark_uncleanable(partition);
            }
            CompactError::Log(LogError::NoSpace { .. }) => {
                tracing::warn!(
                    partition = %name, %error,
                    "compaction aborted: the disk is full; retrying later"
                );
            }
            CompactError::Log(error) => {
                tracing::error!(partition = %name, %error, "compaction failed");
            }
        }
    }

    /// Compacts one partition's log to completion. The result is `None` if there is nothing to
    /// compact or the node stops first.
    async fn compact(
        self: &Arc<Self>,
        partition: &Arc<Partition>,
        config: &CleanerConfig,
    ) -> Result<Option<(CompactStats, (Offset, Offset))>, CompactError> {
        let expirable_end = self.compacted_by_peers(partition).await;
        self.node_context.survey_readers().await;
        let options = self.compact_options(partition, config);
        let begun = Arc::clone(partition);
        let node_context = Arc::clone(&self.node_context);
        let begin =
            move || ReplicaExpiry::new(&node_context, &begun).start_compaction(&begun, &options);
        let begun = self.node_context.env.block("begin compaction", begin).await.flatten();
        let Some(mut compaction) = begun.transpose()?.flatten() else { return Ok(None) };
        compaction.keep_deletions_from(expirable_end);
        let finished = self.run_compaction(partition, compaction, &|_: u64| {}).await?;
        if let Some((stats, _)) = &finished {
            self.note_unread_tombstones(partition, stats).await;
        }
        Ok(finished)
    }

    /// Notes the tombstones that a compaction has kept for readers, and gives up the overdue ones.
    async fn note_unread_tombstones(&self, partition: &Partition, stats: &CompactStats) {
        let (node, id) = (&self.node_context, partition.id());
        let wait = stats.last_unread_tombstone.map(|last| Wait { end: last.next(), bytes: 0 });
        node.retention_holds.set_wait(id, Kept::Tombstones, wait);

        if let Some(last) = stats.last_overdue_tombstone {
            // A reader may have passed them during the compaction.
            node.survey_readers().await;
            let named = (id, partition.topic_partition());
            node.retention_holds.give_up_tombstones(named, last.next(), &*node.env.clock).await;
        }
    }

    /// Runs the steps of a compaction, and passes the bytes of I/O of each to `on_step`. The result
    /// is `None` if the node stops first.
    async fn run_compaction(
        self: &Arc<Self>,
        partition: &Arc<Partition>,
        mut compaction: Compaction,
        on_step: &(dyn Fn(u64) + Sync),
    ) -> Result<Option<(CompactStats, (Offset, Offset))>, CompactError> {
        loop {
            let (this, held) = (Arc::clone(self), Arc::clone(partition));
            let step = move || {
                let stepped = this.compact_step(&held, &mut compaction);
                (compaction, stepped)
            };
            let Some((back, stepped)) = self.node_context.env.block("compact", step).await else {
                return Err(CompactError::Uncleanable {
                    partition: partition.topic_partition().clone(),
                    reason: "the compaction panicked".to_owned(),
                    corrupt_segment: None,
                });
            };
            compaction = back;
            if let Err(CompactError::Uncleanable { corrupt_segment: Some(base), .. }) = &stepped {
                partition.report_damage(*base);
            }
            match stepped {
                Ok(Some(bytes)) if !self.node_context.is_stopping() => {
                    on_step(bytes);
                    self.throttle_io(bytes).await
                }
                Ok(None) => return Ok(Some((compaction.stats(), compaction.dirty_range()))),
                Ok(Some(_)) => {
                    self.node_context
                        .env
                        .block("abandon compaction", || compaction.abandon())
                        .await;
                    return Ok(None);
                }
                Err(error) => {
                    self.node_context
                        .env
                        .block("abandon compaction", || compaction.abandon())
                        .await;
                    return Err(error);
                }
            }
        }
    }

    /// Runs one step of a compaction, after swapping in any compacted segments that are ready.
    /// Returns the bytes processed, or `None` when the compaction is done. Blocks.
    fn compact_step(
        &self,
        partition: &Partition,
        compaction: &mut Compaction,
    ) -> Result<Option<u64>, CompactError> {
        loop {
            match compaction.step()? {
                Step::Worked { bytes } => return Ok(Some(bytes)),
                Step::Done => return Ok(None),
                Step::Commit => {
                    let now_ms = self.node_context.env.clock.wall_ms();
                    let commit = |log: &mut keld_log::PartitionLog| {
                        log.commit_compaction(compaction, now_ms)
                    };
                    let gone =
                        || CompactError::Aborted { partition: partition.topic_partition().clone() };
                    partition.with_log(commit).ok_or_else(gone)??;
                }
            }
        }
    }

    /// The latest time at which every replica of `partition` is known to have been in sync.
    fn replicated_as_of_ms(&self, partition: &Partition) -> i64 {
        // Read first, so that the image is at least this current.
        let as_of_ms = self.node_context.image_as_of_ms();
        match self.node_context.image_now().partition(partition.id()) {
            _ if InjectedBug::TombstonesExpireByTime.is_injected() => i64::MAX,
            Some(known) if known.replicas.len() == 1 => i64::MAX,
            Some(known) if known.replicas.iter().all(|id| known.isr.contains(id)) => as_of_ms,
            Some(_) | None => i64::MIN,
        }
    }

    /// The offset below which every other replica has removed the records that tombstones cancel.
    /// Only there can a log be pieced together from several replicas without bringing one back.
    /// Replicas that cannot report it do not count.
    async fn compacted_by_peers(&self, partition: &Partition) -> Offset {
        let mut end = Offset::new(i64::MAX);
        if InjectedBug::TombstonesExpireByTime.is_injected() {
            return end;
        }
        if self.replicated_as_of_ms(partition) == i64::MIN {
            return Offset::ZERO;
        }

        // A fetch here returns few records or none.
        let from = partition.offsets().map_or(Offset::ZERO, |offsets| offsets.high_watermark);
        let cannot_report = [ErrorCode::NONE, ErrorCode::TOPIC_AUTHORIZATION_FAILED];
        for peer in self.peers.peers(partition) {
            let Some(response) = self.peers.fetch(peer, partition, from, 1).await else {
                return Offset::ZERO;
            };
            match response.extent {
                Some(extent) => end = end.min(extent.compacted_end),
                None if cannot_report.contains(&response.error_code) => {}
                None => return Offset::ZERO,
            }
        }
        end
    }

    fn compact_options(&self, partition: &Partition, config: &CleanerConfig) -> CompactOptions {
        let threads = u64::try_from(config.threads).unwrap_or(1).max(1);
        let bytes = |value: i64| u64::try_from(value).unwrap_or(0) / threads;
        let rate = config.io_max_bytes_per_second;
        // Aim for ten steps per second if the limit is low.
        let is_slow = |step: &u64| rate > 0.0 && *step as f64 * 10.0 > rate;
        let mut step_bytes = STEP_BYTES;
        while is_slow(&step_bytes) && step_bytes > STEP_BYTES_MIN {
            step_bytes /= 2;
        }
        CompactOptions {
            map_bytes_max: bytes(config.dedupe_buffer_size),
            load_factor: config.io_buffer_load_factor,
            // One half to read, one to write, as in Kafka.
            buffer_bytes: usize::try_from(bytes(config.io_buffer_size.into()) / 2).unwrap_or(0),
            step_bytes,
            secret: self.node_context.env.random.bytes16(),
            now_ms: self.node_context.stamp_ms(),
            replicated_as_of_ms: self
                .replicated_as_of_ms(partition)
                .min(self.node_context.expiry().now_ms()),
        }
    }

    /// Accounts for `bytes` of compaction I/O, and sleeps as needed to stay within the rate limit
    /// that all log compactions share.
    async fn throttle_io(&self, bytes: u64) {
        let rate = self.node_context.config().cleaner.io_max_bytes_per_second;
        let now = self.node_context.env.clock.monotonic();
        let seconds = bytes as f64 / rate;
        if !(rate > 0.0 && seconds > 1e-6) {
            return;
        }
        let until = {
            let mut state = self.state();
            let pause = Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX);
            let from = state.paid_until.max(now);
            state.paid_until = from.checked_add(pause).unwrap_or(from);
            state.paid_until
        };
        tokio::select! {
            biased;
            () = self.node_context.stopped() => {}
            () = self.node_context.env.clock.sleep_until(until) => {}
        }
    }

    fn report(
        &self,
        name: &TopicPartition,
        stats: &CompactStats,
        (from, to): (Offset, Offset),
        took: Duration,
    ) {
        self.metrics.compacted(stats, took);
        tracing::info!(
            partition = %name, %from, %to,
            bytes_before = stats.bytes_before, bytes_after = stats.bytes_after,
            bytes_read = stats.bytes_read, keys = stats.keys,
            took_ms = u64::try_from(took.as_millis()).unwrap_or(u64::MAX),
            "log compacted"
        );
        if stats.keyless_records > 0 {
            tracing::warn!(
                partition = %name, records = stats.keyless_records,
                "records without a key were dropped by compaction"
            );
        }
    }
}

fn revision_of(partition: &Partition) -> Option<u64> {
    partition.with_log(|log| log.revision())
}

/// A topic's local partitions if the topic is compacted, otherwise none. Only the first partition's
/// settings are checked, because all share them.
fn compacted(topic: &TopicEntry) -> impl Iterator<Item = &Arc<Partition>> {
    let mut partitions = topic.partitions.values().peekable();
    let is_compacted = partitions.peek().is_some_and(|first| first.settings().log.compact);
    partitions.filter(move |_| is_compacted)
}
