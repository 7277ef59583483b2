//! Renders result tables, each with a note on its runs, its command and its machine.

use std::collections::BTreeSet;

use serde_json::Value;

use super::case_result::{CaseResult, Cell};
use crate::measurement::Measurement;
use crate::metric::Metric;
use crate::system_under_test::Subject;

/// The text of a cell without a valid run.
const NOT_MEASURED: &str = "not measured";

/// The text of a row's leading columns, and the source of its figures.
type Row<'a> = (String, &'a CaseResult<'a>, Metric);

#[derive(Clone, Copy)]
enum Column {
    /// The median and the range.
    Spread(Subject),
    Median(Subject),
    /// The median and its comparison with Kafka's, under the given heading.
    Headline(Subject, &'static str),
    /// The first subject compared with the second, in words.
    Comparison(Subject, Subject),
    /// The quotient and the words, because a change of a few percent from a baseline matters.
    Change(Subject, Subject),
    /// The quotient alone, because the second subject is a bound and not a rival.
    Share(Subject, Subject, &'static str),
}

const HEADLINE_COLUMNS: [Column; 3] = [
    Column::Headline(Subject::Kafka, "Kafka"),
    Column::Headline(Subject::KeldReplicated, "Keld with Kafka's guarantee"),
    Column::Headline(Subject::KeldFsync, "Keld default"),
];

/// A scenario's table has those of these columns whose subjects all have results.
const COLUMNS: [Column; 25] = {
    use Column::{Change, Comparison, Median, Share, Spread};
    use Subject::{
        BaselineFsync, BaselinePipe, BaselineReplicated, Debezium, Floor, FloorDelayed,
        FloorUnsynced, Kafka, KafkaFsync, KeldFsync, KeldObject, KeldReplicated, Rsyslog,
    };
    [
        Spread(Kafka),
        Spread(KafkaFsync),
        Spread(Rsyslog),
        Spread(Debezium),
        Spread(BaselinePipe),
        Spread(BaselineFsync),
        Spread(KeldFsync),
        Comparison(KeldFsync, Kafka),
        Comparison(KeldFsync, KafkaFsync),
        Comparison(KeldFsync, Rsyslog),
        Comparison(KeldFsync, Debezium),
        Change(KeldFsync, BaselinePipe),
        Change(KeldFsync, BaselineFsync),
        Spread(BaselineReplicated),
        Spread(KeldReplicated),
        Comparison(KeldReplicated, Kafka),
        Change(KeldReplicated, BaselineReplicated),
        Median(Floor),
        Share(KeldFsync, Floor, "Default ÷ floor"),
        Median(FloorUnsynced),
        Share(KeldReplicated, FloorUnsynced, "`replicated` ÷ unsynced floor"),
        Spread(KeldObject),
        Comparison(KeldObject, Kafka),
        Median(FloorDelayed),
        Share(KeldObject, FloorDelayed, "`object` ÷ floor"),
    ]
};

impl Column {
    fn subjects(self) -> [Subject; 2] {
        match self {
            Self::Spread(subject) | Self::Median(subject) | Self::Headline(subject, _) => {
                [subject; 2]
            }
            Self::Comparison(ours, theirs)
            | Self::Change(ours, theirs)
            | Self::Share(ours, theirs, _) => [ours, theirs],
        }
    }

    fn heading(self) -> String {
        match self {
            Self::Spread(subject) | Self::Median(subject) => subject.label().to_owned(),
            Self::Comparison(_, theirs) => format!("Compared with {}", theirs.label()),
            Self::Change(_, theirs) => format!("Keld ÷ {}", theirs.label()),
            Self::Headline(_, heading) | Self::Share(_, _, heading) => heading.to_owned(),
        }
    }

    /// `None` for an empty cell: a comparison that lacks a median, or a subject of other cases.
    fn text(self, result: &CaseResult<'_>, metric: Metric) -> Option<String> {
        let figure = |subject, format: fn(Cell) -> String| {
            result.cell(subject, metric).map_or_else(|| NOT_MEASURED.to_owned(), format)
        };
        Some(match self {
            Self::Spread(subject) | Self::Median(subject) if !result.has(subject) => return None,
            Self::Spread(subject) => figure(subject, |cell| cell.to_string()),
            Self::Median(subject) => figure(subject, Cell::abbreviated),
            Self::Headline(subject, _) => {
                let median = figure(subject, Cell::median);
                match result.ratio(subject, Subject::Kafka, metric) {
                    Some(ratio) if !matches!(subject, Subject::Kafka | Subject::KafkaFsync) => {
                        format!("{median} ({ratio})")
                    }
                    _ => median,
                }
            }
            Self::Change(ours, theirs) => {
                let ratio = result.ratio(ours, theirs, metric)?;
                format!("{} ({ratio})", ratio.factor())
            }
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

/// The README's table. Its medians and comparisons are those of the scenarios' tables.
pub(super) fn headlines(cases: &[CaseResult<'_>]) -> String {
    let is_shown = |subject| HEADLINE_COLUMNS.iter().any(|it| it.subjects().contains(&subject));
    let cases: Vec<_> = cases.iter().filter_map(|result| result.only(is_shown)).collect();
    let (mut rows, mut sources) = (Vec::new(), String::new());
    for scenario in cases.chunk_by(|one, next| one.scenario.id == next.scenario.id) {
        let first = rows.len() + 1;
        for result in scenario {
            rows.extend(result.headlines().map(|(label, metric)| (label, result, metric)));
        }
        match rows.len() {
            last if last < first => continue,
            last if last == first => sources += &format!("Row {last}: "),
            last => sources += &format!("Rows {first} to {last}: "),
        }
        sources += &footer(scenario);
    }
    render(&["Workload"], &HEADLINE_COLUMNS, &rows) + &sources
}

fn by_case(cases: &[CaseResult<'_>], select: fn(&[Metric]) -> Vec<Metric>) -> String {
    let mut rows = Vec::new();
    for result in cases {
        for (index, metric) in select(result.case.metrics).into_iter().enumerate() {
            let name = if index == 0 { result.case.name } else { "" };
            rows.push((format!("{name} | {}", metric.title), result, metric));
        }
    }

    let is_measured = |subject| cases.iter().any(|result| result.has(subject));
    let mut columns = COLUMNS.to_vec();
    columns.retain(|column| column.subjects().into_iter().all(is_measured));
    if is_measured(Subject::KafkaFsync) {
        // Each mode is then compared only with the Kafka that gives the same guarantee.
        columns.retain(|column| column.subjects() != [Subject::KeldFsync, Subject::Kafka]);
    }
    render(&["Case", "Metric"], &columns, &rows) + &footer(cases)
}

/// Each row starts with the text for the columns `headings`, which `columns` follow.
fn render(headings: &[&str], columns: &[Column], rows: &[Row<'_>]) -> String {
    if rows.is_empty() {
        return String::new();
    }

    let mut head: Vec<String> = headings.iter().map(|heading| (*heading).to_owned()).collect();
    head.extend(columns.iter().map(|column| column.heading()));
    let mut text = format!("| {} |\n|{}\n", head.join(" | "), "---|".repeat(head.len()));

    let mut run_counts = BTreeSet::new();
    for (label, result, metric) in rows {
        let subjects = columns.iter().flat_map(|column| column.subjects());
        run_counts.extend(subjects.filter_map(|it| result.cell(it, *metric)).map(Cell::run_count));
        let texts = columns.iter().map(|column| column.text(result, *metric).unwrap_or_default());
        text += &format!("| {label} | {} |\n", Vec::from_iter(texts).join(" | "));
    }

    format!("{text}\n{}", runs_note(&run_counts))
}

/// States how many valid runs the cells of a table have. Empty if no cell has one.
fn runs_note(counts: &BTreeSet<usize>) -> String {
    match counts.first().zip(counts.last()) {
        None => String::new(),
        Some((_, 1)) => "Each figure is from one valid run.\n".to_owned(),
        Some((least, most)) if least == most => format!("Medians of {most} valid runs.\n"),
        Some((least, most)) => format!("Medians of {least} to {most} valid runs.\n"),
    }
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
    let commits = distinct(|run| {
        let is_keld = matches!(
            run.subject,
            Subject::KeldFsync | Subject::KeldReplicated | Subject::KeldObject
        );
        is_keld.then(|| recorded(run, "commit"))
    });
    let mut text = format!("`cargo xtask bench {arguments}`, {dates}, {machines}: {versions}.\n");
    if !commits.is_empty() {
        text += &format!("Keld's commit: {commits}.\n");
    }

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
        Subject::Kafka | Subject::KafkaFsync => format!("Apache Kafka {}", recorded(run, "kafka")),
        Subject::BaselinePipe | Subject::BaselineFsync | Subject::BaselineReplicated => {
            format!("Baseline with version {}", number("baseline")?)
        }
        Subject::Rsyslog => format!("rsyslog {}", recorded(run, "rsyslog")),
        Subject::Debezium => format!("Debezium {}", recorded(run, "debezium")),
        Subject::Floor | Subject::FloorUnsynced | Subject::FloorDelayed => return None,
        Subject::KeldFsync | Subject::KeldReplicated | Subject::KeldObject => {
            format!("Keld {}", number("keld")?)
        }
    })
}

fn recorded(run: &Measurement, key: &str) -> String {
    match run.environment.get(key) {
        Some(Value::String(text)) if !text.is_empty() => text.clone(),
        Some(Value::Number(number)) => number.to_string(),
        _ => "unknown".to_owned(),
    }
}
