//! Skips schema IDs after a failover. The lost cluster may have given them to schemas that clients
//! have cached, and that were not mirrored.

use std::time::Duration;

use keld_client::{Append, Client, ClientError, SharedLog};
use keld_types::{ErrorCode, PartitionIndex, TopicName, TopicPartition};
use serde_json::json;

use crate::record::{Key, Record};
use crate::service::TOPIC;
use crate::state::State;

/// The IDs to skip for each time that the topic has become a mirror.
const SKIPPED_IDS: i32 = 10_000;

/// The leader may learn a moment later that the topic is no mirror.
const ATTEMPTS_MAX: u32 = 100;
const RETRY_BACKOFF: Duration = Duration::from_millis(50);

/// Raises the last ID of each context in `_schemas`. Returns whether that was stored.
pub async fn skip_schema_ids(client: &Client) -> Result<bool, ClientError> {
    let partition = TopicPartition::new(TopicName::new(TOPIC), PartitionIndex::new(0));
    // A failback drops the IDs that this cluster gave out after an earlier failover.
    let metadata = client.refresh_topics([partition.topic.clone()], false).await?;
    let leader = metadata.partition(&partition.topic, partition.partition);
    let skipped = SKIPPED_IDS * leader.map_or(1, |it| it.leader_epoch.times_mirrored().max(1));

    let log = SharedLog::new(client, partition);
    let mut state = State::default();
    let mut next = log.start().await?;
    for _ in 0..ATTEMPTS_MAX {
        loop {
            let read = log.read(next, Duration::ZERO).await?;
            for record in &read.records {
                // The registry skips an unreadable record too.
                state
                    .apply(record.offset.get(), record.key.as_deref(), record.value.as_deref())
                    .ok();
            }
            next = read.next;
            if next >= read.high_watermark {
                break;
            }
        }

        let raise = |context: &str| {
            let last_id = state.last_id(context).saturating_add(skipped);
            Key::LastId(context.to_owned()).with(&json!({ "maxId": last_id }))
        };
        let records: Vec<Record> = state.contexts().map(raise).collect();
        match log.append(next, &records).await {
            Ok(Append::Written) => return Ok(true),
            Ok(Append::Moved) => {}
            Err(ClientError::Api { error, .. }) if error.code == ErrorCode::POLICY_VIOLATION => {}
            Err(error) if error.is_retriable() => {}
            Err(error) => return Err(error),
        }
        let clock = &client.env().clock;
        clock.sleep_until(clock.monotonic() + RETRY_BACKOFF).await;
    }
    Ok(false)
}
