//! Plans a rebalance (`docs/design/balancing.md`). It first replaces the replicas on dead and
//! drained brokers and restores rack diversity, and moves leaders into their topics' racks. It then
//! evens out disk use, leaders, traffic and replica counts, in that order.
//!
//! Each step lowers the imbalance of its own goal, and never raises that of an earlier goal. So
//! planning terminates, and planning again on the resulting layout yields no moves.

use std::collections::BTreeSet;

use super::load_gauge::Band;
use super::reason::{Cause, Extremes, Goal, HotPartition, Obstacle};
use super::repair::{lead_from_racks, repair};
use super::transfer_strategies::{self, Pair, Transfer};
use super::working_layout::Draft;
use super::{Layout, Move, Policy};

type TransferFn = fn(&mut Draft<'_>, Pair) -> Transfer;

/// The balancing steps, in order. For leaders, reordering comes before copying.
const STEPS: [(Goal, TransferFn); 6] = [
    (Goal::Disk, transfer_strategies::disk),
    (Goal::Leaders, transfer_strategies::leaders),
    (Goal::Leaders, transfer_strategies::leader_chain),
    (Goal::Leaders, transfer_strategies::leader_copies),
    (Goal::Traffic, transfer_strategies::traffic),
    (Goal::Replicas, transfer_strategies::replica_counts),
];

/// The maximum number of passes that the planner makes over all balancing steps. Two or three are
/// usual, because a later goal rarely enables a new move for an earlier goal. If planning stops at
/// this limit, the next plan does the rest.
const PASSES_MAX: usize = 32;

/// The maximum number of hot partitions that a plan lists.
const HOT_MAX: usize = 20;

/// The result of planning a rebalance.
#[derive(Clone, Debug, Default)]
pub struct Rebalance {
    /// The planned moves: leader changes first, then replica moves, ordered by the priority of the
    /// balancing goal that they serve.
    pub moves: Vec<Move>,
    /// The goals that no move can reach.
    pub obstacles: Vec<Obstacle>,
    /// The partitions that receive too much traffic for any broker.
    pub hot: Vec<HotPartition>,
}

/// Plans the moves that repair and balance the cluster. There are none if it is balanced enough.
pub fn rebalance(layout: &Layout, policy: &Policy) -> Rebalance {
    let mut draft = Draft::new(layout, policy);
    let mut obstacles = repair(&mut draft, policy);
    lead_from_racks(&mut draft);
    draft.set_targets();
    let is_waiting = draft.partitions.iter().any(|partition| partition.is_pinned);
    let hot = pin_hot_partitions(&mut draft);
    let mut bands = [Band::Wide; STEPS.len()];
    for _ in 0..PASSES_MAX {
        let mut has_changed = false;
        for ((goal, transfer), band) in STEPS.into_iter().zip(&mut bands) {
            has_changed |= even_out(&mut draft, goal, transfer, band);
        }
        if !has_changed {
            break;
        }
    }
    // An imbalance is no obstacle while partitions are pinned only for the time being.
    if !is_waiting {
        obstacles.extend(
            [Goal::Disk, Goal::Leaders].map(|it| obstacle(&draft, it)).into_iter().flatten(),
        );
    }
    Rebalance { moves: draft.into_moves(), obstacles, hot }
}

/// Evens out the load for `goal` by applying `transfer` to pairs of brokers, the most uneven pair
/// first, until no pair improves. Returns whether anything moved.
fn even_out(draft: &mut Draft<'_>, goal: Goal, transfer: TransferFn, band: &mut Band) -> bool {
    let mut exhausted: BTreeSet<(usize, usize)> = BTreeSet::new();
    let mut has_changed = false;
    'ranking: loop {
        let ranking = draft.ranking(goal);
        for (at, from) in ranking.iter().copied().enumerate().rev() {
            for to in ranking[..at].iter().copied() {
                let gauge = draft.gauge(goal);
                if !gauge.is_uneven(from, to, *band) || !exhausted.insert((from, to)) {
                    continue;
                }
                let pair = Pair::new(gauge, from, to);
                match transfer(draft, pair) {
                    Transfer::Done => {
                        exhausted.remove(&(from, to));
                        (*band, has_changed) = (Band::Narrow, true);
                        continue 'ranking;
                    }
                    Transfer::Impossible => {}
                    Transfer::WrongRack => {
                        let rack = draft.brokers[to].rack;
                        let in_rack = ranking.iter().filter(|it| draft.brokers[**it].rack == rack);
                        exhausted.extend(in_rack.map(|other| (from, *other)));
                    }
                }
            }
        }
        return has_changed;
    }
}

/// Finds each partition whose traffic alone exceeds what one broker should carry, tolerance
/// included. Pins those partitions, so that balancing does not move them.
fn pin_hot_partitions(draft: &mut Draft<'_>) -> Vec<HotPartition> {
    let [member, _, ..] = draft.members[..] else { return Vec::new() };
    let limit = draft.traffic.targets[member] + draft.traffic.width(member, Band::Wide);
    let total: f64 = draft.traffic.loads.iter().sum();
    let mut hot = Vec::new();
    for partition in draft.partitions.iter_mut().filter(|it| it.traffic > limit) {
        partition.is_pinned = true;
        hot.push(HotPartition {
            topic: partition.name.topic.to_string(),
            partition: partition.name.partition.get(),
            bytes_per_second: partition.current.traffic,
            percent: (partition.traffic * 100.0 / total).round() as u64,
        });
    }
    hot.sort_by_key(|partition| std::cmp::Reverse(partition.bytes_per_second));
    hot.truncate(HOT_MAX);
    hot
}

/// Returns why the brokers' loads for `goal`, such as disk use, are still too uneven after
/// planning. `None` if they are within the tolerance.
fn obstacle(draft: &Draft<'_>, goal: Goal) -> Option<Obstacle> {
    let gauge = draft.gauge(goal);
    let [to, .., from] = draft.ranking(goal)[..] else { return None };
    // Counts that differ by one are as even as they can be.
    if !gauge.is_uneven(from, to, Band::Wide) || gauge.gap(from, to) < 1.5 {
        return None;
    }
    // The user has asked for an imbalance that a leader rack causes.
    let is_bound = |index: &usize| !draft.may_lead(*index, to);
    if draft.brokers[from].led.iter().any(is_bound) && goal == Goal::Leaders {
        return None;
    }
    let held = draft.brokers[from].held.iter().copied();
    let missing: Vec<usize> =
        held.filter(|index| !draft.partitions[*index].replicas.contains(&to)).collect();
    let allowed = missing.iter().filter(|index| draft.keeps_racks(**index, from, to));
    let largest = allowed.map(|index| &draft.partitions[*index]).max_by_key(|it| it.current.bytes);
    let cause = match largest {
        None if !missing.is_empty() => Cause::Racks,
        Some(it) if goal == Goal::Disk && !gauge.gains(from, to, it.bytes) => {
            Cause::LargePartition(it.name)
        }
        None | Some(_) => Cause::NoGain,
    };
    let load = |broker: usize| (draft.brokers[broker].id, gauge.loads[broker] as u64);
    Some(Obstacle::uneven(Extremes { goal, highest: load(from), lowest: load(to) }, cause))
}
