//! Prometheus metrics whose values are read at scrape time, as collectors of `prometheus-client`.
//!
//! Series appear in the order in which they were added, and whole numbers have no decimal point.

use std::fmt::{self, Display};

use prometheus_client::collector::Collector;
use prometheus_client::encoding::text::{encode_eof, encode_registry};
use prometheus_client::encoding::{DescriptorEncoder, MetricEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;

/// The labels of one series. Values may contain any character.
#[derive(Clone, Debug, Default)]
pub struct Labels(Vec<(&'static str, String)>);

impl Labels {
    /// A set of one label.
    pub fn of(name: &'static str, value: impl Display) -> Self {
        Self::default().and(name, value)
    }

    /// A copy with one more label.
    #[must_use]
    pub fn and(&self, name: &'static str, value: impl Display) -> Self {
        Self(self.0.iter().cloned().chain([(name, value.to_string())]).collect())
    }
}

/// The value of a series.
#[derive(Clone, Copy, Debug)]
pub enum Sample {
    /// A whole number. It keeps digits that a float would lose.
    Integer(i64),
    /// Any other number.
    Float(f64),
}

impl From<i64> for Sample {
    fn from(value: i64) -> Self {
        Self::Integer(value)
    }
}

impl From<u64> for Sample {
    fn from(value: u64) -> Self {
        Self::Integer(value.try_into().unwrap_or(i64::MAX))
    }
}

impl From<usize> for Sample {
    fn from(value: usize) -> Self {
        Self::Integer(value.try_into().unwrap_or(i64::MAX))
    }
}

impl From<bool> for Sample {
    fn from(value: bool) -> Self {
        Self::Integer(value.into())
    }
}

impl From<f64> for Sample {
    fn from(value: f64) -> Self {
        value.to_string().parse().map_or(Self::Float(value), Self::Integer)
    }
}

/// The type of a metric.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MetricKind {
    /// A value that can fall.
    Gauge,
    /// A counter of OpenMetrics, whose series get the suffix `_total`.
    Counter,
    /// A counter of the older text format, whose series have exactly the metric's name.
    PlainCounter,
}

/// A metric and its series in one scrape.
#[derive(Clone, Debug)]
pub struct MetricFamily {
    kind: MetricKind,
    name: String,
    help: String,
    series: Vec<(Labels, Sample)>,
}

impl MetricFamily {
    /// A metric without series. `help` is one line.
    pub fn new(kind: MetricKind, name: &str, help: &str) -> Self {
        Self { kind, name: name.to_owned(), help: help.to_owned(), series: Vec::new() }
    }

    /// A [`MetricKind::Gauge`] without series.
    pub fn gauge(name: &str, help: &str) -> Self {
        Self::new(MetricKind::Gauge, name, help)
    }

    /// A [`MetricKind::Counter`] without series.
    pub fn counter(name: &str, help: &str) -> Self {
        Self::new(MetricKind::Counter, name, help)
    }

    /// Adds a series.
    pub fn add(&mut self, labels: Labels, value: impl Into<Sample>) {
        self.series.push((labels, value.into()));
    }

    /// Adds several series.
    #[must_use]
    pub fn with_series<V: Into<Sample>>(
        mut self,
        series: impl IntoIterator<Item = (Labels, V)>,
    ) -> Self {
        for (labels, value) in series {
            self.add(labels, value);
        }
        self
    }

    /// Adds the only series of a metric without labels.
    #[must_use]
    pub fn with_value(mut self, value: impl Into<Sample>) -> Self {
        self.add(Labels::default(), value);
        self
    }

    fn encode_sample(&self, encoder: &mut MetricEncoder<'_>, sample: Sample) -> fmt::Result {
        // `encode_counter` differs from `encode_gauge` only in the suffix.
        match (self.kind == MetricKind::Counter, sample) {
            (true, Sample::Integer(value)) => {
                encoder.encode_counter::<NoLabelSet, _, u64>(&value.unsigned_abs(), None)
            }
            (true, Sample::Float(value)) => {
                encoder.encode_counter::<NoLabelSet, _, u64>(&value, None)
            }
            (false, Sample::Integer(value)) => encoder.encode_gauge(&value),
            (false, Sample::Float(value)) => encoder.encode_gauge(&value),
        }
    }
}

impl Collector for MetricFamily {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let kind = match self.kind {
            MetricKind::Gauge => MetricType::Gauge,
            MetricKind::Counter | MetricKind::PlainCounter => MetricType::Counter,
        };
        let mut metric = encoder.encode_descriptor(&self.name, &self.help, None, kind)?;

        for (Labels(labels), sample) in &self.series {
            if labels.is_empty() {
                self.encode_sample(&mut metric, *sample)?;
            } else {
                self.encode_sample(&mut metric.encode_family(labels)?, *sample)?;
            }
        }
        Ok(())
    }
}

/// Encodes a part of a scrape's response.
pub fn encode(families: impl IntoIterator<Item = MetricFamily>) -> String {
    let mut registry = Registry::default();
    for family in families {
        registry.register_collector(Box::new(family));
    }

    let mut text = String::new();
    encode_registry(&mut text, &registry).expect("writing to a string cannot fail");
    text
}

/// Encodes a whole OpenMetrics response, with its end marker.
pub fn encode_response(families: impl IntoIterator<Item = MetricFamily>) -> String {
    let mut text = encode(families);
    encode_eof(&mut text).expect("writing to a string cannot fail");
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn series_keep_their_names_order_and_digits() {
        let series = [(Labels::of("z", "\"\\\n").and("a", 1), 3.0), (Labels::of("z", ""), -0.5)];
        let text = encode_response([
            MetricFamily::gauge("lag", "Lag.").with_series(series),
            MetricFamily::counter("read", "Read").with_value(i64::MAX),
            MetricFamily::new(MetricKind::PlainCounter, "persec", "Old").with_value(true),
        ]);
        let expected = r#"# HELP lag Lag.
# TYPE lag gauge
lag{z="\"\\\n",a="1"} 3
lag{z=""} -0.5
# HELP read Read
# TYPE read counter
read_total 9223372036854775807
# HELP persec Old
# TYPE persec counter
persec 1
# EOF
"#;
        assert_eq!(text, expected);
    }
}
