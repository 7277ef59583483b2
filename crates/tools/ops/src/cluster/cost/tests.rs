//! Estimates for three brokers in three racks, after 1,000 seconds. Broker 1 leads every topic.

use std::collections::BTreeMap;

use keld_diagnostics::{BilledRequests, BilledTraffic, BrokerTraffic, TopicTraffic};
use keld_types::{BrokerId, TopicName};

use super::estimate::{Measurements, Placement, report};
use super::{CostReport, Price, Prices, TopicCost};

/// The monthly cost of four rounds per second, each with one PUT and three GETs.
const TIMED_ROUNDS: f64 = 64.28;

/// The leader's counts of a topic with two remote followers and a write in every interval.
fn steady(name: &str, bytes_per_second: u64) -> TopicTraffic {
    TopicTraffic {
        topic: name.to_owned(),
        produced_bytes: bytes_per_second * 1_000,
        write_intervals: 4_000,
        replication_bytes: bytes_per_second * 2_000,
        ..TopicTraffic::default()
    }
}

fn cluster(led: &[TopicTraffic]) -> Measurements {
    let replicas: Vec<BrokerId> = (1..=3).map(BrokerId::new).collect();
    let followed = |it: &TopicTraffic| TopicTraffic {
        topic: it.topic.clone(),
        is_object: it.is_object,
        ..TopicTraffic::default()
    };
    let broker = |id: &BrokerId| {
        let broker = BrokerTraffic {
            rack: Some(format!("rack-{id}")),
            round_ms: 250,
            uptime_ms: 1_000_000,
            ..BrokerTraffic::default()
        };
        let topics = if id.get() == 1 { led.to_vec() } else { led.iter().map(followed).collect() };
        (*id, BilledTraffic { broker, topics })
    };
    let placement = Placement { leader: Some(BrokerId::new(1)), replicas: replicas.clone() };
    Measurements {
        topics: led
            .iter()
            .map(|it| (TopicName::new(it.topic.as_str()), vec![placement.clone()]))
            .collect(),
        earlier: BTreeMap::new(),
        latest: replicas.iter().map(broker).collect(),
    }
}

fn priced(measurements: &Measurements) -> CostReport {
    report(measurements, Prices::DEFAULT)
}

fn topic<'a>(report: &'a CostReport, name: &str) -> &'a TopicCost {
    report.topics.iter().find(|it| it.topic == name).unwrap()
}

#[track_caller]
fn assert_near(amount: Option<f64>, expected: f64) {
    assert!(amount.is_some_and(|it| (it - expected).abs() < 0.02), "{amount:?} is not {expected}");
}

#[test]
fn object_pays_for_a_busy_topic_and_topics_share_rounds() {
    let report = priced(&cluster(&[steady("busy", 10_000_000), steady("quiet", 10_000)]));
    assert_eq!(report.period, "measured over the last 16 min 40 s");
    assert_near(topic(&report, "busy").cost, 1036.8);
    assert_near(topic(&report, "busy").object_saving, 1036.8 - TIMED_ROUNDS);
    assert_near(topic(&report, "quiet").object_saving, 1.04 - TIMED_ROUNDS);
    assert_near(report.saving_if_all_object, 1037.84 - TIMED_ROUNDS);
}

#[test]
fn rounds_follow_the_writes_and_their_size() {
    let rare = TopicTraffic { write_intervals: 40, ..steady("rare", 1) };
    let report = priced(&cluster(&[rare, steady("huge", 64 << 20)]));
    assert_near(topic(&report, "rare").object_saving, -TIMED_ROUNDS / 100.0);
    let huge = topic(&report, "huge");
    assert_near(huge.object_saving, huge.cost.unwrap() - 2.0 * TIMED_ROUNDS);
}

#[test]
fn an_object_topic_has_paid_for_the_rounds_of_the_next() {
    let object = TopicTraffic {
        is_object: true,
        replication_bytes: 0,
        round_requests: BilledRequests { put: 4_000.0, get: 12_000.0, ..Default::default() },
        ..steady("first", 10_000_000)
    };
    let report = priced(&cluster(&[object, steady("next", 10_000), steady("__internal", 1)]));
    assert_near(topic(&report, "first").cost, TIMED_ROUNDS);
    assert_near(topic(&report, "first").object_saving, 1036.8 - TIMED_ROUNDS);
    assert_near(topic(&report, "next").object_saving, 1.04);
    assert_eq!(topic(&report, "__internal").object_saving, None);
}

#[test]
fn a_broker_without_a_rack_or_a_report_makes_values_unknown() {
    let mut measurements = cluster(&[steady("orders", 1_000)]);
    measurements.latest.get_mut(&BrokerId::new(3)).unwrap().broker.rack = None;
    let report = priced(&measurements);
    let orders = topic(&report, "orders");
    assert_eq!((orders.replication_bytes, orders.cost, report.cost), (None, None, None));
    assert_eq!(orders.request_cost, Some(0.0));
    assert!(report.notes[0].starts_with("broker 3 has no `broker.rack`"), "{report:?}");

    measurements.latest.remove(&BrokerId::new(3));
    let report = priced(&measurements);
    assert_eq!(report.topics, [TopicCost { topic: "orders".to_owned(), ..TopicCost::default() }]);
    assert_eq!((report.shared_cost, report.saving_if_all_object), (None, None));
}

#[test]
fn a_measured_period_leaves_out_earlier_counts_unless_they_restarted() {
    let mut measurements = cluster(&[steady("orders", 10_000_000), steady("switched", 1_000_000)]);
    measurements.earlier =
        cluster(&[steady("orders", 10_000_000), steady("switched", 9_000_000)]).latest;
    for latest in measurements.latest.values_mut() {
        latest.broker.uptime_ms += 60_000;
        latest.topics[1].since_uptime_ms = 1_050_000;
    }
    let report = priced(&measurements);
    assert_eq!(topic(&report, "orders").measured_seconds, Some(60));
    assert_near(topic(&report, "orders").cost, 0.0);
    assert_near(topic(&report, "switched").cost, 10_368.0);
}

#[test]
fn a_round_in_flight_at_the_start_gives_no_negative_cost() {
    let mut measurements = cluster(&[steady("orders", 10_000_000)]);
    measurements.earlier = measurements.latest.clone();
    for earlier in measurements.earlier.values_mut() {
        earlier.broker.uptime_ms -= 2_000;
        earlier.broker.shared_requests.get += 2.0;
    }
    assert_near(priced(&measurements).shared_cost, 0.0);
}

#[test]
fn a_price_is_a_number_that_is_not_negative() {
    assert_eq!("0.02".parse(), Ok(Prices::DEFAULT.per_gb));
    for text in ["-1", "NaN", "inf", "$5", ""] {
        assert!(text.parse::<Price>().is_err(), "{text}");
    }
}
