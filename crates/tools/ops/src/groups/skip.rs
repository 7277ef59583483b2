//! Shows the record at which a group is stuck, and moves the group past it.
//!
//! A skip names the record's offset, so running it twice never skips a second record.

use std::time::Duration;

use keld_client::{Admin, SharedLog};
use keld_record::Record;
use keld_types::{GroupId, IsolationLevel, Offset, TopicPartition};
use serde::Serialize;

use super::group_types::{
    Offsets, check_exists, committed, described, is_share_group, set_offsets,
};
use crate::command_error::{Failure, Outcome};
use crate::decoded_batches;
use crate::kafka_error_messages::kafka_message;
use crate::text_formatting::{human_bytes, plural, shell_arguments};

/// The most bytes of a key, value or header that an [`UnreadRecord`] shows.
const SHOWN_BYTES_MAX: usize = 200;

/// The interval between checks whether a group's members have left.
const MEMBERS_INTERVAL: Duration = Duration::from_millis(100);

/// The first record of a partition that a group has not committed. Its key, value and headers are
/// shortened for display, and binary data is escaped.
#[derive(Clone, Debug, Serialize)]
pub struct UnreadRecord {
    /// The record's topic.
    pub topic: String,
    /// The record's partition.
    pub partition: i32,
    /// The record's offset.
    pub offset: i64,
    /// The record's timestamp in epoch milliseconds.
    pub timestamp: i64,
    /// The start of the key, or `None` for a null key.
    pub key: Option<String>,
    /// The start of the value, or `None` for a tombstone.
    pub value: Option<String>,
    /// The headers as `NAME=VALUE`.
    pub headers: Vec<String>,
    /// The command that moves the group past this record.
    pub skip: String,
}

/// A request to move a group past its first unread record in one partition.
#[derive(Clone, Debug)]
pub struct SkipRequest {
    /// The group ID.
    pub group: GroupId,
    /// The partition in which the group is stuck.
    pub partition: TopicPartition,
    /// The offset that the record must have.
    pub offset: Option<i64>,
    /// The isolation level of the group's consumers.
    pub isolation: IsolationLevel,
}

impl SkipRequest {
    /// Returns the record to skip, or `None` if the group is already past the requested offset.
    pub async fn record(&self, admin: &Admin) -> Result<Option<UnreadRecord>, Failure> {
        let Self { group, partition, .. } = self;
        let description = described(admin, group).await?;
        let offsets = committed(admin, group, &description).await?;
        check_exists(group, &description, !offsets.is_empty())?;
        if is_share_group(&description) {
            return Err(Failure::failed(format!("{group} is a share group")).with_hint(
                "it drops a record after `group.share.delivery.count.limit` deliveries",
            ));
        }
        let position = offsets.get(partition).copied();
        if position.zip(self.offset).is_some_and(|(position, offset)| position > offset) {
            return Ok(None);
        }

        let topic = admin.client().topic(&partition.topic, false).await?;
        let count = topic.partitions.len();
        if !usize::try_from(partition.partition.get()).is_ok_and(|index| index < count) {
            let count = plural(count, "partition");
            return Err(Failure::failed(format!("{partition} does not exist"))
                .with_hint(format!("topic {} has {count}, numbered from 0", partition.topic)));
        }

        let Some(record) = self.first_record(admin, position).await? else {
            return Err(Failure::failed(format!("{group} has no unread record in {partition}")));
        };
        let shown = self.shown(&record);
        match self.offset {
            Some(offset) if offset != shown.offset => Err(Failure::failed(format!(
                "the first unread record of {group} in {partition} is at offset {}, not {offset}",
                shown.offset
            ))
            .with_hint("to skip several records, use `keld group reset`")),
            _ => Ok(Some(shown)),
        }
    }

    /// Skips the record and returns it, like [`Self::record`]. Waits up to `wait` for the group's
    /// members to leave, because a coordinator accepts offsets only from members while it has any.
    pub async fn execute(
        &self,
        admin: &Admin,
        wait: Duration,
    ) -> Result<Option<UnreadRecord>, Failure> {
        if self.record(admin).await?.is_none() {
            return Ok(None);
        }
        self.wait_until_empty(admin, wait).await?;

        // A member may have committed before it left.
        let Some(record) = self.record(admin).await? else { return Ok(None) };
        let description = described(admin, &self.group).await?;
        let offsets = Offsets::from([(self.partition.clone(), record.offset + 1)]);
        for (partition, result) in set_offsets(admin, &self.group, &description, &offsets).await? {
            result.map_err(|error| {
                Failure::failed(format!("{partition}: {}", kafka_message(&error)))
                    .with_hint("offsets can be set only while the group has no members")
            })?;
        }
        Ok(Some(record))
    }

    async fn wait_until_empty(&self, admin: &Admin, wait: Duration) -> Outcome {
        let clock = &admin.client().env().clock;
        let deadline = clock.monotonic() + wait;
        loop {
            let members = described(admin, &self.group).await?.map_or(0, |it| it.members.len());
            if members == 0 {
                return Ok(());
            }
            if clock.monotonic() >= deadline {
                let members = plural(members, "active member");
                let message = format!("nothing was skipped: group {} has {members}", self.group);
                return Err(Failure::failed(message)
                    .with_hint("stop its consumers, or add --wait 120 and restart them"));
            }
            clock.sleep_until(clock.monotonic() + MEMBERS_INTERVAL).await;
        }
    }

    /// The first record at or after `position`, which may be a gap or a transaction marker.
    async fn first_record(
        &self,
        admin: &Admin,
        position: Option<i64>,
    ) -> Result<Option<Record>, Failure> {
        let start = SharedLog::sharing(admin.client(), self.partition.clone(), 1).start().await?;
        let mut from = position.map_or(start, |position| Offset::new(position).max(start));
        loop {
            let (batches, next) =
                decoded_batches::read(admin, &self.partition, from, self.isolation).await?;
            let first = batches.into_iter().flat_map(|batch| batch.records).next();
            if first.is_some() || next <= from {
                return Ok(first);
            }
            from = next;
        }
    }

    fn shown(&self, record: &Record) -> UnreadRecord {
        let TopicPartition { topic, partition } = &self.partition;
        let headers = record.headers.iter().map(|header| {
            let value = header.value.as_deref().map_or_else(|| "null".to_owned(), shortened);
            format!("{}={value}", shortened(&header.key))
        });

        let topic_option = format!("--topic={topic}");
        let (index, offset) = (partition.to_string(), record.offset.to_string());
        let mut options = vec![topic_option.as_str(), "--partition", &index, "--offset", &offset];
        options.extend(
            (self.isolation == IsolationLevel::ReadCommitted).then_some("--read-committed"),
        );
        options.push("--execute");
        let skip = format!("keld group skip {}", shell_arguments(self.group.as_str(), &options));

        UnreadRecord {
            topic: topic.to_string(),
            partition: partition.get(),
            offset: record.offset.get(),
            timestamp: record.timestamp,
            key: record.key.as_deref().map(shortened),
            value: record.value.as_deref().map(shortened),
            headers: headers.collect(),
            skip,
        }
    }
}

/// The start of `bytes` as one line of text.
fn shortened(bytes: &[u8]) -> String {
    let mut text = String::new();
    for chunk in bytes[..bytes.len().min(SHOWN_BYTES_MAX)].utf8_chunks() {
        for character in chunk.valid().chars() {
            if character.is_control() {
                text.extend(character.escape_default());
            } else {
                text.push(character);
            }
        }
        text.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    if bytes.len() > SHOWN_BYTES_MAX {
        text.push_str(&format!("... ({})", human_bytes(bytes.len() as u64)));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_and_binary_data_is_shown_as_one_short_line() {
        assert_eq!(shortened(b"{\"a\":1}\n\x1b\xff"), r#"{"a":1}\n\u{1b}\xff"#);
        let long = shortened(&[b'x'; 5_000]);
        assert!(long.starts_with(&format!("{}... (", "x".repeat(SHOWN_BYTES_MAX))), "{long}");
    }
}
