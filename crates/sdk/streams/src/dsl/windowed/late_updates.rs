//! Updates the results of closed windows with late records (`GroupedWindows::update_late`).
//!
//! Open windows are scanned by time, so they stay in memory. A window that closes is copied to a
//! second store, which only late records read, and which can therefore move to disk.

use super::{GroupedWindows, WindowAggregation, WindowOperator, closed_starts, windowed};
use crate::dsl::Topology;
use crate::record_forwarding::{Change, OperatorResult, Record};
use crate::serdes::Data;
use crate::store::{Kind, StoreOptions, window_key};
use crate::task_state::{State, StoreId};
use crate::topology_graph::{NodeId, StorePlan, Types};
use crate::window::{Window, Windowed, millis};
use std::sync::Arc;
use std::time::Duration;

/// The store of an aggregation's closed windows.
#[derive(Clone, Copy, Debug)]
pub(super) struct ClosedWindows {
    store: StoreId,
    lateness: i64,
}

impl<K: Data, V: Data> GroupedWindows<'_, K, V> {
    /// Like [`on_close`](Self::on_close), but a record that arrives up to `lateness` after its
    /// window closed emits the window's result again.
    ///
    /// This needs tumbling or hopping windows, and [`Topology::use_watermarks`]. Closed windows are
    /// kept in the store `<name>-closed`.
    #[must_use]
    pub fn update_late(self, lateness: Duration) -> Self {
        Self { is_final: true, lateness: millis(lateness), ..self }
    }
}

impl ClosedWindows {
    /// Whether a window with this `end` accepts records once all up to `closed_end` have closed.
    pub(super) fn keeps(self, end: i64, closed_end: i64) -> bool {
        end.saturating_add(self.lateness) > closed_end
    }
}

impl<K: Data, A: Data> WindowAggregation<K, A> {
    /// Adds the store of the closed windows, and makes the watermark fill it.
    pub(super) fn keep_closed(
        &mut self,
        topology: &Topology,
        node: NodeId,
        name: &str,
        lateness: i64,
    ) {
        let Self { store: open, size, grace, .. } = *self;
        let name = format!("{name}-closed");
        let retention = size.saturating_add(grace).saturating_add(lateness);
        let options = StoreOptions::new(Kind::Windows { retention });

        let mut plan = topology.plan();
        let store = plan.store(StorePlan::new(&name, options, Types::of_windows::<K, A>(), node));
        plan.watermarked.insert(name.clone());
        plan.needs_watermarks.push(name);
        let closed = ClosedWindows { store, lateness };
        self.closed = Some(closed);

        let out = Arc::clone(&self.out);
        let close = move |state: &mut State, before: i64, now: i64| -> OperatorResult {
            let (first, last) = closed_starts(before, now, size, grace);
            for (at, entry) in state.store_mut(open).between(first.max(0), last) {
                let Some(key) = windowed::<K>(state, open, &at, size)? else { continue };
                if closed.keeps(key.window.end, now - grace) {
                    state.store_mut(store).put(&at, entry.time, &entry.value);
                }
                let new: A = state.read(open, &entry.value)?;
                let change = Change { old: None, new: Some(&new), timestamp: entry.time };
                out.send(state, &key, change)?;
            }
            Ok(())
        };
        // Sliding windows have no such entry, and are rejected for their use of watermarks.
        if let Some(windows) = plan.fixed_windows.iter_mut().find(|it| it.store == open) {
            windows.close = Arc::new(close);
        }
    }
}

impl<K: Data, V: Data, A: Data> WindowOperator<K, V, A> {
    /// Adds `record` to a closed window, and emits the old and the new result.
    pub(super) fn update_closed(
        &self,
        state: &mut State,
        closed: ClosedWindows,
        record: Record<'_, K, V>,
        key: &[u8],
        window: Window,
    ) -> OperatorResult {
        let at = window_key(key, window.start, 0);
        let (time, old) = state.get::<A>(closed.store, &at)?.unzip();
        let timestamp = time.map_or(record.timestamp, |time| record.timestamp.max(time));

        let mut new = old.clone();
        (self.add)(record.key, record.value, &mut new);
        let Some(new) = new else { return Ok(()) };
        state.put(closed.store, &at, timestamp, &new)?;

        let key = Windowed { key: record.key.clone(), window };
        self.out.send(state, &key, Change { old: old.as_ref(), new: Some(&new), timestamp })
    }
}
