//! Selects the runs of a case that go into the report, and computes its table cells from them.
//!
//! A cell holds its numbers rounded as they are printed, so a reader can check every ratio.

use std::fmt;

use crate::measurement::{Measurement, last_attempts};
use crate::metric::{Metric, Quantity, REQUESTS_S};
use crate::scenario::{Case, ROUNDS, Scenario};
use crate::stats::Spread;
use crate::system_under_test::Subject;

/// Medians with overlapping ranges are "about equal" up to this factor. Beyond it, the
/// comparison gives the factor and says that they overlap.
const EQUAL_FACTOR_MAX: f64 = 1.1;

/// A subject cannot keep a fixed rate if another one completes requests this many times faster.
const BACKLOG_FACTOR_MIN: f64 = 1.1;

/// The latest session of a case.
#[derive(Clone)]
pub(super) struct CaseResult<'a> {
    pub(super) scenario: &'static Scenario,
    pub(super) case: &'static Case,
    /// The last attempt of each subject in each round.
    pub(super) runs: Vec<&'a Measurement>,
}

/// One metric of one subject.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) struct Cell {
    spread: Spread,
}

/// The quotient of two printed medians.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) struct Ratio {
    quotient: f64,
    quantity: Quantity,
    /// The quotient or its inverse, so that Keld is better if it is above 1.
    pub(super) advantage: f64,
    pub(super) ranges_overlap: bool,
    /// The subject whose figure is the length of a backlog.
    backlogged: Option<Subject>,
}

impl<'a> CaseResult<'a> {
    /// `None` if no run of `runs` belongs to the case.
    pub(super) fn of(
        scenario: &'static Scenario,
        case: &'static Case,
        runs: &'a [Measurement],
    ) -> Option<Self> {
        let runs = last_attempts(runs, scenario.id, case.name);
        (!runs.is_empty()).then_some(Self { scenario, case, runs })
    }

    /// The result with only the runs of the subjects that `is_wanted`. `None` if it has none.
    pub(super) fn only(&self, is_wanted: impl Fn(Subject) -> bool) -> Option<Self> {
        let mut result = self.clone();
        result.runs.retain(|run| is_wanted(run.subject));
        (!result.runs.is_empty()).then_some(result)
    }

    pub(super) fn has(&self, subject: Subject) -> bool {
        self.runs.iter().any(|run| run.subject == subject)
    }

    /// The metrics that the README shows, each with the label of its row.
    pub(super) fn headlines(&self) -> impl Iterator<Item = (String, Metric)> + use<> {
        let case = self.case;
        let metrics = case.metrics.iter().take(case.headlines);
        metrics.map(move |metric| (format!("{}: {}", case.name, metric.title), *metric))
    }

    /// Summarizes the valid runs. `None` if there is none.
    pub(super) fn cell(&self, subject: Subject, metric: Metric) -> Option<Cell> {
        let runs = self.runs.iter().filter(|run| run.subject == subject && run.void.is_none());
        let values: Vec<f64> =
            runs.filter_map(|run| run.figures.get(metric.key).copied()).collect();
        let Spread { median, least, most, count } = Spread::of(&values)?;
        let [median, least, most] = [median, least, most].map(rounded);
        Some(Cell { spread: Spread { median, least, most, count } })
    }

    /// Compares `subject` with `reference`. `None` if either median is missing or zero.
    pub(super) fn ratio(
        &self,
        subject: Subject,
        reference: Subject,
        metric: Metric,
    ) -> Option<Ratio> {
        let ours = self.cell(subject, metric)?.spread;
        let theirs = self.cell(reference, metric)?.spread;
        let rate = |subject| self.cell(subject, REQUESTS_S).map(|cell| cell.spread.median);
        let backlogged = match (metric.quantity, rate(subject).zip(rate(reference))) {
            (Quantity::ScheduledTime, Some((a, b))) if a.max(b) > a.min(b) * BACKLOG_FACTOR_MIN => {
                Some(if a < b { subject } else { reference })
            }
            _ => None,
        };

        let quotient = ours.median / theirs.median;
        quotient.is_normal().then_some(Ratio {
            quotient,
            quantity: metric.quantity,
            advantage: if metric.quantity == Quantity::Rate { quotient } else { quotient.recip() },
            ranges_overlap: ours.least <= theirs.most && theirs.least <= ours.most,
            backlogged,
        })
    }
}

impl Cell {
    pub(super) fn median(self) -> String {
        shown(self.spread.median)
    }

    pub(super) fn run_count(self) -> usize {
        self.spread.count
    }

    /// The median alone, or the whole cell if it must give its number of runs.
    pub(super) fn abbreviated(self) -> String {
        if self.spread.count == ROUNDS as usize { self.median() } else { self.to_string() }
    }
}

impl Ratio {
    /// Formats as `0.63×`, without a verdict.
    pub(super) fn factor(self) -> String {
        let decimals = match self.quotient {
            100.0.. => 0,
            10.0.. => 1,
            0.1.. => 2,
            0.01.. => 3,
            0.001.. => 4,
            _ => 5,
        };
        format!("{:.decimals$}×", self.quotient)
    }
}

impl fmt::Display for Cell {
    /// Formats as `127 (120–131)`, or unless it has [`ROUNDS`] runs as `127 (120–131, 3 runs)`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Spread { median, least, most, count } = self.spread;
        let range = format!("{}–{}", shown(least), shown(most));
        let details = match count {
            1 => "1 run".to_owned(),
            count if count != ROUNDS as usize => format!("{range}, {count} runs"),
            _ => range,
        };
        write!(f, "{} ({details})", shown(median))
    }
}

impl fmt::Display for Ratio {
    /// Formats as `65 times shorter`, with the larger median divided by the smaller.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(subject) = self.backlogged {
            return write!(f, "{} cannot keep the rate", subject.label());
        }

        let factor = self.quotient.max(self.quotient.recip());
        let times = if factor < 9.95 { format!("{factor:.1}") } else { shown(factor.round()) };
        if times == "1.0" || (self.ranges_overlap && factor <= EQUAL_FACTOR_MAX) {
            return f.write_str("about equal");
        }

        let (better, worse) = match self.quantity {
            Quantity::Rate => ("faster", "slower"),
            Quantity::Time | Quantity::ScheduledTime => ("shorter", "longer"),
            Quantity::Cost => ("less", "more"),
        };
        let word = if self.advantage > 1.0 { better } else { worse };
        let overlap = if self.ranges_overlap { ", ranges overlap" } else { "" };
        write!(f, "{times} times {word}{overlap}")
    }
}

/// The decimals that give three significant digits, but at most three. A whole number has none.
fn decimals(value: f64) -> usize {
    match value {
        _ if value.fract() == 0.0 => 0,
        100.0.. => 0,
        10.0.. => 1,
        1.0.. => 2,
        _ => 3,
    }
}

fn rounded(value: f64) -> f64 {
    format!("{value:.*}", decimals(value)).parse().unwrap_or(value)
}

/// Formats a value that is not negative, with thousands separators.
pub(crate) fn shown(value: f64) -> String {
    let mut text = format!("{value:.*}", decimals(value));
    let digits = text.find('.').unwrap_or(text.len());
    for at in (1..digits).rev().filter(|at| (digits - at).is_multiple_of(3)) {
        text.insert(at, ',');
    }
    text
}
