//! Lists the topics, groups and transactional ids that determine which resources a cluster link's
//! copied ACLs may cover.

use super::plan::{Inventory, Names};
use crate::links::broker_handles::Shared;
use crate::links::link::Link;
use crate::links::source_cluster_requests::Source;
use keld_client::{ClusterMetadata, TransactionFilter};
use keld_links::{MirrorOptions, NameFilter, has_epochs_of_mirrors, is_cluster_internal};
use keld_metadata::{ClusterImage, ConfigResource, TopicImage};
use keld_security::acl::{Acl, ResourceType};
use keld_types::{BrokerId, ErrorCode, TopicName};
use keld_wire::messages::offset_fetch_request::OffsetFetchRequestGroup;
use keld_wire::messages::offset_fetch_response::OffsetFetchResponseTopics;
use keld_wire::messages::{ListGroupsRequest, ListTransactionsRequest, OffsetFetchRequest};
use std::collections::BTreeSet;

/// The maximum number of groups that a cluster link's ACL sync names in one OffsetFetch request.
const GROUPS_PER_REQUEST: usize = 200;

/// Lists the mirror topics, groups and transactional ids to which a cluster link may apply ACLs. If
/// the groups or transactional ids cannot be listed, that field of the inventory is `None` and the
/// error says why.
pub(super) async fn take(
    shared: &Shared,
    link: &Link,
    metadata: &ClusterMetadata,
    at_source: &[Acl],
) -> (Inventory, Result<(), String>) {
    let source = &link.source;
    let is_needed = |resource_type| {
        link.config.prefix.is_empty()
            && at_source.iter().any(|it| it.resource_type == resource_type)
    };
    let groups = match is_needed(ResourceType::Group) {
        true => groups(shared, source).await,
        false => Ok(Names::default()),
    };
    let ids = match is_needed(ResourceType::TransactionalId) {
        true => transactional_ids(shared, source).await,
        false => Ok(Names::default()),
    };
    let listed = groups.as_ref().and(ids.as_ref()).map(|_| ()).map_err(String::clone);
    let mut inventory =
        Inventory { groups: groups.ok(), transactional_ids: ids.ok(), ..Inventory::default() };
    let image = shared.node_context.image();
    for topic in image.topic_ids.values().filter_map(|id| image.topic_by_id(*id)) {
        match link_of(&image, topic) {
            // A wildcard ACL must not become an exact one for the mirrored passwords of pipes.
            _ if is_cluster_internal(&topic.name) => continue,
            Some(name) if *name == *link.name => inventory.mirrors.insert(topic.name.to_string()),
            None if was_mirror(topic) => inventory.former_mirrors.insert(topic.name.to_string()),
            _other => continue,
        };
    }

    let names = image.topic_ids.keys().filter(|it| !is_cluster_internal(it));
    let names = names.map(TopicName::to_string);
    inventory.other_topics = names.filter(|it| !inventory.mirrors.contains(it)).collect();

    let chosen = NameFilter::new(&link.config.topics, &link.config.topics_exclude);
    let names =
        metadata.topics.keys().filter(|it| chosen.has(it.as_str()) && !is_cluster_internal(it));
    let names = names.map(|name| format!("{}{name}", link.config.prefix));
    inventory.planned =
        names.filter(|it| image.topic(&TopicName::new(it.as_str())).is_none()).collect();
    (inventory, listed)
}

fn link_of(image: &ClusterImage, topic: &TopicImage) -> Option<String> {
    MirrorOptions::of(image.config(&ConfigResource::topic(topic.name.as_str())).map(|it| &**it))
        .link
}

fn was_mirror(topic: &TopicImage) -> bool {
    topic.partitions.values().any(|partition| has_epochs_of_mirrors(partition.leader_epoch))
}

/// The brokers that can coordinate groups and transactions.
fn coordinators(shared: &Shared) -> Vec<BrokerId> {
    let image = shared.node_context.image();
    image.brokers.values().filter(|broker| !broker.fenced).map(|broker| broker.id).collect()
}

fn check(code: ErrorCode) -> Result<(), ErrorCode> {
    if code.is_none() { Ok(()) } else { Err(code) }
}

async fn groups(shared: &Shared, source: &Source) -> Result<Names, String> {
    let listed = source.admin.list_groups(&[], &[]).await;
    let listed = listed.map_err(|error| format!("cannot list the source's groups: {error}"))?;
    let at_source = listed.iter().map(|it| it.group.as_str().to_owned()).collect();
    let mut names = Names { at_source, ..Names::default() };
    for broker in coordinators(shared) {
        let added = add_groups(shared, broker, &mut names).await;
        added.map_err(|code| format!("cannot list the groups of broker {broker}: {code}"))?;
    }
    Ok(names)
}

/// Adds to `names` the groups that `broker` coordinates, except those that the cluster link's
/// offset sync may have created.
async fn add_groups(shared: &Shared, broker: BrokerId, names: &mut Names) -> Result<(), ErrorCode> {
    let listed = shared.brokers.call(broker, ListGroupsRequest::default()).await?;
    check(listed.error_code)?;
    let ids = listed.groups.iter().map(|it| it.group_id.to_string());
    let only_here: BTreeSet<String> = ids.filter(|id| !names.at_source.contains(id)).collect();
    names.here.extend(only_here);
    for groups in listed.groups.chunks(GROUPS_PER_REQUEST) {
        let groups = groups.iter().map(|group| OffsetFetchRequestGroup {
            group_id: group.group_id.clone(),
            topics: None,
            ..OffsetFetchRequestGroup::default()
        });
        let request =
            OffsetFetchRequest { groups: groups.collect(), ..OffsetFetchRequest::default() };
        let fetched = shared.brokers.call(broker, request).await?;
        let image = shared.node_context.image();
        for group in fetched.groups {
            // A share group has no committed offsets.
            if group.error_code != ErrorCode::GROUP_ID_NOT_FOUND {
                check(group.error_code)?;
            }
            if group.topics.iter().any(|topic| is_local_topic(&image, topic)) {
                names.here.insert(group.group_id.to_string());
                names.certainly_local.insert(group.group_id.to_string());
            }
        }
    }
    Ok(())
}

/// Whether a topic of an OffsetFetch response, named by id or by name, has never been a mirror
/// topic of a cluster link.
fn is_local_topic(image: &ClusterImage, topic: &OffsetFetchResponseTopics) -> bool {
    let by_id = image.topic_by_id(keld_types::TopicId::new(topic.topic_id));
    let found = by_id.or_else(|| image.topic(&TopicName::new(&*topic.name)));
    found.is_some_and(|topic| !was_mirror(topic))
}

async fn transactional_ids(shared: &Shared, source: &Source) -> Result<Names, String> {
    let listed = source.admin.list_transactions(&TransactionFilter::default()).await;
    let listed =
        listed.map_err(|error| format!("cannot list the source's transactional ids: {error}"))?;
    let at_source = listed.iter().map(|it| it.id.as_str().to_owned()).collect();
    let mut names = Names { at_source, ..Names::default() };
    for broker in coordinators(shared) {
        let listed = shared.brokers.call(broker, ListTransactionsRequest::default()).await;
        let listed = listed.and_then(|it| check(it.error_code).map(|()| it.transaction_states));
        let listed = listed.map_err(|code| {
            format!("cannot list the transactional ids of broker {broker}: {code}")
        })?;
        names.here.extend(listed.iter().map(|it| it.transactional_id.to_string()));
    }
    Ok(names)
}
