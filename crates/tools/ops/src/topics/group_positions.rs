//! Reads and sets the positions of a topic's groups, for the commands that move the topic.

use keld_client::Admin;
use keld_types::{GroupId, TopicName};

use super::consumer_groups::{self, Reader};
use super::copy::Committed;
use crate::command_error::{Failure, Outcome};
use crate::kafka_error_messages::kafka_message;

pub(super) fn is_share_group(reader: &Reader) -> bool {
    reader.group.group_type.eq_ignore_ascii_case("share")
}

pub(super) fn in_use(group: &GroupId, topic: &TopicName) -> Failure {
    let hint = if group.as_str().starts_with(keld_definitions::sql::APPLICATION_PREFIX) {
        "it is a SQL view, which cannot follow a rename: drop it, and create it again afterwards"
    } else {
        "stop or delete the group, then try again"
    };
    Failure::failed(format!("group {group} is consuming {topic}")).with_hint(hint)
}

pub(super) async fn commit(admin: &Admin, offsets: &Committed) -> Outcome {
    for (group, offsets) in offsets {
        for (partition, result) in admin.alter_group_offsets(group, offsets).await? {
            result.map_err(|error| {
                Failure::failed(format!("group {group}, {partition}: {}", kafka_message(&error)))
                    .with_hint("offsets can be set only while the group has no members")
            })?;
        }
    }
    Ok(())
}

/// Fetches the committed offsets of every group that consumes `topic`. Fails if such a group has
/// active members. Also fails for a share group, because it has more state than offsets.
pub(super) async fn committed(admin: &Admin, topic: &TopicName) -> Result<Committed, Failure> {
    let mut committed = Committed::new();
    for reader in consumer_groups::find(admin, topic).await? {
        if reader.members > 0 || is_share_group(&reader) {
            return Err(in_use(&reader.group.group, topic));
        }
        let group = reader.group.group;
        let offsets = admin.list_group_offsets(&group, None).await?.into_iter();
        let offsets = offsets.filter(|(partition, _)| partition.topic == *topic);
        let offsets = offsets.filter_map(|(partition, offset)| Some((partition, offset.ok()?)));
        committed.insert(group, offsets.collect());
    }
    Ok(committed)
}
