//! Aggregates the rows of sessions as they arrive, so that no row has to be stored.

use std::time::Duration;

use bytes::{BufMut as _, Bytes};
use keld_sql_engine::Result;
use keld_streams::{
    BadData, BatchOutput, Context, Data, KeyValueStore, ProcessError, Processor, Record,
};

use super::aggregate::{Calls, GroupState};
use super::lateness::Lateness;
use super::window_keys::{WindowKey, split_time, with_window};
use crate::changes::Change;

/// An open session, or the rows of one instant that are added to a session.
///
/// It is stored as `start` and `last` (8 bytes each, big-endian), and the JSON of `state`.
#[derive(Clone, Debug)]
pub(crate) struct Session {
    /// The times of the first and the last row, in Unix microseconds. They are not negative.
    start: i64,
    last: i64,
    state: GroupState,
}

/// Merges instants into sessions. Its input is keyed by group.
///
/// The state has `group, NUL, inverted start` → session, so a group's newest session comes first.
/// Each entry has a timer that is not later than its last row.
pub(crate) struct SessionAggregate {
    pub(crate) gap_ms: i64,
    pub(crate) lateness: Lateness,
    /// The closed sessions under the same keys, if late rows count. They expire by their ends.
    pub(crate) closed: Option<KeyValueStore<Bytes, Session>>,
    pub(crate) keys: Vec<WindowKey>,
    pub(crate) calls: Calls,
}

/// The bytes of a state key after the group.
const SUFFIX_BYTES: usize = 9;

fn state_key(group: &[u8], start: i64) -> Bytes {
    [group, b"\0", &(!start).to_be_bytes()].concat().into()
}

impl Data for Session {
    fn write(&self, bytes: &mut Vec<u8>) -> Result<(), BadData> {
        bytes.put_i64(self.start);
        bytes.put_i64(self.last);
        self.state.write(bytes)
    }

    fn read(bytes: &[u8]) -> Result<Self, BadData> {
        let truncated = || BadData::new("the session is truncated");
        let (start, rest) = bytes.split_first_chunk().ok_or_else(truncated)?;
        let (last, rest) = rest.split_first_chunk().ok_or_else(truncated)?;
        Ok(Self {
            start: i64::from_be_bytes(*start),
            last: i64::from_be_bytes(*last),
            state: GroupState::read(rest)?,
        })
    }
}

impl Session {
    /// Rekeys a partial aggregate by its group. The last item of its key is a time in microseconds.
    pub(crate) fn of_instant(
        partial: BatchOutput<Bytes, GroupState>,
    ) -> Result<BatchOutput<Bytes, Self>> {
        let (BatchOutput { input, key, value, timestamp }, micros) = split_time(partial)?;
        let value = Self { start: micros, last: micros, state: value };
        Ok(BatchOutput { input, key, value, timestamp })
    }
}

impl SessionAggregate {
    fn end_ms(&self, session: &Session) -> i64 {
        session.last / 1000 + self.gap_ms
    }

    /// Adds the row of the session with the state key `entry`, or takes it back.
    fn forward(
        &self,
        weight: i8,
        (entry, session): (&Bytes, Session),
        context: &mut Context<'_, Self>,
    ) -> Result<(), ProcessError> {
        let group = &entry[..entry.len().saturating_sub(SUFFIX_BYTES)];
        let bounds = [session.start, session.last + self.gap_ms * 1000];
        let timestamp = self.end_ms(&session);
        let row = self.calls.close(&with_window(&self.keys, group, bounds)?, session.state);
        context.forward(Record { key: &(), value: &Change { weight, ..row }, timestamp })
    }

    fn close(
        &self,
        entry: &Bytes,
        session: Session,
        context: &mut Context<'_, Self>,
    ) -> Result<(), ProcessError> {
        let end_ms = self.end_ms(&session);
        if let Some(closed) = &self.closed
            && !self.lateness.is_expired(end_ms, context.watermark())
        {
            closed.put_at(context, entry, &session, end_ms)?;
        }
        self.forward(1, (entry, session), context)
    }
}

impl Processor for SessionAggregate {
    type Key = Bytes;
    type Value = Session;
    type StateKey = Bytes;
    type StateValue = Session;
    type OutKey = ();
    type OutValue = Change;

    const IS_SORTED: bool = true;

    fn process(
        &self,
        Record { key, value: instant, timestamp }: Record<'_, Bytes, Session>,
        context: &mut Context<'_, Self>,
    ) -> Result<(), ProcessError> {
        let watermark = context.watermark();
        if self.lateness.is_expired(timestamp, watermark) {
            context.drop_late();
            return Ok(());
        }

        // Sessions are more than the gap apart, so an instant can touch only two.
        let gap = self.gap_ms * 1000;
        let newest = state_key(key, instant.last + gap);
        let prefix = &newest[..=key.len()];
        let is_touched = |(_, session): &(Bytes, Session)| instant.start - session.last <= gap;
        let mut touched = context.with_prefix_from(prefix, &newest, 2)?;
        touched.retain(is_touched);

        let mut merged = instant.clone();
        let mut merge = |session: &Session| {
            merged.start = merged.start.min(session.start);
            merged.last = merged.last.max(session.last);
            self.calls.merge(&mut merged.state, &session.state);
        };
        touched.iter().for_each(|(_, session)| merge(session));
        if let Some(closed) = &self.closed
            && self.lateness.is_closed(timestamp, watermark)
        {
            let found = closed.with_prefix_from(context, prefix, &newest, 2)?;
            for (entry, session) in found.into_iter().filter(is_touched) {
                merge(&session);
                closed.remove(context, &entry)?;
                self.forward(-1, (&entry, session), context)?;
            }
        }

        // A session that touches an open one is open too.
        let entry = state_key(key, merged.start);
        if self.lateness.is_closed(self.end_ms(&merged), watermark) {
            return self.close(&entry, merged, context);
        }
        if touched.iter().all(|(known, _)| *known != entry) {
            context.set_event_timer(&entry, merged.last / 1000)?;
        }
        for (replaced, _) in touched.iter().filter(|(known, _)| *known != entry) {
            context.remove(replaced)?;
        }
        context.put(&entry, &merged)
    }

    fn event_timer_delay(&self) -> Option<Duration> {
        Some(Duration::from_millis((self.gap_ms + self.lateness.grace_ms).unsigned_abs()))
    }

    fn on_event_timer(
        &self,
        entry: &Bytes,
        _: i64,
        context: &mut Context<'_, Self>,
    ) -> Result<(), ProcessError> {
        let Some(session) = context.get(entry)? else { return Ok(()) };
        if !self.lateness.is_closed(self.end_ms(&session), context.watermark()) {
            return context.set_event_timer(entry, session.last / 1000);
        }
        context.remove(entry)?;
        self.close(entry, session, context)
    }
}

#[cfg(test)]
mod tests {
    use keld_streams::{TestDriver, Topology};

    use super::*;
    use crate::operators::accumulator::timestamp_json;

    #[test]
    fn rows_in_any_order_give_the_same_sessions() {
        let times = [0, 10, 20, 31, 41, 100];
        let bounds = [(0, 30), (31, 51), (100, 110)].map(|(start, end): (i64, i64)| {
            format!("[{},{}]", timestamp_json(start * 1000), timestamp_json(end * 1000))
        });
        for order in [[0, 1, 2, 3, 4, 5], [5, 4, 3, 2, 1, 0], [2, 0, 4, 5, 1, 3]] {
            let topology = Topology::new();
            let sessions = SessionAggregate {
                gap_ms: 10,
                lateness: Lateness { grace_ms: 100, late_ms: 0 },
                closed: None,
                keys: vec![WindowKey::Start, WindowKey::End],
                calls: Calls(Vec::new().into()),
            };
            topology.stream("in").process("sessions", sessions).to("out");
            topology.use_watermarks(Duration::from_hours(1));
            let mut driver = TestDriver::new(topology).unwrap();

            for ms in order.map(|index: usize| times[index]).into_iter().chain([211, 110]) {
                let (start, state) = (ms * 1000, GroupState::default());
                driver.topic("in").send(
                    Bytes::from("[]"),
                    Session { start, last: start, state },
                    ms,
                );
            }
            let mut closed = driver.topic::<(), Change>("out").read();
            closed.sort_by_key(|(_, _, end)| *end);
            assert!(
                closed.iter().map(|(_, it, _)| &it.id[..]).eq(bounds.iter().map(String::as_bytes))
            );
            assert_eq!(driver.counts().late, 1);
        }
    }
}
