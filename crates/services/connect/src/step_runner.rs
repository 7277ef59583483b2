//! Passes consumed records through a pipe's [`StepRunner`], and reads what that needs beyond the
//! record: whether its topic is compacted, and earlier records of its partition.

mod rehearsal;
mod written_records;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use keld_client::{Admin, Client, ClientError, ConfigResource, ConfigResourceType};
use keld_env::Monotonic;
use keld_pipes::change_event::{SNAPSHOT_MISSING, SnapshotMark, snapshot_end};
use keld_pipes::hidden_columns::{EventColumns, HiddenColumns};
use keld_pipes::{Carried, Item, Payload, RecordKind, StepRunner, Transform, UnknownKey};
use keld_schemas::Schema;
use keld_schemas::snapshot_mark::SHARED;
use keld_types::Offset;

use self::rehearsal::Rehearsal;
use crate::dead_letters::DeadLetter;
use crate::lookup_table_loader::Lookups;
use crate::pipe_context::PipeContext;
use crate::pipe_error::PipeError;
use crate::schema_decoding::RecordDecoder;
use crate::stored_units::JsonUnits;

/// How long a topic's `cleanup.policy` is cached.
const POLICY_AGE_MAX: Duration = Duration::from_secs(10);

/// A delete event is at most this far before its tombstone, because of a transaction marker.
const DELETE_DISTANCE_MAX: i64 = 2;

/// The steps of a pipe that reads topics.
pub(crate) struct ConsumedSteps<'a> {
    lookups: &'a Lookups,
    runner: StepRunner,
    units: JsonUnits,
    /// Whether the pipe has a `filter`, `route` or `key` step.
    places_rows: bool,
    changes_key: bool,
    hides_fields: bool,
    keeps_rows: bool,
    /// Whether each topic is compacted, and when that was read.
    policies: BTreeMap<String, (bool, Monotonic)>,
    /// The partitions in which the runner has seen the record before each tombstone.
    followed: BTreeSet<(String, i32)>,
    /// The topics whose values have shown the steps whether their keys have a hidden field.
    sampled: BTreeSet<String>,
    /// A topic, its newest snapshot, and the keys that the `key` step gives that snapshot's rows.
    snapshot_keys: Option<(String, i64, BTreeSet<Bytes>)>,
    /// For each topic, the time from which the runner knows the rows that have taken a key, and the
    /// partitions that have shown the time from which it must.
    owners_known: BTreeMap<String, (i64, BTreeSet<i32>)>,
    columns: HiddenColumns,
    /// The topics whose written records `columns` has seen.
    columns_known: BTreeSet<String>,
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
            units: JsonUnits::default(),
            places_rows: job.pipe.steps.iter().any(Transform::places_rows),
            changes_key: job.pipe.steps.iter().any(Transform::changes_key),
            hides_fields: job.pipe.hides_fields(),
            keeps_rows: job.pipe.keeps_rows(),
            policies: BTreeMap::new(),
            followed: BTreeSet::new(),
            sampled: BTreeSet::new(),
            snapshot_keys: None,
            owners_known: BTreeMap::new(),
            columns: HiddenColumns::default(),
            columns_known: BTreeSet::new(),
            skips_records: false,
        }
    }

    /// Call it before each batch of records, so that they see a recent `cleanup.policy`.
    pub(crate) fn begin_batch(&mut self, job: &PipeContext) {
        let now = job.worker.env.clock.monotonic();
        self.policies.retain(|_, (_, read_at)| now < *read_at + POLICY_AGE_MAX);
    }

    /// Discards what earlier records have shown, because another node may read the next ones.
    pub(crate) fn forget(&mut self) {
        self.runner = StepRunner::default();
        self.followed.clear();
        self.owners_known.clear();
        self.columns_known.clear();
    }

    /// Applies the steps to a record that was decoded with `schema`. An error stops the pipe before it.
    pub(crate) async fn carry(
        &mut self,
        job: &PipeContext,
        item: &mut Item,
        schema: Option<&Schema>,
    ) -> Result<Carried, PipeError> {
        // Protobuf leaves out a null column.
        if self.hides_fields
            && !matches!(schema, Some(Schema::Protobuf(_)))
            && let Some(columns) = EventColumns::of(item)
        {
            if !self.columns_known.contains(&item.topic) {
                Box::pin(self.read_columns(job, item)).await?;
            }
            self.columns.check(&job.pipe.steps, columns).map_err(PipeError::config)?;
        }

        let mut is_compacted = false;
        if self.places_rows && self.keeps_rows && item.key.is_some() {
            is_compacted = match self.policies.get(&item.topic) {
                Some((is_compacted, _)) => *is_compacted,
                None => Box::pin(self.read_policy(job, item)).await?,
            };
        }
        if self.changes_key && self.needs_owners(item, is_compacted) {
            Box::pin(self.read_owners(job, item, is_compacted)).await?;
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

        if item.value == Payload::Nothing
            && self.hides_fields
            && self.sampled.insert(item.topic.clone())
        {
            Box::pin(Rehearsal::new(job, self.lookups, is_compacted).sample(&item.topic)).await?;
        }

        let is_missing = self.changes_key && item.header(SNAPSHOT_MISSING.as_bytes()).is_some();
        if is_missing {
            Box::pin(self.read_snapshot_keys(job, item, is_compacted)).await?;
        }

        let mut carried = self.lookups.carry(&mut self.runner, item, is_compacted);
        if matches!(carried, Err(UnknownKey::NoOldRow { .. })) {
            Box::pin(self.read_earlier(job, item, is_compacted, Earlier::All)).await?;
            carried = self.lookups.carry(&mut self.runner, item, is_compacted);
        }
        let mut carried = carried.map_err(PipeError::config)?;

        // The delete follows the snapshot's rows, of which one may have taken over its new key.
        if let Some((.., keys)) = self.snapshot_keys.as_ref().filter(|_| is_missing) {
            let is_taken = |it: &Item| it.key.as_ref().is_some_and(|key| keys.contains(key));
            carried.removals.retain(|removal| !is_taken(removal));
            carried.outcome = carried.outcome.map(|is_kept| is_kept && !is_taken(item));
        }
        Ok(carried)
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
        if follows_snapshots && item.header(SNAPSHOT_MISSING.as_bytes()).is_some() {
            return Ok(Outcome::Filtered);
        }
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
        let Carried { outcome, removals } = self.carry(job, &mut item, schema.as_deref()).await?;
        if follows_snapshots && outcome == Ok(true) && item.header(SHARED.as_bytes()).is_some() {
            return Err(PipeError::config(format!(
                "offset {} of partition {} empties or replaces one of several tables in its topic, and \
                 the sink cannot tell their rows apart: give each table its own topic, or delete \
                 those rows yourself and make `filter .op != t` the first step",
                item.offset, item.partition
            )));
        }

        for mut removal in removals {
            if removal.kind == RecordKind::SnapshotEnd {
                outputs.extend(end(&removal));
                continue;
            }
            pipe.check_key(&removal, false).map_err(PipeError::config)?;
            decoder.after_steps(&mut removal, schema.as_deref(), &pipe.steps);
            self.units.keep(job, decoder, &mut removal).await?;
            outputs.push(removal);
        }
        match outcome {
            Ok(true) => {
                pipe.check_key(&item, false).map_err(PipeError::config)?;
                decoder.after_steps(&mut item, schema.as_deref(), &pipe.steps);
                self.units.keep(job, decoder, &mut item).await?;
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

    async fn read_policy(&mut self, job: &PipeContext, item: &Item) -> Result<bool, PipeError> {
        let topic = &item.topic;
        let is_compacted = match is_compacted(&job.worker.client, topic).await {
            // A change event says itself whether it replaces a row.
            Err(PipeError::Denied(_)) if RecordKind::of(item, false) != RecordKind::Event => false,
            Err(error @ PipeError::Denied(_)) => {
                return Err(error.context(format!(
                    "the steps must know whether {topic} is compacted, to delete the rows that no \
                     longer match: grant DESCRIBE_CONFIGS on it"
                )));
            }
            read => read?,
        };
        self.policies.insert(topic.clone(), (is_compacted, job.worker.env.clock.monotonic()));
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
        let mut rehearsal = Rehearsal::new(job, self.lookups, is_compacted);
        let first = match wanted {
            Earlier::Delete => item.offset - DELETE_DISTANCE_MAX,
            Earlier::All => 0,
            Earlier::Since(offset) => {
                rehearsal.runner = std::mem::take(&mut self.runner);
                offset
            }
        };

        let mut scan = rehearsal.open(&item.topic, item.partition, first..item.offset).await?;
        if let Earlier::All = wanted {
            let is_complete = is_compacted || scan.log_start == Offset::ZERO;
            rehearsal.runner.remember_keys(&item.topic, item.partition, is_complete);
        }
        while let Some(items) = scan.items().await? {
            rehearsal.pass(items).await?;
        }
        self.runner.adopt(rehearsal.runner);
        Ok(())
    }

    /// Reads the new keys of the snapshot that `item` belongs to, unless they are known.
    async fn read_snapshot_keys(
        &mut self,
        job: &PipeContext,
        item: &Item,
        is_compacted: bool,
    ) -> Result<(), PipeError> {
        let (topic, id) = (&item.topic, SnapshotMark::of(&item.headers).id);
        if !self.snapshot_keys.as_ref().is_some_and(|it| (&it.0, it.1) == (topic, id)) {
            let keys = Rehearsal::new(job, self.lookups, is_compacted).keys_of(topic, id).await?;
            self.snapshot_keys = Some((topic.clone(), id, keys));
        }
        Ok(())
    }
}
