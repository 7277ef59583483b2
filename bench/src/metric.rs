//! The published metrics. A GB is 1e9 bytes of record values, and an MB 1e6.

use std::collections::BTreeMap;

/// The measured values of one run, by [`Metric::key`]. It also holds the clients' raw counts.
pub(crate) type Metrics = BTreeMap<String, f64>;

/// A row of a result table.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Metric {
    /// The key in [`Metrics`] and in the raw results.
    pub(crate) key: &'static str,
    /// The heading, with the unit.
    pub(crate) title: &'static str,
    pub(crate) quantity: Quantity,
}

/// Decides which direction is better, and the words of a comparison.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Quantity {
    /// Faster is better.
    Rate,
    /// Shorter is better.
    Time,
    /// A time that counts from a request's place in a fixed rate. For a subject that cannot keep the
    /// rate it is a backlog, which grows with the length of the run.
    ScheduledTime,
    /// Less is better.
    Cost,
}

impl Metric {
    pub(crate) fn set(self, metrics: &mut Metrics, value: f64) {
        metrics.insert(self.key.to_owned(), value);
    }
}

const fn rate(key: &'static str, title: &'static str) -> Metric {
    Metric { key, title, quantity: Quantity::Rate }
}

const fn time(key: &'static str, title: &'static str) -> Metric {
    Metric { key, title, quantity: Quantity::Time }
}

const fn cost(key: &'static str, title: &'static str) -> Metric {
    Metric { key, title, quantity: Quantity::Cost }
}

pub(crate) const MB_S: Metric = rate("mb_s", "MB/s");
pub(crate) const RECORDS_S: Metric = rate("records_s", "records/s");
pub(crate) const REQUESTS_S: Metric = rate("requests_s", "requests/s");
pub(crate) const CPU_PER_GB: Metric = cost("cpu_s_gb", "broker CPU, s/GB");
pub(crate) const CPU_PER_RECORD: Metric = cost("cpu_us_record", "broker CPU, µs/record");
pub(crate) const CPU_PER_REQUEST: Metric = cost("cpu_us_request", "broker CPU, µs/request");
pub(crate) const CPU_CORES: Metric = cost("cpu_cores", "broker CPU, cores");
pub(crate) const CPU_TIME: Metric = cost("cpu_ms", "broker CPU, ms");
pub(crate) const SWITCHES_S: Metric = cost("switches_s", "context switches/s");
pub(crate) const WRITES_PER_MB: Metric = cost("writes_mb", "device writes/MB");
pub(crate) const ELAPSED: Metric = time("elapsed_ms", "time, ms");
pub(crate) const PIPE_CPU: Metric = cost("pipe_cpu_us_record", "pipe CPU, µs/record");
pub(crate) const LINES_PER_CPU: Metric = rate("lines_cpu_s", "lines per CPU-second");
pub(crate) const ROWS_S: Metric = rate("rows_s", "rows/s");
pub(crate) const CPU_PER_ROW: Metric = cost("cpu_us_row", "connector CPU, µs/row");
pub(crate) const P50: Metric = time("p50_ms", "p50, ms");
pub(crate) const P99: Metric = time("p99_ms", "p99, ms");
pub(crate) const SCHEDULED_P50: Metric = Metric { quantity: Quantity::ScheduledTime, ..P50 };
pub(crate) const SCHEDULED_P99: Metric = Metric { quantity: Quantity::ScheduledTime, ..P99 };
pub(crate) const P999: Metric = time("p999_ms", "p99.9, ms");
pub(crate) const P99_BEFORE: Metric = time("p99_before_ms", "ack p99 before, ms");
pub(crate) const P99_DURING: Metric = time("p99_after_ms", "ack p99 during the moves, ms");
pub(crate) const P99_GROWTH: Metric = cost("p99_growth", "p99 during ÷ before");
pub(crate) const P99_OUTAGE: Metric = time("p99_outage_ms", "ack p99 during the outage, ms");
pub(crate) const TRANSACTION_TIME: Metric = time("transaction_ms", "commit to commit, ms");
pub(crate) const BROKER_TRAFFIC: Metric =
    cost("traffic_percent", "bytes between brokers, % of produced");
pub(crate) const REQUEST_COST: Metric =
    cost("dollars_1000_gib", "store requests, USD per 1,000 GiB");
pub(crate) const IDLE_REQUESTS: Metric = cost("store_requests_s", "all store requests/s");
pub(crate) const IDLE_ROUNDS: Metric = cost("rounds_s", "rounds written/s");
pub(crate) const COPY_RATE: Metric = rate("copy_mb_s", "copied MB/s");
pub(crate) const ACK_GAP: Metric = time("gap_s", "longest gap between acks, s");
pub(crate) const IN_SYNC: Metric = time("isr_s", "restart to in sync, s");
pub(crate) const LOST: Metric = cost("lost", "acknowledged records lost");
pub(crate) const STARTUP: Metric = time("start_ms", "start to first response, ms");
pub(crate) const IDLE_RSS: Metric = cost("rss_mb", "idle memory (RSS), MB");
pub(crate) const IDLE_CPU: Metric = cost("cpu_percent", "idle CPU, % of a core");
pub(crate) const MINUTES: Metric = time("minutes", "duration, minutes");
pub(crate) const EARLY_RSS: Metric = cost("early_rss_mb", "median RSS in the first third, MB");
pub(crate) const LATE_RSS: Metric = cost("late_rss_mb", "median RSS in the last third, MB");
pub(crate) const PEAK_RSS: Metric = cost("peak_rss_mb", "peak RSS, MB");

/// The key of an RSS sample of the soak test is this prefix and the seconds since the start, padded
/// with zeros so that the keys sort by time.
pub(crate) const RSS_SAMPLE_PREFIX: &str = "rss_mb_at_";

/// Adds the rates and the broker's CPU costs that follow from a client's `bytes`, `records`,
/// `requests` and `seconds`.
pub(crate) fn derive(metrics: &mut Metrics, broker_cpu_seconds: f64) {
    let seconds = metrics.get("seconds").copied().filter(|seconds| *seconds > 0.0);
    for (count, rate, rate_scale, cost, cost_scale) in [
        ("bytes", MB_S, 1e6, CPU_PER_GB, 1e9),
        ("records", RECORDS_S, 1.0, CPU_PER_RECORD, 1e6),
        ("requests", REQUESTS_S, 1.0, CPU_PER_REQUEST, 1e6),
    ] {
        let Some(count) = metrics.get(count).copied().filter(|count| *count > 0.0) else {
            continue;
        };
        cost.set(metrics, broker_cpu_seconds * cost_scale / count);
        if let Some(seconds) = seconds {
            rate.set(metrics, count / rate_scale / seconds);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Metrics, derive};

    #[test]
    fn rates_and_cpu_costs_are_derived_from_counters() {
        let counters = [("bytes", 2e9), ("records", 1e6), ("seconds", 4.0)];
        let mut metrics = Metrics::from(counters.map(|(key, value)| (key.to_owned(), value)));
        derive(&mut metrics, 4.0);
        assert_eq!(metrics["mb_s"], 500.0);
        assert_eq!(metrics["cpu_s_gb"], 2.0);
        assert_eq!(metrics["records_s"], 250_000.0);
        assert_eq!(metrics["cpu_us_record"], 4.0);
        assert!(!metrics.contains_key("requests_s"));
    }
}
