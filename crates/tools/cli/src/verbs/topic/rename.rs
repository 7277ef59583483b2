//! `keld topic rename`, for topics without traffic, and `keld topic copy`.
//!
//! Brokers cannot rename a topic. Its batches and committed offsets are copied to a new topic, and
//! only then is the old one deleted. A failure before that leaves the old topic unchanged and
//! deletes the new one.

use std::collections::BTreeMap;

use clap::Args;
use indicatif::HumanCount;
use keld_client::{Admin, GroupOffset, OffsetSpec, SharedLog};
use keld_env::Env;
use keld_record::RecordBatch;
use keld_types::{GroupId, IsolationLevel, Offset, TopicName, TopicPartition};

use super::load::{Place, Sending, TIMESTAMP_TYPE, set_timestamp_type};
use super::{readers, save};
use crate::verbs::{Connect, Shown};
use keld_ops::failure::{Failure, Outcome};
use keld_ops::shared::{topic_name, words};
use keld_ops::stop::Stop;
use keld_terminal::console::Terminal;
use keld_terminal::progress::{Progress, part};

#[derive(Debug, Args)]
#[command(
    after_help = "Its records are copied, so it takes as long as `keld topic save`, and as much of the disks again.\nNobody may write to the topic or read it meanwhile; groups go on where they were."
)]
pub(in crate::verbs) struct Rename {
    /// Topic to rename.
    topic: String,
    /// New topic name.
    to: String,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    shown: Shown,
}

#[derive(Debug, Args)]
pub(in crate::verbs) struct Copy {
    /// Topic to copy.
    topic: String,
    /// Name of the new topic.
    to: String,
    #[command(flatten)]
    connect: Connect,
    #[command(flatten)]
    shown: Shown,
}

type Ends = BTreeMap<TopicPartition, i64>;

/// The committed offsets for a topic, by group.
type Committed = BTreeMap<GroupId, BTreeMap<TopicPartition, GroupOffset>>;

pub(super) async fn run(console: &mut Terminal, env: &Env, rename: Rename) -> Outcome {
    let Rename { topic, to, connect, shown } = rename;
    let (from, to) = (topic_name(&topic)?, topic_name(&to)?);
    connect.confirm(console, &format!("rename {from} to {to}"))?;
    let admin = connect.admin(env)?;
    let (saved, _) = save::describe(&admin, &from).await?;
    let committed = committed(&admin, &from).await?;
    let before = ends(&admin, &from).await?;
    super::load::create(&admin, &to, &saved, None).await?;
    let mut stop = Stop::on_signals(env)?;
    let copy = async {
        let copied = copy(console, &admin, (&from, &to), &before, &committed).await?;
        if ends(&admin, &from).await? != before {
            return Err(Failure::failed(format!("somebody writes to {from}")));
        }
        for (group, offsets) in &copied.offsets {
            for (partition, result) in admin.alter_group_offsets(group, offsets).await? {
                result.map_err(|error| {
                    Failure::failed(format!("group {group}, {partition}: {}", words(&error)))
                })?;
            }
        }
        if let Some(kind) = saved.configs.get(TIMESTAMP_TYPE) {
            set_timestamp_type(&admin, &to, kind).await?;
        }
        Ok(copied)
    };
    let copied = tokio::select! {
        copied = copy => copied,
        () = stop.wished() => Err(Failure::failed("interrupted")),
    };
    console.clear_status();
    let copied = match copied {
        Ok(copied) => copied,
        Err(failure) => {
            delete(&admin, &to).await?;
            let message = format!("{from} keeps its name: {}", failure.message());
            return Err(Failure::failed(message)
                .with_hint("rename it while nobody writes to it or reads it"));
        }
    };
    delete(&admin, &from).await?;
    let records = HumanCount(copied.records);
    let groups = copied.offsets.len();
    shown.done(console, &format!("{from} is {to} now, with {records} records and {groups} groups"));
    Ok(())
}

/// Copies the records up to the current end offsets.
pub(super) async fn run_copy(console: &mut Terminal, env: &Env, verb: Copy) -> Outcome {
    let (from, to) = (topic_name(&verb.topic)?, topic_name(&verb.to)?);
    let admin = verb.connect.admin(env)?;
    let (saved, _) = save::describe(&admin, &from).await?;
    let ends = ends(&admin, &from).await?;
    super::load::create(&admin, &to, &saved, None).await?;
    let mut stop = Stop::on_signals(env)?;
    let nobody = Committed::new();
    let copied = tokio::select! {
        copied = copy(console, &admin, (&from, &to), &ends, &nobody) => copied,
        () = stop.wished() => Err(Failure::failed("interrupted")),
    };
    console.clear_status();
    let copied = match copied {
        Ok(copied) => copied,
        Err(failure) => {
            delete(&admin, &to).await?;
            return Err(failure);
        }
    };
    if let Some(kind) = saved.configs.get(TIMESTAMP_TYPE) {
        set_timestamp_type(&admin, &to, kind).await?;
    }
    let records = HumanCount(copied.records);
    verb.shown.done(console, &format!("{to} has the {records} records of {from}"));
    Ok(())
}

async fn delete(admin: &Admin, name: &TopicName) -> Outcome {
    for result in admin.delete_topics(std::slice::from_ref(name)).await?.into_values() {
        result.map_err(|error| Failure::failed(format!("topic {name}: {}", words(&error))))?;
    }
    Ok(())
}

/// Fetches the groups' offsets. Fails for an active group or a share group, which has more state
/// than offsets.
async fn committed(admin: &Admin, topic: &TopicName) -> Result<Committed, Failure> {
    let mut committed = Committed::new();
    for reader in readers::found(admin, topic).await? {
        let group = reader.group.group;
        if reader.members > 0 || reader.group.group_type.eq_ignore_ascii_case("share") {
            let message = format!("group {group} reads {topic}");
            return Err(Failure::failed(message).with_hint("stop it, or delete it, and try again"));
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
                .with_hint("`keld transaction list --state Ongoing` shows whose"));
        }
        ends.insert(partition, end);
    }
    Ok(ends)
}

struct Copied {
    records: u64,
    offsets: Committed,
}

async fn copy(
    console: &mut Terminal,
    admin: &Admin,
    (from, to): (&TopicName, &TopicName),
    ends: &Ends,
    committed: &Committed,
) -> Result<Copied, Failure> {
    let places = ends.keys().map(|partition| (partition.partition.get(), Place::default()));
    let mut sending = Sending::new(admin, to.clone(), places.collect()).await?;
    let mut progress = Progress::new(&admin.client().env().clock);
    let all: u64 = ends.values().map(|end| u64::try_from(*end).unwrap_or(0)).sum();
    let mut moved = BTreeMap::new();
    let mut done = 0;
    for (partition, end) in ends {
        let log = SharedLog::new(admin.client(), partition.clone());
        let offsets = committed.values().filter_map(|offsets| offsets.get(partition));
        let mut offsets = Offsets::new(offsets.map(|offset| offset.offset.get()));
        let mut at = 0;
        while at < *end {
            let read = log.stored_batches(Offset::new(at)).await?;
            let mut batches = read.batches;
            batches.retain(|batch| batch.header().record_count > 0);
            batches.iter().try_for_each(|batch| offsets.pass(batch))?;
            sending.take(partition.partition.get(), &batches).await?;
            if read.next.get() <= at {
                return Err(Failure::failed(format!("{partition} gives no records from {at} on")));
            }
            done += u64::try_from(read.next.get() - at).unwrap_or(0);
            at = read.next.get();
            progress.tell(console, |elapsed| part(done, all, elapsed));
        }
        moved.insert(partition.clone(), offsets.finish());
    }
    sending.finish().await?;
    let in_copy = |partition: &TopicPartition, offset: &GroupOffset| {
        let places = moved.get(partition)?;
        let place = places.get(&offset.offset.get())?;
        let partition = TopicPartition::new(to.clone(), partition.partition);
        Some((partition, GroupOffset { offset: Offset::new(*place), ..offset.clone() }))
    };
    let offsets = committed.iter().map(|(group, offsets)| {
        let offsets = offsets.iter().filter_map(|(partition, offset)| in_copy(partition, offset));
        (group.clone(), offsets.collect())
    });
    debug_assert!(from != to, "a topic cannot be made twice");
    Ok(Copied { records: sending.records, offsets: offsets.collect() })
}

/// Translates a partition's offsets to those of its copy, which starts at 0 and has no gaps.
#[derive(Debug, Default)]
struct Offsets {
    /// The offsets to translate, each with its result once known.
    wanted: BTreeMap<i64, Option<i64>>,
    /// The number of records copied so far.
    next: i64,
}

impl Offsets {
    fn new(wanted: impl Iterator<Item = i64>) -> Self {
        Self { wanted: wanted.map(|offset| (offset, None)).collect(), next: 0 }
    }

    /// Accounts for a copied batch.
    fn pass(&mut self, batch: &RecordBatch) -> Outcome {
        let header = batch.header();
        let (base, end) = (header.base_offset.get(), header.next_offset().get());
        let count = i64::from(header.record_count);
        let is_dense = end - base == count;
        for (offset, place) in self.wanted.range_mut(..end).filter(|(_, place)| place.is_none()) {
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
            *place = Some(self.next + before);
        }
        self.next += count;
        Ok(())
    }

    /// Maps offsets past the last record to the end of the copy.
    fn finish(self) -> BTreeMap<i64, i64> {
        let places = self.wanted.into_iter();
        places.map(|(offset, place)| (offset, place.unwrap_or(self.next))).collect()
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
    fn committed_offsets_go_to_the_same_records() {
        let wanted = [0, 5, 6, 8, 9, 11, 14, 15, 20];
        let mut offsets = Offsets::new(wanted.into_iter());
        // Compaction removed the offsets before 5, between 7 and 10, and 13.
        for batch in [batch(&[5, 6, 7]), batch(&[10, 11, 12, 14])] {
            offsets.pass(&batch).expect("readable");
        }
        let places: Vec<i64> = offsets.finish().into_values().collect();
        assert_eq!(places, [0, 0, 1, 3, 3, 4, 6, 7, 7]);
    }
}
