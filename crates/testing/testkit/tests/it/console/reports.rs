//! Browser checks of dashboards, views and record templates, with markup in names and values.

use keld_testkit::{Broker, NodeOptions, TestNode};
use serde_json::json;

use super::{Visitor, console, keld, sql};

const MARKUP: &str = "<img src=x onerror=window.hacked=1>";

/// A recursive schema in each format.
const SCHEMAS: [(&str, &str); 3] = [
    (
        "avro",
        r#"{"type":"record","name":"Order","fields":[{"name":"next","type":["null","Order"]},
            {"name":"price","type":{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}},
            {"name":"note","type":["null","string"],"default":null},
            {"name":"state","type":{"type":"enum","name":"State","symbols":["UNPAID"]}}]}"#,
    ),
    (
        "json",
        r##"{"type":"object","required":["at"],"properties":{"next":{"$ref":"#"},
            "at":{"type":"string","format":"date-time"},"state":{"enum":["UNPAID"]}}}"##,
    ),
    (
        "protobuf",
        r#"syntax = "proto3"; import "google/protobuf/timestamp.proto";
           message Order { Order next = 1; repeated State states = 2; google.protobuf.Timestamp at = 3;
             oneof by { string card = 4; int64 voucher = 5; } } enum State { UNPAID = 0; }"#,
    ),
];

#[test]
fn dashboards_views_and_templates_work_and_show_markup_as_text() {
    let node = TestNode::started(Broker::Keld, NodeOptions::default()).expect("a node");
    let bootstrap = node.bootstrap();
    let run = |line: &str, input: &str| keld(&bootstrap, &Vec::from_iter(line.split('|')), input);
    let sale = format!("{}\n", json!({ "item": MARKUP, "cents": 1234 }));
    run("topic|create|sales|avro|json|protobuf|-p|1", "");
    run("produce|sales|-X|transactional.id=till", &sale);
    let mut visitor = Visitor::at(&console(&node));
    visitor.go("topics/sales");
    visitor.see("1 partition · 1 record ·");

    create_dashboard(&mut visitor);
    run("produce|sales", &sale);
    visitor.see("2,468");
    visitor.press("Pause");
    visitor.picture("dashboard");
    visitor.press("Delete");
    visitor.answer("Delete");
    visitor.see("No dashboards");

    run(
        "sql",
        &format!(r#"create materialized view total as select count(*) as "{MARKUP}" from sales"#),
    );
    visitor.go("views");
    visitor.see("a view runs only while");
    visitor.picture("views");
    visitor.go("views/total");
    for within in [".statement", ".sql-result th"] {
        visitor.act("see", json!({ "text": MARKUP, "within": within }));
    }
    visitor.picture("view");

    for (format, schema) in SCHEMAS {
        run(&format!("schema|register|{format}-value|-|--format|{format}"), schema);
        visitor.go(&format!("topics/{format}"));
        visitor.act("see", json!({ "text": format, "within": "h1" }));
        visitor.press("Produce record");
        visitor.answer("Produce");
        visitor.act("miss", json!({ "text": "Produce record to", "within": "dialog" }));
        assert!(run(&format!("consume|{format}|-o|beginning|-e"), "").starts_with('\0'));
        assert!(
            run(&format!("consume|{format}|-o|beginning|-e|--value-format|auto"), "")
                .contains("UNPAID")
        );
    }
    visitor.is_content();
}

fn create_dashboard(visitor: &mut Visitor) {
    sql::run(visitor, "select sum(cents) from sales");
    visitor.see("1 row in");
    visitor.press("Add to dashboard");
    visitor.fill("Dashboard", MARKUP);
    visitor.fill("Title", MARKUP);
    visitor.answer("Add");
    visitor.see("1,234");

    visitor.press("Edit");
    visitor.fill("Panels", "-- panel pie: Sales");
    visitor.answer("Save");
    visitor.see("line 1: expected");
    let panels = format!(
        "-- refresh: 2
         -- panel number: {MARKUP}\nselect sum(cents) as cents from sales;
         -- panel bar: Items\nselect item, count(*) from sales group by 1;
         -- panel line: Cents\nselect _time, item, cents from sales;
         -- panel line: No time\nselect item from sales;
         -- panel table: Mistake\nselect price from sales;"
    );
    visitor.fill("Panels", &panels);
    visitor.answer("Save");
    for (text, within) in
        [(MARKUP, ".sql-bars"), (MARKUP, ".is-line td"), ("price", ".is-table .problem")]
    {
        visitor.act("see", json!({ "text": text, "within": within }));
    }
    visitor.act("wait", json!({ "selector": ".is-line canvas" }));
}
