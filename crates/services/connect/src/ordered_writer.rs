//! Writes some topics of one source to a sink in commit order. It is dropped after an error.

use std::collections::BTreeMap;
use std::sync::Arc;

use keld_client::{Admin, OffsetAndMetadata, OffsetSpec};
use keld_pipes::change_event::{SnapshotMark, snapshot_end};
use keld_pipes::{Counts, Item, Payload};
use keld_types::{Offset, TopicName, TopicPartition};
use tokio::sync::watch;

use crate::connector_traits::SinkContext;
use crate::input_gaps::GapRecorder;
use crate::lookup_table_loader::Lookups;
use crate::ordered_records::OrderedRecords;
use crate::ordered_sink::{InputTopics, OrderedBatch, OrderedSink, WriteError, rejection};
use crate::pipe_context::{PipeContext, group_id};
use crate::pipe_error::PipeError;
use crate::schema_decoding::RecordDecoder;
use crate::sink_positions::{Offsets, PartitionIdentity, position_note};
use crate::sink_progress::list_offsets;
use crate::sinks::{iceberg, postgres};
use crate::time_slice::TimeSlice;

/// The writer passes its buffered records to the sink when it has this many, or this many bytes.
const BUFFER_RECORDS_MAX: usize = 5000;
const BUFFER_BYTES_MAX: usize = 4 << 20;

/// A sink, with the readers of its partitions.
pub(crate) struct OrderedWriter<'a> {
    /// The pipe with the topics that it had when the writer was created.
    pub(crate) job: PipeContext,
    lookups: &'a Lookups,
    ctx: &'a SinkContext,
    /// The offsets for the consumer group, which show the lag and reveal a restored database.
    pub(crate) commits: Option<&'a watch::Sender<Offsets>>,
    /// For each topic with a rejected record, the ID of the snapshot up to which it is skipped.
    pub(crate) skips_to: BTreeMap<TopicName, i64>,
    pub(crate) sink: Box<dyn OrderedSink>,
    decoder: RecordDecoder,
    topics: InputTopics,
    records: OrderedRecords,
    buffer: OrderedBatch,
    /// The records of the open transaction, by topic.
    counts: BTreeMap<String, Counts>,
}

impl<'a> OrderedWriter<'a> {
    pub(crate) async fn new(
        job: &PipeContext,
        lookups: &'a Lookups,
        ctx: &'a SinkContext,
    ) -> Result<Self, PipeError> {
        let client = &job.worker.client;
        let pipe = job.current_pipe();
        let current = SinkContext { pipe: Arc::clone(&pipe), ..ctx.clone() };
        let mut sink = match pipe.kind().name {
            "table" => iceberg::open_ordered(&current).await?,
            _ => postgres::open_ordered(&current)?,
        };
        let mut decoder = RecordDecoder::new(client, &job.pipe, sink.tables().decoding());
        decoder.types.sources = Arc::clone(&job.tables);
        Ok(Self {
            job: PipeContext { pipe, ..job.clone() },
            lookups,
            ctx,
            commits: None,
            skips_to: BTreeMap::new(),
            sink,
            decoder,
            topics: InputTopics::new(),
            records: OrderedRecords::new(client, Vec::new()),
            buffer: OrderedBatch::default(),
            counts: BTreeMap::new(),
        })
    }

    /// Finds the offset at which the destination needs each of `partitions`.
    pub(crate) async fn begin(
        &mut self,
        topics: InputTopics,
        partitions: Vec<TopicPartition>,
    ) -> Result<(), WriteError> {
        let job = &self.job;
        let client = &job.worker.client;
        let stored = self.sink.begin(topics.clone(), partitions.clone()).await?;
        let group = group_id(&job.pipe);
        let mut committed = Admin::new(client.clone()).list_group_offsets(&group, None).await?;

        let mut gaps = GapRecorder::new(job);
        let mut starts = Vec::new();
        for (partition, start) in list_offsets(client, partitions, OffsetSpec::Earliest).await? {
            let stored = Offset::new(stored.get(&partition).copied().unwrap_or(0));
            let topic_id =
                topics.get(&partition.topic).map(|(id, _)| id.clone()).unwrap_or_default();
            let identity = PartitionIdentity::new(&partition, topic_id, &self.ctx.origins);
            let commit = committed.remove(&partition).and_then(Result::ok);

            // A commit without a note is a user's reset, and a note has what the destination had.
            let noted = commit.as_ref().map_or(0, |it| identity.position(&it.metadata));
            let next = match commit {
                Some(commit) if commit.metadata.is_empty() => commit.offset.max(stored),
                _ if noted > stored.get() => stored,
                // An Iceberg table stores no offset for records that a transform has dropped.
                Some(commit) => stored.max(commit.offset.min(start)),
                None if stored == Offset::ZERO && !job.pipe.writes_copies() => start,
                None => stored,
            };
            if next < start && noted > 0 && !gaps.is_repairable(&partition).await? {
                let topic = &partition.topic;
                let reason = format!(
                    "the destination is at offset {stored} of {partition}, but the topic starts at \
                     offset {start}: restore a later state of the destination, or accept the gap: \
                     pause the pipe and run keld group reset {group} {topic} --to earliest --execute"
                );
                return Err(WriteError::of(topic, PipeError::data(reason)));
            }
            Box::pin(gaps.record(&partition, next..start)).await?;
            starts.push((partition, next.max(start)));
        }

        self.topics = topics;
        self.records = OrderedRecords::new(client, starts);
        Ok(())
    }

    /// Writes all units before `open_unit`.
    pub(crate) async fn apply(&mut self, open_unit: i64) -> Result<(), WriteError> {
        self.records.extend(open_unit).await?;
        let mut buffered = 0;
        let mut bytes = 0;
        let mut slice = TimeSlice::default();
        while let Some((item, ends_unit)) = self.records.next().await? {
            slice.yield_if_over(&*self.job.worker.env.clock).await;

            buffered += 1;
            if let Payload::Bytes(value) = &item.value {
                bytes += value.len();
            }
            self.add(item).await?;

            let is_full = buffered >= BUFFER_RECORDS_MAX || bytes >= BUFFER_BYTES_MAX;
            if is_full || ends_unit && self.sink.has_uncommitted() {
                self.flush(ends_unit).await?;
                buffered = 0;
                bytes = 0;
            }
        }
        self.flush(true).await
    }

    /// Commits the whole units that the sink has buffered, before the writer is replaced.
    pub(crate) async fn finish(&mut self) -> Result<(), WriteError> {
        if !self.sink.has_uncommitted() {
            return Ok(());
        }
        self.sink.commit_buffered().await?;
        self.flush(true).await
    }

    /// Decodes, transforms and buffers a record.
    async fn add(&mut self, mut item: Item) -> Result<(), WriteError> {
        let topic = TopicName::new(item.topic.as_str());
        if let Some(snapshot) = self.skips_to.get(&topic)
            && SnapshotMark::of(&item.headers).is_replaced_by(*snapshot, item.timestamp_ms)
        {
            self.counts.entry(topic.to_string()).or_default().filtered += 1;
            return Ok(());
        }

        let decoded = self.decoder.decode(&mut item).await?;
        let rejected =
            |item: &Item, reason: &str| WriteError::of(&topic, rejection(&topic, item, reason));
        let schema = decoded.map_err(|error| rejected(&item, &error.to_string()))?;
        let carried = self.lookups.carry(&mut item);
        let is_kept = carried.map_err(|(_, reason)| rejected(&item, &reason))?;
        let schema = self.decoder.after_steps(&mut item, schema, &self.job.pipe.steps);

        let counts = self.counts.entry(topic.to_string()).or_default();
        counts.written += u64::from(is_kept && !SnapshotMark::of(&item.headers).is_empty);
        counts.filtered += u64::from(!is_kept);
        if let Some(item) = if is_kept { Some(item) } else { snapshot_end(&item) } {
            self.buffer.records.entry(topic).or_default().push((item, schema));
        }
        Ok(())
    }

    /// Passes the buffered records to the sink, which may commit if they end a unit.
    pub(crate) async fn flush(&mut self, ends_unit: bool) -> Result<(), WriteError> {
        self.job.permissions.check_inputs(&self.job.pipe)?;
        let positions = self.records.positions();
        let records = std::mem::take(&mut self.buffer.records);
        let wait = self.job.report.wait_for_destination();
        self.sink.write(OrderedBatch { records, positions: positions.clone(), ends_unit }).await?;
        drop(wait);
        if !ends_unit || self.sink.has_uncommitted() {
            return Ok(());
        }

        self.job.report.count(std::mem::take(&mut self.counts));
        let commit = |(at, offset): (TopicPartition, Offset)| {
            let topic_id = self.topics.get(&at.topic).map_or("", |(id, _)| id.as_str());
            let metadata = position_note(topic_id, self.sink.stored(&at));
            (at, OffsetAndMetadata { offset, metadata })
        };
        if let Some(commits) = self.commits {
            commits.send_replace(positions.into_iter().map(commit).collect());
        }
        Ok(())
    }
}
