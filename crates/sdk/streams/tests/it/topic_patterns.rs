//! Streams that read all topics with a pattern.

use crate::fixture::{StringNode, await_read, keyed, topic};
use crate::support::topics;
use keld_streams::{ApplicationError, Topology};

fn totals(pattern: &str) -> Topology {
    let topology = Topology::new();
    let orders = topology.stream_matching::<String, String>(pattern);
    let counts = orders.group_by(|key, _| key.clone()).count("counts").to_stream();
    counts.map_values(|_, count| count.unwrap_or(0).to_string()).to("shop-totals");
    topology
}

#[test]
fn a_pattern_reads_its_topics_and_a_new_one_after_a_restart() {
    let node = StringNode::start(vec![topic("shop-eu", 1), topic("shop-us", 2), topic("other", 1)]);
    let refused = node.application("shop", totals("shp-*")).expect_err("a refusal");
    assert!(refused.to_string().contains("no topic matches `shp-*`"), "{refused}");

    // The application's own topics match the pattern too.
    let application = node.application("shop", totals("shop-*")).expect("it starts");
    node.produce(["shop-eu", "shop-us", "other"].map(|name| keyed(name, "ann", "")));
    await_read(&application, 4);

    node.run(|client| async move { topics(&client, &[("shop-asia", 1)]).await });
    node.produce([keyed("shop-asia", "ann", "")]);
    let error = node.failure(application);
    assert!(
        matches!(&error, ApplicationError::TopicAdded { topic, .. } if topic == "shop-asia"),
        "{error}"
    );

    let application = node.application("shop", totals("shop-*")).expect("it starts");
    assert_eq!(node.read("shop-totals", 3), ["1", "2", "3"]);
    application.stop().expect("it stops");
}
