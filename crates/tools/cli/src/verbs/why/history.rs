//! The 24-hour metric history of a topic, group, client or cluster, merged from all nodes.

use jiff::Zoned;
use keld_client::Admin;
use keld_diagnostics::{DiagnosticsQuery, MINUTE_MS, Merge, MetricSeries, Subject};
use serde_json::{Value, json};

use keld_ops::diagnostics;
use keld_ops::moment;

/// Sparkline characters, lowest first.
const SIGNS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];

/// The sparkline width: half an hour per character for a full day.
const WIDTH: usize = 48;

/// Each metric's name, cross-node aggregation and display unit.
const FIGURES: [(&str, Merge, &str); 7] = [
    ("written", Merge::Sum, "records a minute"),
    ("lag", Merge::Largest, "records not read"),
    ("quota_percent", Merge::Largest, "% of the quota"),
    ("received", Merge::Sum, "bytes received a minute"),
    ("sent", Merge::Sum, "bytes sent a minute"),
    ("sync_us", Merge::Largest, "µs for a sync of the slowest disk"),
    ("out_of_sync", Merge::Sum, "partitions with replicas out of sync"),
];

/// The merged 24-hour series of each metric.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Histories(pub(super) Vec<MetricSeries>);

impl Histories {
    pub(super) async fn take(admin: &Admin, about: &Subject) -> Self {
        let mut days: Vec<MetricSeries> = Vec::new();
        for (_, lines) in
            diagnostics::ask(admin, &DiagnosticsQuery::MetricSeries(about.clone())).await
        {
            // The history of an unreachable node is omitted.
            for day in lines.unwrap_or_default().iter().filter_map(read) {
                let how = FIGURES.iter().find(|(name, ..)| *name == day.figure);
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

    /// The time since which a metric has satisfied `is_so`.
    pub(super) fn since(&self, figure: &str, is_so: impl Fn(u64) -> bool) -> Option<i64> {
        self.of(figure)?.since(is_so)
    }

    /// A metric's value in the last complete minute, or in the current one if it is the first.
    pub(super) fn last(&self, figure: &str) -> u64 {
        let values = self.of(figure).map_or(&[][..], |day| &day.values);
        values.iter().rev().nth(1).or(values.last()).copied().unwrap_or_default()
    }

    pub(super) fn json(&self) -> Value {
        let day = |day: &MetricSeries| {
            json!({
                "figure": day.figure, "unit": unit(&day.figure), "from_ms": day.first * MINUTE_MS,
                "step_ms": MINUTE_MS, "values": day.values,
            })
        };
        self.0.iter().map(day).collect()
    }

    /// Formats each non-zero metric as a sparkline with its peak.
    pub(super) fn lines(&self, now: &Zoned) -> Vec<String> {
        let drawn = self.0.iter().filter(|day| day.values.iter().any(|value| *value > 0));
        drawn.map(|day| line(day, now)).collect()
    }
}

fn unit(figure: &str) -> &'static str {
    FIGURES.iter().find(|(name, ..)| *name == figure).map_or("", |(.., unit)| *unit)
}

fn read(line: &Value) -> Option<MetricSeries> {
    let values = line["values"].as_array()?.iter().filter_map(Value::as_u64);
    let figure = line["figure"].as_str()?.to_owned();
    Some(MetricSeries { figure, first: line["first"].as_i64()?, values: values.collect() })
}

fn line(day: &MetricSeries, now: &Zoned) -> String {
    let most = day.values.iter().copied().max().unwrap_or_default();
    let at = day.values.iter().position(|value| *value == most).unwrap_or_default();
    let at = i64::try_from(at).unwrap_or_default();
    let when = moment::shown((day.first + at) * MINUTE_MS, now);
    let step = day.values.len().div_ceil(WIDTH).max(1);
    let sign = |part: &[u64]| {
        let value = part.iter().copied().max().unwrap_or_default();
        let place = value.saturating_mul(SIGNS.len() as u64 - 1).div_ceil(most.max(1));
        SIGNS[usize::try_from(place).unwrap_or_default().min(SIGNS.len() - 1)]
    };
    let curve: String = day.values.chunks(step).map(sign).collect();
    let last = day.values.last().copied().unwrap_or_default();
    format!("{curve} {}: now {last}, most {most} at {when}", unit(&day.figure))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_day_is_drawn_in_a_line() {
        let day =
            MetricSeries { figure: "written".to_owned(), first: 0, values: vec![0, 7, 70, 35] };
        let now = moment::now(0);
        let line = line(&day, &now);
        assert!(line.starts_with("▁▂█▅ records a minute: now 35, most 70 at 1970"), "{line}");
        let read = read(&json!({ "figure": "written", "first": 0, "values": [0, 7, 70, 35] }));
        assert_eq!(read, Some(day));
    }
}
