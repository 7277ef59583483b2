//! Reports where the data of tiered partitions is, and how their brokers use the object store.

use std::collections::{BTreeMap, BTreeSet};

use keld_client::{Admin, ConfigResource, ConfigResourceType};
use keld_diagnostics::{PartitionTiering, StoreStatus, TieringFault, TieringStatus};
use keld_types::{BrokerId, ErrorCode, TopicName, TopicPartition};
use serde::Serialize;

pub use crate::tiering_status::store_activity;
use crate::tiering_status::{hit_percent, query};

/// A tiered partition, as its leader reports it. A value that is unknown is `None`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize)]
pub struct TieredPartition {
    /// The first offset on the leader's disk.
    pub local_start: Option<i64>,
    /// The size on the leader's disk.
    pub local_bytes: Option<u64>,
    /// The size in the object store.
    pub remote_bytes: Option<u64>,
    /// The number of segments in the object store.
    pub remote_segments: Option<u64>,
    /// The size of the sealed segments that are not uploaded.
    pub upload_lag_bytes: Option<u64>,
    /// The number of sealed segments that are not uploaded.
    pub upload_lag_segments: Option<u64>,
    /// The partition's current tiered storage fault, if any.
    pub fault: Option<TieringFault>,
    /// The leader's use of the object store, for all of its partitions.
    pub store: Option<StoreUsage>,
    /// The reason why some of this partition's values are unknown, if any are.
    pub unknown: Option<String>,
}

/// One broker's use of the object store since it started.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct StoreUsage {
    /// The broker's ID.
    pub broker: i32,
    /// The share of remote reads that the cache served. `None` before the first read.
    pub cache_hit_percent: Option<u64>,
    /// The object store's location, its request counts and its current fault.
    #[serde(flatten)]
    pub status: StoreStatus,
}

/// Describes those of the partitions in `leaders` that are tiered. A topic whose configuration the
/// user may not read is left out.
pub(super) async fn describe(
    admin: &Admin,
    leaders: &[(TopicPartition, Option<BrokerId>)],
) -> BTreeMap<TopicPartition, TieredPartition> {
    let tiered = tiered_topics(admin, leaders.iter().map(|(it, _)| &it.topic).collect()).await;
    let leaders = || leaders.iter().filter(|(it, _)| tiered.contains(it.topic.as_str()));
    let brokers: BTreeSet<BrokerId> = leaders().filter_map(|(_, leader)| *leader).collect();
    let statuses = query(admin, &Vec::from_iter(brokers)).await;
    let mut replicas = BTreeMap::new();
    for (id, status) in &statuses {
        let held = status.iter().flatten().flat_map(|status| &status.partitions);
        replicas.extend(held.map(|it| ((*id, it.topic.as_str(), it.partition), it)));
    }
    let describe = |partition: &TopicPartition, leader: Option<BrokerId>| {
        let Some((id, status)) = leader.and_then(|id| Some((id, statuses.get(&id)?))) else {
            return unknown("the partition has no leader".to_owned());
        };
        let key = (id, partition.topic.as_str(), partition.partition.get());
        match status {
            Ok(Some(status)) => of_leader(id, status, replicas.get(&key).copied()),
            Ok(None) => unknown(format!("broker {id} does not report tiered storage")),
            Err(error) if error.code() == Some(ErrorCode::CLUSTER_AUTHORIZATION_FAILED) => {
                unknown("this user lacks the DESCRIBE_CONFIGS permission on the cluster".to_owned())
            }
            Err(error) => unknown(format!("broker {id}: {error}")),
        }
    };
    leaders().map(|(partition, leader)| (partition.clone(), describe(partition, *leader))).collect()
}

async fn tiered_topics(admin: &Admin, topics: BTreeSet<&TopicName>) -> BTreeSet<String> {
    let resource = |it: &TopicName| ConfigResource::new(ConfigResourceType::Topic, it.as_str());
    let resources: Vec<ConfigResource> = topics.into_iter().map(resource).collect();
    let mut tiered = BTreeSet::new();
    for (topic, entries) in admin.describe_configs(&resources, false, false).await.iter().flatten()
    {
        let option = entries.iter().flatten().find(|it| it.name == "remote.storage.enable");
        if option.and_then(|it| it.value.as_ref()).is_some_and(|it| it.eq_ignore_ascii_case("true"))
        {
            tiered.insert(topic.name.clone());
        }
    }
    tiered
}

fn unknown(reason: String) -> TieredPartition {
    TieredPartition { unknown: Some(reason), ..TieredPartition::default() }
}

fn of_leader(
    id: BrokerId,
    status: &TieringStatus,
    replica: Option<&PartitionTiering>,
) -> TieredPartition {
    let remote = replica.and_then(|it| it.remote);
    let store = status.store.clone().map(|status| StoreUsage {
        broker: id.get(),
        cache_hit_percent: hit_percent(status.cache_hits, status.cache_misses),
        status,
    });
    let unknown = match (&store, replica, remote) {
        (None, ..) => Some(format!("broker {id} has no keld.remote.location")),
        (_, None, _) => Some(format!("broker {id} has not opened the partition")),
        (_, _, None) => Some(format!("broker {id} is loading the remote segment metadata")),
        _ => None,
    };
    TieredPartition {
        local_start: replica.map(|it| it.local_start),
        local_bytes: replica.map(|it| it.local_bytes),
        remote_bytes: remote.map(|it| it.bytes),
        remote_segments: remote.map(|it| it.segments),
        upload_lag_bytes: remote.map(|it| it.upload_lag_bytes),
        upload_lag_segments: remote.map(|it| it.upload_lag_segments),
        fault: replica.and_then(|it| it.fault.clone()),
        store,
        unknown,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_that_are_still_loading_are_unknown_and_not_zero() {
        let status =
            TieringStatus { store: Some(StoreStatus::default()), ..TieringStatus::default() };
        let replica = PartitionTiering { local_bytes: 7, ..PartitionTiering::default() };
        let partition = of_leader(BrokerId::new(2), &status, Some(&replica));
        assert_eq!((partition.local_bytes, partition.remote_bytes), (Some(7), None));
        assert!(partition.unknown.is_some_and(|it| it.contains("broker 2 is loading")));
        assert_eq!(partition.store.map(|it| it.cache_hit_percent), Some(None));
    }
}
