//! The permissions and the audit event of each node request (`docs/design/node-requests.md`).
//!
//! The matches have no wildcard, so a new request does not compile until it is declared.

use crate::network::request_context::RequestContext;
use keld_catalog::CatalogQuery;
use keld_diagnostics::StorageTask;
use keld_node_requests::{
    AcquireLease, ApplyCut, CountCopies, CountGroups, CutStep, DescribeDeliveries, NodeRequest,
    QueryCatalog, QueryErasure, ReleaseLease, RestoreDeliveries, StartTask,
};
use keld_security::acl::{AclOperation, CLUSTER_NAME, ResourceType};
use keld_types::{BrokerId, ErrorCode};

/// The permissions that a request needs.
enum Acl<'a> {
    /// All of these operations on the cluster.
    Cluster(&'static [AclOperation]),
    /// All of these operations on the topic.
    Topic(&'a str, &'static [AclOperation]),
    /// `ALTER_CONFIGS` on the topic, or else [`DELETE_TOPIC`]. A lease delays erasures, so only a
    /// client that may fence or delete the topic gets one.
    Lease(&'a str),
    /// `READ` on both, with which a client can also acknowledge the records or reset the offsets.
    Consume { group: &'a str, topic: &'a str },
    /// `DESCRIBE` on the group.
    Group(&'a str),
    /// The permission to mirror the pipes, which reveals more than the offsets of all topics and groups.
    AllPipes,
    /// This operation on each of the topics.
    Topics(Vec<&'a str>, &'static [AclOperation]),
}

const READ_NODE: Acl<'_> = Acl::Cluster(&[AclOperation::DescribeConfigs]);
const ALTER_NODE: Acl<'_> = Acl::Cluster(&[AclOperation::DescribeConfigs, AclOperation::Alter]);
const BETWEEN_NODES: Acl<'_> = Acl::Cluster(&[AclOperation::ClusterAction]);
/// Only an ACL that covers the state of all views has this topic name.
const RUN_VIEWS: Acl<'_> = Acl::Topic(
    keld_definitions::sql::APPLICATION_PREFIX,
    &[AclOperation::Read, AclOperation::Write],
);
const DELETE_TOPIC: &[AclOperation] = &[AclOperation::DescribeConfigs, AclOperation::Delete];

/// The operations on a topic that an erasure needs, instead of the permissions for its configs.
pub(super) const ERASE: &[AclOperation] = &[AclOperation::Delete, AclOperation::Read];

/// The permissions of `request`, and the task that the audit log records for it.
fn policy(request: &NodeRequest) -> (Acl<'_>, Option<String>) {
    match request {
        NodeRequest::ListTopicSizes(_)
        | NodeRequest::ListSlowRequests(_)
        | NodeRequest::DescribeReplication(_)
        | NodeRequest::DescribeTiering(_)
        | NodeRequest::DescribeTraffic(_)
        | NodeRequest::DescribeLag(_)
        | NodeRequest::ReadHistory(_)
        | NodeRequest::Watch(_)
        | NodeRequest::DescribeLink(_)
        | NodeRequest::CompareWithSource(_)
        | NodeRequest::DigestLog(_)
        | NodeRequest::DescribeBalancer(_)
        | NodeRequest::DescribeProduceLatency(_)
        | NodeRequest::ListDeletedTopics(_)
        | NodeRequest::DescribeStorage(_)
        | NodeRequest::DescribeTask(_)
        | NodeRequest::RelayControllerOptions(_)
        | NodeRequest::RelayControllerCertificates(_)
        | NodeRequest::ListCertificates(_) => (READ_NODE, None),
        NodeRequest::DrillPipes(_)
        | NodeRequest::ReadSourceOffsets(_)
        | NodeRequest::ReadSourceCommits(_) => (Acl::AllPipes, None),
        NodeRequest::ApplyCut(ApplyCut { link, step }) => match step {
            CutStep::Preview => (READ_NODE, None),
            CutStep::Truncate => {
                (ALTER_NODE, Some(format!("truncation at the cut of link {link}")))
            }
            CutStep::MoveGroups => (ALTER_NODE, None),
        },
        NodeRequest::CountGroupTopics(call) => (Acl::Group(&call.group), None),
        NodeRequest::FindUnread(call) => {
            let topics = call.queries.iter().map(|query| query.topic.as_str());
            (Acl::Topics(topics.collect(), &[AclOperation::Describe]), None)
        }
        NodeRequest::CountTopicUsers(call) => {
            let topics = call.topics.iter().map(String::as_str);
            (Acl::Topics(topics.collect(), &[AclOperation::Delete]), None)
        }
        NodeRequest::DescribeControllerOptions(_) => (BETWEEN_NODES, None),
        NodeRequest::ListControllerCertificates(_) => (BETWEEN_NODES, None),
        // Such a caller could also set the password.
        NodeRequest::ComparePassword(_) => (Acl::Cluster(&[AclOperation::Alter]), None),
        NodeRequest::StartTask(StartTask { task: StorageTask::Scrub }) => {
            (ALTER_NODE, Some("scrub".to_owned()))
        }
        NodeRequest::StartTask(StartTask { task: StorageTask::Compact(topic) }) => {
            (ALTER_NODE, Some(format!("compaction of {topic}")))
        }
        NodeRequest::StartTask(StartTask { task: StorageTask::AcceptLoss(topic) }) => {
            (ALTER_NODE, Some(format!("acceptance of the lost records of {topic}")))
        }
        // Reading needs ALTER too, because the catalog describes every topic, group and ACL.
        NodeRequest::QueryCatalog(QueryCatalog { query }) => {
            (ALTER_NODE, catalog_task(query).map(str::to_owned))
        }
        NodeRequest::QueryErasure(QueryErasure { topic, forgotten_link: Some(link), .. }) => {
            (Acl::Topic(topic, ERASE), Some(format!("forget the mirror of link {link}")))
        }
        // The erasure's list is a config change, which has its own event.
        NodeRequest::QueryErasure(QueryErasure { topic, .. }) => (Acl::Topic(topic, ERASE), None),
        NodeRequest::CountCopies(CountCopies { is_purge: true, .. }) => {
            (Acl::Cluster(&[AclOperation::AlterConfigs]), None)
        }
        NodeRequest::CountCopies(CountCopies { topic, .. }) => (Acl::Topic(topic, ERASE), None),
        NodeRequest::CountVersions(call) => (Acl::Topic(&call.topic, ERASE), None),
        NodeRequest::ReadPipeOffsets(call) => (Acl::Topic(&call.topic, ERASE), None),
        NodeRequest::ListStalledDeadLetters(_) => (READ_NODE, None),
        NodeRequest::ResumeDeadLetters(_) | NodeRequest::FenceDeadLetters(_) => {
            (BETWEEN_NODES, None)
        }
        NodeRequest::DescribeDeliveries(DescribeDeliveries { group, topic, .. })
        | NodeRequest::RestoreDeliveries(RestoreDeliveries { group, topic, .. }) => {
            (Acl::Consume { group, topic }, None)
        }
        NodeRequest::DescribeSqlTable(call) => {
            (Acl::Topic(&call.topic, &[AclOperation::Read]), None)
        }
        NodeRequest::CheckOwner(_) => (RUN_VIEWS, None),
        NodeRequest::AcquireLease(AcquireLease { topic, .. })
        | NodeRequest::ReleaseLease(ReleaseLease { topic, .. }) => (Acl::Lease(topic), None),
        NodeRequest::CountGroups(CountGroups { topic }) => (Acl::Topic(topic, DELETE_TOPIC), None),
    }
}

/// The task that a catalog query starts. `None` if it only reads.
fn catalog_task(query: &CatalogQuery) -> Option<&'static str> {
    match query {
        CatalogQuery::Flush => Some("catalog update"),
        CatalogQuery::Upload => Some("upload of tiered partitions"),
        CatalogQuery::Audit { .. } => Some("audit of the object store"),
        CatalogQuery::TakeOver => Some("takeover of the object store"),
        CatalogQuery::Adoptions { retry: true } => Some("retry of failed restores"),
        CatalogQuery::SkipOffsets(_) => Some("skip of lost offsets"),
        CatalogQuery::Commit(_) => Some("commit of restored transactions"),
        CatalogQuery::Adoptions { retry: false }
        | CatalogQuery::Offsets
        | CatalogQuery::Ends(_)
        | CatalogQuery::Confirm(_)
        // It is polled, and follows the creation of the restored topics, which has its own event.
        | CatalogQuery::Append(_)
        // It is polled, and follows an erasure or a purge, which have their own events.
        | CatalogQuery::Sweep { .. }
        | CatalogQuery::Commits(_)
        | CatalogQuery::Sources
        | CatalogQuery::Versions(_)
        | CatalogQuery::VersionsIn(_)
        | CatalogQuery::RelatedBackups(_)
        | CatalogQuery::PurgedObjects(_)
        | CatalogQuery::DeletedTopics
        | CatalogQuery::Plan(_)
        | CatalogQuery::CheckOwner => None,
    }
}

/// Authorizes a request to node `node`, and audits it. A denial has its error code and message.
pub(crate) fn admit(
    context: &RequestContext,
    node: BrokerId,
    request: &NodeRequest,
) -> Result<(), (ErrorCode, String)> {
    let (acl, task) = policy(request);
    check(context, &acl)?;

    if let Some(task) = task
        && let Some(client) = context.audited()
    {
        client.changed("BROKER", &node.to_string(), [(task, "requested")]);
    }
    Ok(())
}

fn check(context: &RequestContext, acl: &Acl<'_>) -> Result<(), (ErrorCode, String)> {
    let (topic, operations) = match *acl {
        Acl::Cluster(operations) => (None, operations),
        // The nodes need no topic ACLs.
        Acl::Topics(_, [AclOperation::Describe])
            if context.permits(
                AclOperation::ClusterAction,
                ResourceType::Cluster,
                CLUSTER_NAME,
            ) =>
        {
            return Ok(());
        }
        Acl::Topics(ref topics, operations) => {
            return topics.iter().try_for_each(|it| check(context, &Acl::Topic(it, operations)));
        }
        Acl::AllPipes => {
            if context.access.as_ref().is_none_or(|it| it.sees_all_pipes(context.host())) {
                return Ok(());
            }
            let grant = keld_definitions::pipe_grants::DEFINITIONS;
            let message = format!("the request requires the READ permission on {grant}");
            return Err((ErrorCode::TOPIC_AUTHORIZATION_FAILED, message));
        }
        Acl::Group(group) => {
            if context.authorize(AclOperation::Describe, ResourceType::Group, group) {
                return Ok(());
            }
            let message =
                "not authorized: the request requires the DESCRIBE permission on the group";
            return Err((ErrorCode::GROUP_AUTHORIZATION_FAILED, message.to_owned()));
        }
        Acl::Lease(topic)
            if context.permits(AclOperation::AlterConfigs, ResourceType::Topic, topic) =>
        {
            (Some(topic), &[AclOperation::DescribeConfigs][..])
        }
        Acl::Lease(topic) => (Some(topic), DELETE_TOPIC),
        Acl::Consume { group, .. }
            if !context.authorize(AclOperation::Read, ResourceType::Group, group) =>
        {
            let message = "the request requires the Read permission on the group";
            return Err((ErrorCode::GROUP_AUTHORIZATION_FAILED, message.to_owned()));
        }
        Acl::Consume { topic, .. } => (Some(topic), &[AclOperation::Read][..]),
        Acl::Topic(topic, operations) => (Some(topic), operations),
    };

    let denied = operations.iter().find(|operation| match topic {
        Some(topic) => !context.authorize(**operation, ResourceType::Topic, topic),
        None => !context.authorize_cluster(**operation),
    });
    let Some(operation) = denied else { return Ok(()) };

    let (code, resource) = match topic {
        Some(_) => (ErrorCode::TOPIC_AUTHORIZATION_FAILED, "topic"),
        None => (ErrorCode::CLUSTER_AUTHORIZATION_FAILED, "cluster"),
    };
    Err((code, format!("the request requires the {operation} permission on the {resource}")))
}
