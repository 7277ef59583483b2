//! A model of a cluster under load, which executes the control loop's decisions as the controller
//! and the brokers would.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use keld_config::{BalancerConfig, BalancerMode, IncomingReplica};
use keld_types::{BrokerEpoch, BrokerId, PartitionIndex, TopicName, TopicPartition};

use crate::planned_change::PlannedChange;
use crate::{
    Balancer, BalancerStatus, BrokerDisks, BrokerView, ClusterView, Decision, Event,
    LatencyHistogram, Observation, PartitionView,
};

pub(super) const MIB: u64 = 1 << 20;
pub(super) const GIB: u64 = 1 << 30;

/// The simulated time between two steps of the balancer's control loop while partition moves are in
/// flight or about to start.
const BUSY_STEP: Duration = Duration::from_secs(5);

pub(super) fn ids(ids: &[i32]) -> Vec<BrokerId> {
    ids.iter().copied().map(BrokerId::new).collect()
}

pub(super) fn name(index: i32) -> TopicPartition {
    TopicPartition::new(TopicName::new("t"), PartitionIndex::new(index))
}

/// The size and traffic of a partition in the simulated cluster.
#[derive(Clone, Debug, Default)]
pub(super) struct Log {
    pub(super) bytes: u64,
    /// The simulated partition's mean write rate, in bytes per second.
    pub(super) rate: u64,
    /// The log size in bytes at which simulated retention deletes a 1 GiB segment.
    pub(super) bytes_max: Option<u64>,
    /// The number of bytes that the simulated partition's new replicas still have to copy.
    behind: u64,
}

pub(super) struct SimulatedCluster {
    pub(super) config: BalancerConfig,
    pub(super) view: ClusterView,
    pub(super) logs: BTreeMap<TopicPartition, Log>,
    pub(super) balancer: Balancer,
    /// Every partition move that the balancer has started.
    pub(super) started: Vec<PlannedChange>,
    pub(super) abandoned: Vec<&'static str>,
    /// Every status message that the balancer has reported so far.
    pub(super) messages: BTreeSet<String>,
    /// Maps the replica copy rate to the simulated produce latency in milliseconds.
    pub(super) latency: fn(u64) -> f64,
    /// Whether replication is stalled, so that new replicas make no progress.
    pub(super) is_stalled: bool,
    /// The broker, if any, whose disks cannot be measured.
    pub(super) unmeasured: Option<BrokerId>,
    histogram: LatencyHistogram,
    now: Duration,
    measure_at: Duration,
    random: u64,
}

impl SimulatedCluster {
    /// A balanced cluster in mode `on` with the default options, whose partitions have three
    /// replicas of 1 GiB and no traffic. The balancer has been running for a while.
    pub(super) fn new(brokers: i32, partitions: i32) -> Self {
        let config = BalancerConfig {
            mode: BalancerMode::On,
            interval: Duration::from_secs(30),
            settle: Duration::from_secs(300),
            dead_after: Duration::from_secs(900),
            tolerance_percent: 10,
            bytes_min: 256 * MIB,
            rate_max: 100 * MIB,
            drained: BTreeSet::new(),
            demoted: BTreeSet::new(),
            moves: BTreeSet::new(),
            rate: None,
        };
        let buckets = (0..12).map(|doublings| (f64::from(1 << doublings), 0)).collect();
        let mut cluster = Self {
            config,
            view: ClusterView::default(),
            logs: BTreeMap::new(),
            balancer: Balancer::new(BrokerId::new(1)),
            started: Vec::new(),
            abandoned: Vec::new(),
            messages: BTreeSet::new(),
            latency: |_| 3.0,
            is_stalled: false,
            unmeasured: None,
            histogram: LatencyHistogram { buckets },
            now: Duration::ZERO,
            measure_at: Duration::ZERO,
            random: 1,
        };
        (1..=brokers).for_each(|id| cluster.start(id));
        for index in 0..partitions {
            cluster.place(index, &[0, 1, 2].map(|step| (index + step) % brokers + 1));
            cluster.logs.insert(name(index), Log { bytes: GIB, ..Log::default() });
        }
        cluster.run(6);
        cluster
    }

    /// Sets the replicas of partition `index` immediately, without a reassignment. The first one is
    /// the leader.
    pub(super) fn place(&mut self, index: i32, replicas: &[i32]) {
        let (leader, replicas) = (Some(BrokerId::new(replicas[0])), ids(replicas));
        let view =
            PartitionView { in_sync: replicas.clone(), replicas, leader, ..Default::default() };
        self.view.partitions.insert(name(index), view);
    }

    pub(super) fn log(&mut self, index: i32) -> &mut Log {
        self.logs.entry(name(index)).or_default()
    }

    /// Starts a new broker, or restarts one.
    pub(super) fn start(&mut self, id: i32) {
        let (id, epoch) = (BrokerId::new(id), BrokerEpoch::new(self.now.as_secs().cast_signed()));
        let rack = self.view.brokers.get(&id).and_then(|broker| broker.rack.clone());
        self.view.brokers.insert(id, BrokerView { rack, is_up: true, epoch });
        for view in self.view.partitions.values_mut() {
            if view.origin().contains(&id) && !view.in_sync.contains(&id) {
                view.in_sync.push(id);
                view.leader = view.leader.or(Some(id));
            }
        }
    }

    pub(super) fn stop(&mut self, id: i32) {
        let id = BrokerId::new(id);
        self.view.brokers.get_mut(&id).expect("a broker").is_up = false;
        for view in self.view.partitions.values_mut() {
            view.in_sync.retain(|other| *other != id);
            view.leader = view.leader.filter(|it| *it != id).or(view.in_sync.first().copied());
        }
    }

    /// Takes the replicas that broker `id` has of these partitions offline.
    pub(super) fn fail_disk(&mut self, id: i32, indexes: &[i32]) {
        let id = BrokerId::new(id);
        for index in indexes {
            let view = self.view.partitions.get_mut(&name(*index)).expect("a partition");
            view.offline.push(id);
            view.in_sync.retain(|other| *other != id);
            view.leader = view.leader.filter(|it| *it != id).or(view.in_sync.first().copied());
        }
    }

    /// Starts or cancels a reassignment.
    pub(super) fn reassign(&mut self, partition: &TopicPartition, target: Option<Vec<BrokerId>>) {
        let view = self.view.partitions.get_mut(partition).expect("a partition");
        let origin = view.origin();
        let target = target.unwrap_or_else(|| origin.clone());
        view.adding = target.iter().copied().filter(|id| !origin.contains(id)).collect();
        view.removing = origin.iter().copied().filter(|id| !target.contains(id)).collect();
        view.replicas = [target, view.removing.clone()].concat();
        let log = self.logs.get_mut(partition).expect("a log");
        log.behind = log.bytes;
    }

    pub(super) fn status(&self) -> &BalancerStatus {
        self.balancer.status()
    }

    pub(super) fn has_said(&self, text: &str) -> bool {
        self.messages.iter().any(|message| message.contains(text))
    }

    /// Returns the total size in bytes of the replicas on broker `id`, and the number of partitions
    /// that it leads.
    pub(super) fn load(&self, id: i32) -> (u64, usize) {
        let id = BrokerId::new(id);
        let held = self.view.partitions.iter().filter(|(_, view)| view.replicas.contains(&id));
        let led = self.view.partitions.values().filter(|view| view.leader == Some(id));
        (held.map(|(name, _)| self.logs[name].bytes).sum(), led.count())
    }

    pub(super) fn run(&mut self, minutes: u64) {
        let end = self.now + Duration::from_secs(minutes * 60);
        while self.now < end {
            self.step();
        }
    }

    /// Runs the simulation until the balancer has started to copy a replica.
    pub(super) fn run_until_copying(&mut self) {
        for _ in 0..100 {
            self.step();
            if self.view.partitions.values().any(PartitionView::is_reassigning) {
                return;
            }
        }
        panic!("nothing is copied: {}", self.status().message);
    }

    pub(super) fn step(&mut self) {
        let elapsed = if self.balancer.is_busy() { BUSY_STEP } else { self.config.interval };
        self.advance(elapsed);
        let measures = self.now >= self.measure_at;
        if measures {
            self.measure_at = self.now + self.config.interval;
        }
        let live = self.view.brokers.iter().filter(|(_, broker)| broker.is_up);
        let observation = Observation {
            now: self.now,
            wall_ms: 0,
            cluster: self.view.clone(),
            disks: measures.then(|| live.map(|(id, _)| (*id, self.disks(*id))).collect()),
            latencies: BTreeMap::from([(BrokerId::new(1), self.histogram.clone())]),
        };
        let decision = self.balancer.step(&observation, &self.config);
        self.messages.insert(self.status().message.clone());
        self.execute(decision);
    }

    fn disks(&self, id: BrokerId) -> Result<BrokerDisks, String> {
        if self.unmeasured == Some(id) {
            return Err("timed out".to_owned());
        }
        let held = self.view.partitions.iter().filter(|(_, view)| view.replicas.contains(&id));
        let size = |(name, view): (&TopicPartition, &PartitionView)| {
            let log = &self.logs[name];
            let lacking = if view.adding.contains(&id) { log.behind } else { 0 };
            (name.clone(), log.bytes.saturating_sub(lacking))
        };
        Ok(BrokerDisks::holding(held.map(size).collect()))
    }

    fn execute(&mut self, decision: Decision) {
        if let Some(record) = decision.record {
            (self.config.moves, self.config.rate) = (record.moves, record.rate);
        }
        for (partition, target) in decision.reassign {
            self.reassign(&partition, target);
            for broker in self.view.partitions[&partition].adding.clone() {
                let replica = IncomingReplica { partition: partition.clone(), broker };
                let is_throttled =
                    self.config.moves.contains(&replica) && self.config.rate.is_some();
                assert!(is_throttled, "{replica} started without a throttle");
            }
        }
        for partition in decision.elect {
            let view = self.view.partitions.get_mut(&partition).expect("a partition");
            view.leader = view.replicas.first().copied();
        }
        for event in decision.events {
            match event {
                Event::Started(change) => self.started.push(change),
                Event::Abandoned(_, cause) => self.abandoned.push(cause),
                Event::Finished(_) => {}
            }
        }
    }

    /// Advances the simulated cluster by `elapsed`. In that time, producers write and new replicas
    /// copy data.
    fn advance(&mut self, elapsed: Duration) {
        self.now += elapsed;
        let latency = (self.latency)(self.config.rate.unwrap_or(0));
        let bucket = self.histogram.buckets.iter_mut().find(|(bound, _)| latency <= *bound);
        bucket.expect("a latency below 2 s").1 += 1_000;
        let mut receiving: BTreeMap<BrokerId, u64> = BTreeMap::new();
        for id in self.view.partitions.values().flat_map(|view| &view.adding) {
            *receiving.entry(*id).or_default() += 1;
        }
        for (name, view) in &mut self.view.partitions {
            let log = self.logs.get_mut(name).expect("a log");
            // The traffic varies by up to 30 % from step to step.
            self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            let written = log.rate * elapsed.as_secs() * (70 + (self.random >> 33) % 61) / 100;
            log.bytes += written;
            if log.bytes_max.is_some_and(|most| log.bytes >= most) {
                log.bytes -= GIB;
            }
            if !view.is_reassigning() {
                continue;
            }
            let sharing = view.adding.iter().map(|id| receiving[id]).max().unwrap_or(1);
            let can_copy =
                !self.is_stalled && view.adding.iter().all(|id| self.view.brokers[id].is_up);
            // A manual reassignment is slow.
            let rate = if can_copy { self.config.rate.unwrap_or(MIB) / sharing } else { 0 };
            log.behind = (log.behind + written).saturating_sub(rate * elapsed.as_secs());
            if log.behind == 0 && can_copy {
                view.replicas = view.target();
                view.in_sync.append(&mut view.adding);
                view.in_sync.retain(|id| view.replicas.contains(id));
                view.offline.retain(|id| view.replicas.contains(id));
                view.removing.clear();
                let stays = view.leader.filter(|id| view.replicas.contains(id));
                view.leader = stays.or(view.in_sync.first().copied());
            }
        }
    }
}
