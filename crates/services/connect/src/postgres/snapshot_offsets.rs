//! Stores where a repeated snapshot begins, so that SQL knows whether a trimmed topic has all of it.

use std::collections::BTreeMap;

use keld_client::{Admin, Client, OffsetSpec};
use keld_types::{IsolationLevel, PartitionIndex, TopicName, TopicPartition};
use serde_json::Value;

use super::captured_tables::CapturedTable;

/// Notes the offsets of the snapshots that have just begun. Returns the positions to store.
pub(crate) async fn note(
    client: &Client,
    tables: &mut BTreeMap<String, CapturedTable>,
) -> Vec<(String, Option<Value>)> {
    let mut positions = Vec::new();
    for (topic, table) in tables {
        if std::mem::take(&mut table.topic.awaits_offsets) {
            // Without offsets, any trim counts as a loss. That is no reason to stop the source.
            let ends = Box::pin(end_offsets(client, TopicName::new(topic.as_str()))).await;
            table.topic.snapshot_offsets = ends.unwrap_or_default();
            positions.push(table.position(topic));
        }
    }
    positions
}

async fn end_offsets(client: &Client, topic: TopicName) -> Option<Vec<i64>> {
    let metadata = client.refresh_topics([topic.clone()], false).await.ok()?;
    let count = i32::try_from(metadata.topics.get(&topic)?.partitions.len()).ok()?;
    let mut wanted = BTreeMap::new();
    for index in 0..count {
        wanted.insert(
            TopicPartition::new(topic.clone(), PartitionIndex::new(index)),
            OffsetSpec::Latest,
        );
    }

    let admin = Admin::new(client.clone());
    let mut listed = admin.list_offsets(&wanted, IsolationLevel::ReadUncommitted).await.ok()?;
    wanted.keys().map(|partition| Some(listed.remove(partition)?.ok()?.offset.get())).collect()
}
