//! Joins with versioned tables.

use keld_streams::{TestDriver, Topology};
use std::time::Duration;

#[test]
fn an_event_meets_the_row_that_was_valid_at_its_time() {
    let topology = Topology::new();
    let prices = topology.stream::<String, Option<String>>("prices");
    let prices = prices.to_versioned_table("prices", Duration::from_millis(100));
    let orders = topology.stream::<String, String>("orders");
    orders.join_versioned("priced", &prices, |_, _, price| format!("{price:?}")).to("priced");
    let mut driver = TestDriver::new(topology).expect("a valid topology");

    let mut prices_at = |updates: &[(Option<&str>, i64)], times: &[i64]| {
        for (price, time) in updates {
            driver.topic("prices").send("pen".to_owned(), price.map(str::to_owned), *time);
        }
        for time in times {
            driver.topic("orders").send("pen".to_owned(), String::new(), *time);
        }
        let priced: Vec<(String, String, i64)> = driver.topic("priced").read();
        priced.into_iter().map(|(_, price, _)| price).collect::<Vec<_>>().join(" ")
    };
    let updates = [(Some("a"), 10), (None, 30), (Some("b"), 20)];
    assert_eq!(prices_at(&updates, &[9, 10, 25, 30]), r#"None Some("a") Some("b") None"#);

    // The history now begins at 25.
    let updates = [(Some("c"), 125), (Some("late"), 24)];
    assert_eq!(prices_at(&updates, &[10, 25, 125]), r#"None Some("b") Some("c")"#);
    assert_eq!(driver.counts().late, 1);
}
