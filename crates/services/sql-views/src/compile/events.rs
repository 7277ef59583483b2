//! Prepares the input of the operators that process rows in event time order.

use std::sync::Arc;

use bytes::Bytes;
use datafusion::arrow::array::{AsArray as _, RecordBatch};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::TimestampMicrosecondType;
use keld_client::Offset;
use keld_record::{Header, Record};
use keld_sql_engine::table::Metadata;
use keld_sql_engine::types::ColumnType;
use keld_sql_engine::{ErrorKind, Result};
use keld_streams::{BatchOutput, Stream};

use super::Compiler;
use super::flow::Flow;
use crate::changes::RowCodec;
use crate::operators::accumulator::Value;
use crate::operators::aggregate::{CallInput, STATE_KEY_BYTES_MAX};
use crate::operators::join::NULL_KEY;
use crate::operators::lookup::JoinKey;
use crate::operators::sort_key::SortKey;
use crate::operators::source::TopicSource;
use crate::operators::time_order::{Event, checked_time};

/// Leaves room in a state key for the time and the separators.
const EVENT_KEY_BYTES_MAX: usize = STATE_KEY_BYTES_MAX - 100;

/// The group of each row, or `None` to leave the row out.
type Groups = dyn Fn(&RecordBatch) -> Result<Vec<Option<Bytes>>> + Send + Sync;

/// Turns the rows of a flow into events.
pub(super) struct EventEncoder {
    pub(super) groups: Box<Groups>,
    /// The column of the event time.
    pub(super) time: usize,
    pub(super) order: EventOrder,
    /// `None` for a function without an argument.
    pub(super) arguments: Vec<Option<CallInput>>,
    pub(super) codec: RowCodec,
}

/// The order of rows that have the same time.
pub(super) enum EventOrder {
    Key(SortKey),
    Side(&'static str),
}

/// The values of a timestamp column in Unix microseconds.
pub(super) fn micros(rows: &RecordBatch, column: usize) -> Result<Vec<Option<i64>>> {
    let times = cast(rows.column(column), &ColumnType::Timestamp.arrow())?;
    Ok(times.as_primitive::<TimestampMicrosecondType>().iter().collect())
}

fn text(json: &[u8]) -> String {
    String::from_utf8_lossy(json).into_owned()
}

/// Rejects a row that would fail in a window store, where it could no longer become a dead letter.
fn check_size(event: &Event) -> Result<()> {
    let texts = event.arguments.iter().map(|argument| match argument {
        Some(Value::Text(text)) => text.len(),
        _ => 0,
    });
    check_key_size(event.group.len() + event.order.len() + event.id.len() + texts.sum::<usize>())
}

pub(super) fn check_key_size(bytes: usize) -> Result<()> {
    if bytes > EVENT_KEY_BYTES_MAX {
        return Err(ErrorKind::Limit.error(format!(
            "the keys and the arguments of a join or a window function can have at most \
             {EVENT_KEY_BYTES_MAX} bytes"
        )));
    }
    Ok(())
}

impl EventEncoder {
    /// The encoder for one side of a join. Only the outer side keeps rows with a null key.
    pub(super) fn of_side(
        side: &'static str,
        key: JoinKey,
        time: usize,
        codec: RowCodec,
        is_outer: bool,
    ) -> Self {
        let null_key = is_outer.then_some(Bytes::from_static(NULL_KEY));
        let groups = Box::new(move |rows: &RecordBatch| -> Result<Vec<Option<Bytes>>> {
            Ok(key.of(rows)?.into_iter().map(|it| it.or_else(|| null_key.clone())).collect())
        });
        Self { groups, time, order: EventOrder::Side(side), arguments: Vec::new(), codec }
    }

    /// The events of `flow`, keyed by group.
    pub(super) fn attach(self, flow: Flow<'_>) -> Stream<'_, Bytes, Event> {
        flow.finish(true, move |changes, _| {
            let rows = &changes.rows;
            let times = micros(rows, self.time)?;
            let encoded = self.codec.encode(rows)?;
            let orders: Vec<String> = match &self.order {
                EventOrder::Key(key) => key.of(rows)?.iter().map(hex::encode).collect(),
                EventOrder::Side(side) => vec![(*side).to_owned(); rows.num_rows()],
            };
            let mut arguments = Vec::new();
            for input in &self.arguments {
                arguments.push(match input {
                    Some(input) => input.values(rows)?,
                    None => vec![None; rows.num_rows()],
                });
            }

            let mut outputs = Vec::new();
            for (row, (origin, key)) in changes.origins.iter().zip((self.groups)(rows)?).enumerate()
            {
                let Some(key) = key else { continue };
                let value = Event {
                    group: text(&key),
                    micros: checked_time(times[row])?,
                    order: orders[row].clone(),
                    id: text(&origin.id),
                    row: text(&encoded[row]),
                    arguments: arguments.iter().map(|it| it[row].clone()).collect(),
                    is_retraction: origin.weight < 0,
                };
                check_size(&value)?;
                let timestamp = value.timestamp();
                outputs.push(BatchOutput { input: origin.input, key, value, timestamp });
            }
            Ok(outputs)
        })
    }
}

impl<'t> Compiler<'t, '_> {
    /// Partitions the sides of a temporal join by group, and returns them with their stage's name.
    ///
    /// Merging a topic with a result of its own records would make their watermarks wait for each
    /// other. So unless both sides read topics directly, each first has its own repartition topic.
    pub(super) fn merge_sides(
        &mut self,
        sides: [Stream<'t, Bytes, Event>; 2],
        is_direct: bool,
        layout: &str,
    ) -> (String, Stream<'t, Bytes, Event>) {
        let [left, right] = sides
            .map(|it| if is_direct { it } else { it.repartition(&self.add_stage("side", "")) });
        let name = self.add_stage("temporal", layout);
        let merged = left.merge(&right).repartition(&name);
        self.has_windows = true;
        (name, merged)
    }

    /// Returns the column that holds the event time of `source`. If that is a field, it replaces
    /// the timestamp of the topic's records.
    pub(super) fn event_time(&self, source: &TopicSource) -> Result<String> {
        let record_time = Metadata::Time.name();
        let Some(name) = self.time_field.as_ref() else { return Ok(record_time.to_owned()) };

        let columns = source.table.sql_columns();
        let found = columns
            .iter()
            .position(|it| it.name == *name && it.column_type == ColumnType::Timestamp);
        let column = found.ok_or_else(|| {
            ErrorKind::Invalid
                .error(format!(
                    "{} has no TIMESTAMP column {name} for the option time",
                    source.table.name
                ))
                .with_hint("spell it as DESCRIBE does, and declare its type with CREATE TABLE")
        })?;
        if source.schema.index_of(record_time).is_ok() {
            return Err(ErrorKind::Invalid
                .error(format!("a stream with the option time cannot read _time: use {name}")));
        }
        if self.topics.contains_key(&source.table.topic) {
            return Ok(name.clone());
        }

        let schema = Arc::new(source.table.schema().project(&[column])?);
        let times = TopicSource { projection: vec![column], schema, ..source.clone() };
        let extract = move |_: &Option<Bytes>, value: &Option<Bytes>, headers: &[Header]| {
            // A tombstone takes the time of the row that it deletes.
            if value.is_none() && times.table.corrections.is_some() {
                return Some(0);
            }
            let value = value.clone();
            let record = Record {
                offset: Offset::ZERO,
                timestamp: 0,
                key: None,
                value,
                headers: headers.to_vec(),
            };
            match times
                .decode_unchecked(&[(0, record)], false)
                .and_then(|it| micros(&it.changes.rows, 0))
            {
                // A negative time makes the record a dead letter.
                Ok(found) => {
                    Some(found.first().copied().flatten().map_or(-1, |it| it.div_euclid(1000)))
                }
                // This moves no watermark. The scan decodes the record again, and reports the error.
                Err(_) => Some(0),
            }
        };
        self.topology.extract_timestamps_with_headers::<Option<Bytes>, Option<Bytes>>(
            &source.table.topic,
            extract,
        );
        Ok(name.clone())
    }
}
