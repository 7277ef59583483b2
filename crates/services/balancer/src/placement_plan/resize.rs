//! Plans a change of a topic's replication factor.

use std::cmp::Reverse;

use keld_types::{BrokerId, TopicName, TopicPartition};

use super::reason::Reason;
use super::{Assignment, Layout, Loads, Move};

/// Why a topic cannot get a replication factor.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ResizeError {
    /// Fewer brokers are eligible than the replication factor needs.
    #[error("only {brokers} of the brokers can hold a replica of {partition}")]
    TooFewBrokers {
        /// The first partition that cannot be placed.
        partition: TopicPartition,
        /// The number of brokers that can hold it.
        brokers: usize,
    },
    /// A partition has no leader to copy from.
    #[error("partition {0} has no leader")]
    Offline(TopicPartition),
    /// Too few replicas are in sync to remove any.
    #[error("only {in_sync} of the replicas of {partition} are in sync")]
    OutOfSync {
        /// The first such partition.
        partition: TopicPartition,
        /// The size of its ISR.
        in_sync: usize,
    },
}

/// Plans to give every partition of `topic` `factor` replicas, in as many racks as possible.
pub fn resize(layout: &Layout, topic: &TopicName, factor: usize) -> Result<Vec<Move>, ResizeError> {
    let mut loads = Loads::of(layout);
    let mut moves = Vec::new();
    for (name, placed) in layout.partitions.iter().filter(|(name, _)| name.topic == *topic) {
        if placed.replicas.len() == factor {
            continue;
        }
        if placed.leader.is_none() {
            return Err(ResizeError::Offline(name.clone()));
        }
        let mut to = match placed.replicas.len() < factor {
            true => grown(layout, topic, placed, factor, &loads)
                .map_err(|brokers| ResizeError::TooFewBrokers { partition: name.clone(), brokers }),
            false => shrunk(layout, placed, factor, &loads)
                .map_err(|in_sync| ResizeError::OutOfSync { partition: name.clone(), in_sync }),
        }?;
        layout.order_for_leader_rack(topic, &mut to);
        loads.remove(&placed.replicas, placed.bytes);
        loads.add(&to, placed.bytes);
        moves.push(Move {
            partition: name.clone(),
            from: placed.replicas.clone(),
            to,
            bytes: placed.bytes,
            reasons: vec![Reason::ReplicationFactor { from: placed.replicas.len(), to: factor }],
        });
    }
    Ok(moves)
}

/// Returns a partition's replica list, extended to `factor` replicas. It prefers brokers in racks
/// that the partition does not use yet, then those in the leader rack, then the least loaded ones.
///
/// If there are too few eligible brokers, fails with the highest possible replication factor.
fn grown(
    layout: &Layout,
    topic: &TopicName,
    placed: &Assignment,
    factor: usize,
    loads: &Loads,
) -> Result<Vec<BrokerId>, usize> {
    let mut replicas = placed.replicas.clone();
    while replicas.len() < factor {
        let others = layout.eligible.iter().copied().filter(|id| !replicas.contains(id));
        let racks = |id: BrokerId| layout.spread(&[&replicas[..], &[id]].concat());
        let lacks_rack = |id| layout.lacks_leader_rack(topic, &[&replicas[..], &[id]].concat());
        let best =
            others.min_by_key(|id| (Reverse(racks(*id)), lacks_rack(*id), loads.weight(*id), *id));
        replicas.push(best.ok_or(replicas.len())?);
    }
    Ok(replicas)
}

/// Returns a partition's replica list, reduced to `factor` replicas. It prefers to remove, in this
/// order: out-of-sync replicas, those that share their rack with another, those on brokers that are
/// not eligible for new replicas, followers, and those on the most loaded brokers.
///
/// Fails with the number of in-sync replicas if there are fewer than `factor`, because the
/// controller would then wait for an out-of-sync replica.
fn shrunk(
    layout: &Layout,
    placed: &Assignment,
    factor: usize,
    loads: &Loads,
) -> Result<Vec<BrokerId>, usize> {
    let in_sync = placed.replicas.iter().filter(|id| placed.in_sync.contains(id)).count();
    if in_sync < factor {
        return Err(in_sync);
    }
    let mut replicas = placed.replicas.clone();
    while replicas.len() > factor {
        let without =
            |id: BrokerId| replicas.iter().copied().filter(|it| *it != id).collect::<Vec<_>>();
        let worst = replicas.iter().copied().max_by_key(|id| {
            let is_follower = placed.replicas.first() != Some(id);
            let (racks, is_unwanted) =
                (layout.spread(&without(*id)), !layout.eligible.contains(id));
            (!placed.in_sync.contains(id), racks, is_unwanted, is_follower, loads.weight(*id), *id)
        });
        replicas.retain(|id| Some(*id) != worst);
    }
    Ok(replicas)
}
