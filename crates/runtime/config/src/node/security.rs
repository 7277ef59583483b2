//! A node's TLS and SASL settings, for its listeners and its connections to other nodes.

use std::collections::BTreeMap;

use super::listeners::Listeners;
use crate::error::ConfigError;
use crate::listener::{Listener, ListenerName, SecurityProtocol};
use crate::parsed_values::Parsed;
use crate::properties::Properties;
use crate::support_level::Warning;
use crate::tls_sasl::{
    ClientAuth, ConnectionProtection, ListenerSecurity, ListenerSecurityOptions,
};

/// A node's TLS and SASL settings, for incoming and inter-node connections.
#[derive(Clone, PartialEq, Debug)]
pub struct NodeSecurityConfig {
    /// The TLS and SASL settings of each listener that is not `PLAINTEXT`.
    pub listeners: BTreeMap<ListenerName, ListenerSecurity>,
    /// The TLS and SASL settings for this node's outgoing connections to brokers.
    pub to_brokers: ConnectionProtection,
    /// The TLS and SASL settings for this node's outgoing connections to controllers.
    pub to_controllers: ConnectionProtection,
    /// `connection.failed.authentication.delay.ms`: the delay before the node closes a connection
    /// that failed to authenticate.
    pub failure_delay_ms: i32,
    /// Whether the node is open to other hosts without the user having asked for it: the
    /// `listeners` option is not set, and the default listener accepts their `PLAINTEXT`
    /// connections.
    pub is_open_unasked: bool,
}

impl NodeSecurityConfig {
    pub(super) fn new(
        parsed: &Parsed,
        given: &Properties,
        listeners: &Listeners,
    ) -> Result<Self, ConfigError> {
        let mut protected = BTreeMap::new();
        for listener in &listeners.all {
            if listener.protocol != SecurityProtocol::Plaintext {
                let options =
                    ListenerSecurityOptions::new(listener.name.as_str(), listener.protocol, given)?;
                protected.insert(listener.name.clone(), options.protection()?);
            }
        }
        let to = |name: Option<&ListenerName>, mechanism: &str| {
            let Some(name) = name else { return Ok(ConnectionProtection::default()) };
            let protocol = listeners.protocol(name);
            let options = ListenerSecurityOptions::new(name.as_str(), protocol, given)?;
            Ok::<_, ConfigError>(options.outgoing(parsed.text(mechanism)))
        };
        let controllers = listeners.controller_names.first();
        Ok(Self {
            listeners: protected,
            to_brokers: to(Some(&listeners.inter_broker), "sasl.mechanism.inter.broker.protocol")?,
            to_controllers: to(controllers, "sasl.mechanism.controller.protocol")?,
            failure_delay_ms: parsed.int("connection.failed.authentication.delay.ms"),
            is_open_unasked: !given.contains("listeners")
                && listeners.all.iter().any(|listener| {
                    listener.protocol == SecurityProtocol::Plaintext && !listener.is_local()
                }),
        })
    }

    /// Whether a listener or a connection to another node uses GSSAPI.
    pub(super) fn uses_kerberos(&self) -> bool {
        let incoming =
            self.listeners.values().flat_map(|it| &it.sasl).flat_map(|it| &it.mechanisms);
        let outgoing = [&self.to_brokers, &self.to_controllers].into_iter();
        let outgoing = outgoing.filter(|it| it.protocol.has_login()).map(|it| &it.mechanism);
        incoming.chain(outgoing).any(|mechanism| mechanism == "GSSAPI")
    }

    /// Warns about each `SASL_SSL` listener that `ssl.client.auth` does not apply to (KIP-684).
    pub(super) fn unused_client_auth(&self, given: &Properties) -> Vec<Warning> {
        const OPTION: &str = "ssl.client.auth";
        if given.get(OPTION).is_none_or(|value| value.trim().eq_ignore_ascii_case("none")) {
            return Vec::new();
        }

        let mut warnings = Vec::new();
        for (name, listener) in &self.listeners {
            let name = name.as_str();
            let own = format!("listener.name.{}.{OPTION}", name.to_lowercase());
            if listener.ssl.is_some() && listener.sasl.is_some() && !given.contains(&own) {
                let message = format!(
                    "does not apply to the SASL_SSL listener {name}, which asks for no \
                     certificate: set {own} to required or none"
                );
                warnings.push(Warning { name: OPTION.to_owned(), message });
            }
        }
        warnings
    }

    /// Warns about non-loopback listeners without authentication or with unencrypted SASL.
    pub(super) fn advice(&self, listeners: &[Listener]) -> Vec<Warning> {
        let mut advice = Vec::new();
        for listener in listeners.iter().filter(|listener| !listener.is_local()) {
            let own = self.listeners.get(&listener.name);
            let client_auth = own.and_then(|own| own.ssl.as_ref()).map(|ssl| ssl.client_auth);
            let has_login = own.is_some_and(|own| own.sasl.is_some());
            let message = if !has_login && client_auth != Some(ClientAuth::Required) {
                "which accepts unauthenticated clients from other hosts: use SASL, use SSL with \
                 ssl.client.auth=required, or bind it to 127.0.0.1"
            } else if listener.protocol == SecurityProtocol::SaslPlaintext {
                "which authenticates clients without encryption, exposing records and PLAIN \
                 passwords on the network: use SASL_SSL"
            } else {
                continue;
            };
            let name = "listeners".to_owned();
            advice.push(Warning { name, message: format!("has {listener}, {message}") });
        }
        advice
    }
}
