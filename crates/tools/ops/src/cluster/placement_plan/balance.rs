//! Rebalancing: moves few replicas from heavily to lightly loaded brokers, then reorders replicas
//! to balance the preferred leaders.
//!
//! A layout's cost is the sum of the squares of each broker's replica count and bytes, both
//! relative to the mean. Each move must lower the cost by [`GAIN_MIN`]. So a plan never makes
//! things worse, terminates, and yields a layout whose next plan is empty.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use keld_types::{BrokerId, TopicPartition};

use super::{Layout, Loads, Move};

/// A replica move is planned only if it lowers the cluster's imbalance cost by at least this much.
/// The last few percent are not worth the copying. A broker's cost is the square of its replica
/// count plus the square of its bytes, both relative to the mean, so a balanced broker costs 2.
const GAIN_MIN: f64 = 0.02;

/// The maximum number of replica moves in one rebalance plan. Any remaining imbalance is left to
/// the next rebalance.
const MOVES_MAX: usize = 1_000;

/// The mean replica count and the mean number of bytes per broker.
#[derive(Clone, Copy, Debug)]
struct Mean {
    replicas: f64,
    bytes: f64,
}

impl Mean {
    fn of(loads: &Loads, brokers: &[BrokerId]) -> Self {
        let mean = |held: &dyn Fn(BrokerId) -> u64| {
            let total: f64 = brokers.iter().map(|id| real(held(*id))).sum();
            total / real(brokers.len() as u64)
        };
        Self { replicas: mean(&|id| loads.replicas(id)), bytes: mean(&|id| loads.bytes(id)) }
    }

    fn cost(self, replicas: f64, bytes: f64) -> f64 {
        let square = |held: f64, mean: f64| if mean > 0.0 { (held / mean).powi(2) } else { 0.0 };
        square(replicas, self.replicas) + square(bytes, self.bytes)
    }

    fn cost_of(self, loads: &Loads, id: BrokerId) -> f64 {
        self.cost(real(loads.replicas(id)), real(loads.bytes(id)))
    }

    /// Returns how much moving a replica of `bytes` bytes between the brokers `from` and `to`
    /// lowers the cluster's imbalance cost.
    fn gain(self, loads: &Loads, from: BrokerId, to: BrokerId, bytes: u64) -> f64 {
        let changed = |id: BrokerId, by: f64| {
            self.cost(real(loads.replicas(id)) + by, real(loads.bytes(id)) + by * real(bytes))
        };
        self.cost_of(loads, from) + self.cost_of(loads, to) - changed(from, -1.0) - changed(to, 1.0)
    }
}

/// Converts a count to `f64`. It is exact up to 2⁵³, which is ample, since broker loads are
/// compared with a tolerance of a few percent.
fn real(number: u64) -> f64 {
    number as f64
}

/// Returns the imbalance cost of a replica layout, which rebalancing minimizes. For tests.
#[cfg(test)]
pub(super) fn cost(layout: &Layout) -> f64 {
    let loads = Loads::of(layout);
    let brokers: Vec<BrokerId> = layout.eligible.iter().copied().collect();
    let mean = Mean::of(&loads, &brokers);
    brokers.iter().map(|id| mean.cost_of(&loads, *id)).sum()
}

/// Plans the moves that balance the cluster. Empty if it is balanced enough.
pub(in super::super) fn rebalance(layout: &Layout) -> Vec<Move> {
    let mut target: BTreeMap<&TopicPartition, Vec<BrokerId>> =
        layout.partitions.iter().map(|(name, placed)| (name, placed.replicas.clone())).collect();
    let mut loads = Loads::of(layout);
    for _ in 0..MOVES_MAX {
        let Some((name, replicas)) = best_move(layout, &target, &loads) else { break };
        let bytes = layout.partitions[name].bytes;
        if let Some(current) = target.insert(name, replicas.clone()) {
            loads.remove(&current, bytes);
        }
        loads.add(&replicas, bytes);
    }
    even_leaders(layout, &mut target, &mut loads);
    target
        .into_iter()
        .filter_map(|(name, to)| {
            let placed = &layout.partitions[name];
            (placed.replicas != to).then(|| Move {
                partition: name.clone(),
                from: placed.replicas.clone(),
                to,
                bytes: placed.bytes,
            })
        })
        .collect()
}

/// Finds the next replica move of a rebalance. It prefers the most loaded broker as the source, and
/// the least loaded broker as the destination.
fn best_move<'a>(
    layout: &Layout,
    target: &BTreeMap<&'a TopicPartition, Vec<BrokerId>>,
    loads: &Loads,
) -> Option<(&'a TopicPartition, Vec<BrokerId>)> {
    let mut brokers: Vec<BrokerId> = layout.eligible.iter().copied().collect();
    let mean = Mean::of(loads, &brokers);
    brokers.sort_by_key(|id| (loads.weight(*id), *id));
    for (at, from) in brokers.iter().copied().enumerate().rev() {
        for to in brokers.iter().copied().take(at) {
            let mut best: Option<(f64, &TopicPartition, Vec<BrokerId>)> = None;
            for (name, replicas) in target {
                if !replicas.contains(&from) || replicas.contains(&to) {
                    continue;
                }
                let gain = mean.gain(loads, from, to, layout.partitions[*name].bytes);
                let is_better = best.as_ref().is_none_or(|(most, ..)| gain > *most);
                if gain < GAIN_MIN || !is_better {
                    continue;
                }
                let replace = |id: &BrokerId| if *id == from { to } else { *id };
                let moved: Vec<BrokerId> = replicas.iter().map(replace).collect();
                if layout.spread(&moved) >= layout.spread(replicas) {
                    best = Some((gain, *name, moved));
                }
            }
            if let Some((_, name, moved)) = best {
                return Some((name, moved));
            }
        }
    }
    None
}

/// Balances preferred leaders by reordering replica lists, which copies no data. A partition's
/// leadership passes to another of its eligible replicas whenever that broker leads at least two
/// partitions fewer than the current leader.
fn even_leaders(
    layout: &Layout,
    target: &mut BTreeMap<&TopicPartition, Vec<BrokerId>>,
    loads: &mut Loads,
) {
    // Terminates because each swap lowers the sum of squares.
    loop {
        let mut brokers: Vec<BrokerId> = layout.eligible.iter().copied().collect();
        brokers.sort_by_key(|id| (Reverse(loads.leaders(*id)), *id));
        let exchange = brokers.iter().find_map(|from| {
            let led = target.iter().filter(|(_, replicas)| replicas.first() == Some(from));
            let options = led.flat_map(|(name, replicas)| {
                let others = replicas.iter().skip(1);
                let fit = others.filter(|id| {
                    layout.eligible.contains(id) && loads.leaders(**id) + 1 < loads.leaders(*from)
                });
                fit.map(move |id| (*name, *id))
            });
            options.min_by_key(|(name, id)| (loads.leaders(*id), *id, *name))
        });
        let Some((name, first)) = exchange else { return };
        let bytes = layout.partitions[name].bytes;
        let Some(replicas) = target.get_mut(name) else { return };
        loads.remove(replicas, bytes);
        if let Some(at) = replicas.iter().position(|id| *id == first) {
            replicas.swap(0, at);
        }
        loads.add(replicas, bytes);
    }
}
