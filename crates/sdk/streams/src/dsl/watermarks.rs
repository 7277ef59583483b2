//! Prepares a topology for watermarks: rejects the operators that need stream time, and adds a
//! store for the watermark of each windowed aggregation.

use super::Topology;
use crate::store::{Kind, StoreOptions};
use crate::topology_graph::{AwaitWriter, LateInputs, NodeId, Plan, StorePlan, Topic, Types};
use crate::window::millis;
use futures_util::FutureExt as _;
use keld_types::TopicName;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

impl Topology {
    /// Allows windows behind other windows with [`use_watermarks`](Self::use_watermarks).
    ///
    /// A window's result is behind the watermark by up to its size plus its grace period. So that
    /// it is not late, repartition it, give the next windows at least that much grace, and keep
    /// [`Updates::Each`](crate::Updates::Each).
    pub fn chain_windows(&self) {
        self.plan().chains_windows = true;
    }

    /// Makes the watermark of the input `topic` wait for the application that writes it.
    ///
    /// The future of `progress` must complete once that application has written the results of all
    /// its input so far. It returns the event time, in Unix milliseconds, before which no more results
    /// will follow. That is `i64::MAX` if the writer holds none back, and `None` if it is unknown.
    /// [`TestDriver`](crate::TestDriver) does not call it.
    pub fn await_writer<F>(&self, topic: &str, progress: impl Fn() -> F + Send + Sync + 'static)
    where
        F: Future<Output = Option<i64>> + Send + 'static,
    {
        let boxed: Arc<AwaitWriter> = Arc::new(move || progress().boxed());
        self.plan().writers.insert(topic.to_owned(), boxed);
    }

    /// Copies each input record that a window drops as late to `topic`, as it was before any
    /// operator or repartitioning. [`TestDriver`](crate::TestDriver) does not write that topic.
    ///
    /// No window may have less than `grace`, and all must end at multiples of `alignment`. The
    /// records that can then be late are processed one by one.
    pub fn save_late_inputs(&self, topic: &str, grace: Duration, alignment: Duration) {
        self.plan().late_inputs = Some(LateInputs {
            topic: TopicName::new(topic),
            grace_ms: millis(grace),
            alignment_ms: millis(alignment).max(1),
        });
    }
}

/// Does nothing unless the topology uses watermarks.
pub(super) fn prepare(plan: &mut Plan) {
    let Some(idle_timeout_ms) = plan.idle_timeout_ms else {
        if plan.watermarked.iter().any(|name| !plan.needs_watermarks.contains(name)) {
            plan.problems.push("`forget_behind_watermark` needs `use_watermarks`".to_owned());
        }
        if !plan.writers.is_empty() || plan.late_inputs.is_some() {
            let problem = "`await_writer` and `save_late_inputs` need `use_watermarks`";
            plan.problems.push(problem.to_owned());
        }
        for name in &plan.needs_watermarks {
            plan.problems.push(format!("the store `{name}` needs `use_watermarks`"));
        }
        return;
    };
    let problems = problems(plan, idle_timeout_ms);
    plan.problems.extend(problems);
    for index in 0..plan.fixed_windows.len() {
        let windows = &plan.stores[plan.fixed_windows[index].store.0];
        let store = StorePlan::new(
            &format!("{}-watermark", windows.name),
            StoreOptions::new(Kind::Keys { kept: None }),
            Types::of::<String, i64>(),
            windows.node,
        );
        plan.fixed_windows[index].watermark_store = Some(plan.store(store));
    }
}

fn problems(plan: &Plan, idle_timeout_ms: i64) -> Vec<String> {
    let mut problems = Vec::new();
    if idle_timeout_ms <= 0 {
        problems.push("the idle timeout of `use_watermarks` must be at least 1 ms".to_owned());
    }
    if plan.fixed_windows.is_empty() && plan.needs_watermarks.is_empty() {
        problems.push(
            "`use_watermarks` has no effect without tumbling or hopping windows: remove it"
                .to_owned(),
        );
    }
    for (index, store) in plan.stores.iter().enumerate() {
        let is_fixed = plan.fixed_windows.iter().any(|windows| windows.store.0 == index);
        let is_supported = is_fixed || plan.needs_watermarks.contains(&store.name);
        if !is_supported && !matches!(store.shape.kind, Kind::Keys { .. }) {
            problems.push(format!(
                "`{}` does not support watermarks, only tumbling and hopping windows do: move it \
                 to another application",
                store.name
            ));
        }
    }
    // A window's result has a timestamp that the watermark has already passed.
    let windows = || plan.fixed_windows.iter().map(|windows| &plan.stores[windows.store.0]);
    for later in windows().filter(|_| !plan.chains_windows) {
        let upstream = upstream_nodes(plan, later.node);
        if let Some(earlier) = windows().find(|earlier| upstream.contains(&earlier.node)) {
            problems.push(format!(
                "watermarks do not pass from the windows of `{}` to those of `{}`: move the second \
                 aggregation to another application",
                earlier.name, later.name
            ));
        }
    }
    if !plan.parts_behind_cycles().is_empty() {
        problems.push(
            "watermarks cannot advance, because a repartition topic leads back to the subtopology \
             that writes it: repartition both inputs of the merge or join"
                .to_owned(),
        );
    }
    problems
}

/// The operators whose records reach `node`, directly or through repartition topics.
fn upstream_nodes(plan: &Plan, node: NodeId) -> BTreeSet<NodeId> {
    let (mut found, mut pending) = (BTreeSet::new(), plan.nodes[node.0].inputs.clone());
    while let Some(node) = pending.pop() {
        if !found.insert(node) {
            continue;
        }
        pending.extend(&plan.nodes[node.0].inputs);
        if let Some(reader) = plan.readers.iter().find(|reader| reader.node == node)
            && let Topic::Repartition(_) = reader.topic
        {
            let sinks = plan.sinks.iter().filter(|(topic, _)| *topic == reader.topic);
            pending.extend(sinks.map(|(_, sink)| sink));
        }
    }
    found
}
