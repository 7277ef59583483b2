//! The random choices that a simulation makes from its seed before it runs: the cluster layout, the
//! topics and the kinds of faults.

use keld_env::sim::SplitMix;
use std::ops::RangeInclusive;
use std::time::Duration;

/// The number of brokers in the simulated cluster.
pub(super) const NODES: i32 = 5;
/// The IDs of the controllers if they run on their own nodes.
const DEDICATED_CONTROLLERS: RangeInclusive<i32> = NODES + 1..=NODES + 3;

/// A kind of fault that the simulation can inject.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Fault {
    /// A process is killed; its disk keeps what was written.
    Kill,
    /// A machine loses its power; what was not synced is kept, dropped or torn.
    PowerLoss,
    /// All machines lose their power at once.
    PowerLossOfAll,
    /// A node is shut down cleanly and then started again.
    Stop,
    /// A process is paused, as by SIGSTOP.
    Pause,
    /// Groups of hosts cannot reach each other.
    Partition,
    /// A one-way network partition: one host cannot reach another, but the reverse direction still
    /// works.
    OneWay,
    /// Connections between two hosts are reset.
    Reset,
    /// Every operation of a disk is slow, or hangs for several seconds.
    SlowDisk,
    /// An operation of a disk fails.
    DiskError,
    /// A wall clock jumps.
    ClockJump,
}

const FAULTS: [Fault; 11] = [
    Fault::Kill,
    Fault::PowerLoss,
    Fault::PowerLossOfAll,
    Fault::Stop,
    Fault::Pause,
    Fault::Partition,
    Fault::OneWay,
    Fault::Reset,
    Fault::SlowDisk,
    Fault::DiskError,
    Fault::ClockJump,
];

/// The settings of a topic that the simulation creates.
#[derive(Clone, Debug)]
pub(super) struct TopicPlan {
    pub(super) name: String,
    /// The replicas of each partition, the preferred leader first.
    pub(super) replicas: Vec<Vec<i32>>,
    /// Whether the topic has `keld.durability=fsync`, so that it survives a power loss of any
    /// number of machines.
    pub(super) is_fsync: bool,
    /// Whether only transactional producers write to the topic.
    pub(super) is_transactional: bool,
}

/// The cluster layout, topics and kinds of faults that one simulation seed selects.
#[derive(Clone, Debug)]
pub(super) struct Plan {
    /// The IDs of the controllers. Those up to [`NODES`] are brokers too.
    pub(super) voters: RangeInclusive<i32>,
    pub(super) topics: Vec<TopicPlan>,
    pub(super) faults: Vec<Fault>,
    /// The mean time between faults.
    pub(super) fault_every: Duration,
    /// How long faults are injected.
    pub(super) faulty_for: Duration,
}

impl Plan {
    /// Returns this simulation plan with the controllers on three dedicated nodes instead of on the
    /// brokers.
    pub(super) fn with_dedicated_controllers(self) -> Self {
        Self { voters: DEDICATED_CONTROLLERS, ..self }
    }

    /// The number of nodes, including dedicated controllers. Their IDs start at 1.
    pub(super) fn nodes(&self) -> i32 {
        NODES.max(*self.voters.end())
    }

    pub(super) fn has_transactions(&self) -> bool {
        self.topics.iter().any(|topic| topic.is_transactional)
    }

    /// Every partition, as the index of its topic and its own index.
    pub(super) fn keys(&self) -> Vec<(usize, i32)> {
        let topics = self.topics.iter().enumerate();
        topics
            .flat_map(|(at, topic)| (0..topic.replicas.len()).map(move |i| (at, i as i32)))
            .collect()
    }

    pub(super) fn new(random: &mut SplitMix, has_transactions: bool) -> Self {
        let voters = 1..=if random.below(2) == 0 { 3 } else { 5 };
        // A third of the seeds use `replicated` durability, as Kafka does.
        let is_fsync = random.below(3) > 0;
        let topics = (0..2 + random.below(2)).map(|at| TopicPlan {
            name: format!("t{at}"),
            replicas: (0..1 + random.below(2))
                .map(|_| replicas(random, if at == 1 { 5 } else { 3 }))
                .collect(),
            is_fsync,
            is_transactional: false,
        });
        let mut topics: Vec<TopicPlan> = topics.collect();
        let mut faults: Vec<Fault> = FAULTS.into_iter().filter(|_| random.below(5) < 2).collect();
        if faults.is_empty() {
            faults.push(Fault::Kill);
        }
        let fault_every = Duration::from_millis(300 + random.below(2200));
        if has_transactions {
            topics.push(TopicPlan {
                name: "transactions".to_owned(),
                replicas: (0..3).map(|_| replicas(random, 3)).collect(),
                is_fsync,
                is_transactional: true,
            });
        }
        Self { voters, topics, faults, fault_every, faulty_for: Duration::from_secs(15) }
    }
}

fn replicas(random: &mut SplitMix, count: usize) -> Vec<i32> {
    let mut nodes: Vec<i32> = (1..=NODES).collect();
    for at in (1..nodes.len()).rev() {
        nodes.swap(at, random.below(at as u64 + 1) as usize);
    }
    nodes.truncate(count);
    nodes
}
