//! Cluster link options: cluster-wide dynamic broker options named `keld.link.<link>.<option>`.
//!
//! Apache Kafka replays the metadata records that hold these options and ignores them. It hides
//! their values, because it cannot tell which are secrets. Each option is either a row of scope
//! `link` in `definitions.tsv` or one of the TLS and SASL options of Kafka clients. Values are used
//! as written: config providers are never applied to them.

use std::collections::BTreeMap;

use crate::definition::{Definition, Scope};
use crate::definitions_parser::{definition, definitions_of};
use crate::error::ConfigError;
use crate::listener::HostPort;
use crate::parsed_values::Parsed;
use crate::properties::Properties;
use crate::tls_sasl::{ConnectionProtection, is_protection};
use keld_types::nearest;

const PREFIX: &str = "keld.link.";

/// The option in which a cluster link records the fingerprints of the ACLs that it created. A value
/// holds at most 32,767 bytes, so the list continues in `acls.carried.1`, `acls.carried.2` and so
/// on.
pub const CARRIED_ACLS: &str = "acls.carried";

/// The security options of a cluster link that exist only for Kafka clients. The corresponding
/// broker options have different names.
const CLIENT_ONLY_OPTIONS: [&str; 2] = ["security.protocol", "sasl.mechanism"];

/// The validated options of a cluster link, which mirrors topics from another cluster.
#[derive(Clone, PartialEq, Debug)]
pub struct LinkConfig {
    /// `acls`: the principals whose allow ACLs are copied from the source cluster. Empty copies no
    /// ACLs.
    pub acls: Vec<String>,
    /// `bootstrap.servers`: the bootstrap brokers of the source cluster.
    pub bootstrap: Vec<HostPort>,
    /// The TLS and SASL settings for connections to the source cluster.
    pub protection: ConnectionProtection,
    /// `cluster.id`: the ID of the source cluster, which is recorded on first contact.
    pub cluster_id: Option<String>,
    /// `topics`: the source cluster's topics to mirror. `*` in a name matches any characters.
    pub topics: Vec<String>,
    /// `topics.exclude`: the topics that are not mirrored even if they match `topics`.
    pub topics_exclude: Vec<String>,
    /// `groups`: the consumer groups whose committed offsets are copied from the source cluster.
    pub groups: Vec<String>,
    /// `groups.exclude`: the consumer groups whose offsets are not copied even if they match
    /// `groups`.
    pub groups_exclude: Vec<String>,
    /// `configs.exclude`: the topic configs that are not copied to mirror topics.
    pub configs_exclude: Vec<String>,
    /// `prefix`: the prefix added to the names of mirror topics, such as `west.`.
    pub prefix: String,
    /// `replication.factor`: the replication factor of new mirror topics. −1 uses
    /// `default.replication.factor`.
    pub replication_factor: i16,
    /// `paused`: whether the cluster link is paused and sends no requests to the source cluster.
    pub is_paused: bool,
    /// `pipes`: whether the definitions and positions of the source cluster's pipes are mirrored.
    pub has_pipes: bool,
}

impl LinkConfig {
    /// Parses the options of one link, as [`links_of`] returns them.
    pub fn new(options: &BTreeMap<String, String>) -> Result<Self, ConfigError> {
        for name in options.keys() {
            if row(name).is_none() {
                let known = definitions_of(Scope::Link).map(|row| row.name);
                let near = nearest(name, known.chain(CLIENT_ONLY_OPTIONS));
                let near = near.map(|near| format!("; did you mean {near}?")).unwrap_or_default();
                return Err(invalid(format!("Unknown link option: {name}{near}")));
            }
        }
        let parsed = Parsed::new(Scope::Link, options)?;
        if parsed.boolean("pipes") && !parsed.text("prefix").is_empty() {
            let reason = "pipes cannot be mirrored with a prefix, because they name their topics";
            return Err(invalid(reason.to_owned()));
        }
        let address = |text: &String| {
            HostPort::parse(text)
                .filter(|address| address.port > 0 && !address.host.is_empty())
                .ok_or_else(|| invalid(format!("Invalid url in bootstrap.servers: {text}")))
        };
        let mut client = Properties::new();
        for (name, value) in options.iter().filter(|(name, _)| is_client_option(name)) {
            client.set(name.as_str(), value.as_str());
        }
        Ok(Self {
            acls: parsed.list("acls").to_vec(),
            bootstrap: parsed
                .list("bootstrap.servers")
                .iter()
                .map(address)
                .collect::<Result<_, _>>()?,
            protection: ConnectionProtection::from_properties(&client)?,
            cluster_id: Some(parsed.text("cluster.id"))
                .filter(|id| !id.is_empty())
                .map(str::to_owned),
            topics: parsed.list("topics").to_vec(),
            topics_exclude: parsed.list("topics.exclude").to_vec(),
            groups: parsed.list("groups").to_vec(),
            groups_exclude: parsed.list("groups.exclude").to_vec(),
            configs_exclude: parsed.list("configs.exclude").to_vec(),
            prefix: parsed.text("prefix").to_owned(),
            replication_factor: i16::try_from(parsed.int("replication.factor")).unwrap_or(i16::MAX),
            is_paused: parsed.boolean("paused"),
            has_pipes: parsed.boolean("pipes"),
        })
    }
}

/// The name of the cluster-wide dynamic config that stores `option` for the cluster link named
/// `link`.
pub fn link_option(link: &str, option: &str) -> String {
    format!("{PREFIX}{link}.{option}")
}

/// Extracts the options of each cluster link from the cluster-wide dynamic options, by link name.
/// The per-link prefix is removed from the option names.
pub fn links_of(options: &BTreeMap<String, String>) -> BTreeMap<String, BTreeMap<String, String>> {
    let mut links: BTreeMap<String, BTreeMap<String, String>> = BTreeMap::new();
    for (name, value) in options {
        if let Some((link, option)) = split(name) {
            links.entry(link.to_owned()).or_default().insert(option.to_owned(), value.clone());
        }
    }
    links
}

/// Whether the cluster link option `option` is [`CARRIED_ACLS`], which lists the ACLs that the link
/// created, or a numbered continuation of that list, such as `acls.carried.1`.
pub fn is_carried_acls(option: &str) -> bool {
    let is_part = |rest: &str| rest.strip_prefix('.').is_some_and(|it| it.parse::<u16>().is_ok());
    option.strip_prefix(CARRIED_ACLS).is_some_and(|rest| rest.is_empty() || is_part(rest))
}

/// Whether `name` is a cluster-wide dynamic config that stores an option of a cluster link.
pub(crate) fn is_of_link(name: &str) -> bool {
    name.starts_with(PREFIX)
}

/// Looks up the definition of a cluster link option by its full name, which includes the per-link
/// prefix.
pub(crate) fn link_row(name: &str) -> Option<&'static Definition> {
    row(split(name)?.1)
}

/// Validates the complete set of link options that AlterConfigs would store.
pub(crate) fn validate_links(
    options: &BTreeMap<String, String>,
    per_broker: bool,
) -> Result<(), ConfigError> {
    if let (Some(name), true) = (options.keys().next(), per_broker) {
        return Err(invalid(format!(
            "{name} is a cluster-wide option and cannot be set for one broker"
        )));
    }
    if let Some(name) = options.keys().find(|name| split(name).is_none()) {
        return Err(invalid(format!(
            "{name} is not a valid link option: use {PREFIX}NAME.OPTION, where NAME consists of \
             letters, digits, - and _"
        )));
    }
    for (link, options) in links_of(options) {
        LinkConfig::new(&options).map_err(|error| invalid(format!("link {link}: {error}")))?;
    }
    Ok(())
}

fn split(name: &str) -> Option<(&str, &str)> {
    let (link, option) = name.strip_prefix(PREFIX)?.split_once('.')?;
    let is_allowed = |it: char| it.is_ascii_alphanumeric() || it == '-' || it == '_';
    (!link.is_empty() && link.chars().all(is_allowed)).then_some((link, option))
}

fn row(option: &str) -> Option<&'static Definition> {
    let option = if is_carried_acls(option) { CARRIED_ACLS } else { option };
    let client_row = || {
        let name = match option {
            // The table lists these under their broker names.
            "security.protocol" => "security.inter.broker.protocol",
            "sasl.mechanism" => "sasl.mechanism.inter.broker.protocol",
            name => name,
        };
        definition(Scope::Broker, name).filter(|_| is_client_option(option))
    };
    definition(Scope::Link, option).or_else(client_row)
}

fn is_client_option(option: &str) -> bool {
    CLIENT_ONLY_OPTIONS.contains(&option) || is_protection(option)
}

fn invalid(message: String) -> ConfigError {
    ConfigError::Invalid(message)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::describe_configs;

    fn options(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
        pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn links_are_read_from_the_options_of_all_brokers() {
        let given = options(&[
            ("keld.link.west.bootstrap.servers", "a:1,b:2"),
            ("keld.link.west.topics", "orders*, _schemas"),
            ("keld.link.west.security.protocol", "SASL_PLAINTEXT"),
            ("keld.link.west.sasl.mechanism", "PLAIN"),
            ("keld.link.west.sasl.jaas.config", "hush"),
            ("log.retention.ms", "5"),
        ]);
        let links = links_of(&given);
        assert_eq!(links.keys().collect::<Vec<_>>(), ["west"]);
        let link = LinkConfig::new(&links["west"]).expect("valid");
        assert_eq!(link.bootstrap.len(), 2);
        assert_eq!(link.topics, ["orders*", "_schemas"]);
        assert_eq!((link.protection.mechanism.as_str(), link.is_paused), ("PLAIN", false));
        assert!(!format!("{link:?}").contains("hush"));
        let described = describe_configs::links(&given);
        assert_eq!(described.len(), 5);
        let secret = described.iter().find(|entry| entry.name.ends_with("jaas.config"));
        let secret = secret.expect("described");
        assert_eq!((secret.value.as_deref(), secret.is_sensitive), (None, true));
    }

    #[test]
    fn invalid_link_options_are_refused_with_the_reason() {
        let check = |pairs: &[(&str, &str)], per_broker| {
            let checked = validate_links(&options(pairs), per_broker);
            checked.expect_err("refused").to_string()
        };
        let servers = ("keld.link.w.bootstrap.servers", "a:1");
        for (pairs, per_broker, message) in [
            (&[servers][..], true, "keld.link.w.bootstrap.servers is a cluster-wide option"),
            (&[("keld.link.w.topics", "a")], false, "link w: Missing required configuration"),
            (&[servers, ("keld.link.w.topcis", "a")], false, "did you mean topics?"),
            (
                &[("keld.link.w.bootstrap.servers", "a")],
                false,
                "Invalid url in bootstrap.servers: a",
            ),
            (&[("keld.link.a b.topics", "a")], false, "use keld.link.NAME.OPTION"),
            (&[("keld.link.topics", "a")], false, "use keld.link.NAME.OPTION"),
        ] {
            let found = check(pairs, per_broker);
            assert!(found.contains(message), "{found}");
        }
    }
}
