//! Checks that the user may do every step of `DROP` or `REBUILD`, before the first one stops the view.

use std::collections::{BTreeMap, BTreeSet};

use keld_client::wire::Message as _;
use keld_client::wire::messages::metadata_request::MetadataRequestTopic;
use keld_client::wire::messages::{DescribeGroupsRequest, MetadataRequest};
use keld_client::{BrokerId, ErrorCode, GroupId};
use keld_sql_engine::definitions::View;
use keld_sql_engine::{ErrorKind, Result, SqlError, StatementContext};

use crate::status;

/// An ACL operation, with its bit in the authorized operations of a response.
#[derive(Clone, Copy, Debug)]
enum Operation {
    Read = 3,
    Write = 4,
    Delete = 6,
}

impl Operation {
    fn is_in(self, authorized: i32) -> bool {
        authorized & (1 << self as i32) != 0
    }

    fn denied(self, resource: &str) -> SqlError {
        ErrorKind::Denied
            .error(format!(
                "dropping, replacing or rebuilding the view needs {self:?} on {resource}"
            ))
            .with_hint("the view has not been changed")
    }
}

/// Fails unless the user may delete the view's topics, its group and its statuses. Brokers report
/// no operations for a resource that does not exist, so there the user only has to see that.
pub(super) async fn check(context: &StatementContext, output: &str, view: &View) -> Result<()> {
    let client = context.client();
    let timeout = client.config().request_timeout;

    let prefix = format!("{}-", view.application);
    let listed = context.admin().list_topics(false).await?.into_iter();
    let internal = listed.map(|topic| topic.name.to_string()).filter(|it| it.starts_with(&prefix));
    // A topic that the user may not describe is not listed.
    let known = [output.to_owned(), format!("{prefix}dead-letters")];
    let deleted = known.into_iter().chain(view.repartition_topics.iter().cloned()).chain(internal);
    let mut needed: Vec<(String, Operation)> = deleted.map(|it| (it, Operation::Delete)).collect();
    needed.extend([Operation::Read, Operation::Write].map(|it| (status::TOPIC.to_owned(), it)));

    let group = GroupId::new(view.application.as_str());
    let coordinator = context.admin().group_coordinator(&group).await?;
    let request = DescribeGroupsRequest {
        groups: vec![group.as_str().into()],
        include_authorized_operations: true,
        ..Default::default()
    };
    let version = DescribeGroupsRequest::LATEST_STABLE_VERSION;
    for found in client.call_broker(coordinator, request, version, timeout).await?.groups {
        let exists = found.error_code == ErrorCode::NONE && found.group_state.as_str() != "Dead";
        if found.error_code == ErrorCode::GROUP_AUTHORIZATION_FAILED
            || exists && !Operation::Delete.is_in(found.authorized_operations)
        {
            return Err(Operation::Delete.denied(&format!("group {group}")));
        }
    }

    check_topics(context, coordinator, &needed).await
}

/// Fails unless the user may have the `consumers` of `stream` rebuilt, which a server does with its own
/// credentials.
pub(super) async fn check_consumers(
    context: &StatementContext,
    stream: &View,
    consumers: &BTreeMap<&str, &View>,
) -> Result<()> {
    let mut needed = Vec::new();
    for (&name, view) in consumers {
        let inputs = view.queries().flat_map(|it| it.tables.values());
        needed.extend(inputs.map(|it| (it.topic.clone(), Operation::Read)));
        needed.push((name.to_owned(), Operation::Write));
        if !view.is_materialized {
            needed.push((name.to_owned(), Operation::Delete));
        }
    }

    let group = GroupId::new(stream.application.as_str());
    check_topics(context, context.admin().group_coordinator(&group).await?, &needed).await
}

async fn check_topics(
    context: &StatementContext,
    broker: BrokerId,
    needed: &[(String, Operation)],
) -> Result<()> {
    let client = context.client();
    let timeout = client.config().request_timeout;

    let names: BTreeSet<&str> = needed.iter().map(|(name, _)| name.as_str()).collect();
    let topic = |name: &str| MetadataRequestTopic { name: Some(name.into()), ..Default::default() };
    let request = MetadataRequest {
        topics: Some(names.into_iter().map(topic).collect()),
        allow_auto_topic_creation: false,
        include_topic_authorized_operations: true,
        ..Default::default()
    };
    let version = MetadataRequest::LATEST_STABLE_VERSION;
    for found in client.call_broker(broker, request, version, timeout).await?.topics {
        let name = found.name.as_ref().map_or("", |name| name.as_str());
        for (_, operation) in needed.iter().filter(|(topic, _)| topic == name) {
            let exists = found.error_code == ErrorCode::NONE;
            if found.error_code == ErrorCode::TOPIC_AUTHORIZATION_FAILED
                || exists && !operation.is_in(found.topic_authorized_operations)
            {
                return Err(operation.denied(&format!("topic {name}")));
            }
        }
    }
    Ok(())
}
