//! Finds broker options that are set but have no effect. If such an option concerns security, the
//! node refuses to start.

use keld_config::{ClientAuth, NodeConfig, Scope, Support, definition, meant};

use super::option_origins::Settings;

/// SASL mechanisms as they appear in `listener.name.<listener>.<mechanism>.<option>`.
pub(super) const MECHANISMS: [&str; 5] =
    ["plain", "scram-sha-256", "scram-sha-512", "oauthbearer", "gssapi"];

/// Space-separated word prefixes. A broker option counts as a security option if a word of its name
/// starts with one of them.
const SECURITY_WORDS: &str = "acl audit auth certificate credential delegation jaas kerberos \
    keystore ldap mtls oauth password principal rbac reauth sasl scram security ssl super tls \
    truststore user";

/// Options that decide which protocol clients and nodes use, or what is served over HTTP.
const LISTENER_OPTIONS: [&str; 7] = [
    "controller.listener.names",
    "inter.broker.listener.name",
    "keld.connect.listeners",
    "keld.console.enable",
    "keld.http.listeners",
    "keld.registry.listeners",
    "listeners",
];

/// The name prefixes of security-related options that are safe to ignore, because they cannot
/// affect access control. They cover JVM tuning, retry timing, and credentials for components that
/// Keld does not have.
const HARMLESS: [&str; 19] = [
    "confluent.license.",
    "confluent.metrics.reporter.",
    "confluent.security.event.logger.exporter.kafka.topic.",
    "kafka.rest.",
    "password.encoder.",
    "sasl.kerberos.kinit.",
    "sasl.kerberos.min.",
    "sasl.kerberos.ticket.",
    "sasl.login.connect.",
    "sasl.login.read.",
    "sasl.login.refresh.",
    "sasl.login.retry.",
    "sasl.oauthbearer.scope.claim.",
    "ssl.allow.",
    "ssl.keymanager.algorithm",
    "ssl.protocol",
    "ssl.secure.random.",
    "ssl.trustmanager.algorithm",
    "zookeeper.",
];

/// SASL client options, which have no effect on a broker, in Kafka as in Keld. Setting them is
/// harmless if the node has a SASL listener.
const SASL_CLIENT_OPTIONS: [&str; 2] = ["sasl.jaas.config", "sasl.mechanism"];

/// Splits an option name of the form `listener.name.<listener>.<rest>` into the listener and the
/// rest.
fn listener_scope(option: &str) -> Option<(&str, &str)> {
    option.strip_prefix("listener.name.")?.split_once('.')
}

/// Returns a broker option's name without its `listener.name.<listener>.` prefix.
fn unscoped(option: &str) -> &str {
    listener_scope(option).map_or(option, |(_, rest)| rest)
}

/// Whether the name of the broker option contains a word about authentication, authorization or
/// encryption.
pub(super) fn has_security_word(option: &str) -> bool {
    let is_term = |word: &str| SECURITY_WORDS.split(' ').any(|term| word.starts_with(term));
    unscoped(option).split(['.', '_', '-']).any(is_term)
}

/// Whether `option` concerns security, or is a misspelling of an option that does.
pub(super) fn is_security_option(option: &str) -> bool {
    let is_security = |name: &str| has_security_word(name) || LISTENER_OPTIONS.contains(&name);
    is_security(option)
        || meant(Scope::Broker, unscoped(option), "").is_some_and(|name| is_security(&name))
}

/// A broker option that is set but has no effect on this node.
struct Unused {
    reason: String,
    /// Whether this option, which has no effect on this node, could have one on another node. That
    /// is common, because controllers often share their environment variables with brokers.
    depends_on_node: bool,
}

/// Reports each option that `config` does not use, under the name of the environment variable that
/// set it.
///
/// The equivalent warnings are removed from `config`, so that they are not logged twice.
pub(super) fn check(settings: &mut Settings, config: &mut NodeConfig) {
    let Settings { properties, origins, report } = settings;
    let has_sasl = config.listeners.iter().any(|listener| listener.protocol.has_login());
    for (option, value) in properties.iter() {
        let variable = origins.get(option).map(|origin| origin.variable.as_str());
        let name = match variable {
            Some(variable) => format!("{variable} ({option})"),
            None => format!("option {option}"),
        };
        let Some(Unused { reason, depends_on_node }) = unused(option, value.trim(), config) else {
            let found = match option {
                "ssl.client.auth" => unused_client_auth(value.trim(), config),
                "sasl.enabled.mechanisms" if !has_sasl && config.roles.broker => {
                    Some(("has no effect: no listener uses SASL", false))
                }
                "ssl.keystore.location"
                    if tls_client_auth(config).is_empty() && config.roles.broker =>
                {
                    Some(("protects no listener: none uses TLS", false))
                }
                _ => None,
            };
            found.into_iter().for_each(|(why, is_fatal)| report.add(&name, why, is_fatal));
            continue;
        };
        config.warnings.retain(|warning| warning.name != option);
        // A config provider reads it: `${env:KAFKA_MY_PASSWORD}`.
        let reference = variable.map(|variable| format!(":{variable}}}"));
        if reference.is_some_and(|it| properties.iter().any(|(_, value)| value.contains(&it))) {
            continue;
        }
        let base = unscoped(option);
        let is_harmless = value.trim().is_empty()
            || HARMLESS.iter().any(|prefix| base.starts_with(prefix))
            || (has_sasl && SASL_CLIENT_OPTIONS.contains(&base))
            || (option == ALLOW_EVERYONE && value.trim().eq_ignore_ascii_case("true"))
            || (depends_on_node && !config.roles.broker);
        report.add(&name, &reason, is_security_option(option) && !is_harmless);
    }
}

const ALLOW_EVERYONE: &str = "allow.everyone.if.no.acl.found";

fn unused(option: &str, value: &str, config: &NodeConfig) -> Option<Unused> {
    let anywhere = |reason: &str| Unused { reason: reason.to_owned(), depends_on_node: false };
    if ["super.users", ALLOW_EVERYONE].contains(&option) {
        let is_unused = config.authorization.is_none() && !value.is_empty();
        return is_unused.then(|| {
            anywhere(
                "has no effect without an authorizer: set KAFKA_AUTHORIZER_CLASS_NAME=\
                 org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            )
        });
    }
    let is_honoured = |name: &str| {
        definition(Scope::Broker, name).is_some_and(|row| row.support == Support::Honoured)
    };
    // Warnings about other honoured options are advice on a value that is in effect.
    let is_in_effect = is_honoured(option) || unscoped(option) == "ssl.enabled.protocols";
    let may_be_unused = !is_in_effect
        || ["sasl.jaas.config", "log.dir"].contains(&option)
        || option.starts_with("sasl.kerberos.");
    let warning = config.warnings.iter().find(|warning| warning.name == option);
    if let Some(warning) = warning.filter(|_| may_be_unused) {
        return Some(anywhere(&warning.message));
    }
    let (name, rest) = listener_scope(option)?;
    let here = |reason: String| Unused { reason, depends_on_node: true };
    let is_named = |listener: &str| listener.eq_ignore_ascii_case(name);
    let listener = config.listeners.iter().find(|listener| is_named(listener.name.as_str()));
    let is_outgoing = config.controller_listener_names.iter().any(|it| is_named(it.as_str()));
    if listener.is_none() && !is_outgoing && !is_named("https") {
        return Some(here(format!("has no effect: this node has no listener named {name}")));
    }
    let (mechanism, tail) = match rest.split_once('.') {
        Some((mechanism, tail)) if MECHANISMS.contains(&mechanism) => (Some(mechanism), tail),
        _ => (None, rest),
    };
    let is_per_mechanism = ["sasl.jaas.config", "connections.max.reauth.ms"].contains(&tail)
        || (mechanism == Some("gssapi") && tail.starts_with("sasl.kerberos."))
        || (mechanism == Some("oauthbearer") && tail.starts_with("sasl.oauthbearer."));
    if definition(Scope::Broker, tail).is_none() {
        return Some(anywhere("is unknown: check the names of the listener and the mechanism"));
    }
    if mechanism.is_some() && !is_per_mechanism && is_honoured(tail) {
        return Some(anywhere(&format!("has no effect: set listener.name.{name}.{tail}")));
    }
    if mechanism.is_none() && tail == "sasl.jaas.config" {
        return Some(anywhere("has no effect without a mechanism after the listener's name"));
    }
    let protocol = listener?.protocol;
    let is_inapplicable = (tail.starts_with("ssl.") && !protocol.has_tls() && value != "none")
        || (tail.starts_with("sasl.") && !protocol.has_login());
    is_inapplicable.then(|| here(format!("has no effect: the listener uses {}", protocol.name())))
}

/// The client authentication mode of each listener that uses TLS.
fn tls_client_auth(config: &NodeConfig) -> Vec<ClientAuth> {
    let kafka = config.protection.listeners.values().filter_map(|listener| listener.ssl.as_ref());
    let http = [&config.http, &config.registry, &config.connect];
    let http = http.into_iter().flat_map(|site| &site.listeners).filter_map(|it| it.ssl.as_ref());
    kafka.chain(http).map(|ssl| ssl.client_auth).collect()
}

/// If `ssl.client.auth` is set but has no effect, returns the reason and whether the node must
/// refuse to start.
fn unused_client_auth(value: &str, config: &NodeConfig) -> Option<(&'static str, bool)> {
    let modes = tls_client_auth(config);
    if value == "none" || modes.iter().any(|mode| *mode != ClientAuth::None) {
        None
    } else if modes.is_empty() {
        Some(("has no effect: no listener uses TLS", config.roles.broker))
    } else {
        // Kafka does the same (KIP-684), and clients still have to authenticate with SASL.
        let reason = "applies to no listener: a SASL_SSL listener requires certificates only with \
                      listener.name.<name>.ssl.client.auth";
        Some((reason, false))
    }
}
