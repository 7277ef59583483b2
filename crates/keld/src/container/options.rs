//! Maps `KAFKA_*` variables to broker options and merges them over the properties file.
//!
//! `KAFKA_` or Bitnami's `KAFKA_CFG_` is followed by the option's name in upper case, with `_` for a
//! dot, `__` for `_` and `___` for `-`. Both prefixes apply, also when they are mixed.

use std::collections::BTreeMap;

use keld_config::{Properties, Scope, definition};

use super::ignored_settings::Report;
use super::ineffective_options::{MECHANISMS, is_security_option};
use super::option_origins::Settings;
use super::{certificates, sasl_credentials};
use crate::jaas_file;

const PREFIX: &str = "KAFKA_";
const BITNAMI_PREFIX: &str = "KAFKA_CFG_";

/// Environment variables that do not map directly to a broker option, because other code applies
/// them. The TLS and SASL variables are not included: the `certificates` and `sasl_credentials`
/// modules list those.
const READ_ELSEWHERE: [&str; 5] = [
    "KAFKA_CLUSTER_ID",
    "KAFKA_INITIAL_CONTROLLERS",
    "KAFKA_KRAFT_CLUSTER_ID",
    "KAFKA_OPTS",
    "KAFKA_SECURITY_PROTOCOL",
];

/// The name prefixes, after `KAFKA_`, of environment variables that configure the JVM or the
/// startup scripts of other Kafka container images.
const IMAGE_SPECIFIC: [&str; 10] = [
    "CLIENT_LISTENER_NAME",
    "CLIENT_SASL_MECHANISM",
    "ENABLE_KRAFT",
    "GC_LOG_OPTS",
    "HEAP_OPTS",
    "HOME",
    "JMX_",
    "JVM_PERFORMANCE_OPTS",
    "LOG4J_",
    "TOOLS_LOG4J_",
];

impl Settings {
    /// Sets a broker option for each environment variable that names one, on top of the options in
    /// `file`. Reports the variables that have no effect.
    pub(super) fn new(variables: &BTreeMap<String, String>, file: Properties) -> Self {
        let mut settings =
            Self { properties: file, origins: BTreeMap::new(), report: Report::default() };
        let (mut options, mut service_links) = (Vec::new(), Vec::new());
        for (name, value) in variables {
            match classify(name, value) {
                Kind::Option(option) => options.push((name, option, value)),
                Kind::ServiceLink => service_links.push(name.as_str()),
                Kind::ImageSpecific if jaas_file::file_of(value).is_some() => {
                    settings.report.reject(name, "names a JAAS file: name it in KAFKA_OPTS");
                }
                Kind::ImageSpecific => settings.report.warn(
                    name,
                    "has no effect: it configures the JVM or the scripts of another image",
                ),
                Kind::Malformed => settings.report.add(
                    name,
                    "has no effect: write KAFKA_ and the name of an option in upper case",
                    is_security_option(&name.to_lowercase()),
                ),
                Kind::ReadElsewhere if value.is_empty() => {
                    settings.report.warn(name, "is empty and has no effect");
                }
                Kind::ReadElsewhere | Kind::Unrelated => {}
            }
        }
        if !service_links.is_empty() {
            let names = service_links.join(", ");
            settings.report.warn(&names, "have no effect: they are addresses of linked services");
        }
        // Listener names must be known before `listener.name.*` options are read. In a conflict the
        // first variable wins: `KAFKA_CFG_`, except over `KAFKA_NODE_ID`.
        options.sort_by_key(|(name, option, _)| {
            let is_scoped = option.starts_with("listener.name.");
            (is_scoped, *name != "KAFKA_NODE_ID", !name.starts_with(BITNAMI_PREFIX))
        });
        for (name, option, value) in options {
            let option = with_listener_name(&option, &settings.properties).unwrap_or(option);
            settings.apply(name, option, value);
        }
        settings
    }

    fn apply(&mut self, variable: &str, option: String, value: &str) {
        let is_security = is_security_option(&option);
        if let Some(first) = self.origins.get(&option) {
            if first.value.trim() != value.trim() {
                let reason = format!("is overridden: {} sets {option} differently", first.variable);
                self.report.add(variable, &reason, is_security);
            }
            return;
        }
        let in_file = self.properties.get(&option).map(str::trim).unwrap_or_default();
        // An empty value usually comes from an unset `${VARIABLE}` in a Compose file. It is the
        // documented way to switch off host name verification and the HTTP listeners.
        let may_be_empty =
            option.ends_with("endpoint.identification.algorithm") || option.starts_with("keld.");
        let is_blank = value.trim().is_empty() && !may_be_empty;
        if is_security && is_blank && !in_file.is_empty() {
            let reason = format!("is empty and would erase {option} of the properties file");
            self.report.reject(variable, &reason);
        } else if is_security && is_blank && option.starts_with("authorizer.") {
            self.report.warn(variable, "is empty: ACLs are not enforced");
        } else if is_security && !in_file.is_empty() && in_file != value.trim() {
            self.report.warn(variable, &format!("overrides {option} of the properties file"));
        }
        self.set(variable, option, value.to_owned());
    }

    /// Counts the known broker options that were set with Bitnami's `KAFKA_CFG_` prefix and with
    /// the plain `KAFKA_` prefix. An application's variables in a shared environment file, such as
    /// `KAFKA_TOPIC`, do not count.
    pub(super) fn prefix_counts(&self) -> (usize, usize) {
        let known =
            self.origins.iter().filter(|(name, _)| definition(Scope::Broker, name).is_some());
        let (bitnami, plain): (Vec<_>, Vec<_>) =
            known.partition(|(_, origin)| origin.variable.starts_with(BITNAMI_PREFIX));
        (bitnami.len(), plain.len())
    }
}

/// How `keld container` treats an environment variable when it builds the broker's configuration.
#[derive(PartialEq, Eq, Debug)]
enum Kind {
    /// The environment variable sets the broker option with this name, which Keld may not know.
    Option(String),
    /// The environment variable does not map directly to a broker option. Other code, such as the
    /// TLS or SASL setup, applies it or warns about it.
    ReadElsewhere,
    ImageSpecific,
    /// Kubernetes or Docker set the environment variable automatically for a service whose name
    /// starts with `kafka`.
    ServiceLink,
    /// The environment variable has no option name after its prefix, or the prefix is in lower
    /// case.
    Malformed,
    Unrelated,
}

fn classify(name: &str, value: &str) -> Kind {
    let Some(rest) = name.strip_prefix(PREFIX) else {
        let is_meant = name.trim().to_uppercase().replace('.', "_").starts_with(PREFIX);
        return if is_meant { Kind::Malformed } else { Kind::Unrelated };
    };
    let option = name.strip_prefix(BITNAMI_PREFIX).unwrap_or(rest);
    if READ_ELSEWHERE.contains(&name) || certificates::reads(name) || sasl_credentials::reads(name)
    {
        Kind::ReadElsewhere
    } else if is_service_link(name, value) {
        Kind::ServiceLink
    } else if IMAGE_SPECIFIC.iter().any(|prefix| rest.starts_with(prefix)) {
        Kind::ImageSpecific
    } else if option.is_empty() {
        Kind::Malformed
    } else {
        Kind::Option(option.to_lowercase().replace('_', ".").replace("...", "-").replace("..", "_"))
    }
}

fn is_service_link(name: &str, value: &str) -> bool {
    let has_port_number = |rest: &str| rest.starts_with(|first: char| first.is_ascii_digit());
    name.ends_with("_SERVICE_HOST")
        || name.contains("_SERVICE_PORT")
        || name.split("_PORT_").skip(1).any(has_port_number)
        || (name.ends_with("_PORT") && (value.starts_with("tcp://") || value.starts_with("udp://")))
}

/// Restores `_` and `-` in the listener and mechanism names of a `listener.name.*` option that came
/// from an environment variable.
///
/// Underscores in variable names become dots, so `KAFKA_LISTENER_NAME_SASL_SSL_…` would configure a
/// listener `SASL` instead of `SASL_SSL`. Returns `None` if no configured listener fits.
fn with_listener_name(option: &str, properties: &Properties) -> Option<String> {
    let dotted = |text: &str| text.to_lowercase().replace(['_', '-'], ".");
    let scoped = dotted(option.strip_prefix("listener.name.")?);
    let lists = ["listeners", "advertised.listeners", "controller.listener.names"];
    let entries = lists.into_iter().filter_map(|list| properties.get(list));
    let names = entries.flat_map(|list| list.split(',')).filter_map(|it| it.split(':').next());
    let mut names: Vec<String> = names.map(|name| name.trim().to_lowercase()).collect();
    // The literal reading comes first.
    names.sort_by_key(|name| !option.starts_with(&format!("listener.name.{name}.")));
    let is_option = |name: &&str| definition(Scope::Broker, name).is_some();
    names.into_iter().find_map(|listener| {
        let rest = scoped.strip_prefix(&dotted(&listener))?.strip_prefix('.')?;
        let of_mechanism = |mechanism: &str| {
            let tail =
                rest.strip_prefix(&dotted(mechanism))?.strip_prefix('.').filter(is_option)?;
            // Token validation is configured per listener, without the mechanism.
            let is_token_option = tail.starts_with("sasl.oauthbearer.");
            Some(if is_token_option { tail.to_owned() } else { format!("{mechanism}.{tail}") })
        };
        let plain = Some(rest).filter(is_option).map(str::to_owned);
        let rest = plain.or_else(|| MECHANISMS.into_iter().find_map(of_mechanism))?;
        Some(format!("listener.name.{listener}.{rest}"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn environment_variable_names_map_to_option_names() {
        let option = |name: &str| Kind::Option(name.to_owned());
        for (name, expected) in [
            ("KAFKA_LOG_RETENTION_HOURS", option("log.retention.hours")),
            ("KAFKA_CFG_NODE_ID", option("node.id")),
            ("KAFKA_ABC__DEF", option("abc_def")),
            ("KAFKA_ABC___DEF", option("abc-def")),
            ("KAFKA_SSL_KEYSTORE_LOCATION", option("ssl.keystore.location")),
            ("KAFKA_SSL_KEYSTORE_FILENAME", Kind::ReadElsewhere),
            ("KAFKA_CLIENT_USERS", Kind::ReadElsewhere),
            ("KAFKA_HEAP_OPTS", Kind::ImageSpecific),
            ("KAFKA_PORT_9092_TCP_ADDR", Kind::ServiceLink),
            ("KAFKA_TLS_SERVICE_HOST", Kind::ServiceLink),
            ("KAFKA_", Kind::Malformed),
            ("kafka_num_partitions", Kind::Malformed),
            ("PATH", Kind::Unrelated),
        ] {
            assert_eq!(classify(name, "1"), expected, "{name}");
        }
    }
}
