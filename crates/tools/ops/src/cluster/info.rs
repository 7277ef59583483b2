//! Describes the brokers, the metadata quorum, feature levels and log directories.

use keld_client::Admin;
use serde::Serialize;

use crate::command_error::Failure;

/// The cluster ID and its registered brokers.
#[derive(Clone, Debug)]
pub struct ClusterInfo {
    /// The cluster ID.
    pub cluster_id: String,
    /// All registered brokers, including fenced ones.
    pub brokers: Vec<BrokerInfo>,
}

/// A registered broker.
#[derive(Clone, Debug, Serialize)]
pub struct BrokerInfo {
    broker: i32,
    host: String,
    port: i32,
    rack: Option<String>,
    fenced: bool,
    controller: bool,
}

/// Describes the cluster and its brokers.
pub async fn brokers(admin: &Admin) -> Result<ClusterInfo, Failure> {
    let cluster = admin.describe_cluster(true).await?;
    let brokers = cluster.brokers.iter().map(|broker| BrokerInfo {
        broker: broker.broker_id,
        host: broker.host.to_string(),
        port: broker.port,
        rack: broker.rack.as_deref().map(str::to_owned),
        fenced: broker.is_fenced,
        controller: broker.broker_id == cluster.controller_id,
    });
    Ok(ClusterInfo { cluster_id: cluster.cluster_id.to_string(), brokers: brokers.collect() })
}

/// A voter or observer of the metadata quorum.
#[derive(Clone, Debug, Serialize)]
pub struct QuorumMember {
    node: i32,
    role: QuorumRole,
    leader: bool,
    epoch: i32,
    end_offset: i64,
    high_watermark: i64,
}

#[derive(Clone, Copy, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
enum QuorumRole {
    Voter,
    Observer,
}

/// Lists the voters, then the observers, of the metadata quorum.
pub async fn quorum(admin: &Admin) -> Result<Vec<QuorumMember>, Failure> {
    let quorum = admin.describe_quorum().await?;
    let mut members = Vec::new();
    for partition in quorum.topics.iter().flat_map(|topic| &topic.partitions) {
        let voters = partition.current_voters.iter().map(|state| (state, QuorumRole::Voter));
        let observers = partition.observers.iter().map(|state| (state, QuorumRole::Observer));
        members.extend(voters.chain(observers).map(|(state, role)| QuorumMember {
            node: state.replica_id,
            role,
            leader: state.replica_id == partition.leader_id,
            epoch: partition.leader_epoch,
            end_offset: state.log_end_offset,
            high_watermark: partition.high_watermark,
        }));
    }
    Ok(members)
}

/// The supported range and finalized level of a feature.
#[derive(Clone, Debug, Serialize)]
pub struct FeatureLevel {
    feature: String,
    supported_min: i16,
    supported_max: i16,
    /// The feature's finalized level in the cluster, or 0 if the feature is disabled.
    finalized: i16,
}

/// Lists the features that the cluster supports.
pub async fn features(admin: &Admin) -> Result<Vec<FeatureLevel>, Failure> {
    let versions = admin.describe_features(None).await?;
    let levels = versions.supported_features.iter().map(|feature| {
        let finalized = versions.finalized_features.iter().find(|it| it.name == feature.name);
        FeatureLevel {
            feature: feature.name.to_string(),
            supported_min: feature.min_version,
            supported_max: feature.max_version,
            finalized: finalized.map_or(0, |it| it.max_version_level),
        }
    });
    Ok(levels.collect())
}

/// The usage of one log directory.
#[derive(Clone, Debug, Serialize)]
pub struct LogDirUsage {
    broker: i32,
    directory: String,
    error: Option<String>,
    replicas: usize,
    /// The total size in bytes of the replicas in this log directory.
    bytes: i64,
    /// The free space in bytes on the log directory's volume.
    usable: i64,
    /// The total size in bytes of the log directory's volume.
    total: i64,
}

/// Lists the log directories of all brokers.
pub async fn log_dirs(admin: &Admin) -> Result<Vec<LogDirUsage>, Failure> {
    let mut usage = Vec::new();
    for (broker, dirs) in admin.describe_log_dirs(&[], None).await? {
        for dir in dirs {
            let replicas = || dir.topics.iter().flat_map(|topic| &topic.partitions);
            usage.push(LogDirUsage {
                broker: broker.get(),
                directory: dir.log_dir.to_string(),
                error: (!dir.error_code.is_none()).then(|| dir.error_code.to_string()),
                replicas: replicas().count(),
                bytes: replicas().map(|it| it.partition_size).fold(0, i64::saturating_add),
                usable: dir.usable_bytes,
                total: dir.total_bytes,
            });
        }
    }
    Ok(usage)
}
