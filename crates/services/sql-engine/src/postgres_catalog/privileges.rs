//! Finds the tables that the user may read, for JDBC's lists of privileges.

use std::collections::{BTreeMap, BTreeSet};

use keld_client::wire::Message as _;
use keld_client::wire::messages::MetadataRequest;

use crate::{ErrorKind, Result, StatementContext, catalog};

/// The bit of Read in a topic's authorized operations.
const READ: i32 = 1 << 3;

/// Removes the tables whose topics the user may not read. A plain view has no ACLs, and stays.
pub(super) async fn keep_readable(
    context: &StatementContext,
    tables: &mut BTreeMap<String, &'static str>,
) -> Result<()> {
    let client = context.client();
    let broker = client.refresh_topics([], false).await?.brokers.keys().next().copied();
    let broker = broker.ok_or_else(|| ErrorKind::Cluster.error("the cluster has no broker"))?;
    let request = MetadataRequest {
        topics: None,
        allow_auto_topic_creation: false,
        include_topic_authorized_operations: true,
        ..Default::default()
    };
    let version = MetadataRequest::LATEST_STABLE_VERSION;
    let timeout = client.config().request_timeout;
    let response = client.call_broker(broker, request, version, timeout).await?;

    let mut readable = BTreeSet::new();
    for topic in &response.topics {
        if topic.topic_authorized_operations & READ != 0 {
            readable.extend(topic.name.as_ref().map(|name| name.as_str().to_owned()));
        }
    }

    let definitions = catalog::visible_definitions(context).await?;
    tables.retain(|name, _| match definitions.get(name) {
        Some(definition) => {
            definition.plain_query.is_some() || readable.contains(&definition.topic)
        }
        None => readable.contains(name),
    });
    Ok(())
}
