//! Which mirrors are to be made, to grow, and which cannot go on.

use crate::choice::Choice;
use crate::epochs::epoch_above;
use crate::report::{ProblemKind, TopicProblem};
use keld_types::{LeaderEpoch, TopicId, TopicName};
use std::collections::BTreeMap;

/// A topic of the source.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SourceTopic {
    /// Its name there.
    pub name: TopicName,
    /// Its id there; zero from brokers that do not tell it.
    pub id: TopicId,
    /// How many partitions it has.
    pub partitions: usize,
    /// The largest leader epoch of them.
    pub leader_epoch: LeaderEpoch,
}

/// A topic of this cluster that has a name which the link is interested in.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Mirrored {
    /// The link that it mirrors by.
    pub link: Option<String>,
    /// The id that its source had when it began.
    pub source_id: Option<TopicId>,
    /// How many partitions it has.
    pub partitions: usize,
    /// The least leader epoch of its partitions, as its options have it.
    pub epoch_min: LeaderEpoch,
    /// The largest that one of them has.
    pub leader_epoch: LeaderEpoch,
}

/// What a link wants.
#[derive(Clone, Debug)]
pub struct Wanted<'a> {
    /// Its name.
    pub link: &'a str,
    /// This cluster's id.
    pub cluster: &'a str,
    /// The topics that get a mirror.
    pub topics: &'a Choice,
    /// What stands before the names of mirrors.
    pub prefix: &'a str,
}

/// Something to do, by the mirror's name.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// Make it.
    Create {
        /// What it mirrors.
        source: SourceTopic,
        /// The least leader epoch.
        epoch: LeaderEpoch,
    },
    /// Give it more partitions.
    Grow {
        /// How many in all.
        partitions: usize,
    },
    /// A topic that became a mirror, or whose source came too near: note the source's id, and raise the
    /// leader epochs.
    Raise {
        /// The source's topic.
        id: TopicId,
        /// The least leader epoch.
        epoch: LeaderEpoch,
    },
}

/// Why a topic of the source is not mirrored, or no more.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Trouble {
    /// The name is taken by a topic of this cluster.
    Taken,
    /// Another link mirrors to the name.
    OtherLink(String),
    /// The source's topic is another than the one that was mirrored.
    Recreated,
    /// The source has no such topic any more.
    Gone,
    /// The topic here has more partitions than the source's.
    Larger,
    /// The name with the link's prefix is not a valid topic name.
    InvalidName,
}

impl From<&Trouble> for TopicProblem {
    fn from(trouble: &Trouble) -> Self {
        let (kind, message) = match trouble {
            Trouble::Taken => (ProblemKind::Taken, "a writable topic of this cluster".to_owned()),
            Trouble::OtherLink(link) => (ProblemKind::Skipped, format!("a mirror of link {link}")),
            Trouble::Recreated => (
                ProblemKind::Failed,
                "deleted and created anew at the source; delete the mirror to follow the new topic, \
                 or fail it over to keep the old records"
                    .to_owned(),
            ),
            Trouble::Gone => (
                ProblemKind::Failed,
                "deleted at the source, or hidden from the link's user; delete the mirror, or fail \
                 it over to keep its records"
                    .to_owned(),
            ),
            Trouble::Larger => (
                ProblemKind::Failed,
                "has more partitions here than at the source; add partitions at the source".to_owned(),
            ),
            Trouble::InvalidName => (
                ProblemKind::Failed,
                "not a valid topic name with the link's prefix; exclude the topic or shorten the prefix"
                    .to_owned(),
            ),
        };
        Self { kind, message }
    }
}

/// What is to be done, and what cannot be.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Plan {
    /// By the mirror's name.
    pub steps: BTreeMap<TopicName, Step>,
    /// By the mirror's name.
    pub troubles: BTreeMap<TopicName, Trouble>,
}

/// Compares the topics of the source with those here: all mirrors of the link, and whatever has the name
/// that a mirror would have.
pub fn plan(
    wanted: &Wanted<'_>,
    source: &[SourceTopic],
    here: &BTreeMap<TopicName, Mirrored>,
) -> Plan {
    let mut plan = Plan::default();
    let mut named = BTreeMap::new();
    for topic in source {
        let name = format!("{}{}", wanted.prefix, topic.name.as_str());
        if let Ok(name) = name.parse::<TopicName>() {
            named.insert(name, topic);
        } else if wanted.topics.has(topic.name.as_str()) {
            plan.troubles.insert(TopicName::new(name), Trouble::InvalidName);
        }
    }
    for (name, topic) in &named {
        let epoch = epoch_above(topic.leader_epoch, wanted.cluster);
        let Some(held) = here.get(name) else {
            if wanted.topics.has(topic.name.as_str()) {
                let step = Step::Create { source: (*topic).clone(), epoch };
                plan.steps.insert(name.clone(), step);
            }
            continue;
        };
        match held.link.as_deref() {
            Some(link) if link == wanted.link => match follow(topic, held, epoch) {
                Ok(step) => plan.steps.extend(step.map(|step| (name.clone(), step))),
                Err(trouble) => {
                    plan.troubles.insert(name.clone(), trouble);
                }
            },
            _ if !wanted.topics.has(topic.name.as_str()) => {}
            Some(link) => {
                plan.troubles.insert(name.clone(), Trouble::OtherLink(link.to_owned()));
            }
            None => {
                plan.troubles.insert(name.clone(), Trouble::Taken);
            }
        }
    }
    let own = here.iter().filter(|(_, held)| held.link.as_deref() == Some(wanted.link));
    let gone = own.filter(|(name, _)| !named.contains_key(*name));
    plan.troubles.extend(gone.map(|(name, _)| (name.clone(), Trouble::Gone)));
    plan
}

fn follow(
    topic: &SourceTopic,
    held: &Mirrored,
    epoch: LeaderEpoch,
) -> Result<Option<Step>, Trouble> {
    let is_told = topic.id != TopicId::ZERO;
    if held.source_id.is_some_and(|id| is_told && id != topic.id) {
        return Err(Trouble::Recreated);
    }
    // Before the source id is recorded, so that a failback that cannot complete truncates nothing.
    if held.partitions > topic.partitions {
        return Err(Trouble::Larger);
    }
    if held.epoch_min <= topic.leader_epoch || (held.source_id.is_none() && is_told) {
        // Above all that was written here until now, too: what comes later and is not the source's is
        // then known by its epoch.
        let next = LeaderEpoch::new(held.leader_epoch.get().saturating_add(1));
        return Ok(Some(Step::Raise { id: topic.id, epoch: epoch.max(next) }));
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

    fn mirror(link: Option<&str>, number: Option<u64>, epoch: i32) -> Mirrored {
        Mirrored {
            link: link.map(str::to_owned),
            source_id: number.map(id),
            partitions: 2,
            epoch_min: LeaderEpoch::new(epoch),
            leader_epoch: LeaderEpoch::new(epoch.max(3)),
        }
    }

    /// What comes of each topic, in words.
    fn outcome(prefix: &str, source: &[SourceTopic], here: &[(&str, Mirrored)]) -> Vec<String> {
        let topics = Choice::new(&["o*".to_owned()], &[]);
        let wanted = Wanted { link: "west", cluster: "c", topics: &topics, prefix };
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
    fn mirrors_are_made_grow_and_stop_when_their_source_is_another() {
        let here = [("orders", mirror(Some("west"), Some(1), 1_000_000))];
        assert_eq!(outcome("", &[source("orders", 1, 2, 5)], &here), Vec::<String>::new());
        assert_eq!(outcome("", &[source("orders", 1, 3, 5)], &here), ["orders: grow to 3"]);
        assert_eq!(outcome("", &[source("orders", 1, 1, 5)], &here), ["orders: Larger"]);
        assert_eq!(outcome("", &[source("orders", 2, 2, 5)], &here), ["orders: Recreated"]);
        assert_eq!(outcome("", &[], &here), ["orders: Gone"]);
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
    fn names_that_are_taken_are_left_alone() {
        let topics = [source("orders", 1, 2, 5)];
        let taken = |held| outcome("", &topics, &[("orders", held)]);
        assert_eq!(taken(mirror(None, None, 0)), ["orders: Taken"]);
        assert_eq!(taken(mirror(Some("east"), None, 0)), ["orders: OtherLink(\"east\")"]);
        // It was given to the link, and is to follow now.
        assert_eq!(taken(mirror(Some("west"), None, 0)), ["orders: raise to 1 million"]);
    }
}
