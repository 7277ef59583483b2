//! Interrupts the commands that move replicas. A second run must also remove their throttles.

use keld_testkit::eventually;
use serde_json::Value;

use super::is_full_sweep;
use super::request_gate::RequestGate;
use crate::multi_node_dev::Nodes;

/// The step that is tried by default: the first throttle is set by then.
const DEFAULT_STEP: usize = 2;

/// Each command starts from the result of the one before, and leaves these numbers of replicas on
/// the two brokers.
pub(super) const CYCLE: [(&str, [usize; 2]); 4] = [
    ("topic set-replication-factor orders 2", [2, 2]),
    ("topic set-replication-factor orders 1", [1, 1]),
    ("cluster drain 2", [2, 0]),
    ("cluster rebalance --execute", [1, 1]),
];

fn replica_counts(nodes: &Nodes) -> [usize; 2] {
    let partitions: Vec<Value> =
        serde_json::from_str(&nodes.ok("topic describe orders --json")).expect("JSON");
    let replicas = partitions.iter().filter_map(|it| it["replicas"].as_array()).flatten();
    let brokers: Vec<i64> = replicas.filter_map(Value::as_i64).collect();
    [1, 2].map(|broker| brokers.iter().filter(|it| **it == broker).count())
}

#[test]
fn a_second_run_completes_a_reassignment() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let nodes = Nodes::start(dir.path(), 2);
    let bootstrap = nodes.bootstrap();
    let gate = RequestGate::start(&bootstrap.split(',').collect::<Vec<_>>());
    nodes.ok("topic create orders -p 2 -r 1");

    let first = if is_full_sweep() { 1 } else { DEFAULT_STEP };
    for step in first.. {
        let mut has_more_steps = false;
        for (number, (command, expected)) in CYCLE.into_iter().enumerate() {
            let line = format!("{command} --throttle 50000000");
            let sent = gate.run_until(&format!("move{number}-{step:02}"), &line, step);
            has_more_steps |= sent == step;
            nodes.ok(&line);

            eventually(&format!("`{line}` is complete after step {step}"), || {
                let configs = ["topic:orders", "broker:1", "broker:2"]
                    .map(|resource| nodes.ok(&format!("config get {resource}")))
                    .concat();
                let counts = replica_counts(&nodes);
                let is_done = counts == expected && !configs.contains("throttled");
                if is_done { Ok(()) } else { Err(format!("{counts:?}\n{configs}")) }
            });
            if command.starts_with("cluster drain") {
                nodes.ok("cluster undrain 2");
            }
        }

        assert!(has_more_steps || step > first, "no command was interrupted");
        if !has_more_steps || !is_full_sweep() {
            break;
        }
    }
}
