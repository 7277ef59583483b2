//! `kafka-configs`: describe and alter topic, broker, group and client metrics configs, client
//! quotas and SCRAM credentials.

mod users;

use std::collections::{BTreeMap, BTreeSet};

use keld_client::{
    Admin, ConfigEntry, ConfigOperation, ConfigResource, ConfigResourceType, ConfigSynonym,
};
use keld_env::Env;

pub use self::users::CLIENT_QUOTAS as QUOTAS_OF_CLIENTS;
use self::users::QuotaTarget;
pub(super) use self::users::format_java_double;
use super::hidden_topics;
use crate::options::{OptionSpec, Options, flag, value};
use keld_ops::command_error::{Failure, Outcome};
use keld_ops::kafka_error_messages::{exception, kafka_message};
use keld_ops::shared_arguments::{admin, client_config, meant, properties, settings, topic_name};
use keld_terminal::stdio::Terminal;

pub(super) const PURPOSE: &str = "This tool helps to manipulate and describe entity config for a \
    topic, client, user, broker, ip, client-metrics or group";

/// The number of topics or groups per DescribeConfigs request. The response has all their configs.
const DESCRIBED_ENTITIES_MAX: usize = 200;

pub(super) const SPECS: &[OptionSpec] = &[
    value("bootstrap-server", "host:port", "The broker to connect to."),
    value("bootstrap-controller", "host:port", "The controller to connect to."),
    value("command-config", "file", "Properties file with client configs."),
    flag("alter", "Alter configs."),
    flag("describe", "Describe configs."),
    flag("all", "With --describe: include static and default configs."),
    value(
        "entity-type",
        "type",
        "topics, brokers, broker-loggers, groups, client-metrics, users, clients or ips.",
    ),
    value(
        "entity-name",
        "name",
        "Entity name. Names and defaults pair with entity types in the order given.",
    ),
    flag("entity-default", "The default entity of brokers, users, clients or ips."),
    value("add-config", "k=v,k=[v,v]", "Configs to set."),
    value("add-config-file", "file", "Properties file with configs to set."),
    value("delete-config", "k,k", "Configs to remove."),
    value("topic", "topic", "Short for --entity-type topics --entity-name."),
    value("client", "client", "Short for --entity-type clients --entity-name."),
    flag("client-defaults", "Short for --entity-type clients --entity-default."),
    value("user", "user", "Short for --entity-type users --entity-name."),
    flag("user-defaults", "Short for --entity-type users --entity-default."),
    value("broker", "id", "Short for --entity-type brokers --entity-name."),
    flag("broker-defaults", "Short for --entity-type brokers --entity-default."),
    value("broker-logger", "id", "Short for --entity-type broker-loggers --entity-name."),
    value("ip", "address", "Short for --entity-type ips --entity-name."),
    flag("ip-defaults", "Short for --entity-type ips --entity-default."),
    value("group", "group", "Short for --entity-type groups --entity-name."),
    value("client-metrics", "name", "Short for --entity-type client-metrics --entity-name."),
];

/// The command-line options that Apache Kafka's `kafka-configs` accepts only once.
pub(super) const SINGLE_VALUED: &[&str] = &[
    "add-config",
    "add-config-file",
    "topic",
    "client",
    "user",
    "broker",
    "broker-logger",
    "ip",
    "group",
    "client-metrics",
];

const FLAGS: [(&str, &str); 8] = [
    ("topic", "topics"),
    ("client", "clients"),
    ("user", "users"),
    ("broker", "brokers"),
    ("broker-logger", "broker-loggers"),
    ("ip", "ips"),
    ("client-metrics", "client-metrics"),
    ("group", "groups"),
];
const DEFAULT_FLAGS: [(&str, &str); 4] = [
    ("client-defaults", "clients"),
    ("user-defaults", "users"),
    ("broker-defaults", "brokers"),
    ("ip-defaults", "ips"),
];
const TYPES: [&str; 8] =
    ["broker-loggers", "topics", "clients", "users", "brokers", "ips", "client-metrics", "groups"];

/// The object that `kafka-configs` describes or alters: a config resource or a quota entity.
enum ConfigTarget {
    Resource(Entity),
    Clients(QuotaTarget),
}

/// A `kafka-configs` entity: its type, such as `topics`, and an optional name. An empty name
/// selects the type's default entity.
struct Entity {
    kind: String,
    name: Option<String>,
}

pub(super) async fn run(terminal: &mut Terminal, env: &Env, options: &Options) -> Outcome {
    let action = options.exactly_one(
        &["alter", "describe"],
        "Command must include exactly one action: --describe, --alter",
    )?;
    options.exclude("describe", &["add-config", "delete-config"])?;
    let bootstrap = match (options.get("bootstrap-server"), options.get("bootstrap-controller")) {
        (Some(_), Some(_)) => {
            return Err(Failure::failed(
                "Only one of --bootstrap-server or --bootstrap-controller can be specified",
            ));
        }
        (Some(address), None) | (None, Some(address)) => address,
        (None, None) => {
            return Err(Failure::failed(
                "Either --bootstrap-server or --bootstrap-controller must be specified.",
            ));
        }
    };
    let entity = entity(options)?;
    let file = properties(options.get("command-config"))?;
    let admin = admin(env, client_config(bootstrap, &file, "kafka-configs")?);
    match (entity, action == "describe") {
        (ConfigTarget::Resource(entity), true) => {
            describe(terminal, &admin, &entity, options.has("all")).await
        }
        (ConfigTarget::Resource(entity), false) => alter(terminal, &admin, &entity, options).await,
        (ConfigTarget::Clients(quota_target), true) => {
            users::describe(terminal, &admin, &quota_target).await
        }
        (ConfigTarget::Clients(quota_target), false) => {
            users::alter(terminal, &admin, &quota_target, options).await
        }
    }
}

fn entity(options: &Options) -> Result<ConfigTarget, Failure> {
    let mut kinds: Vec<String> = options.all("entity-type").to_vec();
    // The nth name or default belongs to the nth type.
    let names =
        options.in_order().filter(|(name, _)| ["entity-name", "entity-default"].contains(name));
    let mut names: Vec<String> =
        names.map(|(_, name)| name.unwrap_or_default().to_owned()).collect();
    let short = FLAGS.iter().chain(&DEFAULT_FLAGS).any(|(flag, _)| options.has(flag));
    if short && (!kinds.is_empty() || !names.is_empty()) {
        return Err(Failure::failed(
            "--entity-{type,name,default} should not be used in conjunction with specific entity \
             flags",
        ));
    }
    for (flag, kind) in FLAGS.iter().filter(|(flag, _)| options.has(flag)) {
        kinds.push((*kind).to_owned());
        names.push(options.get(flag).unwrap_or_default().to_owned());
    }
    for (_, kind) in DEFAULT_FLAGS.iter().filter(|(flag, _)| options.has(flag)) {
        kinds.push((*kind).to_owned());
        names.push(String::new());
    }
    for kind in &kinds {
        if !TYPES.contains(&kind.as_str()) {
            return Err(Failure::failed(format!(
                "Invalid entity type {kind}, the entity type must be one of {} with a \
                 --bootstrap-server or --bootstrap-controller argument",
                TYPES.join(", ")
            )));
        }
    }
    let Some(kind) = kinds.first().cloned() else {
        return Err(Failure::failed("At least one entity type must be specified"));
    };
    let are_together = kinds.len() == 2
        && kinds.iter().all(|kind| kind == "users" || kind == "clients")
        && kinds.first() != kinds.last();
    if kinds.len() > 1 && !are_together {
        return Err(Failure::failed(
            "Only 'users' and 'clients' entity types may be specified together",
        ));
    }
    if users::is_quota_entity_type(&kind) {
        let quota_target = QuotaTarget { kinds, names };
        quota_target.check(options)?;
        return Ok(ConfigTarget::Clients(quota_target));
    }
    if names.len() > 1 {
        return Err(Failure::failed("More entity names specified than entity types"));
    }
    let name = names.into_iter().next();
    let broker = name.as_deref().filter(|id| kind.starts_with("broker") && !id.is_empty());
    if let Some(id) = broker.filter(|id| id.parse::<i32>().is_err()) {
        return Err(Failure::failed(format!(
            "The entity name for {kind} must be a valid integer broker id, but it is: {id}"
        )));
    }
    let named = name.as_deref().is_some_and(|name| !name.is_empty());
    if options.has("describe") {
        if kind == "broker-loggers" && !named {
            return Err(Failure::failed(
                "An entity name must be specified with --describe of broker-loggers",
            ));
        }
        if kind != "brokers" && name.as_deref() == Some("") {
            return Err(Failure::failed(format!(
                "--entity-default must not be specified with --describe of {kind}"
            )));
        }
    } else {
        check_alter(options, &kind, name.as_deref())?;
    }
    Ok(ConfigTarget::Resource(Entity { kind, name }))
}

fn check_alter(options: &Options, kind: &str, name: Option<&str>) -> Outcome {
    match (kind, name) {
        ("brokers", None) => {
            return Err(Failure::failed(
                "An entity-name or default entity must be specified with --alter of users, \
                 clients, brokers or ips",
            ));
        }
        ("brokers", Some(_)) => {}
        (_, None | Some("")) => {
            return Err(Failure::failed(format!(
                "An entity name must be specified with --alter of {kind}"
            )));
        }
        (_, Some(_)) => {}
    }
    check_changes(options)
}

fn check_changes(options: &Options) -> Outcome {
    if options.has("add-config") && options.has("add-config-file") {
        return Err(Failure::failed(
            "Only one of --add-config or --add-config-file must be specified",
        ));
    }
    if !["add-config", "add-config-file", "delete-config"].iter().any(|name| options.has(name)) {
        return Err(Failure::failed(
            "At least one of --add-config, --add-config-file, or --delete-config must be \
             specified with --alter",
        ));
    }
    Ok(())
}

impl Entity {
    fn resource_type(&self) -> ConfigResourceType {
        match self.kind.as_str() {
            "topics" => ConfigResourceType::Topic,
            "brokers" => ConfigResourceType::Broker,
            "broker-loggers" => ConfigResourceType::BrokerLogger,
            "groups" => ConfigResourceType::Group,
            _ => ConfigResourceType::ClientMetrics,
        }
    }

    /// The singular of the entity type: `topic` for `topics`.
    fn singular(&self) -> &str {
        let mut letters = self.kind.chars();
        letters.next_back();
        letters.as_str()
    }
}

async fn describe(terminal: &mut Terminal, admin: &Admin, entity: &Entity, all: bool) -> Outcome {
    let names = match &entity.name {
        Some(name) => {
            if !all && !exists(admin, entity, name).await? {
                terminal.line(format!(
                    "The {} '{name}' doesn't exist and doesn't have dynamic config.",
                    entity.singular()
                ));
                Vec::new()
            } else {
                vec![name.clone()]
            }
        }
        None => every_name(admin, entity).await?,
    };
    if entity.kind == "topics" && (entity.name.is_none() || names.is_empty()) {
        hidden_topics::warn(terminal, admin, entity.name.as_deref()).await?;
    }
    // Each broker has its own request, and the output must not wait for one that is down.
    let batch_size = if entity.kind.starts_with("broker") { 1 } else { DESCRIBED_ENTITIES_MAX };
    let resources: Vec<ConfigResource> =
        names.into_iter().map(|name| ConfigResource::new(entity.resource_type(), name)).collect();
    let mut described = BTreeMap::new();
    for (index, resource) in resources.iter().enumerate() {
        let name = &resource.name;
        if name.is_empty() {
            terminal.line(format!("Default configs for {} in the cluster are:", entity.kind));
        } else {
            let which = if all { "All" } else { "Dynamic" };
            terminal.line(format!("{which} configs for {} {name} are:", entity.singular()));
        }
        let own = match entity.resource_type() {
            ConfigResourceType::Topic => Some(1),
            ConfigResourceType::Broker if name.is_empty() => Some(3),
            ConfigResourceType::Broker => Some(2),
            ConfigResourceType::ClientMetrics => Some(7),
            ConfigResourceType::Group => Some(8),
            ConfigResourceType::BrokerLogger | ConfigResourceType::Unknown(_) => None,
        };
        if !described.contains_key(resource) {
            let batch = &resources[index..resources.len().min(index + batch_size)];
            described = admin.describe_configs(batch, true, false).await?;
        }
        if let Some(entries) = described.remove(resource) {
            let mut entries = entries.map_err(|error| Failure::failed(kafka_message(&error)))?;
            entries.sort_by(|left, right| left.name.cmp(&right.name));
            for entry in
                entries.iter().filter(|entry| all || own.is_none_or(|own| entry.source == own))
            {
                terminal.line(entry_line(entry));
            }
        }
    }
    Ok(())
}

fn entry_line(entry: &ConfigEntry) -> String {
    let shown = |value: &Option<String>| value.clone().unwrap_or_else(|| "null".to_owned());
    let synonym = |synonym: &ConfigSynonym| {
        format!("{}:{}={}", synonym.source_name(), synonym.name, shown(&synonym.value))
    };
    let synonyms: Vec<String> = entry.synonyms.iter().map(synonym).collect();
    format!(
        "  {}={} sensitive={} synonyms={{{}}}",
        entry.name,
        shown(&entry.value),
        entry.is_sensitive,
        synonyms.join(", ")
    )
}

async fn exists(admin: &Admin, entity: &Entity, name: &str) -> Result<bool, Failure> {
    if entity.kind.starts_with("broker") && name.is_empty() {
        return Ok(true);
    }
    if entity.kind == "topics" {
        topic_name(name)?;
    }
    Ok(every_name(admin, entity).await?.iter().any(|known| known == name))
}

/// Lists the names of all `kafka-configs` entities, such as topics or brokers, that have the same
/// type as `entity`.
async fn every_name(admin: &Admin, entity: &Entity) -> Result<Vec<String>, Failure> {
    Ok(match entity.resource_type() {
        ConfigResourceType::Topic => {
            admin.list_topics(true).await?.into_iter().map(|topic| topic.name.to_string()).collect()
        }
        ConfigResourceType::Broker | ConfigResourceType::BrokerLogger => {
            let cluster = admin.describe_cluster(false).await?;
            let ids = cluster.brokers.iter().map(|broker| broker.broker_id.to_string());
            ids.chain([String::new()]).collect()
        }
        kind @ (ConfigResourceType::Group
        | ConfigResourceType::ClientMetrics
        | ConfigResourceType::Unknown(_)) => {
            let mut names: BTreeSet<String> = admin
                .list_config_resources(&[kind])
                .await?
                .into_iter()
                .map(|resource| resource.name)
                .collect();
            if kind == ConfigResourceType::Group {
                let groups = admin.list_groups(&[], &[]).await?;
                names.extend(groups.into_iter().map(|group| group.group.to_string()));
            }
            names.into_iter().collect()
        }
    })
}

async fn alter(
    terminal: &mut Terminal,
    admin: &Admin,
    entity: &Entity,
    options: &Options,
) -> Outcome {
    let added = added(options)?;
    let mut operations: Vec<(String, ConfigOperation)> = options
        .all("delete-config")
        .iter()
        .flat_map(|names| names.split(','))
        .map(|name| (name.trim().to_owned(), ConfigOperation::Delete))
        .collect();
    operations.extend(
        added.iter().map(|(name, value)| (name.clone(), ConfigOperation::Set(value.clone()))),
    );
    let name = entity.name.clone().unwrap_or_default();
    let resource = ConfigResource::new(entity.resource_type(), name.as_str());
    let hint = meant(entity.resource_type(), settings(&operations));
    let changes = BTreeMap::from([(resource, operations)]);
    for result in admin.alter_configs(&changes, false).await?.into_values() {
        result.map_err(|error| {
            let failure = Failure::failed(format!(
                "Error while executing config command with args '{}'\n{}",
                options.line,
                exception(&error)
            ));
            match &hint {
                Some(hint) => failure.with_hint(hint),
                None => failure,
            }
        })?;
    }
    if let Some(hint) = hint {
        // Brokers accept unknown config names.
        terminal.error(format!("warning: an unknown config name has no effect; {hint}"));
    }
    terminal.line(if name.is_empty() {
        format!("Completed updating default config for {} in the cluster.", entity.kind)
    } else {
        format!("Completed updating config for {} {name}.", entity.singular())
    });
    Ok(())
}

/// Returns the configs that `kafka-configs` is asked to add, read from the command line or from a
/// file.
fn added(options: &Options) -> Result<BTreeMap<String, String>, Failure> {
    let mut added = properties(options.get("add-config-file"))?.as_map().clone();
    if let Some(text) = options.get("add-config") {
        for part in split_outside_brackets(text) {
            let (name, value) = part.split_once('=').ok_or_else(|| {
                Failure::failed(
                    "Invalid entity config: all configs to be added must be in the format \
                     \"key=val\" or  \"key=[val1,val2]\" to group values which contain commas.",
                )
            })?;
            let value = value.replace(['[', ']'], "");
            added.insert(name.trim().to_owned(), value.trim().to_owned());
        }
    }
    let valid = |name: &str| {
        name.chars()
            .all(|letter| letter.is_ascii_alphanumeric() || matches!(letter, '$' | '.' | '_' | '-'))
    };
    match added.keys().find(|name| !valid(name)) {
        None => Ok(added),
        Some(name) => {
            Err(Failure::failed(format!("Invalid character found for config key: {name}")))
        }
    }
}

/// Splits at commas that stand outside square brackets.
fn split_outside_brackets(text: &str) -> Vec<&str> {
    let mut parts = Vec::new();
    let (mut start, mut depth) = (0, 0_usize);
    for (at, letter) in text.char_indices() {
        match letter {
            '[' => depth += 1,
            ']' => depth = depth.saturating_sub(1),
            ',' if depth == 0 => {
                parts.push(&text[start..at]);
                start = at + 1;
            }
            _ => {}
        }
    }
    parts.push(&text[start..]);
    parts
}

#[cfg(test)]
mod tests;
