//! The state of a KIP-848 group member. It decides what each heartbeat carries and does no I/O.
//!
//! ```text
//! joining (epoch 0) --response--> member (epoch > 0) --fenced, failed or not polled--> lost
//!    ^                                                                                  |
//!    +------------------------ the next poll drops all partitions ----------------------+
//! ```
//!
//! Invariant: every heartbeat reports as owned both the partitions that the consumer holds and
//! those in its target. The coordinator gives away a partition as soon as a heartbeat omits it, and
//! the consumer may take a partition from the target while that heartbeat is in flight.

use keld_types::{TopicIdPartition, TopicName, TopicPartition};
use std::collections::{BTreeMap, BTreeSet};

/// The member epoch that a heartbeat carries to join the group.
pub(super) const JOIN_EPOCH: i32 = 0;

/// The topics that a member subscribes to.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct TopicSelection {
    pub(super) names: BTreeSet<TopicName>,
    /// A regular expression for the topic names to subscribe to. The broker evaluates it.
    pub(super) regex: Option<String>,
}

/// The contents of a consumer group heartbeat. A field that is `None` is unchanged since the last
/// successful heartbeat.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Heartbeat {
    pub(super) epoch: i32,
    pub(super) subscription: Option<TopicSelection>,
    pub(super) owned: Option<BTreeSet<TopicIdPartition>>,
    /// How many times the consumer had lost its group membership when this heartbeat was created.
    /// If [`MemberState::losses`] is higher when the response arrives, the response is outdated.
    losses: u64,
}

#[derive(Debug, Default)]
pub(super) struct MemberState {
    epoch: i32,
    subscription: TopicSelection,
    /// The coordinator's latest assignment.
    target: BTreeSet<TopicIdPartition>,
    /// The partitions that the consumer reads, with their topic names.
    held: BTreeMap<TopicIdPartition, TopicPartition>,
    /// The subscription that the coordinator received in the last successful heartbeat. `None` if
    /// it must be sent again.
    sent_subscription: Option<TopicSelection>,
    /// The owned partitions that the coordinator received in the last successful heartbeat. `None`
    /// if they must be sent again.
    sent_owned: Option<BTreeSet<TopicIdPartition>>,
    /// Whether the membership has ended and the consumer has not yet dropped its partitions.
    is_lost: bool,
    /// The number of times that the consumer has lost its group membership. Used to recognize
    /// heartbeat responses from an earlier membership.
    losses: u64,
}

impl MemberState {
    /// The member epoch, or `None` if the consumer is not a member.
    pub(super) fn epoch(&self) -> Option<i32> {
        Some(self.epoch).filter(|epoch| *epoch > JOIN_EPOCH)
    }

    pub(super) fn is_lost(&self) -> bool {
        self.is_lost
    }

    /// Replaces the subscription. Returns whether it changed.
    pub(super) fn subscribe(&mut self, names: &BTreeSet<TopicName>, regex: Option<&str>) -> bool {
        // Null means unchanged on the wire, so an empty regex removes an earlier one.
        let regex = regex.or(self.subscription.regex.as_ref().map(|_| ""));
        let is_changed =
            self.subscription.names != *names || self.subscription.regex.as_deref() != regex;
        if is_changed {
            self.subscription =
                TopicSelection { names: names.clone(), regex: regex.map(str::to_owned) };
        }
        is_changed
    }

    fn owned(&self) -> BTreeSet<TopicIdPartition> {
        self.held.keys().chain(&self.target).copied().collect()
    }

    /// Whether the partitions that the consumer owns differ from those that it last reported to the
    /// group coordinator, which is waiting for that update.
    pub(super) fn has_update(&self) -> bool {
        self.sent_owned.as_ref() != Some(&self.owned())
    }

    /// Builds the contents of the consumer's next heartbeat. Returns `None` if the consumer has
    /// lost its group membership and has not yet dropped its partitions.
    pub(super) fn heartbeat(&self) -> Option<Heartbeat> {
        let is_sent = self.sent_subscription.as_ref() == Some(&self.subscription);
        (!self.is_lost).then(|| Heartbeat {
            epoch: self.epoch,
            subscription: (!is_sent).then(|| self.subscription.clone()),
            owned: self.has_update().then(|| self.owned()),
            losses: self.losses,
        })
    }

    /// Whether the consumer has kept its group membership since the heartbeat `sent` was created.
    pub(super) fn is_current(&self, sent: &Heartbeat) -> bool {
        sent.losses == self.losses
    }

    /// Updates the member's state from the coordinator's successful response to the heartbeat
    /// `sent`.
    pub(super) fn accept(
        &mut self,
        sent: Heartbeat,
        epoch: i32,
        target: Option<BTreeSet<TopicIdPartition>>,
    ) {
        self.epoch = epoch;
        self.sent_subscription = sent.subscription.or(self.sent_subscription.take());
        self.sent_owned = sent.owned.or(self.sent_owned.take());
        if let Some(target) = target {
            self.target = target;
        }
    }

    /// Makes the next heartbeat carry every field, so that the coordinator repeats the assignment.
    pub(super) fn resend_all(&mut self) {
        (self.sent_subscription, self.sent_owned) = (None, None);
    }

    /// Records that the consumer has lost its group membership. It rejoins after
    /// [`take_lost`](Self::take_lost) is called.
    pub(super) fn lose(&mut self) {
        self.epoch = JOIN_EPOCH;
        self.target.clear();
        self.held.clear();
        self.resend_all();
        self.is_lost = true;
        self.losses += 1;
    }

    pub(super) fn take_lost(&mut self) -> bool {
        std::mem::take(&mut self.is_lost)
    }

    /// The partitions that the consumer owns but that are no longer in the coordinator's target
    /// assignment.
    pub(super) fn to_revoke(&self) -> BTreeMap<TopicIdPartition, TopicPartition> {
        let revoked = self.held.iter().filter(|(id, _)| !self.target.contains(id));
        revoked.map(|(id, partition)| (*id, partition.clone())).collect()
    }

    /// The partitions in the coordinator's target assignment that the consumer does not own yet.
    pub(super) fn to_assign(&self) -> Vec<TopicIdPartition> {
        self.target.iter().filter(|id| !self.held.contains_key(id)).copied().collect()
    }

    pub(super) fn release(&mut self, id: &TopicIdPartition) {
        self.held.remove(id);
    }

    /// Records that the consumer starts reading a partition that the coordinator assigned to it.
    /// Returns `false`, and records nothing, in two cases: the coordinator has withdrawn the
    /// partition in the meantime, or the consumer still owns the same partition of a deleted topic
    /// with the same name.
    pub(super) fn hold(&mut self, id: TopicIdPartition, partition: &TopicPartition) -> bool {
        let is_free = self.target.contains(&id) && !self.held.values().any(|it| it == partition);
        if is_free {
            self.held.insert(id, partition.clone());
        }
        is_free
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use keld_types::{PartitionIndex, TopicId};

    fn id(index: i32) -> TopicIdPartition {
        TopicIdPartition { topic_id: TopicId::METADATA, partition: PartitionIndex::new(index) }
    }

    fn ids(indexes: &[i32]) -> Option<BTreeSet<TopicIdPartition>> {
        Some(indexes.iter().copied().map(id).collect())
    }

    fn hold(state: &mut MemberState, index: i32) -> bool {
        state.hold(id(index), &TopicPartition::new(TopicName::new("t"), id(index).partition))
    }

    /// Simulates a successful heartbeat whose response carries the member epoch `epoch` and assigns
    /// the partitions `target`. Returns the heartbeat that was sent.
    fn exchange(state: &mut MemberState, epoch: i32, target: &[i32]) -> Heartbeat {
        let sent = state.heartbeat().expect("not lost");
        state.accept(sent.clone(), epoch, ids(target));
        sent
    }

    #[test]
    fn a_revocation_is_acknowledged_only_after_the_release() {
        let mut state = MemberState::default();
        assert_eq!(exchange(&mut state, 1, &[0, 1, 2]).owned, ids(&[]));
        assert!(hold(&mut state, 0) && hold(&mut state, 1));
        assert_eq!(exchange(&mut state, 1, &[0]).owned, ids(&[0, 1, 2]));
        assert!(!hold(&mut state, 2), "it has left the target");
        assert_eq!(exchange(&mut state, 1, &[0]).owned, ids(&[0, 1]));
        assert_eq!(exchange(&mut state, 1, &[0]).owned, None);
        assert_eq!(state.to_revoke().into_keys().collect::<Vec<_>>(), [id(1)]);
        state.release(&id(1));
        assert_eq!(exchange(&mut state, 2, &[0]).owned, ids(&[0]));
    }

    #[test]
    fn a_fenced_member_rejoins_with_every_field_after_dropping_its_partitions() {
        let mut state = MemberState::default();
        state.subscribe(&BTreeSet::new(), Some("a.*"));
        exchange(&mut state, 1, &[0]);
        assert!(hold(&mut state, 0));
        let in_flight = state.heartbeat().expect("not lost");
        assert_eq!(in_flight.subscription, None);
        state.lose();
        assert_eq!((state.epoch(), state.heartbeat()), (None, None));
        assert!(state.take_lost() && !state.is_current(&in_flight));
        let join = state.heartbeat().expect("not lost");
        assert_eq!((join.epoch, join.owned), (JOIN_EPOCH, ids(&[])));
        assert_eq!(join.subscription.and_then(|it| it.regex).as_deref(), Some("a.*"));
    }
}
