//! Runs the browser checks against Keld and against Kafka 4.4. They share one node of each.
//!
//! `KELD_CONSOLE_CHECKS=NAME,NAME:keld,NAME:kafka` selects checks, and `KELD_CONSOLE_PAGES=DIRECTORY`
//! serves the pages from disk.

use keld_testkit::now_ms;
use serde_json::json;

use super::Visitor;
use super::fixture::{Fixture, Target};

type Check = fn(&mut Visitor, &Target<'_>);

#[rustfmt::skip]
const CHECKS: &[(&str, Check)] = &[
    ("overview", super::overview::check),
    ("charts", super::charts::check),
    ("rebalance", super::rebalance::check),
    ("records", super::records::check),
    ("sql", super::sql::check),
    ("groups", super::groups::check),
    ("pipes", super::pipes::check),
    ("links", super::links::check),
];

fn is_selected(name: &str, side: &str) -> bool {
    let Ok(selected) = std::env::var("KELD_CONSOLE_CHECKS") else { return true };
    selected.split(',').any(|it| it == name || it == format!("{name}:{side}"))
}

#[test]
fn pages_work_against_keld_and_kafka() {
    let fixture = Fixture::start();
    let mut visitor = Visitor::at(&fixture.target(true).url);
    if is_selected("standalone", "kafka") {
        visitor.act("open", json!({ "url": fixture.console.url("kafka") }));
        super::standalone::check(&mut visitor, &fixture);
        visitor.is_content();
    }
    for (side, is_keld) in [("keld", true), ("kafka", false)] {
        let target = fixture.target(is_keld);
        for (name, check) in CHECKS.iter().filter(|(name, _)| is_selected(name, side)) {
            eprintln!("{name} against {side} at {}", target.node.bootstrap());
            let start = now_ms();
            visitor.act("open", json!({ "url": target.url }));
            visitor.act("wait", json!({ "selector": "#main .command" }));
            check(&mut visitor, &target);
            visitor.is_content();
            eprintln!("{name} took {} ms", now_ms() - start);
        }
    }
}
