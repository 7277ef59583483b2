//! The join of a stream with the version that each key of a topic had at the row's time.

use bytes::Bytes;
use keld_streams::{Context, ProcessError, Processor, Record};

use super::join::merge;
use super::replay::RowFunction;
use super::time_order::{Event, Ordered};
use crate::changes::Change;

/// The side of the versions. It sorts first, so a row sees the version with its own time.
pub(crate) const VERSION: &str = "a";

/// The side of the rows that look a version up.
pub(crate) const LOOKUP: &str = "b";

/// Joins rows that arrive in time order. The state has the current version of each key.
///
/// Each record of the versioned topic gives an event with an empty row, which ends the version before
/// it. Unless it is a tombstone or fails a filter, it also gives an event with its row.
pub(crate) struct TemporalJoin {
    /// Whether a row without a version is kept, with nulls on the right.
    pub(crate) is_outer: bool,
}

/// The ID of the record that an event comes from, without the number of the event.
fn record_id(event: &Event) -> Option<&str> {
    Some(event.id.rsplit_once(',')?.0)
}

impl TemporalJoin {
    fn join(&self, event: &Event, version: Option<&Event>) -> Option<Change> {
        let row = match version {
            Some(version) => merge(event.row.as_bytes(), version.row.as_bytes()),
            None if self.is_outer => event.row.clone().into(),
            None => return None,
        };
        Some(Change { weight: 1, id: event.id.clone().into(), row })
    }
}

impl RowFunction for TemporalJoin {
    type State = Option<Event>;

    fn advance(&self, version: &mut Option<Event>, rows: &[&Event]) -> Vec<Change> {
        let mut results = Vec::new();
        for &event in rows {
            match event.order == VERSION {
                true => *version = (event.row != "{}").then(|| event.clone()),
                false => results.extend(self.join(event, version.as_ref())),
            }
        }
        results
    }
}

impl Processor for TemporalJoin {
    type Key = Bytes;
    type Value = Ordered;
    type StateKey = Bytes;
    type StateValue = Event;
    type OutKey = ();
    type OutValue = Change;

    fn process(
        &self,
        Record { key, value, timestamp }: Record<'_, Bytes, Ordered>,
        context: &mut Context<'_, Self>,
    ) -> Result<(), ProcessError> {
        let Ordered::Row(event) = value else { return Ok(()) };
        if event.order == VERSION && event.row != "{}" {
            return context.put(key, event);
        }

        let current = context.get(key)?;
        if event.order == VERSION {
            // The two events of one record can come in either order.
            let is_ended = current.is_some_and(|it| record_id(&it) != record_id(event));
            return if is_ended { context.remove(key) } else { Ok(()) };
        }

        let Some(joined) = self.join(event, current.as_ref()) else { return Ok(()) };
        context.forward(Record { key: &(), value: &joined, timestamp })
    }
}
