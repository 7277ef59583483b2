//! The reasons why the topic of a captured table no longer describes that table.
//!
//! A CDC source stores them among its positions, in the transaction that causes them, so its status
//! names the table across restarts. The table's next snapshot ends them.

use std::collections::{BTreeMap, BTreeSet};

use keld_client::ProducerRecord;
use keld_record::Header;
use serde::Deserialize as _;
use serde_json::{Value, json};

/// The prefix of the position keys, which the topic follows.
const KEY_PREFIX: &str = "defects/";

/// The maximum number of reasons in a pipe's status.
const WARNINGS_MAX: usize = 20;

/// The reasons by topic, each worded as a warning.
#[derive(Debug, Default)]
pub(crate) struct TopicDefects {
    reasons: BTreeMap<String, BTreeSet<String>>,
    unsaved: BTreeSet<String>,
}

impl TopicDefects {
    /// Finds the defects among a source's `stored` positions.
    pub(crate) fn load(stored: &BTreeMap<String, Value>) -> Self {
        let entry = |(key, value): (&String, &Value)| {
            let topic = key.strip_prefix(KEY_PREFIX)?.to_owned();
            Some((topic, BTreeSet::<String>::deserialize(value).ok()?))
        };
        Self { reasons: stored.iter().filter_map(entry).collect(), unsaved: BTreeSet::new() }
    }

    pub(crate) fn add(&mut self, topic: &str, reason: String) {
        if self.reasons.entry(topic.to_owned()).or_default().insert(reason) {
            self.unsaved.insert(topic.to_owned());
        }
    }

    /// Notes the loss of the change that the dead-letter record `letter` stands for.
    pub(crate) fn add_dead_letter(&mut self, letter: &ProducerRecord) {
        let Some(topic) = Header::last_value(&letter.headers, "__connect.errors.topic") else {
            return;
        };
        let topic = String::from_utf8_lossy(topic);
        let reason = format!(
            "copies of {topic} lack rows or changes that went to {}, which has the reasons: correct \
             them, and run keld pipe resync",
            letter.topic
        );
        self.add(&topic, reason);
    }

    /// Ends the defects of `topic`, because a snapshot replaces its records.
    pub(crate) fn clear(&mut self, topic: &str) {
        if self.reasons.remove(topic).is_some() {
            self.unsaved.insert(topic.to_owned());
        }
    }

    /// The positions that store the changes since the last call.
    pub(crate) fn take_unsaved(&mut self) -> Vec<(String, Option<Value>)> {
        let topics = std::mem::take(&mut self.unsaved).into_iter();
        let stored = |topic: &String| self.reasons.get(topic).map(|reasons| json!(reasons));
        topics.map(|topic| (format!("{KEY_PREFIX}{topic}"), stored(&topic))).collect()
    }

    /// The first reason of `topic`, if it has any.
    pub(crate) fn first(&self, topic: &str) -> Option<&str> {
        self.reasons.get(topic)?.first().map(String::as_str)
    }

    /// The warnings for those topics that `is_captured` accepts.
    pub(crate) fn warnings(&self, is_captured: impl Fn(&str) -> bool) -> Vec<String> {
        let own = self.reasons.iter().filter(|(topic, _)| is_captured(topic));
        let mut warnings: Vec<String> = own.flat_map(|(_, reasons)| reasons).cloned().collect();
        let more = warnings.len().saturating_sub(WARNINGS_MAX);
        warnings.truncate(WARNINGS_MAX);
        warnings.extend((more > 0).then(|| format!("and {more} more such warnings")));
        warnings
    }
}
