//! Tells whether a sink has processed the records that a topic had at an earlier time.

use std::collections::BTreeMap;

use keld_client::{Admin, Client, ClientError, OffsetSpec, SharedLog};
use keld_record::Record;
use keld_types::{GroupId, IsolationLevel, Offset, TopicName, TopicPartition};

/// The fetch size with which to look for an unprocessed record. One batch is enough.
const PROBE_BYTES: i32 = 16 << 10;

/// Lists the start offsets or the high watermarks of `partitions`, with one request for each leader.
pub(crate) async fn list_offsets(
    client: &Client,
    partitions: Vec<TopicPartition>,
    spec: OffsetSpec,
) -> Result<BTreeMap<TopicPartition, Offset>, ClientError> {
    let mut offsets = BTreeMap::new();
    if partitions.is_empty() {
        return Ok(offsets);
    }

    let wanted = partitions.into_iter().map(|partition| (partition, spec)).collect();
    let admin = Admin::new(client.clone());
    for (partition, listed) in
        Box::pin(admin.list_offsets(&wanted, IsolationLevel::ReadUncommitted)).await?
    {
        let listed =
            listed.map_err(|error| ClientError::Api { what: partition.to_string(), error })?;
        offsets.insert(partition, listed.offset);
    }
    Ok(offsets)
}

/// The end offsets that a topic's partitions had at one time, without those that a sink has reached.
#[derive(Debug)]
pub(crate) struct TopicEnds(BTreeMap<TopicPartition, Offset>);

impl TopicEnds {
    /// The current end offsets of `topic`.
    pub(crate) async fn of(client: &Client, topic: &TopicName) -> Result<Self, ClientError> {
        client.refresh_topics([topic.clone()], false).await?;
        let known = client.topic(topic, false).await?;
        let indexes: Vec<_> = known.partitions.iter().map(|it| it.index).collect();

        let mut ends = BTreeMap::new();
        for index in indexes {
            let partition = TopicPartition::new(topic.clone(), index);
            let end = SharedLog::sharing(client, partition.clone(), PROBE_BYTES).end().await?;
            ends.insert(partition, end);
        }
        Ok(Self(ends))
    }

    /// Whether the sink with the consumer group `group` has processed every record before these
    /// offsets. `stored` has the offsets that its destination is known to have reached.
    pub(crate) async fn are_reached(
        &mut self,
        client: &Client,
        group: &GroupId,
        stored: BTreeMap<TopicPartition, Offset>,
    ) -> Result<bool, ClientError> {
        self.are_passed(client, group, stored, |_| true).await
    }

    /// Like [`Self::are_reached`], but a partition also counts as passed if `is_awaited` is false
    /// for its next record.
    pub(crate) async fn are_passed(
        &mut self,
        client: &Client,
        group: &GroupId,
        mut stored: BTreeMap<TopicPartition, Offset>,
        is_awaited: impl Fn(&Record) -> bool + Send + Sync,
    ) -> Result<bool, ClientError> {
        if self.0.is_empty() {
            return Ok(true);
        }
        let committed = Admin::new(client.clone()).list_group_offsets(group, None).await?;
        for (partition, commit) in committed {
            let Ok(commit) = commit else { continue };
            let next = stored.entry(partition).or_insert(commit.offset);
            *next = commit.offset.max(*next);
        }

        while let Some((partition, end)) = self.0.first_key_value() {
            let log = SharedLog::sharing(client, partition.clone(), PROBE_BYTES);
            let next = stored.get(partition).copied().unwrap_or(Offset::ZERO);
            if next < *end && has_records(&log, next, *end, &is_awaited).await? {
                return Ok(false);
            }
            self.0.pop_first();
        }
        Ok(true)
    }
}

/// Whether the first committed record from `next` to `end` is awaited. An open transaction counts as
/// such a record.
async fn has_records(
    log: &SharedLog,
    next: Offset,
    end: Offset,
    is_awaited: &(impl Fn(&Record) -> bool + Sync),
) -> Result<bool, ClientError> {
    let mut next = next.max(log.start().await?);
    while next < end {
        let read = log.stored_batches(next).await?;
        for batch in &read.batches {
            // The sink's own read reports a damaged batch.
            let Ok(records) = batch.records() else { return Ok(true) };
            if let Some(record) = records.map_while(Result::ok).find(|record| record.offset >= next)
            {
                return Ok(record.offset < end && is_awaited(&record));
            }
        }
        if read.next == next {
            return Ok(true);
        }
        next = read.next;
    }
    Ok(false)
}
