//! The metadata of a committed offset: the facts about a task that must commit with its position.
//!
//! It is the HTTP address of the task's owner, followed by named lists of numbers, as in
//! `host:8080,counts_3_0:1,partitions_4:1,watermarks_900_40:1`. Each list has the form of an address
//! and the watermarks come last, because release 0.5 reads the text that way.

use crate::task_state::Counts;
use keld_client::{Admin, Client, ClientError};
use keld_types::{ErrorCode, GroupId, TopicPartition};
use std::collections::BTreeMap;

/// Keeps the metadata below the default `offset.metadata.max.bytes` of 4,096. A task with more
/// upstream tasks waits for them to repeat their watermarks instead.
const WATERMARKS_MAX: usize = 256;

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct OffsetMetadata {
    /// Empty without an HTTP server.
    pub(super) endpoint: String,
    /// This partition's share of the task's late records since the group's first commit.
    pub(super) late: u64,
    /// The same for dead-letter records.
    pub(super) dead: u64,
    /// The partition count that an input topic had at this partition's first commit.
    pub(super) first_partitions: Option<i32>,
    /// The limit of the task's stream time.
    pub(super) time_limit: Option<i64>,
    /// The partition's watermark, or those of the tasks that write it.
    pub(super) watermarks: Vec<i64>,
}

impl OffsetMetadata {
    pub(super) fn encode(&self) -> String {
        let counts = [self.late, self.dead].map(u64::cast_signed);
        let first_partitions = self.first_partitions.map(i64::from);
        let lists = [
            ("counts", if counts == [0, 0] { &[][..] } else { &counts[..] }),
            ("partitions", first_partitions.as_slice()),
            ("time", self.time_limit.as_slice()),
            ("watermarks", &self.watermarks[..]),
        ];

        let mut parts = vec![self.endpoint.clone()];
        for (name, values) in lists {
            if (1..=WATERMARKS_MAX).contains(&values.len()) {
                let values: Vec<String> = values.iter().map(i64::to_string).collect();
                parts.push(format!("{name}_{}:1", values.join("_")));
            }
        }
        parts.join(",")
    }

    /// Ignores the lists that it does not know.
    pub(super) fn decode(text: &str) -> Self {
        let mut parts = text.split(',');
        let endpoint = parts.next().unwrap_or_default().to_owned();
        let mut metadata = Self { endpoint, ..Self::default() };

        for (name, values) in parts.filter_map(list) {
            match (name, &values[..]) {
                ("counts", [late, dead]) => {
                    (metadata.late, metadata.dead) = (late.unsigned_abs(), dead.unsigned_abs());
                }
                ("partitions", [count]) => metadata.first_partitions = i32::try_from(*count).ok(),
                ("time", [limit]) => metadata.time_limit = Some(*limit),
                ("watermarks", _) => metadata.watermarks = values,
                _ => {}
            }
        }
        metadata
    }

    /// Reads the metadata of those `partitions` that have an offset, or of all that `group` has.
    pub(super) async fn read(
        client: &Client,
        group: &str,
        partitions: Option<&[TopicPartition]>,
    ) -> Result<BTreeMap<TopicPartition, Self>, ClientError> {
        let admin = Admin::new(client.clone());
        let offsets = match admin.list_group_offsets(&GroupId::new(group), partitions).await {
            Err(error) if error.code() == Some(ErrorCode::GROUP_ID_NOT_FOUND) => BTreeMap::new(),
            listed => listed?,
        };

        let mut found = BTreeMap::new();
        for (partition, offset) in offsets {
            let what = format!("looking up the committed offset of {partition}");
            let offset = offset.map_err(|error| ClientError::Api { what, error })?;
            found.insert(partition, Self::decode(&offset.metadata));
        }
        Ok(found)
    }

    pub(super) fn total<'m>(all: impl Iterator<Item = &'m Self>) -> Counts {
        let mut total = Counts::default();
        for metadata in all {
            total.late = total.late.saturating_add(metadata.late);
            total.dead = total.dead.saturating_add(metadata.dead);
        }
        total
    }
}

fn list(text: &str) -> Option<(&str, Vec<i64>)> {
    let (name, values) = text.strip_suffix(":1")?.split_once('_')?;
    Some((name, values.split('_').map(|value| value.parse().ok()).collect::<Option<_>>()?))
}

impl Counts {
    /// Reads the counts of late and dead-letter records of all instances of `application`, past and
    /// present. They commit with the group's offsets, and start at zero when those are reset.
    pub async fn committed(client: &Client, application: &str) -> Result<Self, ClientError> {
        Ok(OffsetMetadata::total(OffsetMetadata::read(client, application, None).await?.values()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_field_is_read_back_and_the_watermarks_come_last() {
        let metadata = OffsetMetadata {
            endpoint: "host:80".to_owned(),
            late: 3,
            dead: 0,
            first_partitions: Some(4),
            time_limit: Some(-1),
            watermarks: vec![900, -1],
        };
        let text = "host:80,counts_3_0:1,partitions_4:1,time_-1:1,watermarks_900_-1:1";
        assert_eq!(metadata.encode(), text);
        assert_eq!(OffsetMetadata::decode(text), metadata);

        assert_eq!(OffsetMetadata::default().encode(), "");
        assert_eq!(OffsetMetadata::decode(",other_1:1,counts_x_1:1"), OffsetMetadata::default());
    }
}
