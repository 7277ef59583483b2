//! Copies a topic with its replication factor, configs and schemas. A failed copy is deleted.

mod offset_translation;
pub(super) mod schemas;

use std::collections::BTreeMap;
use std::ops::Range;

use keld_client::{
    Admin, ConfigOperation, ConfigResource, ConfigResourceType, GroupOffset, NewTopic, OffsetSpec,
};
use keld_links::Lineage;
use keld_record::{BatchBuilder, Compression, RecordBatch};
use keld_types::{
    ErrorCode, GroupId, IsolationLevel, LeaderEpoch, Offset, TopicId, TopicName, TopicPartition,
};

use self::offset_translation::OffsetTranslator;
use super::topic_id_agreement::agreed_id;
use crate::backup::batch_writer::{BatchWriter, PartitionCursor};
use crate::backup::load_archive::TIMESTAMP_TYPE;
use crate::backup::save;
use crate::command_error::{Failure, Outcome};
use crate::decoded_batches::fetch_retained;
use crate::denials::{self, Denials};
use crate::kafka_error_messages::kafka_message;
use crate::partition_readers::PartitionReaders;
use crate::progress_reporter::{Monitor, PhaseProgress};
use crate::shared_reports::Done;
use crate::start_positions::offsets;
use crate::text_formatting::grouped_plural;

/// The configs that the copy gets after its records, because they would reject or change records
/// that were written earlier.
const DEFERRED_CONFIGS: [&str; 6] = [
    TIMESTAMP_TYPE,
    "message.timestamp.before.max.ms",
    "message.timestamp.after.max.ms",
    "message.timestamp.difference.max.ms",
    schemas::VALIDATION,
    "keld.conditional.append.enable",
];

/// The committed offsets for a topic, by group.
pub(super) type Committed = BTreeMap<GroupId, BTreeMap<TopicPartition, GroupOffset>>;

pub(super) type ConfigChanges = Vec<(String, ConfigOperation)>;

/// A topic to copy, as it was when the copy began.
#[derive(Debug)]
pub(super) struct SourceTopic {
    pub(super) name: TopicName,
    pub(super) id: TopicId,
    /// The topic's config overrides.
    pub(super) configs: BTreeMap<String, String>,
    pub(super) ranges: BTreeMap<TopicPartition, Range<i64>>,
    replication_factor: usize,
    uses_log_append_time: bool,
}

/// The outcome of a copy.
pub(super) struct Copied {
    pub(super) records: u64,
    /// The committed offsets, translated to the copy.
    pub(super) offsets: Committed,
}

/// Copies a topic's records to another topic, up to the end offsets that it has now. With
/// `is_strict`, it fails if the source's denials cannot follow.
pub async fn copy(
    admin: &Admin,
    (from, to): (&TopicName, &TopicName),
    is_strict: bool,
    monitor: &mut dyn Monitor,
) -> Result<Done, Failure> {
    let source = SourceTopic::describe(admin, from).await?;
    let lineage = Lineage::of_copy(source.id);
    let copied =
        source.copy_to(admin, (to, lineage), is_strict, &Committed::new(), monitor).await?;
    let records = grouped_plural(copied.records, "record");
    Ok(Done::new(format!("copied {records} from {from} to {to}")))
}

impl SourceTopic {
    /// Fails if a transaction is open in the topic.
    pub(super) async fn describe(admin: &Admin, name: &TopicName) -> Result<Self, Failure> {
        Self::describe_as(admin, name, false).await
    }

    /// With `is_in_use`, a partition's range ends before its first open transaction.
    pub(super) async fn describe_as(
        admin: &Admin,
        name: &TopicName,
        is_in_use: bool,
    ) -> Result<Self, Failure> {
        let (saved, topic) = save::describe(admin, name).await?;
        let partitions = topic.partitions.iter();
        let partitions: Vec<TopicPartition> =
            partitions.map(|it| TopicPartition::new(name.clone(), it.index)).collect();
        // A partition that is being moved has additional replicas.
        let replication_factor = topic.partitions.iter().map(|it| it.replicas.len()).min();
        let timestamp_type = admin.describe_config(&[resource(name)], TIMESTAMP_TYPE).await?;

        let all = IsolationLevel::ReadUncommitted;
        let starts = offsets(admin, &partitions, OffsetSpec::Earliest, all).await?;
        let ends = offsets(admin, &partitions, OffsetSpec::Latest, all).await?;
        let stable =
            offsets(admin, &partitions, OffsetSpec::Latest, IsolationLevel::ReadCommitted).await?;
        let mut ranges = BTreeMap::new();
        for (partition, end) in ends {
            let stable_end = stable.get(&partition).map_or(0, |stable| end.min(*stable));
            if stable_end < end && !is_in_use {
                return Err(Failure::failed(format!("a transaction is open in {partition}"))
                    .with_hint("`keld transaction list --state Ongoing` shows its producer"));
            }
            let start = starts.get(&partition).copied().unwrap_or(0);
            ranges.insert(partition, start..stable_end.max(start));
        }

        Ok(Self {
            name: name.clone(),
            id: topic.id,
            configs: saved.configs,
            ranges,
            replication_factor: replication_factor.unwrap_or(1),
            uses_log_append_time: timestamp_type
                .values()
                .any(|entry| entry.value.as_deref() == Some("LogAppendTime")),
        })
    }

    pub(super) fn ends(&self) -> BTreeMap<TopicPartition, i64> {
        self.ranges.iter().map(|(partition, range)| (partition.clone(), range.end)).collect()
    }

    /// Creates the topic `to` and fills it. If that fails, the new topic is deleted.
    pub(super) async fn copy_to(
        &self,
        admin: &Admin,
        (to, lineage): (&TopicName, Lineage),
        is_strict: bool,
        committed: &Committed,
        monitor: &mut dyn Monitor,
    ) -> Result<Copied, Failure> {
        let mut stop = monitor.stop_handle()?;
        let (topic, deferred) = self.definition(to);
        create(admin, topic, lineage).await?;

        let fill = async {
            if lineage == Lineage::of_copy(self.id) {
                self.deny_copy(admin, to, Denials::Reading, is_strict, monitor).await?;
            }
            schemas::copy(admin, (&self.name, to), &self.configs, monitor).await?;
            let copied = self.copy_records(admin, to, committed, monitor).await?;
            alter(admin, to, deferred).await?;
            Ok(copied)
        };
        let copied = tokio::select! {
            copied = Box::pin(fill) => copied,
            () = stop.requested() => Err(Failure::failed("interrupted")),
        };
        match copied {
            Ok(copied) => Ok(copied),
            Err(failure) => Err(discard(admin, to, failure).await),
        }
    }

    /// Gives the existing copy `to` the denials of this topic. A user who may not do that relies on
    /// the controller, which has added the denials of reading if the copy has its lineage.
    pub(super) async fn deny_copy(
        &self,
        admin: &Admin,
        to: &TopicName,
        kind: Denials,
        is_strict: bool,
        monitor: &mut dyn Monitor,
    ) -> Outcome {
        let followed = Box::pin(denials::follow(admin, &self.name, to, kind)).await;
        let Err(failure) = followed else { return Ok(()) };

        let id = agreed_id(admin, to, true).await?;
        let has_lineage = id.is_some_and(|id| Lineage::of(id) == Lineage::of_copy(self.id));
        match kind {
            Denials::Reading if has_lineage => {}
            Denials::All if has_lineage => monitor.note(&format!(
                "note: {to} has the denials of reading {}; other denials follow only if the user may \
                 change ACLs",
                self.name
            )),
            _ if is_strict => {
                return Err(failure.with_hint(
                    "have a user with ALTER on the cluster run the command, or use --no-strict",
                ));
            }
            _ => monitor.note(&format!("warning: {}", failure.message())),
        }
        Ok(())
    }

    /// Returns the empty copy to create, and the config changes that are due after its records.
    pub(super) fn definition(&self, name: &TopicName) -> (NewTopic, ConfigChanges) {
        let mut topic = NewTopic::new(name.clone());
        topic.partitions = i32::try_from(self.ranges.len()).ok();
        topic.replication_factor = i16::try_from(self.replication_factor).ok();
        topic.configs.clone_from(&self.configs);

        let mut deferred = Vec::new();
        for config in DEFERRED_CONFIGS {
            let is_overridden = config == TIMESTAMP_TYPE && self.uses_log_append_time;
            match topic.configs.remove(config) {
                Some(value) => deferred.push((config.to_owned(), ConfigOperation::Set(value))),
                None if is_overridden => {
                    deferred.push((config.to_owned(), ConfigOperation::Delete))
                }
                None => {}
            }
        }
        if self.uses_log_append_time || self.configs.contains_key(TIMESTAMP_TYPE) {
            // The brokers' default may be `LogAppendTime`.
            topic.configs.insert(TIMESTAMP_TYPE.to_owned(), "CreateTime".to_owned());
        }
        (topic, deferred)
    }

    async fn copy_records(
        &self,
        admin: &Admin,
        to: &TopicName,
        committed: &Committed,
        monitor: &mut dyn Monitor,
    ) -> Result<Copied, Failure> {
        let cursors = self.ranges.keys().map(|it| (it.partition.get(), PartitionCursor::default()));
        let mut writer = BatchWriter::new(admin, to.clone(), cursors.collect()).await?;
        monitor.start_phase();
        let total: u64 = self.ranges.values().map(|range| range.end.abs_diff(range.start)).sum();

        let readers = PartitionReaders::new(admin.client());
        let mut moved = BTreeMap::new();
        let mut done = 0;
        for (partition, range) in &self.ranges {
            let reader = readers.open(partition);
            let offsets = committed.values().filter_map(|offsets| offsets.get(partition));
            let mut offsets = OffsetTranslator::new(offsets.map(|offset| offset.offset.get()));
            let mut at = range.start;
            while at < range.end {
                let read = fetch_retained(admin, &reader.log, partition, Offset::new(at)).await?;
                if read.next.get() <= at {
                    return Err(Failure::failed(format!(
                        "{partition} returned no records at offset {at}"
                    )));
                }
                let mut batches = Vec::new();
                for batch in read.batches {
                    batches.extend(records_from(batch, at)?);
                }
                batches.iter().try_for_each(|batch| offsets.pass(batch))?;
                writer.take(partition.partition.get(), &batches).await?;

                done += read.next.get().abs_diff(at);
                at = read.next.get();
                monitor.progress(PhaseProgress { label: "copying", done, total, bytes: None });
            }
            moved.insert(partition.clone(), offsets.finish());
        }
        writer.finish().await?;

        let in_copy = |partition: &TopicPartition, offset: &GroupOffset| {
            let translated = GroupOffset {
                offset: Offset::new(*moved.get(partition)?.get(&offset.offset.get())?),
                // The copy has its own leader epochs.
                leader_epoch: LeaderEpoch::NONE,
                metadata: offset.metadata.clone(),
            };
            Some((TopicPartition::new(to.clone(), partition.partition), translated))
        };
        let offsets = committed.iter().map(|(group, offsets)| {
            let offsets = offsets.iter().filter_map(|(partition, it)| in_copy(partition, it));
            (group.clone(), offsets.collect())
        });
        Ok(Copied { records: writer.records, offsets: offsets.collect() })
    }
}

/// The records of `batch` from the offset `start` on, if it has any. The log start offset can be in
/// the middle of a batch, and the records before it are deleted.
fn records_from(batch: RecordBatch, start: i64) -> Result<Option<RecordBatch>, Failure> {
    if batch.header().base_offset.get() >= start {
        return Ok((batch.header().record_count > 0).then_some(batch));
    }

    let unreadable = |error: &dyn std::fmt::Display| Failure::failed(error.to_string());
    let compression = batch.header().compression().unwrap_or(Compression::None);
    let mut builder = None;
    for record in batch.records().map_err(|error| unreadable(&error))? {
        let record = record.map_err(|error| unreadable(&error))?;
        if record.offset.get() >= start {
            let new = || BatchBuilder::new(compression).base_offset(record.offset);
            let appended = builder.get_or_insert_with(new).append_at(&record);
            appended.map_err(|error| unreadable(&error))?;
        }
    }
    builder.map(BatchBuilder::finish_batch).transpose().map_err(|error| unreadable(&error))
}

pub(super) fn resource(topic: &TopicName) -> ConfigResource {
    ConfigResource::new(ConfigResourceType::Topic, topic.as_str())
}

/// Creates an empty copy, whose ID has `lineage` if the controller supports that.
pub(super) async fn create(admin: &Admin, mut topic: NewTopic, lineage: Lineage) -> Outcome {
    topic.configs.insert(Lineage::OPTION.to_owned(), lineage.to_string());
    let probed = admin.create_topics(std::slice::from_ref(&topic), true).await?;
    let refusals =
        [ErrorCode::INVALID_CONFIG, ErrorCode::INVALID_REQUEST, ErrorCode::POLICY_VIOLATION];
    if probed.values().any(|it| matches!(it, Err(error) if refusals.contains(&error.code))) {
        topic.configs.remove(Lineage::OPTION);
    }

    for (name, result) in admin.create_topics(&[topic], false).await? {
        result.map_err(|error| {
            let why = kafka_message(&error);
            let failure = Failure::failed(format!("cannot create topic {name}: {why}"));
            match error.code {
                ErrorCode::TOPIC_ALREADY_EXISTS => failure.with_hint(
                    "choose another name, or delete that topic if an interrupted copy left it",
                ),
                _ => failure,
            }
        })?;
    }
    Ok(())
}

pub(super) async fn alter(admin: &Admin, topic: &TopicName, changes: ConfigChanges) -> Outcome {
    if changes.is_empty() {
        return Ok(());
    }
    let changes = BTreeMap::from([(resource(topic), changes)]);
    for result in admin.alter_configs(&changes, false).await?.into_values() {
        result.map_err(|error| Failure::of_topic(topic, &error))?;
    }
    Ok(())
}

pub(super) async fn delete(admin: &Admin, name: &TopicName) -> Outcome {
    for result in admin.delete_topics(std::slice::from_ref(name)).await?.into_values() {
        result.map_err(|error| Failure::of_topic(name, &error))?;
    }
    Ok(())
}

/// Deletes the unfinished `copy` after `failure`, and returns the error to report.
pub(super) async fn discard(admin: &Admin, copy: &TopicName, failure: Failure) -> Failure {
    match delete(admin, copy).await {
        Ok(()) => failure,
        Err(_) => {
            Failure::failed(format!("{}; the incomplete topic {copy} is left", failure.message()))
                .with_hint(format!("run `keld topic delete {copy}` before you try again"))
        }
    }
}
