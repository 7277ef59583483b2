//! Converts the node's OpenMetrics text to OTLP metrics, with the same families and names.

use keld_schemas::protobuf::wire::Writer;

use super::{Resource, Value, attribute, request};

/// The OTLP enum value `AGGREGATION_TEMPORALITY_CUMULATIVE`.
const CUMULATIVE: u64 = 2;

/// The labels of a metric series, as name and value pairs.
type Labels = Vec<(String, String)>;

/// A metric family (all series with the same metric name) that is being parsed from OpenMetrics
/// text.
#[derive(Default)]
struct Family {
    name: String,
    help: String,
    unit: &'static str,
    kind: String,
    points: Vec<(Labels, Point)>,
}

enum Point {
    Int(i64),
    Real(f64),
    Histogram { sum: f64, count: u64, buckets: Vec<(f64, u64)> },
}

/// The counters' start time and the current time, in Unix nanoseconds.
type TimeRange = (u64, u64);

/// Encodes OpenMetrics text as an `ExportMetricsServiceRequest`.
pub fn metrics(text: &str, resource: &Resource, span: TimeRange) -> Vec<u8> {
    let mut items = Vec::new();
    let mut family = Family::default();
    for line in text.lines() {
        let described = |what| line.strip_prefix(what).and_then(|rest| rest.split_once(' '));
        if let Some((name, help)) = described("# HELP ") {
            items.extend(std::mem::take(&mut family).encode(span));
            (family.name, family.help) = (name.to_owned(), help.to_owned());
        } else if let Some((_, kind)) = described("# TYPE ") {
            kind.clone_into(&mut family.kind);
        } else if let Some((_, unit)) = described("# UNIT ") {
            family.unit = if unit == "seconds" { "s" } else { "" };
        } else if !line.starts_with('#') {
            family.add(line);
        }
    }
    items.extend(family.encode(span));
    request(resource, &items)
}

impl Family {
    /// Parses an OpenMetrics sample line, such as `keld_requests_total{api="Produce"} 5`, and adds
    /// its value to this metric family.
    fn add(&mut self, line: &str) -> Option<()> {
        let (series, value) = line.rsplit_once(' ')?;
        let (name, labels) = match series.split_once('{') {
            Some((name, labels)) => (name, read_labels(labels.strip_suffix('}')?)?),
            None => (series, Labels::new()),
        };
        let part = name.strip_prefix(self.name.as_str())?;
        let real = || value.replace("+Inf", "inf").parse::<f64>().ok();
        if self.kind != "histogram" {
            let point = match value.parse() {
                Ok(whole) => Point::Int(whole),
                Err(_) => Point::Real(real()?),
            };
            self.points.push((labels, point));
            return Some(());
        }
        let (bound, labels): (Vec<_>, Labels) =
            labels.into_iter().partition(|(name, _)| name == "le");
        if self.points.last().is_none_or(|(known, _)| *known != labels) {
            let histogram = Point::Histogram { sum: 0.0, count: 0, buckets: Vec::new() };
            self.points.push((labels, histogram));
        }
        let (_, Point::Histogram { sum, count, buckets }) = self.points.last_mut()? else {
            return None;
        };
        match part {
            "_sum" => *sum = real()?,
            "_count" => *count = value.parse().ok()?,
            _ => {
                let (_, bound) = bound.first()?;
                buckets.push((bound.replace("+Inf", "inf").parse().ok()?, value.parse().ok()?));
            }
        }
        Some(())
    }

    /// Encodes the metric family as an OTLP `Metric` message. Returns `None` if the family has no
    /// series.
    fn encode(self, span: TimeRange) -> Option<Writer> {
        if self.points.is_empty() {
            return None;
        }
        let (mut metric, mut data) = (Writer::default(), Writer::default());
        metric.bytes(1, self.name.as_bytes());
        metric.bytes(2, self.help.as_bytes());
        metric.bytes(3, self.unit.as_bytes());
        for (labels, point) in &self.points {
            data.bytes(1, &encode(labels, point, span).0);
        }
        match self.kind.as_str() {
            "histogram" => {
                data.number(2, CUMULATIVE);
                metric.bytes(9, &data.0);
            }
            "counter" => {
                data.number(2, CUMULATIVE);
                // `is_monotonic`
                data.number(3, 1);
                metric.bytes(7, &data.0);
            }
            _ => metric.bytes(5, &data.0),
        }
        Some(metric)
    }
}

/// Encodes one metric series as an OTLP `NumberDataPoint` or `HistogramDataPoint`.
fn encode(labels: &Labels, point: &Point, (began_ns, now_ns): TimeRange) -> Writer {
    let mut message = Writer::default();
    message.fixed(2, &began_ns.to_le_bytes());
    message.fixed(3, &now_ns.to_le_bytes());
    let attributes = match point {
        Point::Int(value) => {
            message.fixed(6, &value.to_le_bytes());
            7
        }
        Point::Real(value) => {
            message.fixed(4, &value.to_le_bytes());
            7
        }
        Point::Histogram { sum, count, buckets } => {
            message.fixed(4, &count.to_le_bytes());
            message.fixed(5, &sum.to_le_bytes());
            let (mut below, mut counts, mut bounds) = (0, Vec::new(), Vec::new());
            for (bound, up_to) in buckets {
                // OTLP bucket counts are not cumulative.
                counts.extend_from_slice(&up_to.saturating_sub(below).to_le_bytes());
                below = *up_to;
                if bound.is_finite() {
                    bounds.extend_from_slice(&bound.to_le_bytes());
                }
            }
            message.bytes(6, &counts);
            message.bytes(7, &bounds);
            9
        }
    };
    for (name, value) in labels {
        attribute(&mut message, attributes, name, &Value::Text(value));
    }
    message
}

/// Parses labels such as `a="b",c="d"`, unescaping `\\`, `\"` and `\n`.
fn read_labels(text: &str) -> Option<Labels> {
    let mut labels = Labels::new();
    let mut rest = text;
    while !rest.is_empty() {
        let (name, behind) = rest.split_once("=\"")?;
        let (mut value, mut letters) = (String::new(), behind.char_indices());
        let end = loop {
            match letters.next()? {
                (at, '"') => break at,
                (_, '\\') => match letters.next()? {
                    (_, 'n') => value.push('\n'),
                    (_, letter) => value.push(letter),
                },
                (_, letter) => value.push(letter),
            }
        };
        labels.push((name.to_owned(), value));
        rest = behind.get(end + 1..)?;
        rest = rest.strip_prefix(',').unwrap_or(rest);
    }
    Some(labels)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn label_parser_handles_escapes_and_unicode() {
        let labels = read_labels(r#"user="a\"b\\,c=\n",topic="☃""#).expect("labels");
        let expected = [("user", "a\"b\\,c=\n"), ("topic", "☃")];
        assert_eq!(labels, expected.map(|(name, value)| (name.to_owned(), value.to_owned())));
        assert_eq!(read_labels("a=\"b"), None);
    }

    #[test]
    fn histogram_bucket_counts_are_not_cumulative() {
        let mut family =
            Family { name: "t".to_owned(), kind: "histogram".to_owned(), ..Family::default() };
        for line in [
            "t_sum{api=\"x\"} 0.5",
            "t_count{api=\"x\"} 7",
            "t_bucket{le=\"0.1\",api=\"x\"} 3",
            "t_bucket{le=\"+Inf\",api=\"x\"} 7",
        ] {
            family.add(line).expect(line);
        }
        assert_eq!(family.points.len(), 1);
        let message = family.encode((1, 2)).expect("series").0;
        let counts = [3_u64.to_le_bytes(), 4_u64.to_le_bytes()].concat();
        assert!(message.windows(16).any(|bytes| bytes == counts), "{message:?}");
    }
}
