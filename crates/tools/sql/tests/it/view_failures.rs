//! Views that stop before a wrong row, and the ways to continue them.

use keld_testkit::{Broker, NodeOptions, TestNode};

use crate::run;

#[test]
fn views_stop_before_a_wrong_row() {
    let options = NodeOptions::default().with("log.cleaner.backoff.ms", "200");
    let node = TestNode::started(Broker::Keld, options).expect("a node");
    run(&node, &["test_view_failures"], &[]);
}
