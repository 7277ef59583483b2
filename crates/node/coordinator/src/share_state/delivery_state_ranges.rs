//! Delivery counts and states of a share partition's records, stored as ranges.

use super::partition_requests::StateBatch;
use keld_types::Offset;
use std::collections::BTreeMap;

/// The delivery count and delivery state of a record in a share partition. Values are ordered by
/// count and then by the state's numeric code. A record only moves forward in that order, so the
/// greater of two values is the more recent.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Delivery {
    count: i16,
    state: i8,
}

/// The delivery states of a share partition's records, by offset range. Maps each range's first
/// offset to its exclusive end offset and its delivery state.
///
/// Ranges do not overlap and adjacent ranges differ, so equal contents always give equal maps.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Deliveries(BTreeMap<i64, (i64, Delivery)>);

impl Deliveries {
    /// Builds the delivery state of each offset range from a list of state batches. Fails on an
    /// invalid offset range.
    pub(super) fn of(
        batches: impl IntoIterator<Item = StateBatch>,
        start_offset: Offset,
    ) -> Result<Self, String> {
        let mut deliveries = Self::default();
        for batch in batches {
            let (first, last) = (batch.first_offset.get(), batch.last_offset.get());
            let end = last.checked_add(1).filter(|_| first >= 0 && first <= last);
            let end = end.ok_or_else(|| format!("invalid offset range {first} to {last}"))?;
            let delivery = Delivery { count: batch.delivery_count, state: batch.delivery_state };
            deliveries.put(first, end, delivery);
        }
        deliveries.forget_before(start_offset);
        Ok(deliveries)
    }

    /// Merges in the delivery states of the offset ranges in `later`, which come from a more recent
    /// write.
    pub(super) fn merge(&mut self, later: &Self) {
        for (first, (end, delivery)) in &later.0 {
            self.put(*first, *end, *delivery);
        }
    }

    fn put(&mut self, first: i64, end: i64, new: Delivery) {
        // Re-split the ranges that the new one overlaps or touches. Their outer parts keep their
        // state.
        let before =
            self.0.range(..first).next_back().filter(|(_, (before_end, _))| *before_end >= first);
        let from = before.map_or(first, |(before_first, _)| *before_first);
        let met: Vec<i64> = self.0.range(from..=end).map(|(first, _)| *first).collect();
        let mut pieces: Vec<(i64, i64, Delivery)> = Vec::with_capacity(met.len() * 2 + 1);
        let mut add = |first: i64, end: i64, delivery: Delivery| match pieces.last_mut() {
            _ if first >= end => {}
            Some((_, last_end, last)) if *last_end == first && *last == delivery => *last_end = end,
            _other => pieces.push((first, end, delivery)),
        };
        let mut next = first;
        for old_first in met {
            let Some((old_end, old)) = self.0.remove(&old_first) else { continue };
            add(old_first, old_end.min(first), old);
            add(next, old_first.min(end), new);
            add(old_first.max(first), old_end.min(end), old.max(new));
            add(old_first.max(end), old_end, old);
            next = next.max(old_end.min(end));
        }
        add(next, end, new);
        self.0.extend(pieces.into_iter().map(|(first, end, delivery)| (first, (end, delivery))));
    }

    /// Drops the delivery state of all offsets below `start_offset`.
    pub(super) fn forget_before(&mut self, start_offset: Offset) {
        let start = start_offset.get();
        while let Some(first) = self.0.first_entry().filter(|first| *first.key() < start) {
            let (end, delivery) = first.remove();
            if end > start {
                self.0.insert(start, (end, delivery));
            }
        }
    }

    pub(super) fn batches(&self) -> impl Iterator<Item = StateBatch> + '_ {
        self.0.iter().map(|(first, (end, delivery))| StateBatch {
            first_offset: Offset::new(*first),
            last_offset: Offset::new(end - 1),
            delivery_state: delivery.state,
            delivery_count: delivery.count,
        })
    }
}
