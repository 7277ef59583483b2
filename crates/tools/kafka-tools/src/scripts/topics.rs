//! `kafka-topics`: create, list, describe, alter and delete topics.

use std::collections::{BTreeMap, BTreeSet};

use keld_client::{
    Admin, ConfigEntry, ConfigResource, ConfigResourceType, NewTopic, PartitionDescription,
    TopicDescription,
};
use keld_env::Env;
use keld_types::{BrokerId, ErrorCode, PartitionIndex, TopicName};

use super::hidden_topics;
use crate::options::{OptionSpec, Options, flag, value};
use keld_ops::command_error::{Failure, Outcome};
use keld_ops::kafka_error_messages::kafka_message;
use keld_ops::shared_arguments::{
    admin, client_config, meant, properties, topic_name, topic_pattern,
};
use keld_terminal::stdio::Terminal;

pub(super) const PURPOSE: &str = "This tool helps to create, delete, describe, or change a topic.";

pub(super) const SPECS: &[OptionSpec] = &[
    value("bootstrap-server", "host:port", "REQUIRED: the broker to connect to."),
    value("command-config", "file", "Properties file with client configs."),
    flag("list", "List all topics."),
    flag("create", "Create a topic."),
    flag("delete", "Delete topics."),
    flag("alter", "Increase the partition count. To alter configs, use kafka-configs."),
    flag("describe", "Describe topics with their partitions and configs."),
    value("topic", "topic", "Topic name for --create, and a pattern for other actions."),
    value("topic-id", "id", "The id of the topic to describe."),
    value("config", "name=value", "Config of the new topic (repeatable)."),
    value("delete-config", "name", "No longer supported."),
    value("partitions", "count", "Partition count (default: the broker's num.partitions)."),
    value(
        "replication-factor",
        "count",
        "Replication factor (default: the broker's default.replication.factor).",
    ),
    value("replica-assignment", "b:b,b:b", "Explicit replica assignment, instead of the counts."),
    flag("under-replicated-partitions", "Show only under-replicated partitions."),
    flag("unavailable-partitions", "Show only partitions without an available leader."),
    flag("under-min-isr-partitions", "Show only partitions below min.insync.replicas."),
    flag("at-min-isr-partitions", "Show only partitions exactly at min.insync.replicas."),
    flag("topics-with-overrides", "Show only topics with config overrides."),
    flag("if-exists", "Do nothing if there is no such topic."),
    flag("if-not-exists", "Do not fail if the topic already exists."),
    flag("exclude-internal", "Exclude internal topics."),
    value("partition-size-limit-per-response", "count", "Maximum partitions per response."),
];

const ACTIONS: [&str; 5] = ["create", "alter", "list", "describe", "delete"];
const REPORTS: [&str; 4] = [
    "under-replicated-partitions",
    "unavailable-partitions",
    "under-min-isr-partitions",
    "at-min-isr-partitions",
];

pub(super) async fn run(terminal: &mut Terminal, env: &Env, options: &Options) -> Outcome {
    let action = check(terminal, options)?;
    let file = properties(options.get("command-config"))?;
    let bootstrap = options.get("bootstrap-server").unwrap_or_default();
    let admin = admin(env, client_config(bootstrap, &file, "kafka-topics")?);
    let outcome = match action {
        "create" => create(terminal, &admin, options).await,
        "alter" => alter(terminal, &admin, options).await,
        "list" => list(terminal, &admin, options).await,
        "describe" => describe(terminal, &admin, options).await,
        _ => delete(terminal, &admin, options).await,
    };
    match outcome {
        Err(Failure::Failed { message, hint, .. }) => {
            terminal.line(format!("Error while executing topic command : {message}"));
            if let Some(hint) = hint {
                terminal.error(format!("hint: {hint}"));
            }
            Err(Failure::Silent)
        }
        other => other,
    }
}

/// Kafka's tool parses numbers lazily, so an invalid one is an execution error, without the help.
fn number(options: &Options, name: &str) -> Result<Option<i32>, Failure> {
    options.number(name).map_err(|failure| Failure::failed(failure.message()))
}

/// Returns the indexes of `keys` in the order in which a Java `HashMap` would iterate over them, if
/// they were inserted in the given order. The keys must be distinct.
pub(super) fn java_hash_order(keys: &[&str]) -> Vec<usize> {
    let mut capacity = 16;
    while keys.len() > capacity / 4 * 3 {
        capacity *= 2;
    }
    let bucket = |key: &str| {
        let hash = key
            .encode_utf16()
            .fold(0_u32, |hash, unit| hash.wrapping_mul(31).wrapping_add(unit.into()));
        usize::try_from(hash ^ hash >> 16).unwrap_or_default() & (capacity - 1)
    };
    let mut order: Vec<usize> = (0..keys.len()).collect();
    order.sort_by_key(|at| keys.get(*at).map(|key| bucket(key)));
    order
}

fn check(terminal: &mut Terminal, options: &Options) -> Result<&'static str, Failure> {
    let action = options.exactly_one(
        &ACTIONS,
        "Command must include exactly one action: --list, --describe, --create, --alter or --delete",
    )?;
    if options.has("delete-config") {
        terminal.error(
            "delete-config option is no longer supported and deprecated since version 4.0. The \
             config will be fully removed in future releases.",
        );
    }
    if !options.has("bootstrap-server") {
        return Err(Failure::failed("--bootstrap-server must be specified"));
    }
    if action == "describe" && options.has("if-exists") {
        match (options.has("topic"), options.has("topic-id")) {
            (false, false) => {
                return Err(Failure::usage(
                    "--topic or --topic-id is required to describe a topic",
                ));
            }
            (true, true) => terminal.line(
                "Only topic id will be used when both --topic and --topic-id are specified and \
                 topicId is not Uuid.ZERO_UUID",
            ),
            _ => {}
        }
    }
    if action != "list" && action != "describe" {
        options.required("topic")?;
    }
    if action == "alter" {
        if options.has("config") {
            return Err(Failure::usage(
                "Option combination \"[bootstrap-server],[config]\" can't be used with option \
                 \"[alter]\" (To alter topic configurations, the kafka-configs tool can be used.)",
            ));
        }
        options.required("partitions")?;
    }
    let only_with = |name: &str, allowed: &[&str]| {
        let others: Vec<&str> =
            ACTIONS.iter().filter(|action| !allowed.contains(action)).copied().collect();
        options.exclude(name, &others)
    };
    only_with("config", &["alter", "create"])?;
    only_with("partitions", &["alter", "create"])?;
    only_with("replication-factor", &["create"])?;
    only_with("replica-assignment", &["alter", "create"])?;
    if action == "create" {
        options.exclude("replica-assignment", &["partitions", "replication-factor"])?;
    }
    for report in REPORTS {
        only_with(report, &["describe"])?;
        options.exclude(report, &["topics-with-overrides"])?;
    }
    only_with("topics-with-overrides", &["describe"])?;
    only_with("if-exists", &["alter", "delete", "describe"])?;
    only_with("if-not-exists", &["create"])?;
    only_with("exclude-internal", &["list", "describe"])?;
    Ok(action)
}

async fn create(terminal: &mut Terminal, admin: &Admin, options: &Options) -> Outcome {
    let name = options.required("topic")?;
    let mut topic = NewTopic::new(topic_name(name)?);
    for setting in options.all("config") {
        let Some((key, value)) = setting.split_once('=') else {
            return Err(Failure::failed(
                "requirement failed: Invalid topic config: all configs to be added must be in \
                 the format \"key=val\".",
            ));
        };
        topic = topic.with_config(key.trim(), value.trim());
    }
    if name.contains(['.', '_']) {
        terminal.line(
            "WARNING: Due to limitations in metric names, topics with a period ('.') or \
             underscore ('_') could collide. To avoid issues it is best to use either, but not \
             both.",
        );
    }
    topic.partitions = number(options, "partitions")?;
    let factor: Option<i32> = number(options, "replication-factor")?;
    topic.replication_factor = match factor.map(i16::try_from) {
        None => None,
        Some(Ok(factor)) if factor >= 1 => Some(factor),
        Some(_) => {
            return Err(Failure::failed(
                "The replication factor must be between 1 and 32767 inclusive",
            ));
        }
    };
    if topic.partitions.is_some_and(|count| count < 1) {
        return Err(Failure::failed("The partitions must be greater than 0"));
    }
    if let Some(assignment) = options.get("replica-assignment") {
        topic.assignments = parse_assignment(assignment)?;
    }
    let configs = topic.configs.clone();
    let created = admin.create_topics(&[topic], false).await?;
    for result in created.into_values() {
        match result {
            Ok(_) => terminal.line(format!("Created topic {name}.")),
            Err(error)
                if error.code == ErrorCode::TOPIC_ALREADY_EXISTS
                    && options.has("if-not-exists") => {}
            Err(error) => {
                let failure = Failure::failed(kafka_message(&error));
                let configs = configs.iter().map(|(name, value)| (name.as_str(), value.as_str()));
                return Err(match meant(ConfigResourceType::Topic, configs) {
                    Some(hint) if error.code == ErrorCode::INVALID_CONFIG => {
                        failure.with_hint(hint)
                    }
                    _ => failure,
                });
            }
        }
    }
    Ok(())
}

/// Parses a replica assignment such as `1:2,2:3`, which lists the broker IDs of partition 0, then
/// of partition 1, and so on.
fn parse_assignment(text: &str) -> Result<BTreeMap<PartitionIndex, Vec<BrokerId>>, Failure> {
    let mut assignment: BTreeMap<PartitionIndex, Vec<BrokerId>> = BTreeMap::new();
    for (index, part) in (0..).zip(text.split(',')) {
        let brokers: Vec<BrokerId> = part
            .split(':')
            .map(|id| id.trim().parse().map(BrokerId::new))
            .collect::<Result<_, _>>()
            .map_err(|_| Failure::failed(format!("For input string: \"{}\"", part.trim())))?;
        let mut seen = BTreeSet::new();
        let repeated: Vec<String> =
            brokers.iter().filter(|id| !seen.insert(**id)).map(BrokerId::to_string).collect();
        if !repeated.is_empty() {
            return Err(Failure::failed(format!(
                "Partition replica lists may not contain duplicate entries: {}",
                repeated.join(",")
            )));
        }
        let first = assignment.values().next().map_or(brokers.len(), Vec::len);
        if brokers.len() != first {
            let shown: Vec<String> = brokers.iter().map(BrokerId::to_string).collect();
            return Err(Failure::failed(format!(
                "Partition {index} has different replication factor: [{}]",
                shown.join(", ")
            )));
        }
        assignment.insert(PartitionIndex::new(index), brokers);
    }
    Ok(assignment)
}

async fn names(admin: &Admin, options: &Options) -> Result<Vec<TopicName>, Failure> {
    let all = admin.list_topics(!options.has("exclude-internal")).await?;
    let pattern = options.get("topic").map(topic_pattern).transpose()?;
    Ok(all
        .into_iter()
        .map(|topic| topic.name)
        .filter(|name| pattern.as_ref().is_none_or(|pattern| pattern.is_match(name.as_str())))
        .collect())
}

/// Returns the existing topics that the command-line options select. Fails if there are none,
/// unless `--if-exists` is given.
async fn existing(
    terminal: &mut Terminal,
    admin: &Admin,
    options: &Options,
) -> Result<Vec<TopicName>, Failure> {
    let found = names(admin, options).await?;
    hidden_topics::warn(terminal, admin, options.get("topic")).await?;
    match options.get("topic") {
        Some(topic) if found.is_empty() && !topic.is_empty() && !options.has("if-exists") => {
            Err(Failure::failed(format!("Topic '{topic}' does not exist as expected")))
        }
        _ => Ok(found),
    }
}

async fn list(terminal: &mut Terminal, admin: &Admin, options: &Options) -> Outcome {
    let names = names(admin, options).await?;
    if options.has("topic") {
        hidden_topics::warn(terminal, admin, options.get("topic")).await?;
    }
    let names: Vec<&str> = names.iter().map(TopicName::as_str).collect();
    terminal.line(names.join("\n"));
    Ok(())
}

async fn alter(terminal: &mut Terminal, admin: &Admin, options: &Options) -> Outcome {
    let total: i32 = number(options, "partitions")?.unwrap_or_default();
    let assignment = options.get("replica-assignment").map(parse_assignment).transpose()?;
    let topics = existing(terminal, admin, options).await?;
    let described = admin.describe_topics(&topics).await?;
    for topic in &topics {
        let have = match described.get(topic) {
            Some(Ok(description)) => description.partitions.len(),
            _ => 0,
        };
        let new: Option<Vec<Vec<BrokerId>>> =
            assignment.as_ref().map(|all| all.values().skip(have).cloned().collect());
        let result = admin.create_partitions(topic, total, new.as_deref(), false).await?;
        result.map_err(|error| Failure::failed(kafka_message(&error)))?;
    }
    Ok(())
}

async fn delete(terminal: &mut Terminal, admin: &Admin, options: &Options) -> Outcome {
    let topics = existing(terminal, admin, options).await?;
    for result in admin.delete_topics(&topics).await?.into_values() {
        result.map_err(|error| Failure::failed(kafka_message(&error)))?;
    }
    Ok(())
}

async fn describe(terminal: &mut Terminal, admin: &Admin, options: &Options) -> Outcome {
    let topics = match options.get("topic-id").filter(|id| *id != "AAAAAAAAAAAAAAAAAAAAAA") {
        Some(id) => {
            let all = admin.list_topics(!options.has("exclude-internal")).await?;
            let found: Vec<TopicName> = all
                .into_iter()
                .filter(|topic| topic.id.to_string() == id)
                .map(|topic| topic.name)
                .collect();
            if found.is_empty() {
                hidden_topics::warn(terminal, admin, None).await?;
            }
            if found.is_empty() && !options.has("if-exists") {
                return Err(Failure::failed(format!("TopicId '{id}' does not exist as expected")));
            }
            found
        }
        None => existing(terminal, admin, options).await?,
    };
    if topics.is_empty() {
        return Ok(());
    }
    let resource =
        |topic: &TopicName| ConfigResource::new(ConfigResourceType::Topic, topic.as_str());
    let live: BTreeSet<BrokerId> = admin.client().metadata().brokers.keys().copied().collect();
    let report = Report { options, live };
    let by_id = options.get("topic-id").is_some_and(|id| id != "AAAAAAAAAAAAAAAAAAAAAA");
    for some in topics.chunks(DESCRIBED_TOPICS_MAX) {
        let resources: Vec<ConfigResource> = some.iter().map(resource).collect();
        let mut configs = admin.describe_configs(&resources, false, false).await?;
        for (name, description) in admin.describe_topics(some).await? {
            let mut description =
                description.map_err(|error| Failure::failed(kafka_message(&error)))?;
            if by_id {
                // Kafka describes topics by ID with a request that does not return eligible leader
                // replicas.
                for partition in &mut description.partitions {
                    partition.eligible_leader_replicas = None;
                    partition.last_known_eligible = None;
                }
            }
            let entries = configs
                .remove(&resource(&name))
                .unwrap_or_else(|| Ok(Vec::new()))
                .map_err(|error| Failure::failed(kafka_message(&error)))?;
            report.topic(terminal, &description, &entries);
        }
    }
    Ok(())
}

/// The number of topics that `--describe` holds in memory, with all their configs.
const DESCRIBED_TOPICS_MAX: usize = 200;

/// Filters and prints the output of `--describe`.
struct Report<'a> {
    options: &'a Options,
    live: BTreeSet<BrokerId>,
}

impl Report<'_> {
    fn topic(&self, terminal: &mut Terminal, topic: &TopicDescription, entries: &[ConfigEntry]) {
        let filtered = REPORTS.iter().any(|report| self.options.has(report));
        let names: Vec<&str> = entries.iter().map(|entry| entry.name.as_str()).collect();
        let own: Vec<String> = java_hash_order(&names)
            .into_iter()
            .filter_map(|at| entries.get(at))
            .filter(|entry| !entry.is_default())
            .map(|entry| format!("{}={}", entry.name, entry.value.as_deref().unwrap_or("null")))
            .collect();
        let overrides_only = self.options.has("topics-with-overrides");
        if !filtered && (!overrides_only || !own.is_empty()) {
            let factor = topic.partitions.first().map_or(0, |first| first.replicas.len());
            let id = if topic.id.uuid().is_zero() {
                String::new()
            } else {
                format!("\tTopicId: {}", topic.id)
            };
            terminal.line(format!(
                "Topic: {}{id}\tPartitionCount: {}\tReplicationFactor: {factor}\tConfigs: {}",
                topic.name,
                topic.partitions.len(),
                own.join(",")
            ));
        }
        if overrides_only {
            return;
        }
        let min_isr = entries
            .iter()
            .find(|entry| entry.name == "min.insync.replicas")
            .and_then(|entry| entry.value.as_deref()?.parse().ok())
            .unwrap_or(1);
        for partition in &topic.partitions {
            if !filtered || self.is_reported(partition, min_isr) {
                terminal.line(partition_line(&topic.name, partition));
            }
        }
    }

    fn is_reported(&self, partition: &PartitionDescription, min_isr: usize) -> bool {
        let in_sync = partition.isr.len();
        let lost = partition.leader.is_none_or(|leader| !self.live.contains(&leader));
        let has = |report: &str| self.options.has(report);
        has("under-replicated-partitions") && partition.replicas.len() > in_sync
            || has("unavailable-partitions") && lost
            || has("under-min-isr-partitions") && (partition.leader.is_none() || in_sync < min_isr)
            || has("at-min-isr-partitions") && in_sync == min_isr
    }
}

fn partition_line(topic: &TopicName, partition: &PartitionDescription) -> String {
    let ids = |brokers: &[BrokerId]| {
        brokers.iter().map(BrokerId::to_string).collect::<Vec<_>>().join(",")
    };
    let maybe =
        |brokers: &Option<Vec<BrokerId>>| brokers.as_deref().map_or_else(|| "N/A".to_owned(), ids);
    format!(
        "\tTopic: {topic}\tPartition: {}\tLeader: {}\tReplicas: {}\tIsr: {}\tElr: {}\tLastKnownElr: {}",
        partition.index,
        partition.leader.map_or_else(|| "none".to_owned(), |leader| leader.to_string()),
        ids(&partition.replicas),
        ids(&partition.isr),
        maybe(&partition.eligible_leader_replicas),
        maybe(&partition.last_known_eligible),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn assignments_are_read_and_checked() {
        let parsed = parse_assignment("1:2, 2:1").expect("valid");
        assert_eq!(parsed.len(), 2);
        let message = |text| parse_assignment(text).expect_err("refused").message().to_owned();
        assert_eq!(message("1:1"), "Partition replica lists may not contain duplicate entries: 1");
        assert_eq!(message("1:2,1"), "Partition 1 has different replication factor: [1]");
    }
}
