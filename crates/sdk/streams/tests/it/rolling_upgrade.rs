//! Instances with different topologies in one group.

use crate::fixture::{StringNode, await_read, keyed, topic};
use crate::support::RECORD_TIMEOUT;
use keld_streams::{Application, Event, GroupProtocol, Topology};
use std::sync::mpsc;
use std::time::Duration;

#[test]
fn an_instance_with_an_added_store_joins_those_without_it() {
    let node = StringNode::start(vec![topic("classic", 2), topic("streams", 2)]);
    for name in ["classic", "streams"] {
        let start = |is_new: bool| {
            let topology = Topology::new();
            let visits = topology.stream::<String, String>(name).group_by_key();
            visits.count("first");
            if is_new {
                visits.count("second");
                topology.added_store("second");
            }

            let (sender, running) = mpsc::channel();
            let settings = match name {
                "classic" => node.settings(name).session_timeout(Duration::from_secs(3)),
                _ => node.settings(name).protocol(GroupProtocol::Streams),
            };
            let settings = settings.on_event(move |event| {
                if let Event::Running { .. } = event {
                    sender.send(()).ok();
                }
            });
            let settings = settings.build().expect("valid settings");
            let application = Application::start(topology, settings).expect("it starts");
            running.recv_timeout(RECORD_TIMEOUT).expect("it gets a task");
            application
        };

        let old = start(false);
        node.produce([keyed(name, "ann", "")]);
        await_read(&old, 1);
        let new = start(true);
        old.stop().expect("it stops");

        node.produce([keyed(name, "ann", "")]);
        await_read(&new, 1);
        let count = |store| {
            keld_testkit::eventually_within("the store is readable", RECORD_TIMEOUT, || {
                new.get::<String, u64>(store, &"ann".to_owned())
            })
        };
        assert_eq!(["first", "second"].map(count), [Some(2), Some(1)]);
        new.stop().expect("it stops");
    }
}
