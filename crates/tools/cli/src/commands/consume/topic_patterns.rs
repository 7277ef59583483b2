//! The topic arguments of `keld consume`, in which `*` stands for any characters.

use std::collections::BTreeSet;
use std::time::Duration;

use keld_client::{Admin, Consumer, OffsetSpec};
use keld_env::Monotonic;
use keld_ops::cluster::may_miss_topics;
use keld_ops::command_error::{Failure, Outcome};
use keld_ops::shared_arguments::topic_name;
use keld_types::{PartitionIndex, TopicName, TopicPartition, wildcard_matches};

use super::super::Topics;

/// How often a consumer without a group looks for new topics.
const REFRESH_INTERVAL: Duration = Duration::from_secs(2);

/// Topic arguments of which at least one is a pattern.
#[derive(Clone, Debug)]
pub(super) struct TopicPatterns {
    admin: Admin,
    arguments: Vec<String>,
    refresh_at: Monotonic,
}

/// As in a shell, a wildcard at the start does not match hidden names, here those of internal topics.
fn is_match(pattern: &str, topic: &TopicName) -> bool {
    wildcard_matches(pattern, topic.as_str())
        && (pattern.starts_with('_') || !topic.as_str().starts_with('_'))
}

impl TopicPatterns {
    /// `None` if `topics` has only names, in which case `connect` is not called.
    pub(super) fn of(
        topics: &Topics,
        connect: impl FnOnce() -> Result<Admin, Failure>,
    ) -> Result<Option<Self>, Failure> {
        let arguments: Vec<String> = topics.topics.iter().chain(&topics.topic).cloned().collect();
        if !arguments.iter().any(|argument| argument.contains('*')) {
            return Ok(None);
        }
        Ok(Some(Self { admin: connect()?, arguments, refresh_at: Duration::ZERO }))
    }

    pub(super) fn matches(&self, topic: &TopicName) -> bool {
        self.arguments.iter().any(|pattern| is_match(pattern, topic))
    }

    /// The topics that the arguments stand for now. Fails if a pattern matches none.
    pub(super) async fn names(&self) -> Result<Vec<TopicName>, Failure> {
        let listed = self.admin.list_topics(true).await?.into_iter().map(|topic| topic.name);
        let mut names: BTreeSet<TopicName> = listed.filter(|name| self.matches(name)).collect();
        for argument in &self.arguments {
            if !argument.contains('*') {
                names.insert(topic_name(argument)?);
            } else if !names.iter().any(|name| is_match(argument, name)) {
                let scope = if may_miss_topics(&self.admin).await? {
                    " that this user may describe"
                } else {
                    ""
                };
                return Err(Failure::failed(format!("no topic{scope} matches {argument}"))
                    .with_hint("* stands for any characters, as in 'events-*'; it is no regular expression"));
            }
        }
        Ok(names.into_iter().collect())
    }

    /// Adds the partitions that have appeared since the last call, from their beginning.
    pub(super) async fn assign_new(
        &mut self,
        consumer: &mut Consumer,
        only: Option<i32>,
    ) -> Outcome {
        let now = self.admin.client().env().clock.monotonic();
        if now < self.refresh_at {
            return Ok(());
        }
        self.refresh_at = now + REFRESH_INTERVAL;

        // The consumer outlasts an outage of the cluster, so the next call tries again.
        let Ok(topics) = self.admin.list_topics(true).await else { return Ok(()) };
        let mut assigned: BTreeSet<_> = consumer.assignment().into_iter().collect();
        let mut added = Vec::new();
        for topic in topics.iter().filter(|topic| self.matches(&topic.name)) {
            let indexes =
                (0..).take(topic.partitions).filter(|it| only.is_none_or(|only| only == *it));
            let partitions =
                indexes.map(|it| TopicPartition::new(topic.name.clone(), PartitionIndex::new(it)));
            added.extend(partitions.filter(|partition| assigned.insert(partition.clone())));
        }
        if !added.is_empty() {
            consumer.assign(assigned)?;
            added.iter().try_for_each(|it| consumer.seek_to(it, OffsetSpec::Earliest))?;
        }
        Ok(())
    }
}
