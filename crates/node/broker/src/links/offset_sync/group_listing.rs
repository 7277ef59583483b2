//! Lists the source's groups, and checks that the list is complete.
//!
//! ListGroups returns only the groups of the broker that is asked, and a broker that is down
//! disappears from the metadata. The list is complete only if every partition of
//! `__consumer_offsets` was led by a broker while that broker listed its groups.

use super::eligible_mirrors::Mirrors;
use crate::controller_client::OFFSETS_TOPIC;
use crate::links::source_cluster_requests::Source;
use futures_util::future::join_all;
use keld_client::{ApiError, Client, ClusterMetadata};
use keld_types::{BrokerId, ErrorCode, GroupId, TopicName};
use keld_wire::Message as _;
use keld_wire::messages::list_groups_response::ListedGroup;
use keld_wire::messages::metadata_request::MetadataRequestTopic;
use keld_wire::messages::{ListGroupsRequest, MetadataRequest};
use std::collections::{BTreeMap, BTreeSet};

/// How a group stores its position in a partition: as committed offsets or as share group start
/// offsets.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum GroupKind {
    /// A group that stores committed offsets: a classic, consumer or streams group.
    Consumer,
    /// A share group, which stores start offsets in the share coordinator.
    Share,
}

/// The groups found in a cluster link's source cluster, and whether that list may be incomplete.
#[derive(Debug, Default)]
pub(super) struct Listing {
    pub(super) groups: BTreeMap<GroupId, GroupKind>,
    /// The reason why the list of the source cluster's groups may be incomplete. `None` if it is
    /// complete.
    pub(super) gap: Option<String>,
    /// Whether the source lists only the groups that the link's user may describe.
    pub(super) is_filtered: bool,
}

/// The groups that one broker of the source cluster listed, and the partitions of
/// `__consumer_offsets` that it led while listing them.
type BrokerListing = (Vec<ListedGroup>, BTreeSet<i32>);

pub(super) async fn list(
    source: &Source,
    metadata: &ClusterMetadata,
    mirrors: &Mirrors,
) -> Listing {
    let brokers = metadata.brokers.keys().copied();
    let answers = join_all(brokers.clone().map(|id| list_broker(source.client(), id))).await;
    let sources = mirrors.topics.values().flat_map(|mirror| &mirror.source.partitions);
    let replicas = sources.flat_map(|partition| partition.replicas.iter().copied()).collect();
    let answers: BTreeMap<_, _> = brokers.zip(answers).collect();
    let responsive = answers.iter().find(|(_, answer)| answer.is_ok()).map(|(id, _)| *id);
    let mut listing = combine(metadata, &replicas, answers);
    if let Some(broker) = responsive {
        match may_describe_cluster(source.client(), broker).await {
            Ok(is_allowed) => listing.is_filtered = !is_allowed,
            Err(reason) => listing.gap = listing.gap.or(Some(reason)),
        }
    }
    listing
}

/// Whether the link's user has DESCRIBE on the source cluster, with which ListGroups hides no group.
async fn may_describe_cluster(client: &Client, broker: BrokerId) -> Result<bool, String> {
    /// The last version of Metadata that has the cluster's authorized operations.
    const VERSION: i16 = 10;
    const DESCRIBE: i32 = 1 << 8;
    let request = MetadataRequest {
        topics: Some(Vec::new()),
        include_cluster_authorized_operations: true,
        ..MetadataRequest::default()
    };
    let response = client.call_broker(broker, request, VERSION, client.config().request_timeout);
    let response = response.await.map_err(|error| error.to_string())?;
    Ok(response.cluster_authorized_operations & DESCRIBE != 0)
}

/// Merges the group lists of the source cluster's brokers and checks that the result is complete.
/// `replicas` are the brokers that hold replicas of the mirrored topics.
fn combine(
    metadata: &ClusterMetadata,
    replicas: &BTreeSet<BrokerId>,
    answers: BTreeMap<BrokerId, Result<BrokerListing, String>>,
) -> Listing {
    let (mut groups, mut covered) = (BTreeMap::new(), BTreeSet::new());
    for (listed, partitions) in answers.values().flatten() {
        let kinds = listed.iter().filter_map(|it| Some((GroupId::new(&*it.group_id), kind(it)?)));
        groups.extend(kinds);
        covered.extend(partitions.iter().copied());
    }
    let failure = |id: &BrokerId| match answers.get(id) {
        Some(Ok(_)) => None,
        Some(Err(error)) => Some(format!("source broker {id} did not list its groups: {error}")),
        None => Some(format!("source broker {id} is down")),
    };
    let name = TopicName::new(OFFSETS_TOPIC);
    let refusal = metadata.refused.get(&name).map(|error| error.code);
    let gap = match metadata.topics.get(&name) {
        Some(topic) => {
            let missing = topic.partitions.iter().find(|it| !covered.contains(&it.index.get()));
            missing.map(|partition| {
                let failed = partition.leader.as_ref().and_then(failure);
                failed.unwrap_or_else(|| {
                    format!("{name}-{} has no stable leader at the source", partition.index)
                })
            })
        }
        // The source has never had a group.
        None if refusal == Some(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION) => {
            answers.keys().find_map(failure)
        }
        // The coordinators are unknown, so every known broker must have responded.
        None if refusal == Some(ErrorCode::TOPIC_AUTHORIZATION_FAILED) => {
            answers.keys().chain(replicas).find_map(failure).map(|failure| {
                format!("{failure}; start it, or grant the link's user DESCRIBE on topic {name}")
            })
        }
        None => Some(format!("the source has no metadata for topic {name}")),
    };
    Listing { groups, gap, is_filtered: false }
}

/// Classifies a group by how it stores its position. Returns `None` for the groups of Connect
/// workers and Schema Registry nodes, which have no offsets.
fn kind(group: &ListedGroup) -> Option<GroupKind> {
    match &*group.protocol_type {
        _ if group.group_type.eq_ignore_ascii_case("share") => Some(GroupKind::Share),
        "connect" | "sr" => None,
        _other => Some(GroupKind::Consumer),
    }
}

async fn list_broker(client: &Client, broker: BrokerId) -> Result<BrokerListing, String> {
    let before = led_by(client, broker).await?;
    let (request, version) =
        (ListGroupsRequest::default(), ListGroupsRequest::LATEST_STABLE_VERSION);
    let response = client.call_broker(broker, request, version, client.config().request_timeout);
    let response = response.await.map_err(|error| error.to_string())?;
    ApiError::check(response.error_code, None).map_err(|error| error.to_string())?;
    let after = led_by(client, broker).await?;
    Ok((response.groups, before.intersection(&after).map(|(index, _)| *index).collect()))
}

/// The partitions of `__consumer_offsets` that a broker itself claims to lead, with their epochs.
async fn led_by(client: &Client, broker: BrokerId) -> Result<BTreeSet<(i32, i32)>, String> {
    let topic = MetadataRequestTopic { name: Some(OFFSETS_TOPIC.into()), ..Default::default() };
    let request = MetadataRequest {
        topics: Some(vec![topic]),
        allow_auto_topic_creation: false,
        ..MetadataRequest::default()
    };
    let version = MetadataRequest::LATEST_STABLE_VERSION;
    let response = client.call_broker(broker, request, version, client.config().request_timeout);
    let response = response.await.map_err(|error| error.to_string())?;
    let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    let led = partitions.filter(|partition| partition.leader_id == broker.get());
    Ok(led.map(|partition| (partition.partition_index, partition.leader_epoch)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use keld_client::{PartitionMetadata, TopicMetadata};
    use keld_types::{LeaderEpoch, PartitionIndex, TopicId};

    fn with_coordinators(leaders: &[Option<i32>]) -> ClusterMetadata {
        let partitions = (0..).zip(leaders).map(|(index, leader)| PartitionMetadata {
            index: PartitionIndex::new(index),
            leader: leader.map(BrokerId::new),
            leader_epoch: LeaderEpoch::new(0),
            replicas: Vec::new(),
            isr: Vec::new(),
            offline: Vec::new(),
        });
        let name = TopicName::new(OFFSETS_TOPIC);
        let partitions = partitions.collect();
        let topic =
            TopicMetadata { name: name.clone(), id: TopicId::ZERO, is_internal: true, partitions };
        ClusterMetadata { topics: [(name, topic)].into(), ..ClusterMetadata::default() }
    }

    /// Test helper that merges two brokers' ListGroups results, and returns the reason why the
    /// merged list is incomplete, or an empty string. Broker 1 lists one group and leads partition
    /// 0 of `__consumer_offsets`. `second` is broker 2's result. Both brokers hold replicas of a
    /// mirrored topic.
    fn gap(metadata: &ClusterMetadata, second: Option<Result<BrokerListing, String>>) -> String {
        let group = ListedGroup { group_id: "billing".into(), ..ListedGroup::default() };
        let mut answers = BTreeMap::from([(BrokerId::new(1), Ok((vec![group], [0].into())))]);
        answers.extend(second.map(|answer| (BrokerId::new(2), answer)));
        let listing = combine(metadata, &[1, 2].map(BrokerId::new).into(), answers);
        assert_eq!(listing.groups.len(), 1, "the groups that were found are still synced");
        listing.gap.unwrap_or_default()
    }

    #[test]
    fn a_list_is_complete_only_if_every_coordinator_responded() {
        let both = with_coordinators(&[Some(1), Some(2)]);
        assert_eq!(gap(&both, Some(Ok((Vec::new(), [1].into())))), "");
        assert!(gap(&both, Some(Err("loading".to_owned()))).ends_with("its groups: loading"));
        // Broker 2 has not learned yet that it leads partition 1.
        assert!(gap(&both, Some(Ok(Default::default()))).contains("-1 has no stable leader"));
        assert!(
            gap(&with_coordinators(&[Some(1), None]), None).contains("-1 has no stable leader")
        );
        assert_eq!(gap(&with_coordinators(&[Some(1)]), Some(Err("down".to_owned()))), "");
    }

    #[test]
    fn without_access_to_the_offsets_topic_every_broker_must_respond() {
        let error = ApiError { code: ErrorCode::TOPIC_AUTHORIZATION_FAILED, message: None };
        let refused = [(TopicName::new(OFFSETS_TOPIC), error)].into();
        let metadata = ClusterMetadata { refused, ..ClusterMetadata::default() };
        assert_eq!(gap(&metadata, Some(Ok(Default::default()))), "");
        assert!(gap(&metadata, None).starts_with("source broker 2 is down; start it"));
    }
}
