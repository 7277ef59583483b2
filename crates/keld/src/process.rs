//! What this process uses, under the names that Prometheus' clients and the JMX exporter have for it.

use std::fmt::Write as _;
use std::fs;

/// Prometheus' text; without what the system does not tell.
pub(crate) fn process_metrics() -> String {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let field = |name: &str| -> Option<f64> {
        let line = status.lines().find_map(|line| line.strip_prefix(name))?;
        line.split_whitespace().next()?.parse().ok()
    };
    let files = fs::read_dir("/proc/self/fd").ok().map(|files| files.count() as f64);
    let figures = [
        ("process_cpu_seconds_total", "", "counter", "Processor time", processor_seconds()),
        ("process_open_fds", "", "gauge", "Open files and connections", files),
        (
            "jvm_memory_used_bytes",
            "{area=\"heap\"}",
            "gauge",
            "Memory of the process, which has no Java machine",
            field("VmRSS:").map(|kib| kib * 1024.0),
        ),
        ("jvm_threads_current", "", "gauge", "Threads", field("Threads:")),
        ("jvm_gc_collection_seconds_sum", "{gc=\"none\"}", "counter", "Always 0", Some(0.0)),
        ("jvm_gc_collection_seconds_count", "{gc=\"none\"}", "counter", "Always 0", Some(0.0)),
    ];
    let mut text = String::new();
    for (name, labels, kind, help, value) in figures {
        let Some(value) = value else { continue };
        // Writing to a string does not fail.
        writeln!(text, "# HELP {name} {help}\n# TYPE {name} {kind}\n{name}{labels} {value}").ok();
    }
    text
}

/// What the system counts in hundredths of a second.
fn processor_seconds() -> Option<f64> {
    let stat = fs::read_to_string("/proc/self/stat").ok()?;
    let (_, fields) = stat.rsplit_once(')')?;
    let ticks = fields.split_whitespace().skip(11).take(2).map(str::parse::<f64>);
    Some(ticks.sum::<Result<f64, _>>().ok()? / 100.0)
}
