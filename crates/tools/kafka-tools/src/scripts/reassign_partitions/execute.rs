//! `--execute` and `--cancel`: start or cancel a reassignment.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use keld_client::Admin;
use keld_env::Env;
use keld_types::{BrokerId, ErrorCode, TopicName, TopicPartition};

use super::json_files::{Plan, Replica};
use super::verify::{DirectoryMove, directory_moves};
use super::{Replicas, as_json, clear_throttles, describe_replica_dirs, failure_lines, replicas};
use keld_ops::command_error::{Failure, Outcome};
use keld_ops::kafka_error_messages::kafka_message;
use keld_ops::replication_throttle;
use keld_ops::shared_arguments::joined;
use keld_terminal::stdio::Terminal;

/// The default timeout for starting log directory moves.
pub(super) const TIMEOUT_MS: u64 = 10_000;

/// The backoff between attempts to start a replica's move to another log directory. The replica
/// must exist on the broker first.
const TRY_INTERVAL: Duration = Duration::from_millis(100);

/// The throttles and constraints under which a partition reassignment plan is executed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    /// Inter-broker throttle in bytes per second per broker.
    pub(super) between_brokers: Option<u64>,
    /// The throttle for moving replicas between a broker's log directories, in bytes per second.
    pub(super) between_directories: Option<u64>,
    pub(super) timeout_ms: u64,
    /// Whether the reassignment may start although other reassignments are in progress.
    pub(super) is_additional: bool,
    /// Whether to reject changes of the replication factor.
    pub(super) keep_factor: bool,
}

pub(super) async fn execute(
    terminal: &mut Terminal,
    env: &Env,
    admin: &Admin,
    plan: Plan,
    limits: Limits,
) -> Outcome {
    plan.check()?;
    let under_way = admin.list_reassignments(None).await?;
    if !limits.is_additional && !under_way.is_empty() {
        return Err(Failure::failed(
            "Cannot execute because there is an existing partition assignment.  Use --additional to override this and create a new partition assignment in addition to the existing one. The --additional flag can also be used to change the throttle by resubmitting the current reassignment.",
        ));
    }
    let proposed: Replicas = plan.partitions.iter().cloned().collect();
    let living = check_brokers(admin, &proposed).await?;
    let present = present(admin, &proposed).await?;
    terminal.line(format!(
        "Current partition replica assignment\n\n{}\n\nSave this to use as the --reassignment-json-file option during rollback",
        as_json(&present, &describe_replica_dirs(admin, &present).await?)
    ));
    if limits.between_brokers.is_some() || limits.between_directories.is_some() {
        terminal.line("Warning: You must run --verify periodically, until the reassignment completes, to ensure the throttle is removed.");
    }
    if let Some(rate) = limits.between_brokers {
        let movements = replication_throttle::movements(&under_way, &proposed, &present);
        replication_throttle::limit(admin, &movements, &living, rate).await?;
        terminal.line(format!("The inter-broker throttle limit was set to {rate} B/s"));
    }
    if let Some(rate) = limits.between_directories {
        let brokers = plan.directories.keys().map(|replica| replica.broker).collect();
        replication_throttle::limit_directories(admin, &brokers, rate).await?;
        terminal.line(format!("The replica-alter-dir throttle limit was set to {rate} B/s"));
    }
    let targets = proposed.iter().map(|(name, ids)| (name.clone(), Some(ids.clone()))).collect();
    let answers = if limits.keep_factor {
        admin.alter_reassignments_keeping_factor(&targets).await?
    } else {
        admin.alter_reassignments(&targets).await?
    };
    let refused = failure_lines(&answers);
    if !refused.is_empty() {
        return Err(Failure::failed(format!(
            "Error reassigning partition(s):\n{}",
            refused.join("\n")
        )));
    }
    terminal.line(format!(
        "Successfully started partition reassignment{} for {}",
        if proposed.len() == 1 { "" } else { "s" },
        joined(proposed.keys(), ",")
    ));
    move_directories(terminal, env, admin, plan.directories, limits.timeout_ms).await
}

/// Returns the IDs of the live brokers. Fails if the `proposed` replica assignment names a broker
/// that is not live.
async fn check_brokers(admin: &Admin, proposed: &Replicas) -> Result<BTreeSet<BrokerId>, Failure> {
    let cluster = admin.describe_cluster(false).await?;
    let living: BTreeSet<BrokerId> =
        cluster.brokers.iter().map(|broker| BrokerId::new(broker.broker_id)).collect();
    let mut named = proposed.values().flatten();
    match named.find(|id| !living.contains(id)) {
        None => Ok(living),
        Some(id) => Err(Failure::failed(format!("Error: Unknown broker id {id}"))),
    }
}

/// Returns the current replicas of the partitions in `proposed`. Fails if a partition does not
/// exist.
async fn present(admin: &Admin, proposed: &Replicas) -> Result<Replicas, Failure> {
    let topics: BTreeSet<TopicName> = proposed.keys().map(|name| name.topic.clone()).collect();
    let mut found = replicas(admin, &topics.into_iter().collect::<Vec<_>>()).await?;
    found.retain(|name, _| proposed.contains_key(name));
    let missing: Vec<&TopicPartition> =
        proposed.keys().filter(|name| !found.contains_key(name)).collect();
    if missing.is_empty() {
        return Ok(found);
    }
    Err(Failure::failed(format!(
        "Error: org.apache.kafka.common.errors.UnknownTopicOrPartitionException: Unable to find partition: {}",
        joined(missing, ", ")
    )))
}

/// Requests log directory moves, retrying for replicas that are not on their broker yet.
async fn move_directories(
    terminal: &mut Terminal,
    env: &Env,
    admin: &Admin,
    mut waiting: BTreeMap<Replica, String>,
    timeout_ms: u64,
) -> Outcome {
    let deadline = env.clock.monotonic() + Duration::from_millis(timeout_ms);
    while !waiting.is_empty() {
        let mut asked: BTreeMap<BrokerId, BTreeMap<String, Vec<TopicPartition>>> = BTreeMap::new();
        for (replica, directory) in &waiting {
            let of_broker = asked.entry(replica.broker).or_default();
            of_broker.entry(directory.clone()).or_default().push(replica.partition.clone());
        }
        for (broker, moves) in asked {
            for (partition, answer) in admin.alter_replica_log_dirs(broker, &moves).await? {
                let replica = Replica { broker, partition };
                match answer {
                    Ok(()) => {
                        let directory = waiting.remove(&replica).unwrap_or_default();
                        terminal.line(format!(
                            "Successfully started moving log directory to {directory} for replica {} with broker {broker} ",
                            replica.partition
                        ));
                    }
                    Err(error) if error.code == ErrorCode::REPLICA_NOT_AVAILABLE => {}
                    Err(error) => {
                        return Err(Failure::failed(format!(
                            "Error: Failed to alter dir for {replica}: {}",
                            kafka_message(&error)
                        )));
                    }
                }
            }
        }
        if waiting.is_empty() {
            break;
        }
        if env.clock.monotonic() >= deadline {
            return Err(Failure::failed(format!(
                "Timed out before log directory move{} could be started for: {}",
                if waiting.len() == 1 { "" } else { "s" },
                joined(waiting.keys(), ",")
            )));
        }
        env.clock.sleep_until(env.clock.monotonic() + TRY_INTERVAL).await;
    }
    Ok(())
}

pub(super) async fn cancel(
    terminal: &mut Terminal,
    env: &Env,
    admin: &Admin,
    plan: &Plan,
    keep_throttles: bool,
    timeout_ms: u64,
) -> Outcome {
    let names: Vec<TopicPartition> = plan.partitions.iter().map(|(name, _)| name.clone()).collect();
    let under_way = admin.list_reassignments(Some(&names)).await?;
    if under_way.is_empty() {
        terminal.line("None of the specified partition reassignments are active.");
    } else {
        let plural = if under_way.len() == 1 { "" } else { "s" };
        let targets = under_way.keys().map(|name| (name.clone(), None)).collect();
        let refused = failure_lines(&admin.alter_reassignments(&targets).await?);
        if !refused.is_empty() {
            return Err(Failure::failed(format!(
                "Error cancelling partition reassignment{plural} for:\n{}",
                refused.join("\n")
            )));
        }
        terminal.line(format!(
            "Successfully cancelled partition reassignment{plural} for: {}",
            joined(under_way.keys(), ",")
        ));
    }
    let back: BTreeMap<Replica, String> = directory_moves(admin, plan)
        .await?
        .into_iter()
        .filter_map(|(replica, state)| match state {
            DirectoryMove::Active { current, .. } => Some((replica, current)),
            DirectoryMove::NowhereFound
            | DirectoryMove::Cancelled { .. }
            | DirectoryMove::Completed => None,
        })
        .collect();
    if back.is_empty() {
        // Kafka's tool prints no newline here.
        terminal.print("None of the specified partition moves are active.");
    } else {
        move_directories(terminal, env, admin, back, timeout_ms).await?;
    }
    if keep_throttles { Ok(()) } else { clear_throttles(terminal, admin, plan).await }
}
