//! SVG plots: end-to-end percentiles, throughput by partition count, and failovers.
//!
//! The SVG viewer renders the text, so no font is needed here and the same results give the same
//! bytes. Axes for comparisons are logarithmic.

mod line_chart;
mod soak;
mod timeline;

use std::path::Path;

use plotters::prelude::RGBColor;

use super::ScenarioResult;
use crate::system_under_test::Subject;
use line_chart::{Chart, Curve};

/// The keys of the latency percentile metrics, each with its quantile, such as `("p99_ms", 0.99)`.
const QUANTILES: [(&str, f64); 5] =
    [("p50_ms", 0.5), ("p90_ms", 0.9), ("p99_ms", 0.99), ("p999_ms", 0.999), ("p9999_ms", 0.9999)];

/// Writes the plots that have data. Each file is named after its scenario.
pub(super) fn write(directory: &Path, all: &[ScenarioResult]) -> anyhow::Result<()> {
    for result in all {
        let path = directory.join(format!("{}.svg", result.scenario.id));
        let title = result.scenario.title;
        match result.scenario.id {
            "latency" => {
                let chart = Chart { title, across: "1 in N records is this slow", up: "ms" };
                line_chart::write(&path, &chart, &percentiles(result))?
            }
            "many-partitions" => {
                let chart = Chart { title, across: "partitions", up: "MB/s" };
                line_chart::write(&path, &chart, &by_partitions(result))?
            }
            "failover" => timeline::write(&path, result)?,
            "soak" => soak::write(&path, result)?,
            _ => continue,
        };
    }
    Ok(())
}

/// The colour that represents a system under test in every plot.
fn colour(subject: Subject) -> RGBColor {
    match subject {
        Subject::NullBroker => RGBColor(150, 150, 150),
        Subject::KeldFsync | Subject::KeldStreams => RGBColor(0, 90, 160),
        Subject::KeldReplicated => RGBColor(0, 150, 110),
        Subject::KeldMemory | Subject::KeldGuarded => RGBColor(90, 180, 230),
        Subject::Kafka | Subject::KafkaStreams => RGBColor(210, 80, 30),
        Subject::KafkaTuned => RGBColor(240, 160, 60),
        Subject::KafkaFlush | Subject::MirrorMaker | Subject::Debezium | Subject::Rsyslog => {
            RGBColor(150, 20, 60)
        }
    }
}

/// The bounds of a logarithmic axis that fits all values with a margin.
fn range(values: impl Iterator<Item = f64>) -> (f64, f64) {
    let (low, high) = values.fold((f64::MAX, f64::MIN_POSITIVE), |(low, high), value| {
        (low.min(value), high.max(value))
    });
    (low / 1.3, high * 1.3)
}

/// Returns the tick positions of a logarithmic axis from `low` to `high`: 1, 2 and 5 times each
/// power of ten. An axis that spans many powers of ten gets only the powers.
fn ticks(low: f64, high: f64) -> Vec<f64> {
    let steps: &[f64] = if high / low > 3e3 { &[1.0] } else { &[1.0, 2.0, 5.0] };
    (-6..10)
        .flat_map(|decade| steps.iter().map(move |step| step * 10_f64.powi(decade)))
        .filter(|value| (low..=high).contains(value))
        .collect()
}

/// Builds one latency percentile curve per benchmark case and system under test.
fn percentiles(results: &ScenarioResult) -> Vec<Curve> {
    let mut curves = Vec::new();
    for (at, case) in results.cases.iter().enumerate() {
        for subject in case.subjects() {
            let points: Vec<(f64, f64)> = QUANTILES
                .iter()
                .filter_map(|(key, quantile)| {
                    Some((1.0 / (1.0 - quantile), case.spread(subject, key)?.median))
                })
                .collect();
            curves.push(Curve {
                name: format!("{}, {}", subject.name(), case.case.name),
                colour: colour(subject),
                shape: at,
                points,
            });
        }
    }
    curves
}

/// Builds plot curves of the benchmark results against the partition count. Each system under test
/// gets one curve per group of cases whose names differ only in the partition count.
fn by_partitions(results: &ScenarioResult) -> Vec<Curve> {
    let mut curves: Vec<Curve> = Vec::new();
    let mut kinds: Vec<String> = Vec::new();
    for case in &results.cases {
        let Some((partitions, kind)) = split_partitions(&case.case.name) else { continue };
        let shape = kinds.iter().position(|other| *other == kind).unwrap_or_else(|| {
            kinds.push(kind.clone());
            kinds.len() - 1
        });
        for subject in case.subjects() {
            let Some(spread) = case.spread(subject, "mb_s") else { continue };
            let name = format!("{}{kind}", subject.name());
            let point = (partitions, spread.median);
            match curves.iter_mut().find(|curve| curve.name == name) {
                Some(curve) => curve.points.push(point),
                None => {
                    curves.push(Curve { name, colour: colour(subject), shape, points: vec![point] })
                }
            }
        }
    }
    curves
}

/// Splits the leading partition count off a benchmark case's name: `1,000 partitions, raw` gives
/// `(1000, ", raw")`.
fn split_partitions(name: &str) -> Option<(f64, String)> {
    let at = name.find(" partition")?;
    let before = &name[..at];
    let start =
        before.rfind(|one: char| !one.is_ascii_digit() && one != ',').map_or(0, |at| at + 1);
    let digits: String = before[start..].chars().filter(char::is_ascii_digit).collect();
    let rest = name[at..].trim_start_matches(" partitions").trim_start_matches(" partition");
    let kind = format!("{}{rest}", &before[..start]);
    let kind = kind.trim_matches([',', ' ']);
    let kind = if kind.is_empty() { String::new() } else { format!(", {kind}") };
    Some((digits.parse().ok()?, kind))
}

#[cfg(test)]
mod tests {
    use super::{range, split_partitions, ticks};

    #[test]
    fn axis_ticks_are_round_numbers_within_the_range() {
        assert_eq!(range([2.0, 0.5, 1.0].into_iter()), (0.5 / 1.3, 2.0 * 1.3));
        let near = ticks(0.4, 6.0);
        assert_eq!(near.len(), 4);
        assert!(near.iter().zip([0.5, 1.0, 2.0, 5.0]).all(|(a, b)| (a - b).abs() < 1e-9));
        assert_eq!(ticks(0.5, 20_000.0).len(), 5);
    }

    #[test]
    fn partition_count_is_parsed_from_a_case_name() {
        let split = |name| split_partitions(name);
        assert_eq!(split("1,000 partitions, raw"), Some((1000.0, ", raw".to_owned())));
        assert_eq!(split("raw, 16 partitions"), Some((16.0, ", raw".to_owned())));
        assert_eq!(split("1 partition"), Some((1.0, String::new())));
        assert_eq!(split("nothing"), None);
    }
}
