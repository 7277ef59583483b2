//! The HTTP route table of a node's health probes and metrics. The `keld` binary serves these
//! routes. The table is in this library so that tests can import it.

use crate::access::{AclOperation, Route, Rule};

/// The handler of a health or metrics route.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum NodeRoute {
    /// The liveness probe.
    Live,
    /// The readiness probe.
    Ready,
    /// Whether the cluster can spare the node now.
    MayStop,
    /// The node's metrics.
    Metrics,
    /// The node's metrics under Apache Kafka's names.
    KafkaMetrics,
    /// The client instances that have pushed metrics (KIP-714).
    ClientInstances,
    /// The metrics that one client instance pushed last.
    ClientMetrics,
}

/// The permission that every metrics route requires: `Describe` on the cluster. Metrics are
/// protected because they reveal the names of topics, groups and users.
pub const METRICS_RULE: Rule = Rule::Cluster(AclOperation::Describe);

/// The health and metrics routes on `keld.http.listeners`.
pub const NODE_ROUTES: &[Route<NodeRoute>] = &[
    Route::new("GET", "/health/live", Rule::Public, NodeRoute::Live),
    Route::new("GET", "/health/ready", Rule::Public, NodeRoute::Ready),
    Route::new("GET", "/health/may-stop", METRICS_RULE, NodeRoute::MayStop),
    Route::new("GET", "/metrics", METRICS_RULE, NodeRoute::Metrics),
    Route::new("GET", "/metrics/kafka", METRICS_RULE, NodeRoute::KafkaMetrics),
    Route::new("GET", "/client-metrics", METRICS_RULE, NodeRoute::ClientInstances),
    Route::new("GET", "/client-metrics/{instance}", METRICS_RULE, NodeRoute::ClientMetrics),
];
