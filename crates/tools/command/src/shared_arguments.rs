//! Interprets the arguments that many commands share: client settings, topic names and patterns,
//! and config changes.

use std::time::Duration;

use keld_client::{
    Admin, Client, ClientConfig, ConfigOperation, ConfigResourceType, ConnectionProtection,
    OutagePolicy, parse_addresses,
};
use keld_config::{Properties, Scope};
use keld_env::Env;
use keld_types::TopicName;
use regex::Regex;

use crate::command_error::Failure;
pub use crate::input_files::properties;
use crate::jaas_config;
use crate::librdkafka_properties;

/// The default bootstrap server.
pub const DEFAULT_BOOTSTRAP: &str = "localhost:9092";

/// Builds a client config from the bootstrap addresses and client properties, by their Java or
/// librdkafka names. SASL credentials may also come from the JAAS file that `KAFKA_OPTS` names.
pub fn client_config(
    bootstrap: &str,
    properties: &Properties,
    client_id: &str,
) -> Result<ClientConfig, Failure> {
    let translated = librdkafka_properties::merge(std::slice::from_ref(properties))?;
    java_client_config(bootstrap, &translated, client_id)
}

/// Like [`client_config`], but reads only the Java names, as a broker does for a cluster link.
pub fn java_client_config(
    bootstrap: &str,
    properties: &Properties,
    client_id: &str,
) -> Result<ClientConfig, Failure> {
    let addresses =
        parse_addresses(bootstrap).map_err(|error| Failure::usage(error.to_string()))?;
    let mut config = ClientConfig::new(addresses);
    config.client_id = properties.get("client.id").unwrap_or(client_id).trim().to_owned();
    if config.client_id.contains("${") {
        return Err(Failure::failed(format!(
            "client.id={} has an unresolved variable",
            config.client_id
        ))
        .with_hint("write the value itself, or name a provider in config.providers"));
    }
    let jvm_options = std::env::var("KAFKA_OPTS").unwrap_or_default();
    let security = jaas_config::complete(properties, &jvm_options)?;
    config.protection = ConnectionProtection::from_properties(&security)
        .map_err(|error| Failure::failed(error.to_string()))?;
    for (name, field) in [
        ("request.timeout.ms", &mut config.request_timeout),
        ("default.api.timeout.ms", &mut config.api_timeout),
        ("socket.connection.setup.timeout.ms", &mut config.connect_timeout),
        ("retry.backoff.ms", &mut config.retry_backoff),
        ("retry.backoff.max.ms", &mut config.retry_backoff_max),
        ("metadata.max.age.ms", &mut config.metadata_max_age),
    ] {
        if let Some(text) = properties.get(name) {
            *field = Duration::from_millis(number(name, text)?);
        }
    }
    Ok(config)
}

/// Parses a numeric property.
pub fn number<T: std::str::FromStr>(name: &str, text: &str) -> Result<T, Failure> {
    text.trim().parse().map_err(|_| {
        Failure::usage(format!("Invalid value {text} for configuration {name}: not a number"))
    })
}

/// Creates an admin client that connects on first use, and logs what it waits for in an outage.
pub fn admin(env: &Env, config: ClientConfig) -> Admin {
    Admin::new(Client::lazy(env.clone(), config).with_outage_policy(Some(OutagePolicy::default())))
}

/// Creates an admin client for a cluster other than the one that `env` was made for. In the
/// console, the network of `env` sends the caller's credentials and address on every connection,
/// and the other cluster must not get them.
pub fn other_cluster_admin(env: &Env, config: ClientConfig) -> Admin {
    let network = std::sync::Arc::new(keld_env::os::OsNetwork);
    admin(&Env { network, ..env.clone() }, config)
}

/// Joins items with a separator.
pub fn joined<T: ToString>(items: impl IntoIterator<Item = T>, between: &str) -> String {
    items.into_iter().map(|item| item.to_string()).collect::<Vec<_>>().join(between)
}

/// Adds `key=value` arguments; a key alone has the empty value.
pub fn add_pairs(properties: &mut Properties, pairs: &[String]) {
    for pair in pairs {
        let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
        properties.set(key, value);
    }
}

/// Suggests the config name that the user probably meant, when the resource type has no config of
/// the given name.
pub fn meant<'a>(
    resource: ConfigResourceType,
    settings: impl IntoIterator<Item = (&'a str, &'a str)>,
) -> Option<String> {
    let scope = match resource {
        ConfigResourceType::Topic => Scope::Topic,
        ConfigResourceType::Broker => Scope::Broker,
        ConfigResourceType::Group => Scope::Group,
        ConfigResourceType::ClientMetrics => Scope::ClientMetrics,
        ConfigResourceType::BrokerLogger | ConfigResourceType::Unknown(_) => return None,
    };
    let is_unknown = |name: &str| {
        keld_config::definition(scope, name).is_none() && !name.starts_with("listener.name.")
    };
    let mut unknown = settings.into_iter().filter(|(name, _)| is_unknown(name));
    unknown.find_map(|(name, value)| match keld_config::removed(name) {
        Some(instead) => Some(format!("{name}: {instead}")),
        None => Some(format!("did you mean {}?", keld_config::meant(scope, name, value)?)),
    })
}

/// Configs that control record deletion.
const DELETING: [&str; 3] = ["retention.ms", "retention.bytes", "cleanup.policy"];

/// Whether changing this config can delete records.
pub fn deletes_records(name: &str) -> bool {
    let name = name.strip_prefix("log.").unwrap_or(name);
    DELETING.contains(&name) || name.starts_with("retention.")
}

/// Converts config operations to name-value pairs.
pub fn settings(operations: &[(String, ConfigOperation)]) -> impl Iterator<Item = (&str, &str)> {
    operations.iter().map(|(name, operation)| match operation {
        ConfigOperation::Set(value)
        | ConfigOperation::Append(value)
        | ConfigOperation::Subtract(value) => (name.as_str(), value.as_str()),
        ConfigOperation::Delete => (name.as_str(), ""),
    })
}

/// Parses a topic pattern as Kafka's tools do: a regular expression that must match the whole name.
/// Commas separate alternatives; spaces and outer quotes are removed.
pub fn topic_pattern(text: &str) -> Result<Regex, Failure> {
    let text = text.trim().replace(',', "|").replace(' ', "");
    let text = text.trim_matches(['"', '\'']);
    Regex::new(&format!("^(?:{text})$"))
        .map_err(|_| Failure::failed(format!("{text} is an invalid regex.")))
}

/// Validates a topic name locally, with Kafka's error messages.
pub fn topic_name(text: &str) -> Result<TopicName, Failure> {
    text.parse::<TopicName>().map_err(|error| Failure::failed(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_whole_names_and_take_lists() {
        let matches =
            |pattern: &str, name: &str| topic_pattern(pattern).expect("valid").is_match(name);
        assert!(matches("a.c", "abc"));
        assert!(!matches("a", "ab"));
        assert!(matches(" 'a, b' ", "b"));
        assert!(topic_pattern("(").is_err());
    }

    #[test]
    fn misnamed_configs_get_a_did_you_mean_hint() {
        let meant = |resource, name| meant(resource, [("retention.ms", "1"), (name, "24")]);
        for (name, hint) in [
            ("log.retention.ms", "did you mean retention.ms?"),
            ("log.retention.hours", "did you mean retention.ms=86400000?"),
            (
                "message.format.version",
                "message.format.version: Kafka 4.0 and later write only record format v2",
            ),
        ] {
            assert_eq!(meant(ConfigResourceType::Topic, name).as_deref(), Some(hint));
        }
        assert_eq!(meant(ConfigResourceType::Topic, "cleanup.policy"), None);
        let broker = meant(ConfigResourceType::Broker, "log.retention.ms");
        assert_eq!(broker.as_deref(), Some("did you mean log.retention.ms?"));
    }

    #[test]
    fn retention_configs_are_known_under_topic_and_broker_names() {
        for name in ["retention.ms", "log.retention.hours", "cleanup.policy", "log.retention.bytes"]
        {
            assert!(deletes_records(name), "{name}");
        }
        assert!(!deletes_records("segment.bytes") && !deletes_records("delete.retention.ms"));
    }

    #[test]
    fn librdkafka_names_are_read() {
        let text = "security.protocol=sasl_plaintext\nsasl.mechanisms=SCRAM-SHA-512\n\
                    sasl.username=anna\nsasl.password=secret";
        let file = Properties::parse(text).expect("syntax");
        let protection = client_config("a:1", &file, "tool").expect("valid").protection;
        assert_eq!(protection.mechanism, "SCRAM-SHA-512");
        assert!(protection.login.is_some_and(|login| login.reveal().contains("anna")));
    }

    #[test]
    fn client_config_is_read_from_a_properties_file() {
        let text = "request.timeout.ms=7\nclient.id=me\nsecurity.protocol=plaintext \n\
                    retry.backoff.max.ms=8\nsocket.connection.setup.timeout.ms=9";
        let file = Properties::parse(text).expect("syntax");
        let config = client_config("a:1", &file, "tool").expect("valid");
        assert_eq!(config.request_timeout, Duration::from_millis(7));
        assert_eq!(config.client_id, "me");
        assert_eq!(config.retry_backoff_max, Duration::from_millis(8));
        assert_eq!(config.connect_timeout, Duration::from_millis(9));
        let file = Properties::parse("security.protocol=TLS").expect("syntax");
        let failure = client_config("a:1", &file, "tool").expect_err("refused");
        let message = "Invalid security protocol `TLS` defined in security.protocol";
        assert_eq!(failure.message(), message);
        assert!(client_config("a", &Properties::new(), "tool").is_err());
    }
}
