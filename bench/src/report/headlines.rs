//! Updates the summary table between two markers in the project's README, leaving the rest
//! unchanged.

use super::Results;
use super::figures::{CaseResult, Judged, factor, shown};
use crate::metric::Metric;

/// The markers around the table.
const BEGIN: &str = "<!-- bench: written by `cargo xtask bench report` -->\n";
const END: &str = "<!-- /bench -->\n";

/// Returns the README with a current table, or `None` if it has no markers.
pub(super) fn filled(readme: &str, all: &[Results]) -> Option<String> {
    let (before, rest) = readme.split_once(BEGIN)?;
    let (_, after) = rest.split_once(END)?;
    Some(format!("{before}{BEGIN}\n{}\n{END}{after}", table(all)))
}

/// The README's rows: scenario, case, and a label that states the durability setting. No row may
/// come from a run in which a broker was overloaded.
const HEADLINES: [(&str, &str, &str); 5] = [
    ("p1", "librdkafka, 64 KiB batches, acks=all", "Write throughput, page cache (`replicated`)"),
    ("p1f", "librdkafka, 64 KiB batches", "Write throughput, synced to disk (`fsync`)"),
    ("p5", "hot, raw, 1 MiB", "Read throughput from the page cache"),
    ("p6", "librdkafka, 1000 records/s", "End-to-end p50 at 1,000 records/s (`replicated`)"),
    ("p11", "leader killed (SIGKILL)", "Leader failover time, 3 nodes"),
];

/// One row for each headline that was measured.
fn table(all: &[Results]) -> String {
    let mut text = String::from("| Workload | Kafka | Keld | Ratio |\n|---|---|---|---|\n");
    for (scenario, name, what) in HEADLINES {
        let results = all.iter().filter(|results| results.scenario.id == scenario);
        let case = results.flat_map(|results| &results.cases).find(|case| case.case.name == name);
        let judged = case.map(CaseResult::judged).unwrap_or_default();
        if let Some(first) = judged.iter().find(|one| one.ours.is_some()) {
            text.push_str(&line(what, first));
        }
    }
    text
}

fn line(what: &str, first: &Judged) -> String {
    let figure =
        |value: Option<f64>| value.map_or("–".to_owned(), |value| with_unit(first.metric, value));
    let ratio = first.ratio.map(|ratio| format!("{}×", factor(ratio.median)));
    format!(
        "| {what} | {} | {} | {} |\n",
        figure(first.theirs),
        figure(first.ours),
        ratio.unwrap_or_else(|| "–".to_owned()),
    )
}

/// Formats a value with its unit, which is normally the last word of the metric's title.
fn with_unit(metric: &Metric, value: f64) -> String {
    let unit = metric.title.rsplit(' ').next().unwrap_or_default();
    let unit = if metric.title.contains('%') { "%" } else { unit };
    let unit = if metric.key.ends_with("rss_mb") { "MB" } else { unit };
    format!("{} {unit}", shown(metric, value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_between_the_marks_changes() {
        let readme = format!("a\n{BEGIN}old\n{END}b\n");
        let filled = filled(&readme, &[]).unwrap();
        assert!(filled.starts_with(&format!("a\n{BEGIN}\n| Workload")), "{filled}");
        assert!(filled.ends_with(&format!("{END}b\n")) && !filled.contains("old"));
        assert_eq!(super::filled("no marks", &[]), None);
    }

    #[test]
    fn units_come_from_headings() {
        let unit = |key: &str, value| with_unit(crate::metric::metric(key).unwrap(), value);
        assert_eq!(unit("mb_s", 557.0), "557 MB/s");
        assert_eq!(unit("p99_ms", 1.5), "1.500 ms");
        assert_eq!(unit("stop_s", 0.2), "0.200 s");
        assert_eq!(unit("loss_percent", 3.0), "3.0 %");
        assert_eq!(unit("rss_mb", 22.0), "22 MB");
    }
}
