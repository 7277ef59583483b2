//! The balancer's metrics, in the Prometheus text format.

use super::status::{BalancerState, BalancerStatus};
use crate::placement_plan::Goal;

const STATES: [BalancerState; 8] = [
    BalancerState::Off,
    BalancerState::SingleBroker,
    BalancerState::Starting,
    BalancerState::Balanced,
    BalancerState::Obstructed,
    BalancerState::Advising,
    BalancerState::Holding,
    BalancerState::Moving,
];

const GOALS: [Goal; 8] = [
    Goal::Racks,
    Goal::LostReplica,
    Goal::Drain,
    Goal::Disk,
    Goal::Leaders,
    Goal::Traffic,
    Goal::Replicas,
    Goal::Unknown,
];

/// Formats one metric. Each series has its labels, with their braces, and its value.
fn family(name: &str, kind: &str, help: &str, series: &[(String, u64)]) -> String {
    let suffix = if kind == "counter" { "_total" } else { "" };
    let line =
        |(labels, value): &(String, u64)| format!("keld_balancer_{name}{suffix}{labels} {value}\n");
    let lines: String = series.iter().map(line).collect();
    format!("# HELP keld_balancer_{name} {help}\n# TYPE keld_balancer_{name} {kind}\n{lines}")
}

/// Formats the balancer's status as Prometheus metrics. Only the broker that runs the balancer has
/// these metrics.
pub fn metrics(status: &BalancerStatus) -> String {
    let plain = |value: u64| [(String::new(), value)];
    let gauge = |name: &str, help: &str, value: u64| family(name, "gauge", help, &plain(value));
    let states =
        STATES.map(|it| (format!("{{state=\"{}\"}}", it.name()), u64::from(it == status.state)));
    let finished = GOALS.map(|goal| {
        let count = status.finished_moves.get(&goal).copied().unwrap_or(0);
        (format!("{{goal=\"{}\"}}", goal.name()), count)
    });
    [
        family(
            "state",
            "gauge",
            "1 for the current state of self-balancing. Only the elected broker has these metrics.",
            &states,
        ),
        gauge(
            "planned_moves",
            "Moves that self-balancing has planned and not started.",
            status.planned_moves as u64,
        ),
        gauge("planned_bytes", "Bytes that the planned moves would copy.", status.planned_bytes),
        gauge(
            "moves_in_flight",
            "Moves that self-balancing has started and that have not ended.",
            status.moving.len() as u64,
        ),
        gauge(
            "throttle_bytes_per_second",
            "Throttle of the moves in flight, per receiving broker. 0 while nothing is copied.",
            status.throttle.unwrap_or(0),
        ),
        gauge(
            "obstacles",
            "Goals of self-balancing that no move can reach.",
            status.obstacles.len() as u64,
        ),
        gauge(
            "hot_partitions",
            "Partitions that alone exceed a broker's even share of the traffic.",
            status.hot_partitions.len() as u64,
        ),
        family("moves", "counter", "Moves that self-balancing has finished.", &finished),
        family(
            "copied_bytes",
            "counter",
            "Bytes that the finished moves copied.",
            &plain(status.finished_bytes),
        ),
    ]
    .concat()
}
