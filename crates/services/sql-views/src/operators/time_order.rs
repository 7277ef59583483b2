//! Passes the rows of each group on in the order of their event time, for a stream that never
//! corrects a row.
//!
//! A row waits in a window of 1 ms until the watermark closes it. A timer is an entry of another
//! window store with a longer grace period. Those stores close after the one of the rows, so a timer
//! can fire after much later rows, but never before a row that it waits for.

use std::time::Duration;

use bytes::Bytes;
use keld_sql_engine::{ErrorKind, Result};
use keld_streams::{Context, Json, ProcessError, Processor, Record, Stream, Windows};
use serde::{Deserialize, Serialize};

use super::accumulator::Value;
use crate::changes::Change;

/// A row with its event time.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Event {
    /// The JSON of the values of `PARTITION BY`, or of a join's key.
    pub(crate) group: String,
    /// The event time in Unix microseconds, which is not negative.
    pub(crate) micros: i64,
    /// Text that sorts as the rest of `ORDER BY` does. In a join, it is the side.
    pub(crate) order: String,
    pub(crate) id: String,
    /// A JSON object.
    pub(crate) row: String,
    /// The argument of each window function.
    pub(crate) arguments: Vec<Option<Value>>,
    /// Whether it takes back an equal row.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_retraction: bool,
}

impl Json for Event {}

/// The input of an operator that needs event time order. Its key is the group.
pub(crate) enum Ordered {
    Row(Event),
    /// The timer with this index has expired for the rows with the record's timestamp.
    Timer(usize),
}

/// Gives each row its own key within the task, so that no window grows with its group.
struct KeyByPosition;

impl Event {
    /// Text that sorts as the rows of a group do. With its length first, the ID of a partition's
    /// earlier record wins a tie.
    pub(crate) fn position(&self) -> String {
        format!("{:020}{}{:08x}{}", self.micros, self.order, self.id.len(), self.id)
    }

    pub(crate) fn timestamp(&self) -> i64 {
        self.micros / 1000
    }

    /// The row with further columns, which are JSON values whose fields are numbered from `first`.
    pub(crate) fn extended(&self, first: usize, values: &[String]) -> Change {
        let mut row = self.row.strip_suffix('}').unwrap_or(&self.row).to_owned();
        for (field, value) in (first..).zip(values) {
            let separator = if row == "{" { "" } else { "," };
            row.push_str(&format!("{separator}\"{field}\":{value}"));
        }
        row.push('}');
        Change { weight: 1, id: self.id.clone().into(), row: row.into() }
    }
}

/// Rejects an event time that no window can hold.
pub(crate) fn checked_time(micros: Option<i64>) -> Result<i64> {
    let micros = micros.filter(|micros| *micros >= 0);
    micros.ok_or_else(|| ErrorKind::Data.error("the event time is null or before 1970"))
}

/// The state key of `rest` in a group. JSON contains no NUL.
pub(crate) fn state_key(group: &[u8], rest: &str) -> Bytes {
    [group, b"\0".as_slice(), rest.as_bytes()].concat().into()
}

/// The state key that sorts before the rows of a group from `micros` on.
pub(crate) fn time_key(group: &[u8], micros: i64) -> Bytes {
    state_key(group, &format!("{micros:020}"))
}

/// Orders `events`, which are partitioned by group and can be `grace_ms` behind the watermark. Each
/// timer expires once the rows up to its number of milliseconds after an event have been passed on.
pub(crate) fn in_time_order<'t>(
    events: &Stream<'t, Bytes, Event>,
    name: &str,
    grace_ms: i64,
    timers_ms: &[i64],
) -> Stream<'t, Bytes, Ordered> {
    let windows = |grace_ms: i64| Windows::Tumbling {
        size: Duration::from_millis(1),
        grace: Duration::from_millis(grace_ms.unsigned_abs()),
    };

    let rekeyed = events.process(&format!("{name}-keys"), KeyByPosition);
    let waiting = rekeyed.group_by_key().windowed(windows(grace_ms)).on_close().aggregate(
        &format!("{name}-waiting"),
        Vec::<Event>::new,
        |_, event, all| all.push(event.clone()),
    );
    // The rows of a union, or the matches of one row in a lookup table, have the same ID.
    let mut ordered = waiting.to_stream().flat_map(|_, all| {
        let numbered = all.iter().flatten().enumerate().map(|(number, event)| {
            let event = Event { id: format!("[{},{number}]", event.id), ..event.clone() };
            (Bytes::from(event.group.clone()), Ordered::Row(event))
        });
        numbered.collect::<Vec<_>>()
    });

    for (timer, after_ms) in timers_ms.iter().enumerate() {
        let pending = events.group_by_key().windowed(windows(grace_ms + after_ms)).on_close();
        let expired = pending.ignore_late().count(&format!("{name}-timer{timer}")).to_stream();
        let expired = expired.map(move |window, _| (window.key.clone(), Ordered::Timer(timer)));
        ordered = ordered.merge(&expired);
    }
    ordered
}

impl Processor for KeyByPosition {
    type Key = Bytes;
    type Value = Event;
    type StateKey = Bytes;
    type StateValue = ();
    type OutKey = Bytes;
    type OutValue = Event;

    fn process(
        &self,
        Record { key, value, timestamp }: Record<'_, Bytes, Event>,
        context: &mut Context<'_, Self>,
    ) -> Result<(), ProcessError> {
        context.forward(Record { key: &state_key(key, &value.position()), value, timestamp })
    }
}
