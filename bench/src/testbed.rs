//! Owns a session's servers and topics, and runs clients against them.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;
use std::time::Instant;

use anyhow::Context;

use crate::child_process::run_client;
use crate::clock::now;
use crate::cluster::Cluster;
use crate::external_programs::Tools;
use crate::machine_noise::ServerUsage;
use crate::metric::{Metrics, derive};
use crate::prefault::{MemoryReserve, Probe};
use crate::procfs::Cpu;
use crate::raw_driver::Placement;
use crate::setup::{Plan, Setup};
use crate::system_under_test::{Program, Subject};

/// The servers that cases share: one node or cluster per program, started on demand.
#[derive(Debug)]
pub(crate) struct Testbed {
    plan: Plan,
    tools: Tools,
    setup: Option<&'static Setup>,
    servers: BTreeMap<Program, Cluster>,
    /// The topics of the current run, which are deleted after it.
    topics: Vec<String>,
    topics_created: u64,
    reserve: MemoryReserve,
    round: u32,
    /// The servers' CPU time at the start of the current run.
    cpu_at_start: BTreeMap<Program, Cpu>,
    run_began: Instant,
    /// The programs that should have been idle during the last run, and were not.
    busy: BTreeSet<Program>,
}

impl Testbed {
    pub(crate) fn new(plan: Plan, tools: Tools) -> Self {
        Self {
            plan,
            tools,
            setup: None,
            servers: BTreeMap::new(),
            topics: Vec::new(),
            topics_created: 0,
            reserve: MemoryReserve::default(),
            round: 1,
            cpu_at_start: BTreeMap::new(),
            run_began: now(),
            busy: BTreeSet::new(),
        }
    }

    pub(crate) fn plan(&self) -> Plan {
        self.plan
    }

    pub(crate) fn tools(&self) -> &Tools {
        &self.tools
    }

    /// The round of the current run, starting at 1.
    pub(crate) fn round(&self) -> u32 {
        self.round
    }

    /// Selects the servers of the next case, and kills those that none of its `subjects` uses.
    pub(crate) fn select(&mut self, setup: Option<&'static Setup>, subjects: &[Subject]) {
        self.servers.retain(|program, _| subjects.iter().any(|it| it.program() == *program));
        if self.setup.map(|setup| setup.name) != setup.map(|setup| setup.name) {
            self.servers.clear();
            self.setup = setup;
        }
    }

    /// The servers of `subject`, which are started and warmed up on first use.
    pub(crate) fn cluster(&mut self, subject: Subject) -> anyhow::Result<&mut Cluster> {
        match self.servers.entry(subject.program()) {
            Entry::Occupied(entry) => Ok(entry.into_mut()),
            Entry::Vacant(entry) => {
                let setup = self.setup.context("the case has no shared servers")?;
                eprintln!("   starting {}: {}", subject.program().name(), setup.name);
                Ok(entry.insert((setup.start)(subject.program(), &self.tools, self.plan)?))
            }
        }
    }

    /// Kills the servers of `subject`, so that its next run gets new ones.
    pub(crate) fn stop(&mut self, subject: Subject) {
        self.servers.remove(&subject.program());
        self.topics.clear();
    }

    /// Creates a topic for the current run, with the durability of `subject` and a replica on
    /// every node.
    pub(crate) fn fresh_topic(
        &mut self,
        subject: Subject,
        partitions: usize,
        options: &[(&str, &str)],
    ) -> anyhow::Result<String> {
        let placement = self.cluster(subject)?.on_all_nodes(partitions);
        self.placed_topic(subject, &placement, options)
    }

    /// Creates a topic for the current run, with the durability of `subject`.
    pub(crate) fn placed_topic(
        &mut self,
        subject: Subject,
        placement: &Placement,
        options: &[(&str, &str)],
    ) -> anyhow::Result<String> {
        self.topics_created += 1;
        let topic = format!("bench-{}", self.topics_created);
        let options = [subject.topic_options(), options].concat();
        self.cluster(subject)?.create_topic(&topic, placement, &options)?;
        self.topics.push(topic.clone());
        Ok(topic)
    }

    /// Deletes the topics of the current run.
    pub(crate) fn delete_topics(&mut self, subject: Subject) -> anyhow::Result<()> {
        for topic in std::mem::take(&mut self.topics) {
            self.cluster(subject)?.delete_topic(&topic)?;
        }
        Ok(())
    }

    /// Deletes the topics of the current run, and waits for its servers to become idle. After a
    /// run, a JVM is still compiling.
    pub(crate) fn clean_up(&mut self, subject: Subject) -> anyhow::Result<()> {
        let topics = std::mem::take(&mut self.topics);
        let Some(cluster) = self.servers.get(&subject.program()) else { return Ok(()) };
        for topic in &topics {
            cluster.client()?.delete_topic(topic)?;
        }
        // Keld removes the files up to a second later, so settling first adds little time.
        cluster.settle()?;
        topics.iter().try_for_each(|topic| cluster.await_deletion(topic))
    }

    /// The command of the librdkafka client, for the servers of `subject`.
    pub(crate) fn librdkafka(
        &mut self,
        subject: Subject,
        mode: &str,
        topic: &str,
    ) -> anyhow::Result<Command> {
        let address = self.cluster(subject)?.address();
        Ok(self.tools.client(mode, address, topic))
    }

    /// The command of the raw driver, for the server of `subject`.
    pub(crate) fn raw(
        &mut self,
        subject: Subject,
        kind: &str,
        topic: &str,
    ) -> anyhow::Result<Command> {
        let address = self.cluster(subject)?.address();
        self.tools.raw(kind, address, topic)
    }

    /// Runs a load client. Returns its metrics, with the rates and the brokers' CPU costs.
    pub(crate) fn measure(&mut self, subject: Subject, client: Command) -> anyhow::Result<Metrics> {
        let cluster = self.cluster(subject)?;
        let before = cluster.cpu()?;
        let mut metrics = run_client(client).map_err(|error| cluster.with_output(&error))?;
        derive(&mut metrics, (cluster.cpu()? - before).total());
        Ok(metrics)
    }

    /// Waits for the servers that were busy during the last run of another program to become idle.
    pub(crate) fn settle_busy(&self) -> anyhow::Result<()> {
        let mut busy = self.busy.iter().filter_map(|program| self.servers.get(program));
        busy.try_for_each(Cluster::settle)
    }

    /// Pre-faults the memory that the next run will fill.
    pub(crate) fn prefault(&mut self) -> anyhow::Result<Probe> {
        self.reserve.take(&self.tools.scratch)
    }

    pub(crate) fn begin_run(&mut self, round: u32) -> anyhow::Result<()> {
        self.round = round;
        self.run_began = now();
        self.cpu_at_start.clear();
        for (program, cluster) in &self.servers {
            self.cpu_at_start.insert(*program, cluster.cpu_with_volume()?);
        }
        Ok(())
    }

    /// The servers' CPU time since [`Self::begin_run`].
    pub(crate) fn end_run(&mut self, subject: Subject) -> anyhow::Result<ServerUsage> {
        let mut usage = ServerUsage::default();
        self.busy.clear();
        for (program, cluster) in &self.servers {
            let before = self.cpu_at_start.get(program).copied().unwrap_or_default();
            let seconds = (cluster.cpu_with_volume()? - before).total();
            usage.all_seconds += seconds;
            if *program != subject.program() {
                usage.idle_seconds += seconds;
                usage.idle_nodes = usage.idle_nodes.max(cluster.nodes().len());
                if !cluster.is_idle(seconds, self.run_began.elapsed()) {
                    self.busy.insert(*program);
                }
            }
        }
        Ok(usage)
    }
}
