//! What clients ask of the cluster: who is in it, which topics it has, what it speaks, and which
//! metrics it wants of them.

pub(crate) mod api_versions;
pub(crate) mod describe_cluster;
pub(crate) mod describe_topic_partitions;
mod described;
mod encoded_topics;
pub(crate) mod get_telemetry_subscriptions;
pub(crate) mod metadata;
pub(crate) mod push_telemetry;
pub(crate) mod sasl;
mod telemetry;

use crate::controller::NewTopics;
use crate::facts::Facts;
use crate::membership::departures::Departures;
use crate::replicas::fetchers::Fetchers;
use keld_quorum::QuorumHandle;
use keld_wire::ApiKey;
use std::sync::Arc;

pub(crate) use encoded_topics::EncodedTopics;
pub(crate) use telemetry::Telemetry;

/// What these APIs answer from.
#[derive(Debug)]
pub(crate) struct ClusterApi {
    pub(crate) facts: Arc<Facts>,
    pub(crate) quorum: QuorumHandle,
    pub(crate) topics: Arc<NewTopics>,
    /// Brokers that were fenced a moment ago.
    pub(crate) departures: Arc<Departures>,
    /// They know which leaders cannot be reached.
    pub(crate) fetchers: Arc<Fetchers>,
    /// Client metrics.
    pub(crate) telemetry: Arc<Telemetry>,
    /// Every API that this node serves.
    pub(crate) served: Vec<ApiKey>,
    /// Topics as they stand in answers.
    pub(crate) encoded_topics: EncodedTopics,
}
