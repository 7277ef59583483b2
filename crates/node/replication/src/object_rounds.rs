//! The leader's progress in storing an object partition's records in rounds
//! (`docs/design/object-topics.md`). The caller writes the rounds.
//!
//! ```text
//! high watermark ≤ confirmed ≤ uploaded ≤ log end
//! ```
//!
//! Followers get the records below `uploaded`. The high watermark stops at `confirmed`, which follows
//! once the caller knows that no other cluster has taken over the store.

use crate::error::PartitionError;
use crate::partition::Partition;
use crate::partition_state::{Role, State};
use crate::read::{Offsets, offsets_of};
use crate::round_pointers::RoundPointer;
use crate::round_progress::RoundProgress;
use bytes::Bytes;
use keld_log::{LogError, PartitionLog, ReadBounds};
use keld_record::stored_batches;
use keld_types::{BrokerId, InjectedBug, LeaderEpoch, Offset, TopicIdPartition};
use std::collections::VecDeque;
use std::ops::Range;
use std::task::Waker;

/// A partition refuses writes once records have waited this long for the store, in milliseconds.
/// It leaves time for a few retries, and is well below the clients' request timeout.
const STALL_TIMEOUT_MS: i64 = 5_000;

/// It also refuses them while this many bytes wait, which only `acks` 0 or 1 can cause.
const BACKLOG_BYTES_MAX: usize = 256 << 20;

/// How long followers can get a pointer instead of the records, in milliseconds.
const POINTER_LIFETIME_MS: i64 = 30_000;

/// The most pointers in one response for a partition.
const POINTERS_PER_FETCH: usize = 8;

/// Batches that a leader has taken for a round.
#[derive(Clone, Debug)]
pub struct RoundClaim {
    /// The leader's epoch.
    pub leader_epoch: LeaderEpoch,
    /// The offsets of the batches.
    pub offsets: Range<Offset>,
    /// Their size.
    pub bytes: usize,
    /// Whether one of them belongs to a transaction.
    pub is_transactional: bool,
    /// When they were taken, in monotonic milliseconds.
    taken_ms: i64,
}

/// A leader's log as far as the store is concerned.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LeaderView {
    /// The leader's epoch.
    pub leader_epoch: LeaderEpoch,
    /// The log's offsets.
    pub offsets: Offsets,
    /// The log's leader epochs and their start offsets. The last is the leader's own.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
    /// For an object partition, the offset from which this leader has put all records in rounds.
    pub rounds_start: Option<Offset>,
}

/// The result of [`Partition::claim_for_round`].
#[derive(Debug)]
pub enum Unstored {
    /// This replica has nothing to store. It reports its next append.
    Nothing,
    /// It cannot be read now, and must be asked again.
    Later,
    /// The next batches. The replica reports itself again if it has more.
    Batches(RoundClaim, Bytes),
}

impl Partition {
    /// Whether this node leads the partition, and stores its records in rounds.
    pub fn has_rounds(&self) -> bool {
        self.peek_now(|state| state.rounds.is_some() && state.log.is_some())
    }

    /// How long records have waited for the store, in milliseconds, if writes are refused for it.
    pub fn stalled_ms(&self) -> Option<i64> {
        // A leader that is still reading the store has not tried to write to it.
        self.peek_now(|state| state.stalled_ms().filter(|_| !state.awaits_remote_end))
    }

    /// Describes the log, if this node is its leader and may serve requests.
    pub fn leader_view(&self) -> Option<LeaderView> {
        let mut state = self.locked_now();
        let begun = state.begun_epoch();
        let rounds_start = state.rounds.as_ref().map(|rounds| rounds.start);

        let (log, leadership) = state.leader(None).ok()?;

        let mut epochs = log.epoch_entries().to_vec();
        if let Some((epoch, start)) = begun.filter(|(epoch, _)| *epoch > log.latest_epoch()) {
            epochs.retain(|(_, known)| *known < start);
            epochs.push((epoch, start));
        }
        let offsets = offsets_of(log);
        Some(LeaderView { leader_epoch: leadership.epoch, offsets, epochs, rounds_start })
    }

    /// Takes the next batches for a round: at least one, and then up to `bytes_max`. Takes none
    /// unless this node leads in `leader_epoch`. Blocks on I/O.
    pub fn claim_for_round(&self, leader_epoch: LeaderEpoch, bytes_max: usize) -> Unstored {
        let mut state = self.locked_now();
        let Some(start) = state.rounds.as_ref().map(|rounds| rounds.claimed) else {
            return Unstored::Nothing;
        };
        let Ok((log, _)) = state.leader(Some(leader_epoch)) else { return Unstored::Later };
        let offset_max = log.log_end_offset();
        if start >= offset_max {
            state.rounds.iter_mut().for_each(|rounds| rounds.is_queued = false);
            return Unstored::Nothing;
        }
        let bounds = ReadBounds { offset_max, bytes_max, min_one_batch: true, with_aborted: false };
        let found = log.read(start, &bounds);
        state.note_failure();
        drop(state);

        let Some(batches) = found.ok().and_then(|found| found.read_all().ok()) else {
            return Unstored::Later;
        };
        let Some((end, bytes, is_transactional)) =
            whole_batches(&batches).filter(|it| it.0 > start)
        else {
            self.report_damage(start);
            return Unstored::Later;
        };

        let mut state = self.locked_now();
        let taken_ms = state.now_ms();
        let is_same_epoch = state.role.epoch() == leader_epoch;
        let rounds = state.rounds.as_mut().filter(|it| is_same_epoch && it.claimed == start);
        let Some(rounds) = rounds else { return Unstored::Later };
        (rounds.claimed, rounds.is_queued) = (end, false);
        state.queue_for_round(0);
        let claim =
            RoundClaim { leader_epoch, offsets: start..end, bytes, is_transactional, taken_ms };
        Unstored::Batches(claim, batches.slice(..bytes))
    }

    /// Whether the partition still waits for the round that has `claim`.
    pub fn awaits_round(&self, claim: &RoundClaim) -> bool {
        self.peek_now(|state| {
            let is_waiting = |rounds: &RoundProgress| rounds.confirmed < claim.offsets.end;
            state.role.epoch() == claim.leader_epoch
                && state.rounds.as_deref().is_some_and(is_waiting)
        })
    }

    /// Lets followers have the batches of `claim`, which `pointer` locates. Call it in the order of
    /// the claims, and wake `woken` after the round's last one, so that followers get all at once.
    pub fn note_uploaded(&self, claim: &RoundClaim, pointer: RoundPointer, woken: &mut Vec<Waker>) {
        let mut state = self.state_now();
        let now_ms = state.now_ms();
        let fetched = state.followers.replicas().iter().map(|it| it.log_end).min();
        let Some(rounds) = state.rounds_of(claim) else { return };
        if !claim.offsets.contains(&rounds.uploaded) {
            return;
        }

        rounds.uploaded = claim.offsets.end;
        rounds.pointers.push_back((pointer, now_ms));
        while let Some((oldest, uploaded_ms)) = rounds.pointers.front()
            && (fetched.is_none_or(|fetched| oldest.offsets.end <= fetched)
                || now_ms - uploaded_ms > POINTER_LIFETIME_MS)
        {
            rounds.pointers.pop_front();
        }
        state.followers.wake(usize::MAX >> 2, woken);
    }

    /// Lets the high watermark pass the batches of `claim`. Call it in the order of the claims.
    pub fn note_confirmed(&self, claim: &RoundClaim, woken: &mut Vec<Waker>) {
        let mut state = self.state_now();
        let log_end = state.log.as_ref().map_or(Offset::ZERO, PartitionLog::log_end_offset);
        let Some(rounds) = state.rounds_of(claim) else { return };
        if !claim.offsets.contains(&rounds.confirmed) || rounds.uploaded < claim.offsets.end {
            return;
        }

        rounds.confirmed = claim.offsets.end;
        let has_more = rounds.confirmed < log_end;
        rounds.waiting_since_ms = has_more.then_some(claim.taken_ms);
        rounds.backlog_bytes =
            if has_more { rounds.backlog_bytes.saturating_sub(claim.bytes) } else { 0 };
        state.advance_for_followers(woken);
    }

    /// Stores the uncommitted records again, if `follower` was pointed to those at `offset`. It has
    /// found a round missing or damaged.
    pub fn note_lost_round(&self, follower: BrokerId, offset: Offset) {
        let mut state = self.state_now();
        if state.followers.get(follower).is_some() && state.pointers_from(offset).is_some() {
            state.restart_rounds(self.id());
        }
    }

    /// Whether this replica has had all committed records as a follower, and has stayed in the ISR.
    pub fn has_caught_up(&self) -> bool {
        self.peek_now(|state| state.has_caught_up)
    }

    /// Whether an interrupted recovery from the store may have left this object partition's log. No
    /// recovered record is committed before all of them are on disk.
    pub fn may_be_half_recovered(&self) -> bool {
        let is_uncommitted =
            |log: &mut PartitionLog| log.high_watermark() <= log.local_start_offset();
        self.settings().is_object
            && !self.has_caught_up()
            && !InjectedBug::InterruptedRecoveryEnds.is_injected()
            && self.with_log(is_uncommitted) == Some(true)
    }

    /// Replaces the records from `start` on with `batches` from the store, while the leader in
    /// `leader_epoch` awaits the remote end. Returns `false` if it no longer does. Blocks on I/O.
    pub fn append_recovered(
        &self,
        leader_epoch: LeaderEpoch,
        start: Offset,
        batches: &Bytes,
    ) -> Result<bool, PartitionError> {
        let wall_ms = self.env.clock.wall_ms();
        let mut state = self.state();
        let is_leader = matches!(&state.role, Role::Leader(it) if it.epoch == leader_epoch);
        let is_waiting = is_leader && state.awaits_remote_end;
        let Some(log) = state.log.as_mut().filter(|_| is_waiting) else { return Ok(false) };

        // This also removes the leader's own epoch, which has no records yet.
        let cut: Result<_, LogError> = log.truncate_to(start.min(log.log_end_offset()), wall_ms);
        let appended = cut
            .map_err(PartitionError::from)
            .and_then(|_| Ok(crate::follower::append(log, batches, leader_epoch, wall_ms)?));
        let end = log.log_end_offset();

        state.note_failure();
        state.begin_epoch_at(end);
        let must_commit = state.awaits_durability();
        drop(state);
        if must_commit {
            self.start_flush();
        }
        appended.map(|_| true)
    }
}

impl State {
    pub(crate) fn now_ms(&self) -> i64 {
        self.brokers.as_ref().map_or(0, |brokers| brokers.now_ms())
    }

    /// Starts or ends the rounds after a change of the role or the settings. Returns whether they
    /// have ended.
    pub(crate) fn update_rounds(&mut self, id: TopicIdPartition) -> bool {
        let is_wanted = self.settings.is_object && matches!(self.role, Role::Leader(_));
        match &mut self.rounds {
            None if is_wanted => self.restart_rounds(id),
            // A change of the topic's options can be an erasure.
            Some(rounds) if is_wanted => rounds.pointers.clear(),
            _ => return self.rounds.take().is_some(),
        }
        false
    }

    /// Begins to store the log from its high watermark on (O2), if this node leads an object
    /// partition. An earlier leader's rounds may have records that this log lacks.
    pub(crate) fn restart_rounds(&mut self, id: TopicIdPartition) {
        let is_wanted = self.settings.is_object && matches!(self.role, Role::Leader(_));
        let Some(log) = self.log.as_ref().filter(|_| is_wanted) else {
            self.rounds = None;
            return;
        };

        let start = match InjectedBug::NewLeaderStoresOnlyNewRecords.is_injected() {
            true => log.log_end_offset(),
            false => log.high_watermark(),
        };
        self.rounds = Some(Box::new(RoundProgress {
            id,
            start,
            claimed: start,
            uploaded: start,
            confirmed: start,
            is_queued: false,
            waiting_since_ms: None,
            backlog_bytes: 0,
            pointers: VecDeque::new(),
        }));
        self.queue_for_round(0);
    }

    /// Like [`Self::restart_rounds`], after the leader's log was replaced.
    pub(crate) fn restart_running_rounds(&mut self) {
        if let Some(id) = self.rounds.as_ref().map(|rounds| rounds.id) {
            self.restart_rounds(id);
        }
    }

    /// Tells the writer of rounds of the unclaimed records, of which `bytes` were just appended.
    pub(crate) fn queue_for_round(&mut self, bytes: usize) {
        let (Some(rounds), Some(log), Some(brokers)) = (&mut self.rounds, &self.log, &self.brokers)
        else {
            return;
        };
        if rounds.claimed >= log.log_end_offset() {
            return;
        }

        rounds.backlog_bytes = rounds.backlog_bytes.saturating_add(bytes);
        rounds.waiting_since_ms.get_or_insert_with(|| brokers.now_ms());
        let is_new = !std::mem::replace(&mut rounds.is_queued, true);
        brokers.note_unstored(is_new.then_some(rounds.id), bytes);
    }

    /// How long records have waited for the store, if the backlog is beyond its bounds.
    pub(crate) fn stalled_ms(&self) -> Option<i64> {
        let rounds = self.rounds.as_ref()?;
        let waited_ms = self.now_ms() - rounds.waiting_since_ms?;
        (waited_ms > STALL_TIMEOUT_MS || rounds.backlog_bytes > BACKLOG_BYTES_MAX)
            .then_some(waited_ms)
    }

    /// The offset up to which followers may fetch from a log that ends at `log_end`, and against
    /// which their lag is measured (O1).
    pub(crate) fn followers_end(&self, log_end: Offset) -> Offset {
        match &self.rounds {
            Some(rounds) if !InjectedBug::UnstoredRecordsCommitted.is_injected() => rounds.uploaded,
            Some(_) | None => log_end,
        }
    }

    /// The offset that the store lets the high watermark of a log that ends at `log_end` reach.
    pub(crate) fn stored_end(&self, log_end: Offset) -> Offset {
        match &self.rounds {
            Some(rounds) if !InjectedBug::UnstoredRecordsCommitted.is_injected() => {
                rounds.confirmed
            }
            Some(_) | None => log_end,
        }
    }

    /// The encoded pointers to the records from `offset` on, if there are any.
    pub(crate) fn pointers_from(&self, offset: Offset) -> Option<Bytes> {
        let pointers = &self.rounds.as_ref()?.pointers;
        let first = pointers.partition_point(|(pointer, _)| pointer.offsets.end <= offset);
        let (pointer, uploaded_ms) = pointers.get(first)?;
        if pointer.offsets.start > offset || self.now_ms() - uploaded_ms > POINTER_LIFETIME_MS {
            return None;
        }
        let wanted = pointers.range(first..).take(POINTERS_PER_FETCH);
        Some(RoundPointer::encode(wanted.map(|(pointer, _)| pointer)))
    }

    fn rounds_of(&mut self, claim: &RoundClaim) -> Option<&mut RoundProgress> {
        let is_same_epoch = self.role.epoch() == claim.leader_epoch;
        self.rounds.as_deref_mut().filter(|_| is_same_epoch)
    }
}

/// The end offset and the size of the intact batches with which `bytes` begins, and whether one is
/// transactional.
fn whole_batches(bytes: &Bytes) -> Option<(Offset, usize, bool)> {
    let mut is_transactional = false;
    let mut found = None;
    let mut size = 0;
    for batch in stored_batches(bytes.clone()).map_while(Result::ok) {
        if batch.verify_crc().is_err() {
            break;
        }
        size += batch.bytes().len();
        is_transactional |= batch.header().is_transactional();
        found = Some((batch.header().next_offset(), size, is_transactional));
    }
    found
}

#[cfg(test)]
mod tests;
