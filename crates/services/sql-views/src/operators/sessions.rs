//! Adds the bounds of its session to each row.

use bytes::Bytes;
use keld_streams::{Context, KeyValueStore, ProcessError, Processor, Record};

use super::accumulator::timestamp_json;
use super::time_order::{Event, Ordered, state_key};
use crate::changes::Change;

/// The columns that `SESSION` adds.
pub(crate) struct SessionBounds {
    pub(crate) gap_ms: i64,
    /// For each added column, whether it is the end of the session rather than its start.
    pub(crate) is_end: Vec<bool>,
    /// The number of columns of the input.
    pub(crate) columns: usize,
}

/// Holds the rows of each group until their session ends. One timer expires after the gap.
///
/// The state has `group, NUL, position` → row.
pub(crate) struct Sessions {
    pub(crate) bounds: SessionBounds,
    /// The time of the last row of each open session, in Unix microseconds.
    pub(crate) last_times: KeyValueStore<Bytes, i64>,
}

impl SessionBounds {
    /// The result for each of the sorted rows of a session, with its timestamp.
    pub(crate) fn rows(&self, session: &[&Event]) -> Vec<(Change, i64)> {
        let (Some(first), Some(last)) = (session.first(), session.last()) else {
            return Vec::new();
        };
        let end = last.micros + self.gap_ms * 1000;
        let bound = |is_end: &bool| timestamp_json(if *is_end { end } else { first.micros });
        let bounds: Vec<String> = self.is_end.iter().map(bound).collect();
        session.iter().map(|it| (it.extended(self.columns, &bounds), it.timestamp())).collect()
    }
}

impl Sessions {
    fn close(&self, key: &Bytes, context: &mut Context<'_, Self>) -> Result<(), ProcessError> {
        let rows = context.with_prefix(&state_key(key, ""))?;
        let results = self.bounds.rows(&rows.iter().map(|(_, event)| event).collect::<Vec<_>>());
        for ((entry, _), (value, timestamp)) in rows.iter().zip(results) {
            context.remove(entry)?;
            context.forward(Record { key: &(), value: &value, timestamp })?;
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
            Ordered::Row(event) => event.micros - last_micros > self.bounds.gap_ms * 1000,
            Ordered::Timer(_) => last_micros / 1000 <= timestamp,
        };
        if self.last_times.get(context, key)?.as_ref().is_some_and(has_ended) {
            self.close(key, context)?;
        }

        let Ordered::Row(event) = value else { return Ok(()) };
        context.put(&state_key(key, &event.position()), event)?;
        self.last_times.put(context, key, &event.micros)
    }
}
