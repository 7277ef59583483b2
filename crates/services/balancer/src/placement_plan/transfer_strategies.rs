//! Strategies that shift load from one broker to another. Each lists the partitions that could
//! move, once, and then moves as many as it takes to even out the two brokers.

use std::collections::{BTreeMap, VecDeque};

use super::load_gauge::{Band, Gauge};
use super::reason::{Goal, Reason};
use super::working_layout::Draft;

/// A replica is not moved to balance disk use if it is smaller than the mean replica size divided
/// by this factor.
const NEGLIGIBLE: f64 = 100.0;

/// A partition that could be moved: the load that moving it would shift, and its index.
type Candidate = (f64, usize);

/// An overloaded broker, and the one that is to take some of its load.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pair {
    pub(super) from: usize,
    pub(super) to: usize,
    /// Whether, before any load was shifted, broker `from` was above its target load and broker
    /// `to` was below its own.
    straddles: bool,
}

impl Pair {
    pub(super) fn new(gauge: &Gauge, from: usize, to: usize) -> Self {
        Self { from, to, straddles: gauge.surplus(from) > 0.0 && gauge.surplus(to) < 0.0 }
    }

    /// Whether more load should be shifted between these two brokers. Shifting stops once one of
    /// them has reached its target load. Any more would have to be moved on to a third broker, and
    /// so be copied twice.
    fn is_open(self, gauge: &Gauge) -> bool {
        gauge.is_uneven(self.from, self.to, Band::Narrow)
            && (!self.straddles || Self::new(gauge, self.from, self.to).straddles)
    }
}

/// The result of trying to shift load between two brokers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Transfer {
    Done,
    /// None of the source broker's partitions can usefully move to this destination broker.
    Impossible,
    /// None of the source broker's replicas can move to the destination's rack without reducing
    /// rack diversity.
    WrongRack,
}

impl Transfer {
    fn of(is_done: bool) -> Self {
        if is_done { Self::Done } else { Self::Impossible }
    }
}

fn sorted(mut candidates: Vec<Candidate>) -> Vec<Candidate> {
    candidates.sort_by(|a, b| a.0.total_cmp(&b.0));
    candidates
}

/// Removes and returns the candidate whose load is closest to `wanted`. `candidates` is sorted by
/// load. Only the nearest one below and the nearest one above are considered, and only if `fits`
/// accepts them.
fn take_nearest(
    candidates: &mut Vec<Candidate>,
    wanted: f64,
    fits: impl Fn(Candidate) -> bool,
) -> Option<Candidate> {
    let above = candidates.partition_point(|(amount, _)| *amount <= wanted);
    let around = above.saturating_sub(1)..candidates.len().min(above + 1);
    let distance = |at: &usize| (candidates[*at].0 - wanted).abs();
    let nearest = around
        .filter(|at| fits(candidates[*at]))
        .min_by(|a, b| distance(a).total_cmp(&distance(b)));
    nearest.map(|at| candidates.remove(at))
}

/// Returns the replicas that may move from broker `from` to broker `to`, smallest first. Returns
/// `None` if moving any of them would reduce its partition's rack diversity, or take its
/// leader out of its topic's leader rack.
fn movable_replicas(draft: &Draft<'_>, Pair { from, to, .. }: Pair) -> Option<Vec<Candidate>> {
    let (mut candidates, mut suits_rack) = (Vec::new(), false);
    for index in draft.brokers[from].held.iter().copied() {
        let partition = &draft.partitions[index];
        let keeps_leader = partition.replicas[0] != from || draft.may_lead(index, to);
        if !partition.is_pinned && keeps_leader && draft.keeps_racks(index, from, to) {
            suits_rack = true;
            if draft.can_take(index, to) {
                candidates.push((partition.bytes, index));
            }
        }
    }
    suits_rack.then(|| sorted(candidates))
}

/// Returns the partitions whose leadership can move from broker `from` to broker `to`, lowest
/// traffic first.
fn movable_leaders(draft: &Draft<'_>, from: usize, to: usize) -> Vec<Candidate> {
    let led = draft.brokers[from].led.iter().map(|index| (&draft.partitions[*index], *index));
    let shared = led.filter(|(it, index)| {
        !it.is_pinned && it.replicas.contains(&to) && draft.may_lead(*index, to)
    });
    sorted(shared.map(|(partition, index)| (partition.traffic, index)).collect())
}

/// Copies replicas to even out disk use.
pub(super) fn disk(draft: &mut Draft<'_>, pair: Pair) -> Transfer {
    let Pair { from, to, .. } = pair;
    let Some(mut candidates) = movable_replicas(draft, pair) else { return Transfer::WrongRack };
    let negligible = draft.mean_replica() / NEGLIGIBLE;
    candidates.retain(|(bytes, _)| *bytes > negligible);
    let mut is_done = false;
    while pair.is_open(&draft.disk) {
        // Replicas of this size fill the destination's share of bytes and of replicas together.
        let typical = -draft.disk.surplus(to) / (-draft.replicas.surplus(to)).max(1.0);
        let ideal = draft.disk.ideal(from, to);
        let wanted = if typical > 0.0 { typical.min(ideal) } else { ideal };
        let fits = |(bytes, index): Candidate| {
            draft.disk.gains(from, to, bytes) && draft.can_take(index, to)
        };
        let Some((bytes, index)) = take_nearest(&mut candidates, wanted, fits) else { break };
        draft.replace(index, from, to, draft.gap_reason(Goal::Disk, from, to, bytes));
        is_done = true;
    }
    Transfer::of(is_done)
}

/// Reorders replicas to even out the number of leaders.
pub(super) fn leaders(draft: &mut Draft<'_>, pair: Pair) -> Transfer {
    let Pair { from, to, .. } = pair;
    let mut is_done = false;
    if draft.leaders.gains(from, to, 1.0) {
        for (_, index) in movable_leaders(draft, from, to) {
            if !pair.is_open(&draft.leaders) || !draft.leaders.gains(from, to, 1.0) {
                break;
            }
            draft.promote(index, to, draft.gap_reason(Goal::Leaders, from, to, 1.0));
            is_done = true;
        }
    }
    Transfer::of(is_done)
}

/// Shifts one leadership from broker `from` to broker `to` when no partition can do so directly. It
/// uses a chain of other brokers, each of which gains one leadership and gives up another.
pub(super) fn leader_chain(draft: &mut Draft<'_>, Pair { from, to, .. }: Pair) -> Transfer {
    if !draft.leaders.gains(from, to, 1.0) {
        return Transfer::Impossible;
    }
    // For each broker that was reached: the previous broker, and the partition that connects them.
    let mut reached: BTreeMap<usize, (usize, usize)> = BTreeMap::new();
    let mut queue = VecDeque::from([from]);
    while let Some(broker) = queue.pop_front().filter(|_| !reached.contains_key(&to)) {
        let led = draft.brokers[broker].led.iter().copied();
        for index in led.filter(|index| !draft.partitions[*index].is_pinned) {
            for next in draft.partitions[index].replicas.iter().skip(1).copied() {
                let is_fit = draft.brokers[next].is_member && draft.may_lead(index, next);
                if next != from && is_fit && !reached.contains_key(&next) {
                    reached.insert(next, (broker, index));
                    queue.push_back(next);
                }
            }
        }
    }
    let (source, destination) = (draft.brokers[from].id, draft.brokers[to].id);
    let reason = Reason::Exchange { goal: Goal::Leaders, from: source, to: destination };
    let mut broker = to;
    while let Some((previous, index)) = reached.get(&broker).copied() {
        draft.promote(index, broker, reason);
        broker = previous;
    }
    Transfer::of(broker == from)
}

/// Moves leader replicas, with their data, to a broker that cannot get enough leaders just by
/// changing preferred leaders.
pub(super) fn leader_copies(draft: &mut Draft<'_>, pair: Pair) -> Transfer {
    // A leader is worth the same share of a broker's disk as it is of the broker's leaders.
    let worth = draft.disk.targets[pair.to] / draft.leaders.targets[pair.to].max(1.0);
    cheap_copies(draft, pair, Goal::Leaders, worth, |_, is_leader, _| is_leader)
}

/// Evens out the replica counts of two brokers by moving small replicas. This spreads idle
/// partitions before they grow.
pub(super) fn replica_counts(draft: &mut Draft<'_>, pair: Pair) -> Transfer {
    let Pair { from, to, .. } = pair;
    let worth = draft.mean_replica() / 2.0;
    cheap_copies(draft, pair, Goal::Replicas, worth, |draft, is_leader, traffic| {
        !is_leader || draft.leaders.allows(from, to, 1.0) && draft.traffic.allows(from, to, traffic)
    })
}

/// Evens out the leader count or the replica count of two brokers, according to `goal`, by moving
/// the smallest replicas from one to the other.
///
/// A moved replica may be at most `worth` bytes, and must not make disk use less even. `suits`
/// decides whether a replica may move. It receives whether the replica is the leader, and the
/// partition's traffic.
fn cheap_copies(
    draft: &mut Draft<'_>,
    pair: Pair,
    goal: Goal,
    worth: f64,
    suits: impl Fn(&Draft<'_>, bool, f64) -> bool,
) -> Transfer {
    let Pair { from, to, .. } = pair;
    if !draft.gauge(goal).gains(from, to, 1.0) {
        return Transfer::Impossible;
    }
    let Some(candidates) = movable_replicas(draft, pair) else { return Transfer::WrongRack };
    let worth = worth.max(draft.disk.floor / 8.0);
    let mut is_done = false;
    for (bytes, index) in candidates {
        let (gauge, partition) = (draft.gauge(goal), &draft.partitions[index]);
        if bytes > worth || !pair.is_open(gauge) || !gauge.gains(from, to, 1.0) {
            break;
        }
        if suits(draft, partition.replicas[0] == from, partition.traffic)
            && draft.disk.allows(from, to, bytes)
            && draft.can_take(index, to)
        {
            draft.replace(index, from, to, draft.gap_reason(goal, from, to, 1.0));
            is_done = true;
        }
    }
    Transfer::of(is_done)
}

/// Evens out traffic between two brokers by changing preferred leaders. If that would make their
/// leader counts uneven, the destination hands the leadership of its quietest partition back in
/// exchange.
pub(super) fn traffic(draft: &mut Draft<'_>, pair: Pair) -> Transfer {
    let Pair { from, to, .. } = pair;
    let mut busy = movable_leaders(draft, from, to);
    let mut quiet = VecDeque::from(movable_leaders(draft, to, from));
    let typical = draft.traffic.targets[from] / draft.leaders.targets[from].max(1.0);
    let mut is_done = false;
    while pair.is_open(&draft.traffic) {
        let returned = match draft.leaders.allows(from, to, 1.0) {
            true => None,
            false if quiet.is_empty() => break,
            false => quiet.pop_front(),
        };
        let back = returned.map_or(0.0, |(rate, _)| rate);
        let fits = |(rate, _): Candidate| {
            // Exchanging two similar partitions would only chase the noise in their rates.
            rate - back > rate.max(typical) / 3.0 && draft.traffic.gains(from, to, rate - back)
        };
        let wanted = draft.traffic.ideal(from, to) + back;
        let Some((rate, index)) = take_nearest(&mut busy, wanted, fits) else { break };
        draft.promote(index, to, draft.gap_reason(Goal::Traffic, from, to, rate - back));
        if let Some((_, index)) = returned {
            let (source, destination) = (draft.brokers[from].id, draft.brokers[to].id);
            let reason = Reason::Exchange { goal: Goal::Traffic, from: source, to: destination };
            draft.promote(index, from, reason);
        }
        is_done = true;
    }
    Transfer::of(is_done)
}
