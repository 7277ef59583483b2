//! Cluster APIs: brokers, topic metadata, API versions and client telemetry.

pub(crate) mod api_versions;
pub(crate) mod describe_cluster;
pub(crate) mod describe_topic_partitions;
pub(crate) mod get_telemetry_subscriptions;
mod impersonation;
pub(crate) mod metadata;
mod metadata_entries;
mod metadata_response_cache;
mod proxy_address;
pub(crate) mod push_telemetry;
pub(crate) mod sasl;
mod telemetry;

use crate::common::node_context::NodeContext;
use crate::controller_client::TopicCreator;
use crate::data_plane::replicas::fetchers::Fetchers;
use crate::membership::recently_fenced::RecentlyFenced;
use keld_quorum::QuorumHandle;
use keld_wire::ApiKey;
use std::sync::Arc;

pub(crate) use metadata_response_cache::EncodedTopics;
pub(crate) use telemetry::Telemetry;

/// The state shared by the handlers of cluster-level requests, such as Metadata and
/// DescribeCluster.
#[derive(Debug)]
pub(crate) struct ClusterApi {
    pub(crate) node_context: Arc<NodeContext>,
    pub(crate) quorum: QuorumHandle,
    pub(crate) topics: Arc<TopicCreator>,
    /// The recently fenced brokers, which Metadata responses still list for a short time.
    pub(crate) recently_fenced: Arc<RecentlyFenced>,
    /// The replica fetchers, which know the partition leaders that currently refuse connections.
    pub(crate) fetchers: Arc<Fetchers>,
    /// The metrics that clients push to this broker (KIP-714), and the state of each client
    /// instance.
    pub(crate) telemetry: Arc<Telemetry>,
    pub(crate) served: Vec<ApiKey>,
    /// A cache of already encoded topic entries for Metadata responses.
    pub(crate) encoded_topics: EncodedTopics,
}
