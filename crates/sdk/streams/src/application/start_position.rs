//! Applies [`Settings::start_at`] by committing offsets before the first member joins the group.
//!
//! A consumer's `auto.offset.reset` would also skip records of repartition topics, of added
//! partitions and after data loss.

use super::topic_layout::Layout;
use super::{ApplicationError, Settings, StartPosition, changelog_reader, resume_check};
use crate::topology_graph::{Log, Topic};
use keld_client::{Admin, Client, ClientError, GroupOffset, OffsetSpec};
use keld_types::{
    ErrorCode, GroupId, IsolationLevel, LeaderEpoch, Offset, PartitionIndex, TopicPartition,
};
use std::collections::BTreeMap;

pub(super) async fn apply(
    client: &Client,
    layout: &Layout,
    settings: &Settings,
) -> Result<(), ApplicationError> {
    if settings.start_at == StartPosition::Earliest {
        return Ok(());
    }
    let admin = Admin::new(client.clone());
    let group = GroupId::new(&*settings.application);
    let partitions = new_partitions(&admin, &group, layout).await?;
    if partitions.is_empty() {
        return Ok(());
    }

    let isolation = IsolationLevel::ReadCommitted;
    let mut starts =
        changelog_reader::ends(client, partitions.clone().into_iter(), isolation).await?;
    if let StartPosition::Timestamp(time) = settings.start_at {
        // The state may already have the records from that time on.
        if resume_check::state_time(client, layout).await.is_none_or(|newest| time <= newest) {
            resume_check::run(client, layout, settings).await?;
        }
        let wanted = partitions.into_iter().map(|it| (it, OffsetSpec::Timestamp(time)));
        let wanted: BTreeMap<_, _> = wanted.collect();
        for (partition, listed) in admin.list_offsets(&wanted, isolation).await? {
            let what = format!("looking up the start of {partition}");
            let offset = listed.map_err(|error| ClientError::Api { what, error })?.offset;
            if offset != Offset::NONE {
                starts.insert(partition, offset);
            }
        }
    }

    let offsets = starts.into_iter().map(|(partition, offset)| {
        (
            partition,
            GroupOffset { offset, leader_epoch: LeaderEpoch::NONE, metadata: String::new() },
        )
    });
    let offsets: BTreeMap<_, _> = offsets.collect();
    let committed = admin.alter_group_offsets(&group, &offsets).await;
    let refusal = match committed {
        Ok(results) => results.into_values().find_map(Result::err).map(|it| it.to_string()),
        Err(error) => Some(error.to_string()),
    };

    // Another instance may have committed the offsets and joined in the meantime.
    if let Some(refusal) = refusal
        && !new_partitions(&admin, &group, layout).await?.is_empty()
    {
        return Err(ApplicationError::Topics(format!(
            "cannot commit the offsets for `start_at`, which needs all other instances to be \
             stopped: {refusal}"
        )));
    }
    Ok(())
}

/// The partitions of the input topics for which the group has no offset at all, except tables.
async fn new_partitions(
    admin: &Admin,
    group: &GroupId,
    layout: &Layout,
) -> Result<Vec<TopicPartition>, ClientError> {
    let committed = match admin.list_group_offsets(group, None).await {
        Err(error) if error.code() == Some(ErrorCode::GROUP_ID_NOT_FOUND) => BTreeMap::new(),
        listed => listed?,
    };

    let mut partitions = Vec::new();
    for (topic, name, count) in layout.subtopologies.iter().flat_map(|it| &it.topics) {
        let mut stores = layout.plan.stores.iter();
        let is_table = stores.any(|store| store.log == Log::Source && store.name == name.as_str());
        let is_known = committed.keys().any(|partition| partition.topic == *name);
        if matches!(topic, Topic::External(_)) && !is_table && !is_known {
            let indexes = (0..*count).map(PartitionIndex::new);
            partitions.extend(indexes.map(|index| TopicPartition::new(name.clone(), index)));
        }
    }
    Ok(partitions)
}
