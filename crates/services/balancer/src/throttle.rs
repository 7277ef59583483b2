//! Adapts the copy rate to the latency of producers, by additive increase and multiplicative
//! decrease.

use std::collections::BTreeMap;
use std::time::Duration;

use keld_types::BrokerId;
use serde::{Deserialize, Serialize};

/// The minimum time between two changes of the replication throttle. Each change writes a record to
/// the metadata log.
const WINDOW_MIN: Duration = Duration::from_secs(2);

/// If a latency measurement window still has too few requests after this time, the cluster counts
/// as having no producers.
const WINDOW_MAX: Duration = Duration::from_secs(10);

/// The minimum number of produce requests in a measurement window for its p99 latency to be
/// meaningful.
const REQUESTS_MIN: u64 = 50;

/// Producers count as slowed down by replica copying if their p99 latency exceeds this multiple of
/// its baseline.
const SLOWDOWN_MAX: f64 = 1.25;

/// A rise in the p99 produce latency of less than this many milliseconds is ignored as noise, even
/// if it is large relative to the baseline.
const NOISE_MS: f64 = 0.5;

/// The weight of the newest measurement window in the moving average that forms the baseline p99
/// produce latency.
const BASELINE_WEIGHT: f64 = 0.2;

/// A broker's Produce requests since it started, by latency.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct LatencyHistogram {
    /// Each bucket's upper bound in milliseconds and its number of requests, fastest first.
    pub buckets: Vec<(f64, u64)>,
}

impl LatencyHistogram {
    fn requests(&self) -> u64 {
        self.buckets.iter().map(|(_, count)| count).sum()
    }

    /// Adds to each bucket the number of requests that a broker counted between two readings of its
    /// cumulative histogram, `before` and `now`.
    fn add(&mut self, now: &Self, before: Option<&Self>) {
        // A broker's counts start anew when it restarts.
        let before = before.filter(|before| before.requests() <= now.requests());
        for (at, (bound, count)) in now.buckets.iter().enumerate() {
            let earlier = before.and_then(|it| it.buckets.get(at)).map_or(0, |(_, count)| *count);
            match self.buckets.get_mut(at) {
                Some((_, sum)) => *sum += count.saturating_sub(earlier),
                None => self.buckets.push((*bound, count.saturating_sub(earlier))),
            }
        }
    }

    /// The 99th percentile in milliseconds, interpolated within its bucket.
    fn p99(&self) -> Option<f64> {
        let mut rank = Some(self.requests()).filter(|all| *all >= REQUESTS_MIN)? as f64 * 0.99;
        let mut lower = 0.0;
        for (upper, count) in self.buckets.iter().map(|(upper, count)| (*upper, *count as f64)) {
            if rank <= count {
                return Some(lower + (upper - lower) * rank / count);
            }
            (rank, lower) = (rank - count, upper);
        }
        None
    }
}

/// The throttle of the balancer's moves.
#[derive(Debug, Default)]
pub(super) struct AdaptiveThrottle {
    previous: BTreeMap<BrokerId, LatencyHistogram>,
    window: LatencyHistogram,
    window_began: Duration,
    /// Whether replicas were being copied during the current latency measurement window.
    is_window_disturbed: bool,
    /// The baseline p99 produce latency in milliseconds, measured while no replica is being copied.
    pub(super) baseline_ms: Option<f64>,
    /// The p99 produce latency in the last measurement window, in milliseconds.
    pub(super) p99_ms: Option<f64>,
    /// The replica copy rate, in bytes per second, that the current produce latency allows. `None`
    /// while the balancer copies nothing.
    allowed: Option<u64>,
}

impl AdaptiveThrottle {
    /// Records the brokers' produce latencies, and adapts the replication throttle to them.
    /// `is_copying` says whether any reassignment ran since the last call.
    pub(super) fn observe(
        &mut self,
        latencies: &BTreeMap<BrokerId, LatencyHistogram>,
        now: Duration,
        is_copying: bool,
        rate_max: u64,
    ) {
        let is_first = self.previous.is_empty();
        for (id, histogram) in latencies {
            let before = self.previous.insert(*id, histogram.clone());
            self.window.add(histogram, before.as_ref());
        }
        // The first window covers the brokers' whole uptime, so it is a baseline even during a move.
        self.is_window_disturbed |= is_copying && !is_first;
        let (p99, length) = (self.window.p99(), now.saturating_sub(self.window_began));
        let is_too_small = p99.is_none() && self.window.requests() > 0 && length < WINDOW_MAX;
        if !is_first && (length < WINDOW_MIN || is_too_small) {
            return;
        }
        if let Some(p99) = p99.filter(|_| !self.is_window_disturbed) {
            let old = self.baseline_ms.unwrap_or(p99);
            self.baseline_ms = Some(old + (p99 - old) * BASELINE_WEIGHT);
        }
        let limit = self.baseline_ms.map(|usual| usual * SLOWDOWN_MAX + NOISE_MS);
        self.allowed = self.allowed.map(|rate| {
            let next = match p99 {
                None => rate.saturating_mul(2),
                Some(p99) if limit.is_some_and(|limit| p99 > limit) => rate / 2,
                Some(_) => rate.saturating_add(rate_max / 10),
            };
            next.clamp(rate_min(rate_max), rate_max)
        });
        self.p99_ms = p99;
        (self.window, self.window_began) = (LatencyHistogram::default(), now);
        self.is_window_disturbed = false;
    }

    /// Returns the replication throttle for each receiving broker, in bytes per second, or `None`
    /// if nothing is being copied.
    ///
    /// `inflow` is the total write rate of the partitions that a broker is receiving, for the
    /// broker where it is highest. It is `None` if nothing is being copied.
    pub(super) fn rate(&mut self, inflow: Option<u64>, rate_max: u64) -> Option<u64> {
        let Some(inflow) = inflow else {
            self.allowed = None;
            return None;
        };
        let allowed = (*self.allowed.get_or_insert(rate_max / 5)).min(rate_max);
        let floor = rate_min(rate_max).saturating_add(inflow.saturating_mul(2));
        // The option is a signed 64-bit number.
        Some(allowed.max(floor).min(i64::MAX.unsigned_abs()))
    }
}

fn rate_min(rate_max: u64) -> u64 {
    rate_max / 20
}
