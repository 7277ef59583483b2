//! Views and queries at the transaction boundaries of a PostgreSQL database.

use keld_testkit::{Broker, NodeOptions, TestNode, free_port};

use crate::{psql, run};

#[test]
fn views_and_queries_show_whole_transactions() {
    run_with_source("test_transaction_boundaries");
}

#[test]
fn random_views_equal_postgresql_after_each_transaction() {
    run_with_source("test_random_views");
}

#[test]
fn queries_and_views_follow_captured_types() {
    run_with_source("test_captured_types");
}

fn run_with_source(module: &str) {
    let options = NodeOptions::default()
        .with("keld.pipes.enable", "true")
        .with("log.cleaner.backoff.ms", "500");
    let node = TestNode::started(Broker::Keld, options).expect("a node");
    let port = free_port().expect("a port").to_string();
    run(&node, &[module], &[("POSTGRES_PORT", port), psql()]);
}
