//! Copies a topic, or renames one that has no traffic.
//!
//! Brokers cannot rename a topic. Its batches and committed offsets are copied to a new topic, and
//! only then is the old one deleted. A failure before that leaves the old topic unchanged and
//! deletes the new one.

use std::collections::BTreeMap;

use keld_client::{Admin, GroupOffset, OffsetSpec, SharedLog};
use keld_record::RecordBatch;
use keld_types::{GroupId, IsolationLevel, Offset, TopicName, TopicPartition};

use super::consumer_groups;
use crate::backup::batch_writer::{BatchWriter, PartitionCursor};
use crate::backup::load_archive::{self, TIMESTAMP_TYPE, set_timestamp_type};
use crate::backup::save;
use crate::command_error::{Failure, Outcome};
use crate::kafka_error_messages::kafka_message;
use crate::progress_reporter::{Monitor, PhaseProgress};
use crate::shared_reports::Done;
use crate::text_formatting::{grouped_plural, plural};

type Ends = BTreeMap<TopicPartition, i64>;

/// The committed offsets for a topic, by group.
type Committed = BTreeMap<GroupId, BTreeMap<TopicPartition, GroupOffset>>;

/// Renames a topic that has no active producers or consumers, by copying its records to a new
/// topic. The groups' committed offsets are translated to the new topic's offsets.
pub async fn rename(
    admin: &Admin,
    from: &TopicName,
    to: &TopicName,
    monitor: &mut dyn Monitor,
) -> Result<Done, Failure> {
    let (saved, _) = save::describe(admin, from).await?;
    let committed = committed(admin, from).await?;
    let before = ends(admin, from).await?;
    load_archive::create(admin, to, &saved, None).await?;
    let mut stop = monitor.stop_handle()?;
    let copy = async {
        let copied = copy_records(monitor, admin, to, &before, &committed).await?;
        if ends(admin, from).await? != before {
            return Err(Failure::failed(format!("a producer is writing to {from}")));
        }
        for (group, offsets) in &copied.offsets {
            for (partition, result) in admin.alter_group_offsets(group, offsets).await? {
                result.map_err(|error| {
                    Failure::failed(format!(
                        "group {group}, {partition}: {}",
                        kafka_message(&error)
                    ))
                })?;
            }
        }
        if let Some(kind) = saved.configs.get(TIMESTAMP_TYPE) {
            set_timestamp_type(admin, to, kind).await?;
        }
        Ok(copied)
    };
    let copied = tokio::select! {
        copied = copy => copied,
        () = stop.requested() => Err(Failure::failed("interrupted")),
    };
    let copied = match copied {
        Ok(copied) => copied,
        Err(failure) => {
            delete(admin, to).await?;
            let message = format!("topic {from} was not renamed: {}", failure.message());
            return Err(Failure::failed(message)
                .with_hint("stop its producers and consumers, then try again"));
        }
    };
    delete(admin, from).await?;
    let records = grouped_plural(copied.records, "record");
    let groups = plural(copied.offsets.len(), "group");
    Ok(Done::new(format!("renamed {from} to {to}, with {records} and the offsets of {groups}")))
}

/// Copies a topic's records to another topic, up to the end offsets that it has now.
pub async fn copy(
    admin: &Admin,
    from: &TopicName,
    to: &TopicName,
    monitor: &mut dyn Monitor,
) -> Result<Done, Failure> {
    let (saved, _) = save::describe(admin, from).await?;
    let ends = ends(admin, from).await?;
    load_archive::create(admin, to, &saved, None).await?;
    let mut stop = monitor.stop_handle()?;
    let no_offsets = Committed::new();
    let copied = tokio::select! {
        copied = copy_records(monitor, admin, to, &ends, &no_offsets) => copied,
        () = stop.requested() => Err(Failure::failed("interrupted")),
    };
    let copied = match copied {
        Ok(copied) => copied,
        Err(failure) => {
            delete(admin, to).await?;
            return Err(failure);
        }
    };
    if let Some(kind) = saved.configs.get(TIMESTAMP_TYPE) {
        set_timestamp_type(admin, to, kind).await?;
    }
    let records = grouped_plural(copied.records, "record");
    Ok(Done::new(format!("copied {records} from {from} to {to}")))
}

async fn delete(admin: &Admin, name: &TopicName) -> Outcome {
    for result in admin.delete_topics(std::slice::from_ref(name)).await?.into_values() {
        result.map_err(|error| Failure::of_topic(name, &error))?;
    }
    Ok(())
}

/// Fetches the committed offsets of every group that consumes `topic`. Fails if such a group has
/// active members. Also fails for a share group, because it has more state than offsets.
async fn committed(admin: &Admin, topic: &TopicName) -> Result<Committed, Failure> {
    let mut committed = Committed::new();
    for reader in consumer_groups::find(admin, topic).await? {
        let group = reader.group.group;
        if reader.members > 0 || reader.group.group_type.eq_ignore_ascii_case("share") {
            let message = format!("group {group} is consuming {topic}");
            return Err(
                Failure::failed(message).with_hint("stop or delete the group, then try again")
            );
        }
        let offsets = admin.list_group_offsets(&group, None).await?.into_iter();
        let offsets = offsets.filter(|(partition, _)| partition.topic == *topic);
        let offsets = offsets.filter_map(|(partition, offset)| Some((partition, offset.ok()?)));
        committed.insert(group, offsets.collect());
    }
    Ok(committed)
}

async fn ends(admin: &Admin, topic: &TopicName) -> Result<Ends, Failure> {
    let described = admin.describe_topics(std::slice::from_ref(topic)).await?.remove(topic);
    let partitions = described.and_then(Result::ok).map(|topic| topic.partitions);
    let indexes = partitions.unwrap_or_default().into_iter().map(|partition| partition.index);
    let wanted: BTreeMap<TopicPartition, OffsetSpec> = indexes
        .map(|index| (TopicPartition::new(topic.clone(), index), OffsetSpec::Latest))
        .collect();
    let listed = |level| admin.list_offsets(&wanted, level);
    let (mut ends, stable) = (Ends::new(), listed(IsolationLevel::ReadCommitted).await?);
    for (partition, end) in listed(IsolationLevel::ReadUncommitted).await? {
        let end = end?.offset.get();
        let stable = stable.get(&partition).and_then(|found| found.as_ref().ok());
        if stable.is_none_or(|stable| stable.offset.get() < end) {
            return Err(Failure::failed(format!("a transaction is open in {partition}"))
                .with_hint("`keld transaction list --state Ongoing` shows its producer"));
        }
        ends.insert(partition, end);
    }
    Ok(ends)
}

struct Copied {
    records: u64,
    offsets: Committed,
}

async fn copy_records(
    monitor: &mut dyn Monitor,
    admin: &Admin,
    to: &TopicName,
    ends: &Ends,
    committed: &Committed,
) -> Result<Copied, Failure> {
    let cursors =
        ends.keys().map(|partition| (partition.partition.get(), PartitionCursor::default()));
    let mut writer = BatchWriter::new(admin, to.clone(), cursors.collect()).await?;
    monitor.start_phase();
    let all: u64 = ends.values().map(|end| u64::try_from(*end).unwrap_or(0)).sum();
    let mut moved = BTreeMap::new();
    let mut done = 0;
    for (partition, end) in ends {
        let log = SharedLog::new(admin.client(), partition.clone());
        let offsets = committed.values().filter_map(|offsets| offsets.get(partition));
        let mut offsets = OffsetTranslator::new(offsets.map(|offset| offset.offset.get()));
        let mut at = 0;
        while at < *end {
            let read = log.stored_batches(Offset::new(at)).await?;
            let mut batches = read.batches;
            batches.retain(|batch| batch.header().record_count > 0);
            batches.iter().try_for_each(|batch| offsets.pass(batch))?;
            writer.take(partition.partition.get(), &batches).await?;
            if read.next.get() <= at {
                return Err(Failure::failed(format!(
                    "{partition} returned no records at offset {at}"
                )));
            }
            done += u64::try_from(read.next.get() - at).unwrap_or(0);
            at = read.next.get();
            monitor.progress(PhaseProgress { label: "copying", done, total: all, bytes: None });
        }
        moved.insert(partition.clone(), offsets.finish());
    }
    writer.finish().await?;
    let in_copy = |partition: &TopicPartition, offset: &GroupOffset| {
        let cursors = moved.get(partition)?;
        let translated = cursors.get(&offset.offset.get())?;
        let partition = TopicPartition::new(to.clone(), partition.partition);
        Some((partition, GroupOffset { offset: Offset::new(*translated), ..offset.clone() }))
    };
    let offsets = committed.iter().map(|(group, offsets)| {
        let offsets = offsets.iter().filter_map(|(partition, offset)| in_copy(partition, offset));
        (group.clone(), offsets.collect())
    });
    Ok(Copied { records: writer.records, offsets: offsets.collect() })
}

/// Translates offsets of a partition to the matching offsets in a copy of that partition. The copy
/// starts at offset 0 and has no gaps.
#[derive(Debug, Default)]
struct OffsetTranslator {
    /// The original partition's offsets to translate, each with its offset in the copy once that is
    /// known.
    wanted: BTreeMap<i64, Option<i64>>,
    /// The number of records copied so far.
    next: i64,
}

impl OffsetTranslator {
    fn new(wanted: impl Iterator<Item = i64>) -> Self {
        Self { wanted: wanted.map(|offset| (offset, None)).collect(), next: 0 }
    }

    /// Processes one copied record batch: translates the requested offsets that fall within it, and
    /// counts its records.
    fn pass(&mut self, batch: &RecordBatch) -> Outcome {
        let header = batch.header();
        let (base, end) = (header.base_offset.get(), header.next_offset().get());
        let count = i64::from(header.record_count);
        let is_dense = end - base == count;
        for (offset, translated) in
            self.wanted.range_mut(..end).filter(|(_, translated)| translated.is_none())
        {
            let before = match *offset - base {
                ..=0 => 0,
                before if is_dense => before,
                _ => {
                    let unreadable =
                        |error: keld_record::RecordError| Failure::failed(error.to_string());
                    let mut before = 0;
                    for record in batch.records().map_err(unreadable)? {
                        before += i64::from(record.map_err(unreadable)?.offset.get() < *offset);
                    }
                    before
                }
            };
            *translated = Some(self.next + before);
        }
        self.next += count;
        Ok(())
    }

    /// Returns the mapping from original offsets to offsets in the copied partition. Offsets past
    /// the last copied record map to the end of the copy.
    fn finish(self) -> BTreeMap<i64, i64> {
        let cursors = self.wanted.into_iter();
        cursors.map(|(offset, translated)| (offset, translated.unwrap_or(self.next))).collect()
    }
}

#[cfg(test)]
mod tests {
    use keld_record::{BatchBuilder, Compression, Record};

    use super::*;

    fn batch(offsets: &[i64]) -> RecordBatch {
        let mut builder = BatchBuilder::new(Compression::None).base_offset(Offset::new(offsets[0]));
        for offset in offsets {
            let record = Record {
                offset: Offset::new(*offset),
                timestamp: 0,
                key: None,
                value: None,
                headers: Vec::new(),
            };
            builder.append_at(&record).expect("grows");
        }
        builder.finish_batch().expect("records")
    }

    #[test]
    fn committed_offsets_are_translated_across_compaction_gaps() {
        let wanted = [0, 5, 6, 8, 9, 11, 14, 15, 20];
        let mut offsets = OffsetTranslator::new(wanted.into_iter());
        // Compaction removed the offsets before 5, between 7 and 10, and 13.
        for batch in [batch(&[5, 6, 7]), batch(&[10, 11, 12, 14])] {
            offsets.pass(&batch).expect("readable");
        }
        let cursors: Vec<i64> = offsets.finish().into_values().collect();
        assert_eq!(cursors, [0, 0, 1, 3, 3, 4, 6, 7, 7]);
    }
}
