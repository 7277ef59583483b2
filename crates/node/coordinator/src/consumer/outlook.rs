//! The members as they will be once a decision is applied.

use super::ConsumerGroup;
use super::member::About;
use super::pattern::Pattern;
use keld_types::{MemberId, TopicName};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A group without some members, and with one that is new or has changed.
#[derive(Debug)]
pub(super) struct Outlook<'a> {
    group: &'a ConsumerGroup,
    /// Members that go, and the one that changes as it was.
    gone: BTreeSet<&'a MemberId>,
    come: Option<(&'a MemberId, &'a About)>,
    /// Patterns that were matched anew, and with `None` those that nobody uses any more.
    patterns: &'a BTreeMap<Arc<str>, Option<Pattern>>,
}

impl<'a> Outlook<'a> {
    pub(super) fn new(
        group: &'a ConsumerGroup,
        gone: impl IntoIterator<Item = &'a MemberId>,
        come: Option<(&'a MemberId, &'a About)>,
        patterns: &'a BTreeMap<Arc<str>, Option<Pattern>>,
    ) -> Self {
        let changed = come.map(|(id, _)| id);
        Self { group, gone: gone.into_iter().chain(changed).collect(), come, patterns }
    }

    /// Every member that has said something of itself.
    pub(super) fn members(&self) -> Vec<(&'a MemberId, &'a About)> {
        let staying = self.group.members.iter().filter(|(id, _)| !self.gone.contains(id));
        let staying = staying.filter_map(|(id, member)| Some((id, member.about.as_ref()?)));
        staying.chain(self.come).collect()
    }

    /// What a pattern matches.
    pub(super) fn matched(&self, pattern: &str) -> Option<&'a Pattern> {
        match self.patterns.get(pattern) {
            Some(news) => news.as_ref(),
            None => self.group.patterns.get(pattern),
        }
    }

    /// The topics that somebody reads, in the order of their names.
    pub(super) fn topics(&self) -> BTreeSet<&'a TopicName> {
        let index = &self.group.index;
        let mut readers: BTreeMap<&TopicName, usize> =
            index.topics.iter().map(|(topic, count)| (topic, *count)).collect();
        let mut patterns: BTreeMap<&str, usize> =
            index.patterns.iter().map(|(pattern, count)| (&**pattern, *count)).collect();
        let gone = self.gone.iter().filter_map(|id| self.group.members.get(*id)?.about.as_ref());
        for about in gone {
            for topic in &about.topics {
                if let Some(count) = readers.get_mut(topic) {
                    *count -= 1;
                }
            }
            if let Some(count) = patterns.get_mut(&*about.pattern) {
                *count -= 1;
            }
        }
        let mut topics: BTreeSet<&TopicName> =
            readers.into_iter().filter(|(_, count)| *count > 0).map(|(topic, _)| topic).collect();
        let mut in_use: BTreeSet<&str> =
            patterns.into_iter().filter(|(_, count)| *count > 0).map(|(it, _)| it).collect();
        if let Some((_, about)) = self.come {
            topics.extend(&about.topics);
            in_use.insert(&about.pattern);
        }
        let matched = in_use.into_iter().filter_map(|pattern| self.matched(pattern));
        topics.extend(matched.flat_map(|found| &found.topics));
        topics
    }
}
