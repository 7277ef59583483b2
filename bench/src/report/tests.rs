//! Tests report generation with synthetic results, and that the published pages are current.

use serde_json::json;

use super::*;
use crate::metric::Metrics;
use crate::system_under_test::Subject;

/// One run of the `node` scenario per value, which is its startup time.
fn startups(subject: Subject, values: &[f64]) -> Vec<Measurement> {
    let environment = json!({
        "processors": 2,
        "processor": "Xeon",
        "commit": "abc123",
        "kafka": "4.4.0",
        "keld": "keld 0.4.0 (Apache Kafka 4.4 protocol)",
        "baseline": "keld 0.1.0 (Apache Kafka 4.4 protocol)",
    });
    let run = |(round, value): (u32, &f64)| Measurement {
        session: "2026-01-02T03:04:05Z".to_owned(),
        quick: false,
        scenario: "node".to_owned(),
        case: "empty node".to_owned(),
        subject,
        round,
        attempt: 1,
        void: None,
        figures: Metrics::from([("start_ms".to_owned(), *value)]),
        environment: environment.as_object().cloned().unwrap(),
    };
    (1..).zip(values).map(run).collect()
}

/// Five runs of every case and subject, with values over several orders of magnitude.
fn full_session() -> Vec<Measurement> {
    let mut runs = Vec::new();
    let mut seed = 1_u32;
    for scenario in scenarios::ALL {
        for (case, subject) in scenario.cases.iter().flat_map(|case| {
            scenario.subjects.iter().chain(case.extra_subjects).map(move |it| (case, it))
        }) {
            for mut run in startups(*subject, &[0.0; 5]) {
                (run.scenario, run.case) = (scenario.id.to_owned(), case.name.to_owned());
                for (power, metric) in (-1..).zip(case.metrics) {
                    seed = seed * 75 % 65_537;
                    metric.set(&mut run.figures, f64::from(seed) / 7e3 * 30_f64.powi(power));
                }
                runs.push(run);
            }
        }
    }
    runs
}

fn block(runs: &[Measurement], name: &str) -> Block {
    blocks(runs).into_iter().find(|block| block.name == name).unwrap()
}

/// The cells of a table's heading.
fn headings(table: &str) -> Vec<&str> {
    table.lines().next().unwrap().trim_matches('|').split('|').map(str::trim).collect()
}

/// The cells of each row below a table's heading.
fn rows(table: &str) -> Vec<Vec<&str>> {
    let lines = table.lines().filter(|line| line.starts_with("| ")).skip(1);
    lines.map(|line| line[1..line.len() - 1].split('|').map(str::trim).collect()).collect()
}

/// The cells of the startup time: Kafka, Keld and the ratio.
fn startup_cells(runs: &[Measurement]) -> String {
    rows(&block(runs, "node").table)[0][2..].join(" | ")
}

fn both(kafka: &[f64], keld: &[f64]) -> Vec<Measurement> {
    [startups(Subject::Kafka, kafka), startups(Subject::KeldFsync, keld)].concat()
}

#[test]
fn a_ratio_divides_the_rounded_medians() {
    // The quotient of the exact medians is 100.45.
    let cells = startup_cells(&both(&[1.0049; 5], &[100.94; 5]));
    assert_eq!(cells, "1 (1–1) | 101 (101–101) | 101 times longer");
}

#[test]
fn every_ratio_is_the_quotient_of_the_two_printed_medians() {
    let median = |cell: &str| cell.split(' ').next().unwrap().replace(',', "").parse::<f64>();
    // The ranges of single runs do not overlap, so their comparisons have a factor.
    let mut single_runs = full_session();
    single_runs.retain(|run| run.round == 1);
    let mut checked = 0;
    let mut checked_in_words = 0;
    let all_blocks = blocks(&full_session()).into_iter().chain(blocks(&single_runs));
    for block in all_blocks.filter(|block| block.name != "headlines") {
        let headings = headings(&block.table);
        for cells in rows(&block.table) {
            let cell_of = |heading: &str| {
                cells[headings.iter().position(|it| it.eq_ignore_ascii_case(heading)).unwrap()]
            };
            for (column, cell) in cells.iter().enumerate() {
                if let Some(peer) = headings[column].strip_prefix("Compared with ")
                    && let Some((times, word)) = cell.split_once(" times ")
                {
                    let quotient =
                        median(cells[column - 1]).unwrap() / median(cell_of(peer)).unwrap();
                    let is_larger =
                        ["faster", "longer", "more"].iter().any(|it| word.starts_with(it));
                    let factor = if is_larger { quotient } else { quotient.recip() };
                    let decimals = usize::from(times.contains('.'));
                    assert_eq!(times.replace(',', ""), format!("{factor:.decimals$}"), "{cells:?}");
                    checked_in_words += 1;
                }

                let Some((ratio, _)) = cell.split_once('×') else { continue };
                let (dividend, divisor) = headings[column].split_once(" ÷ ").unwrap();
                let dividend = match dividend {
                    "Keld" => cells[column - 1],
                    mode => cell_of(&format!("Keld {mode}")),
                };
                let quotient = median(dividend).unwrap() / median(cell_of(divisor)).unwrap();
                let decimals = ratio.split_once('.').map_or(0, |(_, digits)| digits.len());
                assert_eq!(ratio, format!("{quotient:.decimals$}"), "{cells:?}");
                checked += 1;
            }
        }
    }
    assert!(checked > 50, "only {checked} ratios");
    assert!(checked_in_words > 50, "only {checked_in_words} comparisons");
}

#[test]
fn the_readme_repeats_the_medians_and_comparisons_of_the_scenarios() {
    let blocks = blocks(&full_session());
    let headlines = &blocks[0].table;
    assert_eq!(headings(headlines)[1..], ["Kafka", "Keld with Kafka's guarantee", "Keld default"]);
    assert!((6..=8).contains(&rows(headlines).len()));

    let details: Vec<_> = blocks[1..].iter().flat_map(|block| rows(&block.table)).collect();
    for cells in rows(headlines) {
        let (case, metric) = cells[0].split_once(": ").unwrap();
        let row =
            details.iter().skip_while(|row| row[0] != case).find(|row| row[1] == metric).unwrap();
        let median = |column: usize| row[column].split(' ').next().unwrap().to_owned();
        let compared = |column: usize| match row.get(column + 1) {
            Some(comparison) => format!("{} ({comparison})", median(column)),
            None => "not measured".to_owned(),
        };
        assert_eq!(cells[1..], [median(2), compared(5), compared(3)]);
    }
}

#[test]
fn only_unpublished_results_show_the_baseline() {
    let runs = full_session();
    let directory = tempfile::tempdir().unwrap();
    let lines: Vec<String> = runs.iter().map(Measurement::to_line).collect();
    fs::write(directory.path().join("defaults.jsonl"), lines.join("\n")).unwrap();

    write(directory.path()).unwrap();

    let page = fs::read_to_string(directory.path().join("results.md")).unwrap();
    assert_eq!(page.matches("| Keld ÷ Baseline |").count(), 4, "{page}");
    for Block { name, table, .. } in published_blocks(runs) {
        let ours = if name == "object" { "Keld `object`" } else { "Keld default" };
        assert!(table.contains(ours) && !table.contains("aseline"), "{name}: {table}");
    }
}

#[test]
fn a_session_with_a_baseline_is_not_published() {
    let plan = Plan { quick: false, rounds: 5, soak_minutes: 30 };
    assert!(directory(None, plan, false).unwrap().ends_with(PUBLISHED));
    assert!(directory(None, plan, true).unwrap().ends_with("target/bench/comparison"));
    assert!(directory(None, Plan { quick: true, ..plan }, true).unwrap().ends_with("quick"));
    assert!(directory(Some("other".into()), plan, true).unwrap().ends_with("other"));
    assert!(directory(Some(PUBLISHED.into()), plan, true).is_err());
}

#[test]
fn the_floors_share_the_main_table_and_the_baseline_has_its_own() {
    let mut runs = full_session();
    let main = block(&runs, "defaults").table;
    assert!(!main.contains("aseline") && !block(&runs, "headlines").table.contains("aseline"));
    let floor_cells = |case: &str| {
        let row = rows(&main).into_iter().find(|cells| cells[0] == case).unwrap();
        row[7..].iter().filter(|cell| !cell.is_empty()).count()
    };
    assert_eq!(floor_cells("offset commits, 16 groups"), 4);
    assert_eq!(floor_cells("idempotent librdkafka, 1 partition"), 2);
    assert_eq!(floor_cells("backlog read"), 0);

    let baseline = block(&runs, "defaults-baseline").table;
    assert_eq!(headings(&baseline)[2..], ["Baseline", "Keld default", "Keld ÷ Baseline"]);
    assert!(baseline.contains("| p50, ms |") && !baseline.contains("p99"), "{baseline}");
    runs.retain(|run| !run.subject.is_baseline());
    assert!(blocks(&runs).iter().all(|block| block.name != "defaults-baseline"));
    assert_eq!(block(&runs, "defaults").table, main);
}

#[test]
fn a_later_session_without_kafka_replaces_only_the_baseline_table() {
    let first = full_session();
    let mut later = first.clone();
    later.retain(|run| matches!(run.subject, Subject::KeldFsync | Subject::BaselineFsync));
    for run in &mut later {
        "2026-02-03T00:00:00Z".clone_into(&mut run.session);
    }

    let runs = [first.as_slice(), &later].concat();

    assert_eq!(block(&runs, "defaults").table, block(&first, "defaults").table);
    assert!(block(&runs, "defaults-baseline").table.contains("2026-02-03"));
}

#[test]
fn wins_losses_and_overlapping_ranges_are_marked() {
    let kafka = [1900.0, 2000.0, 2000.0, 2000.0, 2100.0];
    let cells = |keld: &[f64]| startup_cells(&both(&kafka, keld));
    assert_eq!(cells(&[20.5; 5]), "2,000 (1,900–2,100) | 20.5 (20.5–20.5) | 98 times shorter");
    assert!(cells(&[3000.0; 5]).ends_with("| 1.5 times longer"));
    let overlapping = cells(&[2050.0, 3000.0, 3000.0, 3000.0, 3000.0]);
    assert!(overlapping.ends_with("| 1.5 times longer, ranges overlap"), "{overlapping}");
    assert!(cells(&[2050.0, 2160.0, 2160.0, 2160.0, 2160.0]).ends_with("| about equal"));
    assert!(cells(&[2160.0; 5]).ends_with("| 1.1 times longer"));
    assert!(startup_cells(&both(&[100.0; 5], &[101.0; 5])).ends_with("| about equal"));
    assert!(cells(&[0.0; 5]).ends_with("| 0 (0–0) | "));
}

#[test]
fn the_latency_of_a_backlog_gives_no_factor() {
    let comparison = |kafka_rate: f64| {
        let mut runs = both(&[8000.0], &[2.0]);
        for (run, rate) in runs.iter_mut().zip([kafka_rate, 200.0]) {
            run.scenario = "cloud".to_owned();
            run.case = "200 records/s beside four cold readers".to_owned();
            let figures = [("p50_ms", run.figures["start_ms"]), ("requests_s", rate)];
            run.figures = figures.map(|(key, value)| (key.to_owned(), value)).into();
        }
        rows(&block(&runs, "cloud").table)[0][4].to_owned()
    };
    assert_eq!(comparison(107.0), "Kafka cannot keep the rate");
    assert_eq!(comparison(194.0), "4,000 times shorter");
}

#[test]
fn only_the_last_attempts_of_the_latest_session_count() {
    let mut runs = startups(Subject::Kafka, &[1.0, 2.0, 3.0, 4.0, 5.0]);
    let earlier = Measurement { session: "2026-01-01".to_owned(), round: 6, ..runs[4].clone() };
    let repeated = Measurement { attempt: 2, figures: runs[1].figures.clone(), ..runs[0].clone() };
    runs[0].void = Some("the hypervisor took 9 %".to_owned());
    runs.extend([earlier, repeated]);
    assert_eq!(startup_cells(&runs), "3 (2–5)");
}

#[test]
fn a_cell_with_fewer_than_five_valid_runs_says_so() {
    let with_disturbed = |count: usize| {
        let mut runs = startups(Subject::Kafka, &[1.0, 2.0, 3.0, 4.0, 5.0]);
        for run in &mut runs[..count] {
            run.void = Some("the hypervisor took 9 %".to_owned());
        }
        runs
    };
    assert_eq!(startup_cells(&with_disturbed(2)), "4 (3–5, 3 runs)");
    assert_eq!(startup_cells(&with_disturbed(4)), "5 (1 run)");
    assert_eq!(startup_cells(&with_disturbed(5)), "not measured");
}

#[test]
fn invalid_runs_give_no_figure_comparison_or_bar() {
    let mut runs = both(&[100.0], &[50.0]);
    runs[1].void = Some("the hypervisor took 9 %".to_owned());
    assert_eq!(startup_cells(&runs), "100 (1 run) | not measured | ");

    let headlines = block(&runs, "headlines");
    assert_eq!(rows(&headlines.table)[0][1..], ["100", "not measured", "not measured"]);
    assert!(headlines.chart.is_none());
}

#[test]
fn each_table_counts_its_valid_runs() {
    let mut disturbed = both(&[1.0; 5], &[1.0; 3]);
    disturbed[5].void = Some("the hypervisor took 9 %".to_owned());
    for (runs, note) in [
        (disturbed, "Medians of 2 to 5 valid runs."),
        (both(&[1.0; 8], &[1.0; 8]), "Medians of 8 valid runs."),
        (both(&[1.0], &[1.0]), "Each figure is from one valid run."),
    ] {
        for name in ["headlines", "node"] {
            assert!(block(&runs, name).table.contains(note), "{name}: {note}");
        }
    }
    assert_eq!(startup_cells(&startups(Subject::Kafka, &[1.0; 8])), "1 (1–1, 8 runs)");
}

#[test]
fn each_table_names_its_command_date_cpu_and_versions() {
    let runs = full_session();
    let expected = "`cargo xtask bench node`, 2026-01-02, 2 cores (Xeon): \
                    Apache Kafka 4.4.0 and Keld 0.4.0.\nKeld's commit: abc123.\n";
    assert!(block(&runs, "node").table.ends_with(expected));
    let headlines = block(&runs, "headlines").table;
    assert!(headlines.contains("\nRow 6: `cargo xtask bench failover`"), "{headlines}");
    assert!(headlines.ends_with(&format!("\nRows 7 to 8: {expected}")), "{headlines}");
    let pipes = block(&runs, "pipes").table;
    assert!(pipes.contains("pipes --baseline PATH`") && pipes.contains("version 0.1.0"), "{pipes}");
}

#[test]
fn a_shorter_time_is_drawn_to_the_right() {
    let bar_start = |keld: f64| {
        let svg = block(&both(&[100.0], &[keld]), "headlines").chart.unwrap().svg;
        svg.rsplit("<rect x=\"").next().unwrap().split('"').next().unwrap().parse::<f64>().unwrap()
    };
    // Both charts have the same axis, with 1× at 600.
    assert_eq!(bar_start(50.0), 600.0);
    assert!(bar_start(200.0) < 600.0);
}

#[test]
fn memory_samples_are_drawn_over_time() {
    let mut runs = startups(Subject::KeldFsync, &[0.0]);
    (runs[0].scenario, runs[0].case) = ("soak".to_owned(), "fixed rate".to_owned());
    let samples = [("rss_mb_at_000000", 20.0), ("rss_mb_at_001800", 35.0)];
    runs[0].figures.extend(samples.map(|(key, value)| (key.to_owned(), value)));
    let svg = block(&runs, "soak").chart.unwrap().svg;
    assert!(svg.contains("points=\"56.0,132.0 840.0,57.0\""), "{svg}");

    runs[0].void = Some("the hypervisor took 9 %".to_owned());
    assert!(block(&runs, "soak").chart.is_none());
}

#[test]
fn values_have_three_significant_digits_and_thousands_separators() {
    let values = [1_234_567.8, 123.4, 12.34, 1.234, 0.1234, 30.0];
    assert_eq!(values.map(shown), ["1,234,568", "123", "12.3", "1.23", "0.123", "30"]);
}

#[test]
fn fill_replaces_only_the_marked_blocks_of_a_page() {
    let blocks =
        |table: &str| [Block { name: "a".to_owned(), table: table.to_owned(), chart: None }];
    let page = |block: &str| format!("before\n<!-- bench: a -->\n{block}<!-- /bench -->\nafter\n");
    assert_eq!(fill(&page("old\n"), &blocks("new\n"), ".").unwrap(), page("\nnew\n\n"));
    assert_eq!(fill(&page("old\n"), &blocks(""), ".").unwrap(), page(NO_RESULTS));
    assert!(fill(&page("").replace("bench: a", "bench: b"), &blocks(""), ".").is_err());
    assert!(fill("<!-- bench: a -->\nno end\n", &blocks(""), ".").is_err());
}

#[test]
fn the_pages_show_each_published_result_once() {
    let repository = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let data = repository.join(PUBLISHED);
    let blocks = published_blocks(read_runs(&data).unwrap());
    let mut all_pages = String::new();
    for (name, chart_directory) in PAGES {
        let page = fs::read_to_string(repository.join(name)).unwrap();
        let is_current = fill(&page, &blocks, chart_directory).unwrap() == page;
        assert!(is_current, "{name} is stale: run `cargo xtask bench report`");
        all_pages += &page;
    }
    for Block { name, chart, .. } in blocks {
        assert_eq!(all_pages.matches(&format!("{BLOCK_START}{name} -->")).count(), 1, "{name}");
        if let Some(Chart { file, svg, .. }) = chart {
            let is_current = fs::read_to_string(data.join(file)).unwrap() == svg;
            assert!(is_current, "{file} is stale: run `cargo xtask bench report`");
        }
    }
}
