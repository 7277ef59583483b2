//! The HTTP endpoints of a node.

/// An HTTP service of a node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Endpoint {
    /// The web console and its API.
    Console,
    /// The REST proxy.
    RestProxy,
    /// The Schema Registry.
    Registry,
    /// The Kafka Connect REST API.
    Connect,
    /// Metrics and health probes.
    Metrics,
    /// The endpoints on which pipes (built-in connectors) receive events over HTTP, OTLP and gRPC.
    Sources,
}

impl Endpoint {
    /// The endpoint's name in `keld.http.access.control`, the log and the audit log.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Console => "console",
            Self::RestProxy => "rest-proxy",
            Self::Registry => "registry",
            Self::Connect => "connect",
            Self::Metrics => "metrics",
            Self::Sources => "sources",
        }
    }

    /// Whether the endpoint sends Kafka requests on behalf of its caller. Such an endpoint always
    /// has access control, and always checks `Host`.
    pub const fn is_kafka_gateway(self) -> bool {
        matches!(self, Self::Console | Self::RestProxy)
    }
}
