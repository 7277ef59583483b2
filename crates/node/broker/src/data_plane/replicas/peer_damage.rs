//! Asks another broker whether its replica of a partition is damaged.

use crate::common::broker_client::BrokerClient;
use crate::common::node_context::NodeContext;
use keld_replication::Partition;
use keld_types::BrokerId;
use keld_wire::messages::DescribeLogDirsRequest;
use std::sync::Arc;
use std::time::Duration;

const QUERY_TIMEOUT: Duration = Duration::from_secs(5);

/// Whether `broker` responds, and reports no damage to its replica of `partition`. Apache Kafka never
/// reports any, and neither does a broker that denies the query.
///
/// The query makes that broker check all its segment files, so callers repeat it with a backoff.
pub(super) async fn is_intact(
    node_context: &Arc<NodeContext>,
    partition: &Partition,
    broker: BrokerId,
) -> bool {
    let name = partition.topic_partition().to_string();
    let client = BrokerClient::new(Arc::clone(node_context), "repair", 1);
    let request = DescribeLogDirsRequest { topics: None, ..Default::default() };
    let Ok(response) = client.call_within(broker, request, QUERY_TIMEOUT).await else {
        return false;
    };
    let mut damaged = response.results.iter().flat_map(|result| result.troubled());
    damaged.all(|(other, _)| other != name)
}
