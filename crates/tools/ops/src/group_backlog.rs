//! The lag of a pipe or a view, whose topics are known before it has committed an offset.

use std::collections::{BTreeMap, BTreeSet};

use keld_client::{Admin, ApiError, ClientError, OffsetSpec};
use keld_types::{ErrorCode, GroupId, IsolationLevel, TopicName, TopicPartition};

/// The offsets of `topics` that `group` has not committed. The `optional` topics may be missing.
pub(crate) async fn backlog(
    admin: &Admin,
    group: &GroupId,
    topics: BTreeSet<TopicName>,
    optional: &[String],
) -> Result<i64, ClientError> {
    Ok(backlog_by_topic(admin, group, topics, optional).await?.values().sum())
}

/// Like [`backlog`], for each topic that exists.
pub(crate) async fn backlog_by_topic(
    admin: &Admin,
    group: &GroupId,
    topics: BTreeSet<TopicName>,
    optional: &[String],
) -> Result<BTreeMap<TopicName, i64>, ClientError> {
    let topics: Vec<TopicName> = topics.into_iter().collect();

    let mut partitions = Vec::new();
    for (name, described) in admin.describe_topics(&topics).await? {
        match described {
            Ok(topic) => {
                let indexes = topic.partitions.iter().map(|partition| partition.index);
                partitions.extend(indexes.map(|index| TopicPartition::new(name.clone(), index)));
            }
            Err(error)
                if error.code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
                    && optional.iter().any(|it| it == name.as_str()) => {}
            Err(error) => return Err(failed("describing topic", &name, error)),
        }
    }

    let mut committed = admin.list_group_offsets(group, Some(&partitions[..])).await?;
    let starts = offsets(admin, &partitions, OffsetSpec::Earliest).await?;
    let ends = offsets(admin, &partitions, OffsetSpec::Latest).await?;

    let mut lags = BTreeMap::new();
    for ((partition, start), end) in starts.into_iter().zip(ends.into_values()) {
        let offset = committed.remove(&partition).transpose();
        let offset = offset.map_err(|error| failed("reading the offsets of", group, error))?;
        *lags.entry(partition.topic).or_insert(0) +=
            (end - offset.map_or(start, |it| it.offset.get().max(start))).max(0);
    }
    Ok(lags)
}

async fn offsets(
    admin: &Admin,
    partitions: &[TopicPartition],
    spec: OffsetSpec,
) -> Result<BTreeMap<TopicPartition, i64>, ClientError> {
    let wanted = partitions.iter().map(|partition| (partition.clone(), spec)).collect();
    let mut offsets = BTreeMap::new();
    for (partition, listed) in admin.list_offsets(&wanted, IsolationLevel::ReadCommitted).await? {
        let listed = listed.map_err(|error| failed("listing the offsets of", &partition, error))?;
        offsets.insert(partition, listed.offset.get());
    }
    Ok(offsets)
}

pub(crate) fn failed(action: &str, object: &dyn std::fmt::Display, error: ApiError) -> ClientError {
    ClientError::Api { what: format!("{action} {object}"), error }
}
