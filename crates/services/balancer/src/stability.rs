//! Follows the brokers' restarts and failures, and decides when the balancer must hold still.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::time::Duration;

use keld_config::BalancerConfig;
use keld_types::{BrokerEpoch, BrokerId};

use super::observation::ClusterView;

/// How long the balancer remembers broker restarts and partition moves, as a multiple of its settle
/// period. That is an hour by default.
pub(super) const MEMORY_PERIODS: u32 = 12;

/// A broker counts as flapping if it comes back up this many times within `MEMORY_PERIODS` settle
/// periods (an hour by default).
const RETURNS_FLAPPING: usize = 3;

/// A broker also counts as flapping if it comes back from being declared dead twice within this
/// time. Without this rule, the balancer would keep moving its replicas away and back.
const REVIVAL_MEMORY: Duration = Duration::from_secs(24 * 3600);

/// How long the balancer pauses after a broker is marked as drained or demoted. A drain command
/// that moves the replicas itself starts its reassignments within this time.
const MARK_PAUSE: Duration = Duration::from_secs(10);

/// The reason why the balancer may not start any partition move now.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Hold {
    ManyDown { down: usize, total: usize },
    Down { broker: BrokerId, left: Duration },
    Unmeasured { broker: BrokerId, error: String },
    ManualInProgress,
    Manual { left: Duration },
    Marked { left: Duration },
    Restarted { broker: BrokerId, left: Duration },
    Joined { broker: BrokerId, left: Duration },
    Elected { left: Duration },
}

impl Hold {
    /// Whether the status should hide the plan, because the cluster is in a temporary state (such
    /// as a broker outage) in which a plan would be misleading.
    pub(super) fn hides_plan(&self) -> bool {
        matches!(
            self,
            Self::ManyDown { .. }
                | Self::Down { .. }
                | Self::Unmeasured { .. }
                | Self::ManualInProgress
        )
    }
}

/// Formats a remaining time, rounded up.
pub(super) fn remaining(time: Duration) -> String {
    match time.as_millis().div_ceil(1000) {
        seconds @ ..120 => format!("{seconds} s"),
        seconds => format!("{} min", seconds.div_ceil(60)),
    }
}

impl fmt::Display for Hold {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (cause, left) = match self {
            Self::ManyDown { down, total } => {
                let verb = if *down == 1 { "is" } else { "are" };
                return write!(
                    f,
                    "{down} of {total} brokers {verb} down; nothing moves until fewer than a third are"
                );
            }
            Self::Down { broker, left } => {
                return write!(
                    f,
                    "broker {broker} is down; it counts as dead in {}",
                    remaining(*left)
                );
            }
            Self::Unmeasured { broker, error } => {
                return write!(f, "cannot measure the disks of broker {broker}: {error}");
            }
            Self::ManualInProgress => return f.write_str("a manual reassignment is in progress"),
            Self::Manual { left } => ("partitions were reassigned manually".to_owned(), left),
            Self::Marked { left } => ("the set of drained brokers has changed".to_owned(), left),
            Self::Restarted { broker, left } => (format!("broker {broker} restarted"), left),
            Self::Joined { broker, left } => (format!("broker {broker} joined"), left),
            Self::Elected { left } => ("the balancer has just started".to_owned(), left),
        };
        write!(f, "{cause}; nothing moves for {}", remaining(*left))
    }
}

#[derive(Debug, Default)]
struct TrackedBroker {
    epoch: Option<BrokerEpoch>,
    down_since: Option<Duration>,
    joined_at: Option<Duration>,
    /// When the broker last came back up, or was last seen catching up after that restart.
    restarted_at: Option<Duration>,
    is_catching_up: bool,
    returns: VecDeque<Duration>,
    /// The times at which the broker came back up after it had been declared dead.
    revivals: VecDeque<Duration>,
    has_replicas: bool,
}

impl TrackedBroker {
    fn is_flapping(&self) -> bool {
        self.returns.len() >= RETURNS_FLAPPING || self.revivals.len() >= 2
    }

    fn is_dead(&self, now: Duration, config: &BalancerConfig) -> bool {
        self.down_since.is_some_and(|since| now >= since + config.dead_after)
    }

    fn note_return(&mut self, now: Duration, config: &BalancerConfig) {
        if self.is_dead(now, config) {
            self.revivals.push_back(now);
        }
        self.returns.push_back(now);
        (self.down_since, self.restarted_at, self.is_catching_up) = (None, Some(now), true);
    }
}

/// Tracks recent broker restarts and outages, manual reassignments and drains, to decide whether
/// the cluster is stable enough for balancing.
#[derive(Debug, Default)]
pub(super) struct Stability {
    brokers: BTreeMap<BrokerId, TrackedBroker>,
    began: Option<Duration>,
    manual_at: Option<Duration>,
    marked_at: Option<Duration>,
}

impl Stability {
    /// Updates each broker's history of restarts and outages from the current `cluster` metadata.
    /// Returns whether a broker has joined the cluster or come back up.
    pub(super) fn observe(
        &mut self,
        cluster: &ClusterView,
        now: Duration,
        config: &BalancerConfig,
    ) -> bool {
        let is_first = self.began.is_none();
        self.began.get_or_insert(now);
        let (mut holders, mut lagging) = (BTreeSet::new(), BTreeSet::new());
        for view in cluster.partitions.values() {
            holders.extend(view.replicas.iter().copied());
            let settled = view.replicas.iter().filter(|id| !view.adding.contains(id));
            lagging.extend(settled.filter(|id| !view.in_sync.contains(id)).copied());
        }
        // An unregistered broker that still has replicas counts as down.
        let ids: BTreeSet<BrokerId> = cluster.brokers.keys().chain(&holders).copied().collect();
        self.brokers.retain(|id, _| ids.contains(id));
        let mut has_arrival = false;
        for id in ids {
            let broker = self.brokers.entry(id).or_default();
            broker.has_replicas = holders.contains(&id);
            match cluster.brokers.get(&id).filter(|view| view.is_up) {
                None => broker.down_since = broker.down_since.or(Some(now)),
                Some(view) => match broker.epoch.replace(view.epoch) {
                    None if is_first => {}
                    None if !broker.has_replicas || broker.down_since.is_none() => {
                        (broker.down_since, broker.joined_at, has_arrival) =
                            (None, Some(now), true);
                    }
                    Some(epoch) if epoch == view.epoch && broker.down_since.is_none() => {}
                    None | Some(_) => {
                        broker.note_return(now, config);
                        has_arrival = true;
                    }
                },
            }
            // A replica that never catches up must not hold the balancer for ever.
            let is_recent = broker.returns.back().is_some_and(|at| now < *at + config.dead_after);
            broker.is_catching_up &= is_recent && lagging.contains(&id);
            if broker.is_catching_up {
                broker.restarted_at = Some(now);
            }
            broker.returns.retain(|at| now < *at + config.settle * MEMORY_PERIODS);
            broker.revivals.retain(|at| now < *at + REVIVAL_MEMORY);
        }
        has_arrival
    }

    pub(super) fn note_manual_change(&mut self, now: Duration) {
        self.manual_at = Some(now);
    }

    pub(super) fn note_new_marks(&mut self, now: Duration) {
        self.marked_at = Some(now);
    }

    pub(super) fn dead(&self, now: Duration, config: &BalancerConfig) -> BTreeSet<BrokerId> {
        let dead = self.brokers.iter().filter(|(_, broker)| broker.is_dead(now, config));
        dead.map(|(id, _)| *id).collect()
    }

    pub(super) fn flapping(&self) -> BTreeSet<BrokerId> {
        self.brokers.iter().filter(|(_, broker)| broker.is_flapping()).map(|(id, _)| *id).collect()
    }

    /// Returns why balancing must wait because of brokers that are down: a third or more of them
    /// are down, or one has not been down long enough to count as dead.
    pub(super) fn outage(&self, now: Duration, config: &BalancerConfig) -> Option<Hold> {
        let is_down = |broker: &TrackedBroker| broker.down_since.is_some() && broker.has_replicas;
        let down = self.brokers.values().filter(|broker| is_down(broker)).count();
        let total = down + self.brokers.values().filter(|it| it.down_since.is_none()).count();
        if down > 0 && down * 3 >= total {
            return Some(Hold::ManyDown { down, total });
        }
        self.brokers.iter().find_map(|(id, broker)| {
            let since = broker.down_since.filter(|_| is_down(broker) && !broker.is_flapping())?;
            Some(Hold::Down { broker: *id, left: left(since + config.dead_after, now)? })
        })
    }

    /// Returns why balancing must still wait after the most recent change, such as a broker restart
    /// or a manual reassignment. `None` once the cluster has settled.
    pub(super) fn settling(&self, now: Duration, config: &BalancerConfig) -> Option<Hold> {
        let marked = self.marked_at.and_then(|at| left(at + config.settle.min(MARK_PAUSE), now));
        let left = |at: Option<Duration>| left(at? + config.settle, now);
        let mut holds: Vec<(Duration, Hold)> = Vec::new();
        holds.extend(left(self.began).map(|left| (left, Hold::Elected { left })));
        for (id, tracked) in self.brokers.iter().filter(|(_, broker)| !broker.is_flapping()) {
            let broker = *id;
            holds.extend(left(tracked.joined_at).map(|left| (left, Hold::Joined { broker, left })));
            let restarted = left(tracked.restarted_at);
            holds.extend(restarted.map(|left| (left, Hold::Restarted { broker, left })));
        }
        holds.extend(left(self.manual_at).map(|left| (left, Hold::Manual { left })));
        holds.extend(marked.map(|left| (left, Hold::Marked { left })));
        holds.into_iter().max_by_key(|(left, _)| *left).map(|(_, hold)| hold)
    }
}

/// Returns the time from `now` until `end`, or `None` if `end` has been reached.
pub(super) fn left(end: Duration, now: Duration) -> Option<Duration> {
    end.checked_sub(now).filter(|left| !left.is_zero())
}
