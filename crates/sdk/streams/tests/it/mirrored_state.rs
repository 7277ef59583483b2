//! A process in a standby cluster keeps its state directory up to date.

use crate::fixture::{StringNode, await_read, keyed, topic};
use keld_streams::{Application, Event, Topology};
use keld_testkit::{Broker, NodeOptions, TestNode, eventually, setup};
use std::process::Command;
use std::sync::mpsc;

const KEYS: u64 = 1_000;

fn cluster(id: &str) -> StringNode {
    let mut node = TestNode::prepared(Broker::Keld, NodeOptions::default()).expect("a node");
    assert!(node.format(&["-t", id]).expect("formatted").0.success());
    node.start().expect("started");
    StringNode::on(node, vec![topic(id, 1)])
}

fn keld(node: &StringNode, line: &str) -> String {
    let mut command = Command::new(setup::keld_binary().expect("keld"));
    let output = command.args(line.split(' ')).args(["-b", &node.bootstrap()]).output();
    String::from_utf8_lossy(&output.expect("it ends").stdout).into_owned()
}

fn counter() -> Topology {
    let topology = Topology::new();
    topology.stream::<String, String>("visits").group_by_key().count("sums");
    topology
}

#[test]
fn a_start_after_a_failover_restores_only_the_changes_since_the_last_copy() {
    let [primary, standby] = ["c3FsLXByaW1hcnktMDAwMQ", "c3FsLXN0YW5kYnktMDAwMQ"].map(cluster);
    primary.create(vec![topic("visits", 1)]);
    let visit = |count: u64| {
        let application = primary.application("counter", counter()).expect("it starts");
        primary.produce((0..count).map(|key| keyed("visits", &key.to_string(), "")));
        await_read(&application, count);
        application.stop().expect("it stops");
    };
    let await_mirrors = |visits: u64| {
        let changes = "consume counter-sums-changelog -o beginning -e --read-committed -f .";
        eventually("the changelog is mirrored", || {
            let count = keld(&standby, changes).len() as u64;
            (count == visits).then_some(()).ok_or(count)
        });
    };
    visit(KEYS);
    keld(&standby, &format!("link create west --from {} --pipes", primary.bootstrap()));
    await_mirrors(KEYS);

    let directory = tempfile::tempdir().expect("a directory");
    let (sender, events) = mpsc::channel();
    let settings = standby.settings("counter").state_directory(directory.path());
    let settings = settings.on_event(move |event| drop(sender.send(event.clone())));
    let settings = settings.build().expect("valid settings");
    let mut copying = settings.clone();
    copying.is_standby_cluster = true;
    let application = Application::start(counter(), copying).expect("it starts");
    eventually("the state is copied", || application.has_copied_state().then_some(()).ok_or(""));
    application.stop().expect("it stops");

    visit(10);
    await_mirrors(KEYS + 10);
    assert!(keld(&standby, "link promote west").contains("counter-sums-changelog"));
    let application = Application::start(counter(), settings).expect("it starts");
    standby.produce([keyed("visits", "0", "")]);
    await_read(&application, 1);
    let sum = |key: u64| application.get::<_, u64>("sums", &key.to_string()).expect("a response");
    assert_eq!([0, 9, KEYS - 1].map(sum), [Some(3), Some(2), Some(1)]);

    let remaining = events.try_iter().filter_map(|event| match event {
        Event::Restoring { remaining, .. } => Some(remaining),
        _ => None,
    });
    let remaining = remaining.max();
    assert!(remaining.is_some_and(|it| it < 100), "{remaining:?}");
}
