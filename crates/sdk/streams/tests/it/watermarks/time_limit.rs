//! Stream time behind a repartition topic, in topologies without `use_watermarks`.

use super::{Fixture, MINUTE, MINUTE_MS, Visit, start_ms};
use crate::fixture::await_read;
use keld_streams::{
    JoinWindows, Sessions, Table, TestDriver, Topology, Updates, Windowed, Windows,
};
use std::time::Duration;

fn write_counts(name: &'static str, counts: &Table<'_, Windowed<String>, u64>) {
    let lines = counts.to_stream().map(move |at, count| ((), format!("{name} {at:?} {count:?}")));
    lines.to("results");
}

/// Has each kind of operator that closes by stream time, and gives all records one key.
fn every_operator() -> Topology {
    let topology = Topology::new();
    let visits = topology.stream::<(), String>("visits").select_key(|(), _| "all".to_owned());
    let visits = visits.repartition("all");
    let (group, grace, gap) = (visits.group_by_key(), Duration::ZERO, MINUTE / 4);

    let minutes = Windows::Tumbling { size: MINUTE, grace };
    write_counts("tumbling", &group.windowed(minutes).on_close().count("tumbling"));
    write_counts("held", &group.windowed(minutes).count("counted").suppress_until_closed("held"));
    let sliding = Windows::Sliding { difference: gap, grace };
    write_counts("sliding", &group.windowed(sliding).on_close().count("sliding"));
    write_counts("sessions", &group.sessions(Sessions { gap, grace }).on_close().count("sessions"));

    let left = visits.filter(|_, page| page.starts_with("fast"));
    let right = visits.filter(|_, page| page.starts_with("slow"));
    let windows = JoinWindows { before: gap, after: gap, grace };
    let pairs =
        left.left_join("pairs", &right, windows, |_, left, right| format!("{left} {right:?}"));
    pairs.to("results");
    topology
}

#[test]
fn a_fast_partition_changes_no_result_also_across_a_restart() {
    let (fixture, start) = (Fixture::start(&[("visits", 2)]), start_ms());
    let visit = |partition, name: &str, minute: i64| {
        (partition, start + minute * MINUTE_MS + i64::from(partition), format!("{name}-{minute}"))
    };
    let fast: Vec<Visit> = (0..=8).map(|minute| visit(0, "fast", minute)).collect();
    let slow: Vec<Visit> = (0..=4).map(|half| visit(1, "slow", 2 * half)).collect();

    let mut ordered = [fast.clone(), slow.clone()].concat();
    ordered.sort_by_key(|(_, timestamp, _)| *timestamp);
    let mut driver = TestDriver::new(every_operator()).expect("a valid topology");
    for (_, timestamp, page) in ordered {
        driver.topic("visits").send((), page, timestamp);
    }
    let results: Vec<(Option<String>, String, i64)> = driver.topic("results").read();
    let mut expected: Vec<String> = results.into_iter().map(|(_, line, _)| line).collect();
    expected.sort();
    assert!(expected.len() > 40, "{expected:?}");

    // The first instance closes some windows, and leaves the others open.
    fixture.produce("visits", [&fast[..], &slow[..2]].concat());
    let rest = fixture.open_transaction("visits", slow[2..].to_vec());
    let application = fixture.application("limit", every_operator(), Updates::Each);
    await_read(&application, 2 * (fast.len() as u64 + 2));
    application.stop().expect("it stops");

    let application = fixture.application("limit", every_operator(), Updates::Each);
    fixture.commit(rest);
    assert_eq!(fixture.read("results", expected.len()), expected);
    assert_eq!(application.total_counts().late, 0);
    application.stop().expect("it stops");
}
