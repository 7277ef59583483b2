//! Finds the stores and joins that a topic's keys reach within one task.

use crate::topology_graph::{MERGE, NodeId, Plan, Topic};
use std::collections::BTreeSet;

impl Plan {
    /// The operators that the records of `topic` reach without being repartitioned.
    pub(crate) fn nodes_behind(&self, topic: &Topic) -> BTreeSet<NodeId> {
        let readers = self.readers.iter().filter(|reader| reader.topic == *topic);
        let mut reached: BTreeSet<NodeId> = readers.map(|reader| reader.node).collect();

        // An operator comes after its inputs.
        for (index, node) in self.nodes.iter().enumerate() {
            if node.inputs.iter().any(|input| reached.contains(input)) {
                reached.insert(NodeId(index));
            }
        }
        reached
    }

    fn is_join(&self, node: NodeId) -> bool {
        self.nodes[node.0].inputs.len() > 1 && self.nodes[node.0].name != MERGE
    }

    /// Whether `topic` reaches a store or a join, so that each key must stay in its partition.
    pub(crate) fn is_keyed(&self, topic: &Topic) -> bool {
        let has_store = |node| self.stores.iter().any(|store| store.node == node);
        self.nodes_behind(topic).into_iter().any(|node| self.is_join(node) || has_store(node))
    }

    /// Whether the equal keys of two topics meet in a join or a table.
    pub(crate) fn are_joined(&self, one: &Topic, other: &Topic) -> bool {
        let is_table = |node| self.stores.iter().any(|it| it.node == node && it.emit.is_some());
        let shared = &self.nodes_behind(one) & &self.nodes_behind(other);
        one != other && shared.into_iter().any(|node| self.is_join(node) || is_table(node))
    }
}
