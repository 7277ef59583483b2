//! A state store's stream time and watermark, which decide when its windows close.

use super::{Counters, Kind, Store, window_of};

impl Store {
    /// Records that the state store's operator has seen a record with the timestamp `time`. Returns
    /// its stream time before and after this call: the largest timestamp so far, up to the limit.
    /// With a watermark, which records do not advance, returns that twice.
    pub(crate) fn see(&mut self, time: i64) -> (i64, i64) {
        if let Some(watermark) = self.counters.watermark {
            return (watermark, watermark);
        }
        let before = self.counters.seen;
        self.counters.seen = before.max(time);
        (before.min(self.counters.limit), self.counters.seen.min(self.counters.limit))
    }

    /// The largest timestamp so far, whatever the limit.
    pub(crate) fn newest_time(&self) -> i64 {
        self.counters.seen.max(self.counters.latest)
    }

    pub(crate) fn time_limit(&self) -> i64 {
        self.counters.limit
    }

    /// Gives a restored store the limit of its stream time.
    pub(crate) fn load_time_limit(&mut self, limit: i64) {
        self.counters.limit = limit;
        self.counters_before = self.counters;
    }

    /// Raises the limit, which never decreases. Returns the stream time before and after this call.
    pub(crate) fn raise_time_limit(&mut self, limit: i64) -> (i64, i64) {
        let Counters { seen, limit: before, .. } = self.counters;
        self.counters.limit = before.max(limit);
        (seen.min(before), seen.min(self.counters.limit))
    }

    /// Makes a restored window store follow a watermark. Without a `persisted` one, the store is
    /// new or has followed stream time so far, and continues from there.
    pub(crate) fn load_watermark(&mut self, persisted: Option<i64>) {
        let stream_time = self.counters.seen.min(self.counters.limit);
        self.counters.watermark = Some(persisted.unwrap_or(stream_time));
        self.counters_before = self.counters;
    }

    /// The watermark of a store that follows one.
    pub(crate) fn watermark(&self) -> Option<i64> {
        self.counters.watermark
    }

    /// Whether the watermark has closed the fixed window that begins at `start`.
    pub(crate) fn is_behind_watermark(&self, start: i64) -> bool {
        let closed = self.counters.watermark.zip(self.shape.kind.retention());
        closed.is_some_and(|(watermark, retention)| start.saturating_add(retention) <= watermark)
    }

    /// Advances the watermark, which never decreases. Returns it before and after this call.
    pub(crate) fn advance_watermark(&mut self, watermark: i64) -> (i64, i64) {
        let before = self.counters.watermark.unwrap_or(self.counters.seen);
        self.counters.watermark = Some(before.max(watermark));
        (before, before.max(watermark))
    }

    /// The watermark at which the next `count` open windows of this store have closed. It is too low
    /// if some of them have been rolled back.
    pub(crate) fn watermark_to_close(&self, count: usize) -> Option<i64> {
        // The retention of fixed windows is their size plus the grace period.
        let Kind::Windows { retention } = self.shape.kind else { return None };
        let closed_start = self.counters.watermark?.saturating_sub(retention);
        let mut closed = 0;
        let (start, _) =
            self.by_time.range(closed_start.saturating_add(1)..).find(|(_, keys)| {
                closed += keys.len();
                closed >= count
            })?;
        Some(start.saturating_add(retention))
    }

    /// Whether `key` is a window with a final result that the watermark has closed, and that the
    /// next commit drops.
    pub(super) fn is_closed_window(&self, key: &[u8]) -> bool {
        matches!(self.shape.kind, Kind::Windows { .. })
            && self.shape.is_timed
            && self.counters.watermark.is_some()
            && window_of(key).is_some_and(|(_, start)| start < self.horizon().saturating_sub(1))
    }
}
