//! Copies a topic to one with another partition count, keeping each key's order and translating the
//! groups' offsets (`docs/design/cli.md`).
//!
//! The copy is a function of the source: its partitions are read one after the other, and each
//! record goes to the partition of its key. A second run therefore needs no stored progress. It
//! compares the records that the copy already has, and appends the rest.

mod key_placement;
mod positions;
mod target_partition;

use std::collections::BTreeMap;

use keld_client::Admin;
use keld_record::{BatchBuilder, BuildError, RecordBatch};
use keld_types::{ErrorCode, IsolationLevel, Offset, PartitionIndex, TopicName, TopicPartition};

use self::key_placement::KeyPlacement;
use self::positions::Positions;
use self::target_partition::{TargetPartition, not_a_copy};
use super::copy::{self, Committed, SourceTopic};
use super::rename;
use crate::backup::batch_writer::{BatchWriter, PartitionCursor};
use crate::command_error::{Failure, Outcome};
use crate::decoded_batches::{self, DecodedBatch};
use crate::partitioners::Partitioner;
use crate::progress_reporter::{Monitor, PhaseProgress};
use crate::shared_reports::Done;
use crate::start_positions::bounds;
use crate::text_formatting::{grouped_plural, plural};

/// A request to copy a topic to one with another partition count.
#[derive(Clone, Debug)]
pub struct RepartitionRequest {
    /// The topic to copy.
    pub from: TopicName,
    /// The new topic, or the one that an interrupted run left.
    pub to: TopicName,
    /// The partition count of the new topic.
    pub partitions: i32,
    /// The producers' partitioner. `None` detects it from the stored keys.
    pub partitioner: Option<Partitioner>,
    /// Whether groups may consume records again if their offsets cannot be translated exactly.
    pub allow_repeats: bool,
}

/// Copies a topic that has no active producers or consumers. All checks come before the first
/// change, and the source is never changed.
pub async fn repartition(
    admin: &Admin,
    request: &RepartitionRequest,
    monitor: &mut dyn Monitor,
) -> Result<Done, Failure> {
    let RepartitionRequest { from, to, partitions, .. } = request;
    if from == to {
        return Err(Failure::usage("the copy needs another name than its source"));
    }
    let source = SourceTopic::describe(admin, from).await?;
    let committed = rename::committed(admin, from).await?;
    refuse_streams_applications(admin, &committed).await?;
    let existing = existing_ends(admin, request).await?;

    let mut placement = KeyPlacement::new(&source, request.partitioner);
    let mut scan = SourceScan::new(admin, &source, "checking keys", monitor);
    while let Some((partition, batches)) = scan.next(monitor).await? {
        for record in batches.iter().flat_map(|batch| &batch.records) {
            placement.check(partition, record)?;
        }
    }
    let partitioner = placement.partitioner(*partitions)?;

    let ends = existing.clone().unwrap_or_else(|| (0..*partitions).map(|it| (it, 0)).collect());
    let plan = Plan { admin, request, source: &source, committed: &committed, partitioner, ends };
    let has_merges = !positions::is_split(source.ranges.len(), *partitions);
    if existing.is_some() || (has_merges && !committed.is_empty()) {
        plan.place_records(None, monitor).await?;
    }

    let (mut topic, deferred) = source.definition(to);
    topic.partitions = Some(*partitions);
    match existing {
        Some(_) => monitor.note(&format!("note: topic {to} exists, so the copy continues in it")),
        None => copy::create(admin, topic).await?,
    }
    let filled = async {
        copy::schemas::copy(admin, (from, to), &source.configs, monitor).await?;
        let cursors = plan.ends.iter().map(|(index, end)| (*index, PartitionCursor::at(*end)));
        let mut writer = BatchWriter::new(admin, to.clone(), cursors.collect()).await?;
        let positions = plan.place_records(Some(&mut writer), monitor).await?;
        writer.finish().await?;

        plan.check_unchanged().await?;
        copy::alter(admin, to, deferred).await?;
        plan.commit(&positions).await?;
        Ok::<_, Failure>(positions)
    };
    let positions = Box::pin(filled).await.map_err(|failure| match failure {
        Failure::Failed { message, hint } => Failure::Failed {
            message: format!("the copy {to} is incomplete: {message}"),
            hint: hint.or_else(|| Some("run the same command again to continue".to_owned())),
        },
        other => other,
    })?;

    for repeats in positions.repeats() {
        monitor.note(&format!("warning: {repeats}"));
    }
    Ok(Done::new(format!(
        "copied {} from {from} to {to}, with {} and the offsets of {}",
        grouped_plural(positions.records(), "record"),
        plural(partitions, "partition"),
        plural(committed.len(), "group")
    )))
}

/// Stream processors keep their state by partition number.
async fn refuse_streams_applications(admin: &Admin, committed: &Committed) -> Outcome {
    let topics = admin.list_topics(false).await?;
    let changelogs = topics.iter().map(|it| it.name.as_str());
    for changelog in changelogs.filter(|name| name.ends_with("-changelog")) {
        let mut groups = committed.keys();
        if let Some(group) = groups.find(|group| changelog.starts_with(&format!("{group}-"))) {
            return Err(Failure::failed(format!(
                "group {group} is a stream processor whose state in {changelog} depends on the \
                 partition count"
            ))
            .with_hint("reset that application and delete its group, then try again"));
        }
    }
    Ok(())
}

/// The end offsets of the new topic, if it exists.
async fn existing_ends(
    admin: &Admin,
    request: &RepartitionRequest,
) -> Result<Option<BTreeMap<i32, i64>>, Failure> {
    let to = &request.to;
    let count = match admin.describe_topics(std::slice::from_ref(to)).await?.remove(to) {
        Some(Ok(topic)) => topic.partitions.len(),
        Some(Err(error)) if error.code != ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {
            return Err(Failure::of_topic(to, &error));
        }
        _ => return Ok(None),
    };
    if i32::try_from(count) != Ok(request.partitions) {
        return Err(not_a_copy(to, &format!("it has {}", plural(count, "partition"))));
    }

    let bounds = bounds(admin, to).await?;
    if bounds.len() < count {
        return Err(Failure::failed(format!("a partition of {to} is unavailable"))
            .with_hint("`keld cluster health` shows the cause"));
    }
    if bounds.values().any(|(start, _)| *start > 0) {
        return Err(not_a_copy(to, "its oldest records are deleted"));
    }
    Ok(Some(bounds.into_iter().map(|(index, (_, end))| (index, end)).collect()))
}

/// A copy whose source has passed the checks.
struct Plan<'a> {
    admin: &'a Admin,
    request: &'a RepartitionRequest,
    source: &'a SourceTopic,
    committed: &'a Committed,
    partitioner: Partitioner,
    /// The end offset of each partition of the copy before this run.
    ends: BTreeMap<i32, i64>,
}

impl Plan<'_> {
    /// Assigns each record its partition and offset in the copy. Records that the copy already has
    /// are compared, and the others go to `writer`. Without one, this is a dry run.
    async fn place_records(
        &self,
        mut writer: Option<&mut BatchWriter>,
        monitor: &mut dyn Monitor,
    ) -> Result<Positions, Failure> {
        let RepartitionRequest { to, partitions, allow_repeats, .. } = self.request;
        let mut positions = Positions::new(self.committed, self.source.ranges.len(), *partitions);
        let mut targets = BTreeMap::new();
        for (index, end) in &self.ends {
            let partition = TopicPartition::new(to.clone(), PartitionIndex::new(*index));
            targets.insert(*index, TargetPartition::new(partition, *end));
        }

        let unbuildable = |error: BuildError| Failure::failed(error.to_string());
        let label = if writer.is_some() { "copying" } else { "checking offsets" };
        let mut scan = SourceScan::new(self.admin, self.source, label, monitor);
        while let Some((partition, batches)) = scan.next(monitor).await? {
            let mut split: BTreeMap<i32, Vec<RecordBatch>> = BTreeMap::new();
            for DecodedBatch { compression, records } in batches {
                let mut builders: BTreeMap<i32, BatchBuilder> = BTreeMap::new();
                for record in records {
                    let by_key = self.partitioner.partition(record.key.as_deref(), *partitions);
                    let index =
                        by_key.map_or(partition.partition.get() % partitions, |it| it.get());
                    let offset = positions.place(partition, record.offset, index);

                    let is_there = match targets.get_mut(&index) {
                        Some(target) => target.has(self.admin, offset, &record).await?,
                        None => false,
                    };
                    if !is_there && writer.is_some() {
                        let new = || BatchBuilder::new(compression).base_offset(offset);
                        let builder = builders.entry(index).or_insert_with(new);
                        builder.append_record(&record).map_err(unbuildable)?;
                    }
                }
                for (index, builder) in builders {
                    let batch = builder.finish_batch().map_err(unbuildable)?;
                    split.entry(index).or_default().push(batch);
                }
            }
            if let Some(writer) = writer.as_mut() {
                for (index, batches) in split {
                    writer.take(index, &batches).await?;
                }
            }
        }

        if self.ends.iter().any(|(index, end)| *end > positions.end(*index)) {
            return Err(not_a_copy(to, "it has additional records"));
        }
        let repeats = positions.repeats();
        if !repeats.is_empty() && !*allow_repeats {
            return Err(Failure::failed(format!(
                "the new partitions would mix read and unread records: {}",
                repeats.join(", and ")
            ))
            .with_hint(format!(
                "let the groups catch up, choose a multiple of {}, or add --allow-repeats",
                plural(self.source.ranges.len(), "partition")
            )));
        }
        Ok(positions)
    }

    /// Fails if a client has used the source since the copy began.
    async fn check_unchanged(&self) -> Outcome {
        let from = &self.source.name;
        let now = SourceTopic::describe(self.admin, from).await?;
        let ends = |topic: &SourceTopic| topic.ranges.values().map(|it| it.end).collect::<Vec<_>>();
        let client = if ends(&now) != ends(self.source) {
            "a producer is writing to"
        } else if rename::committed(self.admin, from).await? != *self.committed {
            "a group is consuming"
        } else {
            return Ok(());
        };
        Err(Failure::failed(format!("{client} {from}"))
            .with_hint("stop its clients, then run the same command again"))
    }

    /// Commits the translated offsets, except where a group has already consumed further.
    async fn commit(&self, positions: &Positions) -> Outcome {
        let mut translated = positions.translated(&self.request.to);
        for (group, offsets) in &mut translated {
            let current = self.admin.list_group_offsets(group, None).await?;
            offsets.retain(|partition, new| {
                !matches!(current.get(partition), Some(Ok(old)) if old.offset >= new.offset)
            });
        }
        translated.retain(|_, offsets| !offsets.is_empty());
        rename::commit(self.admin, &translated).await
    }
}

/// Reads the committed records of a topic, partition by partition, and reports the progress.
struct SourceScan<'a> {
    admin: &'a Admin,
    label: &'static str,
    /// The partitions that are left with their next and end offsets, the current one last.
    remaining: Vec<(&'a TopicPartition, i64, i64)>,
    done: u64,
    total: u64,
}

impl<'a> SourceScan<'a> {
    fn new(
        admin: &'a Admin,
        source: &'a SourceTopic,
        label: &'static str,
        monitor: &mut dyn Monitor,
    ) -> Self {
        monitor.start_phase();
        let ranges = source.ranges.iter().rev().filter(|(_, range)| !range.is_empty());
        let remaining = ranges.map(|(name, range)| (name, range.start, range.end)).collect();
        let total = source.ranges.values().map(|range| range.end.abs_diff(range.start)).sum();
        Self { admin, label, remaining, done: 0, total }
    }

    async fn next(
        &mut self,
        monitor: &mut dyn Monitor,
    ) -> Result<Option<(&'a TopicPartition, Vec<DecodedBatch>)>, Failure> {
        let Some((partition, at, end)) = self.remaining.pop() else { return Ok(None) };
        let isolation = IsolationLevel::ReadCommitted;
        let (mut batches, next) =
            decoded_batches::read(self.admin, partition, Offset::new(at), isolation).await?;
        let next = next.get().min(end);
        if next <= at {
            return Err(Failure::failed(format!("{partition} returned no records at offset {at}")));
        }
        if next < end {
            self.remaining.push((partition, next, end));
        }
        for batch in &mut batches {
            batch.records.retain(|record| record.offset.get() < end);
        }

        self.done += next.abs_diff(at);
        let (done, total) = (self.done, self.total);
        monitor.progress(PhaseProgress { label: self.label, done, total, bytes: None });
        Ok(Some((partition, batches)))
    }
}
