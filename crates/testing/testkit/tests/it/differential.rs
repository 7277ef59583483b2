//! Sends the same scripted requests to Keld and Apache Kafka 4.4.0.
//!
//! Every field and error must match, except for ports, random IDs, timestamps and the deliberate
//! differences in `differential/differences.txt`. `KELD_TEST_BROKER=kafka` compares Kafka with
//! itself, which shows the unavoidable differences.

mod acls;
mod admin;
mod authentication;
mod comparison_runner;
mod configs;
mod consumer_groups;
mod flatten_response;
mod groups;
mod known_differences;
mod malformed;
mod migration_compatibility;
mod random_sequences;
mod records;
mod removed_options;
mod streams_groups;
mod topics;
mod transactions;

use comparison_runner::{Pair, Report};
use keld_testkit::Layout;

/// The minimum number of requests that the test must send to both Kafka and Keld.
const REQUESTS_MIN: usize = 3000;
/// The minimum number of requests that the authorization test must send to both Kafka and Keld.
const RIGHTS_REQUESTS_MIN: usize = 200;
/// The minimum number of requests that the test of dedicated controllers must send to both Kafka
/// and Keld.
const ADMIN_REQUESTS_MIN: usize = 450;

const DIFFERENCES: &str = include_str!("differential/differences.txt");

#[test]
fn responses_match_kafka() {
    let mut pair = Pair::start(&[], [Layout::Combined; 2], DIFFERENCES);
    topics::run(&mut pair);
    records::run(&mut pair);
    groups::run(&mut pair);
    consumer_groups::run(&mut pair);
    streams_groups::run(&mut pair);
    transactions::run(&mut pair);
    random_sequences::run(&mut pair);
    configs::run(&mut pair);
    admin::run(&mut pair);
    malformed::run(&mut pair);
    acls::without_authorizer(&mut pair);
    migration_compatibility::static_rollback(&mut pair);
    check(&pair.finish(), REQUESTS_MIN);
}

/// Repeats the requests for topics, configuration and administration with dedicated controllers.
#[test]
fn admin_responses_match_kafka_with_a_dedicated_controller() {
    let mut pair = Pair::start(&[], [Layout::Dedicated; 2], DIFFERENCES);
    topics::run(&mut pair);
    migration_compatibility::create_records_topic(&mut pair);
    configs::run(&mut pair);
    admin::run(&mut pair);
    // `responses_match_kafka` checks that every listed difference occurs.
    check(&Report { unused: Vec::new(), ..pair.finish() }, ADMIN_REQUESTS_MIN);
}

/// Compares responses to a client with limited ACLs, and to clients that fail authentication. Keld
/// has a dedicated controller here.
#[test]
fn authorization_and_authentication_failures_match_kafka() {
    let settings = [
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("allow.everyone.if.no.acl.found", "true"),
        ("group.consumer.migration.policy", "disabled"),
    ];
    let settings = [&settings[..], &authentication::SETTINGS].concat();
    let mut pair = Pair::start(
        &settings,
        [Layout::Dedicated, Layout::Combined],
        include_str!("differential/rights.txt"),
    );
    acls::run(&mut pair);
    authentication::run(&mut pair);
    migration_compatibility::run(&mut pair);
    check(&pair.finish(), RIGHTS_REQUESTS_MIN);
}

fn check(report: &Report, requests_min: usize) {
    println!("{} requests compared", report.requests);
    assert!(report.requests >= requests_min, "only {} requests", report.requests);
    assert!(report.unexplained.is_empty(), "differences:\n{}", report.unexplained.join("\n"));
    assert!(
        report.unused.is_empty(),
        "listed differences that did not occur:\n{}",
        report.unused.join("\n")
    );
}
