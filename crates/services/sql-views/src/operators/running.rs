//! Window functions that look back in event time: `lag`, `row_number` and running aggregates.

use std::collections::VecDeque;

use bytes::Bytes;
use keld_streams::{Context, Json, KeyValueStore, ProcessError, Processor, Record};
use serde::{Deserialize, Serialize};

use super::accumulator::{Accumulator, Call, Value};
use super::replay::RowFunction;
use super::time_order::{Event, Ordered, state_key};
use crate::changes::Change;

/// A window function.
#[derive(Debug)]
pub(crate) enum RunningCall {
    RowNumber,
    /// The [ordered](Value::ordered) argument of the row that is this many rows back.
    Lag(usize),
    Aggregate(Call, Frame),
}

/// The rows that an aggregate covers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Frame {
    /// All rows up to the last one with the same `ORDER BY` values. This is SQL's default.
    ThroughPeers,
    /// All rows up to the current one.
    ThroughRow,
    /// The current row, and this many before it.
    Preceding(usize),
}

/// The window functions of one `OVER` clause.
pub(crate) struct RunningCalls {
    pub(crate) calls: Vec<RunningCall>,
    /// The number of columns of the input.
    pub(crate) columns: usize,
    /// The time without a row after which a group starts again.
    pub(crate) keep_ms: Option<i64>,
}

/// Computes window functions over rows that arrive in time order. The first timer expires at once,
/// and the second after `keep_ms`.
///
/// The state has `group, NUL, position` → row, for the newest row and its peers until they are
/// complete.
pub(crate) struct Running {
    pub(crate) calls: RunningCalls,
    pub(crate) groups: KeyValueStore<Bytes, History>,
}

/// The summary of a group's earlier rows.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct History {
    /// The time and the order of the newest row.
    micros: i64,
    order: String,
    rows: i64,
    /// One per call.
    totals: Vec<Accumulator>,
    /// The arguments of the most recent rows, newest first.
    recent: VecDeque<Vec<Option<Value>>>,
}

impl Json for History {}

impl RunningCall {
    /// The number of rows before the current one whose arguments the call needs.
    fn rows_back(&self) -> usize {
        match self {
            Self::Lag(rows) | Self::Aggregate(_, Frame::Preceding(rows)) => *rows,
            _ => 0,
        }
    }
}

impl RunningCalls {
    fn add_to_totals(&self, frame: Frame, event: &Event, history: &mut History) {
        for ((call, total), argument) in
            self.calls.iter().zip(&mut history.totals).zip(&event.arguments)
        {
            if let (RunningCall::Aggregate(call, own), Some(argument)) = (call, argument)
                && *own == frame
            {
                total.count(call, argument, 1);
            }
        }
    }

    /// The JSON result of the call with this index, for the newest row of `history`.
    fn result(&self, index: usize, history: &History) -> String {
        let mut arguments = history.recent.iter().map(|row| row[index].as_ref());
        match &self.calls[index] {
            RunningCall::RowNumber => history.rows.to_string(),
            RunningCall::Lag(rows) => {
                arguments.nth(*rows).flatten().map_or("null", Value::ordered_json).to_owned()
            }
            RunningCall::Aggregate(call, Frame::Preceding(rows)) => {
                let mut total = Accumulator::default();
                arguments.take(rows + 1).flatten().for_each(|it| total.count(call, it, 1));
                total.result(call)
            }
            RunningCall::Aggregate(call, _) => history.totals[index].result(call),
        }
    }

    /// Makes `event` the newest row of `history`, which starts again after `keep_ms`.
    fn move_to(&self, event: &Event, history: &mut History) {
        if self.keep_ms.is_some_and(|it| event.timestamp() - history.micros / 1000 > it) {
            *history = History::default();
        }
        history.micros = event.micros;
        history.order.clone_from(&event.order);
    }

    /// Adds `peers` to `history`, and returns their results.
    fn add_peers(&self, peers: &[&Event], history: &mut History) -> Vec<Change> {
        let rows_back = self.calls.iter().map(RunningCall::rows_back).max().unwrap_or(0);
        // An unused count would keep a replay from ending early.
        let counts_rows = self.calls.iter().any(|it| matches!(it, RunningCall::RowNumber));
        history.totals.resize(self.calls.len(), Accumulator::default());
        for event in peers {
            self.add_to_totals(Frame::ThroughPeers, event, history);
        }

        let add = |event: &&Event| {
            history.rows += i64::from(counts_rows);
            history.recent.push_front(event.arguments.clone());
            self.add_to_totals(Frame::ThroughRow, event, history);
            let results: Vec<String> =
                (0..self.calls.len()).map(|index| self.result(index, history)).collect();
            history.recent.truncate(rows_back);
            event.extended(self.columns, &results)
        };
        peers.iter().map(add).collect()
    }
}

impl RowFunction for RunningCalls {
    type State = History;

    fn advance(&self, history: &mut History, rows: &[&Event]) -> Vec<Change> {
        let mut results = Vec::with_capacity(rows.len());
        for peers in rows.chunk_by(|a, b| (a.micros, &a.order) == (b.micros, &b.order)) {
            self.move_to(peers[0], history);
            results.extend(self.add_peers(peers, history));
        }
        results
    }
}

impl Running {
    /// Passes on the stored peers.
    fn flush(
        &self,
        key: &[u8],
        history: &mut History,
        context: &mut Context<'_, Self>,
    ) -> Result<(), ProcessError> {
        let peers = context.with_prefix(&state_key(key, ""))?;
        let events: Vec<&Event> = peers.iter().map(|(_, event)| event).collect();
        for ((entry, event), value) in peers.iter().zip(self.calls.add_peers(&events, history)) {
            context.remove(entry)?;
            context.forward(Record { key: &(), value: &value, timestamp: event.timestamp() })?;
        }
        Ok(())
    }
}

impl Processor for Running {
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
        let history = self.groups.get(context, key)?;
        match value {
            Ordered::Timer(timer) => {
                let Some(mut history) = history.filter(|it| it.micros / 1000 <= timestamp) else {
                    return Ok(());
                };
                self.flush(key, &mut history, context)?;
                match *timer {
                    0 => self.groups.put(context, key, &history),
                    _ => self.groups.remove(context, key),
                }
            }
            Ordered::Row(event) => {
                let mut history = history.unwrap_or_default();
                if (history.micros, &history.order) != (event.micros, &event.order) {
                    self.flush(key, &mut history, context)?;
                }
                self.calls.move_to(event, &mut history);
                context.put(&state_key(key, &event.position()), event)?;
                self.groups.put(context, key, &history)
            }
        }
    }
}
