//! Adds the bounds of its session to each row, and corrects them when a late change moves one.

use std::time::Duration;

use bytes::Bytes;
use keld_streams::{Context, KeyValueStore, ProcessError, Processor, Record};

use super::lateness::{Difference, Lateness, scan_while};
use super::sessions::SessionBounds;
use super::time_order::{Event, state_key, time_key};
use crate::changes::Change;

/// Gets the changes of one group at a time. Each millisecond with a row has a timer.
///
/// The state has `group, NUL, position` → row, for the open sessions.
pub(crate) struct SessionRows {
    pub(crate) bounds: SessionBounds,
    pub(crate) lateness: Lateness,
    /// The rows of the closed sessions under the same keys, each with its session's start in Unix
    /// microseconds. They expire together, by the session's end.
    pub(crate) closed: KeyValueStore<Bytes, (i64, Event)>,
}

impl SessionRows {
    /// A condition for sorted rows, which holds until one is more than the gap after the earlier
    /// ones and after `micros`.
    fn within_gap(&self, mut micros: Option<i64>) -> impl FnMut(&Event) -> bool + use<> {
        let gap = self.bounds.gap_ms * 1000;
        move |event| {
            let is_within = micros.is_none_or(|last| event.micros - last <= gap);
            micros = micros.max(Some(event.micros));
            is_within
        }
    }

    fn results(&self, session: &[&Event]) -> impl Iterator<Item = (Bytes, (Bytes, i64))> + use<> {
        let results = self.bounds.rows(session).into_iter();
        results.map(|(change, timestamp)| (change.id, (change.row, timestamp)))
    }

    /// Moves the closed sessions that a row at `micros` touches back to the open ones.
    fn reopen(
        &self,
        group: &[u8],
        micros: i64,
        difference: &mut Difference,
        context: &mut Context<'_, Self>,
    ) -> Result<(), ProcessError> {
        let prefix = state_key(group, "");
        let gap = self.bounds.gap_ms * 1000;
        let read = |from: &[u8], count: usize| {
            self.closed.with_prefix_from(&*context, &prefix, from, count)
        };
        let nearest = read(&time_key(group, (micros - gap).max(0)), 1)?.pop();
        let Some((_, (start, _))) = nearest.filter(|(_, (_, it))| it.micros - micros <= gap) else {
            return Ok(());
        };

        let mut is_touched = self.within_gap(Some(micros));
        let rows = scan_while(&time_key(group, start), read, |_, (_, event)| is_touched(event))?;
        for session in rows.chunk_by(|(_, (one, _)), (_, (other, _))| one == other) {
            let events: Vec<&Event> = session.iter().map(|(_, (_, event))| event).collect();
            difference.before.extend(self.results(&events));
        }
        for (key, (_, event)) in &rows {
            self.closed.remove(context, key)?;
            context.put_at(key, event, event.timestamp())?;
        }
        Ok(())
    }

    /// Closes the sessions that have ended, and passes on how the results differ.
    fn close(
        &self,
        group: &[u8],
        mut difference: Difference,
        context: &mut Context<'_, Self>,
    ) -> Result<(), ProcessError> {
        let prefix = state_key(group, "");
        let mut from = prefix.clone();
        loop {
            let mut is_in_session = self.within_gap(None);
            let read = |from: &[u8], count: usize| context.with_prefix_from(&prefix, from, count);
            let rows = scan_while(&from, read, |_, event| is_in_session(event))?;
            let (Some((_, first)), Some((last_key, last))) = (rows.first(), rows.last()) else {
                break;
            };
            let end_ms = last.timestamp() + self.bounds.gap_ms;
            if !self.lateness.is_closed(end_ms, context.watermark()) {
                break;
            }

            let events: Vec<&Event> = rows.iter().map(|(_, event)| event).collect();
            difference.after.extend(self.results(&events));
            let is_kept = !self.lateness.is_expired(end_ms, context.watermark());
            for (key, event) in &rows {
                context.remove(key)?;
                if is_kept {
                    self.closed.put_at(context, key, &(first.micros, event.clone()), end_ms)?;
                }
            }
            from = last_key.clone();
        }
        difference.forward(group, context)
    }
}

impl Processor for SessionRows {
    type Key = Bytes;
    type Value = Vec<Event>;
    type StateKey = Bytes;
    type StateValue = Event;
    type OutKey = ();
    type OutValue = Change;

    const IS_SORTED: bool = true;

    fn process(
        &self,
        Record { key: group, value: events, .. }: Record<'_, Bytes, Vec<Event>>,
        context: &mut Context<'_, Self>,
    ) -> Result<(), ProcessError> {
        let watermark = context.watermark();
        let mut difference = Difference::default();
        let mut may_have_ended = false;
        for event in events {
            let time_ms = event.timestamp();
            if self.lateness.is_expired(time_ms, watermark) {
                context.drop_late();
                continue;
            }

            let is_late = self.lateness.is_closed(time_ms, watermark);
            if is_late {
                self.reopen(group, event.micros, &mut difference, context)?;
            }
            may_have_ended |= is_late || event.is_retraction;

            let key = state_key(group, &event.position());
            if event.is_retraction {
                context.remove(&key)?;
                continue;
            }
            context.put_at(&key, event, time_ms)?;
            if !self.lateness.is_closed(time_ms + self.bounds.gap_ms, watermark) {
                context.set_event_timer(group, time_ms)?;
            }
        }
        if may_have_ended { self.close(group, difference, context) } else { Ok(()) }
    }

    fn event_timer_delay(&self) -> Option<Duration> {
        Some(Duration::from_millis((self.bounds.gap_ms + self.lateness.grace_ms).unsigned_abs()))
    }

    fn on_event_timer(
        &self,
        group: &Bytes,
        time_ms: i64,
        context: &mut Context<'_, Self>,
    ) -> Result<(), ProcessError> {
        // Only the timer of a session's last row reads the whole session.
        let prefix = state_key(group, "");
        let next_row_ms = |from_ms: i64| -> Result<Option<i64>, ProcessError> {
            let from = time_key(group, from_ms * 1000);
            Ok(context.with_prefix_from(&prefix, &from, 1)?.pop().map(|(_, it)| it.timestamp()))
        };
        let continues = |next_ms: i64| next_ms - time_ms < self.bounds.gap_ms;
        if next_row_ms(time_ms + 1)?.is_some_and(continues)
            || next_row_ms(time_ms)? != Some(time_ms)
        {
            return Ok(());
        }
        self.close(group, Difference::default(), context)
    }
}
