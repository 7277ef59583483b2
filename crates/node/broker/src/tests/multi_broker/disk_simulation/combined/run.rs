//! One seed: starts the cluster, alternates writes and faults, and checks the result.

use super::faults::{Fault, Faults};
use super::history::History;
use super::oracle::{self, Cleanup, RETENTION_MS, Records};
use super::workload::Workload;
use crate::node::Node;
use crate::tests::multi_broker::{CONTROLLER, Cluster, host, properties};
use crate::tests::simulation::disk_and_clock::Machine;
use crate::tests::support::formatted;
use futures_util::FutureExt as _;
use keld_env::sim::{Crash, Process, SimDisk, Simulation, SplitMix};
use keld_env::{Clock as _, Disk as _};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

pub(super) const BROKERS: [i32; 3] = [1, 2, 3];
pub(super) const PARTITION_DIR: &str = "/data/t-0";
/// The time in which faults begin.
const FAULT_PHASE: Duration = Duration::from_secs(9);
/// The time in which the partition must recover once all faults have ended.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(45);

/// Intervals are short, so that more happens per simulated second.
const BROKER_OPTIONS: [(&str, &str); 11] = [
    ("keld.disk.stall.timeout.ms", "2000"),
    ("keld.scrub.interval.ms", "1000"),
    ("replica.lag.time.max.ms", "4000"),
    ("replica.fetch.backoff.ms", "300"),
    ("replica.high.watermark.checkpoint.interval.ms", "1000"),
    ("log.roll.ms", "700"),
    ("log.initial.task.delay.ms", "0"),
    ("log.retention.check.interval.ms", "1000"),
    ("log.cleaner.backoff.ms", "1000"),
    ("log.cleaner.delete.retention.ms", "1500"),
    ("log.cleaner.min.cleanable.ratio", "0.01"),
];

/// A broker's machine, across restarts.
#[derive(Default)]
pub(super) struct Host {
    pub(super) machine: Arc<Machine>,
    /// The disk while the broker is down, and when it starts again.
    pub(super) down: Option<(SimDisk, Duration)>,
    /// When its hung, slow or full disk works again.
    pub(super) heals_at: Option<Duration>,
    /// Whether a fault may end the running process.
    pub(super) may_fail: bool,
    /// Whether a sync may have failed since the last power loss.
    pub(super) has_stale_cache: bool,
}

pub(super) struct Run {
    pub(super) cluster: Cluster,
    pub(super) random: SplitMix,
    pub(super) history: History,
    pub(super) hosts: BTreeMap<i32, Host>,
    pub(super) workload: Workload,
    pub(super) faults: Faults,
    cleanup: Cleanup,
    journal_bytes: &'static str,
}

fn start_node(
    simulation: &mut Simulation,
    (id, disk): (i32, SimDisk),
    options: &[(&str, &str)],
    machine: &Arc<Machine>,
    history: &History,
) -> (Process, Arc<Node>) {
    let mut properties = properties(id);
    for (name, value) in options {
        properties.set(*name, *value);
    }
    let process = simulation.process_on(&host(id), disk);
    let starting = Node::start(properties, history.label(machine.env(&process), id));
    let node = simulation.run(&process, starting).unwrap().unwrap();
    (process, node)
}

impl Run {
    pub(super) fn new(mut random: SplitMix, history: History) -> Self {
        let mut simulation = Simulation::new(random.next_u64());
        history.set_clock(simulation.clock());
        let disk = (CONTROLLER, formatted(CONTROLLER));
        let controller = start_node(&mut simulation, disk, &[], &Arc::default(), &history);
        let client = simulation.process("client");
        let brokers = BTreeMap::new();
        let cluster = Cluster { simulation, controller, brokers, client, options: |_| Vec::new() };

        let cleanup = match random.below(5) {
            0 => Cleanup::Retention,
            1 | 2 => Cleanup::Never,
            _ => Cleanup::Compaction,
        };
        let journal_bytes = if random.below(3) == 0 { "0" } else { "262144" };
        let faults = Faults::new(&mut random);
        history.note(&format!("{cleanup:?}, a journal of {journal_bytes} bytes, {faults:?}"));

        let hosts = BROKERS.into_iter().map(|id| (id, Host::default())).collect();
        let workload = Workload::new(history.clone());
        Self { cluster, random, history, hosts, workload, faults, cleanup, journal_bytes }
    }

    pub(super) fn simulate(mut self) -> Result<(), String> {
        self.create_topic();
        let end = self.cluster.now() + FAULT_PHASE;
        while self.cluster.now() < end || self.hosts.values().any(|host| host.down.is_some()) {
            self.step();
            if self.cluster.now() < end && self.random.below(3) == 0 {
                Fault::inject_any(&mut self);
            }
        }
        BROKERS.into_iter().for_each(|id| self.heal(id));

        let result = self.await_recovery();
        if result.is_err() {
            self.describe_replicas();
        }
        // The tasks and their nodes refer to each other.
        BROKERS.into_iter().for_each(|id| drop(self.cluster.kill(id)));
        drop(self.cluster.controller.0.clone().kill());
        drop(self.cluster.client.clone().kill());
        result
    }

    fn create_topic(&mut self) {
        BROKERS.into_iter().for_each(|id| self.start(id, formatted(id)));
        self.cluster.wait("all are active", |cluster| cluster.active() == BROKERS);
        let retention_ms = RETENTION_MS.to_string();
        let policy = match self.cleanup {
            Cleanup::Never => ("retention.ms", "-1"),
            Cleanup::Retention => ("retention.ms", retention_ms.as_str()),
            Cleanup::Compaction => ("cleanup.policy", "compact"),
        };
        self.cluster.create_with(&[
            ("min.insync.replicas", "2"),
            ("keld.durability", "fsync"),
            policy,
        ]);
    }

    /// Sends a write and lets some time pass, at times so little that the next fault interrupts it.
    pub(super) fn step(&mut self) {
        self.supervise();
        self.workload.send_random(&self.cluster, &mut self.random);
        let micros = match self.random.below(6) {
            0 => self.random.below(3_000),
            _ => 100_000 + self.random.below(400_000),
        };
        self.cluster.simulation.run_for(Duration::from_micros(micros)).unwrap();
    }

    /// Ends the faults that are over, and restarts failed brokers as a service manager would.
    fn supervise(&mut self) {
        for id in BROKERS {
            let now = self.cluster.now();
            if self.hosts[&id].heals_at.is_some_and(|at| at <= now) {
                self.heal(id);
            }
            if let Some((disk, _)) = self.host(id).down.take_if(|(_, until)| *until <= now) {
                self.start(id, disk);
            }

            let node = self.cluster.brokers.get(&id).map(|(_, node)| Arc::clone(node));
            let Some(reason) = node.and_then(|node| node.failed().now_or_never()) else { continue };
            assert!(self.hosts[&id].may_fail, "broker {id} has failed: {reason}");
            self.history.note(&format!("broker {id} has failed: {reason}"));
            let disk = self.cluster.kill(id);
            self.start(id, disk);
            if self.random.below(2) == 0 {
                // This loses whatever the restart has left only in the page cache.
                self.cluster.run_for(self.random.below(400));
                let disk = self.cut_power(id);
                self.start(id, disk);
            }
        }
    }

    pub(super) fn host(&mut self, id: i32) -> &mut Host {
        self.hosts.get_mut(&id).unwrap()
    }

    pub(super) fn running(&self) -> Vec<i32> {
        self.cluster.brokers.keys().copied().collect()
    }

    /// Starts a broker. A full disk has space again then.
    pub(super) fn start(&mut self, id: i32, disk: SimDisk) {
        self.history.note(&format!("broker {id} starts"));
        let options =
            [&BROKER_OPTIONS[..], &[("keld.journal.bytes", self.journal_bytes)][..]].concat();
        let machine = Arc::clone(&self.hosts[&id].machine);
        let simulation = &mut self.cluster.simulation;
        let started = start_node(simulation, (id, disk), &options, &machine, &self.history);
        self.cluster.brokers.insert(id, started);
        self.host(id).may_fail = false;
    }

    /// Ends a broker with a power loss, and returns its disk.
    pub(super) fn cut_power(&mut self, id: i32) -> SimDisk {
        self.history.note(&format!("broker {id} loses power"));
        // A random crash could write the pages of a failed sync over later ones.
        let crash = match std::mem::take(&mut self.host(id).has_stale_cache) {
            true => Crash::PowerLossAll,
            false => Crash::PowerLoss { seed: self.random.next_u64() },
        };
        self.cluster.kill(id).crashed(crash)
    }

    pub(super) fn restart_controller(&mut self) {
        self.history.note("the controller restarts");
        let disk = (CONTROLLER, self.cluster.controller.0.clone().kill());
        let simulation = &mut self.cluster.simulation;
        self.cluster.controller = start_node(simulation, disk, &[], &Arc::default(), &self.history);
    }

    /// Ends a hung, slow or full disk, and a sync failure that has not happened yet.
    pub(super) fn heal(&mut self, id: i32) {
        self.history.note(&format!("the disk of broker {id} works"));
        self.host(id).heals_at = None;
        self.hosts[&id].machine.slow_sync(Duration::ZERO);
        if let Some((process, _)) = self.cluster.brokers.get(&id) {
            process.disk().heal();
            process.disk().set_capacity(1 << 40);
        }
    }

    /// Writes one key until every check passes. The writes also make the cleaners run.
    fn await_recovery(&mut self) -> Result<(), String> {
        let deadline = self.cluster.now() + RECOVERY_TIMEOUT;
        loop {
            self.supervise();
            let write = self.workload.send(&self.cluster, "last".to_owned(), Some(0));
            self.cluster.run_for(800);
            let result = self.check(write);
            if result.is_ok() || self.cluster.now() > deadline {
                return result;
            }
        }
    }

    fn check(&self, last_write: usize) -> Result<(), String> {
        let known = self.cluster.partition(&self.cluster.controller.1, 0);
        let isr = known.map(|known| known.isr).unwrap_or_default();
        if !self.workload.is_acknowledged(last_write) {
            return Err(format!("the partition is not writable; its ISR is {isr:?}"));
        }
        if isr.len() < BROKERS.len() {
            return Err(format!("the ISR stays at {isr:?}"));
        }

        let writes = self.workload.writes();
        let now_ms = self.cluster.simulation.clock().wall_ms();
        let first = self.records(BROKERS[0]).map_err(|reason| format!("broker 1: {reason}"))?;
        let check_replica = |id: i32| -> Result<(), String> {
            if let Some((_, trouble)) = self.cluster.node(id).troubled_partitions().pop() {
                return Err(trouble);
            }
            let records = self.records(id)?;
            records.check_writes(&writes, self.cleanup, now_ms)?;
            records.check_equal(&first, self.cleanup)
        };
        BROKERS
            .into_iter()
            .try_for_each(|id| check_replica(id).map_err(|reason| format!("broker {id}: {reason}")))
    }

    fn records(&self, id: i32) -> Result<Records, String> {
        let read = self.cluster.replica(id).and_then(|replica| replica.with_log(oracle::read));
        read.unwrap_or_else(|| Err("the log is offline".to_owned()))
    }

    fn describe_replicas(&self) {
        let note = |line: String| self.history.note(&line);
        note(format!("{:?}", self.cluster.partition(&self.cluster.controller.1, 0)));
        for id in BROKERS {
            let replica = self.cluster.replica(id);
            let state = replica.as_ref().and_then(|replica| {
                replica.with_log(|log| {
                    let offsets = (log.high_watermark(), log.durable_offset());
                    let epochs = log.epoch_entries();
                    format!("{:?}, committed and durable {offsets:?}, {epochs:?}", log.extent())
                })
            });
            let trouble = self.cluster.node(id).troubled_partitions();
            note(format!("broker {id}: {:?} {state:?} {trouble:?}", replica.map(|it| it.role())));

            let disk = self.cluster.disk(id);
            let dir = Path::new(PARTITION_DIR);
            let names = disk.list(dir).unwrap_or_default().into_iter().map(|entry| entry.name);
            let names = names.filter(|name| name.ends_with(".log") || name.starts_with(".keld"));
            let size = |name: String| {
                let length = disk.content(&dir.join(&name)).map_or(0, |content| content.len());
                format!("{} ({length})", name.trim_start_matches('0'))
            };
            note(format!("broker {id}: {}", names.map(size).collect::<Vec<_>>().join(", ")));
            note(format!("broker {id}: {:?}", self.records(id).map(|records| records.summary())));
        }
    }
}
