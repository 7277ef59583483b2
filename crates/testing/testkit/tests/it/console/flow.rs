//! Browser checks of the flow page, with 200 topics and with markup in names and warnings.

use keld_testkit::{Broker, NodeOptions, TestNode};
use serde_json::json;

use super::{Visitor, console, keld};

const MARKUP: &str = "<img src=x onerror=window.hacked=1>";

#[test]
fn the_flow_page_draws_pipes_groups_and_their_problems() {
    let options = NodeOptions::default().with("keld.pipes.enable", "true");
    let node = TestNode::started(Broker::Keld, options).expect("a node");
    let bootstrap = node.bootstrap();
    let run = |line: &str, input: &str| keld(&bootstrap, &Vec::from_iter(line.split('|')), input);
    let tables = Vec::from_iter((0..200).map(|number| format!("table-{number}"))).join("|");
    run(&format!("topic|create|orders|spare|{tables}"), "");
    run(&format!("group|reset|audit|{tables}|--to|earliest|--execute"), "");
    run(&format!("group|reset|{MARKUP}|orders|--to|earliest|--execute"), "");
    run("produce|orders", "{\"id\":1}\nnot JSON\n");
    run("pipe|create|keyed|-c|from=orders|-c|to=sales|-c|step.1=key .id", "");
    run(&format!("pipe|create|export|-c|source=file|-c|to=orders|-c|source.paths=/{MARKUP}"), "");

    let mut visitor = Visitor::at(&console(&node));
    visitor.go("flow");
    for text in [MARKUP, "lag 2", "1 error", "keyed-errors", "and 199 more", "0 offsets/s"] {
        visitor.act("see", json!({ "text": text, "within": ".flows" }));
    }
    visitor.see(&format!("no file matches /{MARKUP}"));
    let hidden = "[...document.querySelectorAll(`.flows path`)].some(it => !it.checkVisibility())";
    assert_eq!(visitor.act("evaluate", json!({ "script": hidden })), false);
    visitor.picture("flow");
    visitor.fill("Find by name", "table-177");
    visitor.see("and 198 more");

    visitor.go("pipes/keyed");
    visitor.see("Show flow");
    visitor.go("letters");
    visitor.see("keyed-errors");
    visitor.act("see", json!({ "text": "not JSON", "within": ".rejected code" }));
    visitor.is_content();
}
