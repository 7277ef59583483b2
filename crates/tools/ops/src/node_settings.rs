//! Reads the options that each node of a cluster has set.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use keld_client::{Admin, ApiResult, ClientError, ConfigEntry, ConfigResource, ConfigResourceType};

use crate::command_error::Failure;

pub(crate) type Settings = BTreeMap<String, String>;

/// One node's options, or the reason why they are unknown.
pub(crate) enum NodeSettings {
    /// The options that do not have their built-in default. A hidden value is empty.
    Known(Settings),
    /// A dedicated controller, which clients cannot ask.
    Controller,
    Unknown(Failure),
}

/// The options of all registered brokers and all voters, by node ID.
pub(crate) async fn read(admin: &Admin) -> Result<BTreeMap<i32, NodeSettings>, Failure> {
    let quorum = admin.describe_quorum().await?;
    let partitions = quorum.topics.iter().flat_map(|topic| &topic.partitions);
    let voters = partitions.flat_map(|partition| &partition.current_voters);
    let voters: BTreeSet<i32> = voters.map(|voter| voter.replica_id).collect();
    let mut nodes: BTreeMap<_, _> =
        voters.into_iter().map(|id| (id, NodeSettings::Controller)).collect();

    let mut requests = Vec::new();
    for broker in admin.describe_cluster(true).await?.brokers {
        let id = broker.broker_id;
        if broker.is_fenced {
            nodes.insert(id, NodeSettings::Unknown(Failure::failed("it is not running")));
        } else {
            requests.push(async move { (id, of_broker(admin, &id.to_string()).await) });
        }
    }
    for (id, settings) in join_all(requests).await {
        nodes.insert(id, settings.map_or_else(NodeSettings::Unknown, NodeSettings::Known));
    }
    Ok(nodes)
}

/// The options of the broker `id`, or with an empty ID those that are stored for all brokers.
pub(crate) async fn of_broker(admin: &Admin, id: &str) -> Result<Settings, Failure> {
    let given = describe(admin, id).await??.into_iter().filter(|entry| !entry.is_default());
    Ok(given.map(|entry| (entry.name, entry.value.unwrap_or_default())).collect())
}

/// Like [`of_broker`], with the defaults and with every source of each value.
pub(crate) async fn describe(
    admin: &Admin,
    id: &str,
) -> Result<ApiResult<Vec<ConfigEntry>>, ClientError> {
    let resources = [ConfigResource::new(ConfigResourceType::Broker, id)];
    let described = admin.describe_configs(&resources, true, false).await?;
    Ok(described.into_values().next().unwrap_or(Ok(Vec::new())))
}
