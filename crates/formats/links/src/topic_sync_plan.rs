//! Plans a link's topic sync: which mirrors to create or grow, and which cannot be mirrored.

use crate::broker_status_report::{ProblemKind, TopicProblem};
use crate::mirror_leader_epochs::{epoch_above, has_epochs_of_mirrors};
use crate::name_filter::NameFilter;
use keld_types::{LeaderEpoch, TopicId, TopicName};
use std::collections::BTreeMap;

/// A topic of the source cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SourceTopic {
    /// The topic's name in the source cluster.
    pub name: TopicName,
    /// The topic's ID in the source cluster. Zero if the source does not send topic IDs.
    pub id: TopicId,
    /// The source topic's partition count.
    pub partitions: usize,
    /// The highest leader epoch among the source topic's partitions.
    pub leader_epoch: LeaderEpoch,
}

/// A topic in this cluster that matters to a cluster link. It is either one of the link's mirror
/// topics, or another topic whose name the link needs for a mirror.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LocalTopic {
    /// The name of the cluster link that mirrors into the topic. `None` for a writable topic.
    pub link: Option<String>,
    /// The id that the source topic had when mirroring began.
    pub source_id: Option<TopicId>,
    /// The local topic's partition count.
    pub partitions: usize,
    /// The topic option `keld.mirror.epoch`: the minimum leader epoch of the mirror topic's
    /// partitions in this cluster.
    pub epoch_min: LeaderEpoch,
    /// The highest leader epoch among the local topic's partitions.
    pub leader_epoch: LeaderEpoch,
}

/// The options of a cluster link that decide which source topics it mirrors, and under which names.
#[derive(Clone, Debug)]
pub struct MirrorSelection<'a> {
    /// The link's name.
    pub link: &'a str,
    /// This cluster's id.
    pub cluster: &'a str,
    /// The source topics to mirror.
    pub topics: &'a NameFilter,
    /// The prefix that the cluster link adds to a source topic's name to form the mirror topic's
    /// name.
    pub prefix: &'a str,
}

/// A change that a cluster link must make to one mirror topic.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// Create the mirror topic for a source topic.
    Create {
        /// The source cluster's topic that the new mirror topic replicates.
        source: SourceTopic,
        /// The lowest leader epoch of the new mirror topic (the topic option `keld.mirror.epoch`).
        epoch: LeaderEpoch,
    },
    /// Add partitions to the mirror topic.
    Grow {
        /// The new partition count.
        partitions: usize,
    },
    /// Store the source topic's ID on the mirror topic, and raise the mirror's leader epochs above
    /// the source's. The mirror's epochs must stay higher, so that writes after a failover can be
    /// told from mirrored ones. This is needed after a failback, or when the source's epochs have
    /// caught up.
    Raise {
        /// The source topic's id.
        id: TopicId,
        /// The mirror topic's new lowest leader epoch (the topic option `keld.mirror.epoch`).
        epoch: LeaderEpoch,
    },
}

/// The reason why a source topic is not mirrored.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SkipReason {
    /// A writable local topic already has the name that the mirror would need.
    Taken,
    /// The mirror was promoted or failed over.
    Promoted,
    /// A mirror topic of another cluster link already has the name that the mirror would need.
    /// Holds that link's name.
    OtherLink(String),
    /// Like `OtherLink`, but that link mirrors a different topic under the name.
    OtherSource(String),
    /// The source topic was deleted and recreated after the cluster link began to mirror it.
    Recreated,
    /// The mirrored topic no longer exists in the source cluster's topic list.
    Gone,
    /// The mirror topic has more partitions than its source topic.
    Larger,
    /// The source topic's name, with the cluster link's prefix added, is not a valid topic name.
    InvalidName,
}

impl From<&SkipReason> for TopicProblem {
    fn from(trouble: &SkipReason) -> Self {
        let (kind, message) = match trouble {
            SkipReason::Taken => (
                ProblemKind::Conflict,
                "a writable topic of this cluster has its name, so it is not mirrored; delete that \
                 topic, fail it back, or add it to the link's topics.exclude"
                    .to_owned(),
            ),
            SkipReason::Promoted => {
                (ProblemKind::Taken, "a writable topic of this cluster".to_owned())
            }
            SkipReason::OtherSource(link) => (
                ProblemKind::Failed,
                format!(
                    "link {link} mirrors another topic under its name; give one link a prefix, or \
                     add the topic to topics.exclude"
                ),
            ),
            SkipReason::OtherLink(link) => (ProblemKind::Skipped, format!("a mirror of link {link}")),
            SkipReason::Recreated => (
                ProblemKind::Failed,
                "deleted and recreated at the source; delete the mirror to follow the new topic, \
                 or fail it over to keep the old records"
                    .to_owned(),
            ),
            SkipReason::Gone => (
                ProblemKind::Failed,
                "deleted at the source, or hidden from the link's user; delete the mirror, or fail \
                 it over to keep its records"
                    .to_owned(),
            ),
            SkipReason::Larger => (
                ProblemKind::Failed,
                "has more partitions here than at the source; add partitions at the source".to_owned(),
            ),
            SkipReason::InvalidName => (
                ProblemKind::Failed,
                "not a valid topic name with the link's prefix; exclude the topic or shorten the prefix"
                    .to_owned(),
            ),
        };
        Self { kind, message }
    }
}

/// The changes that bring a link's mirror topics in line with the source cluster, as computed by
/// [`plan`].
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Plan {
    /// The change that the cluster link must make to each mirror topic, by the mirror topic's name.
    pub steps: BTreeMap<TopicName, Step>,
    /// The source topics that cannot be mirrored, with the reason. The key is the name that the
    /// mirror topic would have.
    pub troubles: BTreeMap<TopicName, SkipReason>,
}

/// Computes the changes that bring a cluster link's mirror topics in line with the source cluster's
/// topics. `here` must hold all mirrors of the link, and every local topic whose name a mirror
/// would need.
pub fn plan(
    wanted: &MirrorSelection<'_>,
    source: &[SourceTopic],
    here: &BTreeMap<TopicName, LocalTopic>,
) -> Plan {
    let mut plan = Plan::default();
    let mut named = BTreeMap::new();
    for topic in source {
        let name = format!("{}{}", wanted.prefix, topic.name.as_str());
        if let Ok(name) = name.parse::<TopicName>() {
            named.insert(name, topic);
        } else if wanted.topics.has(topic.name.as_str()) {
            plan.troubles.insert(TopicName::new(name), SkipReason::InvalidName);
        }
    }
    for (name, topic) in &named {
        let Some(held) = here.get(name) else {
            if wanted.topics.has(topic.name.as_str()) {
                let epoch = epoch_above(topic.leader_epoch, wanted.cluster);
                let step = Step::Create { source: (*topic).clone(), epoch };
                plan.steps.insert(name.clone(), step);
            }
            continue;
        };
        match held.link.as_deref() {
            Some(link) if link == wanted.link => match follow(topic, held, wanted.cluster) {
                Ok(step) => plan.steps.extend(step.map(|step| (name.clone(), step))),
                Err(trouble) => {
                    plan.troubles.insert(name.clone(), trouble);
                }
            },
            _ if !wanted.topics.has(topic.name.as_str()) => {}
            Some(link) if held.source_id.is_some_and(|id| id != topic.id) => {
                plan.troubles.insert(name.clone(), SkipReason::OtherSource(link.to_owned()));
            }
            Some(link) => {
                plan.troubles.insert(name.clone(), SkipReason::OtherLink(link.to_owned()));
            }
            // A mirror's leader epochs are above its source's, and a promotion keeps them.
            None if has_epochs_of_mirrors(held.leader_epoch)
                && held.leader_epoch > topic.leader_epoch =>
            {
                plan.troubles.insert(name.clone(), SkipReason::Promoted);
            }
            None => {
                plan.troubles.insert(name.clone(), SkipReason::Taken);
            }
        }
    }
    let own = here.iter().filter(|(_, held)| held.link.as_deref() == Some(wanted.link));
    let gone = own.filter(|(name, _)| !named.contains_key(*name));
    plan.troubles.extend(gone.map(|(name, _)| (name.clone(), SkipReason::Gone)));
    plan
}

fn follow(
    topic: &SourceTopic,
    held: &LocalTopic,
    cluster: &str,
) -> Result<Option<Step>, SkipReason> {
    let is_told = topic.id != TopicId::ZERO;
    if held.source_id.is_some_and(|id| is_told && id != TopicId::ZERO && id != topic.id) {
        return Err(SkipReason::Recreated);
    }
    // Before the source id is recorded, so that a failback that cannot complete truncates nothing.
    if held.partitions > topic.partitions {
        return Err(SkipReason::Larger);
    }
    if held.epoch_min <= topic.leader_epoch || (held.source_id.is_none() && is_told) {
        // Also in a range above every local epoch, which tells a failback from the log before it.
        let epoch = epoch_above(topic.leader_epoch.max(held.leader_epoch), cluster);
        return Ok(Some(Step::Raise { id: topic.id, epoch }));
    }
    let grows = held.partitions < topic.partitions;
    Ok(grows.then_some(Step::Grow { partitions: topic.partitions }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use keld_types::Uuid;

    fn id(number: u64) -> TopicId {
        TopicId::new(Uuid::from_parts(number, number))
    }

    fn source(name: &str, number: u64, partitions: usize, epoch: i32) -> SourceTopic {
        let (name, leader_epoch) = (TopicName::new(name), LeaderEpoch::new(epoch));
        SourceTopic { name, id: id(number), partitions, leader_epoch }
    }

    fn mirror(link: Option<&str>, number: Option<u64>, epoch: i32) -> LocalTopic {
        LocalTopic {
            link: link.map(str::to_owned),
            source_id: number.map(id),
            partitions: 2,
            epoch_min: LeaderEpoch::new(epoch),
            leader_epoch: LeaderEpoch::new(epoch.max(3)),
        }
    }

    /// Computes the changes that a cluster link would make to its mirror topics, and returns them
    /// as text, one entry per topic.
    fn outcome(prefix: &str, source: &[SourceTopic], here: &[(&str, LocalTopic)]) -> Vec<String> {
        let topics = NameFilter::new(&["o*".to_owned()], &[]);
        let wanted = MirrorSelection { link: "west", cluster: "c", topics: &topics, prefix };
        let here = here.iter().map(|(name, held)| (TopicName::new(*name), held.clone()));
        let plan = plan(&wanted, source, &here.collect());
        let steps = plan.steps.iter().map(|(name, step)| match step {
            Step::Create { source, epoch } => {
                assert!(*epoch > source.leader_epoch);
                format!("{name}: create of {} with {}", source.name, source.partitions)
            }
            Step::Grow { partitions } => format!("{name}: grow to {partitions}"),
            Step::Raise { epoch, .. } => {
                assert!(*epoch > LeaderEpoch::new(3));
                format!("{name}: raise to {} million", epoch.get() / 1_000_000)
            }
        });
        let troubles = plan.troubles.iter().map(|(name, trouble)| format!("{name}: {trouble:?}"));
        steps.chain(troubles).collect()
    }

    #[test]
    fn mirrors_are_created_expanded_and_stopped_when_the_source_is_recreated() {
        let here = [("orders", mirror(Some("west"), Some(1), 1_000_000))];
        assert_eq!(outcome("", &[source("orders", 1, 2, 5)], &here), Vec::<String>::new());
        assert_eq!(outcome("", &[source("orders", 1, 3, 5)], &here), ["orders: grow to 3"]);
        assert_eq!(outcome("", &[source("orders", 1, 1, 5)], &here), ["orders: Larger"]);
        assert_eq!(outcome("", &[source("orders", 2, 2, 5)], &here), ["orders: Recreated"]);
        assert_eq!(outcome("", &[], &here), ["orders: Gone"]);
        let without_id = [("orders", mirror(Some("west"), Some(0), 1_000_000))];
        let upgraded = outcome("", &[source("orders", 2, 2, 5)], &without_id);
        assert!(upgraded.is_empty(), "the source got topic ids: {upgraded:?}");
        let long = outcome(&"w".repeat(249), &[source("oil", 3, 1, 0)], &[]);
        assert!(matches!(&long[..], [only] if only.ends_with("oil: InvalidName")), "{long:?}");
        let failed_over = [source("orders", 1, 2, 1_000_001)];
        assert_eq!(outcome("", &failed_over, &here), ["orders: raise to 2 million"]);
        let new = [source("orders", 1, 2, 5), source("pay", 2, 1, 0), source("oil", 3, 1, 0)];
        assert_eq!(outcome("", &new, &here), ["oil: create of oil with 1"]);
        assert_eq!(
            outcome("w.", &new, &here),
            ["w.oil: create of oil with 1", "w.orders: create of orders with 2", "orders: Gone"]
        );
    }

    #[test]
    fn existing_topics_not_owned_by_the_link_are_not_modified() {
        let topics = [source("orders", 1, 2, 5)];
        let taken = |held| outcome("", &topics, &[("orders", held)]);
        assert_eq!(taken(mirror(None, None, 0)), ["orders: Taken"]);
        assert_eq!(taken(mirror(Some("east"), None, 0)), ["orders: OtherLink(\"east\")"]);
        assert_eq!(taken(mirror(None, None, 1_000_000)), ["orders: Promoted"]);
        assert_eq!(taken(mirror(Some("east"), Some(2), 0)), ["orders: OtherSource(\"east\")"]);
        // The topic was failed back.
        assert_eq!(taken(mirror(Some("west"), None, 0)), ["orders: raise to 1 million"]);
    }
}
