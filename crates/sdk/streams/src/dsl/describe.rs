//! Topology descriptions as text and as Mermaid diagrams.

use super::Topology;
use crate::topology_graph::{Log, NodeId, Plan, Subtopology};
use std::fmt::{self, Write};

impl Topology {
    /// Returns a human-readable description of the subtopologies and their operators.
    ///
    /// ```
    /// let topology = keld_streams::Topology::new();
    /// topology.stream::<String, i64>("orders").group_by_key().count("by-customer").to("counts");
    /// assert_eq!(
    ///     topology.describe(),
    ///     "\
    /// part 1: a task for each partition of topic orders
    ///   1 topic orders
    ///   2 aggregate by-customer, after 1, keeps by-customer
    ///   3 to_stream, after 2
    ///   4 to topic counts, after 3
    /// "
    /// );
    /// ```
    pub fn describe(&self) -> String {
        written(|text| self.write_text(text))
    }

    /// Returns the topology as a Mermaid flowchart.
    pub fn to_mermaid(&self) -> String {
        written(|text| self.write_mermaid(text))
    }

    fn write_text(&self, text: &mut String) -> fmt::Result {
        let plan = self.plan();
        for (place, part) in plan.parts().iter().enumerate() {
            writeln!(text, "part {}: a task for each partition of {}", place + 1, topics(part))?;
            for node in &part.nodes {
                let step = &plan.nodes[node.0];
                write!(text, "  {} {}", node.0 + 1, step.name)?;
                let inputs: Vec<String> =
                    step.inputs.iter().map(|input| (input.0 + 1).to_string()).collect();
                if !inputs.is_empty() {
                    write!(text, ", after {}", inputs.join(" and "))?;
                }
                let kept: Vec<&str> = stores(&plan, *node).collect();
                if !kept.is_empty() {
                    write!(text, ", keeps {}", kept.join(", "))?;
                }
                writeln!(text)?;
            }
        }
        Ok(())
    }

    fn write_mermaid(&self, text: &mut String) -> fmt::Result {
        let plan = self.plan();
        writeln!(text, "flowchart TD")?;
        for (place, part) in plan.parts().iter().enumerate() {
            writeln!(text, "  subgraph part{0} [part {0}]", place + 1)?;
            for node in &part.nodes {
                // Mermaid treats text in angle brackets as HTML and drops it.
                let name = plan.nodes[node.0].name.replace('<', "#lt;").replace('>', "#gt;");
                writeln!(text, "    n{}[\"{name}\"]", node.0)?;
                for input in &plan.nodes[node.0].inputs {
                    writeln!(text, "    n{} --> n{}", input.0, node.0)?;
                }
                for store in stores(&plan, *node) {
                    writeln!(text, "    n{} --- s{}_{store}[(\"{store}\")]", node.0, node.0)?;
                }
            }
            writeln!(text, "  end")?;
        }
        // Dashed edges link a sink to the sources that read its topic.
        for (topic, node) in &plan.sinks {
            for reader in plan.readers.iter().filter(|reader| reader.topic == *topic) {
                writeln!(text, "  n{} -.-> n{}", node.0, reader.node.0)?;
            }
        }
        Ok(())
    }
}

fn written(write: impl FnOnce(&mut String) -> fmt::Result) -> String {
    let mut text = String::new();
    write(&mut text).expect("writing to memory does not fail");
    text
}

fn topics(part: &Subtopology) -> String {
    let topics: Vec<String> = part.topics.iter().map(ToString::to_string).collect();
    topics.join(", ")
}

fn stores(plan: &Plan, node: NodeId) -> impl Iterator<Item = &str> {
    let of_node = plan.stores.iter().filter(move |store| store.node == node);
    of_node.filter(|store| matches!(store.log, Log::Changelog)).map(|store| &*store.name)
}
