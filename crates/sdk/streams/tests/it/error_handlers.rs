//! Error handlers.

use crate::fixture::{StringNode, await_read, keyed, topic};
use keld_streams::{ApplicationError, ErrorResponse, Topology};

fn numbers(on_poison: ErrorResponse) -> Topology {
    let topology = Topology::new();
    topology.on_error(move |_, record| match record.and_then(|it| it.value) {
        Some(b"poison") => on_poison,
        Some(b"noise") => ErrorResponse::Skip,
        _ => ErrorResponse::DeadLetter,
    });
    let texts = topology.stream::<String, String>("texts");
    texts.try_map_values(|_, text| text.parse::<i64>().map(|it| it.to_string())).to("numbers");
    topology
}

#[test]
fn a_handler_stops_skips_or_writes_a_dead_letter() {
    let node = StringNode::start(vec![topic("texts", 1)]);
    node.produce(["poison", "1", "noise", "other", "2"].map(|text| keyed("texts", "key", text)));

    let error =
        node.failure(node.application("parse", numbers(ErrorResponse::Stop)).expect("it starts"));
    assert!(matches!(error, ApplicationError::Stopped(_)), "{error}");
    assert!(error.to_string().contains("offset 0 of texts-0: invalid digit"), "{error}");

    let application = node.application("parse", numbers(ErrorResponse::Skip)).expect("it starts");
    await_read(&application, 5);
    assert_eq!(node.read("numbers", 2), ["1", "2"]);
    assert_eq!(node.read("parse-dead-letters", 1), ["other"]);
    assert_eq!((application.counts().skipped, application.counts().dead), (2, 1));
    application.stop().expect("it stops");
}
