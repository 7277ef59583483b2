//! Records which pairs of operations have occurred on one topic name.

use std::collections::{BTreeMap, BTreeSet};

use crate::model::Model;
use crate::operations::{self, Step};

#[derive(Default, Debug)]
pub(crate) struct Pairs {
    /// The operations on each topic name in the current sequence.
    history: BTreeMap<String, BTreeSet<&'static str>>,
    /// Every pair is stored in both orders.
    seen: BTreeSet<(&'static str, &'static str)>,
}

impl Pairs {
    pub(crate) fn start_sequence(&mut self) {
        self.history.clear();
    }

    /// Records an operation that was done. One without a topic counts for every existing topic.
    pub(crate) fn record(&mut self, operation: &'static str, step: &Step, model: &Model) {
        let topics: Vec<&str> = match step.topic() {
            "" => model.topics.keys().map(String::as_str).collect(),
            topic => vec![topic, step.text("to")],
        };

        for topic in topics.into_iter().filter(|topic| !topic.is_empty()) {
            let history = self.history.entry(topic.to_owned()).or_default();
            for &earlier in history.iter() {
                self.seen.extend([(earlier, operation), (operation, earlier)]);
            }
            history.insert(operation);
        }
    }

    /// Prints the share of pairs that have occurred, and those that have not.
    pub(crate) fn print(&self) {
        let names: Vec<&str> = operations::ALL.iter().map(|operation| operation.name).collect();
        let possible = names.len() * (names.len() - 1) / 2;
        let occurred = self.seen.iter().filter(|(first, second)| first < second).count();
        let percent = occurred * 100 / possible;
        println!("\n{occurred} of {possible} pairs ({percent} %) occurred on one topic");

        for (index, &name) in names.iter().enumerate() {
            let later = names.iter().skip(index + 1).copied();
            let missing: Vec<&str> =
                later.filter(|&other| !self.seen.contains(&(name, other))).collect();
            if !missing.is_empty() {
                println!("{name} never met: {}", missing.join(", "));
            }
        }
    }
}
