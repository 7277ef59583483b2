//! `kafka-reassign-partitions`: moves replicas between brokers and log directories.
//!
//! As in Kafka's tool, errors are also printed on standard output.

mod assignment;
mod execute;
mod json_files;
mod verify;

use std::collections::{BTreeMap, BTreeSet};

use keld_client::{Admin, ApiError, Reassignment};
use keld_env::Env;
use keld_types::{BrokerId, ErrorCode, PartitionIndex, TopicName, TopicPartition};
use serde_json::{Value, json};

use crate::options::{OptionSpec, Options, flag, value};
use crate::scripts::connection::admin_by_options;
use keld_ops::command_error::{Failure, Outcome};
use keld_ops::input_files;
use keld_ops::kafka_error_messages::kafka_message;
use keld_ops::replication_throttle;
use keld_ops::shared_arguments::{joined, properties};
use keld_terminal::stdio::Terminal;

pub(super) const PURPOSE: &str = "This tool helps to move topic partitions between replicas.";

pub(super) const SPECS: &[OptionSpec] = &[
    flag("verify", "Check whether the reassignment has completed, and if so remove its throttles."),
    flag("generate", "Propose a reassignment; nothing is changed."),
    flag("execute", "Start the reassignment."),
    flag("cancel", "Cancel a reassignment in progress."),
    flag("list", "List all reassignments in progress."),
    value("bootstrap-server", "host:port,...", "The brokers to connect to."),
    value(
        "bootstrap-controller",
        "host:port,...",
        "The controllers to connect to, for --list and --cancel.",
    ),
    value("command-config", "file", "Properties file with client configs."),
    value(
        "reassignment-json-file",
        "file",
        "{\"version\":1,\"partitions\":[{\"topic\":\"foo\",\"partition\":1,\"replicas\":[1,2,3],\"log_dirs\":[\"any\",\"any\",\"any\"]}]}",
    ),
    value("topics-to-move-json-file", "file", "{\"version\":1,\"topics\":[{\"topic\":\"foo\"}]}"),
    value("broker-list", "0,1,2", "The brokers to move the topics to, for --generate."),
    flag("disable-rack-aware", "Disable rack-aware assignment."),
    value("throttle", "bytes/s", "Throttle for replication between brokers, in bytes per second."),
    value(
        "replica-alter-log-dirs-throttle",
        "bytes/s",
        "Throttle for moves between log directories, in bytes per second.",
    ),
    value("timeout", "ms", "Milliseconds to wait for log directory moves to start."),
    flag("additional", "Add to the reassignments in progress, or change their throttle."),
    flag("preserve-throttles", "Do not change throttles."),
    flag("disallow-replication-factor-change", "Reject changes to the replication factor."),
];

const ACTIONS: [&str; 5] = ["generate", "execute", "verify", "cancel", "list"];

/// Each action of `kafka-reassign-partitions` with its required and its optional command-line
/// options. The connection options are not listed.
const RULES: [(&str, &[&str], &[&str]); 5] = [
    ("generate", &["topics-to-move-json-file", "broker-list"], &["disable-rack-aware"]),
    (
        "execute",
        &["reassignment-json-file"],
        &[
            "additional",
            "throttle",
            "replica-alter-log-dirs-throttle",
            "timeout",
            "disallow-replication-factor-change",
        ],
    ),
    ("verify", &["reassignment-json-file"], &["preserve-throttles"]),
    ("cancel", &["reassignment-json-file"], &["preserve-throttles", "timeout"]),
    ("list", &[], &[]),
];

/// Replicas by partition.
type Replicas = BTreeMap<TopicPartition, Vec<BrokerId>>;

pub(super) async fn run(terminal: &mut Terminal, env: &Env, options: &Options) -> Outcome {
    let action = check(options)?;
    let outcome = act(terminal, env, options, action).await;
    match outcome {
        Err(Failure::Failed { message, hint, .. }) => {
            terminal.line(message);
            if let Some(hint) = hint {
                terminal.error(format!("hint: {hint}"));
            }
            Err(Failure::Silent)
        }
        other => other,
    }
}

fn check(options: &Options) -> Result<&'static str, Failure> {
    let action = options.exactly_one(
        &ACTIONS,
        "Command must include exactly one action: --generate, --execute, --verify, --cancel, --list",
    )?;
    match (options.has("bootstrap-server"), options.has("bootstrap-controller")) {
        (true, true) => {
            return Err(Failure::usage(
                "Please don't specify both --bootstrap-server and --bootstrap-controller",
            ));
        }
        (false, false) => {
            return Err(Failure::usage(
                "Please specify either --bootstrap-server or --bootstrap-controller",
            ));
        }
        (true, false) | (false, true) => {}
    }
    let rule = RULES.iter().find(|(name, ..)| *name == action);
    let (needed, allowed) =
        rule.map_or((&[][..], &[][..]), |(_, needed, allowed)| (needed, allowed));
    for name in needed {
        options.required(name)?;
    }
    let address = match action {
        "list" | "cancel" => &["bootstrap-server", "bootstrap-controller"][..],
        _ => &["bootstrap-server"],
    };
    for spec in SPECS {
        let is_fit = spec.name == action
            || spec.name == "command-config"
            || [needed, allowed, address].iter().any(|names| names.contains(&spec.name));
        if options.has(spec.name) && !is_fit {
            return Err(Failure::usage(format!(
                "Option \"[{}]\" can't be used with action \"[{action}]\"",
                spec.name
            )));
        }
    }
    Ok(action)
}

async fn act(terminal: &mut Terminal, env: &Env, options: &Options, action: &str) -> Outcome {
    let read = |name: &str| {
        let text = input_files::text(options.required(name)?);
        text.map_err(|failure| Failure::failed(format!("Error: {}", failure.message())))
    };
    let settings = properties(options.get("command-config"))?;
    let admin = admin_by_options(env, options, &settings, "reassign-partitions-tool").await?;
    match action {
        "generate" => {
            let topics = json_files::topics(&read("topics-to-move-json-file")?)?;
            let brokers = json_files::brokers(options.required("broker-list")?)?;
            let by_rack = !options.has("disable-rack-aware");
            generate(terminal, env, &admin, (&topics, &brokers), by_rack).await
        }
        "execute" => {
            let plan = json_files::Plan::parse(&read("reassignment-json-file")?)?;
            let limits = execute::Limits {
                between_brokers: rate(options, "throttle")?,
                between_directories: rate(options, "replica-alter-log-dirs-throttle")?,
                timeout_ms: options.number("timeout")?.unwrap_or(execute::TIMEOUT_MS),
                is_additional: options.has("additional"),
                keep_factor: options.has("disallow-replication-factor-change"),
            };
            execute::execute(terminal, env, &admin, plan, limits).await
        }
        "verify" => {
            let plan = json_files::Plan::parse(&read("reassignment-json-file")?)?;
            let keep = options.has("preserve-throttles");
            verify::verify(terminal, &admin, &plan, keep).await
        }
        "cancel" => {
            let plan = json_files::Plan::parse(&read("reassignment-json-file")?)?;
            let keep = options.has("preserve-throttles");
            if options.has("bootstrap-controller") && !keep {
                return Err(Failure::failed(
                    "Error: broker throttles cannot be removed through a controller",
                )
                .with_hint("use --bootstrap-server, or add --preserve-throttles"));
            }
            let timeout_ms = options.number("timeout")?.unwrap_or(execute::TIMEOUT_MS);
            execute::cancel(terminal, env, &admin, &plan, keep, timeout_ms).await
        }
        _ => list(terminal, &admin).await,
    }
}

/// Parses a throttle rate. A negative rate, Kafka's default, means no throttle.
fn rate(options: &Options, name: &str) -> Result<Option<u64>, Failure> {
    let rate: Option<i64> = options.number(name)?;
    Ok(rate.and_then(|rate| u64::try_from(rate).ok()))
}

async fn list(terminal: &mut Terminal, admin: &Admin) -> Outcome {
    terminal.line(listed(&admin.list_reassignments(None).await?));
    Ok(())
}

fn listed(reassignments: &BTreeMap<TopicPartition, Reassignment>) -> String {
    let part = |name: &str, ids: &[BrokerId]| match ids.len() {
        0 => String::new(),
        _ => format!(" {name}: {}.", joined(ids, ",")),
    };
    let line = |(partition, moving): (&TopicPartition, &Reassignment)| {
        format!(
            "{partition}: replicas: {}.{}{}",
            joined(&moving.replicas, ","),
            part("adding", &moving.adding),
            part("removing", &moving.removing)
        )
    };
    if reassignments.is_empty() {
        return "No partition reassignments found.".to_owned();
    }
    let lines: Vec<String> = reassignments.iter().map(line).collect();
    format!("Current partition reassignments:\n{}", lines.join("\n"))
}

async fn generate(
    terminal: &mut Terminal,
    env: &Env,
    admin: &Admin,
    (topics, brokers): (&[TopicName], &[BrokerId]),
    by_rack: bool,
) -> Outcome {
    let present = replicas(admin, topics).await?;
    let cluster = admin.describe_cluster(false).await?;
    let racks: BTreeMap<BrokerId, Option<String>> = cluster
        .brokers
        .iter()
        .map(|broker| {
            let rack = broker.rack.as_deref().filter(|_| by_rack).map(str::to_owned);
            (BrokerId::new(broker.broker_id), rack)
        })
        .filter(|(id, _)| brokers.contains(id))
        .collect();
    let rackless = racks.values().filter(|rack| rack.is_none()).count();
    if rackless != 0 && rackless != racks.len() {
        return Err(Failure::failed(
            "Error: Not all brokers have rack information. Add --disable-rack-aware in command line to make replica assignment without rack information.",
        ));
    }
    let mut proposed = Replicas::new();
    for topic in topics {
        let start = TopicPartition::new(topic.clone(), PartitionIndex::new(0));
        let of_topic: Vec<_> =
            present.range(start..).take_while(|(name, _)| name.topic == *topic).collect();
        let Some((_, first)) = of_topic.first() else { continue };
        if first.len() > racks.len() {
            return Err(Failure::failed(format!(
                "Error: Replication factor: {} larger than available brokers: {}.",
                first.len(),
                racks.len()
            )));
        }
        let starts = assignment::Starts::random(env, racks.len());
        let assigned = assignment::assign(&racks, of_topic.len(), first.len(), starts);
        proposed.extend(
            of_topic.iter().zip(assigned).map(|((name, _), replicas)| ((*name).clone(), replicas)),
        );
    }
    let replica_dirs = describe_replica_dirs(admin, &present).await?;
    let (present, proposed) =
        (as_json(&present, &replica_dirs), as_json(&proposed, &BTreeMap::new()));
    terminal.line(format!("Current partition replica assignment\n{present}\n"));
    terminal.line(format!("Proposed partition reassignment configuration\n{proposed}"));
    Ok(())
}

/// Replicas of every partition of these topics.
async fn replicas(admin: &Admin, topics: &[TopicName]) -> Result<Replicas, Failure> {
    let mut found = Replicas::new();
    for (name, topic) in admin.describe_topics(topics).await? {
        let topic = topic.map_err(|error| match error.code {
            ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => Failure::failed(format!(
                "Error: org.apache.kafka.common.errors.UnknownTopicOrPartitionException: Topic {name} not found."
            )),
            _ => Failure::failed(format!("Error: {}", kafka_message(&error))),
        })?;
        found.extend(topic.partitions.into_iter().map(|partition| {
            (TopicPartition::new(name.clone(), partition.index), partition.replicas)
        }));
    }
    Ok(found)
}

/// Looks up the log directories of these replicas on live brokers.
async fn describe_replica_dirs(
    admin: &Admin,
    replicas: &Replicas,
) -> Result<BTreeMap<json_files::Replica, verify::ReplicaDirs>, Failure> {
    let cluster = admin.describe_cluster(false).await?;
    let living: BTreeSet<BrokerId> =
        cluster.brokers.iter().map(|broker| BrokerId::new(broker.broker_id)).collect();
    let replicas = replicas.iter().flat_map(|(name, ids)| {
        let living = ids.iter().filter(|id| living.contains(id));
        living.map(|id| json_files::Replica { broker: *id, partition: name.clone() })
    });
    verify::replica_dirs(admin, replicas.collect()).await
}

/// Formats replicas for `--reassignment-json-file`. An unknown log directory is written as `any`.
fn as_json(
    replicas: &Replicas,
    replica_dirs: &BTreeMap<json_files::Replica, verify::ReplicaDirs>,
) -> Value {
    let directory_of = |name: &TopicPartition, id: BrokerId| {
        let replica = json_files::Replica { broker: id, partition: name.clone() };
        let place = replica_dirs.get(&replica).and_then(|(current, _)| current.clone());
        place.unwrap_or_else(|| json_files::ANY.to_owned())
    };
    let partitions: Vec<Value> = replicas
        .iter()
        .map(|(name, ids)| {
            json!({
                "topic": name.topic.as_str(),
                "partition": name.partition.get(),
                "replicas": ids.iter().map(|id| id.get()).collect::<Vec<_>>(),
                "log_dirs": ids.iter().map(|id| directory_of(name, *id)).collect::<Vec<_>>(),
            })
        })
        .collect();
    json!({ "version": 1, "partitions": partitions })
}

/// Formats one line for each partition that failed.
fn failure_lines(answers: &BTreeMap<TopicPartition, Result<(), ApiError>>) -> Vec<String> {
    let refused = answers.iter().filter_map(|(name, answer)| Some((name, answer.as_ref().err()?)));
    refused.map(|(name, error)| format!("{name}: {}", kafka_message(error))).collect()
}

/// Removes the replication throttles that executing the reassignment `plan` could have set.
async fn clear_throttles(
    terminal: &mut Terminal,
    admin: &Admin,
    plan: &json_files::Plan,
) -> Outcome {
    let cluster = admin.describe_cluster(false).await?;
    let living: BTreeSet<BrokerId> =
        cluster.brokers.iter().map(|broker| BrokerId::new(broker.broker_id)).collect();
    let brokers: BTreeSet<BrokerId> =
        living.iter().chain(plan.partitions.iter().flat_map(|(_, ids)| ids)).copied().collect();
    let plural = |number: usize| if number == 1 { "" } else { "s" };
    terminal.line(format!(
        "Clearing broker-level throttles on broker{} {}",
        plural(brokers.len()),
        joined(&brokers, ",")
    ));
    // An offline broker cannot be reconfigured, and it replicates nothing.
    replication_throttle::clear_brokers(admin, &living).await?;
    let topics: BTreeSet<TopicName> =
        plan.partitions.iter().map(|(name, _)| name.topic.clone()).collect();
    terminal.line(format!(
        "Clearing topic-level throttles on topic{} {}",
        plural(topics.len()),
        joined(&topics, ",")
    ));
    replication_throttle::clear_topics(admin, &topics).await
}

#[cfg(test)]
mod tests {
    use keld_types::PartitionIndex;

    use super::*;

    fn ids(ids: &[i32]) -> Vec<BrokerId> {
        ids.iter().copied().map(BrokerId::new).collect()
    }

    fn name(topic: &str, index: i32) -> TopicPartition {
        TopicPartition::new(TopicName::new(topic), PartitionIndex::new(index))
    }

    #[test]
    fn options_are_validated_per_action() {
        let check = |words: &[&str]| {
            let words: Vec<String> = words.iter().map(|word| (*word).to_owned()).collect();
            let options = Options::parse(SPECS, &words).expect("known options");
            check(&options).map_err(|failure| failure.message().to_owned())
        };
        assert_eq!(check(&["--list", "--bootstrap-controller", "c:1"]), Ok("list"));
        assert_eq!(
            check(&["--list", "--verify"]).expect_err("refused"),
            "Command must include exactly one action: --generate, --execute, --verify, --cancel, --list"
        );
        assert_eq!(
            check(&["--list"]).expect_err("refused"),
            "Please specify either --bootstrap-server or --bootstrap-controller"
        );
        let server = ["--bootstrap-server", "b:1"];
        let with = |more: &[&str]| check(&[&server[..], more].concat());
        assert_eq!(
            with(&["--execute"]).expect_err("refused"),
            "Missing required argument \"[reassignment-json-file]\""
        );
        assert_eq!(
            with(&["--verify", "--reassignment-json-file", "f", "--throttle", "5"])
                .expect_err("refused"),
            "Option \"[throttle]\" can't be used with action \"[verify]\""
        );
        let all = ["--execute", "--reassignment-json-file", "f", "--throttle", "5", "--additional"];
        assert_eq!(with(&all), Ok("execute"));
    }

    #[test]
    fn reassignments_are_listed_as_kafka_lists_them() {
        assert_eq!(listed(&BTreeMap::new()), "No partition reassignments found.");
        let moving =
            Reassignment { replicas: ids(&[1, 2, 3]), adding: ids(&[3]), removing: ids(&[1]) };
        let only_order = Reassignment { replicas: ids(&[1]), ..Reassignment::default() };
        assert_eq!(
            listed(&[(name("b", 0), moving), (name("a", 10), only_order)].into()),
            "Current partition reassignments:\na-10: replicas: 1.\nb-0: replicas: 1,2,3. adding: 3. removing: 1."
        );
    }

    #[test]
    fn plans_round_trip_through_json() {
        let replicas: Replicas = [(name("a", 1), ids(&[1, 2]))].into();
        let text = as_json(&replicas, &BTreeMap::new()).to_string();
        assert_eq!(
            text,
            r#"{"version":1,"partitions":[{"topic":"a","partition":1,"replicas":[1,2],"log_dirs":["any","any"]}]}"#
        );
        let plan = json_files::Plan::parse(&text).expect("readable");
        assert_eq!(plan.partitions, replicas.into_iter().collect::<Vec<_>>());
    }
}
