//! A coordinator shard: its state machine, its partition and its waiting requests.

use super::append::{AppendFailure, append};
use super::common::Common;
use futures_util::FutureExt as _;
use keld_coordinator::{CoordinatorMachine, CoordinatorRecord, Now, Reply, ReplyToken, Step};
use keld_replication::{Appended, Partition, PartitionError};
use keld_types::{ErrorCode, LeaderEpoch, Offset, PartitionIndex, TopicId, TopicName};
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::oneshot;

/// A coordinator shard: the coordinator's state for one partition of its internal topic that this
/// node leads.
pub(crate) struct Shard<M: CoordinatorMachine> {
    index: PartitionIndex,
    partition: Arc<Partition>,
    leader_epoch: LeaderEpoch,
    state: Mutex<State<M>>,
}

/// The requests that wait for a coordinator's reply: the channel on which to send each reply, by
/// the token that identifies the request.
type PendingReplies<R> = BTreeMap<ReplyToken, oneshot::Sender<R>>;

/// The lifecycle state of a coordinator shard.
///
/// ```text
/// Loading → Serving → Unloaded
///    └──────────────────↑
/// ```
enum State<M: CoordinatorMachine> {
    /// The coordinator is replaying the log of this partition of its internal topic. Holds the
    /// topics deleted in the meantime, whose deletion is applied after the load.
    Loading(Vec<(TopicName, TopicId)>),
    Serving(Box<Serving<M>>),
    /// The coordinator no longer serves requests for this partition of its internal topic, because
    /// the leader or leader epoch changed or the log is gone.
    Unloaded,
}

struct Serving<M: CoordinatorMachine> {
    machine: M,
    waiting: PendingReplies<M::Reply>,
    /// The last high watermark that was reported to the coordinator's state machine.
    committed: Offset,
    /// Whether a background task is already waiting for the high watermark of this coordinator
    /// partition to advance.
    is_watching: bool,
}

/// An immediate or pending coordinator reply.
pub(crate) enum ShardReply<R = Reply> {
    Now(R),
    /// The reply arrives later through this channel. A dropped sender means that the coordinator
    /// shard was unloaded.
    Later(oneshot::Receiver<R>),
}

/// An append whose commit its own request reports to the shard, which saves a task and two task
/// switches. If it is dropped, the shard learns of the commit with a later request or timer.
pub(crate) struct CommitWatch<M: CoordinatorMachine> {
    shard: Arc<Shard<M>>,
    common: Arc<Common<M>>,
    /// The high watermark at which the append is committed.
    required: Offset,
}

/// The result of carrying out a `Step` and those that follow from it.
struct Executed<R> {
    /// The reply to the caller's own request, if it is ready.
    reply: Option<R>,
    /// The last append, if it succeeded.
    appended: Option<Appended>,
}

impl<R: From<ErrorCode>> ShardReply<R> {
    /// Builds an immediate error reply for a request that no coordinator shard accepted.
    pub(super) fn refused(error: ErrorCode) -> Self {
        Self::Now(error.into())
    }

    /// Waits for the coordinator's reply. Returns `NOT_COORDINATOR` if the shard is unloaded first.
    pub(crate) async fn reply(self) -> R {
        match self {
            Self::Now(reply) => reply,
            Self::Later(receiver) => {
                receiver.await.unwrap_or_else(|_| ErrorCode::NOT_COORDINATOR.into())
            }
        }
    }

    /// Like [`reply`](Self::reply), for the result of [`Shard::ask_watching`].
    pub(crate) async fn reply_watching<M: CoordinatorMachine>(
        self,
        watch: Option<CommitWatch<M>>,
    ) -> R {
        let mut reply = std::pin::pin!(self.reply());
        if let Some(CommitWatch { shard, common, required }) = watch {
            let committed = shard.partition.committed(required, shard.leader_epoch);
            let moved = tokio::select! {
                biased;
                // A timeout, an unload or another request can reply first.
                sent = &mut reply => return sent,
                moved = committed => moved,
            };
            // This takes the task's waker out of the channel, so that the task does not wake itself.
            if let Some(sent) = reply.as_mut().now_or_never() {
                return sent;
            }
            if shard.unload_unless_committed(&common, moved) {
                shard.report_commit(&common, required);
            }
        }
        reply.await
    }
}

impl<M: CoordinatorMachine> Shard<M> {
    pub(super) fn new(
        index: PartitionIndex,
        partition: Arc<Partition>,
        leader_epoch: LeaderEpoch,
    ) -> Self {
        let state = Mutex::new(State::Loading(Vec::new()));
        Self { index, partition, leader_epoch, state }
    }

    pub(crate) fn index(&self) -> PartitionIndex {
        self.index
    }

    pub(crate) fn leader_epoch(&self) -> LeaderEpoch {
        self.leader_epoch
    }

    pub(crate) fn partition(&self) -> &Arc<Partition> {
        &self.partition
    }

    fn state(&self) -> MutexGuard<'_, State<M>> {
        self.state.lock()
    }

    /// Starts serving requests with `machine`, the coordinator state replayed from the log. Does
    /// nothing if the coordinator shard was unloaded during the replay.
    pub(super) fn loaded(self: &Arc<Self>, common: &Arc<Common<M>>, mut machine: M) {
        let mut state = self.state();
        let State::Loading(deleted) = &mut *state else { return };
        let deleted = std::mem::take(deleted);
        let first = machine.finish_loading(common.now());
        let mut serving = Box::new(Serving {
            machine,
            waiting: BTreeMap::new(),
            committed: Offset::NONE,
            is_watching: false,
        });
        self.drive(common, &mut serving, first);
        if !deleted.is_empty() {
            let step = serving.machine.topics_deleted(deleted, common.now());
            self.drive(common, &mut serving, step);
        }
        *state = State::Serving(serving);
    }

    /// Marks the coordinator shard as unloaded because its log is offline or deleted. The shard
    /// rejects requests until the partition's next leader epoch.
    pub(super) fn cannot_load(&self) {
        *self.state() = State::Unloaded;
    }

    pub(crate) fn is_loading(&self) -> bool {
        matches!(*self.state(), State::Loading(_))
    }

    /// Unloads this coordinator shard and fails all its waiting and future requests.
    pub(super) fn unload(&self, common: &Common<M>) {
        let before = std::mem::replace(&mut *self.state(), State::Unloaded);
        if let State::Serving(mut serving) = before {
            let step = serving.machine.give_up(common.now());
            send(&mut serving.waiting, step.replies);
        }
    }

    /// Passes a request to the state machine of this coordinator shard and returns the immediate or
    /// pending reply.
    pub(crate) fn ask(
        self: &Arc<Self>,
        common: &Arc<Common<M>>,
        request: impl FnOnce(&mut M, ReplyToken, Now) -> Step<M::Reply>,
    ) -> ShardReply<M::Reply> {
        self.serve(common, request, false).0
    }

    /// Like [`ask`](Self::ask), but the caller awaits the commit itself, with
    /// [`ShardReply::reply_watching`]. Only the reply may depend on the request's records being
    /// committed, because the caller can be dropped.
    pub(super) fn ask_watching(
        self: Arc<Self>,
        common: &Arc<Common<M>>,
        request: impl FnOnce(&mut M, ReplyToken, Now) -> Step<M::Reply>,
    ) -> (ShardReply<M::Reply>, Option<CommitWatch<M>>) {
        let (reply, required) = self.serve(common, request, true);
        let watch = |required| CommitWatch { shard: self, common: Arc::clone(common), required };
        (reply, required.map(watch))
    }

    /// Runs a request. If `caller_watches`, also returns the high watermark that it has to await.
    fn serve(
        self: &Arc<Self>,
        common: &Arc<Common<M>>,
        request: impl FnOnce(&mut M, ReplyToken, Now) -> Step<M::Reply>,
        caller_watches: bool,
    ) -> (ShardReply<M::Reply>, Option<Offset>) {
        let mut state = self.state();
        let serving = match &mut *state {
            State::Serving(serving) => serving,
            State::Loading(_) => {
                return (ShardReply::refused(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS), None);
            }
            State::Unloaded => return (ShardReply::refused(ErrorCode::NOT_COORDINATOR), None),
        };
        let token = ReplyToken::new(common.next_token.fetch_add(1, Ordering::Relaxed));
        let now = common.now();
        let step = request(&mut serving.machine, token, now);
        let Executed { reply, appended } = self.execute(common, serving, step, now, Some(token));

        let required = appended.filter(|_| caller_watches && reply.is_none()).map(|it| it.required);
        if required.is_none() {
            self.watch(common, serving);
        }
        let reply = match reply {
            Some(reply) => ShardReply::Now(reply),
            None => {
                let (sender, receiver) = oneshot::channel();
                serving.waiting.insert(token, sender);
                ShardReply::Later(receiver)
            }
        };

        let deadline = serving.machine.next_deadline();
        drop(state);
        common.timer.wake_by(deadline);
        (reply, required)
    }

    /// Calls `look` with read-only access to the coordinator's state machine. Fails if the shard is
    /// loading or unloaded.
    pub(crate) fn look<T>(&self, look: impl FnOnce(&M) -> T) -> Result<T, ErrorCode> {
        match &*self.state() {
            State::Serving(serving) => Ok(look(&serving.machine)),
            State::Loading(_) => Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS),
            State::Unloaded => Err(ErrorCode::NOT_COORDINATOR),
        }
    }

    /// Runs `touch` on the coordinator's state machine, for a change that writes no records and
    /// defers no reply.
    pub(crate) fn touch<T>(
        &self,
        common: &Common<M>,
        touch: impl FnOnce(&mut M, Now) -> T,
    ) -> Result<T, ErrorCode> {
        let mut state = self.state();
        let machine = match &mut *state {
            State::Serving(serving) => &mut serving.machine,
            State::Loading(_) => return Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS),
            State::Unloaded => return Err(ErrorCode::NOT_COORDINATOR),
        };
        let touched = touch(machine, common.now());
        let deadline = machine.next_deadline();
        drop(state);
        common.timer.wake_by(deadline);
        Ok(touched)
    }

    pub(super) fn topics_deleted(
        self: &Arc<Self>,
        common: &Arc<Common<M>>,
        topics: &[(TopicName, TopicId)],
    ) {
        match &mut *self.state() {
            State::Serving(serving) => {
                let step = serving.machine.topics_deleted(topics.to_vec(), common.now());
                self.drive(common, serving, step);
            }
            State::Loading(deleted) => deleted.extend_from_slice(topics),
            State::Unloaded => {}
        }
        common.timer.changed.notify_one();
    }

    /// Fires the expired timers of this coordinator shard and returns the deadline of its next
    /// timer.
    pub(super) fn fire_due(self: &Arc<Self>, common: &Arc<Common<M>>) -> Option<Duration> {
        let mut state = self.state();
        let State::Serving(serving) = &mut *state else { return None };
        let mut now = common.now();
        while serving.machine.next_deadline().is_some_and(|due| due <= now.monotonic) {
            serving.machine.delay_expiry(common.expiry_delay_ms(self.partition.id(), now));
            let Some(step) = serving.machine.fire(now) else { break };
            now = common.now();
            self.drive(common, serving, step);
        }
        serving.machine.next_deadline()
    }

    /// Carries out `step`, and makes sure that the commit of its records is reported.
    fn drive(
        self: &Arc<Self>,
        common: &Arc<Common<M>>,
        serving: &mut Serving<M>,
        step: Step<M::Reply>,
    ) {
        self.execute(common, serving, step, common.now(), None);
        self.watch(common, serving);
    }

    /// Carries out a `Step`, the output of the coordinator's state machine: sends its replies,
    /// appends its records and does the same for any resulting steps. The reply to the request
    /// `own` is returned instead of sent.
    fn execute(
        &self,
        common: &Common<M>,
        serving: &mut Serving<M>,
        mut step: Step<M::Reply>,
        now: Now,
        own: Option<ReplyToken>,
    ) -> Executed<M::Reply> {
        let mut reply = None;
        let mut appended = None;
        loop {
            let position = step.replies.iter().position(|(token, _)| Some(*token) == own);
            if let Some(position) = position {
                reply = reply.or(Some(step.replies.remove(position).1));
            }
            send(&mut serving.waiting, step.replies);

            step = if !step.records.is_empty() {
                let (next, result) = self.append(common, serving, &step.records, now);
                appended = result;
                next
            } else if let Some(seen) = self.new_high_watermark(serving, appended) {
                serving.machine.committed(seen, now)
            } else {
                return Executed { reply, appended };
            };
        }
    }

    fn append(
        &self,
        common: &Common<M>,
        serving: &mut Serving<M>,
        records: &[CoordinatorRecord],
        now: Now,
    ) -> (Step<M::Reply>, Option<Appended>) {
        let compression = common.options.compression;
        // The log validates a batch's timestamp against the local clock.
        let local_ms = common.env.clock.wall_ms();
        match append(&self.partition, self.leader_epoch, records, local_ms, compression) {
            Ok(appended) => {
                (serving.machine.appended(appended.info.first_offset, now), Some(appended))
            }
            Err(AppendFailure { code, reason }) => {
                let partition = self.partition.topic_partition();
                // Rate-limited, because members keep retrying.
                if common.refused.should_log(format!("{partition} {code}"), now.monotonic).is_some()
                {
                    tracing::warn!(%partition, reason, "cannot append coordinator records");
                }
                (serving.machine.append_failed(code, now), None)
            }
        }
    }

    /// Returns the partition's high watermark if it has advanced since the last call and the
    /// coordinator's state machine has uncommitted records. Returns `None` in all other cases.
    /// An append that was just made, `appended`, saves locking the partition.
    fn new_high_watermark(
        &self,
        serving: &mut Serving<M>,
        appended: Option<Appended>,
    ) -> Option<Offset> {
        if !serving.machine.has_uncommitted() {
            return None;
        }
        let seen = match appended {
            Some(appended) => appended.is_committed.then_some(appended.required)?,
            None => self.partition.offsets()?.high_watermark,
        };
        if seen <= serving.committed {
            return None;
        }
        serving.committed = seen;
        Some(seen)
    }

    /// Returns whether `moved`, the result of a wait for the high watermark, is a commit. Otherwise
    /// unloads the shard.
    fn unload_unless_committed(
        &self,
        common: &Common<M>,
        moved: Result<(), PartitionError>,
    ) -> bool {
        match moved {
            // The high watermark advanced. A later ISR shrink does not undo the commit.
            Ok(()) | Err(PartitionError::NotEnoughReplicasAfterAppend { .. }) => true,
            // Leadership or the log was lost, so uncommitted records may be lost too.
            Err(error) => {
                let partition = self.partition.topic_partition();
                tracing::debug!(%partition, %error, "coordinator unloaded after a failed commit");
                self.unload(common);
                false
            }
        }
    }

    /// Tells the state machine that the high watermark has reached `reached`. It starts no task,
    /// because every later append already has one, or a [`CommitWatch`].
    fn report_commit(&self, common: &Common<M>, reached: Offset) {
        let mut state = self.state();
        let State::Serving(serving) = &mut *state else { return };
        if reached <= serving.committed {
            return;
        }

        serving.committed = reached;
        let now = common.now();
        let step = serving.machine.committed(reached, now);
        self.execute(common, serving, step, now, None);

        let deadline = serving.machine.next_deadline();
        drop(state);
        common.timer.wake_by(deadline);
    }

    /// If the shard has uncommitted records, starts a task that reports high watermark advances to
    /// the coordinator's state machine.
    fn watch(self: &Arc<Self>, common: &Arc<Common<M>>, serving: &mut Serving<M>) {
        if serving.machine.has_uncommitted() && !serving.is_watching {
            serving.is_watching = true;
            let task = watch_commits(Arc::clone(common), Arc::clone(self), serving.committed);
            common.env.spawn.spawn("coordinator commits", Box::pin(task));
        }
    }
}

/// Reports each advance of the high watermark to a coordinator shard, for as long as the shard has
/// uncommitted records.
async fn watch_commits<M: CoordinatorMachine>(
    common: Arc<Common<M>>,
    shard: Arc<Shard<M>>,
    mut seen: Offset,
) {
    loop {
        let moved = shard.partition.committed(seen.next(), shard.leader_epoch).await;
        if !shard.unload_unless_committed(&common, moved) {
            return;
        }
        let mut state = shard.state();
        let State::Serving(serving) = &mut *state else { return };
        shard.drive(&common, serving, Step::default());
        seen = serving.committed;
        if !serving.machine.has_uncommitted() {
            serving.is_watching = false;
            let deadline = serving.machine.next_deadline();
            drop(state);
            common.timer.wake_by(deadline);
            return;
        }
    }
}

fn send<R>(waiting: &mut PendingReplies<R>, replies: Vec<(ReplyToken, R)>) {
    for (token, reply) in replies {
        if let Some(sender) = waiting.remove(&token) {
            // The client may have disconnected.
            drop(sender.send(reply));
        }
    }
}
