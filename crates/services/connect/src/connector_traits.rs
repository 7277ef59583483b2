//! The interfaces that sources and sinks implement.
//!
//! To add one, create a file in `sources` or `sinks` that defines its settings and behaviour, and
//! register it in `connector_types`.

use std::convert::Infallible;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use keld_config::{Encoding, parse_encoding};
use keld_pipes::replay::RowIdentity;
use keld_pipes::{Item, Kind, LevelScale, Options, Pipe, Setting, SettingType, TableStatuses};
use keld_tables::RecordPositions;
use keld_types::{Offset, TopicName, TopicPartition};

use crate::input_tables::InputTables;
use crate::pipe_error::PipeError;
use crate::postgres::captured_tables::CapturedTable;
use crate::schema_decoding::Decoding;
use crate::sink_positions::TopicOrigins;
use crate::source_writer::SourceWriter;
use crate::status::StatusReporter;
use crate::term_fence::TermFence;
use crate::worker_context::WorkerContext;

/// The implementation of one type of pipe source, such as `http` or `file`.
#[derive(Clone, Copy)]
pub(crate) struct Source {
    pub(crate) kind: &'static Kind,
    /// Whether only one node may run the source at a time.
    pub(crate) is_single_node: bool,
    /// The function that converts sample input to pipe records for `keld pipe test`, given the
    /// current time in nanoseconds. It does no I/O.
    pub(crate) sample: Sample,
    /// Runs the source until it fails, and reports when it has opened. Dropping the future stops it.
    pub(crate) run: fn(SourceContext) -> SourceFuture,
}

/// The setting `source.level.scale`, which tells sources that read JSON how to interpret numeric
/// log levels.
pub(crate) const LEVEL_SCALE: Setting = Setting {
    name: "level.scale",
    default: Some("auto"),
    form: SettingType::Word(&LevelScale::NAMES),
    about: "the meaning of numeric log levels; auto tells them apart by their range and the event's other fields",
};

/// The encoding that the setting `source.encoding` names, if it is set.
pub(crate) fn named_encoding(options: &Options) -> Result<Option<&'static Encoding>, PipeError> {
    let name = Some(options.text("encoding")).filter(|name| !name.is_empty());
    let parsed = name.map(parse_encoding).transpose();
    parsed.map_err(|error| PipeError::config(format!("source.encoding {error}")))
}

type Sample = fn(&Options, &[u8], i64) -> Result<Vec<Item>, PipeError>;

/// The future that runs a pipe's source. It completes only if the source fails.
pub(crate) type SourceFuture = BoxFuture<'static, Result<Infallible, PipeError>>;

/// The configuration and services of a running source.
#[derive(Clone, Debug)]
pub(crate) struct SourceContext {
    /// The worker's environment, client and name. Tasks spawned through its environment are
    /// cancelled when the source stops.
    pub(crate) worker: WorkerContext,
    pub(crate) pipe: Arc<Pipe>,
    pub(crate) options: Options,
    /// Writes the source's events to topics, each with the delivery guarantees of its event class.
    pub(crate) writer: Arc<SourceWriter>,
    pub(crate) report: Arc<StatusReporter>,
    pub(crate) fence: TermFence,
}

impl SourceContext {
    /// The current time in nanoseconds since the epoch.
    pub(crate) fn now_ns(&self) -> i64 {
        self.worker.env.clock.wall_ms().saturating_mul(1_000_000)
    }
}

/// The implementation of one type of pipe sink, such as `http` or `postgres`.
#[derive(Clone, Copy)]
pub(crate) struct SinkKind {
    pub(crate) kind: &'static Kind,
    /// Opens the sink. The error is shown to the user.
    pub(crate) open: fn(SinkContext) -> SinkFuture,
}

/// The future that opens a sink.
pub(crate) type SinkFuture = BoxFuture<'static, Result<Box<dyn Sink>, PipeError>>;

/// The configuration and services of a sink.
#[derive(Clone, Debug)]
pub(crate) struct SinkContext {
    pub(crate) worker: WorkerContext,
    pub(crate) pipe: Arc<Pipe>,
    pub(crate) options: Options,
    pub(crate) origins: Arc<TopicOrigins>,
    pub(crate) tables: Arc<InputTables>,
}

/// Writes records to an external system, in order within each partition.
pub(crate) trait Sink: Send {
    /// Called when a partition is assigned to the sink. `note` is the metadata that
    /// [`write`](Self::write) returned for the partition's last committed offset, possibly on
    /// another node. Records after that offset will be redelivered.
    fn begin<'a>(
        &'a mut self,
        _partition: &'a TopicPartition,
        _note: &'a str,
    ) -> BoxFuture<'a, Result<(), PipeError>> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// Called when partitions are revoked or lost. The sink discards their buffered records.
    fn leave(&mut self, _partitions: &[TopicPartition]) {}

    /// Writes a batch of records to the sink's destination. On success every record is durable,
    /// unless the result reports it as refused, deferred or buffered. After an error the same batch
    /// is retried.
    fn write<'a>(&'a mut self, batch: &'a Batch) -> BoxFuture<'a, Result<WriteOutcome, PipeError>>;

    /// The number of partitions that [`Self::write_concurrently`] now writes at the same time. A
    /// sink with more than one cannot have an [undo note](Self::undo_note) or isolate tables.
    fn concurrency(&self) -> usize {
        1
    }

    /// Like [`Self::write`], for batches of different partitions, and with a result for each. The
    /// next call gets the failed and the unfinished batches again.
    fn write_concurrently<'a>(
        &'a mut self,
        batches: &'a [&'a Batch],
    ) -> BoxFuture<'a, Vec<ConcurrentWrite>> {
        Box::pin(async move {
            let mut results = Vec::with_capacity(batches.len());
            for batch in batches {
                results.push(self.write(batch).await.map(Some));
            }
            results
        })
    }

    /// How the sink needs values that have a registered schema.
    fn decoding(&self) -> Decoding {
        Decoding::default()
    }

    /// Whether the sink replaces its rows with a repeated snapshot, and so must see its end.
    fn follows_snapshots(&self) -> bool {
        false
    }

    /// Whether a repeated snapshot of `topic` makes up for all earlier records, even deletes.
    fn replaces_rows(&self, _topic: &TopicName) -> bool {
        false
    }

    /// Whether the destination may keep every change of `topic`, so that no snapshot makes up for one.
    fn may_be_change_log<'a>(&'a mut self, _topic: &'a TopicName) -> BoxFuture<'a, bool> {
        Box::pin(std::future::ready(false))
    }

    /// Gives the copy of `topic` the columns of `table`, and creates it if `table` has had no rows.
    /// Returns false if the first rows have yet to create it.
    fn follow_schema<'a>(
        &'a mut self,
        _topic: &'a TopicName,
        _table: &'a CapturedTable,
    ) -> BoxFuture<'a, Result<bool, PipeError>> {
        Box::pin(std::future::ready(Ok(true)))
    }

    /// Gives the copy of `topic` the new name of its source table. Returns false if a copy stays under
    /// the old name.
    fn follow_rename<'a>(
        &'a mut self,
        _topic: &'a TopicName,
    ) -> BoxFuture<'a, Result<bool, PipeError>> {
        Box::pin(std::future::ready(Ok(false)))
    }

    /// The columns by which the table of `topic` identifies its rows, if those are not the record's
    /// key. They are none if it only appends.
    fn key_columns<'a>(
        &'a mut self,
        _topic: &'a TopicName,
    ) -> BoxFuture<'a, Result<Option<Vec<String>>, PipeError>> {
        Box::pin(std::future::ready(Ok(None)))
    }

    /// How a replay finds what the sink has written for a record of `topic`.
    fn row_identity<'a>(
        &'a mut self,
        _topic: &'a TopicName,
    ) -> BoxFuture<'a, Result<RowIdentity, PipeError>> {
        Box::pin(std::future::ready(Ok(RowIdentity::Unremovable)))
    }

    /// Deletes the rows that the sink has written for `records` of `topic`, if it knows rows by their
    /// position. A tombstone deletes the others.
    fn remove_records<'a>(
        &'a mut self,
        _topic: &'a TopicName,
        _records: RecordPositions,
    ) -> BoxFuture<'a, Result<(), PipeError>> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// Compares the destination with what the sink has written. Called about once per second.
    fn review(&mut self) -> BoxFuture<'_, Result<Review, PipeError>> {
        Box::pin(std::future::ready(Ok(Review::default())))
    }

    /// The metadata that must be committed before the next write to `partition`, if
    /// [`Self::begin`] needs it to undo that write after a crash.
    fn undo_note<'a>(
        &'a mut self,
        _partition: &'a TopicPartition,
    ) -> BoxFuture<'a, Result<Option<String>, PipeError>> {
        Box::pin(std::future::ready(Ok(None)))
    }

    /// The metadata to commit with the offset that [`Self::settle`] returned for `partition`.
    fn settled_note(&self, _partition: &TopicPartition) -> String {
        String::new()
    }

    /// Whether the sink enforces a user-configured timeout on its own requests. If it does not, the
    /// pipe's status reports a stall when a call to the sink takes over a minute.
    fn has_configured_timeout(&self) -> bool {
        false
    }

    /// Flushes the sink's buffered records that are due, or all of them if `is_last`, and returns
    /// the offsets to commit. Called at least once per second.
    fn settle(
        &mut self,
        _is_last: bool,
    ) -> BoxFuture<'_, Result<Vec<(TopicPartition, Offset)>, PipeError>> {
        Box::pin(std::future::ready(Ok(Vec::new())))
    }
}

/// Consecutive records of one partition that are passed to a sink together.
#[derive(Debug)]
pub(crate) struct Batch {
    pub(crate) partition: TopicPartition,
    pub(crate) items: Vec<Item>,
    /// The offset that follows the last record of the batch.
    pub(crate) next: Offset,
}

/// The result of writing a batch to a sink.
#[derive(Debug, Default)]
pub(crate) struct WriteOutcome {
    /// Sink-specific metadata that is committed to the consumer group together with the batch's
    /// offset.
    pub(crate) note: String,
    /// The records that the sink's destination rejected permanently, each as its index in the batch
    /// and the reason.
    pub(crate) refused: Vec<(usize, String)>,
    /// The index in the batch of the first record that the sink postponed, and the reason. That
    /// record must wait for records of other partitions. It and all later records are not written,
    /// and are redelivered.
    pub(crate) deferred: Option<(usize, String)>,
    /// Whether the batch was only buffered. [`Sink::settle`] then reports when it is durable.
    pub(crate) is_buffered: bool,
    /// If the destination has lost earlier records, the offset from which they must be delivered
    /// again. The batch was then not written.
    pub(crate) rewind: Option<Offset>,
}

/// The result of [`Sink::write_concurrently`] for one batch. It is `None` if that is unfinished.
pub(crate) type ConcurrentWrite = Result<Option<WriteOutcome>, PipeError>;

/// The result of [`Sink::review`].
#[derive(Debug, Default)]
pub(crate) struct Review {
    /// The partitions whose records the destination has lost, each with the first lost offset.
    pub(crate) rewinds: Vec<(TopicPartition, Offset)>,
    /// Why a copy differs from its source. The pipe's status is then `failed`.
    pub(crate) difference: Option<String>,
    /// A warning for the pipe's status.
    pub(crate) warning: Option<String>,
    /// The tables that differ from their source, or may.
    pub(crate) tables: TableStatuses,
}
