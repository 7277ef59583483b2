//! Selects which runs of a benchmark case go into the report. From them it computes medians and
//! ranges, ratios between systems, and whether the performance goals are met.

use std::collections::BTreeMap;

use crate::measurement::Measurement;
use crate::metric::{Metric, MetricDirection, metric};
use crate::scenario::{Case, Comparison};
use crate::stats::{Ratio, Spread};
use crate::summary;
use crate::system_under_test::Subject;

/// A benchmark case together with the measurements that are selected for the report.
pub(crate) struct CaseResult {
    pub(super) case: Case,
    /// The measurements of this benchmark case that go into the report. There is at most one per
    /// system and repetition, and all come from the same invocation of the benchmark.
    pub(super) lines: Vec<Measurement>,
    /// The systems under test for which every run of this benchmark case was invalid, so that there
    /// is no result to report.
    pub(super) noisy: Vec<Subject>,
    /// The benchmark runs whose last attempt failed, as
    /// `(system under test, round number, error message)`.
    pub(super) failed: Vec<(Subject, u32, String)>,
}

/// Selects the measurements of a benchmark case that go into the report. From `lines`, it takes the
/// latest invocation of the benchmark and the last attempt of each run. Returns `None` if the case
/// was not run.
pub(super) fn results_of(case: Case, lines: &[Measurement]) -> Option<CaseResult> {
    let of_case = || lines.iter().filter(|line| line.case == case.name);
    let session = of_case().map(|line| line.session.clone()).max()?;
    let mut rounds: BTreeMap<(Subject, u32), &Measurement> = BTreeMap::new();
    for line in of_case().filter(|line| line.session == session) {
        let last = rounds.entry((line.subject, line.round)).or_insert(line);
        if line.attempt >= last.attempt {
            *last = line;
        }
    }
    let failed = rounds
        .values()
        .filter_map(|line| Some((line.subject, line.round, line.failed()?.to_owned())))
        .collect();
    rounds.retain(|_, line| line.failed().is_none());
    let mut noisy: Vec<Subject> = rounds.keys().map(|(subject, _)| *subject).collect();
    noisy.dedup();
    noisy.retain(|subject| {
        let mut own = rounds.iter().filter(|((other, _), _)| other == subject);
        own.all(|(_, line)| line.void.is_some())
    });
    let counts = |line: &&&Measurement| line.void.is_none() || noisy.contains(&line.subject);
    let lines = rounds.values().filter(counts).map(|line| (*line).clone()).collect();
    Some(CaseResult { case, lines, noisy, failed })
}

/// Whether a benchmark's measurements meet a performance goal.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Verdict {
    /// The median and its whole confidence interval meet the performance goal.
    Reached,
    /// The median meets the performance goal, but part of its confidence interval does not.
    Barely,
    Missed,
}

impl Verdict {
    pub(super) fn word(self) -> &'static str {
        match self {
            Self::Reached => "reached",
            Self::Barely => "reached, within the noise",
            Self::Missed => "MISSED",
        }
    }
}

/// A performance target of a benchmark case, either a ratio or an absolute limit, and whether the
/// results meet it.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct GoalResult {
    pub(super) metric: &'static Metric,
    /// The Keld configuration that this performance goal applies to. `None` means the main one,
    /// from the first pair of systems that the benchmark case compares.
    pub(super) other: Option<Subject>,
    /// The performance goal's target as text for the report, such as `≥ 1.60×` or `≤ 0.05 s`.
    pub(super) wanted: String,
    pub(super) verdict: Option<Verdict>,
}

impl GoalResult {
    /// The label of this performance goal in reports. It is the metric's title, followed by the
    /// name of the measured system if `self.other` is set.
    pub(super) fn title(&self) -> String {
        let other = self.other.map_or(String::new(), |other| format!(", {}", other.name()));
        format!("{}{other}", self.metric.title)
    }
}

impl CaseResult {
    /// The systems under test that have a measurement, in table order: the null broker, Keld,
    /// Kafka.
    pub(super) fn subjects(&self) -> Vec<Subject> {
        let has = |subject: &Subject| self.lines.iter().any(|line| line.subject == *subject);
        Subject::ALL.into_iter().filter(has).collect()
    }

    pub(super) fn spread(&self, subject: Subject, key: &str) -> Option<Spread> {
        let values: Vec<f64> =
            summary::figures(&self.lines, subject, key).map(|(_, value)| value).collect();
        Spread::of(&values)
    }

    pub(super) fn ratio(&self, comparison: Comparison, key: &str) -> Option<Ratio> {
        summary::ratio(&self.lines, comparison, key)
    }

    /// The main pair of systems that this benchmark case compares, which is the first in its list.
    /// The two systems have equivalent settings.
    pub(super) fn first(&self) -> Option<Comparison> {
        self.case.comparisons.first().copied()
    }

    /// Checks the measurements against each performance target of the benchmark case. The result
    /// lists the targets for ratios between systems first, then those for absolute values.
    pub(super) fn goal_results(&self) -> Vec<GoalResult> {
        let Some(comparison) = self.first() else { return Vec::new() };
        let ratios = self.case.goals.iter().filter_map(|goal| {
            let metric = metric(goal.metric)?;
            let comparison = self.case.comparisons.get(goal.comparison).copied()?;
            let ratio = self.ratio(comparison, goal.metric);
            let verdict = ratio.map(|ratio| {
                judge(metric.better, goal.ratio, ratio.median, (ratio.low, ratio.high))
            });
            Some(GoalResult {
                metric,
                other: (goal.comparison > 0).then_some(comparison.ours),
                wanted: format!("{} {:.2}×", sign(metric.better), goal.ratio),
                verdict,
            })
        });
        let limits = self.case.limits.iter().filter_map(|limit| {
            let metric = metric(limit.metric)?;
            let spread = self.spread(comparison.ours, limit.metric);
            let verdict = spread.map(|spread| {
                judge(metric.better, limit.value, spread.median, (spread.least, spread.most))
            });
            Some(GoalResult {
                metric,
                other: None,
                wanted: format!("{} {}", sign(metric.better), limit.value),
                verdict,
            })
        });
        ratios.chain(limits).collect()
    }
}

fn sign(better: MetricDirection) -> &'static str {
    match better {
        MetricDirection::Higher => "≥",
        MetricDirection::Lower => "≤",
    }
}

fn judge(better: MetricDirection, wanted: f64, median: f64, (low, high): (f64, f64)) -> Verdict {
    let (reached, surely) = match better {
        MetricDirection::Higher => (median >= wanted, low >= wanted),
        MetricDirection::Lower => (median <= wanted, high <= wanted),
    };
    match (reached, surely) {
        (true, true) => Verdict::Reached,
        (true, false) => Verdict::Barely,
        (false, _) => Verdict::Missed,
    }
}

/// Formats a metric's value for a table, with thousands separators and the metric's number of
/// decimals. A nonzero value below 10 gets at least one decimal.
pub(super) fn shown(metric: &Metric, value: f64) -> String {
    let small = value != 0.0 && value.abs() < 10.0 && metric.decimals == 0;
    let decimals = if small { 1 } else { metric.decimals };
    let text = format!("{value:.decimals$}");
    let (whole, rest) = text.split_once('.').map_or((text.as_str(), None), |(a, b)| (a, Some(b)));
    let grouped = group(whole);
    rest.map_or(grouped.clone(), |rest| format!("{grouped}.{rest}"))
}

/// Inserts thousands separators.
fn group(whole: &str) -> String {
    let (sign, digits) = whole.strip_prefix('-').map_or(("", whole), |digits| ("-", digits));
    let mut text = String::from(sign);
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// Formats a ratio and its confidence interval as `1.52× [1.48..1.55]`. Adds a question mark if the
/// interval contains 1.
pub(super) fn ratio_text(ratio: Ratio) -> String {
    let mark = if ratio.is_significant() { "" } else { " ?" };
    if ratio.pairs == 1 {
        return format!("{}× (1 run)", factor(ratio.median));
    }
    format!("{}× [{}..{}]{mark}", factor(ratio.median), factor(ratio.low), factor(ratio.high))
}

/// Formats a ratio or other number with at least two significant digits.
pub(super) fn factor(value: f64) -> String {
    match value.abs() {
        size if size >= 100.0 => format!("{value:.0}"),
        size if size >= 10.0 => format!("{value:.1}"),
        size if size >= 0.1 => format!("{value:.2}"),
        size if size >= 0.01 => format!("{value:.3}"),
        _ => format!("{value:.4}"),
    }
}
