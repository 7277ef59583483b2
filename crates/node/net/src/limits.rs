//! Connection limits and the options that set them.

use keld_env::Tuning;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

/// Connection limits of a server.
#[derive(Clone, Debug)]
pub struct Limits {
    /// `socket.request.max.bytes`: maximum request size.
    pub request_bytes_max: usize,
    /// `connections.max.idle.ms`: idle time after which a connection is closed.
    pub idle: Duration,
    /// `keld.handshake.timeout.ms`: timeout for the TLS and SASL handshakes together.
    pub handshake: Duration,
    /// `keld.receive.timeout.ms`: timeout for a partly received request, extended by the same
    /// amount for every 64 KiB received.
    pub receive: Duration,
    /// `keld.max.handshakes`: maximum concurrent TLS or SASL handshakes.
    pub handshakes_max: usize,
    /// `queued.max.request.bytes`: request memory shared by all connections. Fixed at startup.
    pub memory_bytes_max: usize,
    /// `max.connections`: maximum open connections. Accepting pauses at the limit.
    pub connections_max: usize,
    /// `max.connection.creation.rate`: new connections per second. Excess connections wait.
    pub creation_rate: u32,
    /// Per-listener limits, by listener name.
    pub listeners: BTreeMap<String, ListenerLimits>,
    /// `max.connections.per.ip`: maximum open connections per address. Excess ones are closed
    /// immediately.
    pub connections_per_ip_max: usize,
    /// `keld.max.connections.per.principal`: maximum open connections per authenticated user.
    pub connections_per_principal_max: usize,
    /// `max.connections.per.ip.overrides`: the maximum open connections of specific addresses, in
    /// place of the general per-address limit.
    pub connections_per_ip_overrides: BTreeMap<IpAddr, usize>,
    /// The socket options of client connections: `socket.send.buffer.bytes` and the TCP congestion
    /// control algorithm (`keld.tcp.congestion.control`).
    pub tuning: Tuning,
    /// `socket.listen.backlog.size`: the maximum number of connections that wait to be accepted on
    /// a listener.
    pub backlog: u32,
    /// Maximum in-flight requests per connection. Further requests stay in the socket.
    pub in_flight_max: usize,
    /// Unsent response bytes per connection above which the server stops reading requests.
    pub output_bytes_max: usize,
}

/// Additional limits of one listener, set with `listener.name.<name>.<option>`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ListenerLimits {
    /// The listener's `max.connections`, if set.
    pub connections_max: Option<usize>,
    /// The listener's `max.connection.creation.rate`, if set.
    pub creation_rate: Option<u32>,
    /// The TCP congestion control algorithm of the listener's connections
    /// (`keld.tcp.congestion.control`), if set.
    pub congestion_control: Option<String>,
}

impl Default for Limits {
    /// Returns the default of every connection limit, including 64 in-flight requests and 128 KiB
    /// of unsent responses per connection.
    fn default() -> Self {
        Self {
            request_bytes_max: 100 * 1024 * 1024,
            idle: Duration::from_secs(600),
            handshake: Duration::from_secs(10),
            receive: Duration::from_secs(30),
            handshakes_max: 2000,
            memory_bytes_max: usize::MAX / 2,
            connections_max: i32::MAX as usize,
            creation_rate: u32::MAX,
            listeners: BTreeMap::new(),
            connections_per_ip_max: i32::MAX as usize,
            connections_per_principal_max: i32::MAX as usize,
            connections_per_ip_overrides: BTreeMap::new(),
            tuning: Tuning::default(),
            backlog: 50,
            in_flight_max: 64,
            output_bytes_max: 128 * 1024,
        }
    }
}

impl Limits {
    pub(crate) fn of_listener(&self, name: &str) -> Option<&ListenerLimits> {
        self.listeners.get(name)
    }

    /// Socket options for the connections of `listener`.
    pub(crate) fn tuning_of(&self, listener: &str) -> Cow<'_, Tuning> {
        match self.of_listener(listener).and_then(|own| own.congestion_control.clone()) {
            None => Cow::Borrowed(&self.tuning),
            Some(name) => {
                Cow::Owned(Tuning { congestion_control: Some(name), ..self.tuning.clone() })
            }
        }
    }

    pub(crate) fn connections_max_of(&self, ip: IpAddr) -> usize {
        self.connections_per_ip_overrides.get(&ip).copied().unwrap_or(self.connections_per_ip_max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listeners_congestion_control_wins_over_the_nodes() {
        let named = |name: &str| Some(name.to_owned());
        let own = ListenerLimits { congestion_control: named("cubic"), ..Default::default() };
        let limits = Limits {
            tuning: Tuning { send_buffer_bytes: Some(9), congestion_control: named("reno") },
            listeners: [("A".to_owned(), own), ("B".to_owned(), ListenerLimits::default())].into(),
            ..Limits::default()
        };
        let of = |name| limits.tuning_of(name).into_owned();
        let expected =
            |name| Tuning { send_buffer_bytes: Some(9), congestion_control: named(name) };
        assert_eq!(of("A"), expected("cubic"));
        assert_eq!(of("B"), expected("reno"));
        assert_eq!(of("C"), expected("reno"));
    }
}
