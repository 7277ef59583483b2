//! A snapshot of a cluster for health checks and planning. It uses only the Kafka protocol, so it
//! also works with Apache Kafka.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::{join, join_all};
use keld_client::{Admin, ClientError, Reassignment, TopicDescription};
use keld_types::{BrokerId, TopicName, TopicPartition};
use keld_wire::messages::describe_log_dirs_response::DescribeLogDirsResult;

/// Maximum number of topics per describe call.
const TOPICS_MAX: usize = 500;

/// A registered broker.
#[derive(Clone, Debug, Default)]
pub(super) struct RegisteredBroker {
    pub(super) rack: Option<String>,
    pub(super) is_fenced: bool,
}

/// An approximate point-in-time snapshot of a cluster.
#[derive(Debug)]
pub(super) struct ClusterSnapshot {
    pub(super) cluster_id: String,
    pub(super) brokers: BTreeMap<BrokerId, RegisteredBroker>,
    pub(super) topics: BTreeMap<TopicName, TopicDescription>,
    /// The ongoing reassignments, or an error if no controller responds.
    pub(super) reassignments: Result<BTreeMap<TopicPartition, Reassignment>, ClientError>,
    /// The log directories of each broker that is not fenced.
    pub(super) directories: BTreeMap<BrokerId, Result<Vec<DescribeLogDirsResult>, ClientError>>,
}

impl ClusterSnapshot {
    /// Queries the cluster's brokers, topics, reassignments and log directories. Fails if no broker
    /// responds.
    pub(super) async fn take(admin: &Admin) -> Result<Self, ClientError> {
        let cluster = match admin.describe_cluster(true).await {
            Ok(cluster) => cluster,
            // Kafka before 4.0 cannot list fenced brokers.
            Err(ClientError::Protocol { .. } | ClientError::Unsupported { .. }) => {
                admin.describe_cluster(false).await?
            }
            Err(error) => return Err(error),
        };
        let brokers: BTreeMap<BrokerId, RegisteredBroker> = cluster
            .brokers
            .iter()
            .map(|broker| {
                let rack = broker.rack.as_deref().map(str::to_owned);
                (
                    BrokerId::new(broker.broker_id),
                    RegisteredBroker { rack, is_fenced: broker.is_fenced },
                )
            })
            .collect();
        let live = brokers.iter().filter(|(_, broker)| !broker.is_fenced).map(|(id, _)| *id);
        let looks = live.map(|id| async move {
            let found = admin.describe_log_dirs(&[id], None).await;
            (id, found.map(|mut found| found.remove(&id).unwrap_or_default()))
        });
        let topics = async {
            let names = admin.list_topics(true).await?.into_iter().map(|topic| topic.name);
            let (names, mut topics) = (names.collect::<Vec<_>>(), BTreeMap::new());
            // Responses are paginated, and each page's request repeats all remaining topic names.
            for names in names.chunks(TOPICS_MAX) {
                topics.extend(admin.describe_topics(names).await?);
            }
            Ok::<_, ClientError>(topics)
        };
        let (topics, (reassignments, directories)) =
            join(topics, join(admin.list_reassignments(None), join_all(looks))).await;
        Ok(Self {
            cluster_id: cluster.cluster_id.to_string(),
            brokers,
            // Skip topics that were deleted since they were listed.
            topics: topics?
                .into_iter()
                .filter_map(|(name, topic)| Some((name, topic.ok()?)))
                .collect(),
            reassignments,
            directories: directories.into_iter().collect(),
        })
    }

    /// The brokers that are not fenced and that responded, even if they denied the request.
    pub(super) fn responsive_brokers(&self) -> Vec<BrokerId> {
        let denied = Some(keld_types::ErrorCode::CLUSTER_AUTHORIZATION_FAILED);
        let responded = |id: &BrokerId| match self.directories.get(id) {
            Some(Err(error)) => error.code() == denied,
            Some(Ok(_)) | None => true,
        };
        let brokers = self.brokers.iter().filter(|(id, it)| !it.is_fenced && responded(id));
        brokers.map(|(id, _)| *id).collect()
    }

    /// Whether every broker that is not fenced responded.
    pub(super) fn is_responsive(&self) -> bool {
        self.responsive_brokers().len() == self.brokers.values().filter(|it| !it.is_fenced).count()
    }

    /// Whether some consumer groups have no coordinator, because a partition of
    /// `__consumer_offsets` has no leader.
    pub(super) fn has_offline_groups(&self) -> bool {
        let topic = self.topics.get(&TopicName::new("__consumer_offsets"));
        topic.is_some_and(|topic| topic.partitions.iter().any(|it| it.leader.is_none()))
    }

    /// The partition's ongoing reassignment, if any.
    pub(super) fn reassignment(&self, partition: &TopicPartition) -> Option<&Reassignment> {
        self.reassignments.as_ref().ok()?.get(partition)
    }

    /// The size in bytes of each replica, excluding future replicas in other log directories.
    pub(super) fn sizes(&self) -> BTreeMap<(TopicPartition, BrokerId), u64> {
        let told =
            self.directories.iter().filter_map(|(id, found)| Some((*id, found.as_ref().ok()?)));
        sizes(told)
    }

    /// Brokers eligible for new replicas: unfenced, with a log directory that is neither failed nor
    /// cordoned.
    pub(super) fn eligible(&self) -> BTreeSet<BrokerId> {
        let takes = |id: &BrokerId| match self.directories.get(id) {
            Some(Ok(directories)) => directories.iter().any(takes_replicas),
            Some(Err(_)) | None => false,
        };
        self.brokers
            .iter()
            .filter(|(id, broker)| !broker.is_fenced && takes(id))
            .map(|(id, _)| *id)
            .collect()
    }

    /// Fails if this cluster snapshot lacks data that is needed to plan partition reassignments.
    pub(super) fn check_for_planning(&self) -> Result<(), ClientError> {
        if let Err(error) = &self.reassignments {
            return Err(error.clone());
        }
        match self.directories.values().find_map(|found| found.as_ref().err()) {
            Some(error) => Err(error.clone()),
            None => Ok(()),
        }
    }
}

/// Whether a log directory is neither failed nor cordoned.
pub(super) fn takes_replicas(directory: &DescribeLogDirsResult) -> bool {
    directory.error_code.is_none() && !directory.is_cordoned
}

/// The size in bytes of each replica, by partition and broker.
pub(super) fn sizes<'a>(
    brokers: impl Iterator<Item = (BrokerId, &'a Vec<DescribeLogDirsResult>)>,
) -> BTreeMap<(TopicPartition, BrokerId), u64> {
    let mut sizes = BTreeMap::new();
    for (broker, directories) in brokers {
        for (name, partition) in directories.iter().flat_map(replicas) {
            let size = u64::try_from(partition.partition_size).unwrap_or(0);
            sizes.insert((name, broker), size);
        }
    }
    sizes
}

/// Iterates over the partition replicas that a broker's log directory holds.
pub(super) fn replicas(
    directory: &DescribeLogDirsResult,
) -> impl Iterator<
    Item = (
        TopicPartition,
        &keld_wire::messages::describe_log_dirs_response::DescribeLogDirsPartition,
    ),
> {
    directory.topics.iter().flat_map(|topic| {
        let current = topic.partitions.iter().filter(|partition| !partition.is_future_key);
        current.map(|partition| {
            let name = TopicName::new(topic.name.as_str());
            let index = keld_types::PartitionIndex::new(partition.partition_index);
            (TopicPartition::new(name, index), partition)
        })
    })
}
