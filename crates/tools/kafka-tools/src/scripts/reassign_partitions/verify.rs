//! `--verify`: reports a plan's progress and removes the throttles once it is done.

use std::collections::{BTreeMap, BTreeSet};

use keld_client::Admin;
use keld_types::{BrokerId, TopicName, TopicPartition};

use super::clear_throttles;
use super::json_files::{Plan, Replica};
use keld_ops::command_error::{Failure, Outcome};
use keld_ops::shared_arguments::joined;
use keld_terminal::stdio::Terminal;

/// The state of a replica's move to a log directory.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum DirectoryMove {
    /// The broker does not report the replica in any of its log directories.
    NowhereFound,
    /// The replica is being copied from the log directory `current` to the log directory `future`.
    Active { current: String, future: String },
    /// The replica is in the log directory `current`, which is not its target, and it is not being
    /// moved.
    Cancelled { current: String },
    /// The replica has arrived in its target log directory.
    Completed,
}

/// A replica's current and future log directories.
pub(super) type ReplicaDirs = (Option<String>, Option<String>);

/// Queries the brokers for the replicas' log directories.
pub(super) async fn replica_dirs(
    admin: &Admin,
    replicas: Vec<Replica>,
) -> Result<BTreeMap<Replica, ReplicaDirs>, Failure> {
    let mut asked: BTreeMap<BrokerId, Vec<TopicPartition>> = BTreeMap::new();
    for replica in replicas {
        asked.entry(replica.broker).or_default().push(replica.partition);
    }
    let mut replica_dirs: BTreeMap<Replica, ReplicaDirs> = BTreeMap::new();
    for (broker, partitions) in asked {
        let found = admin.describe_log_dirs(&[broker], Some(&partitions)).await?;
        for directory in found.into_values().flatten() {
            for topic in &directory.topics {
                for partition in &topic.partitions {
                    let index = keld_types::PartitionIndex::new(partition.partition_index);
                    let name = TopicPartition::new(TopicName::new(topic.name.as_str()), index);
                    let place =
                        replica_dirs.entry(Replica { broker, partition: name }).or_default();
                    let slot = if partition.is_future_key { &mut place.1 } else { &mut place.0 };
                    *slot = Some(directory.log_dir.to_string());
                }
            }
        }
    }
    Ok(replica_dirs)
}

/// Returns the state of each replica move between log directories that the reassignment plan asks
/// for.
pub(super) async fn directory_moves(
    admin: &Admin,
    plan: &Plan,
) -> Result<BTreeMap<Replica, DirectoryMove>, Failure> {
    let mut replica_dirs = replica_dirs(admin, plan.directories.keys().cloned().collect()).await?;
    let moves = plan.directories.iter().map(|(replica, wanted)| {
        let (current, future) = replica_dirs.remove(replica).unwrap_or_default();
        let state = match (current, future) {
            (None, _) => DirectoryMove::NowhereFound,
            (Some(current), Some(future)) => DirectoryMove::Active { current, future },
            (Some(current), None) if current == *wanted => DirectoryMove::Completed,
            (Some(current), None) => DirectoryMove::Cancelled { current },
        };
        (replica.clone(), state)
    });
    Ok(moves.collect())
}

pub(super) async fn verify(
    terminal: &mut Terminal,
    admin: &Admin,
    plan: &Plan,
    keep_throttles: bool,
) -> Outcome {
    let under_way = admin.list_reassignments(None).await?;
    let resting: BTreeSet<TopicName> = plan
        .partitions
        .iter()
        .filter(|(name, _)| !under_way.contains_key(name))
        .map(|(name, _)| name.topic.clone())
        .collect();
    let resting: Vec<TopicName> = resting.into_iter().collect();
    let mut present = BTreeMap::new();
    // A missing topic has no replicas.
    for topic in admin.describe_topics(&resting).await.unwrap_or_default().into_values().flatten() {
        for partition in topic.partitions {
            present.insert(
                TopicPartition::new(topic.name.clone(), partition.index),
                partition.replicas,
            );
        }
    }
    terminal.line("Status of partition reassignment:");
    let mut wanted: Vec<_> = plan.partitions.iter().collect();
    wanted.sort();
    for (name, target) in wanted {
        let current = present.get(name).map(Vec::as_slice).unwrap_or_default();
        terminal.line(if under_way.contains_key(name) {
            format!("Reassignment of partition {name} is still in progress.")
        } else if current == target.as_slice() {
            format!("Reassignment of partition {name} is completed.")
        } else {
            format!(
                "There is no active reassignment of partition {name}, but replica set is {} rather than {}.",
                joined(current, ","),
                joined(target, ",")
            )
        });
    }
    let moves = directory_moves(admin, plan).await?;
    let lines: Vec<String> = moves
        .iter()
        .map(|(replica, state)| line(replica, state, plan.directories.get(replica)))
        .collect();
    terminal.line(lines.join("\n"));
    let is_moving = moves.values().any(|state| matches!(state, DirectoryMove::Active { .. }));
    if under_way.is_empty() && !is_moving && !keep_throttles {
        clear_throttles(terminal, admin, plan).await?;
    }
    Ok(())
}

fn line(replica: &Replica, state: &DirectoryMove, wanted: Option<&String>) -> String {
    let Replica { broker, partition } = replica;
    let wanted = wanted.map(String::as_str).unwrap_or_default();
    match state {
        DirectoryMove::NowhereFound => format!(
            "Partition {partition} is not found in any live log dir on broker {broker}. There is likely an offline log directory on the broker."
        ),
        DirectoryMove::Active { future, .. } if future == wanted => {
            format!("Reassignment of replica {replica} is still in progress.")
        }
        DirectoryMove::Active { future, .. } => format!(
            "Partition {partition} on broker {broker} is being moved to log dir {future} instead of {wanted}."
        ),
        DirectoryMove::Cancelled { current } => format!(
            "Partition {partition} on broker {broker} is not being moved from log dir {current} to {wanted}."
        ),
        DirectoryMove::Completed => {
            format!("Reassignment of replica {replica} completed successfully.")
        }
    }
}
