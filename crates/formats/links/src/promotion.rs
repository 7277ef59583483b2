//! Decides when `keld link promote` may make mirror topics writable without losing data.
//!
//! The caller polls the [`LinkStatus`] and passes each one to [`Promotion::observe`]. The source
//! cluster's end offsets must stay unchanged while these conditions are met, in order:
//!
//! 1. Every mirror partition is committed up to the source's confirmed end offset, and has no open
//!    transaction.
//! 2. Topics, their settings and group offsets were synced after that, without a problem.
//! 3. The source confirmed every end offset again after that.
//!
//! [`Promotion::losses`] then lists what waiting cannot bring. The user must accept those.

use crate::broker_status_report::{GroupProblem, LinkState, Loss, PartitionReport};
use crate::status::LinkStatus;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

/// A condition that keeps `keld link promote` from making mirror topics writable.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Blocker {
    /// Promotion is blocked because the cluster link is not active, or because a broker of this
    /// cluster sent no status report on the link.
    Link(String),
    /// Promotion is blocked because the cluster link cannot mirror a topic.
    Topic {
        /// The topic's name in this cluster.
        name: String,
        /// The reason why the topic cannot be mirrored.
        problem: String,
    },
    /// A mirror partition lacks records of its source, or the source cluster does not confirm the
    /// partition's end offset.
    Partition(PartitionReport),
    /// A transaction is still open in a mirror partition. Holds the partition's name and the
    /// transaction's first offset. The source may have committed the transaction already, and a
    /// promotion would abort it.
    OpenTransaction(String, i64),
    /// An end offset of the named topic has moved in the source cluster, so the topic is still
    /// being written there.
    SourceWritten(String),
    /// Promotion is waiting for the cluster link's next sync of topics and their settings from the
    /// source cluster.
    TopicSync,
    /// Promotion is waiting for the cluster link's next sync of consumer group offsets from the
    /// source cluster.
    GroupSync,
    /// Promotion is blocked because a consumer group's offsets cannot be synced from the source
    /// cluster.
    Group {
        /// The group id.
        name: String,
        /// The reason why the group's offsets cannot be synced from the source cluster.
        problem: String,
    },
    /// The promotion is waiting for a last check that the source cluster's log end offsets have not
    /// moved since topics and group offsets were synced.
    FinalConfirmation,
}

impl fmt::Display for Blocker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Link(problem) => write!(f, "the link: {problem}"),
            Self::Topic { name, problem } => write!(f, "topic {name}: {problem}"),
            Self::Partition(it) => {
                write!(f, "partition {}-{}: ", it.topic, it.index)?;
                match (it.confirmation_age, it.missing_min()) {
                    (None, _) if !it.problem.is_empty() => f.write_str(&it.problem),
                    (None, _) | (_, 0) => f.write_str("the end offset is not confirmed yet"),
                    (_, 1) => f.write_str("1 record is not committed here yet"),
                    (_, missing) => write!(f, "{missing} records are not committed here yet"),
                }
            }
            Self::OpenTransaction(partition, offset) => write!(
                f,
                "partition {partition}: the transaction that began at offset {offset} is still open \
                 at the source; it ends when its producer commits or times out"
            ),
            Self::SourceWritten(topic) => {
                write!(f, "topic {topic}: the source still receives records; stop its producers")
            }
            Self::TopicSync => f.write_str("the next sync of topics and their settings"),
            Self::GroupSync => f.write_str("the next sync of group offsets"),
            Self::Group { name, problem } => write!(f, "group {name}: {problem}"),
            Self::FinalConfirmation => f.write_str("a last confirmation of the end offsets"),
        }
    }
}

/// The state of one run of `keld link promote`.
#[derive(Clone, Debug)]
pub struct Promotion {
    /// The mirror topics to make writable. Empty means all mirror topics of the cluster link.
    named: BTreeSet<String>,
    /// The source cluster's log end offsets at the previous poll of the cluster link's status, by
    /// topic and partition index.
    ends: BTreeMap<(String, i32), Option<i64>>,
    /// The time since which every mirror partition has been fully caught up while the source
    /// cluster's log end offsets have not changed.
    complete_since: Option<Duration>,
    /// When `keld link promote` first saw the cluster link finish a sync of topics and group
    /// offsets that began after the mirror topics had caught up.
    synced_since: Option<Duration>,
}

impl Promotion {
    /// Starts a promotion, which makes the mirror topics in `topics` writable. An empty set selects
    /// all mirror topics of the cluster link.
    pub fn new(topics: BTreeSet<String>) -> Self {
        Self { named: topics, ends: BTreeMap::new(), complete_since: None, synced_since: None }
    }

    /// Returns the mirror topics that the promotion will make writable. If the user named no
    /// topics, these are all mirrors in `status`, including any created since the promotion began.
    pub fn topics(&self, status: &LinkStatus) -> BTreeSet<String> {
        match self.named.is_empty() {
            true => status.mirrors.keys().cloned().collect(),
            false => self.named.clone(),
        }
    }

    fn covers(&self, topic: &str) -> bool {
        self.named.is_empty() || self.named.contains(topic)
    }

    /// Processes a link status that was requested at `asked` and arrived at `now`, and returns the
    /// conditions that still block the promotion. The mirror topics may be made writable when the
    /// list is empty.
    pub fn observe(&mut self, status: &LinkStatus, asked: Duration, now: Duration) -> Vec<Blocker> {
        let partitions = || status.mirrors.iter().filter(|(topic, _)| self.covers(topic));
        let partitions: Vec<_> = partitions().flat_map(|(_, all)| all.values()).collect();
        let ends: BTreeMap<_, _> =
            partitions.iter().map(|it| ((it.topic.clone(), it.index), it.source_end)).collect();
        let mut blockers = self.record_blockers(status);
        let written = ends.iter().filter(|(partition, end)| {
            self.ends.get(*partition).is_some_and(|before| before.is_some() && before < *end)
        });
        let written: BTreeSet<&String> = written.map(|((topic, _), _)| topic).collect();
        blockers.extend(written.into_iter().cloned().map(Blocker::SourceWritten));
        if !blockers.is_empty() || ends != self.ends {
            (self.complete_since, self.synced_since) = (None, None);
        }
        self.ends = ends;
        if !blockers.is_empty() {
            return blockers;
        }
        // An age was measured at `asked` or later, so this never takes an event for too recent.
        let is_after = |age: Option<Duration>, since: Duration| {
            age.and_then(|age| asked.checked_sub(age)).is_some_and(|at| at >= since)
        };
        let complete_since = *self.complete_since.get_or_insert(now);
        blockers
            .extend((!is_after(status.topics_age, complete_since)).then_some(Blocker::TopicSync));
        blockers.extend(self.group_blockers(status));
        blockers
            .extend((!is_after(status.groups_age, complete_since)).then_some(Blocker::GroupSync));
        if !blockers.is_empty() {
            self.synced_since = None;
            return blockers;
        }
        let synced_since = *self.synced_since.get_or_insert(now);
        match partitions.iter().all(|it| is_after(it.lag, synced_since)) {
            true => Vec::new(),
            false => vec![Blocker::FinalConfirmation],
        }
    }

    /// Returns the conditions that block a promotion judging by `status` alone, as a dry run
    /// reports them.
    pub fn current_blockers(&self, status: &LinkStatus) -> Vec<Blocker> {
        self.record_blockers(status).into_iter().chain(self.group_blockers(status)).collect()
    }

    /// Returns the losses that the promotion would make permanent.
    pub fn losses<'a>(&self, status: &'a LinkStatus) -> Vec<&'a Loss> {
        status.losses.iter().filter(|loss| loss.affects(|topic| self.covers(topic))).collect()
    }

    /// Returns the reasons why the mirror topics may lack records of the source cluster.
    fn record_blockers(&self, status: &LinkStatus) -> Vec<Blocker> {
        let mut blockers = Vec::new();
        blockers.extend(match status.state {
            LinkState::Active => None,
            LinkState::Paused => Some("it is paused; resume it".to_owned()),
            LinkState::Connecting => Some("the source has not responded yet".to_owned()),
            LinkState::Failed => Some(status.problem.clone()),
        });
        for (id, reason) in &status.silent_brokers {
            blockers.push(format!("broker {id} of this cluster sent no report: {reason}"));
        }
        let mut blockers: Vec<Blocker> = blockers.into_iter().map(Blocker::Link).collect();
        let topic_blocker = |name: &str, problem: &str| Blocker::Topic {
            name: name.to_owned(),
            problem: problem.to_owned(),
        };
        let failed = |name: &str| {
            status.topic_problems.get(name).filter(|problem| problem.kind.is_failure())
        };
        for name in status.topic_problems.keys().filter(|name| self.covers(name)) {
            blockers.extend(failed(name).map(|problem| topic_blocker(name, &problem.message)));
        }
        for name in self.topics(status).iter().filter(|name| failed(name).is_none()) {
            let Some(partitions) = status.mirrors.get(name) else {
                blockers.push(topic_blocker(name, "it is no longer a mirror of this link"));
                continue;
            };
            let incomplete = partitions.values().filter(|it| {
                it.confirmation_age.is_none() || it.lag.is_none() || it.missing_min() > 0
            });
            blockers.extend(incomplete.cloned().map(Blocker::Partition));
            let open = partitions.values().filter(|it| it.missing_min() == 0).filter_map(|it| {
                Some(Blocker::OpenTransaction(format!("{name}-{}", it.index), it.open_transaction?))
            });
            blockers.extend(open);
        }
        blockers
    }

    /// Returns a promotion blocker for each consumer group whose offset sync has failed and that
    /// may have offsets on the topics being promoted.
    fn group_blockers(&self, status: &LinkStatus) -> Vec<Blocker> {
        let relevant = status.group_problems.iter().filter(|(_, problem)| {
            problem.topics.is_empty() || problem.topics.iter().any(|topic| self.covers(topic))
        });
        let blocker = |(name, problem): (&String, &GroupProblem)| Blocker::Group {
            name: name.clone(),
            problem: problem.message.clone(),
        };
        relevant.map(blocker).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::broker_status_report::{ProblemKind, Report, TopicProblem};
    use crate::status::tests::{complete, link, merged};

    /// Simulates `keld link promote` for the topics `named`, which sees the link `statuses` one
    /// second apart. Returns, for each status, the conditions that block the promotion as text.
    fn observe(named: &[&str], statuses: &[LinkStatus]) -> Vec<String> {
        let mut promotion = Promotion::new(named.iter().map(|name| (*name).to_owned()).collect());
        let each = (100..).zip(statuses).map(|(second, status)| {
            let now = Duration::from_secs(second);
            let blockers = promotion.observe(status, now, now);
            blockers.iter().map(ToString::to_string).collect::<Vec<_>>().join(" + ")
        });
        each.collect()
    }

    fn healthy(end: i64, more: Vec<Report>) -> LinkStatus {
        merged(1, [vec![link(200), Report::Partition(complete(0, end, 200))], more].concat())
    }

    #[test]
    fn a_promotion_needs_syncs_and_a_confirmation_that_are_newer_than_the_last_record() {
        let idle = |end| healthy(end, Vec::new());
        let syncs = "the next sync of topics and their settings + the next sync of group offsets";
        let last = "a last confirmation of the end offsets";
        let written = "topic orders: the source still receives records; stop its producers";
        assert_eq!(
            observe(&[], &[idle(5), idle(5), idle(6), idle(6), idle(6), idle(6)]),
            [syncs, last, written, syncs, last, ""]
        );
    }

    #[test]
    fn unknown_or_incomplete_state_blocks_promotion() {
        let after_a_while = |named: &[&str], status: LinkStatus| {
            observe(named, &vec![status; 5]).pop().unwrap_or_default()
        };
        let with = |partition| merged(1, vec![link(200), Report::Partition(partition)]);
        let fine = complete(0, 5, 200);
        let unreported = merged(2, vec![link(200), Report::Partition(fine.clone())]);
        assert!(after_a_while(&[], unreported).contains("orders-1: its leader"));
        let unconfirmed = with(PartitionReport { confirmation_age: None, ..fine.clone() });
        assert!(after_a_while(&[], unconfirmed).contains("not confirmed"));
        let behind = with(PartitionReport { source_end: Some(7), ..fine });
        assert!(after_a_while(&[], behind).contains("2 records are not committed"));
        assert_eq!(
            after_a_while(&[], with(complete(0, 5, 60_000))),
            Blocker::FinalConfirmation.to_string()
        );
        let open = with(PartitionReport { open_transaction: Some(3), ..complete(0, 5, 200) });
        assert!(after_a_while(&[], open).contains("began at offset 3 is still open"));
        let group = |topics: &[&str]| {
            let topics = topics.iter().map(|topic| (*topic).to_owned()).collect();
            let problem = GroupProblem { topics, .."behind".to_owned().into() };
            healthy(5, vec![Report::Group { name: "billing".to_owned(), problem }])
        };
        assert_eq!(after_a_while(&["orders"], group(&[])), "group billing: behind");
        assert_eq!(after_a_while(&["orders"], group(&["b", "orders"])), "group billing: behind");
        assert_eq!(after_a_while(&[], group(&["b"])), "group billing: behind");
        assert_eq!(after_a_while(&["orders"], group(&["b"])), "");
        assert!(after_a_while(&["other"], healthy(5, Vec::new())).contains("no longer a mirror"));

        let topic = |kind| {
            let problem = TopicProblem { kind, message: "why".to_owned() };
            healthy(5, vec![Report::Topic { name: "new".to_owned(), problem }])
        };
        assert_eq!(after_a_while(&[], topic(ProblemKind::Failed)), "topic new: why");
        assert_eq!(after_a_while(&["orders"], topic(ProblemKind::Failed)), "");
        assert_eq!(after_a_while(&[], topic(ProblemKind::Conflict)), "topic new: why");
        assert_eq!(after_a_while(&[], topic(ProblemKind::Taken)), "", "it was promoted earlier");
    }
}
