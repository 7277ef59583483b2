//! Runs a topic-to-topic pipe exactly once.
//!
//! Each poll's output records, dead-letter records and consumed offsets are committed in one
//! transaction. The group coordinator refuses the offsets of a member that has lost its partitions
//! (KIP-447), and a restarted worker fences its earlier producer. After any error the pipe restarts
//! from the committed offsets.

mod former_keys;
mod other_writers;
mod source_order;

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use keld_client::{
    Assignor, Consumer, ConsumerRecord, ProducerRecord, RebalanceEvent, RewindCause, Schemas,
};
use keld_pipes::change_event::SNAPSHOT;
use keld_pipes::{Counts, Item, Options, Payload, RecordKind, StageError, Transform, TypeHeaders};
use keld_record::Header;
use keld_schemas::{Leaf, Readable, TypeTree};
use keld_security::acl::AclOperation;
use keld_types::{PartitionIndex, TopicName, TopicPartition};

use self::former_keys::FormerKeys;
use self::other_writers::OtherWriters;
use self::source_order::SourceOrder;
use crate::dead_letters::{DeadLetter, DeadLetters};
use crate::input_guard::InputGuard;
use crate::lookup_table_loader::Lookups;
use crate::output_topics::Topics;
use crate::pipe_context::{
    GroupWait, LEAVE_TIMEOUT, PipeContext, consume, consumed_item, consumed_record,
};
use crate::pipe_error::PipeError;
use crate::pipe_progress::{committed_offsets, tagged};
use crate::pipe_transactions::{Consumed, PipeTransactions};
use crate::schema_decoding::{
    Decoding, RecordDecoder, UNTYPED_DECIMALS, has_wrapper, is_untyped_json,
};
use crate::step_runner::ConsumedSteps;
use crate::time_slice::TimeSlice;

const POLL_TIMEOUT: Duration = Duration::from_secs(1);

/// The poll timeout while records wait for another partition, whose transaction markers end no poll.
const MERGE_POLL_TIMEOUT: Duration = Duration::from_millis(10);

/// The timeout of the pipe's Kafka transactions. It bounds how long a failed node's open
/// transaction can block the node that takes over.
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(30);

struct TopicCopier<'a> {
    job: &'a PipeContext,
    lookups: &'a Lookups,
    steps: ConsumedSteps<'a>,
    to: TopicName,
    merges_tables: bool,
    other_writers: OtherWriters<'a>,
    topics: Topics,
    decoder: RecordDecoder,
    type_headers: TypeHeaders,
    letters: DeadLetters,
}

/// The input has change events, whose order only a member with all its partitions can keep.
struct NeedsAllPartitions;

/// The partition and typing of a consumed record, which all its outputs share.
struct Input<'a> {
    source: &'a TopicPartition,
    /// Whether its value has a header with its types.
    is_typed: bool,
    writes_types: bool,
}

/// The error for a removal that its topic rejects. As a dead letter, it would leave rows behind.
fn rejected_removal(letter: &DeadLetter) -> PipeError {
    PipeError::config(format!(
        "topic {} rejects a delete or a truncation: {}; change the topic's configs, or make \
         `filter .op != t` the first step to keep the rows of truncated tables",
        letter.item.topic, letter.reason
    ))
}

/// Runs the pipe. Returns the error if it failed, or `None` if it was cancelled.
pub(crate) async fn run(
    job: &PipeContext,
    lookups: &Lookups,
    (from, to): (&[String], &str),
    options: &Options,
) -> Option<PipeError> {
    let records_max = usize::try_from(options.number("batch")).unwrap_or(1);
    // The group uses `failover` as soon as one member offers nothing else.
    let mut assignors = vec![Assignor::Range, Assignor::Failover];
    loop {
        let mut consumer = match consume(job, from, records_max, assignors) {
            Ok(consumer) => consumer,
            Err(error) => return Some(error.into()),
        };
        let mut copier = TopicCopier::new(job, lookups, to);
        let ended = job.end.run_until_cancelled(copier.copy(&mut consumer, records_max)).await;
        // Leave the group, so that failover need not wait for the session timeout.
        consumer.close(LEAVE_TIMEOUT).await.ok();
        match ended? {
            Ok(NeedsAllPartitions) => assignors = vec![Assignor::Failover],
            Err(reason) => return Some(reason),
        }
    }
}

/// Writes the records of a redrive in a transaction that also commits `consumed`.
pub(crate) async fn write_again(
    job: &PipeContext,
    lookups: &Lookups,
    transactions: &mut PipeTransactions,
    items: Vec<Item>,
    consumed: &Consumed,
) -> Result<(), PipeError> {
    let mut copier = TopicCopier::new(job, lookups, job.pipe.target_topic().unwrap_or_default());
    copier.steps.skips_records = true;
    copier.letters.expect(&items).await;
    copier.write(transactions, items.into_iter().map(consumed_record).collect(), consumed).await
}

impl<'a> TopicCopier<'a> {
    fn new(job: &'a PipeContext, lookups: &'a Lookups, to: &str) -> Self {
        let client = &job.worker.client;
        Self {
            job,
            lookups,
            steps: ConsumedSteps::new(job, lookups),
            to: TopicName::new(to),
            merges_tables: job.pipe.consumed_topics().count() > 1 && !job.pipe.separates_tables(),
            other_writers: OtherWriters::new(job),
            topics: Topics::new(client, &job.permissions),
            decoder: RecordDecoder::new(client, &job.pipe, Decoding::Topic),
            type_headers: TypeHeaders::default(),
            letters: DeadLetters::new(job),
        }
    }

    async fn copy(
        &mut self,
        consumer: &mut Consumer,
        records_max: usize,
    ) -> Result<NeedsAllPartitions, PipeError> {
        let PipeContext { worker, pipe, report, permissions, .. } = self.job;
        let id = (&*pipe.name, &*worker.name);
        let mut transactions =
            PipeTransactions::init(&worker.client, report, id, TRANSACTION_TIMEOUT).await?;
        report.opened();
        self.lookups.ready().await;
        let mut inputs = InputGuard::new(self.job);
        let mut group_wait = GroupWait::new(report);
        let mut committed = BTreeMap::new();
        let mut former_keys = FormerKeys::new(self.job);
        let mut order = SourceOrder::new(records_max);
        loop {
            let timeout = if order.is_waiting() { MERGE_POLL_TIMEOUT } else { POLL_TIMEOUT };
            let mut records = consumer.poll(timeout).await?;
            group_wait.update(consumer);
            for event in consumer.take_events() {
                match event {
                    RebalanceEvent::Assigned(partitions) => {
                        let known = committed_offsets(consumer, &partitions).await?;
                        former_keys.resume(&known);
                        Box::pin(inputs.assign(&partitions, &known)).await?;
                    }
                    RebalanceEvent::Revoked(partitions) | RebalanceEvent::Lost(partitions) => {
                        inputs.revoke(&partitions);
                        order.forget();
                        self.steps.forget();
                    }
                }
            }
            let rewinds = consumer.take_rewinds();
            if !rewinds.is_empty() && order.is_waiting() {
                return Err(PipeError::unavailable("an input was truncated or recreated"));
            }
            let recreated = rewinds.into_iter().filter(|it| it.cause == RewindCause::Recreated);
            let recreated: Vec<TopicPartition> = recreated.map(|it| it.partition).collect();
            if !recreated.is_empty() {
                self.steps.forget();
                order.forget();
                Box::pin(inputs.start_over(&recreated)).await?;
            }
            inputs.screen(consumer, &mut records).await?;
            if !order.take(&worker.client, consumer, &mut records) {
                return Ok(NeedsAllPartitions);
            }
            Box::pin(order.release(&worker.client, consumer, &mut records)).await?;
            if records.is_empty() {
                inputs.note_progress(consumer, &committed);
            }

            // Offsets also advance without records, past transaction markers and aborted records.
            let mut offsets = order.offsets(consumer);
            offsets.retain(|partition, _| inputs.may_commit(partition));
            former_keys.note(&records, &mut offsets);
            if records.is_empty() && (offsets.is_empty() || offsets == committed) {
                continue;
            }
            let group = match consumer.group_metadata() {
                Err(_) if records.is_empty() => continue,
                group => group?,
            };
            permissions.check_inputs(pipe)?;
            self.write(&mut transactions, records, &(tagged(self.job, &offsets), group)).await?;
            committed = offsets;
            Box::pin(former_keys.delete(&mut transactions)).await?;
        }
    }

    async fn write(
        &mut self,
        transactions: &mut PipeTransactions,
        records: Vec<ConsumerRecord>,
        consumed: &Consumed,
    ) -> Result<(), PipeError> {
        let mut counts: BTreeMap<TopicName, Counts> = BTreeMap::new();
        // The input partition of each run of records, and each sent record's run and offset.
        let mut sources: Vec<TopicPartition> = Vec::new();
        let mut origins: Vec<(usize, i64)> = Vec::with_capacity(records.len());
        let mut outputs = Vec::with_capacity(records.len());
        let mut removals = Vec::new();
        let mut slice = TimeSlice::default();
        let clock = &*self.job.worker.env.clock;
        self.steps.begin_batch(self.job);

        let mut records = records.into_iter().peekable();
        while let Some(source) = records.peek().map(|it| it.partition.clone()) {
            let counts = counts.entry(source.topic.clone()).or_default();
            while let Some(record) = records.next_if(|it| it.partition == source) {
                if slice.is_due(record.value.as_ref().map_or(0, Bytes::len)) {
                    slice.yield_if_over(clock).await;
                }

                let offset = record.offset.get();
                let transformed = self.transform(record, &source, &mut removals).await?;
                outputs.append(&mut removals);
                match transformed {
                    Ok(Some(output)) => {
                        counts.written += 1;
                        outputs.push(output);
                    }
                    Ok(None) => counts.filtered += 1,
                    Err(letter) => {
                        counts.errors += 1;
                        outputs.push(Box::pin(self.dead_letter(*letter, &source, offset)).await?);
                    }
                }
                origins.resize(outputs.len(), (sources.len(), offset));
            }
            sources.push(source);
        }

        // The transaction begins only now, so that slow transforms do not use up its timeout.
        transactions.begin()?;
        for output in outputs {
            if slice.is_due(output.value.as_ref().map_or(0, Bytes::len)) {
                slice.yield_if_over(clock).await;
            }
            transactions.send(output).await?;
        }
        if let Some(aborted) = transactions.commit(Some(consumed)).await? {
            self.topics.forget();
            let mut corrected = Vec::with_capacity(aborted.len());
            for ((record, reason), (run, offset)) in aborted.into_iter().zip(origins) {
                corrected.push(match reason {
                    Some(reason) if record.topic.as_str() != self.job.pipe.errors => {
                        let source = &sources[run];
                        let counts = counts.entry(source.topic.clone()).or_default();
                        counts.written = counts.written.saturating_sub(1);
                        counts.errors += 1;
                        self.dead_letter(DeadLetter::rejected(record, reason), source, offset)
                            .await?
                    }
                    _ => record,
                });
            }
            transactions.retry(corrected, Some(consumed)).await?;
        }
        self.job
            .report
            .count(counts.into_iter().map(|(topic, it)| (topic.to_string(), it)).collect());
        Ok(())
    }

    /// Applies the pipe's transforms to a consumed record, and returns the record to produce, or
    /// `None` if a filter drops it. The inner error is a record for the dead-letter topic. The
    /// outer error stops the pipe. The record may add `removals`, which must be written first.
    async fn transform(
        &mut self,
        record: ConsumerRecord,
        source: &TopicPartition,
        removals: &mut Vec<ProducerRecord>,
    ) -> Result<Result<Option<ProducerRecord>, Box<DeadLetter>>, PipeError> {
        let steps = &self.job.pipe.steps;
        let changes_key = steps.iter().any(Transform::changes_key);
        let changes_value = steps.iter().any(Transform::changes_value);
        let key = record.key.clone();
        let value = if changes_value { None } else { record.value.clone() };
        let mut item = consumed_item(record);
        let is_untyped = !steps.is_empty() && is_untyped_json(&item);
        item.is_inspected = is_untyped;
        let has_header = |name: &str| !is_untyped && item.header(name.as_bytes()).is_some();
        let [key_header, value_header] = TypeHeaders::NAMES;
        let is_typed = has_header(value_header);
        let writes_types = self.job.pipe.uses_logical_types || has_header(key_header) || is_typed;
        let input = Input { source, is_typed, writes_types };
        if steps.is_empty() {
            self.decoder.types.apply(&mut item, writes_types).await?;
            return self.place(&mut item, &input).await;
        }

        // Binary data may only look as if it had a schema. A step that needs JSON reports it.
        let headers = item.headers.clone();
        let schema = match is_untyped {
            true => None,
            false => self.decoder.decode(&mut item).await?.ok().flatten(),
        };
        let has_schema = schema.is_some();
        item.headers = headers;
        let key_types = if item.key == key { item.key_types.clone() } else { TypeTree::Unknown };
        let types = if has_schema { TypeTree::Unknown } else { item.types.clone() };

        // A key or value that no transform changes keeps its bytes, and so its schema.
        let restore = |item: &mut Item| {
            let is_key_hidden = item.hidden_key.is_some() || item.key.is_none();
            if !is_key_hidden && !changes_key {
                if item.key != key {
                    item.key.clone_from(&key);
                }
                item.key_types.clone_from(&key_types);
            } else {
                item.headers.retain(|(name, _)| name != Schemas::KEY_HEADER);
            }
            let is_built = item.is_derived && item.kind != RecordKind::Truncation;
            if is_built || changes_value {
                item.headers.retain(|(name, _)| name != Schemas::VALUE_HEADER);
            } else {
                item.value = value.clone().map_or(Payload::Nothing, Payload::Bytes);
                item.types.clone_from(&types);
            }
        };

        let carried = self.steps.carry(self.job, &mut item, schema.as_deref()).await?;
        for mut removal in carried.removals {
            // The readers of this topic expect the input's schema, and not JSON.
            let needs_schema = has_schema && !changes_value;
            if needs_schema && removal.kind == RecordKind::Delete && removal.key.is_some() {
                removal.value = Payload::Nothing;
            }
            if removal.kind != RecordKind::SnapshotEnd {
                restore(&mut removal);
            }
            let placed = Box::pin(self.place(&mut removal, &input)).await?;
            let Some(removal) = placed.map_err(|letter| rejected_removal(&letter))? else {
                continue;
            };
            let is_same =
                |it: &ProducerRecord| it.topic == removal.topic && it.value == removal.value;
            if !removals.iter().any(is_same) {
                removals.push(removal);
            }
        }

        if carried.outcome == Ok(false) {
            return Ok(Ok(None));
        }
        restore(&mut item);
        if let Err(StageError { stage, error }) = carried.outcome {
            return Ok(Err(DeadLetter { item, stage, reason: error.to_string() }.into()));
        }
        self.place(&mut item, &input).await
    }

    /// Builds the record for a transformed `item`, and creates its topic if that is missing. The
    /// inner error is for a record that the topic would reject.
    async fn place(
        &mut self,
        item: &mut Item,
        &Input { source, is_typed, writes_types }: &Input<'_>,
    ) -> Result<Result<Option<ProducerRecord>, Box<DeadLetter>>, PipeError> {
        let steps = &self.job.pipe.steps;
        // A route to an input topic is refused as a loop, so only a route changes this.
        let topic = match item.topic == source.topic.as_str() {
            true => self.to.clone(),
            false => TopicName::new(item.topic.as_str()),
        };
        let is_truncation =
            item.key.is_none() && RecordKind::of(item, false) == RecordKind::Truncation;
        let is_shared = self.merges_tables
            || (is_truncation || item.header(SNAPSHOT.as_bytes()).is_some())
                && Box::pin(self.other_writers.share(topic.as_str(), is_truncation)).await?;
        if is_shared && !item.share_topic() {
            return Ok(Ok(None));
        }

        // JSON without a schema gets no header just because `compute` has copied its timestamp.
        if !is_typed
            && item.types.ordinary() == TypeTree::Unknown
            && !item.types.has(|it| matches!(it, keld_schemas::Leaf::Count(_)))
            && self.job.pipe.lookup_topics().next().is_none()
        {
            item.types = TypeTree::Unknown;
        }
        // Applications do not read the header, and would take the bytes of 125.94 for "12".
        if self.job.pipe.uses_logical_types
            && item.types.has(Leaf::is_binary_decimal)
            && steps.iter().any(Transform::changes_value)
            && !has_wrapper(item)
            && let Ok(mut root) = item.node_mut()
        {
            root.make_readable(Readable::Decimals);
        }
        if writes_types {
            self.type_headers.write(item);
        } else if item.types.has(Leaf::is_binary_decimal) && !has_wrapper(item) {
            self.job.report.matches.warn(0, UNTYPED_DECIMALS);
        }

        self.job.permissions.check(AclOperation::Write, topic.as_str())?;
        let limits = match self.topics.limits(topic.as_str()) {
            Some(limits) => limits,
            None => Box::pin(self.topics.ensure_like(topic.as_str(), &source.topic)).await?,
        };
        self.job.pipe.check_key(item, limits.is_compacted).map_err(PipeError::config)?;
        let output = self.output(topic, item, source.partition);
        Ok(match self.topics.violation(limits, &output).await {
            None => Ok(Some(output)),
            Some(reason) => Err(DeadLetter::rejected(output, reason).into()),
        })
    }

    /// Builds the output record for `item`, which was consumed from the partition `input`. A keyed
    /// record is partitioned by its key. A record without a key goes to `input` modulo the
    /// partition count, which preserves the order of such records.
    fn output(&self, topic: TopicName, item: &mut Item, input: PartitionIndex) -> ProducerRecord {
        let partition = item.key.is_none().then(|| {
            let count = self.job.worker.client.metadata().topics.get(&topic)?.partitions.len();
            input.get().checked_rem(i32::try_from(count).ok()?).map(PartitionIndex::new)
        });
        ProducerRecord {
            partition: partition.flatten(),
            topic,
            timestamp: Some(item.timestamp_ms).filter(|timestamp| *timestamp >= 0),
            value: item.bytes(),
            key: item.key.take(),
            headers: item.headers.drain(..).map(|(key, value)| Header { key, value }).collect(),
        }
    }

    async fn dead_letter(
        &mut self,
        mut letter: DeadLetter,
        input: &TopicPartition,
        offset: i64,
    ) -> Result<ProducerRecord, PipeError> {
        if letter.stage == "produce"
            && RecordKind::of(&letter.item, false) == RecordKind::Truncation
        {
            return Err(rejected_removal(&letter));
        }
        letter.item.topic = input.topic.to_string();
        (letter.item.partition, letter.item.offset) = (input.partition.get(), offset);
        let (pipe, class) = (&self.job.pipe, self.job.classes.borrow().strictest());
        let limits = self.topics.dead_letter_limits(&pipe.errors, &class).await?;
        Box::pin(self.letters.of_consumed(letter, limits.record_bytes_max)).await
    }
}
