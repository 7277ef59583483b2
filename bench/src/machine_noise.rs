//! Records the machine's state during a run and decides whether noise invalidates the run.

use std::ffi::OsStr;
use std::process::Command;

use serde_json::{Map, Value, json};

use crate::external_programs::Tools;
use crate::procfs::{self, Cpu, Machine};

/// A benchmark run is invalid if unrelated processes use more than this fraction of the machine's
/// CPU time.
const OTHER_CPU_MAX: f64 = 0.05;

/// A benchmark run is invalid if the hypervisor takes more than this fraction of the machine's CPU
/// time (CPU steal).
const STEAL_MAX: f64 = 0.05;

/// The CPU time of the shared servers during a run.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub(crate) struct ServerUsage {
    pub(crate) all_seconds: f64,
    /// The part that the servers of the other programs used, which are not being measured.
    pub(crate) idle_seconds: f64,
    /// The size of their largest cluster. They share its limit, however many programs are idle.
    pub(crate) idle_nodes: usize,
}

/// A run is invalid if `nodes` servers that are not being measured use more than this fraction of
/// the machine's CPU time. Each JVM has a floor that it never goes below, but one that is still
/// compiling code or deleting files distorts the result.
pub(crate) fn idle_share_max(nodes: usize) -> f64 {
    0.04 + 0.04 * nodes as f64
}

/// Describes the machine and the tool versions, which do not change between the runs of one
/// benchmark command.
pub(crate) fn fixed(tools: &Tools) -> Map<String, Value> {
    let scratch = rustix::fs::statvfs(&tools.scratch);
    let free = scratch.map_or(0, |space| space.f_bavail * space.f_frsize);
    let thp = procfs::line("/sys/kernel/mm/transparent_hugepage/enabled");
    let chosen = thp.split(['[', ']']).nth(1).unwrap_or("unknown").to_owned();
    let cpuinfo = procfs::line("/proc/cpuinfo");
    let model = cpuinfo.lines().find_map(|line| line.strip_prefix("model name")).unwrap_or("");
    let mut map = Map::new();
    let mut put = |key: &str, value: Value| map.insert(key.to_owned(), value);
    put("commit", json!(output("git", &["rev-parse", "--short=12", "HEAD"])));
    let changed = output("git", &["status", "--porcelain", "--untracked-files=no"]);
    put("changed_files", json!(changed.lines().count()));
    put("kernel", json!(procfs::line("/proc/sys/kernel/osrelease")));
    put("congestion_control", json!(procfs::line("/proc/sys/net/ipv4/tcp_congestion_control")));
    put("transparent_hugepages", json!(chosen));
    put("processors", json!(procfs::processors()));
    put("processor", json!(model.trim_start_matches([' ', '\t', ':'])));
    put("java", json!(java_version(tools)));
    put("kafka", json!(tools.kafka_version()));
    put("rsyslog", json!(crate::external_programs::rsyslog_version()));
    put("debezium", json!(tools.debezium_version()));
    if let Ok(postgres) = crate::external_programs::postgres_program("postgres") {
        put("postgres", json!(output(postgres, &["--version"])));
    }
    put("keld", json!(output(&tools.keld, &["--version"])));
    if let Some(baseline) = &tools.baseline {
        put("baseline", json!(output(baseline, &["--version"])));
    }
    put("librdkafka", json!(output(&tools.librdkafka, &["version"])));
    put("disk_free_gb", json!((free as f64 / 1e9).round()));
    map
}

/// Runs `program` and returns its trimmed output, or an empty string if it cannot be run. A tool
/// whose version cannot be queried must not fail the benchmark.
fn output(program: impl AsRef<OsStr>, arguments: &[&str]) -> String {
    let output = Command::new(program).args(arguments).output();
    output.map_or_else(
        |_| String::new(),
        |output| String::from_utf8_lossy(&output.stdout).trim().to_owned(),
    )
}

fn java_version(tools: &Tools) -> String {
    let mut command = tools.java(&["-version"]);
    let output = command.output().map(|output| output.stderr).unwrap_or_default();
    let text = String::from_utf8_lossy(&output).into_owned();
    text.lines().next().unwrap_or_default().to_owned()
}

/// A snapshot of the machine's counters at the start of a benchmark run, used to detect
/// interference from other processes.
#[derive(Debug)]
pub(crate) struct NoiseMonitor {
    machine: Machine,
    own: Cpu,
    before: Map<String, Value>,
}

impl NoiseMonitor {
    pub(crate) fn start() -> anyhow::Result<Self> {
        let mut before = Map::new();
        before.insert("load".to_owned(), json!(procfs::load_average()?));
        before.insert("dirty_mb".to_owned(), json!(megabytes(procfs::dirty_bytes()?)));
        before.insert("available_mb".to_owned(), json!(megabytes(procfs::available_bytes()?)));
        Ok(Self { machine: Machine::now()?, own: Cpu::own()?, before })
    }

    /// Ends the monitoring of a benchmark run. Returns metrics of the interference from other
    /// processes, and the reason if that interference makes the run invalid.
    ///
    /// The load clients have exited, so their CPU time counts as this process's own.
    pub(crate) fn end(
        self,
        servers: ServerUsage,
    ) -> anyhow::Result<(Map<String, Value>, Option<String>)> {
        let (end, own) = (Machine::now()?, Cpu::own()? - self.own);
        let all = (end.all - self.machine.all).max(0.01);
        // The difference is negative if a kernel thread has exited.
        let kernel = (end.kernel - self.machine.kernel).max(0.0);
        let strangers = (end.busy - self.machine.busy) - kernel - servers.all_seconds - own.total();
        let (others, steal) = (strangers.max(0.0) / all, (end.steal - self.machine.steal) / all);
        let mut map = self.before;
        let mut put = |key: &str, share: f64| {
            map.insert(key.to_owned(), json!((share * 1000.0).round() / 1000.0));
        };
        let idle = servers.idle_seconds / all;
        put("others", others);
        put("idle_servers", idle);
        put("steal", steal);
        put("kernel_threads", kernel / all);
        put("interrupts", (end.interrupts - self.machine.interrupts) / all);
        Ok((map, verdict(others, idle, servers.idle_nodes, steal)))
    }
}

fn verdict(others: f64, idle: f64, idle_nodes: usize, steal: f64) -> Option<String> {
    if others > OTHER_CPU_MAX {
        return Some(format!("others used {:.0} % of the machine", others * 100.0));
    }
    if idle > idle_share_max(idle_nodes) {
        return Some(format!("a server that should idle used {:.0} %", idle * 100.0));
    }
    (steal > STEAL_MAX).then(|| format!("the hypervisor took {:.0} %", steal * 100.0))
}

fn megabytes(bytes: u64) -> f64 {
    (bytes as f64 / 1e6).round()
}

#[cfg(test)]
mod tests {
    use super::verdict;

    #[test]
    fn background_load_and_cpu_steal_invalidate_a_run() {
        assert_eq!(verdict(0.04, 0.02, 1, 0.01), None);
        assert!(verdict(0.2, 0.0, 0, 0.0).unwrap().contains("20 %"));
        assert!(verdict(0.0, 0.1, 1, 0.0).unwrap().contains("idle"));
        assert_eq!(verdict(0.0, 0.1, 3, 0.0), None);
        assert!(verdict(0.0, 0.0, 0, 0.1).unwrap().contains("hypervisor"));
    }
}
