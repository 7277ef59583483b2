//! Reads and sets the start offsets of share groups, which their coordinators keep by topic ID. A
//! rename, an undelete and a restore therefore have to set them again.

use std::collections::BTreeMap;
use std::time::Duration;

use keld_client::Admin;
use keld_types::{ErrorCode, GroupId, Offset, PartitionIndex, TopicName, TopicPartition};

use crate::command_error::{Failure, Outcome};
use crate::kafka_error_messages::kafka_message;

/// How long the coordinators may take to learn of a new topic.
const METADATA_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The group's start offsets in `topic`, by partition index.
pub(crate) async fn list(
    admin: &Admin,
    group: &GroupId,
    topic: &TopicName,
) -> Result<BTreeMap<i32, i64>, Failure> {
    let mut starts = BTreeMap::new();
    for (partition, offset) in admin.list_share_group_offsets(group, None).await? {
        if partition.topic == *topic
            && let Some(offset) = offset?
            && offset.start_offset >= Offset::ZERO
        {
            starts.insert(partition.partition.get(), offset.start_offset.get());
        }
    }
    Ok(starts)
}

/// Sets `starts` in the partitions of `topic` in which the group has no start offset.
pub(crate) async fn set_missing(
    admin: &Admin,
    group: &GroupId,
    topic: &TopicName,
    starts: &BTreeMap<i32, i64>,
) -> Outcome {
    let present = list(admin, group, topic).await?;
    let mut missing = starts.clone();
    missing.retain(|index, _| !present.contains_key(index));
    set(admin, group, topic, &missing).await
}

/// Sets the start offsets of a group that has no members.
pub(crate) async fn set(
    admin: &Admin,
    group: &GroupId,
    topic: &TopicName,
    starts: &BTreeMap<i32, i64>,
) -> Outcome {
    let partition = |index: &i32| TopicPartition::new(topic.clone(), PartitionIndex::new(*index));
    let offsets: BTreeMap<_, _> =
        starts.iter().map(|(index, start)| (partition(index), Offset::new(*start))).collect();
    if offsets.is_empty() {
        return Ok(());
    }

    let failed = |why: String| {
        Failure::failed(format!("cannot set the offsets of share group {group}: {why}"))
    };
    let clock = &admin.client().env().clock;
    let deadline = clock.monotonic() + METADATA_TIMEOUT;
    loop {
        let results = admin.alter_share_group_offsets(group, &offsets).await;
        let results = results.map_err(|error| failed(error.to_string()))?;
        let Some(error) = results.into_values().find_map(Result::err) else { return Ok(()) };
        if error.code != ErrorCode::UNKNOWN_TOPIC_OR_PARTITION || clock.monotonic() >= deadline {
            return Err(failed(kafka_message(&error)));
        }
        clock.sleep_until(clock.monotonic() + POLL_INTERVAL).await;
    }
}
