//! Applies a function to the rows of each group in event time order, and again from a late row on.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use keld_streams::{Context, Data as _, KeyValueStore, ProcessError, Processor, Record};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::lateness::{Difference, Lateness, forward_in_group, scan_while};
use super::time_order::{Event, state_key, time_key};
use crate::changes::Change;

/// A function whose result for a row depends only on the rows up to it.
pub(crate) trait RowFunction: Send + Sync + 'static {
    /// The summary of a group's earlier rows.
    type State: Default + Serialize + DeserializeOwned;

    /// Returns the results for the sorted `rows` of one millisecond, with the IDs of their rows.
    fn advance(&self, state: &mut Self::State, rows: &[&Event]) -> Vec<Change>;
}

/// Gets the changes of one group at a time. A timer passes the rows of each millisecond on.
///
/// The state has `group, NUL, position` → row. Once a timer has fired, it also has
/// `group, NUL, time` → the function's state before those rows. Both expire with the lateness.
pub(crate) struct Replay<F> {
    pub(crate) function: F,
    pub(crate) lateness: Lateness,
    /// The function's state after each group's last timer, unless that is the default.
    pub(crate) heads: KeyValueStore<Bytes, Bytes>,
}

/// The entries of a group's millisecond.
#[derive(Default)]
struct Instant {
    time_ms: i64,
    state_before: Option<Bytes>,
    rows: BTreeMap<Bytes, Event>,
}

/// The two events of a record in a temporal join have the same position. The empty one is first.
fn row_key(group: &[u8], event: &Event) -> Bytes {
    state_key(group, &format!("{}{}", event.position(), u8::from(event.row != "{}")))
}

fn encode(state: &impl Serialize) -> Result<Bytes, ProcessError> {
    serde_json::to_vec(state).map(Bytes::from).map_err(ProcessError::new)
}

impl<F: RowFunction> Replay<F> {
    fn decode(state: Option<&Bytes>) -> Result<F::State, ProcessError> {
        let state = state.map(|json| serde_json::from_slice(json)).transpose();
        state.map(Option::unwrap_or_default).map_err(ProcessError::new)
    }

    /// The first millisecond from `from_ms` on that has entries.
    fn instant(
        group: &[u8],
        from_ms: i64,
        context: &Context<'_, Self>,
    ) -> Result<Option<Instant>, ProcessError> {
        let first = time_key(group, from_ms * 1000);
        let prefix = &first[..=group.len()];
        let time_of = |key: &Bytes| {
            let micros = str::from_utf8(key.get(prefix.len()..first.len())?).ok()?;
            Some(micros.parse::<i64>().ok()? / 1000)
        };

        let mut time_ms = None;
        let read = |from: &[u8], count: usize| context.with_prefix_from(prefix, from, count);
        let entries = scan_while(&first, read, |key, _| {
            time_ms = time_ms.or(time_of(key));
            time_of(key) == time_ms
        })?;
        let Some(time_ms) = time_ms else { return Ok(None) };

        let mut instant = Instant { time_ms, ..Instant::default() };
        for (key, value) in entries {
            if key.len() == first.len() {
                instant.state_before = Some(value);
            } else {
                instant.rows.insert(key, Event::read(&value)?);
            }
        }
        Ok(Some(instant))
    }

    fn results(&self, state: &mut F::State, instant: &Instant) -> Vec<Change> {
        self.function.advance(state, &instant.rows.values().collect::<Vec<_>>())
    }

    /// Adds the row of `event` to the store, or takes it back. Returns its key.
    fn store(
        group: &[u8],
        event: &Event,
        context: &mut Context<'_, Self>,
    ) -> Result<Bytes, ProcessError> {
        let key = row_key(group, event);
        match event.is_retraction {
            true => context.remove(&key)?,
            false => context.put_at(&key, &encode(event)?, event.timestamp())?,
        }
        Ok(key)
    }

    fn set_head(
        &self,
        group: &Bytes,
        (state, time_ms): (&F::State, i64),
        context: &mut Context<'_, Self>,
    ) -> Result<(), ProcessError> {
        let state = encode(state)?;
        match state == encode(&F::State::default())? {
            true => self.heads.remove(context, group),
            false => self.heads.put_at(context, group, &state, time_ms),
        }
    }

    /// Applies `changes` whose timers have fired, by millisecond, and corrects the later results.
    fn replay(
        &self,
        group: &Bytes,
        mut changes: BTreeMap<i64, Vec<&Event>>,
        context: &mut Context<'_, Self>,
    ) -> Result<(), ProcessError> {
        let Some(mut next_ms) = changes.keys().next().copied() else { return Ok(()) };
        let watermark = context.watermark();
        let is_closed = |it: &Instant| self.lateness.is_closed(it.time_ms, watermark);

        let mut stored = Self::instant(group, next_ms, context)?.filter(is_closed);
        let mut state = match &stored {
            Some(instant) => Self::decode(instant.state_before.as_ref())?,
            None => Self::decode(self.heads.get(context, group)?.as_ref())?,
        };

        let mut difference = Difference::default();
        loop {
            let times = [stored.as_ref().map(|it| it.time_ms), changes.keys().next().copied()];
            let Some(time_ms) = times.into_iter().flatten().min() else {
                self.set_head(group, (&state, next_ms - 1), context)?;
                break;
            };
            let mut instant = stored.take_if(|it| it.time_ms == time_ms).unwrap_or_default();
            let state_before = encode(&state)?;
            if changes.is_empty() && instant.state_before.as_ref() == Some(&state_before) {
                // The later results stay, as they do a few rows after a change for `lag`.
                break;
            }

            let entry = |change: Change| (change.id, (change.row, time_ms));
            let mut old_state = Self::decode(instant.state_before.as_ref())?;
            difference.before.extend(self.results(&mut old_state, &instant).into_iter().map(entry));
            for event in changes.remove(&time_ms).unwrap_or_default() {
                let key = Self::store(group, event, context)?;
                match event.is_retraction {
                    true => instant.rows.remove(&key),
                    false => instant.rows.insert(key, event.clone()),
                };
            }
            difference.after.extend(self.results(&mut state, &instant).into_iter().map(entry));

            let key = time_key(group, time_ms * 1000);
            match instant.rows.is_empty() {
                true => context.remove(&key)?,
                false => context.put_at(&key, &state_before, time_ms)?,
            }
            next_ms = time_ms + 1;
            if stored.is_none() {
                stored = Self::instant(group, next_ms, context)?.filter(is_closed);
            }
        }
        difference.forward(group, context)
    }
}

impl<F: RowFunction> Processor for Replay<F> {
    type Key = Bytes;
    type Value = Vec<Event>;
    type StateKey = Bytes;
    type StateValue = Bytes;
    type OutKey = ();
    type OutValue = Change;

    const IS_SORTED: bool = true;

    fn process(
        &self,
        Record { key: group, value: events, .. }: Record<'_, Bytes, Vec<Event>>,
        context: &mut Context<'_, Self>,
    ) -> Result<(), ProcessError> {
        let watermark = context.watermark();
        let mut late: BTreeMap<i64, Vec<&Event>> = BTreeMap::new();
        for event in events {
            let time_ms = event.timestamp();
            if self.lateness.is_expired(time_ms, watermark) {
                context.drop_late();
            } else if self.lateness.is_closed(time_ms, watermark) {
                late.entry(time_ms).or_default().push(event);
            } else {
                Self::store(group, event, context)?;
                context.set_event_timer(group, time_ms)?;
            }
        }
        self.replay(group, late, context)
    }

    fn event_timer_delay(&self) -> Option<Duration> {
        Some(Duration::from_millis(self.lateness.grace_ms.unsigned_abs()))
    }

    fn on_event_timer(
        &self,
        group: &Bytes,
        time_ms: i64,
        context: &mut Context<'_, Self>,
    ) -> Result<(), ProcessError> {
        let instant = Self::instant(group, time_ms, context)?;
        let Some(instant) = instant.filter(|it| it.time_ms == time_ms) else { return Ok(()) };

        let mut state = Self::decode(self.heads.get(context, group)?.as_ref())?;
        let state_before = encode(&state)?;
        context.put(&time_key(group, time_ms * 1000), &state_before)?;
        let results = self.results(&mut state, &instant);
        if encode(&state)? != state_before {
            self.set_head(group, (&state, time_ms), context)?;
        }
        results.iter().try_for_each(|result| forward_in_group(group, result, time_ms, context))
    }
}
