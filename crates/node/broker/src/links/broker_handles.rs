//! The broker components that the tasks of all links use.

use crate::common::broker_client::BrokerClient;
use crate::common::node_context::NodeContext;
use crate::controller_client::{ControllerClient, TopicCreator};
use crate::coordinators::coordinator_runtime::Groups;
use crate::coordinators::share_state::Persister;
use crate::coordinators::transactions::Transactions;
use crate::data_plane::replicas::partitions::PartitionTable;
use crate::tiering::reader::RemoteReader;
use keld_client::ClusterMetadata;
use keld_config::LinkConfig;
use keld_links::{MIRROR_LINK, MirrorOptions};
use keld_metadata::{ClusterImage, ConfigResource};
use keld_replication::Partition;
use keld_types::{ConfigResourceType, TopicName};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Handles to the broker components that cluster links use.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) node_context: Arc<NodeContext>,
    pub(super) partitions: Arc<PartitionTable>,
    pub(super) controller: Arc<ControllerClient>,
    pub(super) groups: Arc<Groups>,
    pub(super) transactions: Arc<Transactions>,
    pub(super) share_states: Arc<Persister>,
    pub(super) topics: Arc<TopicCreator>,
    /// The client for the other brokers of this cluster, used to look up the end offsets of
    /// partitions that have no replica here.
    pub(super) brokers: BrokerClient,
    /// The reader of remote records. `None` if tiered storage is off.
    pub(super) remote: Option<Arc<RemoteReader>>,
}

/// The `keld.mirror.*` settings of a local topic.
pub(super) fn marks_of(image: &ClusterImage, name: &TopicName) -> MirrorOptions {
    MirrorOptions::of(image.config(&ConfigResource::topic(name.as_str())).map(|options| &**options))
}

impl Shared {
    /// The mirror topics of `link`.
    pub(super) fn mirrors(&self, link: &str) -> BTreeMap<TopicName, MirrorOptions> {
        let mut mirrors = self.all_mirrors();
        mirrors.retain(|_, marks| marks.link.as_deref() == Some(link));
        mirrors
    }

    /// The mirror topics of all links, including links that no longer exist.
    pub(super) fn all_mirrors(&self) -> BTreeMap<TopicName, MirrorOptions> {
        let image = self.node_context.image();
        let topics = image.configs.iter().filter(|(resource, options)| {
            resource.resource_type == ConfigResourceType::Topic && options.contains_key(MIRROR_LINK)
        });
        topics
            .map(|(resource, options)| {
                (TopicName::new(resource.name.as_str()), MirrorOptions::of(Some(options)))
            })
            .filter(|(name, marks)| marks.link.is_some() && image.topic(name).is_some())
            .collect()
    }

    /// The partitions of `mirrors` that this broker leads.
    pub(super) fn led<'a>(
        &'a self,
        mirrors: &'a BTreeMap<TopicName, MirrorOptions>,
    ) -> impl Iterator<Item = (Arc<Partition>, &'a MirrorOptions)> {
        mirrors.iter().flat_map(|(name, marks)| {
            let topic = self.partitions.topic(name.as_str());
            let partitions = topic.iter().flat_map(|topic| topic.partitions.values());
            let led = partitions.filter(|partition| partition.mirror_position().is_some());
            led.map(|partition| (Arc::clone(partition), marks)).collect::<Vec<_>>()
        })
    }

    /// Checks that a cluster link may mirror the cluster that sent `metadata`. Returns the reason
    /// if it may not: that cluster is this one, or not the one that the link expects.
    pub(super) fn wrong_cluster(
        &self,
        link: &LinkConfig,
        metadata: &ClusterMetadata,
    ) -> Option<String> {
        let cluster_id = metadata.cluster_id.as_deref().unwrap_or_default();
        if cluster_id == self.node_context.cluster_id.to_string() {
            return Some("the source is this cluster itself".to_owned());
        }
        let expected = link.cluster_id.as_ref()?;
        (expected != cluster_id).then(|| {
            format!(
                "the source is now cluster {cluster_id}, not {expected}; create a new link for it"
            )
        })
    }

    /// Whether this broker is responsible for syncing the topics and ACLs of all cluster links. The
    /// active broker with the lowest id is.
    pub(super) fn manages_topics(&self) -> bool {
        let image = self.node_context.image();
        let first = image.brokers.values().find(|broker| broker.is_active());
        first.is_some_and(|broker| broker.id == self.node_context.config().node_id)
    }
}
