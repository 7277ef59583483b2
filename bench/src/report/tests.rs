//! Tests report generation with synthetic results.

use super::case_result::{CaseResult, Verdict, factor, ratio_text, results_of, shown};
use super::*;
use crate::metric::{Metrics, metric};
use crate::scenario::{Case, DEFAULTS, case};
use crate::stats::Ratio;
use crate::system_under_test::Subject;

fn one_case() -> Case {
    case("a case", true, &DEFAULTS, &["mb_s", "cpu_s_gb"], |_, _| Ok(Metrics::new()))
        .goal("mb_s", 1.6)
        .goal("cpu_s_gb", 0.35)
        .limit("cpu_s_gb", 0.5)
}

fn line(session: &str, subject: Subject, round: u32, mb_s: f64) -> Measurement {
    let cpu = 100.0 / mb_s;
    Measurement {
        session: session.to_owned(),
        quick: false,
        scenario: "produce".to_owned(),
        case: "a case".to_owned(),
        subject,
        round,
        attempt: 1,
        void: None,
        figures: Metrics::from([("mb_s".to_owned(), mb_s), ("cpu_s_gb".to_owned(), cpu)]),
        environment: serde_json::Map::new(),
    }
}

fn lines() -> Vec<Measurement> {
    let mut lines = vec![line("2026-01-01", Subject::Kafka, 1, 9_999.0)];
    for (round, kafka, keld) in [(1, 100.0, 200.0), (2, 50.0, 110.0), (3, 100.0, 210.0)] {
        lines.push(line("2026-01-02", Subject::KeldReplicated, round, keld));
        lines.push(line("2026-01-02", Subject::Kafka, round, kafka));
    }
    lines
}

fn result(lines: &[Measurement]) -> CaseResult {
    results_of(one_case(), lines).unwrap()
}

#[test]
fn only_the_latest_session_counts() {
    let result = result(&lines());
    assert_eq!(result.lines.len(), 6);
    assert_eq!(result.subjects(), [Subject::KeldReplicated, Subject::Kafka]);
    assert_eq!(result.spread(Subject::Kafka, "mb_s").unwrap().median, 100.0);
}

#[test]
fn a_retry_replaces_an_invalid_attempt_and_invalid_rounds_are_ignored() {
    let mut lines = lines();
    lines[1].void = Some("others".to_owned());
    let mut again = lines[1].clone();
    again.attempt = 2;
    again.void = None;
    again.figures.insert("mb_s".to_owned(), 190.0);
    lines.push(again);
    // Every attempt of Kafka's second round was invalid.
    lines[4].void = Some("others".to_owned());
    let result = result(&lines);
    assert_eq!(result.spread(Subject::Kafka, "mb_s").unwrap().count, 2);
    assert_eq!(result.spread(Subject::KeldReplicated, "mb_s").unwrap().least, 110.0);
    let ratio = result.ratio(DEFAULTS[0], "mb_s").unwrap();
    assert_eq!((ratio.pairs, ratio.median), (2, 2.0));
    assert!(result.noisy.is_empty());
}

#[test]
fn a_subject_with_only_invalid_runs_is_marked_noisy() {
    let mut lines = lines();
    for line in lines.iter_mut().filter(|line| line.subject == Subject::Kafka) {
        line.void = Some("others".to_owned());
    }
    let result = result(&lines);
    assert_eq!(result.noisy, [Subject::Kafka]);
    assert_eq!(result.spread(Subject::Kafka, "mb_s").unwrap().count, 3);
}

#[test]
fn goal_verdicts_depend_on_whether_higher_or_lower_is_better() {
    let goal_results = result(&lines()).goal_results();
    let words: Vec<_> = goal_results.iter().map(|one| (one.wanted.as_str(), one.verdict)).collect();
    assert_eq!(
        words,
        [
            ("≥ 1.60×", Some(Verdict::Reached)),
            ("≤ 0.35×", Some(Verdict::Missed)),
            // 100 / 200 is reached, 100 / 110 is not.
            ("≤ 0.5", Some(Verdict::Barely)),
        ]
    );
}

#[test]
fn a_goal_of_the_second_comparison_names_its_subject_in_the_title() {
    let mut lines = lines();
    lines.push(line("2026-01-02", Subject::KeldFsync, 1, 90.0));
    let case = one_case().second_goal("mb_s", 1.0);
    let goal_results = results_of(case, &lines).unwrap().goal_results();
    let second = goal_results.iter().find(|one| one.other.is_some()).unwrap();
    assert_eq!(second.title(), "MB/s, keld fsync");
    assert_eq!(second.verdict, Some(Verdict::Missed));
    assert_eq!(goal_results[0].title(), "MB/s");
}

#[test]
fn the_table_shows_medians_and_ratios_and_the_terminal_shows_goals() {
    let scenario = crate::scenarios::all()[0];
    let result = ScenarioResult { scenario, cases: vec![result(&lines())] };
    let text = table::render(&result);
    assert!(text.contains("| a case | MB/s | 200 | 100 | 2.10× [2.00..2.20] |\n"), "{text}");
    assert!(text.contains("`cargo xtask bench produce`, 2026-01-02: unknown cores"), "{text}");
    let goals = table::goals("produce", &result.cases[0]);
    assert!(goals.contains("MB/s ≥ 1.60×: reached\n"), "{goals}");
    assert!(goals.contains("broker CPU s/GB ≤ 0.35×: MISSED\n"), "{goals}");
}

#[test]
fn fill_replaces_only_the_marked_blocks_of_a_page() {
    let blocks = [("a".to_owned(), "new\n".to_owned())];
    let page = "before\n<!-- bench: a -->\nold\n<!-- /bench -->\nafter\n";
    let filled = "before\n<!-- bench: a -->\n\nnew\n\n<!-- /bench -->\nafter\n";
    assert_eq!(fill(page, &blocks).unwrap(), filled);
    assert!(fill(&page.replace("bench: a", "bench: b"), &blocks).is_err());
    assert!(fill("<!-- bench: a -->\nno end\n", &blocks).is_err());
}

#[test]
fn a_failover_is_drawn_as_a_time_line() {
    let directory = tempfile::tempdir().unwrap();
    let scenario = crate::scenarios::all().into_iter().find(|one| one.id == "failover").unwrap();
    let mut lines = lines();
    for line in &mut lines {
        let windows = (0..60_u32).map(|at| (format!("window_{at:03}_acks"), f64::from(at)));
        line.figures.extend(windows);
    }
    let results = [ScenarioResult { scenario, cases: vec![result(&lines)] }];
    plot::write(directory.path(), &results).unwrap();
    let svg = std::fs::read_to_string(directory.path().join("failover.svg")).unwrap();
    assert!(svg.contains("a case") && svg.contains("keld replicated"), "{svg}");
}

#[test]
fn values_are_rounded_to_significant_digits() {
    let shown = |key: &str, value| shown(metric(key).unwrap(), value);
    assert_eq!(shown("mb_s", 1234.4), "1,234");
    assert_eq!(shown("mb_s", 2.83), "2.8");
    assert_eq!(shown("requests_s", 1_234_567.0), "1,234,567");
    assert_eq!(shown("p50_ms", 0.1234), "0.123");
    assert_eq!(factor(123.4), "123");
    assert_eq!(factor(0.0123), "0.012");
    let ratio = Ratio { median: 1.1, low: 0.9, high: 1.2, pairs: 5 };
    assert_eq!(ratio_text(ratio), "1.10× [0.90..1.20] ?");
}

#[test]
fn the_pages_show_each_published_result_once() {
    let repository = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let data = repository.join(PUBLISHED);
    let blocks = blocks(&data, &results(&data).unwrap()).unwrap();
    let mut all_pages = String::new();
    for path in pages(&repository).unwrap() {
        let page = fs::read_to_string(&path).unwrap();
        let is_current = fill(&page, &blocks).unwrap() == page;
        assert!(is_current, "{} is stale: run `cargo xtask bench report`", path.display());
        all_pages += &page;
    }
    for (name, _) in blocks {
        assert_eq!(all_pages.matches(&format!("{BLOCK_START}{name} -->")).count(), 1, "{name}");
    }
}
