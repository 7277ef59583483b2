//! Adds the bounds of its session to each row.

use bytes::Bytes;
use keld_streams::{Context, KeyValueStore, ProcessError, Processor, Record};

use super::accumulator::timestamp_json;
use super::time_order::{Event, Ordered, state_key};
use crate::changes::Change;

/// Holds the rows of each group until their session ends. One timer expires after `gap_ms`.
///
/// The state has `group, NUL, position` → row.
pub(crate) struct Sessions {
    pub(crate) gap_ms: i64,
    /// For each added column, whether it is the end of the session rather than its start.
    pub(crate) is_end: Vec<bool>,
    /// The number of columns of the input.
    pub(crate) columns: usize,
    /// The time of the last row of each open session, in Unix microseconds.
    pub(crate) last_times: KeyValueStore<Bytes, i64>,
}

impl Sessions {
    fn close(
        &self,
        key: &Bytes,
        last_micros: i64,
        context: &mut Context<'_, Self>,
    ) -> Result<(), ProcessError> {
        let rows = context.with_prefix(&state_key(key, ""))?;
        let start = rows.first().map_or(last_micros, |(_, event)| event.micros);
        let end = last_micros + self.gap_ms * 1000;
        let bound = |is_end: &bool| timestamp_json(if *is_end { end } else { start });
        let bounds: Vec<String> = self.is_end.iter().map(bound).collect();

        for (entry, event) in rows {
            context.remove(&entry)?;
            let value = event.extended(self.columns, &bounds);
            context.forward(Record { key: &(), value: &value, timestamp: event.timestamp() })?;
        }
        self.last_times.remove(context, key)
    }
}

impl Processor for Sessions {
    type Key = Bytes;
    type Value = Ordered;
    type StateKey = Bytes;
    type StateValue = Event;
    type OutKey = ();
    type OutValue = Change;

    const IS_SORTED: bool = true;

    fn process(
        &self,
        Record { key, value, timestamp }: Record<'_, Bytes, Ordered>,
        context: &mut Context<'_, Self>,
    ) -> Result<(), ProcessError> {
        let has_ended = |last_micros: &i64| match value {
            Ordered::Row(event) => event.micros - last_micros > self.gap_ms * 1000,
            Ordered::Timer(_) => last_micros / 1000 <= timestamp,
        };
        if let Some(last_micros) = self.last_times.get(context, key)?.filter(has_ended) {
            self.close(key, last_micros, context)?;
        }

        let Ordered::Row(event) = value else { return Ok(()) };
        context.put(&state_key(key, &event.position()), event)?;
        self.last_times.put(context, key, &event.micros)
    }
}
