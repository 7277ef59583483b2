//! The group coordinator for one partition of `__consumer_offsets`.
//!
//! Each call produces a [`Step`]. Its records are applied as soon as they are appended
//! ([`GroupShard::appended`]), so the next call sees what is in the log. Its replies wait until the
//! records are committed ([`GroupShard::committed`]). Reads wait for all earlier appends, so
//! clients never see state that could still be lost.

mod apply_records;
mod classic_and_admin_requests;
mod consumer_group_requests;
mod consumer_lag;
mod expiry;
mod mirror_offsets;
mod offsets;
mod placed_offsets;
mod shares;
#[cfg(test)]
mod state_dump;
mod streams;
mod transactions;

pub use consumer_lag::{GroupPositions, TopicPositions};
pub use mirror_offsets::StoredOffset;
pub use placed_offsets::PlacedOffset;
pub use shares::{ShareGroupResponse, ShareOffsetDeletion, SharedTopic};
pub use transactions::StagedOffsets;

use crate::classic::ClassicGroup;
use crate::cluster_metadata::{Cluster, NoCluster};
use crate::config::CoordinatorConfig;
use crate::consumer::ConsumerGroup;
use crate::current_time::Now;
use crate::offsets::Offsets;
use crate::record::CoordinatorRecord;
use crate::shard_output::{Action, Outbox, Pending, Reply, ShardContext, Step, coordinator_error};
use crate::share::ShareGroup;
use crate::state_machine::CoordinatorMachine;
use crate::streams::StreamsGroup;
use crate::timers::{TimerAction, TimerKey, Timers};
use keld_types::{ErrorCode, GroupId, Offset, ProducerId, TopicId, TopicName};
use keld_wire::coordinator_records::GroupMetadataValue;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

/// How long the group coordinator waits before it retries a failed attempt to delete the committed
/// offsets of deleted topics.
const TOPIC_DELETION_RETRY: Duration = Duration::from_secs(10);

/// The groups and offsets of one partition of `__consumer_offsets`.
///
/// ```text
/// loading --finish_loading--> serving --give_up--> (drop it)
/// ```
///
/// Invariants:
/// - Once loaded, every group with a committed or pending offset is in `classic`, `consumer` or
///   `streams`. No group ID is in more than one of these and `share`.
/// - After a step with records, the next call is `appended` or `append_failed`.
#[derive(Debug)]
pub struct GroupShard {
    config: CoordinatorConfig,
    offsets: Offsets,
    cluster: Arc<dyn Cluster>,
    classic: BTreeMap<GroupId, ClassicGroup>,
    consumer: BTreeMap<GroupId, ConsumerGroup>,
    share: BTreeMap<GroupId, ShareGroup>,
    /// The send times, in Unix milliseconds, of the InitializeShareGroupState requests that are
    /// still unanswered, by share group and topic.
    share_init_requested: BTreeMap<GroupId, BTreeMap<TopicId, i64>>,
    streams: BTreeMap<GroupId, StreamsGroup>,
    /// Consumer groups that were just downgraded to classic groups.
    downgraded: Vec<GroupId>,
    /// The latest record of each classic group, with its offset, collected while the log is
    /// replayed. `None` once loading has finished.
    loading: Option<BTreeMap<GroupId, (Offset, GroupMetadataValue)>>,
    timers: Timers,
    out: Outbox,
    appending: Option<Appending>,
    /// The appends to `__consumer_offsets` that the high watermark has not passed yet, in log
    /// order, each with the replies that wait for it.
    uncommitted: VecDeque<Uncommitted>,
    /// The deleted topics for which some groups' committed offsets have not been removed yet.
    deleted_topics: Vec<(TopicName, TopicId)>,
    skipped_records: u64,
    /// See [`CoordinatorMachine::delay_expiry`].
    expiry_delay_ms: i64,
}

#[derive(Debug)]
struct Appending {
    records: Vec<CoordinatorRecord>,
    pending: Pending,
}

/// Replies and actions that wait until the log is committed through `last_offset`.
#[derive(Debug)]
struct Uncommitted {
    last_offset: Offset,
    pending: Pending,
    /// The monotonic time at which the waiting requests fail if their records are still not
    /// committed.
    deadline: Duration,
}

impl CoordinatorMachine for GroupShard {
    type Reply = Reply;

    fn replay(&mut self, record: &CoordinatorRecord, offset: Offset, producer: Option<ProducerId>) {
        self.apply(record, offset, producer);
    }

    fn replay_marker(&mut self, producer: ProducerId, committed: bool) {
        self.offsets.end_transaction(producer, committed);
    }

    fn finish_loading(&mut self, now: Now) -> Step {
        let Some(loading) = self.loading.take() else { return Step::default() };
        for (id, (offset, value)) in loading {
            // A group may have changed type, and compaction may have kept records of both.
            if self.consumer.get(&id).and_then(ConsumerGroup::last_offset) > Some(offset)
                || self.share.get(&id).and_then(ShareGroup::last_offset) > Some(offset)
                || self.streams.get(&id).and_then(StreamsGroup::last_offset) > Some(offset)
            {
                continue;
            }
            self.consumer.remove(&id);
            self.share.remove(&id);
            self.streams.remove(&id);
            self.classic.insert(id.clone(), ClassicGroup::load(id, &value));
        }
        let with_offsets: Vec<GroupId> = self
            .offsets
            .groups()
            .chain(self.offsets.pending())
            .map(|(group, _)| group.clone())
            .collect();
        for id in with_offsets {
            self.ensure_known(id.as_str());
        }
        let classic: Vec<GroupId> = self.classic.keys().cloned().collect();
        for id in classic {
            self.with_group(&id, now, |group, ctx| {
                group.refresh_sessions(ctx);
                if group.members().count() > ctx.config.group_size_max {
                    group.prepare_rebalance(ctx);
                }
            });
        }
        self.start_loaded_timers(now);
        self.start_loaded_share_timers(now);
        self.start_loaded_streams_timers(now);
        self.find_renamed_topics(now);
        self.schedule(TimerKey::Sweep, self.config.retention_check_interval, now);
        self.step(now)
    }

    fn skipped_records(&self) -> u64 {
        self.skipped_records
    }

    fn next_deadline(&self) -> Option<Duration> {
        self.timers.earliest()
    }

    fn delay_expiry(&mut self, delay_ms: i64) {
        self.expiry_delay_ms = delay_ms;
    }

    fn fire(&mut self, now: Now) -> Option<Step> {
        self.assert_may_act();
        let (key, action) = self.timers.pop(now.monotonic)?;
        match (key, action) {
            (TimerKey::Heartbeat(group, member), _) => {
                self.with_group(&group, now, |group, ctx| group.expire_session(ctx, &member));
            }
            (TimerKey::Join(group), TimerAction::InitialJoin { delay_ms, remaining_ms }) => {
                self.with_group(&group, now, |group, ctx| {
                    group.initial_join_passed(ctx, delay_ms, remaining_ms);
                });
            }
            (TimerKey::Join(group), _) => {
                self.with_group(&group, now, |group, ctx| group.complete_join(ctx));
            }
            (TimerKey::Sync(group), TimerAction::Generation(generation)) => {
                self.with_group(&group, now, |group, ctx| group.expire_sync(ctx, generation));
            }
            (TimerKey::Sync(_), _) => {}
            (TimerKey::EmptyGroup(group), _) => {
                self.with_group(&group, now, |group, ctx| group.rewrite_empty(ctx));
            }
            (TimerKey::StreamsDelay(group), _) => self.assign_delayed_streams(&group, now),
            (TimerKey::Consumer(group, member, _), action) if self.streams.contains_key(&group) => {
                self.expire_streams_member(group, member, &action, now);
            }
            (TimerKey::Consumer(group, member, _), action) => {
                self.expire_member(group, member, &action, now);
            }
            (TimerKey::Share(group, member), _) => self.expire_share_member(group, member, now),
            (TimerKey::Commit, _) => self.fail_timed_out(now),
            (TimerKey::Sweep, _) => self.sweep(now),
            (TimerKey::TopicDeletion, _) => self.remove_deleted_topics(now),
        }
        Some(self.step(now))
    }

    fn appended(&mut self, base_offset: Offset, now: Now) -> Step {
        let Some(Appending { records, pending }) = self.appending.take() else {
            return Step::default();
        };
        let mut offset = base_offset;
        let mut last_offset = base_offset;
        for record in &records {
            self.apply(record, offset, None);
            last_offset = offset;
            offset = offset.next();
        }
        self.wait_for(last_offset, pending, now);
        for id in std::mem::take(&mut self.downgraded) {
            self.with_group(&id, now, |group, ctx| group.rebalance_loaded(ctx));
        }
        self.step(now)
    }

    fn append_failed(&mut self, error: ErrorCode, now: Now) -> Step {
        let Some(Appending { pending, .. }) = self.appending.take() else {
            return Step::default();
        };
        for action in pending.actions {
            match action {
                Action::Assignment { group, generation, .. } => {
                    self.with_group(&group, now, |group, ctx| {
                        group.undo_assignment(ctx, generation, error);
                    });
                }
                Action::StaticMember(change) => {
                    let id = change.group.clone();
                    self.with_group(&id, now, |group, ctx| {
                        group.undo_static_member(ctx, change, error);
                    });
                }
                Action::EmptyGroup(id) => {
                    self.with_group(&id, now, |group, ctx| group.retry_empty(ctx));
                }
                Action::NewGroup(id) => self.abandon_new_group(&id, error, now),
                Action::RemovedMember(id, member) => self.retry_removal(id, member, now),
                Action::RemovedShareMember(id, member) => {
                    self.retry_share_removal(id, member, now);
                }
            }
        }
        for (token, _) in pending.held {
            self.out.replies.push((token, Reply::Error(coordinator_error(error))));
        }
        // Back off background work, so that it does not spin while appends fail.
        if self.timers.is_due(&TimerKey::Sweep, now.monotonic) {
            self.schedule(TimerKey::Sweep, self.config.retention_check_interval, now);
        }
        if !self.deleted_topics.is_empty() {
            self.schedule(TimerKey::TopicDeletion, TOPIC_DELETION_RETRY, now);
        }
        self.step(now)
    }

    fn committed(&mut self, high_watermark: Offset, now: Now) -> Step {
        while let Some(first) = self.uncommitted.front() {
            if first.last_offset >= high_watermark {
                break;
            }
            let Some(Uncommitted { pending, .. }) = self.uncommitted.pop_front() else { break };
            for action in pending.actions {
                match action {
                    Action::Assignment { group, generation, assignments } => {
                        self.with_group(&group, now, |group, ctx| {
                            group.finish_assignment(ctx, generation, assignments);
                        });
                    }
                    Action::StaticMember(change) => {
                        self.with_group(&change.group, now, |group, ctx| {
                            group.finish_static_member(ctx, &change);
                        });
                    }
                    Action::EmptyGroup(_)
                    | Action::NewGroup(_)
                    | Action::RemovedMember(..)
                    | Action::RemovedShareMember(..) => {}
                }
            }
            self.out.replies.extend(pending.held);
        }
        self.step(now)
    }

    fn has_uncommitted(&self) -> bool {
        !self.uncommitted.is_empty()
    }

    fn topics_deleted(&mut self, topics: Vec<(TopicName, TopicId)>, now: Now) -> Step {
        self.assert_may_act();
        self.deleted_topics.extend(topics);
        self.remove_deleted_topics(now);
        self.step(now)
    }

    fn give_up(&mut self, now: Now) -> Step {
        let ids: Vec<GroupId> = self.classic.keys().cloned().collect();
        for id in ids {
            self.with_group(&id, now, |group, ctx| group.give_up(ctx));
        }
        let appending = self.appending.take().map(|appending| appending.pending);
        let waiting = std::mem::take(&mut self.uncommitted).into_iter().map(|it| it.pending);
        for pending in waiting.chain(appending) {
            let tokens = pending.held.into_iter().map(|(token, _)| token);
            let refused = tokens.map(|token| (token, Reply::Error(ErrorCode::NOT_COORDINATOR)));
            self.out.replies.extend(refused);
        }
        self.timers.clear();
        self.step(now)
    }
}

impl GroupShard {
    /// Creates an empty group coordinator state for one `__consumer_offsets` partition, ready to
    /// replay that partition's log.
    pub fn new(config: CoordinatorConfig) -> Self {
        Self {
            config,
            offsets: Offsets::default(),
            cluster: Arc::new(NoCluster),
            classic: BTreeMap::new(),
            consumer: BTreeMap::new(),
            share: BTreeMap::new(),
            share_init_requested: BTreeMap::new(),
            streams: BTreeMap::new(),
            downgraded: Vec::new(),
            loading: Some(BTreeMap::new()),
            timers: Timers::default(),
            out: Outbox::default(),
            appending: None,
            uncommitted: VecDeque::new(),
            deleted_topics: Vec::new(),
            skipped_records: 0,
            expiry_delay_ms: 0,
        }
    }

    /// Holds back the replies and follow-up actions in `pending` until the record at `last_offset`
    /// is committed or `offsets.commit.timeout.ms` elapses.
    fn wait_for(&mut self, last_offset: Offset, pending: Pending, now: Now) {
        let deadline = now.monotonic.saturating_add(self.config.write_timeout);
        // Use a single timer. Most writes commit before it fires, and it then rearms for the next.
        if !pending.is_empty() && !self.timers.has(&TimerKey::Commit) {
            self.timers.schedule(TimerKey::Commit, TimerAction::Expire, deadline);
        }
        self.uncommitted.push_back(Uncommitted { last_offset, pending, deadline });
    }

    /// Fails requests whose records were not committed in time, as Kafka does. The records stay
    /// applied, because they are in the log and may still be committed.
    fn fail_timed_out(&mut self, now: Now) {
        let error = ErrorCode::REQUEST_TIMED_OUT;
        let mut last = None;
        while let Some(late) = self.uncommitted.pop_front_if(|it| it.deadline <= now.monotonic) {
            for action in late.pending.actions {
                match action {
                    Action::Assignment { group, generation, .. } => {
                        self.with_group(&group, now, |group, ctx| {
                            group.undo_assignment(ctx, generation, error);
                        });
                    }
                    Action::StaticMember(change) => {
                        self.with_group(&change.group, now, |group, ctx| {
                            group.refuse_static_member(ctx, &change, error);
                        });
                    }
                    // No request waits for these.
                    Action::EmptyGroup(_)
                    | Action::NewGroup(_)
                    | Action::RemovedMember(..)
                    | Action::RemovedShareMember(..) => {}
                }
            }
            let refused = late.pending.held.into_iter().map(|(token, reply)| {
                let error = match reply {
                    // Consumers before Kafka 3 treat any other code but `NOT_COORDINATOR` as fatal.
                    Reply::OffsetFetch(_) => ErrorCode::COORDINATOR_LOAD_IN_PROGRESS,
                    _write => coordinator_error(error),
                };
                (token, Reply::Error(error))
            });
            self.out.replies.extend(refused);
            last = Some((late.last_offset, late.deadline));
        }
        if let (true, Some((last_offset, deadline))) = (self.uncommitted.is_empty(), last) {
            // Later reads must still wait for the uncommitted records.
            let pending = Pending::default();
            self.uncommitted.push_back(Uncommitted { last_offset, pending, deadline });
        }
        if let Some(next) = self.uncommitted.iter().find(|it| !it.pending.is_empty()) {
            self.timers.schedule(TimerKey::Commit, TimerAction::Expire, next.deadline);
        }
    }

    fn assert_may_act(&self) {
        assert!(self.appending.is_none(), "a step's records have not been appended yet");
        assert!(self.loading.is_none(), "the shard is still loading");
    }

    fn schedule(&mut self, key: TimerKey, delay: Duration, now: Now) {
        self.timers.schedule(key, TimerAction::Expire, now.monotonic.saturating_add(delay));
    }

    fn ctx(&mut self, now: Now) -> ShardContext<'_> {
        ShardContext { config: &self.config, timers: &mut self.timers, out: &mut self.out, now }
    }

    fn with_group<R>(
        &mut self,
        id: &GroupId,
        now: Now,
        act: impl FnOnce(&mut ClassicGroup, &mut ShardContext<'_>) -> R,
    ) -> Option<R> {
        let Self { classic, config, timers, out, .. } = self;
        let group = classic.get_mut(id)?;
        Some(act(group, &mut ShardContext { config, timers, out, now }))
    }

    /// Returns the log records to append and the replies to send that the current call to the
    /// coordinator has collected, and empties those buffers.
    fn step(&mut self, now: Now) -> Step {
        let Outbox { records, mut replies, pending } = std::mem::take(&mut self.out);
        if records.is_empty() {
            debug_assert!(pending.actions.is_empty(), "an action without a record to wait for");
            match self.uncommitted.back().map(|earlier| earlier.last_offset) {
                Some(last_offset) if !pending.is_empty() => {
                    self.wait_for(last_offset, pending, now);
                }
                Some(_) | None => replies.extend(pending.held),
            }
        } else {
            self.appending = Some(Appending { records: records.clone(), pending });
        }
        Step { records, replies }
    }
}
