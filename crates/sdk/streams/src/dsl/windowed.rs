//! Windowed aggregations.
//!
//! A window closes when stream time, or the watermark if the topology uses watermarks, passes its
//! end plus the grace period. Records for a closed window are counted as late and set aside.

use super::Topology;
use super::stream::Stream;
use super::table::{Row, Table, emit_changes};
use crate::record_forwarding::{Change, Downstream, OperatorResult, Record, Update};
use crate::serdes::Data;
use crate::store::{Kind, StoreOptions, window_key, window_of};
use crate::task_state::{State, StateError, StoreId};
use crate::topology_graph::{FixedWindowPlan, NodeId, StorePlan, Types};
use crate::window::{Fixed, Window, Windowed, Windows, millis};
use std::fmt;
use std::sync::Arc;

mod late_updates;
mod sessions;
mod sliding;

use late_updates::ClosedWindows;
pub use sessions::GroupedSessions;
pub(super) use sessions::SessionAggregation;

pub(super) type Results<K, A> = Downstream<Update<Windowed<K>, A>>;

/// Adds a record to a window's aggregate.
type Add<K, V, A> = dyn Fn(&K, &V, &mut Option<A>) + Send + Sync;

/// A grouped stream divided into time windows and ready for aggregation.
#[derive(Clone, Debug)]
pub struct GroupedWindows<'t, K, V> {
    stream: Stream<'t, K, V>,
    windows: Windows,
    is_final: bool,
    reports_late: bool,
    /// How long a closed window accepts records, in milliseconds.
    lateness: i64,
}

impl<'t, K: Data, V: Data> GroupedWindows<'t, K, V> {
    pub(super) fn new(stream: Stream<'t, K, V>, windows: Windows) -> Self {
        Self { stream, windows, is_final: false, reports_late: true, lateness: 0 }
    }

    /// Emits each window's result once, when the window closes, instead of on every update.
    #[must_use]
    pub fn on_close(self) -> Self {
        Self { is_final: true, ..self }
    }

    /// Drops the late records of tumbling or hopping windows without counting or keeping them, for
    /// a stream whose late records another aggregation reports.
    #[must_use]
    pub fn ignore_late(self) -> Self {
        Self { reports_late: false, ..self }
    }

    /// Counts the records of each key and window. `name` names the state store.
    pub fn count(&self, name: &str) -> Table<'t, Windowed<K>, u64> {
        self.aggregate(name, || 0, |_, _, count| *count += 1)
    }

    /// Reduces the values of each key and time window to one: the first value is the initial
    /// result, and `add` combines each later value with it. `name` names the state store.
    pub fn reduce(
        &self,
        name: &str,
        add: impl Fn(&mut V, &V) + Send + Sync + 'static,
    ) -> Table<'t, Windowed<K>, V> {
        self.fold(name, move |_, value, sum| match sum {
            Some(sum) => add(sum, value),
            None => *sum = Some(value.clone()),
        })
    }

    /// Aggregates the records of each key and time window. `start` creates the initial aggregate,
    /// and `add` adds a record to it. `name` names the state store.
    pub fn aggregate<A: Data>(
        &self,
        name: &str,
        start: impl Fn() -> A + Send + Sync + 'static,
        add: impl Fn(&K, &V, &mut A) + Send + Sync + 'static,
    ) -> Table<'t, Windowed<K>, A> {
        self.fold(name, move |key, value, sum| add(key, value, sum.get_or_insert_with(&start)))
    }

    fn fold<A: Data>(
        &self,
        name: &str,
        add: impl Fn(&K, &V, &mut Option<A>) + Send + Sync + 'static,
    ) -> Table<'t, Windowed<K>, A> {
        let stream = self.stream.by_key(name);
        let topology = stream.topology;
        let node = topology.step(&format!("aggregate {name}"), &[stream.node]);
        let (table, mut place) =
            WindowAggregation::new(topology, node, name, self.windows, self.is_final);
        place.reports_late = self.reports_late;
        if self.lateness > 0 {
            place.keep_closed(topology, node, name, self.lateness);
        }
        place.feed(&stream, add);
        table
    }
}

/// The state store and the downstream operators of a time window aggregation. In a cogroup, several
/// streams share them.
pub(super) struct WindowAggregation<K, A> {
    store: StoreId,
    out: Arc<Results<K, A>>,
    is_final: bool,
    reports_late: bool,
    closed: Option<ClosedWindows>,
    windows: Windows,
    size: i64,
    advance: i64,
    grace: i64,
}

impl<K: Data, A: Data> WindowAggregation<K, A> {
    pub(super) fn new<'t>(
        topology: &'t Topology,
        node: NodeId,
        name: &str,
        windows: Windows,
        is_final: bool,
    ) -> (Table<'t, Windowed<K>, A>, Self) {
        let (size, grace) = match windows {
            Windows::Tumbling { size, grace } | Windows::Hopping { size, grace, .. } => {
                (millis(size), millis(grace))
            }
            Windows::Sliding { difference, grace } => (millis(difference), millis(grace)),
        };
        let advance = match windows {
            Windows::Hopping { advance, .. } => millis(advance),
            Windows::Tumbling { .. } | Windows::Sliding { .. } => size,
        };
        if size <= 0 || advance <= 0 || advance > size {
            topology.problem(format!(
                "the windows of `{name}` have size {size} ms and advance {advance} ms: both must be \
                 positive, and the advance must not exceed the size"
            ));
        }
        let is_sliding = matches!(windows, Windows::Sliding { .. });
        // A sliding window is derived from windows that started up to twice its size earlier.
        let retention = if is_sliding { 2 * size } else { size }.saturating_add(grace);
        let shape = StoreOptions::new(Kind::Windows { retention }).timed(is_final);
        let shape = if is_sliding { shape.sorted() } else { shape };
        let types = Types::of_windows::<K, A>();
        let store = topology.plan().store(StorePlan::new(name, shape, types, node));
        let view = move |state: &mut State, key: &Windowed<K>| -> Row<A> {
            let at = window_key(&state.raw(&key.key)?, key.window.start, 0);
            Ok(state.get(store, &at)?)
        };
        let (mut table, out) = Table::new(topology, node, Arc::new(view));
        table.closes_after = Some(grace);
        if !is_final {
            emit_changes(topology, store, &out, move |state, at| windowed(state, store, at, size));
        }
        if !is_sliding {
            let out = Arc::clone(&out);
            let close = move |state: &mut State, before: i64, now: i64| match is_final {
                true => {
                    emit_final(state, store, &out, size, closed_starts(before, now, size, grace))
                }
                false => Ok(()),
            };
            let close = Arc::new(close);
            let windows = FixedWindowPlan { store, watermark_store: None, close };
            topology.plan().fixed_windows.push(windows);
        } else if is_final {
            let out = Arc::clone(&out);
            topology.on_time_limit(store, move |state, before, now| {
                emit_final(
                    state,
                    store,
                    &out,
                    size,
                    (before - grace - size, now - grace - size - 1),
                )
            });
        }
        let (reports_late, closed) = (true, None);
        (table, Self { store, out, is_final, reports_late, closed, windows, size, advance, grace })
    }

    /// Adds an operator to the topology that aggregates the records of `stream` into this
    /// aggregation's time windows.
    pub(super) fn feed<V: Data>(
        &self,
        stream: &Stream<'_, K, V>,
        add: impl Fn(&K, &V, &mut Option<A>) + Send + Sync + 'static,
    ) {
        let Self { store, is_final, reports_late, closed, size, grace, .. } = *self;
        let (out, add) = (Arc::clone(&self.out), Arc::new(add));
        let windows =
            WindowOperator { store, out, add, is_final, reports_late, closed, size, grace };
        if let Windows::Sliding { .. } = self.windows {
            stream.attach(move |state, record| windows.slide(state, record));
        } else {
            // A zero advance is a topology error, so the clamp never takes effect at runtime.
            let fixed = Fixed { size, advance: self.advance.max(1), grace };
            stream.attach(move |state, record| windows.add_fixed(state, record, fixed));
        }
    }
}

/// Decodes a window store key into the record key and its window.
fn windowed<K: Data>(
    state: &State,
    store: StoreId,
    at: &[u8],
    size: i64,
) -> Result<Option<Windowed<K>>, StateError> {
    let Some((key, start)) = window_of(at) else { return Ok(None) };
    let window = Window { start, end: start + size };
    Ok(Some(Windowed { key: state.read(store, key)?, window }))
}

/// The operator that aggregates one stream into time windows.
struct WindowOperator<K, V, A> {
    store: StoreId,
    out: Arc<Results<K, A>>,
    add: Arc<Add<K, V, A>>,
    is_final: bool,
    reports_late: bool,
    closed: Option<ClosedWindows>,
    size: i64,
    grace: i64,
}

impl<K: Data, V: Data, A: Data> WindowOperator<K, V, A> {
    fn add_fixed(
        &self,
        state: &mut State,
        record: Record<'_, K, V>,
        windows: Fixed,
    ) -> OperatorResult {
        let key = state.raw(record.key)?;
        let (before, now) = state.store_mut(self.store).see(record.timestamp);
        let closed = now - windows.grace;
        for window in windows.at(record.timestamp) {
            if window.end <= closed {
                match self.closed.filter(|it| it.keeps(window.end, closed)) {
                    Some(kept) => self.update_closed(state, kept, record, &key, window)?,
                    None if self.reports_late => state.drop_late(),
                    None => {}
                }
                continue;
            }
            let old = state.get::<A>(self.store, &window_key(&key, window.start, 0))?;
            self.update(state, record, &key, window, old)?;
        }
        let (first, last) = closed_starts(before, now, self.size, windows.grace);
        self.emit_closed(state, first, last)
    }

    /// Adds `record` to the aggregate of the time window `window`. `old` is the window's stored
    /// timestamp and aggregate, or `None` for a new window.
    fn update(
        &self,
        state: &mut State,
        record: Record<'_, K, V>,
        key: &[u8],
        window: Window,
        old: Option<(i64, A)>,
    ) -> OperatorResult {
        let (time, mut new) = old.unzip();
        let timestamp = time.map_or(record.timestamp, |time| record.timestamp.max(time));
        let old = if self.emits_immediately(state) { new.clone() } else { None };
        (self.add)(record.key, record.value, &mut new);
        let Some(new) = new else { return Ok(()) };
        state.put(self.store, &window_key(key, window.start, 0), timestamp, &new)?;
        self.emit(state, record.key, window, (old.as_ref(), &new), timestamp)
    }

    /// Whether the windowed aggregation emits each update immediately, rather than at a commit or
    /// when the window closes.
    fn emits_immediately(&self, state: &State) -> bool {
        !self.is_final && !state.config.emits_on_commit
    }

    fn emit(
        &self,
        state: &mut State,
        key: &K,
        window: Window,
        (old, new): (Option<&A>, &A),
        timestamp: i64,
    ) -> OperatorResult {
        if !self.emits_immediately(state) {
            return Ok(());
        }
        let key = Windowed { key: key.clone(), window };
        self.out.send(state, &key, Change { old, new: Some(new), timestamp })
    }

    /// Emits the final results of the time windows whose start is in `first..=last`, if the
    /// aggregation is set to emit only when a window closes (`on_close`).
    fn emit_closed(&self, state: &mut State, first: i64, last: i64) -> OperatorResult {
        match self.is_final {
            true => emit_final(state, self.store, &self.out, self.size, (first, last)),
            false => Ok(()),
        }
    }
}

/// Returns the first and the last start of the tumbling or hopping windows that close when time
/// advances from `before` to `now`. Ends are exclusive, so a window is closed once time reaches its
/// end plus the grace period.
fn closed_starts(before: i64, now: i64, size: i64, grace: i64) -> (i64, i64) {
    let first = if before < 0 { 0 } else { before - grace - size + 1 };
    (first, now - grace - size)
}

/// Emits the results of the windows in `store` whose start is in `first..=last`.
fn emit_final<K: Data, A: Data>(
    state: &mut State,
    store: StoreId,
    out: &Results<K, A>,
    size: i64,
    (first, last): (i64, i64),
) -> OperatorResult {
    for (key, entry) in state.store_mut(store).between(first.max(0), last) {
        let Some(key) = windowed(state, store, &key, size)? else { continue };
        let new: A = state.read(store, &entry.value)?;
        out.send(state, &key, Change { old: None, new: Some(&new), timestamp: entry.time })?;
    }
    Ok(())
}

impl<K, V, A> fmt::Debug for WindowOperator<K, V, A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WindowOperator").field("store", &self.store).finish_non_exhaustive()
    }
}

impl<K, A> fmt::Debug for WindowAggregation<K, A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WindowAggregation").field("store", &self.store).finish_non_exhaustive()
    }
}
