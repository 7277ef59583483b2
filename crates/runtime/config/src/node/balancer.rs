//! Settings of the balancer (`keld.balancer.*`), which moves replicas and leaders between brokers
//! to even out their load. The balancer also stores its moves in progress and their throttle in
//! these options.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use keld_types::{BrokerId, PartitionIndex, TopicName, TopicPartition};

use crate::error::ConfigError;
use crate::parsed_values::Parsed;

/// `keld.balancer.mode`: whether the cluster's balancer is off, only plans replica and leader
/// moves, or also executes them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BalancerMode {
    /// The balancer is disabled: it neither measures the brokers' load nor plans any moves.
    Off,
    /// The balancer plans replica and leader moves and shows the plan, but does not execute it.
    Advise,
    /// The balancer plans replica and leader moves, and executes the plan.
    On,
}

/// The settings of the balancer, which moves replicas and leaders between brokers to even out their
/// load (`keld.balancer.*`).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct BalancerConfig {
    /// Whether the balancer is off, only plans replica and leader moves, or also executes them.
    pub mode: BalancerMode,
    /// The interval at which the balancer measures the partitions' sizes.
    pub interval: Duration,
    /// How long the set of brokers must be stable, and an imbalance must last, before the balancer
    /// moves any replica or leader.
    pub settle: Duration,
    /// How long a broker must be down before the balancer rebuilds its replicas on other brokers.
    pub dead_after: Duration,
    /// How far a broker may deviate from its even share of disk use or leaders before the balancer
    /// acts, in percent.
    pub tolerance_percent: u8,
    /// `keld.balancer.min.bytes`: the balancer ignores differences in disk use between two brokers
    /// that are smaller than this many bytes.
    pub bytes_min: u64,
    /// The upper limit of the replication throttle with which the balancer copies replicas, in
    /// bytes per second per receiving broker.
    pub rate_max: u64,
    /// The brokers that the balancer empties by moving all their replicas to other brokers.
    pub drained: BTreeSet<BrokerId>,
    /// The brokers that keep their replicas, but to which the balancer gives no new replicas and no
    /// partition leadership.
    pub demoted: BTreeSet<BrokerId>,
    /// The new replicas that the balancer's reassignments in progress are copying.
    pub moves: BTreeSet<IncomingReplica>,
    /// The current replication throttle for the replicas that the balancer is copying, in bytes per
    /// second per receiving broker.
    pub rate: Option<u64>,
}

/// A new replica that a reassignment by the balancer is copying to a broker. Its text form is
/// `topic:partition:broker`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct IncomingReplica {
    /// The partition that gets the new replica.
    pub partition: TopicPartition,
    /// The broker that receives the new replica.
    pub broker: BrokerId,
}

impl BalancerConfig {
    /// The name of the config option that sets the balancer's mode ([`Self::mode`]).
    pub const MODE: &str = "keld.balancer.mode";
    /// The name of the config option that lists the brokers that the balancer must empty
    /// ([`Self::drained`]).
    pub const DRAINED: &str = "keld.balancer.drained.brokers";
    /// The name of the config option that lists the brokers that get no new replicas and no
    /// leadership from the balancer ([`Self::demoted`]).
    pub const DEMOTED: &str = "keld.balancer.demoted.brokers";
    /// The name of the config option in which the balancer stores the replicas that it is copying
    /// ([`Self::moves`]).
    pub const MOVES: &str = "keld.balancer.state.moves";
    /// The name of the config option in which the balancer stores its current replication throttle
    /// ([`Self::rate`]).
    pub const RATE: &str = "keld.balancer.state.rate";

    pub(super) fn new(parsed: &Parsed) -> Result<Self, ConfigError> {
        let unsigned = |name: &str| parsed.long(name).unsigned_abs();
        let millis = |name: &str| Duration::from_millis(unsigned(name));
        let brokers = |name: &str| {
            let id = |item: &str| item.parse().ok().filter(|id| *id >= 0).map(BrokerId::new);
            items(parsed, name, "expected broker IDs, such as 4,5", id)
        };
        Ok(Self {
            mode: match parsed.text(Self::MODE) {
                "off" => BalancerMode::Off,
                "on" => BalancerMode::On,
                _ => BalancerMode::Advise,
            },
            interval: millis("keld.balancer.interval.ms"),
            settle: millis("keld.balancer.settle.ms"),
            dead_after: millis("keld.balancer.dead.broker.ms"),
            tolerance_percent: u8::try_from(parsed.int("keld.balancer.tolerance.percent"))
                .unwrap_or(u8::MAX),
            bytes_min: unsigned("keld.balancer.min.bytes"),
            rate_max: unsigned("keld.balancer.max.rate"),
            drained: brokers(Self::DRAINED)?,
            demoted: brokers(Self::DEMOTED)?,
            moves: items(
                parsed,
                Self::MOVES,
                "expected topic:partition:broker",
                IncomingReplica::parse,
            )?,
            rate: parsed.long_or_null(Self::RATE).map(i64::unsigned_abs),
        })
    }

    /// Returns the replication throttle, in bytes per second, for the replicas that the balancer is
    /// copying to `broker`. Returns `None` if it is copying none there.
    pub fn rate_of(&self, broker: BrokerId) -> Option<u64> {
        self.rate.filter(|_| self.moves.iter().any(|replica| replica.broker == broker))
    }
}

impl IncomingReplica {
    fn parse(text: &str) -> Option<Self> {
        let (rest, broker) = text.rsplit_once(':')?;
        let (topic, index) = rest.rsplit_once(':')?;
        let index = PartitionIndex::new(index.parse().ok()?);
        Some(Self {
            partition: TopicPartition::new(topic.parse::<TopicName>().ok()?, index),
            broker: BrokerId::new(broker.parse().ok()?),
        })
    }
}

impl fmt::Display for IncomingReplica {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}:{}", self.partition.topic, self.partition.partition, self.broker)
    }
}

fn items<T: Ord>(
    parsed: &Parsed,
    name: &str,
    expected: &str,
    parse: impl Fn(&str) -> Option<T>,
) -> Result<BTreeSet<T>, ConfigError> {
    let item = |item: &String| parse(item).ok_or_else(|| ConfigError::value(name, item, expected));
    parsed.list(name).iter().filter(|item| !item.is_empty()).map(item).collect()
}
