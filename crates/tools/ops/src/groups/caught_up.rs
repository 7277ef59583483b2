//! Finds the partitions in which only transaction markers and aborted records follow a position.
//!
//! Most consumers commit the offset after their last record, and so never commit past those. The
//! leaders decide, with the code that measures the lag metrics.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use keld_client::{Admin, OutagePolicy};
use keld_diagnostics::{FirstUnread, UnreadQuery, unread_requests};
use keld_node_requests::FindUnread;
use keld_types::{BrokerId, PartitionIndex, TopicName, TopicPartition};

/// The partitions of `positions` that have no record to read. Those whose leader cannot tell, such
/// as Apache Kafka, are left out.
pub(super) async fn caught_up(
    admin: &Admin,
    positions: Vec<(TopicPartition, i64)>,
) -> BTreeSet<TopicPartition> {
    let mut by_leader: BTreeMap<BrokerId, Vec<UnreadQuery>> = BTreeMap::new();
    for (TopicPartition { topic, partition }, offset) in positions {
        if let Some(leader) = admin.client().partition(&topic, partition).and_then(|it| it.leader) {
            let (topic, partition) = (topic.to_string(), partition.get());
            let query = UnreadQuery { topic, partition, offsets: vec![offset] };
            by_leader.entry(leader).or_default().push(query);
        }
    }

    let deadline = admin.client().env().clock.monotonic() + OutagePolicy::REPORT_TIMEOUT;
    let mut requests = Vec::new();
    for (leader, queries) in by_leader {
        for queries in unread_requests(queries) {
            requests.push(async move {
                let request = FindUnread { queries };
                let results = admin.node_request(leader, &request, deadline).await;
                (request.queries, results.unwrap_or_default())
            });
        }
    }

    let mut found = BTreeSet::new();
    for (queries, results) in join_all(requests).await {
        for (query, result) in queries.into_iter().zip(results) {
            if result.is_some_and(|it| it.first == [FirstUnread::Nothing]) {
                let index = PartitionIndex::new(query.partition);
                found.insert(TopicPartition::new(TopicName::new(query.topic), index));
            }
        }
    }
    found
}
