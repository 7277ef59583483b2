//! Renders result tables, each with a note on the command and the machine that produced it.

use std::collections::BTreeSet;

use serde_json::Value;

use super::case_result::CaseResult;
use crate::measurement::Measurement;
use crate::metric::Metric;
use crate::system_under_test::Subject;

#[derive(Clone, Copy)]
enum Column {
    /// The median and the range.
    Spread(Subject),
    Median(Subject),
    /// The first subject divided by the second, with a verdict.
    Comparison(Subject, Subject),
    /// The same without a verdict, because the second subject is a bound and not a rival.
    Share(Subject, Subject, &'static str),
}

/// A table has those of these columns whose subjects all have results.
const COLUMNS: [Column; 15] = {
    use Column::{Comparison, Median, Share, Spread};
    use Subject::{
        BaselineFsync, BaselinePipe, BaselineReplicated, Floor, FloorUnsynced, Kafka, KeldFsync,
        KeldReplicated,
    };
    [
        Spread(Kafka),
        Spread(BaselinePipe),
        Spread(BaselineFsync),
        Spread(KeldFsync),
        Comparison(KeldFsync, Kafka),
        Comparison(KeldFsync, BaselinePipe),
        Comparison(KeldFsync, BaselineFsync),
        Spread(BaselineReplicated),
        Spread(KeldReplicated),
        Comparison(KeldReplicated, Kafka),
        Comparison(KeldReplicated, BaselineReplicated),
        Median(Floor),
        Share(KeldFsync, Floor, "Default ÷ floor"),
        Median(FloorUnsynced),
        Share(KeldReplicated, FloorUnsynced, "`replicated` ÷ unsynced floor"),
    ]
};

impl Column {
    fn subjects(self) -> [Subject; 2] {
        match self {
            Self::Spread(subject) | Self::Median(subject) => [subject; 2],
            Self::Comparison(ours, theirs) | Self::Share(ours, theirs, _) => [ours, theirs],
        }
    }

    fn heading(self) -> String {
        match self {
            Self::Spread(subject) | Self::Median(subject) => subject.label().to_owned(),
            Self::Comparison(_, theirs) => format!("Keld ÷ {}", theirs.label()),
            Self::Share(_, _, heading) => heading.to_owned(),
        }
    }

    fn text(self, result: &CaseResult<'_>, metric: Metric) -> Option<String> {
        Some(match self {
            Self::Spread(subject) => result.cell(subject, metric)?.to_string(),
            Self::Median(subject) => result.cell(subject, metric)?.median_only(),
            Self::Comparison(ours, theirs) => result.ratio(ours, theirs, metric)?.to_string(),
            Self::Share(ours, theirs, _) => result.ratio(ours, theirs, metric)?.factor(),
        })
    }
}

/// The table of one scenario, with a row per case and metric. Empty if there are no results.
pub(super) fn of_scenario(cases: &[CaseResult<'_>]) -> String {
    by_case(cases, <[Metric]>::to_vec)
}

/// The table of a scenario's baseline, with each case's first and last metric. Empty if the
/// baseline has no results.
pub(super) fn of_baseline(cases: &[CaseResult<'_>]) -> String {
    let cases = cases.iter().filter(|result| result.has(Subject::BaselineFsync));
    let is_shown = |subject| matches!(subject, Subject::BaselineFsync | Subject::KeldFsync);
    let cases: Vec<_> = cases.filter_map(|result| result.only(is_shown)).collect();
    by_case(&cases, |metrics| metrics.first().into_iter().chain(metrics.last()).copied().collect())
}

/// The README's table. Its cells are those of the scenarios' tables.
pub(super) fn headlines(cases: &[CaseResult<'_>]) -> String {
    let is_shown = |subject| matches!(subject, Subject::Kafka | Subject::KeldFsync);
    let cases: Vec<_> = cases.iter().filter_map(|result| result.only(is_shown)).collect();
    let mut rows = Vec::new();
    for result in &cases {
        rows.extend(result.headlines().map(|(label, metric)| (label, result, metric)));
    }
    render(&["Workload"], &rows) + &footer(&cases)
}

fn by_case(cases: &[CaseResult<'_>], select: fn(&[Metric]) -> Vec<Metric>) -> String {
    let mut rows = Vec::new();
    for result in cases {
        for (index, metric) in select(result.case.metrics).into_iter().enumerate() {
            let name = if index == 0 { result.case.name } else { "" };
            rows.push((format!("{name} | {}", metric.title), result, metric));
        }
    }
    render(&["Case", "Metric"], &rows) + &footer(cases)
}

/// Each row starts with the text for the columns `headings`, which [`COLUMNS`] follow.
fn render(headings: &[&str], rows: &[(String, &CaseResult<'_>, Metric)]) -> String {
    if rows.is_empty() {
        return String::new();
    }
    let is_measured = |subject| rows.iter().any(|(_, result, _)| result.has(subject));
    let mut columns = COLUMNS.to_vec();
    columns.retain(|column| column.subjects().into_iter().all(is_measured));

    let mut head: Vec<String> = headings.iter().map(|heading| (*heading).to_owned()).collect();
    head.extend(columns.iter().map(|column| column.heading()));
    let mut text = format!("| {} |\n|{}\n", head.join(" | "), "---|".repeat(head.len()));

    let mut has_disturbed = false;
    for (label, result, metric) in rows {
        let mut cells = Subject::ALL.iter().filter_map(|subject| result.cell(*subject, *metric));
        has_disturbed |= cells.any(|cell| cell.is_disturbed);
        let texts = columns.iter().map(|column| column.text(result, *metric).unwrap_or_default());
        text += &format!("| {label} | {} |\n", Vec::from_iter(texts).join(" | "));
    }

    text.push('\n');
    if has_disturbed {
        text += "† No run was valid, because other load disturbed each. The value is only indicative.\n";
    }
    text
}

/// The command, the date, the machine and the versions, then any failures.
fn footer(cases: &[CaseResult<'_>]) -> String {
    if cases.is_empty() {
        return String::new();
    }
    let runs = || cases.iter().flat_map(|result| result.runs.iter().copied());
    let distinct = |describe: fn(&Measurement) -> Option<String>| {
        Vec::from_iter(runs().filter_map(describe).collect::<BTreeSet<_>>()).join(" and ")
    };

    let mut arguments: Vec<&str> = cases.iter().map(|result| result.scenario.id).collect();
    arguments.dedup();
    if runs().any(|run| run.subject.is_baseline()) {
        arguments.push("--baseline PATH");
    }
    let is_quick = runs().any(|run| run.quick);
    if is_quick {
        arguments.push("--quick");
    }
    let dates = distinct(|run| Some(run.session.chars().take("YYYY-MM-DD".len()).collect()));
    let machines = distinct(|run| {
        Some(format!("{} cores ({})", recorded(run, "processors"), recorded(run, "processor")))
    });
    let versions = distinct(version);
    let arguments = arguments.join(" ");
    let mut text = format!("`cargo xtask bench {arguments}`, {dates}, {machines}: {versions}.\n");

    if is_quick {
        text += "These results are from a smoke test. They are not measurements.\n";
    }
    for run in runs().filter(|run| run.failed().is_some()) {
        let (subject, round, case) = (run.subject.label(), run.round, &run.case);
        text += &format!("{subject} failed in round {round} of \"{case}\"; see the raw results.\n");
    }
    text
}

/// The version of the run's subject, if it has one.
fn version(run: &Measurement) -> Option<String> {
    // `keld --version` prints `keld 0.4.0 (Apache Kafka 4.4 protocol)`.
    let number = |key| recorded(run, key).split(' ').nth(1).map(str::to_owned);
    Some(match run.subject {
        Subject::Kafka => format!("Apache Kafka {}", recorded(run, "kafka")),
        Subject::BaselinePipe | Subject::BaselineFsync | Subject::BaselineReplicated => {
            format!("Baseline with version {}", number("baseline")?)
        }
        Subject::Floor | Subject::FloorUnsynced => return None,
        Subject::KeldFsync | Subject::KeldReplicated => format!("Keld {}", number("keld")?),
    })
}

fn recorded(run: &Measurement, key: &str) -> String {
    match run.environment.get(key) {
        Some(Value::String(text)) if !text.is_empty() => text.clone(),
        Some(Value::Number(number)) => number.to_string(),
        _ => "unknown".to_owned(),
    }
}
