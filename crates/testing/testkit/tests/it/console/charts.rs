//! Browser checks of the console's charts, and of the table columns that are computed from two
//! metric samples. Also checks that the test harness detects overlapping page content.

use keld_testkit::eventually;
use serde_json::json;

use super::fixture::Target;
use super::{Visitor, keld};

/// JavaScript that inserts a test chart above the console page's content. The chart's series has a
/// missing value in the middle.
const DRAW: &str = "import('./chart.js').then(({ chart }) => {
    const series = [{ label: 'Sample', values: [5, null, 1234] }];
    const times = [0, 600000, 1200000].map((ms) => 1700000000000 + ms);
    document.querySelector('#main').before(chart({ title: 'Gap', times, series }));
    document.querySelector('.chart').style.gridColumn = 2;
})";

pub(super) fn check(visitor: &mut Visitor, target: &Target<'_>) {
    first_view_has_rates_and_trends(visitor, target);
    if target.is_keld {
        history_has_axes_and_values(visitor);
        gaps_are_unknown(visitor);
        overlap_is_detected(visitor);
    }
    keld(&target.bootstrap, &["group", "delete", "charts-reader"], "");
    keld(&target.bootstrap, &["topic", "delete", "charts-clicks"], "");
}

fn first_view_has_rates_and_trends(visitor: &mut Visitor, target: &Target<'_>) {
    let bootstrap = &target.bootstrap;
    keld(bootstrap, &["topic", "create", "charts-clicks"], "");
    keld(bootstrap, &["produce", "charts-clicks"], "a\nb\nc\n");
    let consume = ["consume", "charts-clicks", "-g", "charts-reader", "-o", "beginning", "-c", "1"];
    keld(bootstrap, &consume, "");
    // A hidden page loads once and never refreshes.
    let hide = "Object.defineProperty(document, 'hidden', { value: true, configurable: true }); 0";
    visitor.act("evaluate", json!({ "script": hide }));
    // A trend takes six seconds to measure, so wait for the result once per cluster.
    let (started, finished) = ("measuring|no progress", "no progress");
    let (in_list, in_group) =
        if target.is_keld { (finished, started) } else { (started, finished) };
    for (page, column, pattern) in [
        ("topics?match=charts-clicks", "Produce rate", "0/s"),
        ("topics/charts-clicks/partitions", "Produce rate", "0/s"),
        ("groups?match=charts-reader", "Trend", in_list),
        ("groups/charts-reader", "Trend", in_group),
    ] {
        visitor.go(page);
        let key = page.split('?').next().unwrap_or_default();
        let cell = format!(".page[data-key='p{key}'] td[data-label='{column}']");
        visitor.act("wait", json!({ "selector": format!("{cell} >> text=/{pattern}/") }));
    }
    visitor.act("evaluate", json!({ "script": "delete document.hidden" }));
}

fn history_has_axes_and_values(visitor: &mut Visitor) {
    visitor.go("topics/charts-clicks/why");
    visitor.see("Records produced per minute");
    visitor.act("wait", json!({ "selector": ".chart .u-axis + .u-axis" }));
    eventually("the value under the pointer is shown", || {
        visitor.act("hover", json!({ "selector": ".chart .u-over" }));
        let values = visitor.act("count", json!({ "selector": ".tooltip b >> text=/^[0-3]$/" }));
        if values == 1 { Ok(()) } else { Err("no tooltip") }
    });
    visitor.picture("chart");
}

fn gaps_are_unknown(visitor: &mut Visitor) {
    visitor.go("links");
    visitor.see("keld link list");
    visitor.act("evaluate", json!({ "script": DRAW }));
    visitor.act("hover", json!({ "selector": ".u-over" }));
    visitor.act("see", json!({ "text": "unknown", "within": ".tooltip" }));
    visitor.act("evaluate", json!({ "script": "document.querySelector('.chart').remove()" }));
}

/// Tests that the check for overlapping page elements reports a deliberate overlap. Every
/// screenshot relies on that check.
fn overlap_is_detected(visitor: &mut Visitor) {
    visitor.go("brokers");
    visitor.see("Log directories");
    let script = "{ const sheet = new CSSStyleSheet();
        sheet.replaceSync('td[data-label=Address] { position: relative; top: 2.6rem; }');
        document.adoptedStyleSheets = [sheet]; }";
    visitor.act("look", json!({ "width": 390, "height": 844 }));
    visitor.act("evaluate", json!({ "script": script }));
    eventually("the overlap is reported", || {
        let flaws = visitor.act("flaws", json!({})).to_string();
        if flaws.contains("overlaps") { Ok(()) } else { Err(flaws) }
    });
}
