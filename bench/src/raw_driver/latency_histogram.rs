//! A fixed-size latency histogram.

use std::time::Duration;

use hdrhistogram::Histogram;
use serde_json::{Value, json};

/// The largest latency that the histogram records. Longer latencies are recorded as this value.
const LATENCY_MAX: Duration = Duration::from_mins(5);

/// The reported percentiles. Those above p99 are omitted if there are too few samples.
const POINTS: [(&str, f64); 5] =
    [("p50_ms", 0.5), ("p90_ms", 0.9), ("p99_ms", 0.99), ("p999_ms", 0.999), ("p9999_ms", 0.9999)];

/// A latency histogram with three significant digits, starting at one nanosecond.
#[derive(Clone, Debug)]
pub(crate) struct Latencies {
    histogram: Histogram<u64>,
}

impl Latencies {
    pub(crate) fn new() -> Self {
        let longest = u64::try_from(LATENCY_MAX.as_nanos()).unwrap_or(u64::MAX);
        let mut histogram = Histogram::new_with_bounds(1, longest, 3)
            .expect("one is below the longest, and three digits are allowed");
        // Disable resizing, so that nothing is allocated during a run.
        histogram.auto(false);
        Self { histogram }
    }

    pub(crate) fn record(&mut self, latency: Duration) {
        self.histogram.saturating_record(u64::try_from(latency.as_nanos()).unwrap_or(u64::MAX));
    }

    pub(crate) fn count(&self) -> u64 {
        self.histogram.len()
    }

    /// The latency at a quantile, in milliseconds.
    pub(crate) fn at_ms(&self, quantile: f64) -> f64 {
        milliseconds(self.histogram.value_at_quantile(quantile))
    }

    /// Adds the latency percentiles, maximum, mean and sample count to the JSON result object
    /// `line`.
    pub(crate) fn describe(&self, line: &mut serde_json::Map<String, Value>) {
        if self.histogram.is_empty() {
            return;
        }
        for (name, quantile) in POINTS {
            if self.count() as f64 * (1.0 - quantile) >= 1.0 || quantile <= 0.99 {
                line.insert(name.to_owned(), json!(self.at_ms(quantile)));
            }
        }
        line.insert("max_ms".to_owned(), json!(milliseconds(self.histogram.max())));
        line.insert("mean_ms".to_owned(), json!(self.histogram.mean() / 1e6));
        line.insert("samples".to_owned(), json!(self.count()));
    }
}

fn milliseconds(nanoseconds: u64) -> f64 {
    nanoseconds as f64 / 1e6
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_match_the_recorded_samples() {
        let mut latencies = Latencies::new();
        for microseconds in 1..=1000 {
            latencies.record(Duration::from_micros(microseconds));
        }
        let near = |left: f64, right: f64| (left / right - 1.0).abs() < 0.002;
        assert!(near(latencies.at_ms(0.5), 0.5));
        assert!(near(latencies.at_ms(0.99), 0.99));
        let mut line = serde_json::Map::new();
        latencies.describe(&mut line);
        assert_eq!(line["samples"], 1000);
        assert!(near(line["max_ms"].as_f64().unwrap(), 1.0));
        // A thousand samples are enough for p99.9 but not for p99.99.
        assert!(line.contains_key("p999_ms") && !line.contains_key("p9999_ms"));
    }

    #[test]
    fn a_latency_above_the_maximum_is_clamped() {
        let mut latencies = Latencies::new();
        latencies.record(LATENCY_MAX * 3);
        assert!(latencies.at_ms(1.0) < 301_000.0);
        assert_eq!(latencies.count(), 1);
    }
}
