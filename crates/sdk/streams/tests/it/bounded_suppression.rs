//! The bounds of suppression buffers.

use keld_streams::{TestDriver, Topology, Windows};
use std::time::Duration;

#[test]
fn a_full_buffer_emits_its_oldest_update_early() {
    let topology = Topology::new();
    let rows = topology.table::<String, String>("rows");
    rows.suppress_bounded("held", Duration::from_hours(1), 2).to("out");
    let mut driver = TestDriver::new(topology).expect("a valid topology");

    for (key, time) in [("b", 1), ("a", 2), ("b", 3), ("c", 4), ("c", 5), ("d", 6)] {
        driver.topic("rows").send(key.to_owned(), time.to_string(), time);
    }
    let early = [("b".to_owned(), "3".to_owned(), 3), ("a".to_owned(), "2".to_owned(), 2)];
    assert_eq!(driver.topic("out").read(), early);
}

#[test]
#[should_panic(expected = "the buffer of `held` has more than 1 open windows")]
fn a_full_buffer_of_final_results_stops_the_application() {
    let topology = Topology::new();
    let windows = Windows::Tumbling { size: Duration::from_hours(1), grace: Duration::ZERO };
    let rows = topology.stream::<String, String>("rows").group_by_key().windowed(windows);
    rows.count("counts").suppress_until_closed_bounded("held", 1);
    let mut driver = TestDriver::new(topology).expect("a valid topology");

    for key in ["a", "b"] {
        driver.topic("rows").send(key.to_owned(), String::new(), 0);
    }
}
