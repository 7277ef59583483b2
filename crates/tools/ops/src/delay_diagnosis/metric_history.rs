//! The 24-hour metric history of a topic, group, client or cluster, merged from all nodes.

use jiff::ZonedDateTime;
use keld_client::Admin;
use keld_diagnostics::{MINUTE_MS, Merge, MetricSeries, Subject};
use keld_node_requests::ReadHistory;
use serde::Serialize;

use crate::node_requests;
use crate::time_spec;

/// Sparkline characters, lowest first.
const BARS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];

/// The sparkline width: half an hour per character for a full day.
const WIDTH: usize = 48;

/// The metrics whose history `keld why` shows. Each entry has the metric's name, how the values of
/// several nodes are combined, and the display unit.
const METRICS: [(&str, Merge, &str); 7] = [
    ("written", Merge::Sum, "records per minute"),
    ("lag", Merge::Largest, "records of consumer lag"),
    ("quota_percent", Merge::Largest, "% of the quota"),
    ("received", Merge::Sum, "bytes received per minute"),
    ("sent", Merge::Sum, "bytes sent per minute"),
    ("sync_us", Merge::Largest, "µs per fsync on the slowest disk"),
    ("out_of_sync", Merge::Sum, "under-replicated partitions"),
];

/// The time series of each metric over the last 24 hours, merged across nodes.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Histories(pub(super) Vec<MetricSeries>);

impl Histories {
    pub(super) async fn take(admin: &Admin, about: &Subject) -> Self {
        let mut days: Vec<MetricSeries> = Vec::new();
        let query = ReadHistory { subject: about.clone() };
        for (_, response) in node_requests::ask_all(admin, &query).await {
            // The history of an unreachable node is omitted.
            let Ok(Some(series)) = response else { continue };
            for day in series {
                let how = METRICS.iter().find(|(name, ..)| *name == day.figure);
                let how = how.map_or(Merge::Sum, |(_, how, _)| *how);
                match days.iter_mut().find(|known| known.figure == day.figure) {
                    Some(known) => known.add(&day, how),
                    None => days.push(day),
                }
            }
        }
        Self(days)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn of(&self, figure: &str) -> Option<&MetricSeries> {
        self.0.iter().find(|day| day.figure == figure)
    }

    /// Returns the time since which the values of the metric named `figure` have satisfied
    /// `condition`.
    pub(super) fn since(&self, figure: &str, condition: impl Fn(u64) -> bool) -> Option<i64> {
        self.of(figure)?.since(condition)
    }

    /// Returns the value of the metric named `figure` in the last complete minute. If no minute is
    /// complete yet, returns its value in the current minute.
    pub(super) fn last(&self, figure: &str) -> u64 {
        let values = self.of(figure).map_or(&[][..], |day| &day.values);
        values.iter().rev().nth(1).or(values.last()).copied().unwrap_or_default()
    }

    pub(super) fn report(self) -> Vec<MetricHistory> {
        let describe = |day: MetricSeries| MetricHistory {
            unit: unit(&day.figure),
            metric: day.figure,
            from_ms: day.first * MINUTE_MS,
            step_ms: MINUTE_MS,
            values: day.values,
        };
        self.0.into_iter().map(describe).collect()
    }
}

fn unit(figure: &str) -> &'static str {
    METRICS.iter().find(|(name, ..)| *name == figure).map_or("", |(.., unit)| *unit)
}

/// One metric's values over the last 24 hours.
#[derive(Clone, Debug, Serialize)]
pub struct MetricHistory {
    #[serde(rename = "figure")]
    metric: String,
    unit: &'static str,
    /// The time of the first value in the metric's history, in epoch milliseconds.
    from_ms: i64,
    step_ms: i64,
    values: Vec<u64>,
}

impl MetricHistory {
    /// Whether every value in the metric's history is 0.
    pub fn is_zero(&self) -> bool {
        self.values.iter().all(|value| *value == 0)
    }

    /// Formats the metric as a sparkline with its current value and its peak.
    pub fn sparkline(&self, now: &ZonedDateTime) -> String {
        let peak = self.values.iter().copied().max().unwrap_or_default();
        let at = self.values.iter().position(|value| *value == peak).unwrap_or_default();
        let when = time_spec::shown(
            self.from_ms + i64::try_from(at).unwrap_or_default() * self.step_ms,
            now,
        );
        let bar = |values: &[u64]| {
            let value = values.iter().copied().max().unwrap_or_default();
            let height = value.saturating_mul(BARS.len() as u64 - 1).div_ceil(peak.max(1));
            BARS[usize::try_from(height).unwrap_or_default().min(BARS.len() - 1)]
        };
        let step = self.values.len().div_ceil(WIDTH).max(1);
        let bars: String = self.values.chunks(step).map(bar).collect();
        let last = self.values.last().copied().unwrap_or_default();
        format!("{bars} {}: now {last}, peak {peak} at {when}", self.unit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metric_history_is_rendered_as_a_sparkline() {
        let day =
            MetricSeries { figure: "written".to_owned(), first: 0, values: vec![0, 7, 70, 35] };
        let now = time_spec::now(0);
        let line = Histories(vec![day]).report()[0].sparkline(&now);
        assert!(line.starts_with("▁▂█▅ records per minute: now 35, peak 70 at 1970"), "{line}");
    }
}
