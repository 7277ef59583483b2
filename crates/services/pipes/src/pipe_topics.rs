//! The topics that a pipe reads and writes, for authorization and to refuse loops.

use std::collections::BTreeSet;

use keld_types::wildcard_matches;

use crate::error::ConfigError;
use crate::event_priority_class::{Class, Classes};
use crate::pipe::{CLASS, Pipe, PipeDirection, WILDCARD};
use crate::transform::Transform;

impl Pipe {
    /// Whether the pipe keeps the current rows of tables, which a repeated snapshot replaces.
    pub fn writes_copies(&self) -> bool {
        matches!(&self.way, PipeDirection::Out { kind, options, .. }
            if kind.name == "postgres" || kind.name == "table" && options.text("mode") == "upsert")
    }

    /// The patterns in `from`.
    pub fn topic_patterns(&self) -> impl Iterator<Item = &str> {
        self.input_entries().filter(|entry| entry.contains(WILDCARD))
    }

    /// Whether `from` names `topic` or has a pattern for it. No pattern matches the pipe's own
    /// dead-letter topic, or an internal topic, whose name starts with an underscore.
    pub fn consumes(&self, topic: &str) -> bool {
        let may_match = !topic.starts_with('_') && topic != self.errors;
        self.consumed_topics().any(|name| name == topic)
            || may_match && self.topic_patterns().any(|pattern| wildcard_matches(pattern, topic))
    }

    /// Returns the pipe with its patterns replaced by those of `topics` that they match.
    pub fn with_topics<'a>(&self, topics: impl IntoIterator<Item = &'a str>) -> Self {
        let mut names: Vec<String> = self.consumed_topics().map(str::to_owned).collect();
        let matched: BTreeSet<&str> = topics.into_iter().filter(|it| self.consumes(it)).collect();
        let is_named = |topic: &str| self.consumed_topics().any(|name| name == topic);
        names.extend(matched.into_iter().filter(|it| !is_named(it)).map(str::to_owned));

        let mut pipe = self.clone();
        if let PipeDirection::Out { from, .. } = &mut pipe.way {
            *from = names;
        }
        pipe
    }

    /// The topics that the pipe consumes or looks values up in, without patterns.
    pub fn input_topics(&self) -> BTreeSet<&str> {
        self.consumed_topics().chain(self.lookup_topics()).collect()
    }

    /// The topics that the pipe may write to, including its dead-letter topic. The per-table topics
    /// of the CDC sources are not known in advance, and are missing.
    pub fn output_topics(&self, classes: &Classes) -> BTreeSet<String> {
        let mut topics = self.event_topics(classes);
        topics.insert(self.errors.clone());
        topics
    }

    /// Like [`Self::output_topics`], without the dead-letter topic.
    pub fn event_topics(&self, classes: &Classes) -> BTreeSet<String> {
        let mut topics = BTreeSet::new();
        match &self.way {
            PipeDirection::In { kind, .. } if matches!(kind.name, "postgres" | "mysql") => {}
            PipeDirection::In { to, .. } => {
                let used = classes.iter().filter(|class| self.may_assign(class));
                topics.extend(used.map(|class| to.replace(CLASS, &class.name)));
            }
            PipeDirection::Out { .. } => match self.target_topic() {
                Some(to) => topics.extend([to.to_owned()]),
                // For other sinks, `route` only renames the table or index.
                None => return topics,
            },
        }
        topics.extend(self.steps.iter().filter_map(Transform::topic).map(str::to_owned));
        topics
    }

    /// Whether an event of this source pipe can get `class`.
    pub fn may_assign(&self, class: &Class) -> bool {
        let PipeDirection::In { class: own, .. } = &self.way else { return false };
        own.is_empty()
            || *own == class.name
            || self.steps.iter().any(|step| step.class() == Some(&class.name))
    }

    /// The topics that `from` names, without patterns.
    pub fn consumed_topics(&self) -> impl Iterator<Item = &str> {
        self.input_entries().filter(|entry| !entry.contains(WILDCARD))
    }

    fn input_entries(&self) -> impl Iterator<Item = &str> {
        let from = match &self.way {
            PipeDirection::In { .. } => &[][..],
            PipeDirection::Out { from, .. } => from,
        };
        from.iter().map(String::as_str)
    }

    /// Fails if records that this topic-to-topic pipe writes could come back to it, directly or
    /// through other topic-to-topic pipes. `readers` returns the other pipes that consume a topic.
    pub(crate) fn check_loops(
        &self,
        readers: impl Fn(&str) -> Vec<Self>,
    ) -> Result<(), ConfigError> {
        let classes = Classes::default();
        let outputs = |pipe: &Self| match pipe.target_topic() {
            Some(_) => pipe.output_topics(&classes),
            None => BTreeSet::new(),
        };
        let mut reached = BTreeSet::new();
        let mut pending: Vec<_> =
            outputs(self).into_iter().map(|topic| (topic, self.name.clone())).collect();
        while let Some((topic, pipes)) = pending.pop() {
            if self.consumed_topics().any(|from| from == topic) {
                return Err(ConfigError::Loop { topic, pipes });
            }
            if !reached.insert(topic.clone()) {
                continue;
            }
            for next in readers(&topic) {
                let pipes = format!("{pipes}, {}", next.name);
                pending.extend(outputs(&next).into_iter().map(|topic| (topic, pipes.clone())));
            }
        }
        Ok(())
    }
}
