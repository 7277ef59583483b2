//! Passes consumed records through a pipe's [`StepRunner`], and reads what that needs beyond the
//! record: whether its topic is compacted, and earlier records of its partition.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use keld_client::{Admin, Client, ClientError, ConfigResource, ConfigResourceType, SharedLog};
use keld_env::Monotonic;
use keld_pipes::change_event::snapshot_end;
use keld_pipes::{Carried, Item, Payload, RecordKind, StepRunner, Transform, UnknownKey};
use keld_types::{Offset, PartitionIndex, TopicName, TopicPartition};

use crate::dead_letters::DeadLetter;
use crate::lookup_table_loader::Lookups;
use crate::partition_scan::stored_item;
use crate::pipe_context::PipeContext;
use crate::pipe_error::PipeError;
use crate::schema_decoding::{Decoding, RecordDecoder};
use crate::time_slice::TimeSlice;

/// How long a topic's `cleanup.policy` is cached.
const POLICY_AGE_MAX: Duration = Duration::from_secs(10);

/// The fetch size for earlier records.
const READ_BYTES_MAX: i32 = 1 << 20;

/// A delete event is at most this far before its tombstone, because of a transaction marker.
const DELETE_DISTANCE_MAX: i64 = 2;

const UNKNOWN_POLICY: &str = "cannot find out whether the input is compacted, so a row that no \
    longer matches the steps stays in the target: grant DESCRIBE_CONFIGS on the input topics";

/// The steps of a pipe that reads topics.
pub(crate) struct ConsumedSteps<'a> {
    lookups: &'a Lookups,
    runner: StepRunner,
    /// Whether the pipe has a `filter`, `route` or `key` step.
    places_rows: bool,
    /// Whether each topic is compacted, and when that was read.
    policies: BTreeMap<String, (bool, Monotonic)>,
    /// The partitions in which the runner has seen the record before each tombstone.
    followed: BTreeSet<(String, i32)>,
    /// Whether the steps get only some records of a partition, as in a redrive.
    pub(crate) skips_records: bool,
}

/// The records before an input record that the runner must see.
#[derive(Clone, Copy)]
enum Earlier {
    /// The delete event that a tombstone may follow.
    Delete,
    /// The whole partition, for its new keys.
    All,
    /// Those from this offset, up to which it has the new keys.
    Since(i64),
}

/// The result of the steps for a sink's input record.
pub(crate) enum Outcome {
    Kept,
    Filtered,
    Failed(Box<DeadLetter>),
}

/// Whether the `cleanup.policy` of `topic` has `compact`.
pub(crate) async fn is_compacted(client: &Client, topic: &str) -> Result<bool, PipeError> {
    let resource = ConfigResource::new(ConfigResourceType::Topic, topic);
    let described = Admin::new(client.clone()).describe_configs(&[resource], false, false).await?;

    let mut is_compacted = false;
    for entries in described.into_values() {
        let what = format!("describing the configs of topic {topic}");
        let entries = entries.map_err(|error| ClientError::Api { what, error })?;
        let policy = entries.into_iter().find(|entry| entry.name == "cleanup.policy");
        is_compacted = policy.and_then(|it| it.value).is_some_and(|it| it.contains("compact"));
    }
    Ok(is_compacted)
}

impl<'a> ConsumedSteps<'a> {
    pub(crate) fn new(job: &PipeContext, lookups: &'a Lookups) -> Self {
        Self {
            lookups,
            runner: StepRunner::default(),
            places_rows: job.pipe.steps.iter().any(Transform::places_rows),
            policies: BTreeMap::new(),
            followed: BTreeSet::new(),
            skips_records: false,
        }
    }

    /// Discards what earlier records have shown, because another node may read the next ones.
    pub(crate) fn forget(&mut self) {
        self.runner = StepRunner::default();
        self.followed.clear();
    }

    /// Applies the steps to a decoded record. An error stops the pipe before it.
    pub(crate) async fn carry(
        &mut self,
        job: &PipeContext,
        item: &mut Item,
    ) -> Result<Carried, PipeError> {
        let mut is_compacted = false;
        if self.places_rows && item.key.is_some() {
            let now = job.worker.env.clock.monotonic();
            is_compacted = match self.policies.get(&item.topic) {
                Some((is_compacted, read_at)) if now < *read_at + POLICY_AGE_MAX => *is_compacted,
                _ => Box::pin(self.read_policy(job, &item.topic)).await?,
            };
        }
        if self.skips_records {
            self.followed.clear();
            if let Some(offset) = self.runner.remembered_offset(item).filter(|it| *it < item.offset)
            {
                Box::pin(self.read_earlier(job, item, is_compacted, Earlier::Since(offset)))
                    .await?;
            }
        }
        if self.places_rows
            && item.value == Payload::Nothing
            && self.followed.insert((item.topic.clone(), item.partition))
            && !self.runner.knows_delete(item)
        {
            Box::pin(self.read_earlier(job, item, is_compacted, Earlier::Delete)).await?;
        }

        let mut carried = self.lookups.carry(&mut self.runner, item, is_compacted);
        if matches!(carried, Err(UnknownKey::NoOldRow { .. })) {
            Box::pin(self.read_earlier(job, item, is_compacted, Earlier::All)).await?;
            carried = self.lookups.carry(&mut self.runner, item, is_compacted);
        }
        carried.map_err(PipeError::config)
    }

    /// Decodes and transforms `item`, and appends what the sink must get for it to `outputs`.
    pub(crate) async fn for_sink(
        &mut self,
        job: &PipeContext,
        decoder: &mut RecordDecoder,
        mut item: Item,
        follows_snapshots: bool,
        outputs: &mut Vec<Item>,
    ) -> Result<Outcome, PipeError> {
        let end = |item: &Item| snapshot_end(item).filter(|_| follows_snapshots);
        let pipe = &job.pipe;
        if pipe.steps.is_empty()
            && item.value == Payload::Nothing
            && RecordKind::of(&item, false) == RecordKind::SnapshotEnd
        {
            outputs.extend(end(&item));
            return Ok(Outcome::Filtered);
        }

        let schema = match decoder.decode(&mut item).await? {
            Ok(schema) => schema,
            Err(error) => {
                outputs.extend(end(&item));
                pipe.withhold(&mut item);
                let (stage, reason) = ("schema".to_owned(), error.to_string());
                return Ok(Outcome::Failed(DeadLetter { item, stage, reason }.into()));
            }
        };
        let Carried { outcome, removals } = self.carry(job, &mut item).await?;

        for mut removal in removals {
            if removal.kind == RecordKind::SnapshotEnd {
                outputs.extend(end(&removal));
                continue;
            }
            pipe.check_key(&removal, false).map_err(PipeError::config)?;
            decoder.after_steps(&mut removal, schema.as_deref(), &pipe.steps);
            outputs.push(removal);
        }
        match outcome {
            Ok(true) => {
                pipe.check_key(&item, false).map_err(PipeError::config)?;
                decoder.after_steps(&mut item, schema.as_deref(), &pipe.steps);
                job.report.matches.take_warning(&mut item);
                outputs.push(item);
                Ok(Outcome::Kept)
            }
            Ok(false) => Ok(Outcome::Filtered),
            Err(failure) => {
                let (stage, reason) = (failure.stage, failure.error.to_string());
                Ok(Outcome::Failed(DeadLetter { item, stage, reason }.into()))
            }
        }
    }

    async fn read_policy(&mut self, job: &PipeContext, topic: &str) -> Result<bool, PipeError> {
        let is_compacted = match is_compacted(&job.worker.client, topic).await {
            Err(PipeError::Denied(_)) => {
                job.report.matches.warn(0, UNKNOWN_POLICY);
                false
            }
            read => read?,
        };
        self.policies.insert(topic.to_owned(), (is_compacted, job.worker.env.clock.monotonic()));
        Ok(is_compacted)
    }

    /// Shows the runner the `wanted` records before `item`, without writing anything.
    async fn read_earlier(
        &mut self,
        job: &PipeContext,
        item: &Item,
        is_compacted: bool,
        wanted: Earlier,
    ) -> Result<(), PipeError> {
        let client = &job.worker.client;
        let topic = TopicName::new(item.topic.as_str());
        let partition = TopicPartition::new(topic, PartitionIndex::new(item.partition));
        let log = SharedLog::sharing(client, partition.clone(), READ_BYTES_MAX);
        let damaged = |error| PipeError::data(format!("{partition}: {error}"));

        let mut runner = StepRunner::default();
        let mut next = log.start().await?;
        match wanted {
            Earlier::Delete => {
                next = next.max(Offset::new((item.offset - DELETE_DISTANCE_MAX).max(0)));
            }
            Earlier::All => {
                let is_complete = is_compacted || next == Offset::ZERO;
                runner.remember_keys(&item.topic, item.partition, is_complete);
            }
            Earlier::Since(offset) => {
                runner = std::mem::take(&mut self.runner);
                next = next.max(Offset::new(offset));
            }
        }

        let mut decoder = RecordDecoder::new(client, &job.pipe, Decoding::Topic);
        let mut slice = TimeSlice::default();
        while next.get() < item.offset {
            let read = log.stored_batches(next).await?;
            for batch in &read.batches {
                for record in batch.records().map_err(damaged)? {
                    let record = record.map_err(damaged)?;
                    if !(next.get()..item.offset).contains(&record.offset.get()) {
                        continue;
                    }
                    slice.yield_if_over(&*job.worker.env.clock).await;

                    let mut earlier = stored_item(&partition, record);
                    if decoder.decode(&mut earlier).await?.is_ok()
                        && let Err(full @ UnknownKey::Full(_)) =
                            self.lookups.rehearse(&mut runner, &mut earlier, is_compacted)
                    {
                        return Err(PipeError::config(full));
                    }
                }
            }
            if read.next == next {
                return Err(PipeError::unavailable(format!("cannot read {partition} at {next}")));
            }
            next = read.next;
        }
        self.runner.adopt(runner);
        Ok(())
    }
}
