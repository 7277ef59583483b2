//! Owns a benchmark session's servers and topics, and runs clients against them.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use serde_json::Value;

use crate::cluster::Cluster;
use crate::external_programs::Tools;
use crate::metric::Metrics;
use crate::prefault::{MemoryReserve, Probe};
use crate::procfs::{Cpu, Footprint};
use crate::raw_driver::{NewTopic, Replicas};
use crate::scenario::Plan;
use crate::server_process::{Server, now, pause};
use crate::system_under_test::{Program, Subject};
use crate::topic_admin::Admin;
use crate::warm_up;

/// Timeout for a deleted topic's files to disappear.
const DELETION: Duration = Duration::from_secs(90);

/// Timeout for a new topic's partitions to be served.
const LEADER_TIMEOUT: Duration = Duration::from_secs(60);

/// The longest wait for a server to become idle before a measurement.
const SETTLING: Duration = Duration::from_secs(9);
const SETTLING_STEP: Duration = Duration::from_millis(250);

/// The fraction of a core below which a server counts as idle.
const IDLE_CPU_MAX: f64 = 0.12;

/// The servers that benchmark cases share: one node or cluster per server program, started on
/// demand.
#[derive(Debug)]
pub(crate) struct Testbed {
    plan: Plan,
    tools: Tools,
    /// The number of nodes in the cluster of each server program.
    nodes: usize,
    servers: BTreeMap<Program, Cluster>,
    /// Topics created by the current run, deleted after it.
    topics: Vec<(Program, String)>,
    topics_made: u64,
    /// The names of the topics that all rounds of the current benchmark case reuse, by system under
    /// test and partition count.
    kept: BTreeMap<(Subject, u32), String>,
    /// The pre-faulted memory, which stays reserved between benchmark runs.
    reserve: MemoryReserve,
    /// The CPU time that each running server program had used when the current benchmark run
    /// started.
    at_start: BTreeMap<Program, Cpu>,
}

impl Testbed {
    pub(crate) fn new(plan: Plan, tools: Tools) -> Self {
        Self {
            plan,
            tools,
            nodes: 1,
            servers: BTreeMap::new(),
            topics: Vec::new(),
            topics_made: 0,
            kept: BTreeMap::new(),
            reserve: MemoryReserve::default(),
            at_start: BTreeMap::new(),
        }
    }

    pub(crate) fn plan(&self) -> Plan {
        self.plan
    }

    pub(crate) fn tools(&self) -> &Tools {
        &self.tools
    }

    /// Sets the number of nodes in each server program's cluster. If the number changes, the
    /// running servers are stopped.
    pub(crate) fn set_node_count(&mut self, nodes: usize) {
        if self.nodes != nodes {
            self.clear();
            self.nodes = nodes;
        }
    }

    /// The cluster that runs the system under test. It is started and warmed up on first use.
    pub(crate) fn cluster(&mut self, subject: Subject) -> anyhow::Result<&mut Cluster> {
        let program = subject.program();
        if !self.servers.contains_key(&program) {
            let cluster = Cluster::start(program, &self.tools, self.nodes, &[])?;
            warm_up::up(&cluster, &self.tools, self.plan)?;
            self.servers.insert(program, cluster);
        }
        self.servers.get_mut(&program).context("just started")
    }

    /// The first node of the cluster that runs the system under test.
    pub(crate) fn server(&mut self, subject: Subject) -> anyhow::Result<&mut Server> {
        Ok(self.cluster(subject)?.first_mut())
    }

    pub(crate) fn address(&mut self, subject: Subject) -> anyhow::Result<SocketAddr> {
        Ok(self.cluster(subject)?.address())
    }

    /// Stops the servers that benchmark cases share, so that a case that starts its own servers has
    /// the machine to itself.
    pub(crate) fn clear(&mut self) {
        self.servers.clear();
        self.topics.clear();
        self.kept.clear();
    }

    /// Kills the server that runs the system under test, so that the next run gets a new one.
    pub(crate) fn forget(&mut self, subject: Subject) {
        let program = subject.program();
        self.servers.remove(&program);
        self.topics.retain(|(other, _)| *other != program);
        self.kept.retain(|(other, _), _| other.program() != program);
    }

    /// Creates a topic with the durability of `subject` and waits until its partitions are served.
    /// It is deleted after the run.
    pub(crate) fn fresh_topic(
        &mut self,
        subject: Subject,
        partitions: u32,
        options: &[(&str, &str)],
    ) -> anyhow::Result<String> {
        let name = self.new_topic(subject, partitions, options)?;
        if subject != Subject::NullBroker {
            self.cluster(subject)?.wait_until_served(&name, partitions, LEADER_TIMEOUT)?;
        }
        Ok(name)
    }

    /// Creates a topic and waits only until metadata shows leaders for all partitions.
    pub(crate) fn new_topic(
        &mut self,
        subject: Subject,
        partitions: u32,
        options: &[(&str, &str)],
    ) -> anyhow::Result<String> {
        self.topics_made += 1;
        let name = format!("bench-{}", self.topics_made);
        let cluster = self.cluster(subject)?;
        let all = [subject.topic_options(), cluster.topic_options(), options].concat();
        let replicas = cluster.replicas();
        Admin::connect(cluster.address())?.create_topic(&name, partitions, replicas, &all)?;
        self.topics.push((subject.program(), name.clone()));
        Ok(name)
    }

    /// Creates a topic with the durability of `subject` and an explicit replica assignment. It is
    /// deleted after the run.
    pub(crate) fn topic_with_assignment(
        &mut self,
        subject: Subject,
        places: Vec<Vec<i32>>,
    ) -> anyhow::Result<String> {
        self.topics_made += 1;
        let name = format!("bench-{}", self.topics_made);
        let partitions = u32::try_from(places.len())?;
        let cluster = self.cluster(subject)?;
        let own = |(key, value): &(&str, &str)| ((*key).to_owned(), (*value).to_owned());
        let options = [subject.topic_options(), cluster.topic_options()].concat();
        let topic = NewTopic {
            name: name.clone(),
            partitions: i32::try_from(partitions)?,
            replicas: Replicas::On(places),
            configs: options.iter().map(own).collect(),
        };
        cluster.client()?.create_topics(&[topic])?.none()?;
        cluster.wait_until_served(&name, partitions, LEADER_TIMEOUT)?;
        self.topics.push((subject.program(), name.clone()));
        Ok(name)
    }

    /// Returns the name of a topic that is reused by all repetitions of the current benchmark case,
    /// and whether this call created it.
    pub(crate) fn shared_topic(
        &mut self,
        subject: Subject,
        partitions: u32,
    ) -> anyhow::Result<(String, bool)> {
        if let Some(name) = self.kept.get(&(subject, partitions)) {
            return Ok((name.clone(), false));
        }
        let name = self.fresh_topic(subject, partitions, &[])?;
        self.topics.retain(|(_, other)| *other != name);
        self.kept.insert((subject, partitions), name.clone());
        Ok((name, true))
    }

    /// Registers a topic name for deletion after the benchmark run. Use it for a topic that the
    /// load client may create itself.
    pub(crate) fn expect_topic(&mut self, subject: Subject, name: String) {
        self.topics.push((subject.program(), name));
    }

    /// Ends a benchmark case by deleting the topics that were kept for reuse across its
    /// repetitions.
    pub(crate) fn end_case(&mut self) -> anyhow::Result<()> {
        for ((subject, _), name) in std::mem::take(&mut self.kept) {
            self.topics.push((subject.program(), name));
        }
        self.clean()
    }

    /// Runs the load client process `client` against `subject`. Returns the metrics from the
    /// client's last JSON line, plus the server's resource usage and the rates and CPU costs that
    /// [`derive`] computes.
    pub(crate) fn measure(&mut self, subject: Subject, client: Command) -> anyhow::Result<Metrics> {
        let cluster = self.cluster(subject)?;
        let (before, children) = (cluster.cpu()?, Cpu::children()?);
        let mut figures = run_client(client)
            .with_context(|| format!("the server's last output: {}", cluster.output_tail()))?;
        let used = cluster.cpu()? - before;
        // The client is the only child that ended meanwhile.
        let client = Cpu::children()? - children;
        figures.insert("client_user_s".to_owned(), client.user);
        figures.insert("client_sys_s".to_owned(), client.system);
        describe(cluster.footprint()?, used, &mut figures);
        derive(&mut figures);
        Ok(figures)
    }

    /// Waits until the server is idle, so that background work from topic creation is done. The
    /// wait is bounded, because a JVM may still be compiling.
    pub(crate) fn settle(&mut self, subject: Subject) -> anyhow::Result<()> {
        let most = self.settling();
        let cluster = self.cluster(subject)?;
        rest(most, &|| cluster.cpu())
    }

    /// Waits, for a limited time, until all servers other than the one for `subject` are idle.
    /// Restarted nodes use CPU for a while, for JIT compilation and to catch up on replication.
    pub(crate) fn settle_others(&self, subject: Subject) -> anyhow::Result<()> {
        let others = || self.servers.iter().filter(|(one, _)| **one != subject.program());
        rest(self.settling(), &|| {
            others().try_fold(Cpu::default(), |all, (_, cluster)| Ok(all + cluster.cpu()?))
        })
    }

    fn settling(&self) -> Duration {
        if self.plan.quick { SETTLING / 3 } else { SETTLING }
    }

    /// Pre-faults as much memory as the next run will fill.
    pub(crate) fn take_memory(&mut self, bytes: u64) -> anyhow::Result<Probe> {
        let scratch = self.tools.scratch.clone();
        self.reserve.take(bytes, &scratch)
    }

    /// Records the servers' CPU time at the start of a run.
    pub(crate) fn begin_run(&mut self) -> anyhow::Result<()> {
        self.at_start.clear();
        for (program, server) in &self.servers {
            self.at_start.insert(*program, server.cpu()?);
        }
        Ok(())
    }

    /// Returns the CPU time that servers have used since the benchmark run began. The first value
    /// covers all running servers. The second covers only those that are not being measured, that
    /// is, all but `subject`.
    pub(crate) fn end_run(&mut self, subject: Subject) -> anyhow::Result<(Cpu, Cpu)> {
        let (mut all, mut idle) = (Cpu::default(), Cpu::default());
        for (program, server) in &self.servers {
            let before = self.at_start.get(program).copied().unwrap_or_default();
            let used = server.cpu()? - before;
            all = all + used;
            if *program != subject.program() {
                idle = idle + used;
            }
        }
        Ok((all, idle))
    }

    /// Deletes the topics of the run and waits until their files are gone, so that the next run
    /// finds the memory free.
    pub(crate) fn clean(&mut self) -> anyhow::Result<()> {
        for (program, name) in std::mem::take(&mut self.topics) {
            let Some(cluster) = self.servers.get(&program) else { continue };
            Admin::connect(cluster.address())?.delete_topic(&name)?;
            let began = now();
            for server in cluster.nodes() {
                while holds(server, &name)? {
                    ensure!(
                        began.elapsed() < DELETION,
                        "files of {name} were not deleted within {DELETION:?}"
                    );
                    pause(Duration::from_millis(20));
                }
            }
        }
        Ok(())
    }
}

/// Whether any partition directory of the topic remains, including those renamed for deletion.
fn holds(server: &Server, topic: &str) -> anyhow::Result<bool> {
    if server.program() == Program::NullBroker {
        return Ok(false);
    }
    let prefix = format!("{topic}-");
    let entries = fs::read_dir(server.data_directory())?;
    Ok(entries.flatten().any(|entry| entry.file_name().to_string_lossy().starts_with(&prefix)))
}

/// Waits until a server is idle, but no longer than `most`. `cpu` returns the server's CPU time so
/// far.
fn rest(most: Duration, cpu: &dyn Fn() -> anyhow::Result<Cpu>) -> anyhow::Result<()> {
    let began = now();
    while began.elapsed() < most {
        let before = cpu()?;
        pause(SETTLING_STEP);
        if (cpu()? - before).total() < IDLE_CPU_MAX * SETTLING_STEP.as_secs_f64() {
            break;
        }
    }
    Ok(())
}

/// Runs a client and returns the numbers of the last JSON object on its standard output.
pub(crate) fn run_client(mut command: Command) -> anyhow::Result<Metrics> {
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let output = command.output().with_context(|| format!("cannot start {command:?}"))?;
    let text = String::from_utf8_lossy(&output.stdout);
    if !output.status.success() {
        let errors = String::from_utf8_lossy(&output.stderr);
        bail!("{command:?} ended with {}: {text}{errors}", output.status);
    }
    last_object(&text).with_context(|| format!("{command:?} printed no results: {text}"))
}

pub(crate) fn last_object(text: &str) -> Option<Metrics> {
    let line = text.lines().rev().find(|line| line.starts_with('{'))?;
    let value: Value = serde_json::from_str(line).ok()?;
    let object = value.as_object()?;
    Some(object.iter().filter_map(|(key, value)| Some((key.clone(), value.as_f64()?))).collect())
}

/// Adds the server's resource usage: `user_s`, `sys_s`, `rss_mb`, `threads`, `descriptors` and
/// more.
pub(crate) fn describe(footprint: Footprint, used: Cpu, figures: &mut Metrics) {
    let mut put = |key: &str, value: f64| figures.insert(key.to_owned(), value);
    put("user_s", used.user);
    put("sys_s", used.system);
    put("cpu_s", used.total());
    put("rss_mb", footprint.memory.resident as f64 / 1e6);
    put("peak_rss_mb", footprint.memory.peak as f64 / 1e6);
    put("threads", footprint.threads as f64);
    put("descriptors", footprint.descriptors as f64);
}

fn client_cpu(figures: &Metrics) -> Cpu {
    let get = |key: &str| figures.get(key).copied().unwrap_or(0.0);
    Cpu { user: get("client_user_s"), system: get("client_sys_s") }
}

/// Adds derived metrics: rates from the client's `bytes`, `records`, `requests` and `seconds`, and
/// CPU cost per GB, record and request. Existing values are kept.
pub(crate) fn derive(figures: &mut Metrics) {
    let get = |figures: &Metrics, key: &str| figures.get(key).copied().filter(|value| *value > 0.0);
    let cpu = get(figures, "user_s").unwrap_or(0.0) + get(figures, "sys_s").unwrap_or(0.0);
    let client = client_cpu(figures).total();
    let seconds = get(figures, "seconds");
    let put = |figures: &mut Metrics, key: &str, value: f64| {
        figures.entry(key.to_owned()).or_insert(value);
    };
    if let Some(bytes) = get(figures, "bytes") {
        let gigabytes = bytes / 1e9;
        let user = figures.get("user_s").copied().unwrap_or(0.0);
        let system = figures.get("sys_s").copied().unwrap_or(0.0);
        put(figures, "cpu_s_gb", cpu / gigabytes);
        put(figures, "user_s_gb", user / gigabytes);
        put(figures, "sys_s_gb", system / gigabytes);
        put(figures, "client_s_gb", client / gigabytes);
        if let Some(seconds) = seconds {
            put(figures, "mb_s", bytes / 1e6 / seconds);
        }
    }
    if let Some(records) = get(figures, "records") {
        put(figures, "client_us_record", client * 1e6 / records);
    }
    for (count, rate, cost) in [
        ("records", "records_s", "cpu_us_record"),
        ("requests", "requests_s", "cpu_us_request"),
        ("operations", "operations_s", "cpu_us_operation"),
    ] {
        let Some(number) = get(figures, count) else { continue };
        put(figures, cost, cpu * 1e6 / number);
        if let Some(seconds) = seconds {
            put(figures, rate, number / seconds);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Metrics, derive, last_object};

    #[test]
    fn rates_and_cpu_costs_are_derived_from_counters() {
        let mut figures = Metrics::new();
        for (key, value) in [
            ("bytes", 2e9),
            ("records", 1e6),
            ("seconds", 4.0),
            ("user_s", 1.0),
            ("sys_s", 3.0),
            ("client_user_s", 1.0),
            ("client_sys_s", 0.5),
        ] {
            figures.insert(key.to_owned(), value);
        }
        derive(&mut figures);
        assert_eq!(figures["mb_s"], 500.0);
        assert_eq!(figures["cpu_s_gb"], 2.0);
        assert_eq!(figures["user_s_gb"], 0.5);
        assert_eq!(figures["client_s_gb"], 0.75);
        assert_eq!(figures["client_us_record"], 1.5);
        assert_eq!(figures["records_s"], 250_000.0);
        assert_eq!(figures["cpu_us_record"], 4.0);
        assert!(!figures.contains_key("requests_s"));
    }

    #[test]
    fn metrics_come_from_the_last_json_object_in_the_output() {
        let figures = last_object("{\"a\":1}\nword\n{\"a\":2,\"b\":\"text\"}\n").unwrap();
        assert_eq!(figures, Metrics::from([("a".to_owned(), 2.0)]));
        assert!(last_object("nothing").is_none());
    }
}
