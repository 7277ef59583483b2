//! Retention and compaction of the inputs and outputs of views, and counts that survive a kill.

use keld_testkit::{Broker, NodeOptions, TestNode};

use crate::run;

#[test]
fn views_lose_no_input_output_or_count() {
    let options = NodeOptions::default()
        .with("log.retention.check.interval.ms", "200")
        .with("log.initial.task.delay.ms", "0")
        .with("log.cleaner.backoff.ms", "200");
    let node = TestNode::started(Broker::Keld, options).expect("a node");
    run(&node, &["test_view_retention"], &[]);
}
