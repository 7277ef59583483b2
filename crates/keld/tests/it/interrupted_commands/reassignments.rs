//! Interrupts the commands that move replicas. A second run must also remove their throttles.

use keld_testkit::eventually;
use serde_json::Value;

use super::is_full_sweep;
use super::request_gate::RequestGate;
use crate::Dev;
use crate::multi_node_dev::Nodes;
use crate::record_search::ok;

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

#[test]
fn a_cancellation_without_moves_keeps_an_operators_throttles() {
    const REPLICAS: &str = "follower.replication.throttled.replicas";
    const RATE: &str = "follower.replication.throttled.rate";
    let dir = tempfile::tempdir().expect("temporary directory");
    let dev = Dev::start(dir.path());
    let keld = |line: &str| ok(&dev, line, "");
    let has = |resource: &str, setting: &str| {
        let line =
            format!("kafka-configs --bootstrap-server {} --describe {resource}", dev.address);
        let output = std::process::Command::new(crate::KELD).args(line.split(' ')).output();
        crate::text(&output.expect("keld runs").stdout).contains(&format!("{setting}="))
    };

    // Broker 7 has no replica, like the destination of a cancelled reassignment.
    for (topic, replicas) in [("all", "*"), ("listed", "0:1"), ("moved", "0:1,0:7")] {
        keld(&format!("topic create {topic} -p 1 -c {REPLICAS}={replicas}"));
    }
    keld(&format!("config set broker:1 {RATE}=1000000"));

    assert!(keld("cluster moves --cancel").contains("removed the throttles"));
    assert!(!keld("cluster moves --cancel").contains("removed the throttles"));
    assert!(!has("--topic moved", REPLICAS));
    assert!(has("--topic all", REPLICAS) && has("--topic listed", REPLICAS));
    assert!(has("--broker 1", RATE), "the other topics' throttles need the rate");
}
