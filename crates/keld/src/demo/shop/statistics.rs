//! The statistics of the web shop demo, computed only from consumed records.

use std::collections::{BTreeMap, BTreeSet};

use keld_client::ConsumerRecord;
use serde_json::Value;

use super::TOPICS;

/// A shopping cart counts as abandoned after this many milliseconds without activity.
const ABANDONED_AFTER_MS: i64 = 3 * MINUTE_MS;

/// When more than `CARTS_MAX` shopping carts are tracked, those that have been idle for this many
/// milliseconds are dropped.
const FORGOTTEN_AFTER_MS: i64 = 60 * MINUTE_MS;

pub(super) const MINUTE_MS: i64 = 60_000;

#[derive(Clone, Copy, Debug)]
struct Cart {
    cents: u64,
    touched_ms: i64,
}

/// Running totals of orders, searches and carts.
#[derive(Debug, Default)]
pub(super) struct Statistics {
    read: [u64; 3],
    orders: u64,
    cents: u64,
    /// Revenue in cents, by minute since the Unix epoch.
    minutes: BTreeMap<i64, u64>,
    searches: BTreeMap<String, u64>,
    carts: BTreeMap<u64, Cart>,
    /// The IDs of the shopping carts that have been ordered. They are remembered because a cart's
    /// click events may be consumed after its order.
    paid: BTreeSet<u64>,
}

impl Statistics {
    /// Returns the number of events consumed from each of the web shop's three topics.
    pub(super) fn read(&self) -> [u64; 3] {
        self.read
    }

    /// The number of orders and their total in cents.
    pub(super) fn orders(&self) -> (u64, u64) {
        (self.orders, self.cents)
    }

    pub(super) fn take(&mut self, record: &ConsumerRecord) {
        let topic = record.partition.topic.as_str();
        let Some(at) = TOPICS.iter().position(|name| *name == topic) else { return };
        self.read[at] += 1;
        let event: Value =
            serde_json::from_slice(record.value.as_deref().unwrap_or_default()).unwrap_or_default();
        self.count(at, &event, record.timestamp);
    }

    fn count(&mut self, topic: usize, event: &Value, at_ms: i64) {
        let Some(cart) = event["cart"].as_u64() else { return };
        let cents = event["cents"].as_u64().unwrap_or_default();
        match topic {
            0 => {
                self.orders += 1;
                self.cents += cents;
                *self.minutes.entry(at_ms.div_euclid(MINUTE_MS)).or_default() += cents;
                self.carts.remove(&cart);
                self.paid.insert(cart);
            }
            1 => {
                let query = event["query"].as_str().unwrap_or_default();
                *self.searches.entry(query.to_owned()).or_default() += 1;
            }
            _ if self.paid.contains(&cart) => {}
            _ => {
                let known = self.carts.entry(cart).or_insert(Cart { cents: 0, touched_ms: at_ms });
                known.cents += cents;
                known.touched_ms = known.touched_ms.max(at_ms);
            }
        }
        if self.carts.len() + self.paid.len() > CARTS_MAX {
            self.carts.retain(|_, cart| cart.touched_ms > at_ms - FORGOTTEN_AFTER_MS);
            // Cart ids are increasing, so this drops the oldest.
            while self.paid.len() > CARTS_MAX / 2 {
                self.paid.pop_first();
            }
        }
    }

    /// Revenue of the last `count` minutes, oldest first, including the current one.
    pub(super) fn minutes(&self, now_ms: i64, count: i64) -> Vec<(i64, u64)> {
        let now = now_ms.div_euclid(MINUTE_MS);
        let cents = |minute| self.minutes.get(&minute).copied().unwrap_or_default();
        (now - count + 1..=now).map(|minute| (minute, cents(minute))).collect()
    }

    /// The most frequent search queries.
    pub(super) fn top_searches(&self, count: usize) -> Vec<(&str, u64)> {
        let mut all: Vec<(&str, u64)> =
            self.searches.iter().map(|(query, count)| (query.as_str(), *count)).collect();
        all.sort_by_key(|(query, count)| (std::cmp::Reverse(*count), *query));
        all.truncate(count);
        all
    }

    /// The number of non-empty abandoned carts, and their total in cents.
    pub(super) fn abandoned_carts(&self, now_ms: i64) -> (u64, u64) {
        let left = self.carts.values();
        let left =
            left.filter(|cart| cart.cents > 0 && cart.touched_ms <= now_ms - ABANDONED_AFTER_MS);
        left.fold((0, 0), |(count, cents), cart| (count + 1, cents + cart.cents))
    }
}

/// When more than this many shopping carts are tracked, those that have long been idle are dropped.
const CARTS_MAX: usize = 200_000;

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::visitor_simulator::{Event, Site};
    use super::*;

    #[test]
    fn unpaid_carts_become_abandoned() {
        let mut statistics = Statistics::default();
        let add = |cart: u64| json!({ "cart": cart, "action": "add", "cents": 500 });
        statistics.count(2, &add(1), 0);
        statistics.count(2, &add(2), 0);
        statistics.count(2, &json!({ "cart": 3, "action": "look" }), 0);
        statistics.count(0, &json!({ "cart": 2, "order": 1, "cents": 500 }), MINUTE_MS);
        // Clicks are in another topic, so one can arrive after its order.
        statistics.count(2, &add(2), 0);
        assert_eq!(statistics.abandoned_carts(MINUTE_MS), (0, 0));
        assert_eq!(statistics.abandoned_carts(ABANDONED_AFTER_MS), (1, 500));
        assert_eq!(statistics.minutes(2 * MINUTE_MS, 3), [(0, 0), (1, 500), (2, 0)]);
        assert_eq!(statistics.orders(), (1, 500));
    }

    #[test]
    fn the_simulation_is_deterministic_and_its_totals_match() {
        let day = |seed| -> Vec<Event> {
            let mut site = Site::new(seed, 0);
            (0..200).flat_map(|_| site.tick(6_000)).collect()
        };
        let events = day(7);
        assert_eq!(events, day(7));
        assert_ne!(events, day(9));
        let mut statistics = Statistics::default();
        for event in &events {
            statistics.count(event.topic(), &event.to_json(), 0);
        }
        let paid = events.iter().filter_map(|event| match event {
            Event::Order { cents, .. } => Some(*cents),
            _ => None,
        });
        let paid: Vec<u64> = paid.collect();
        assert!(paid.len() > 20, "{}", paid.len());
        assert_eq!(statistics.orders(), (paid.len() as u64, paid.iter().sum()));
    }
}
