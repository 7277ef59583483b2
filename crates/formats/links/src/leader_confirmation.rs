//! Checks that the source broker from which a cluster link fetches a partition is still its leader.
//!
//! A leader that is cut off from its controller keeps serving fetches after it has been replaced,
//! and looks exactly like an idle leader. Its end offset therefore counts only when the other
//! brokers agree that it still leads:
//!
//! 1. Every broker that any broker lists as alive has answered. An isolated minority never learns
//!    that the others fenced it, so it lists brokers that it cannot vouch for.
//! 2. No broker knows a later leader epoch, another topic id or more partitions.
//! 3. The replicas that are down do not outnumber the in-sync replicas. Either the ISR meets
//!    `min.insync.replicas`, and then no replica outside it can be elected cleanly, or it does not,
//!    and then the absent replicas are too few to acknowledge a write on their own.

use keld_types::{BrokerId, InjectedBug, LeaderEpoch, PartitionIndex, TopicId, TopicName};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// The Metadata response of one broker in a cluster link's source cluster.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct BrokerView {
    /// The brokers that this Metadata response lists as alive.
    pub brokers: BTreeSet<BrokerId>,
    /// The requested topics that this Metadata response describes without an error.
    pub topics: BTreeMap<TopicName, TopicView>,
}

/// A topic as one source broker describes it in its Metadata response ([`BrokerView`]).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TopicView {
    /// The topic id; zero if the broker does not send ids.
    pub id: TopicId,
    /// All partitions of the topic.
    pub partitions: BTreeMap<PartitionIndex, PartitionView>,
}

/// A partition of a [`TopicView`], as one source broker describes it in its Metadata response.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PartitionView {
    /// The current leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// The assigned replicas.
    pub replicas: Vec<BrokerId>,
    /// The in-sync replicas.
    pub isr: Vec<BrokerId>,
}

/// The partition leader in the source cluster from which a mirror partition fetches.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SourceLeader {
    /// The topic's name at the source.
    pub topic: TopicName,
    /// The topic's id at the source; zero if the source does not send ids.
    pub topic_id: TopicId,
    /// The index of the mirrored partition.
    pub partition: PartitionIndex,
    /// The source broker that leads the partition.
    pub broker: BrokerId,
    /// The leader epoch in which the source broker leads the partition.
    pub epoch: LeaderEpoch,
}

/// The reason why the source cluster's brokers do not confirm that a broker still leads a mirrored
/// partition.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Unconfirmed {
    /// This broker of the source cluster is listed as alive, but did not answer the cluster link's
    /// Metadata request.
    NoAnswer(BrokerId),
    /// The broker with this ID in the source cluster does not know the mirrored topic, or has a
    /// different topic of the same name.
    OtherTopic(BrokerId),
    /// The source cluster's broker with this ID reports a different leader epoch for the partition
    /// than the one that the mirror is fetching from.
    OtherEpoch(BrokerId),
    /// The source topic has more partitions than the mirror topic. Holds the source's partition
    /// count.
    MorePartitions(usize),
    /// These replicas of the source partition are unreachable, and may have elected a new leader
    /// among themselves.
    ReplicasDown(Vec<BrokerId>),
}

impl fmt::Display for Unconfirmed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoAnswer(id) => {
                write!(f, "source broker {id} does not respond, so the end offset is not confirmed")
            }
            Self::OtherTopic(id) => {
                write!(f, "source broker {id} does not know the mirrored topic")
            }
            Self::OtherEpoch(id) => write!(f, "source broker {id} reports another leader epoch"),
            Self::MorePartitions(count) => {
                write!(f, "the source has {count} partitions, and not all are mirrored yet")
            }
            Self::ReplicasDown(ids) => {
                let ids: Vec<String> = ids.iter().map(ToString::to_string).collect();
                write!(
                    f,
                    "too many source replicas are down (brokers {}) to confirm the end offset",
                    ids.join(", ")
                )
            }
        }
    }
}

/// The Metadata responses that a cluster link received when it sent a Metadata request to every
/// broker of its source cluster.
#[derive(Clone, Debug)]
pub struct SourceViews {
    views: BTreeMap<BrokerId, BrokerView>,
    /// A source broker that did not answer, although another broker's Metadata response lists it as
    /// alive.
    silent: Option<BrokerId>,
}

impl SourceViews {
    /// Collects the source brokers' Metadata responses, keyed by the ID of the broker that sent
    /// each.
    pub fn new(views: BTreeMap<BrokerId, BrokerView>) -> Self {
        let mut alive = views.values().flat_map(|view| &view.brokers);
        let silent = alive.find(|id| !views.contains_key(id)).copied();
        Self { views, silent }
    }

    /// Checks, using the source cluster's Metadata responses, that `leader` still led the source
    /// partition when the requests were sent. If so, no newer leader can have acknowledged a record
    /// by then. Also fails if the source topic has more partitions than the mirror topic, which has
    /// `partitions`.
    pub fn confirm(&self, leader: &SourceLeader, partitions: usize) -> Result<(), Unconfirmed> {
        let own = self.views.get(&leader.broker).ok_or(Unconfirmed::NoAnswer(leader.broker))?;
        let led = check_view(leader.broker, own, leader, partitions)?;
        let led = led.filter(|led| led.leader_epoch == leader.epoch);
        let led = led.ok_or(Unconfirmed::OtherEpoch(leader.broker))?;
        if InjectedBug::SourceLeaderTrusted.is_injected() {
            return Ok(());
        }
        for (id, view) in &self.views {
            check_view(*id, view, leader, partitions)?;
        }
        let is_absent = |id: &BrokerId| !self.views.contains_key(id);
        if let Some(id) = self.silent.or(led.isr.iter().copied().find(is_absent)) {
            return Err(Unconfirmed::NoAnswer(id));
        }
        let absent: Vec<BrokerId> = led.replicas.iter().copied().filter(is_absent).collect();
        if absent.len() > led.isr.len() {
            return Err(Unconfirmed::ReplicasDown(absent));
        }
        Ok(())
    }
}

/// Checks that the Metadata response `view` of the source broker `id` does not contradict that
/// `leader` leads the mirrored partition. A stale response is accepted: it may have an older leader
/// epoch, or lack the partition.
fn check_view<'a>(
    id: BrokerId,
    view: &'a BrokerView,
    leader: &SourceLeader,
    partitions: usize,
) -> Result<Option<&'a PartitionView>, Unconfirmed> {
    let topic = view.topics.get(&leader.topic).filter(|topic| {
        topic.id == leader.topic_id || [topic.id, leader.topic_id].contains(&TopicId::ZERO)
    });
    let topic = topic.ok_or(Unconfirmed::OtherTopic(id))?;
    if topic.partitions.len() > partitions && !InjectedBug::AddedPartitionsIgnored.is_injected() {
        return Err(Unconfirmed::MorePartitions(topic.partitions.len()));
    }
    match topic.partitions.get(&leader.partition) {
        Some(known) if known.leader_epoch > leader.epoch => Err(Unconfirmed::OtherEpoch(id)),
        known => Ok(known),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use keld_types::Uuid;

    fn ids(ids: &[i32]) -> Vec<BrokerId> {
        ids.iter().copied().map(BrokerId::new).collect()
    }

    /// Builds a source broker's Metadata response for the partition `orders-0`, which has replicas
    /// on brokers 1, 2 and 3.
    fn view(alive: &[i32], epoch: i32, isr: &[i32]) -> BrokerView {
        let partition = PartitionView {
            leader_epoch: LeaderEpoch::new(epoch),
            replicas: ids(&[1, 2, 3]),
            isr: ids(isr),
        };
        let topic = TopicView {
            id: TopicId::new(Uuid::from_parts(1, 1)),
            partitions: BTreeMap::from([(PartitionIndex::new(0), partition)]),
        };
        BrokerView {
            brokers: ids(alive).into_iter().collect(),
            topics: BTreeMap::from([(TopicName::new("orders"), topic)]),
        }
    }

    /// Checks whether broker 1 of a source cluster is confirmed as the leader of `orders-0` in
    /// leader epoch 5. `views` holds the Metadata responses of brokers 1, 2 and so on, in order.
    fn confirm(views: &[&BrokerView]) -> Result<(), Unconfirmed> {
        let leader = SourceLeader {
            topic: TopicName::new("orders"),
            topic_id: TopicId::new(Uuid::from_parts(1, 1)),
            partition: PartitionIndex::new(0),
            broker: BrokerId::new(1),
            epoch: LeaderEpoch::new(5),
        };
        let views = (1..).zip(views).map(|(id, view)| (BrokerId::new(id), (*view).clone()));
        SourceViews::new(views.collect()).confirm(&leader, 1)
    }

    #[test]
    fn a_leader_is_confirmed_when_all_live_brokers_agree_or_lag() {
        let all = view(&[1, 2, 3], 5, &[1, 2, 3]);
        assert_eq!(confirm(&[&all, &all, &view(&[1, 2, 3], 4, &[1, 2, 3])]), Ok(()));
        let one_down = view(&[1, 2], 5, &[1, 2]);
        assert_eq!(confirm(&[&one_down, &one_down]), Ok(()));
    }

    #[test]
    fn a_leader_that_may_have_been_replaced_is_not_confirmed() {
        let stale = view(&[1, 2, 3], 5, &[1, 2, 3]);
        assert_eq!(confirm(&[]), Err(Unconfirmed::NoAnswer(BrokerId::new(1))));
        assert_eq!(confirm(&[&stale, &stale]), Err(Unconfirmed::NoAnswer(BrokerId::new(3))));
        let fresh = view(&[2, 3], 6, &[2, 3]);
        assert_eq!(
            confirm(&[&stale, &stale, &fresh]),
            Err(Unconfirmed::OtherEpoch(BrokerId::new(3)))
        );
        let alone = view(&[1], 5, &[1]);
        assert_eq!(confirm(&[&alone]), Err(Unconfirmed::ReplicasDown(ids(&[2, 3]))));
    }

    #[test]
    fn added_partitions_and_a_recreated_topic_are_noticed_in_any_view() {
        let own = view(&[1, 2], 5, &[1, 2]);
        let changed = |change: &dyn Fn(&mut TopicView)| {
            let mut other = own.clone();
            other.topics.values_mut().for_each(change);
            confirm(&[&own, &other])
        };
        let grown = changed(&|topic| {
            let first = topic.partitions[&PartitionIndex::new(0)].clone();
            topic.partitions.insert(PartitionIndex::new(1), first);
        });
        assert_eq!(grown, Err(Unconfirmed::MorePartitions(2)));
        let recreated = changed(&|topic| topic.id = TopicId::new(Uuid::from_parts(2, 2)));
        assert_eq!(recreated, Err(Unconfirmed::OtherTopic(BrokerId::new(2))));
    }
}
