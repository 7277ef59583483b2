//! Resets the offsets of a group without members.

use std::collections::BTreeMap;

use keld_client::{Admin, ApiResult, GroupDescription, OffsetSpec};
use keld_types::{ErrorCode, GroupId, IsolationLevel, TopicName, TopicPartition};
use serde::Serialize;

use super::group_types::{Offsets, committed, described, set_offsets};
use crate::command_error::{Failure, Outcome};
use crate::kafka_error_messages::kafka_message;
use crate::start_positions::{Start, within};
use crate::text_formatting::shell_quote;
use crate::time_spec::duration_ms;

/// The note shown to the user when an offset reset was only previewed and not executed.
pub const RESET_PREVIEW_NOTE: &str = "nothing was changed; add --execute to set these offsets";

/// A request to reset a group's committed offsets.
#[derive(Clone, Debug)]
pub struct ResetRequest {
    /// The ID of the group whose offsets are reset.
    pub group: GroupId,
    /// The topics whose offsets are reset. An empty list selects every partition in which the group
    /// has a committed offset.
    pub topics: Vec<TopicName>,
    /// The indexes of the partitions whose offsets are reset. An empty list selects all partitions.
    pub partitions: Vec<i32>,
    /// The position to reset the offsets to, such as `earliest`, `-10` or `2h`. See [`target`].
    pub to: String,
}

/// The old and new offset of one partition.
#[derive(Clone, Debug, Serialize)]
pub struct OffsetChange {
    topic: String,
    partition: i32,
    from: Option<i64>,
    to: i64,
}

/// The computed new offsets for a group's offset reset, which have not been committed yet.
#[derive(Debug)]
pub struct ResetPlan {
    group: GroupId,
    described: ApiResult<GroupDescription>,
    current: Offsets,
    new: Offsets,
}

impl ResetPlan {
    /// Returns the group's old and new offset in each partition.
    pub fn changes(&self) -> Vec<OffsetChange> {
        let changes = self.new.iter().map(|(partition, offset)| OffsetChange {
            topic: partition.topic.to_string(),
            partition: partition.partition.get(),
            from: self.current.get(partition).copied(),
            to: *offset,
        });
        changes.collect()
    }

    /// Commits the new offsets.
    pub async fn apply(&self, admin: &Admin) -> Outcome {
        let results = set_offsets(admin, &self.group, &self.described, &self.new).await?;
        for (partition, result) in results {
            result.map_err(|error| {
                let reason = match error.code {
                    ErrorCode::UNKNOWN_MEMBER_ID => {
                        format!("group {} has active members", self.group)
                    }
                    _ => kafka_message(&error),
                };
                Failure::failed(format!("{partition}: {reason}"))
                    .with_hint("offsets can be set only while the group has no members")
            })?;
        }
        Ok(())
    }
}

/// Computes the offsets to which a group would be reset, without committing them.
pub async fn plan_reset(admin: &Admin, request: &ResetRequest) -> Result<ResetPlan, Failure> {
    let ResetRequest { group, topics, partitions: indexes, to } = request;
    let described = described(admin, group).await?;
    let current = committed(admin, group, &described).await?;
    let mut partitions: Vec<TopicPartition> = Vec::new();
    for (name, result) in admin.describe_topics(topics).await? {
        let topic = result.map_err(|error| match error.code {
            ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {
                Failure::failed(format!("topic {name} does not exist"))
                    .with_hint("`keld topic list` shows all topics")
            }
            _ => Failure::failed(format!("topic {name}: {}", kafka_message(&error))),
        })?;
        let found = topic.partitions.iter();
        partitions.extend(found.map(|found| TopicPartition::new(name.clone(), found.index)));
    }
    if topics.is_empty() {
        partitions = current.keys().cloned().collect();
    }
    if partitions.is_empty() {
        let (quoted, to) = (shell_quote(group.as_str()), shell_quote(to));
        return Err(Failure::failed(format!("group {group} has committed no offsets"))
            .with_hint(format!("name topics: keld group reset {quoted} TOPIC --to {to}")));
    }
    for index in indexes {
        if !partitions.iter().any(|partition| partition.partition.get() == *index) {
            return Err(Failure::failed(format!("there is no partition {index}"))
                .with_hint("see `keld topic describe`"));
        }
    }
    partitions.retain(|found| indexes.is_empty() || indexes.contains(&found.partition.get()));
    let new = target(admin, &partitions, to).await?;
    Ok(ResetPlan { group: group.clone(), described, current, new })
}

/// Resolves a target such as `earliest`, `-10` or `2h` to an offset in each partition.
pub async fn target(
    admin: &Admin,
    partitions: &[TopicPartition],
    to: &str,
) -> Result<Offsets, Failure> {
    let all = || partitions.iter().cloned();
    let spec = match Target::parse(to)? {
        Target::Ago(ms) => OffsetSpec::Timestamp(admin.client().env().clock.wall_ms() - ms),
        Target::Position(Start::Beginning) => OffsetSpec::Earliest,
        Target::Position(Start::End) => OffsetSpec::Latest,
        Target::Position(Start::Timestamp(ms)) => OffsetSpec::Timestamp(ms),
        Target::Position(Start::At(number) | Start::FromEnd(number)) => {
            let starts = list_offsets(admin, all(), OffsetSpec::Earliest).await?;
            let ends = list_offsets(admin, all(), OffsetSpec::Latest).await?;
            let bounded = |partition: TopicPartition| {
                let bounds = (*starts.get(&partition)?, *ends.get(&partition)?);
                Some((partition, within(number, bounds)))
            };
            return Ok(all().filter_map(bounded).collect());
        }
    };
    let mut found = list_offsets(admin, all(), spec).await?;
    let none: Vec<TopicPartition> = found
        .iter()
        .filter(|(_, offset)| **offset < 0)
        .map(|(partition, _)| partition.clone())
        .collect();
    found.extend(list_offsets(admin, none.into_iter(), OffsetSpec::Latest).await?);
    Ok(found)
}

/// Looks up the offset that `spec` selects in each partition. Fails if any lookup fails, so that no
/// partition is silently left out.
async fn list_offsets(
    admin: &Admin,
    partitions: impl Iterator<Item = TopicPartition>,
    spec: OffsetSpec,
) -> Result<Offsets, Failure> {
    let wanted: BTreeMap<_, _> = partitions.map(|partition| (partition, spec)).collect();
    let found = admin.list_offsets(&wanted, IsolationLevel::ReadUncommitted).await?;
    let offset_of = |partition: TopicPartition| {
        let cause = match found.get(&partition) {
            Some(Ok(listed)) => return Ok((partition, listed.offset.get())),
            Some(Err(error)) => kafka_message(error),
            None => "the broker's response omits it".to_owned(),
        };
        Err(Failure::failed(format!("cannot list the offsets of {partition}: {cause}"))
            .with_hint("nothing was changed; see `keld cluster health`"))
    };
    wanted.into_keys().map(offset_of).collect()
}

/// The target of an offset reset.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Target {
    /// Resets the offsets to a position that is given as for `keld consume -o`, such as the log
    /// start or an absolute offset.
    Position(Start),
    /// Resets the offsets to the point in time that lies this many milliseconds in the past.
    Ago(i64),
}

impl Target {
    fn parse(text: &str) -> Result<Self, Failure> {
        let is_number = text.parse::<i64>().is_ok();
        let ago = duration_ms(text.strip_prefix('-').unwrap_or(text)).filter(|_| !is_number);
        if let Some(ago) = ago {
            return Ok(Self::Ago(ago.abs()));
        }
        match Start::parse(text) {
            // `stored` is not a target: the stored offset is the one being reset.
            Ok(position) if text != "stored" => Ok(Self::Position(position)),
            _ => Err(Failure::usage(format!(
                "`{text}` is not a valid target: use earliest, latest, an offset, -N from the \
                 end, a time such as 2026-05-01T00:00:00, or a duration such as 1d"
            ))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn targets_use_the_position_syntax_of_consume() {
        let target = |text| Target::parse(text).expect("valid");
        for (text, position) in [
            ("earliest", Start::Beginning),
            ("beginning", Start::Beginning),
            ("latest", Start::End),
            ("5", Start::At(5)),
            ("-10", Start::FromEnd(-10)),
            ("1970-01-01T00:00:01", Start::Timestamp(1000)),
            ("s@7", Start::Timestamp(7)),
        ] {
            assert_eq!(target(text), Target::Position(position), "{text}");
        }
        for day in ["-P1D", "1d", "24h", "1 day"] {
            assert_eq!(target(day), Target::Ago(86_400_000), "{day}");
        }
        for bad in ["stored", "soon", "", "-", "-Px"] {
            assert!(Target::parse(bad).is_err(), "{bad}");
        }
    }
}
