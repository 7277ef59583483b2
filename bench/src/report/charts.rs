//! SVG charts. They have no background, and their colours are readable on white and on black.

use super::case_result::{CaseResult, Ratio, shown};
use crate::metric::RSS_SAMPLE_PREFIX;
use crate::system_under_test::Subject;

const GREY: &str = "#768390";
const BLUE: &str = "#2f81f7";
const ORANGE: &str = "#d9770b";

const WIDTH: f64 = 860.0;

/// The bars of each row of the ratio chart, with their colours and legends.
const SERIES: [(Subject, &str, &str); 2] = [
    (Subject::KeldReplicated, ORANGE, "Keld with Kafka's guarantee"),
    (Subject::KeldFsync, BLUE, "Keld default"),
];

/// The factors that get a grid line on both sides of 1, if the axis reaches them.
const FACTORS: [f64; 5] = [2.0, 5.0, 10.0, 100.0, 1000.0];

const ROW_HEIGHT: f64 = 30.0;
const BAR_HEIGHT: f64 = 11.0;

pub(super) struct Chart {
    pub(super) file: &'static str,
    /// The image's alternative text.
    pub(super) description: &'static str,
    pub(super) svg: String,
}

/// The README's rows as horizontal bars on a logarithmic axis, with Kafka at 1. The bars have no
/// numbers, because the table has them.
pub(super) fn ratios(cases: &[CaseResult<'_>]) -> Option<Chart> {
    let mut rows = Vec::new();
    for result in cases {
        for (label, metric) in result.headlines() {
            rows.push((
                label,
                SERIES.map(|(subject, ..)| result.ratio(subject, Subject::Kafka, metric)),
            ));
        }
    }
    let advantages = || rows.iter().flat_map(|(_, bars)| bars).flatten().map(|bar| bar.advantage);
    advantages().next()?;

    let (left, right, top) = (360.0, WIDTH - 20.0, 56.0);
    let bottom = top + ROW_HEIGHT * rows.len() as f64;
    let low = advantages().fold(0.5, f64::min) / 1.15;
    let high = advantages().fold(2.0, f64::max) * 1.15;
    let x = |advantage: f64| left + (right - left) * (advantage / low).ln() / (high / low).ln();
    let axis = x(1.0);

    let mut body = String::new();
    for ((_, colour, legend), at) in SERIES.into_iter().zip([left - 210.0, left]) {
        body += &rectangle(at, 8.0, BAR_HEIGHT, colour, false);
        body += &text(at + 16.0, 18.0, "start", legend);
    }
    body += &text(right, 18.0, "end", "pale: may be noise");
    body += &text(axis - 8.0, top - 8.0, "end", "← worse than Kafka");
    body += &text(axis + 8.0, top - 8.0, "start", "better than Kafka →");
    for factor in FACTORS {
        for at in [factor.recip(), factor].into_iter().filter(|at| (low..=high).contains(at)) {
            body += &line((x(at), top), (x(at), bottom), 0.3);
            body += &text(x(at), bottom + 16.0, "middle", &format!("{}×", shown(factor)));
        }
    }

    for (index, (label, bars)) in rows.iter().enumerate() {
        let middle = top + ROW_HEIGHT * (index as f64 + 0.5);
        body += &text(left - 10.0, middle + 4.0, "end", label);
        let mut y = middle - BAR_HEIGHT * bars.iter().flatten().count() as f64 / 2.0;
        for (bar, (_, colour, _)) in bars.iter().zip(SERIES) {
            let Some(Ratio { advantage, ranges_overlap, .. }) = *bar else { continue };
            let end = x(advantage);
            body += &rectangle(end.min(axis), y, (end - axis).abs(), colour, ranges_overlap);
            y += BAR_HEIGHT;
        }
    }
    body += &line((axis, top - 20.0), (axis, bottom), 1.0);
    body += &text(axis, bottom + 16.0, "middle", "1×");

    Some(Chart {
        file: "ratios.svg",
        description: "Keld relative to Kafka in each row of the table; right is better",
        svg: document(bottom + 24.0, &body),
    })
}

/// The broker's memory over time, if a valid run has sampled it.
pub(super) fn memory(result: &CaseResult<'_>) -> Option<Chart> {
    let run = result.runs.iter().find(|run| run.void.is_none())?;
    let samples = run.figures.iter().filter_map(|(key, megabytes)| {
        let seconds: f64 = key.strip_prefix(RSS_SAMPLE_PREFIX)?.parse().ok()?;
        Some((seconds / 60.0, *megabytes))
    });
    let samples: Vec<(f64, f64)> = samples.collect();
    let duration = samples.last().map(|(minutes, _)| *minutes).filter(|minutes| *minutes > 0.0)?;
    let peak = samples.iter().map(|(_, megabytes)| *megabytes).fold(1.0, f64::max);

    let (left, right, top, bottom) = (56.0, WIDTH - 20.0, 32.0, 232.0);
    let step = tick_step(peak);
    let ceiling = ((peak / step).floor() + 1.0) * step;
    let x = |minutes: f64| left + (right - left) * minutes / duration;
    let y = |megabytes: f64| bottom - (bottom - top) * megabytes / ceiling;

    let mut body = text(left, 18.0, "start", "broker memory (RSS), MB");
    for megabytes in ticks(step, ceiling) {
        body += &line((left, y(megabytes)), (right, y(megabytes)), 0.3);
        body += &text(left - 8.0, y(megabytes) + 4.0, "end", &shown(megabytes));
    }
    for minutes in ticks(tick_step(duration), duration) {
        body += &text(x(minutes), bottom + 16.0, "middle", &shown(minutes));
    }
    body += &text(right, bottom + 34.0, "end", "minutes");

    let point =
        |(minutes, megabytes): &(f64, f64)| format!("{:.1},{:.1}", x(*minutes), y(*megabytes));
    let points = samples.iter().map(point).collect::<Vec<_>>().join(" ");
    body += &format!(
        "<polyline points=\"{points}\" fill=\"none\" stroke=\"{BLUE}\" stroke-width=\"2\"/>\n"
    );

    Some(Chart {
        file: "soak.svg",
        description: "The broker's memory during the soak test",
        svg: document(bottom + 42.0, &body),
    })
}

/// The smallest of 1, 2 and 5 times a power of ten that reaches `most` in at most six steps.
fn tick_step(most: f64) -> f64 {
    let mut steps = (0..9).flat_map(|power| [1.0, 2.0, 5.0].map(|step| step * 10_f64.powi(power)));
    steps.find(|step| step * 6.0 >= most).unwrap_or(most)
}

fn ticks(step: f64, most: f64) -> impl Iterator<Item = f64> {
    (0..).map(move |index| f64::from(index) * step).take_while(move |tick| *tick <= most)
}

fn document(height: f64, body: &str) -> String {
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{WIDTH}\" height=\"{height}\" \
         viewBox=\"0 0 {WIDTH} {height}\" font-family=\"sans-serif\" font-size=\"12\" \
         fill=\"{GREY}\">\n{body}</svg>\n"
    )
}

/// `content` must not need escaping.
fn text(x: f64, y: f64, anchor: &str, content: &str) -> String {
    format!("<text x=\"{x:.1}\" y=\"{y:.1}\" text-anchor=\"{anchor}\">{content}</text>\n")
}

fn line((x1, y1): (f64, f64), (x2, y2): (f64, f64), opacity: f64) -> String {
    format!(
        "<path d=\"M{x1:.1} {y1:.1}L{x2:.1} {y2:.1}\" stroke=\"{GREY}\" opacity=\"{opacity}\"/>\n"
    )
}

fn rectangle(x: f64, y: f64, width: f64, colour: &str, is_pale: bool) -> String {
    let opacity = if is_pale { " opacity=\"0.45\"" } else { "" };
    format!(
        "<rect x=\"{x:.1}\" y=\"{y:.1}\" width=\"{width:.1}\" height=\"{BAR_HEIGHT}\" \
         fill=\"{colour}\"{opacity}/>\n"
    )
}
