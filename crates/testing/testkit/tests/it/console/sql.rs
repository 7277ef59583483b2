//! Browser checks of the SQL page: results, charts, exports, errors and cancelling.

use std::fs;

use keld_testkit::eventually;
use serde_json::{Value, json};

use super::fixture::Target;
use super::{Visitor, keld};
use crate::support::unique;

const MARKUP: &str = "<img src=x onerror='window.hacked = 1'>";

/// Opens the SQL page and runs `statement`.
#[track_caller]
pub(crate) fn run(visitor: &mut Visitor, statement: &str) {
    visitor.go("sql");
    visitor.see("Every topic is a table");
    visitor.fill("SQL statement", statement);
    visitor.press("Run");
}

pub(super) fn check(visitor: &mut Visitor, target: &Target<'_>) {
    let bootstrap = &target.bootstrap;
    keld(bootstrap, &["topic", "create", "sql-sales", "-p", "2"], "");
    let sales = [("tea", 5, 0), ("tea", 7, 1), (MARKUP, 3, 1), ("=1+1", 4, 2)];
    let lines = sales.map(|(item, cents, minute)| {
        let value = json!({ "item": item, "cents": cents, "minute": minute, "id": i64::MAX });
        format!("{value}\n")
    });
    keld(bootstrap, &["produce", "sql-sales"], &lines.concat());
    results_and_exports(visitor, target);
    tables_completion_and_history(visitor);
    errors(visitor, target);
    cancel(visitor);
    visitor.go("topics");
    keld(bootstrap, &["topic", "delete", "sql-sales"], "");
}

fn rows(visitor: &mut Visitor) -> Value {
    let script = "[...document.querySelectorAll('.sql-result tbody tr')]
        .map((row) => [...row.cells].map((cell) => cell.textContent))";
    visitor.act("evaluate", json!({ "script": script }))
}

fn results_and_exports(visitor: &mut Visitor, target: &Target<'_>) {
    run(visitor, r#"select item, sum(cents) as cents from "sql-sales" group by 1 order by 2"#);
    visitor.see("3 rows in");
    assert_eq!(rows(visitor), json!([[MARKUP, "3"], ["=1+1", "4"], ["tea", "12"]]));
    assert_eq!(visitor.act("count", json!({ "selector": ".sql-bars i" })), 3);
    assert_eq!(visitor.act("count", json!({ "selector": "#main img" })), 0);
    visitor.picture(&target.named("sql"));

    let mut export = |name: &str| {
        let file = visitor.act("download", json!({ "name": name, "within": "#main" }));
        let text = file["text"].as_str().expect("text").trim_start_matches('\u{feff}');
        text.lines().map(str::to_owned).collect::<Vec<_>>()
    };
    let unquoted: Vec<_> = export("Export CSV").iter().map(|it| it.replace('"', "")).collect();
    assert_eq!(unquoted, ["item,cents", &format!("{MARKUP},3"), "'=1+1,4", "tea,12"]);
    assert_eq!(export("Export JSON Lines")[2], r#"{"item":"tea","cents":12}"#);

    let by_minute = r#"select to_timestamp_seconds(1767225600 + minute * 60) as at,
        sum(cents) as cents from "sql-sales" group by 1 order by 1"#;
    run(visitor, by_minute);
    visitor.act("wait", json!({ "selector": ".sql-result canvas" }));
    visitor.picture(&target.named("sql-time-series"));

    run(visitor, r#"select max(id), null from "sql-sales""#);
    visitor.see("1 row in");
    assert_eq!(rows(visitor), json!([["9223372036854775807", "NULL"]]));

    run(visitor, "select * from generate_series(1, 20000)");
    visitor.see("An export has all of them");

    // A link replaces the typed statement, and runs nothing.
    visitor.go("sql?q=select 42");
    visitor.see("Every topic is a table");
    let script = "document.querySelector('#main textarea').value";
    assert_eq!(visitor.act("evaluate", json!({ "script": script })), "select 42");
}

fn tables_completion_and_history(visitor: &mut Visitor) {
    let typed = |visitor: &mut Visitor| {
        visitor
            .act("evaluate", json!({ "script": "document.querySelector('#main textarea').value" }))
    };
    run(visitor, "select 7 * 6");
    visitor.see("1 row in");

    visitor.press("List tables");
    visitor.press("sql-sales");
    visitor.act("see", json!({ "text": "cents bigint", "within": "#main .sql-tables" }));

    visitor.fill("SQL statement", r#"select 1 from "sql-sales" order by _"#);
    visitor.act("key", json!({ "key": "Control+Space" }));
    visitor.act("press", json!({ "name": "_offset", "within": "#main .sql-editor" }));
    assert_eq!(typed(visitor), r#"select 1 from "sql-sales" order by _offset"#);

    visitor.choose("History", "select 7 * 6");
    assert_eq!(typed(visitor), "select 7 * 6");
}

fn errors(visitor: &mut Visitor, target: &Target<'_>) {
    keld(&target.bootstrap, &["produce", "sql-sales", "-p", "0"], "{broken");
    let total = r#"select sum(cents) from "sql-sales""#;
    for (statement, text) in [
        (r#"select price from "sql-sales""#, "price"),
        (r#"create stream copied as select * from "sql-sales""#, "read-only"),
        (total, "offset"),
    ] {
        run(visitor, statement);
        visitor.act("see", json!({ "text": text, "within": "#main .problem" }));
        assert_eq!(rows(visitor), json!([]), "{statement}");
    }
    visitor.picture(&target.named("sql-error"));
    visitor.act("check", json!({ "label": "Skip bad records" }));
    visitor.press("Run");
    visitor.act("see", json!({ "text": "skipped 1", "within": "#main .problem" }));
    assert_eq!(rows(visitor), json!([["19"]]));
}

/// Whether a process on this machine has `text` in its environment, as `keld-sql` has its statement.
fn is_running(text: &str) -> bool {
    fs::read_dir("/proc").expect("the processes").flatten().any(|process| {
        let environment = fs::read(process.path().join("environ")).unwrap_or_default();
        String::from_utf8_lossy(&environment).contains(text)
    })
}

fn cancel(visitor: &mut Visitor) {
    let name = unique("endless");
    run(visitor, &format!(r#"select sum(value % 7) as "{name}" from range(0, 1000000000000)"#));
    eventually("the query runs", || is_running(&name).then_some(()).ok_or("no process"));
    visitor.press("Cancel");
    visitor.see("The query was cancelled");
    eventually("the query stops", || (!is_running(&name)).then_some(()).ok_or("it still runs"));
}
