//! The listeners of the node's HTTP services, and the web console's settings.

use crate::error::ConfigError;
use crate::listener::{HostPort, SecurityProtocol};
use crate::parsed_values::Parsed;
use crate::properties::Properties;
use crate::support_level::Warning;
use crate::tls_sasl::{ClientAuth, ListenerSecurityOptions, SslOptions};

/// Web console settings.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ConsoleConfig {
    /// `keld.console.enable`: whether the node serves the web console.
    pub is_enabled: bool,
    /// `keld.console.hosts`: the host names under which the web console may be reached, in addition
    /// to those of the node's listeners.
    pub hosts: Vec<String>,
    /// `keld.console.mask.fields`: the JSON fields and headers that viewers do not see in records.
    pub masked_fields: Vec<String>,
}

impl ConsoleConfig {
    pub(super) fn new(parsed: &Parsed) -> Self {
        Self {
            is_enabled: parsed.boolean("keld.console.enable"),
            hosts: parsed.list("keld.console.hosts").to_vec(),
            masked_fields: parsed.list("keld.console.mask.fields").to_vec(),
        }
    }
}

/// The address and TLS options of an HTTP listener.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HttpListener {
    /// The host and port on which the HTTP listener accepts connections.
    pub at: HostPort,
    /// The TLS options, for `https://` listeners.
    pub ssl: Option<SslOptions>,
}

/// The listeners of one HTTP service.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HttpConfig {
    /// The listeners on which the HTTP service is served. The service is disabled if there are
    /// none.
    pub listeners: Vec<HttpListener>,
    /// The service's behaviour when it cannot bind a listener.
    pub on_port_in_use: PortInUse,
}

/// The behaviour of an HTTP service whose port is in use.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum PortInUse {
    /// It fails. This applies to every listener that the user has set.
    Fail,
    /// It logs a warning, so that a second node on one machine does not fail on a default port.
    Skip,
    /// It listens on a free port instead.
    UseFreePort,
}

impl HttpConfig {
    /// Parses the option `name`, which lists the addresses of one HTTP service. HTTPS listeners use
    /// the `ssl.*` options, overridden by `listener.name.https.ssl.*`.
    pub(super) fn new(
        parsed: &Parsed,
        given: &Properties,
        name: &str,
    ) -> Result<Self, ConfigError> {
        let mut listeners = Vec::new();
        for text in parsed.list(name) {
            let Some(at) = HostPort::parse(text) else { continue };
            let scheme = text.split("://").next().unwrap_or_default();
            let ssl = if scheme.eq_ignore_ascii_case("https") {
                ListenerSecurityOptions::new("https", SecurityProtocol::Ssl, given)?
                    .protection()?
                    .ssl
            } else {
                None
            };
            listeners.push(HttpListener { at, ssl });
        }
        let on_port_in_use = if given.contains(name) { PortInUse::Fail } else { PortInUse::Skip };
        Ok(Self { listeners, on_port_in_use })
    }

    /// Warns about non-loopback listeners that do not require a client certificate.
    pub(super) fn advice(&self, name: &str) -> Vec<Warning> {
        let is_open = |listener: &&HttpListener| {
            let client_auth = listener.ssl.as_ref().map(|ssl| ssl.client_auth);
            !listener.at.is_local() && client_auth != Some(ClientAuth::Required)
        };
        let warning = |listener: &HttpListener| Warning {
            name: name.to_owned(),
            message: format!(
                "has {}, which accepts connections from other hosts without a client certificate: \
                 use https:// with ssl.client.auth=required, or a loopback address",
                listener.at
            ),
        };
        self.listeners.iter().filter(is_open).map(warning).collect()
    }
}
