//! The group coordinator's timer queue, ordered by deadline, with at most one timer per key.
//!
//! The broker asks for the earliest deadline, and calls the coordinator when it has passed.

use keld_types::{Generation, GroupId, MemberId};
use std::collections::BTreeMap;
use std::time::Duration;

/// Identifies a timer. Scheduling the same key again replaces the earlier timer.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum TimerKey {
    /// The timer for the session timeout of a classic group member, or of a member that has an ID
    /// but has not joined yet.
    Heartbeat(GroupId, MemberId),
    /// The join phase timeout of a classic group.
    Join(GroupId),
    /// The sync phase timeout of a classic group.
    Sync(GroupId),
    /// The timer that retries a failed append of the record that says that a classic group is
    /// empty.
    EmptyGroup(GroupId),
    /// A timeout of a consumer or streams group member.
    Consumer(GroupId, MemberId, MemberTimeout),
    /// The session timeout of a share group member.
    Share(GroupId, MemberId),
    /// The initial rebalance delay of a streams group.
    StreamsDelay(GroupId),
    /// The timer that fails the requests of the oldest uncommitted append to `__consumer_offsets`
    /// when that write times out.
    Commit,
    /// The periodic check for expired offsets.
    Sweep,
    /// The timer that writes the next batch of tombstones for the committed offsets of deleted
    /// topics.
    TopicDeletion,
}

/// A timeout that removes a consumer group member when it expires.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum MemberTimeout {
    /// The session timeout, within which the member must send a heartbeat.
    Heartbeat,
    /// The timeout within which the member must revoke the partitions that it is losing.
    Revoke,
    /// The timeout within which a classic-protocol member must rejoin.
    Join,
    /// The timeout within which a classic-protocol member must send SyncGroup.
    Sync,
}

impl MemberTimeout {
    pub(crate) const ALL: [Self; 4] = [Self::Heartbeat, Self::Revoke, Self::Join, Self::Sync];
}

/// Data that a timer carries to its handler.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum TimerAction {
    /// The timer carries no data. Its `TimerKey` alone determines what happens when it expires.
    Expire,
    /// The timer measures a classic group's initial rebalance delay. The delay is extended by up to
    /// `remaining_ms` while new members keep arriving.
    InitialJoin {
        /// How long this timer runs, in milliseconds: either a group's initial rebalance delay or
        /// the latest extension of that delay.
        delay_ms: i32,
        /// The total milliseconds by which the initial rebalance delay may still be extended.
        remaining_ms: i32,
    },
    /// The timer is a classic group's SyncGroup timeout. Holds the generation whose members must
    /// send SyncGroup before it expires.
    Generation(Generation),
    /// The timer is a member's revocation timeout. Holds the member's epoch at the start. The
    /// member must finish revoking and reach a later epoch before the timer expires.
    MemberEpoch(i32),
}

/// The sort key of a timer: its deadline, and a sequence number that keeps timers with equal
/// deadlines in scheduling order.
type Slot = (Duration, u64);

#[derive(Debug, Default)]
pub(crate) struct Timers {
    by_slot: BTreeMap<Slot, (TimerKey, TimerAction)>,
    by_key: BTreeMap<TimerKey, Slot>,
    next: u64,
}

impl Timers {
    pub(crate) fn schedule(&mut self, key: TimerKey, action: TimerAction, deadline: Duration) {
        self.cancel(&key);
        let slot = (deadline, self.next);
        self.next += 1;
        self.by_key.insert(key.clone(), slot);
        self.by_slot.insert(slot, (key, action));
    }

    pub(crate) fn cancel(&mut self, key: &TimerKey) {
        if let Some(slot) = self.by_key.remove(key) {
            self.by_slot.remove(&slot);
        }
    }

    pub(crate) fn has(&self, key: &TimerKey) -> bool {
        self.by_key.contains_key(key)
    }

    pub(crate) fn earliest(&self) -> Option<Duration> {
        self.by_slot.keys().next().map(|(deadline, _)| *deadline)
    }

    pub(crate) fn is_due(&self, key: &TimerKey, now: Duration) -> bool {
        self.by_key.get(key).is_some_and(|(deadline, _)| *deadline <= now)
    }

    /// Removes and returns one expired timer.
    pub(crate) fn pop(&mut self, now: Duration) -> Option<(TimerKey, TimerAction)> {
        let entry = self.by_slot.first_entry()?;
        if entry.key().0 > now {
            return None;
        }
        let (key, action) = entry.remove();
        self.by_key.remove(&key);
        Some((key, action))
    }

    pub(crate) fn clear(&mut self) {
        self.by_slot.clear();
        self.by_key.clear();
    }
}
