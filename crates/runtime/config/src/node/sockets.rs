//! Socket settings and connection limits, with their per-listener overrides.

use std::collections::BTreeMap;
use std::net::IpAddr;

use super::listeners::parse_map;
use crate::error::ConfigError;
use crate::parsed_values::Parsed;
use crate::properties::Properties;
use crate::support_level::Warning;
use crate::synonyms::listener_base_name;

/// Socket settings and connection limits.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SocketConfig {
    /// The socket send buffer size. −1 uses the OS default.
    pub send_buffer_bytes: i32,
    /// The TCP congestion control algorithm. Empty uses the OS default.
    pub congestion_control: String,
    /// The maximum request size, in bytes.
    pub request_max_bytes: i32,
    /// The listen backlog: connections waiting to be accepted.
    pub listen_backlog_size: i32,
    /// The maximum number of open connections on the node.
    pub max_connections: i32,
    /// The maximum number of new connections per second.
    pub max_connection_creation_rate: i32,
    /// The connection settings that individual listeners override, by lower-case listener name.
    pub listeners: BTreeMap<String, ListenerConnections>,
    /// The maximum number of open connections per IP address.
    pub max_connections_per_ip: i32,
    /// Overrides of the per-IP limit, by address or host name.
    pub max_connections_per_ip_overrides: BTreeMap<String, i32>,
    /// The idle time after which a connection is closed. Negative disables the timeout.
    pub connections_max_idle_ms: i64,
    /// The timeout for the TLS handshake and SASL authentication together.
    pub handshake_timeout_ms: i32,
    /// The maximum number of connections that may be in their TLS or SASL handshake at the same
    /// time.
    pub max_handshakes: i32,
    /// How long the node waits for the rest of a partly received request, in milliseconds. Within
    /// this time, the client must complete the request or send another 64 KiB of it.
    pub receive_timeout_ms: i32,
    /// The maximum number of open connections per principal.
    pub max_connections_per_principal: i32,
    /// The memory budget for all requests, in bytes. If it is zero or negative, the budget is a
    /// fraction of the machine's memory.
    pub queued_max_request_bytes: i64,
    /// `num.network.threads`: Kafka's network thread count. Keld parses it but does not size its
    /// thread pools by it.
    pub num_network_threads: i32,
    /// `num.io.threads`: Kafka's request handler thread count. Keld parses it but does not size its
    /// thread pools by it.
    pub num_io_threads: i32,
}

/// A listener's connection overrides (`listener.name.<name>.<option>`).
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ListenerConnections {
    /// The maximum number of open connections, if limited.
    pub max_connections: Option<i32>,
    /// The maximum number of new connections per second, if limited.
    pub max_connection_creation_rate: Option<i32>,
    /// The TCP congestion control algorithm for this listener, if it overrides the node's setting.
    pub congestion_control: Option<String>,
}

/// The socket options that can be overridden per listener.
pub(super) const LISTENER_SOCKET_OPTIONS: [&str; 3] =
    ["max.connections", "max.connection.creation.rate", CONGESTION_CONTROL];
const CONGESTION_CONTROL: &str = "keld.tcp.congestion.control";

impl SocketConfig {
    /// Warns about entries of `max.connections.per.ip.overrides` that use a host name. They have no
    /// effect, because Keld does not resolve host names.
    pub(super) fn unused_overrides(&self) -> impl Iterator<Item = Warning> {
        let hosts = self.max_connections_per_ip_overrides.keys();
        hosts.filter(|host| host.parse::<IpAddr>().is_err()).map(|host| Warning {
            name: "max.connections.per.ip.overrides".to_owned(),
            message: format!(
                "has no effect for {host}: host names are not resolved, so use its IP address"
            ),
        })
    }

    /// Reads the per-listener connection settings (`listener.name.<name>.<option>`) from `given`.
    pub(super) fn read_listeners(&mut self, given: &Properties) -> Result<(), ConfigError> {
        for (name, value) in given.iter() {
            let Some(base) =
                listener_base_name(name).filter(|base| LISTENER_SOCKET_OPTIONS.contains(base))
            else {
                continue;
            };
            let listener = name.trim_start_matches("listener.name.").trim_end_matches(base);
            let own = self.listeners.entry(listener.trim_end_matches('.').to_lowercase());
            let own = own.or_default();
            if base == CONGESTION_CONTROL {
                own.congestion_control = Some(value.trim().to_owned());
                continue;
            }
            let number = match value.trim().parse::<i32>() {
                Ok(number) if number >= 0 => number,
                Ok(_) => return Err(ConfigError::value(name, value, "Value must be at least 0")),
                Err(_) => {
                    return Err(ConfigError::value(name, value, "Not a number of type INT"));
                }
            };
            match base {
                "max.connections" => own.max_connections = Some(number),
                _ => own.max_connection_creation_rate = Some(number),
            }
        }
        Ok(())
    }

    pub(super) fn new(parsed: &Parsed) -> Result<Self, ConfigError> {
        let overrides = "max.connections.per.ip.overrides";
        let mut by_address = BTreeMap::new();
        for (address, count) in parse_map(overrides, parsed.text(overrides))? {
            let count = count
                .parse()
                .map_err(|_| ConfigError::value(overrides, &count, "Not a number of type INT"))?;
            by_address.insert(address, count);
        }
        Ok(Self {
            send_buffer_bytes: parsed.int("socket.send.buffer.bytes"),
            congestion_control: parsed.text(CONGESTION_CONTROL).to_owned(),
            request_max_bytes: parsed.int("socket.request.max.bytes"),
            listen_backlog_size: parsed.int("socket.listen.backlog.size"),
            max_connections: parsed.int("max.connections"),
            max_connection_creation_rate: parsed.int("max.connection.creation.rate"),
            listeners: BTreeMap::new(),
            max_connections_per_ip: parsed.int("max.connections.per.ip"),
            max_connections_per_ip_overrides: by_address,
            connections_max_idle_ms: parsed.long("connections.max.idle.ms"),
            handshake_timeout_ms: parsed.int("keld.handshake.timeout.ms"),
            max_handshakes: parsed.int("keld.max.handshakes"),
            receive_timeout_ms: parsed.int("keld.receive.timeout.ms"),
            max_connections_per_principal: parsed.int("keld.max.connections.per.principal"),
            queued_max_request_bytes: parsed.long("queued.max.request.bytes"),
            num_network_threads: parsed.int("num.network.threads"),
            num_io_threads: parsed.int("num.io.threads"),
        })
    }
}
