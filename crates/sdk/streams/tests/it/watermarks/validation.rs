//! Watermarks in the test driver, and the topologies that cannot use them.

use super::MINUTE;
use keld_streams::{JoinWindows, Sessions, Stream, TestDriver, Topology, Windowed, Windows};
use std::time::Duration;

const MINUTES: Windows = Windows::Tumbling { size: MINUTE, grace: Duration::ZERO };

#[test]
fn a_late_record_updates_its_closed_window_until_the_lateness_has_passed() {
    let topology = Topology::new();
    let visits = topology.stream::<String, String>("visits").group_by_key();
    visits.windowed(MINUTES).update_late(MINUTE).count("minutes").to("counts");
    topology.use_watermarks(MINUTE);
    let mut driver = TestDriver::new(topology).expect("a valid topology");
    for timestamp in [0, 119_999, 1, 120_000, 2] {
        driver.topic("visits").send("home".to_owned(), String::new(), timestamp);
    }

    let counts = driver.topic::<Windowed<String>, u64>("counts").read().into_iter();
    let counts: Vec<(i64, u64)> = counts.map(|(at, count, _)| (at.window.start, count)).collect();
    assert_eq!(counts, [(0, 1), (0, 2), (60_000, 1)]);
    assert_eq!(driver.dead_letters(), ["the record arrived after its window closed"]);
}

#[test]
fn the_test_driver_waits_for_the_slower_topic_until_it_is_idle() {
    let topology = Topology::new();
    let (fast, slow) = (topology.stream::<(), String>("fast"), topology.stream("slow"));
    let pages = fast.merge(&slow).group_by(|(), page| page.clone());
    pages.windowed(MINUTES).on_close().count("minutes").to("counts");
    topology.use_watermarks(MINUTE);
    let mut driver = TestDriver::new(topology).expect("a valid topology");
    let counts = |driver: &mut TestDriver| -> Vec<(i64, u64)> {
        let counts = driver.topic::<Windowed<String>, u64>("counts").read();
        counts.into_iter().map(|(at, count, _)| (at.window.start, count)).collect()
    };
    for (topic, timestamp) in [("fast", 0), ("fast", 170_000), ("slow", 1), ("slow", 59_999)] {
        driver.topic(topic).send((), "home".to_owned(), timestamp);
    }
    assert_eq!(counts(&mut driver), []);
    driver.topic("slow").send((), "home".to_owned(), 60_000);
    assert_eq!(counts(&mut driver), [(0, 3)]);
    driver.advance(3 * MINUTE);
    assert_eq!(counts(&mut driver), [(60_000, 1)]);
    driver.advance(MINUTE);
    assert_eq!(counts(&mut driver), [(120_000, 1)]);
    driver.topic("fast").send((), "home".to_owned(), 179_999);
    assert_eq!((counts(&mut driver), driver.counts().late), (vec![], 1));
}

#[track_caller]
fn assert_rejected(cause: &str, idle_timeout: Duration, build: fn(&Stream<'_, String, String>)) {
    let topology = Topology::new();
    build(&topology.stream("visits"));
    topology.use_watermarks(idle_timeout);
    let error = TestDriver::new(topology).expect_err(cause).to_string();
    assert!(error.contains(cause), "{error}");
}

#[test]
fn topologies_that_watermarks_cannot_serve_are_rejected_with_the_cause() {
    assert_rejected("at least 1 ms", Duration::ZERO, |visits| {
        visits.group_by_key().windowed(MINUTES).count("minutes");
    });
    assert_rejected("has no effect", MINUTE, |visits| visits.to("copy"));
    assert_rejected("`stays` does not support", MINUTE, |visits| {
        visits.group_by_key().sessions(Sessions { gap: MINUTE, grace: MINUTE }).count("stays");
    });
    assert_rejected("`recent` does not support", MINUTE, |visits| {
        let windows = Windows::Sliding { difference: MINUTE, grace: MINUTE };
        visits.group_by_key().windowed(windows).count("recent");
    });
    assert_rejected("`final` does not support", MINUTE, |visits| {
        visits.group_by_key().windowed(MINUTES).count("minutes").suppress_until_closed("final");
    });
    assert_rejected("`pairs", MINUTE, |visits| {
        let windows = JoinWindows { before: MINUTE, after: MINUTE, grace: MINUTE };
        visits.join("pairs", visits, windows, |_, _, _| ());
    });
    assert_rejected("from the windows of `first` to those of `second`", MINUTE, |visits| {
        let first = visits.group_by_key().windowed(MINUTES).on_close().count("first");
        first
            .to_stream()
            .map(|at, _| (at.key.clone(), ()))
            .group_by_key()
            .windowed(MINUTES)
            .count("second");
    });
    assert_rejected("leads back", MINUTE, |visits| {
        let both = visits.merge(&visits.repartition("again"));
        both.group_by_key().windowed(MINUTES).count("minutes");
    });
}
