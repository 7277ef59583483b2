//! Sliding window aggregations: one window ends at each record and one starts just after it.
//!
//! Both bounds are inclusive, and empty windows do not exist. A record updates the windows that
//! contain it. It can also create the window that ends at it, the one that starts after the
//! previous record, and the one that starts after it if later records exist. Results and their
//! order match Kafka Streams.

use super::WindowOperator;
use crate::record_forwarding::{OperatorResult, Record};
use crate::serdes::Data;
use crate::store::{Entry, window_key};
use crate::task_state::{State, StateError};
use crate::window::Window;

/// The stored state of one sliding window, as `(timestamp of its latest record, aggregate)`.
type Sum<A> = (i64, A);

/// The stored data that a sliding window aggregation looks up before it adds a record: the nearby
/// windows of the record's key, and the timestamp of that key's previous record.
struct Neighbours<A> {
    /// The start times of the sliding windows that already exist near the record that is being
    /// aggregated, for that record's key.
    starts: Vec<i64>,
    /// The timestamp of the latest earlier record that has the same key as the record being added
    /// to the sliding windows.
    previous: Option<i64>,
    /// The timestamp and aggregate of the last sliding window that ends before the record being
    /// added. That record opens a new window that ends at its own timestamp, and the new window
    /// starts with this aggregate.
    left: Option<Sum<A>>,
    /// The timestamp and aggregate of the latest sliding window that contains the record being
    /// added. If a new window opens just after that record, it starts with this aggregate.
    right: Option<Sum<A>>,
}

/// The record being aggregated, with its serialized key.
struct CurrentRecord<'r, K, V> {
    record: Record<'r, K, V>,
    key: &'r [u8],
    /// The sliding windows that end before this timestamp are closed and accept no more records.
    closed: i64,
}

impl<K: Data, V: Data, A: Data> WindowOperator<K, V, A> {
    pub(super) fn slide(&self, state: &mut State, record: Record<'_, K, V>) -> OperatorResult {
        let key = state.raw(record.key)?;
        let time = record.timestamp;
        let (before, now) = state.store_mut(self.store).see(time);
        let closed = now - self.grace;
        if time + self.size < closed {
            state.drop_late();
            return Ok(());
        }
        let taken = CurrentRecord { record, key: &key, closed };
        if time < self.size {
            self.slide_early(state, &taken)?;
        } else {
            self.slide_on(state, &taken)?;
        }
        let first = if before < 0 { 0 } else { before - self.grace - self.size };
        self.emit_closed(state, first, closed - self.size - 1)
    }

    /// Returns the stored sliding windows of `key` whose start time is in `from..=to`, latest
    /// first.
    fn found(
        &self,
        state: &State,
        key: &[u8],
        from: i64,
        to: i64,
    ) -> Result<Vec<(i64, Sum<A>)>, StateError> {
        let found = state.checked(self.store, state.stores[self.store.0].windows(key, from, to))?;
        let read = |(start, entry): (i64, Entry)| {
            Ok((start, (entry.time, state.read(self.store, &entry.value)?)))
        };
        found.into_iter().rev().map(read).collect()
    }

    fn slide_on(&self, state: &mut State, taken: &CurrentRecord<'_, K, V>) -> OperatorResult {
        let time = taken.record.timestamp;
        let mut near = Neighbours { starts: Vec::new(), previous: None, left: None, right: None };
        let (mut has_left, mut has_right) = (false, false);
        for (start, sum) in self.found(state, taken.key, time - 2 * self.size, time + 1)? {
            near.starts.push(start);
            let (end, latest) = (start + self.size, sum.0);
            if start == time + 1 {
                has_right = true;
            } else if end > time {
                near.right.get_or_insert_with(|| sum.clone());
                self.take_into(state, taken, start, Some(sum))?;
            } else if end == time {
                has_left = true;
                self.take_into(state, taken, start, Some(sum))?;
                if latest >= time {
                    // An earlier record with this timestamp has already created all the windows.
                    return Ok(());
                }
                near.previous = Some(latest);
            } else {
                near.previous = Some(latest);
                near.left = Some(sum);
                break;
            }
        }
        self.begin_after_previous(state, taken, &near)?;
        if !has_left {
            let is_shared = near.previous.is_some_and(|previous| previous >= time - self.size);
            let left = near.left.take().filter(|_| is_shared).map(|(_, sum)| (time, sum));
            self.take_into(state, taken, time - self.size, left)?;
        }
        self.begin_after(state, taken, near.right.filter(|_| !has_right))
    }

    /// Adds a record to a sliding window aggregation, in the special case that its timestamp is
    /// less than the window size. A window normally ends at each record, but this one would start
    /// before the Unix epoch. All such records therefore share the window that starts at time 0.
    fn slide_early(&self, state: &mut State, taken: &CurrentRecord<'_, K, V>) -> OperatorResult {
        let time = taken.record.timestamp;
        let mut near = Neighbours { starts: Vec::new(), previous: None, left: None, right: None };
        let mut has_right = false;
        let mut found = self.found(state, taken.key, 0, time + 1)?;
        found.reverse();
        for (start, sum) in found {
            near.starts.push(start);
            if start == 0 {
                near.previous = Some(sum.0).filter(|latest| *latest < time);
                near.left = Some(sum);
            } else if start <= time {
                near.right = Some(sum.clone());
                self.take_into(state, taken, start, Some(sum))?;
            } else {
                has_right = true;
            }
        }
        if near.right.is_none() {
            near.right = near.left.clone().filter(|(latest, _)| *latest > time);
        }
        let right = near.right.take().filter(|_| !has_right);
        self.begin_after(state, taken, right)?;
        if let Some(previous) = near.previous
            && !near.starts.contains(&(previous + 1))
        {
            self.take_into(state, taken, previous + 1, None)?;
        }
        self.take_into(state, taken, 0, near.left)
    }

    /// Adds the record `taken` to the sliding window that begins at `start`, whose aggregate so far
    /// is `sum`. If that window has closed, the record counts as late instead.
    fn take_into(
        &self,
        state: &mut State,
        taken: &CurrentRecord<'_, K, V>,
        start: i64,
        sum: Option<Sum<A>>,
    ) -> OperatorResult {
        let window = Window { start, end: start + self.size };
        if window.end < taken.closed {
            state.drop_late();
            return Ok(());
        }
        self.update(state, taken.record, taken.key, window, sum)
    }

    /// Creates the sliding window that starts just after the key's previous record, if that window
    /// contains the current record.
    fn begin_after_previous(
        &self,
        state: &mut State,
        taken: &CurrentRecord<'_, K, V>,
        near: &Neighbours<A>,
    ) -> OperatorResult {
        let Some(start) = near.previous.map(|previous| previous + 1) else { return Ok(()) };
        if near.starts.contains(&start) || start + self.size < taken.record.timestamp {
            return Ok(());
        }
        self.take_into(state, taken, start, None)
    }

    /// Creates the sliding window that starts just after the current record, if that window
    /// contains later records.
    fn begin_after(
        &self,
        state: &mut State,
        taken: &CurrentRecord<'_, K, V>,
        right: Option<Sum<A>>,
    ) -> OperatorResult {
        let Record { key, timestamp, .. } = taken.record;
        let Some((latest, sum)) = right.filter(|(latest, _)| *latest > timestamp) else {
            return Ok(());
        };
        let start = timestamp + 1;
        let window = Window { start, end: start + self.size };
        state.put(self.store, &window_key(taken.key, start, 0), latest, &sum)?;
        self.emit(state, key, window, (None, &sum), latest)
    }
}
