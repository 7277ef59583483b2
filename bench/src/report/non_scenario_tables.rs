//! Renders the result tables of two standalone benchmarks: `cargo xtask bench node` (a node's
//! startup time and idle resource use) and `cargo xtask bench tools` (the speed of the command-line
//! tools).

use serde_json::Value;

use crate::stats::Spread;

/// The median, minimum and maximum of metric `key` for one `system`, such as Keld or Kafka. `runs`
/// holds the results of the single-node benchmark, from `node.jsonl`.
pub(super) fn node_spread(runs: &[Value], system: &str, key: &str) -> Option<Spread> {
    let runs = runs.iter().filter(|run| run["system"] == system);
    Spread::of(&runs.filter_map(|run| run[key].as_f64()).collect::<Vec<_>>())
}

pub(super) fn node(runs: &[Value]) -> String {
    let mut text = String::from("| Metric | Keld | Kafka |\n|---|---|---|\n");
    for (title, key, decimals) in [
        ("start to first response, ms", "start_ms", 1),
        ("idle memory (RSS), MB", "resident_mb", 1),
        ("idle CPU, % of a core", "idle_percent", 2),
        ("binary size, MB", "value", 1),
    ] {
        let [keld, kafka] = ["keld", "kafka"].map(|system| {
            let spread = node_spread(runs, system, key);
            spread.map_or(String::new(), |spread| format!("{:.decimals$}", spread.median))
        });
        text += &format!("| {title} | {keld} | {kafka} |\n");
    }
    text
}

pub(super) fn tools(runs: &[Value]) -> String {
    let mut text = String::from("| Command | Topic, GB | Time, s | MB/s |\n|---|---|---|---|\n");
    for run in runs {
        let [size, time, rate] =
            ["topic_gb", "seconds", "mb_s"].map(|key| run[key].as_f64().unwrap_or(f64::NAN));
        let command = run["command"].as_str().unwrap_or_default();
        text += &format!("| `keld {command}` | {size:.1} | {time:.1} | {rate:.0} |\n");
    }
    text
}
