//! The phases of a classic rebalance: preparing, collecting joins and starting the next generation.

use super::{ClassicGroup, State};
use crate::shard_output::{Action, Reply, ShardContext, milliseconds};
use crate::timers::{TimerAction, TimerKey};
use keld_types::{ErrorCode, Generation, MemberId};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// How long the coordinator waits before it retries a failed append of the record that says that a
/// classic group has become empty.
const EMPTY_GROUP_RETRY: Duration = Duration::from_secs(5);

impl ClassicGroup {
    fn join_key(&self) -> TimerKey {
        TimerKey::Join(self.id.clone())
    }

    pub(super) fn sync_key(&self) -> TimerKey {
        TimerKey::Sync(self.id.clone())
    }

    /// Starts a rebalance, or completes the current join phase if all members have joined.
    pub(super) fn rebalance_or_complete_join(&mut self, ctx: &mut ShardContext<'_>) {
        if State::PreparingRebalance.may_follow(self.state) {
            self.prepare_rebalance(ctx);
        } else {
            self.maybe_complete_join(ctx);
        }
    }

    /// Starts a rebalance. All members must rejoin.
    pub(crate) fn prepare_rebalance(&mut self, ctx: &mut ShardContext<'_>) {
        if self.state == State::CompletingRebalance {
            self.reset_assignments(ctx, ErrorCode::REBALANCE_IN_PROGRESS);
        }
        self.pending_syncs.clear();
        ctx.cancel(&self.sync_key());
        let is_initial = self.state == State::Empty;
        self.transition(State::PreparingRebalance, ctx.now.wall_ms);
        if is_initial {
            // A new group waits for more members to arrive.
            let delay_ms = ctx.config.initial_rebalance_delay_ms;
            let remaining_ms = self.rebalance_timeout_ms().saturating_sub(delay_ms).max(0);
            let action = TimerAction::InitialJoin { delay_ms, remaining_ms };
            ctx.schedule(self.join_key(), action, milliseconds(delay_ms));
        } else if self.has_all_members_joined() {
            self.complete_join(ctx);
        } else {
            self.schedule_join_end(ctx);
        }
    }

    fn schedule_join_end(&self, ctx: &mut ShardContext<'_>) {
        let timeout = milliseconds(self.rebalance_timeout_ms());
        ctx.schedule(self.join_key(), TimerAction::Expire, timeout);
    }

    /// Completes the rebalance's join phase if all members have sent JoinGroup. A group's first
    /// join phase instead lasts until the initial rebalance delay ends.
    pub(super) fn maybe_complete_join(&mut self, ctx: &mut ShardContext<'_>) {
        if self.state == State::PreparingRebalance
            && self.previous_state != State::Empty
            && self.has_all_members_joined()
        {
            self.complete_join(ctx);
        }
    }

    /// Handles the end of the initial rebalance delay, extending it if new members arrived.
    pub(crate) fn initial_join_passed(
        &mut self,
        ctx: &mut ShardContext<'_>,
        delay_ms: i32,
        remaining_ms: i32,
    ) {
        if !self.new_member_added || remaining_ms == 0 || self.state != State::PreparingRebalance {
            self.complete_join(ctx);
            return;
        }
        self.new_member_added = false;
        let next_delay_ms = ctx.config.initial_rebalance_delay_ms.min(remaining_ms);
        let action = TimerAction::InitialJoin {
            delay_ms: next_delay_ms,
            remaining_ms: remaining_ms.saturating_sub(delay_ms).max(0),
        };
        ctx.schedule(self.join_key(), action, milliseconds(next_delay_ms));
    }

    /// Completes the rebalance's join phase and starts the group's next generation. Dynamic members
    /// that did not rejoin are removed, and static ones stay. If members remain but none has
    /// rejoined, the phase continues until one does or their sessions expire.
    pub(crate) fn complete_join(&mut self, ctx: &mut ShardContext<'_>) {
        ctx.cancel(&self.join_key());
        if self.state != State::PreparingRebalance {
            return;
        }
        let missing: Vec<MemberId> = self
            .members
            .values()
            .filter(|member| member.awaiting_join.is_none() && !member.is_static())
            .map(|member| member.id.clone())
            .collect();
        for id in missing {
            self.remove(&id);
            ctx.cancel(&TimerKey::Heartbeat(self.id.clone(), id));
        }
        if !self.members.is_empty() && !self.elect_joined_leader() {
            self.schedule_join_end(ctx);
            return;
        }
        self.next_generation(ctx.now.wall_ms);
        if self.members.is_empty() {
            self.write_empty(ctx);
            return;
        }
        let ids: Vec<MemberId> = self.members.keys().cloned().collect();
        for id in ids {
            let response = Reply::JoinGroup(self.join_response(&id));
            self.answer_join(ctx, &id, response);
            let Some(member) = self.members.get_mut(&id) else { continue };
            member.is_new = false;
            let session = milliseconds(member.session_timeout_ms);
            self.schedule_heartbeat(ctx, &id, session);
            self.pending_syncs.insert(id);
        }
        let timeout = milliseconds(self.rebalance_timeout_ms());
        ctx.schedule(self.sync_key(), TimerAction::Generation(self.generation), timeout);
    }

    fn write_empty(&self, ctx: &mut ShardContext<'_>) {
        ctx.record(self.to_record(&BTreeMap::new()));
        ctx.then(Action::EmptyGroup(self.id.clone()));
    }

    /// Schedules another attempt to append the record that says that the group is empty, after an
    /// append failed. Without that record, a restart would restore the group's last generation.
    pub(crate) fn retry_empty(&mut self, ctx: &mut ShardContext<'_>) {
        self.is_unwritten = true;
        let key = TimerKey::EmptyGroup(self.id.clone());
        ctx.schedule(key, TimerAction::Expire, EMPTY_GROUP_RETRY);
    }

    /// Retries appending the record that says that the group is empty. Does nothing if the group
    /// has members again.
    pub(crate) fn rewrite_empty(&mut self, ctx: &mut ShardContext<'_>) {
        if self.is_unwritten && self.state == State::Empty {
            self.write_empty(ctx);
        }
    }

    /// Keeps the group leader if it has rejoined in this rebalance, or else makes a rejoined member
    /// the leader. Returns `false` if no member has rejoined.
    fn elect_joined_leader(&mut self) -> bool {
        let joined = |id: &MemberId| {
            self.members.get(id).is_some_and(|member| member.awaiting_join.is_some())
        };
        if self.leader.as_ref().is_some_and(joined) {
            return true;
        }
        let Some(leader) = self.members.keys().find(|id| joined(id)).cloned() else {
            return false;
        };
        self.leader = Some(leader);
        true
    }

    fn next_generation(&mut self, wall_ms: i64) {
        self.generation = Generation::new(self.generation.get().checked_add(1).unwrap_or(0));
        self.protocol = self.select_protocol();
        self.subscribed_topics = self.read_subscriptions();
        let next = if self.members.is_empty() { State::Empty } else { State::CompletingRebalance };
        self.transition(next, wall_ms);
        self.pending_syncs.clear();
        self.is_assigning = false;
    }

    /// Selects the group protocol that the most members prefer, among those that all members
    /// support. Kafka breaks ties arbitrarily. Here the group leader's preference decides.
    pub(super) fn select_protocol(&self) -> Option<Arc<str>> {
        let offered_by_all =
            |name: &Arc<str>| self.protocols.get(name) == Some(&self.members.len());
        let mut votes: BTreeMap<&Arc<str>, usize> = BTreeMap::new();
        for member in self.members.values() {
            let choice =
                member.protocols.iter().map(|(name, _)| name).find(|it| offered_by_all(it));
            if let Some(name) = choice {
                *votes.entry(name).or_default() += 1;
            }
        }
        let most = votes.values().copied().max()?;
        let first = self.leader.as_ref().and_then(|leader| self.members.get(leader));
        let preferred = first.into_iter().flat_map(|leader| leader.protocols.iter());
        preferred
            .map(|(name, _)| name)
            .find(|name| votes.get(name) == Some(&most))
            .or_else(|| votes.iter().find(|(_, count)| **count == most).map(|(name, _)| *name))
            .cloned()
    }

    /// Handles the sync phase timeout: removes members that did not send SyncGroup and rebalances.
    pub(crate) fn expire_sync(&mut self, ctx: &mut ShardContext<'_>, generation: Generation) {
        let syncing = matches!(self.state, State::CompletingRebalance | State::Stable);
        if generation != self.generation || !syncing || self.pending_syncs.is_empty() {
            return;
        }
        for id in std::mem::take(&mut self.pending_syncs) {
            self.remove(&id);
            ctx.cancel(&TimerKey::Heartbeat(self.id.clone(), id));
        }
        self.prepare_rebalance(ctx);
    }
}
