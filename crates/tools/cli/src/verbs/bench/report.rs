//! Prints benchmark results: clusters side by side in a table, or one JSON row each.

use indicatif::HumanCount;
use serde_json::{Value, json};

use keld_terminal::console::Terminal;
use keld_terminal::output::{Form, Rows};

/// The width of a cluster's column. A longer cluster name is printed on its own line.
const COLUMN: usize = 24;

/// The results for one cluster.
#[derive(Clone, Debug)]
pub(super) struct Measured {
    pub(super) cluster: String,
    pub(super) records: u64,
    pub(super) bytes: u64,
    pub(super) seconds: f64,
    /// The p50, p99, p99.9 and maximum latency. `None` if no latency was measured.
    pub(super) times_ms: Option<[f64; 4]>,
}

impl Measured {
    fn a_second(&self) -> f64 {
        self.records as f64 / self.seconds
    }

    fn megabytes_a_second(&self) -> f64 {
        self.bytes as f64 / 1e6 / self.seconds
    }
}

pub(super) fn print(console: &mut Terminal, all: &[Measured], what: &str, form: Form) {
    match form {
        Form::Json => rows(all).print(console, form),
        Form::Table => {
            console.line(what);
            table(all).iter().for_each(|line| console.line(line.trim_end()));
            if let [one, two] = all {
                console.line(compared(one, two));
            }
        }
    }
}

fn rows(all: &[Measured]) -> Rows {
    let mut rows = Rows::new(&[
        "cluster",
        "records",
        "per_second",
        "mb_s",
        "p50_ms",
        "p99_ms",
        "p999_ms",
        "max_ms",
    ]);
    let rounded = |number: f64, scale: f64| json!((number * scale).round() / scale);
    for measured in all {
        let mut row = vec![
            json!(measured.cluster),
            json!(measured.records),
            json!(measured.a_second().round() as u64),
            rounded(measured.megabytes_a_second(), 10.0),
        ];
        match measured.times_ms {
            Some(times) => row.extend(times.map(|ms| rounded(ms, 100.0))),
            None => row.extend([const { Value::Null }; 4]),
        }
        rows.push(row);
    }
    rows
}

fn table(all: &[Measured]) -> Vec<String> {
    type Figure = fn(&Measured) -> Option<String>;
    const FIGURES: [(&str, Figure); 7] = [
        ("records", |it| Some(HumanCount(it.records).to_string())),
        ("a second", |it| Some(HumanCount(it.a_second().round() as u64).to_string())),
        ("MB/s", |it| Some(format!("{:.1}", it.megabytes_a_second()))),
        ("half within", |it| Some(format!("{:.2} ms", it.times_ms?[0]))),
        ("99 % within", |it| Some(format!("{:.2} ms", it.times_ms?[1]))),
        ("99.9 % within", |it| Some(format!("{:.2} ms", it.times_ms?[2]))),
        ("longest", |it| Some(format!("{:.2} ms", it.times_ms?[3]))),
    ];
    let mut lines = vec![String::new()];
    if all.iter().all(|measured| measured.cluster.chars().count() < COLUMN) {
        let names: String = all.iter().map(|it| format!("{:>COLUMN$}", it.cluster)).collect();
        lines.push(format!("{:<14}{names}", ""));
    } else {
        lines.extend(all.iter().map(|it| it.cluster.clone()));
    }
    for (name, figure) in FIGURES {
        let values: Option<String> =
            all.iter().map(|it| Some(format!("{:>COLUMN$}", figure(it)?))).collect();
        lines.extend(values.map(|values| format!("{name:<14}{values}")));
    }
    lines
}

fn compared(one: &Measured, two: &Measured) -> String {
    let ratio = one.a_second() / two.a_second().max(0.001);
    let times = one.times_ms.zip(two.times_ms);
    let times = times
        .map(|(one, two)| format!(", {:.2} times the time of 99 %", one[1] / two[1].max(0.001)));
    format!(
        "\nthe first has {ratio:.2} times the records of the second{}",
        times.unwrap_or_default()
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_clusters_side_by_side_fit_a_terminal() {
        let measured = |cluster: &str, records, times_ms| Measured {
            cluster: cluster.to_owned(),
            records,
            bytes: records * 1000,
            seconds: 10.0,
            times_ms: Some(times_ms),
        };
        let all = [
            measured("broker-1.example.com:9092", 7_123_456, [0.41, 1.9, 12.25, 31.0]),
            measured("127.0.0.1:9092", 3_561_728, [0.92, 3.8, 40.5, 212.75]),
        ];
        let (mut console, out, _) = Terminal::buffers("");
        print(&mut console, &all[1..], "records written, 1000 bytes each, 10 s", Form::Table);
        console.line("");
        print(&mut console, &all, "records written, 1000 bytes each, 10 s", Form::Table);
        let text = out.text();
        assert!(text.lines().all(|line| line.chars().count() <= 80), "{text}");
        assert_eq!(text, include_str!("screen.txt"));
    }
}
