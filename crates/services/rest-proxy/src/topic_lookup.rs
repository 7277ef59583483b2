//! Topic and partition lookups that both API versions use.

use std::collections::BTreeMap;

use keld_client::{Admin, OffsetSpec, PartitionDescription, TopicDescription};
use keld_types::{IsolationLevel, TopicName, TopicPartition};

use crate::error::{RestError, Result};

/// Describes a topic. Fails with 404 if it does not exist.
pub(crate) async fn topic(admin: &Admin, name: &TopicName) -> Result<TopicDescription> {
    let described = admin.describe_topics(std::slice::from_ref(name)).await?.remove(name);
    Ok(described.ok_or_else(RestError::topic_not_found)??)
}

/// Describes every topic that the user may see, except those deleted during the call.
pub(crate) async fn all_topics(admin: &Admin) -> Result<Vec<TopicDescription>> {
    let names: Vec<_> =
        admin.list_topics(true).await?.into_iter().map(|topic| topic.name).collect();
    Ok(admin.describe_topics(&names).await?.into_values().flatten().collect())
}

/// Describes a partition. Fails with 404 if it or its topic does not exist.
pub(crate) async fn partition(admin: &Admin, id: &TopicPartition) -> Result<PartitionDescription> {
    let mut partitions = topic(admin, &id.topic).await?.partitions.into_iter();
    partitions.find(|found| found.index == id.partition).ok_or_else(RestError::partition_not_found)
}

/// The start and end offsets of a partition.
pub(crate) async fn offset_range(admin: &Admin, id: &TopicPartition) -> Result<(i64, i64)> {
    partition(admin, id).await?;
    Ok((
        offset(admin, id, OffsetSpec::Earliest).await?,
        offset(admin, id, OffsetSpec::Latest).await?,
    ))
}

/// Looks up the offset that `spec` selects in the partition `id`. For a timestamp, the result is
/// negative if all records are older than it.
pub(crate) async fn offset(admin: &Admin, id: &TopicPartition, spec: OffsetSpec) -> Result<i64> {
    let specs = BTreeMap::from([(id.clone(), spec)]);
    let listed = admin.list_offsets(&specs, IsolationLevel::ReadUncommitted).await?.remove(id);
    Ok(listed.ok_or_else(RestError::partition_not_found)??.offset.get())
}
