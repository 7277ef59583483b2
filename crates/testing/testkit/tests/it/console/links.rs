//! Browser check of cluster links: creates one that mirrors Kafka, promotes and fails over its
//! topics, and deletes it.

use keld_testkit::eventually;
use serde_json::json;

use super::fixture::Target;
use super::{Visitor, console, keld};
use crate::links::{alone, link};

pub(super) fn check(visitor: &mut Visitor, target: &Target<'_>) {
    if !target.is_keld {
        visitor.go("links");
        return visitor.see("needs Keld brokers");
    }
    // The shared clusters have the same ID, and a link cannot mirror its own cluster.
    let node = alone("d2VzdC13ZXN0LXdlc3QtMQ");
    let (source, here) = (&target.other_bootstrap, node.bootstrap());
    // A trim of a topic without retention is deliberate, and no loss.
    let create = "topic create west-orders west-payments -p 1 -c retention.ms=86400000";
    keld(source, &Vec::from_iter(create.split(' ')), "");
    keld(source, &["produce", "west-orders"], "from there");
    visitor.act("open", json!({ "url": format!("{}#/links", console(&node)) }));
    visitor.press("Create link");
    for (label, text) in [("Name", "west"), ("Source brokers", source), ("Topics", "west-ordrs")] {
        visitor.fill(label, text);
    }
    visitor.fill("Consumer groups", "");
    visitor.answer("Preview");
    visitor.see("the source has no topic west-ordrs");
    visitor.fill("Topics", "west-*");
    visitor.answer("Preview");
    visitor.see("The link will mirror 2 topics");
    visitor.picture("link-form");
    assert_eq!(link(&node, "list"), json!([]), "a preview creates nothing");
    visitor.answer("Create link");
    visitor.see("keld link describe west");
    let read = || keld(&here, &["consume", "west-orders", "-o", "beginning", "-e"], "");
    eventually("the record is mirrored", || (!read().is_empty()).then_some(()).ok_or("not yet"));
    visitor.press("Run drill");
    visitor.see("a failover would have lost");
    visitor.see("no pipe or view would continue");
    visitor.picture("link-readiness");
    visitor.press("Delete");
    visitor.answer("Delete");
    visitor.see("west has mirrors");
    visitor.answer("Cancel");

    // A paused link cannot confirm that nothing is missing.
    link(&node, "pause west");
    visitor.press("Promote");
    visitor.act("see", json!({ "text": "Waiting for", "within": "dialog" }));
    visitor.act("check", json!({ "label": "west-payments", "checked": false }));
    visitor.fill("Timeout in seconds", "1");
    visitor.answer("Promote");
    visitor.see("timed out waiting for");
    keld(source, &["produce", "west-orders"], "lost");
    keld(source, &["produce", "west-orders"], "kept");
    keld(source, &["topic", "trim", "west-orders", "--to", "2", "--execute"], "");
    link(&node, "resume west");
    visitor.fill("Timeout in seconds", "60");
    visitor.answer("Promote");
    visitor.see("west-orders-0 never got offset");
    visitor.act("check", json!({ "label": "Accept the losses that the link reports" }));
    visitor.answer("Promote");
    visitor.see("1 topic of west now accepts writes");
    keld(&here, &["produce", "west-orders"], "from here");
    assert_eq!(read(), "kept\nfrom here\n");

    link(&node, "pause west");
    visitor.press("Fail over");
    visitor.see("I accept that records may be lost");
    visitor.answer("Fail over");
    visitor.see("Accept the loss to fail over");
    visitor.picture("link-failover");
    visitor.act("check", json!({ "label": "I accept that records may be lost" }));
    visitor.answer("Fail over");
    visitor.see("The topics of west now accept writes");
    visitor.act("see", json!({ "text": "Topic west-payments may lack", "within": "#main" }));
    keld(&here, &["produce", "west-payments"], "from here");
    visitor.press("Delete");
    visitor.answer("Delete");
    visitor.see("No cluster links");
    visitor.is_content();
    visitor.act("open", json!({ "url": target.url }));
    keld(source, &["topic", "delete", "west-orders", "west-payments"], "");
}
