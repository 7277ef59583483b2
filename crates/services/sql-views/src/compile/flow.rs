//! A relation under construction: a stream of the topology, and the stateless operators that are
//! still to be applied to it. They run together, so that rows are decoded and encoded once.

use std::sync::Arc;

use bytes::Bytes;
use datafusion::arrow::datatypes::SchemaRef;
use keld_sql_engine::{ErrorKind, Result, SqlError};
use keld_streams::{BatchError, BatchOutput, Stream};

use super::time_roles::TimeRole;
use crate::changes::{Change, Changes, Origin, RowCodec, net_positions};
use crate::operators::source::{self, TopicSource};
use crate::operators::stateless::{self, Step};

/// The most records that expressions evaluate at a time.
pub(super) const BATCH_RECORDS: usize = 4096;

pub(super) type TopicStream<'t> = Stream<'t, Option<Bytes>, Option<Bytes>>;

#[derive(Clone)]
pub(super) enum Upstream<'t> {
    Topic(TopicStream<'t>, TopicSource),
    /// The records of a stream that corrects its rows, as changes.
    Corrected(Stream<'t, (), Change>, TopicSource),
    Changes(Stream<'t, (), Change>, RowCodec),
}

#[derive(Clone)]
pub(super) struct Flow<'t> {
    pub(super) upstream: Upstream<'t>,
    pub(super) steps: Vec<Arc<Step>>,
    pub(super) schema: SchemaRef,
    /// One entry per column.
    pub(super) roles: Vec<TimeRole>,
    /// How much further than the grace period the times with a role can be behind the watermark,
    /// because earlier operators have waited for it.
    pub(super) delay_ms: i64,
    /// Whether rows can be taken back.
    pub(super) is_updating: bool,
    /// The upstream's row before any input, which an aggregation without `GROUP BY` has.
    pub(super) initial: Option<Change>,
}

pub(super) fn batch_error(error: SqlError) -> BatchError {
    match error.kind {
        ErrorKind::Cluster => BatchError::Transient(error.message),
        _ => BatchError::Record(error.message),
    }
}

fn decode(codec: &RowCodec, changes: &[&Change]) -> Result<Changes> {
    let positions = net_positions(changes);
    let origin = |input: usize| {
        let change = changes[input];
        Origin { input, weight: change.weight, id: change.id.clone(), key: None }
    };
    Ok(Changes {
        rows: codec.decode(positions.iter().map(|it| &changes[*it].row[..]))?,
        origins: positions.into_iter().map(origin).collect(),
    })
}

impl<'t> Flow<'t> {
    pub(super) fn of_changes(
        stream: Stream<'t, (), Change>,
        codec: RowCodec,
        schema: SchemaRef,
        is_updating: bool,
    ) -> Self {
        let roles = vec![TimeRole::None; schema.fields().len()];
        Self {
            upstream: Upstream::Changes(stream, codec),
            steps: Vec::new(),
            schema,
            roles,
            delay_ms: 0,
            is_updating,
            initial: None,
        }
    }

    /// The rows before any input, after the pending operators.
    pub(super) fn initial_rows(&self) -> Result<Option<Changes>> {
        let (Upstream::Changes(_, codec), Some(initial)) = (&self.upstream, &self.initial) else {
            return Ok(None);
        };
        stateless::apply(&self.steps, decode(codec, &[initial])?)
    }

    /// Attaches the pending operators, and `emit` behind them. `emit` also gets the timestamp of
    /// each input record.
    pub(super) fn finish<K: 'static, V: 'static>(
        self,
        needs_ids: bool,
        emit: impl Fn(&Changes, &[i64]) -> Result<Vec<BatchOutput<K, V>>> + Send + Sync + 'static,
    ) -> Stream<'t, K, V> {
        let steps = self.steps;
        let run = move |decoded: Result<Changes>, timestamps: Vec<i64>| {
            let changes = decoded.and_then(|changes| stateless::apply(&steps, changes));
            let outputs = changes
                .and_then(|it| it.map_or_else(|| Ok(Vec::new()), |it| emit(&it, &timestamps)));
            outputs.map_err(batch_error)
        };
        match self.upstream {
            Upstream::Topic(stream, source) => {
                stream.flat_map_batches(BATCH_RECORDS, move |inputs| {
                    let decoded = source.decode(&source::records(inputs), needs_ids);
                    run(
                        decoded.map(|it| it.changes),
                        inputs.iter().map(|it| it.timestamp).collect(),
                    )
                })
            }
            Upstream::Corrected(stream, source) => {
                stream.flat_map_batches(BATCH_RECORDS, move |inputs| {
                    run(
                        source.decode_versions(
                            &inputs.iter().map(|it| &it.value).collect::<Vec<_>>(),
                        ),
                        inputs.iter().map(|it| it.timestamp).collect(),
                    )
                })
            }
            Upstream::Changes(stream, codec) => {
                stream.flat_map_batches(BATCH_RECORDS, move |inputs| {
                    run(
                        decode(&codec, &inputs.iter().map(|it| &it.value).collect::<Vec<_>>()),
                        inputs.iter().map(|it| it.timestamp).collect(),
                    )
                })
            }
        }
    }
}
