//! Counts the pairs of operations that have occurred on one topic name.

use std::collections::BTreeMap;

use crate::model::Model;
use crate::operations::{ALL, Operation, Step};

/// A set of operations, with one bit for each index of [`ALL`].
type OperationSet = u128;

pub(crate) fn index_of(name: &str) -> Option<usize> {
    ALL.iter().position(|operation| operation.name == name)
}

/// A set of unordered pairs of different operations: the partners of each operation.
#[derive(Clone, Debug)]
pub(crate) struct Pairs(Vec<OperationSet>);

impl Default for Pairs {
    fn default() -> Self {
        Self(vec![0; ALL.len()])
    }
}

impl Pairs {
    pub(crate) fn insert(&mut self, first: usize, second: usize) {
        self.0[first] |= 1 << second;
        self.0[second] |= 1 << first;
    }

    pub(crate) fn contains(&self, first: usize, second: usize) -> bool {
        self.0[first] & (1 << second) != 0
    }

    pub(crate) fn count(&self) -> u32 {
        self.0.iter().map(|partners| partners.count_ones()).sum::<u32>() / 2
    }
}

/// The operations on each topic name in one sequence. One without a topic counts for every topic
/// that exists.
#[derive(Default, Debug)]
pub(crate) struct History(BTreeMap<String, OperationSet>);

impl History {
    fn topics<'a>(step: &Step, model: &'a Model) -> Vec<&'a str> {
        match (step.topic(), step.text("to")) {
            ("", _) => model.topics.keys().map(String::as_str).collect(),
            (topic, "") => vec![topic],
            (topic, to) => vec![topic, to],
        }
    }

    fn new_partners(&self, index: usize, step: &Step, model: &Model, seen: &Pairs) -> OperationSet {
        let earlier = Self::topics(step, model).into_iter().filter_map(|topic| self.0.get(topic));
        earlier.fold(0, |all, set| all | set) & !seen.0[index] & !(1 << index)
    }

    /// Returns the number of pairs that a step would add to `seen`.
    pub(crate) fn count_new(
        &self,
        operation: &Operation,
        step: &Step,
        model: &Model,
        seen: &Pairs,
    ) -> u32 {
        let index = index_of(operation.name);
        index.map_or(0, |index| self.new_partners(index, step, model, seen).count_ones())
    }

    /// Records a step that was done. Returns the pairs that it adds to `seen`, one per line.
    pub(crate) fn record(
        &mut self,
        operation: &Operation,
        step: &Step,
        model: &Model,
        seen: &mut Pairs,
    ) -> String {
        let mut lines = String::new();
        let Some(index) = index_of(operation.name) else { return lines };

        let partners = self.new_partners(index, step, model, seen);
        for partner in (0..ALL.len()).filter(|partner| partners & (1 << partner) != 0) {
            seen.insert(index, partner);
            lines += &format!("{} {}\n", ALL[partner].name, operation.name);
        }
        for topic in Self::topics(step, model) {
            *self.0.entry(topic.to_owned()).or_default() |= 1 << index;
        }
        lines
    }
}
