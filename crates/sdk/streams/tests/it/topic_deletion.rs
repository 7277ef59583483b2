//! Deleting a topic while an application uses it.

use crate::support::{connect, read_all, start_node, topics, write};
use keld_client::Admin;
use keld_env::os::OsRuntime;
use keld_streams::{Application, ApplicationError, GroupProtocol, Settings, Topology};
use keld_types::TopicName;

#[test]
fn deleting_an_input_topic_stops_the_application_with_an_error_naming_it() {
    let node = start_node();
    let runtime = OsRuntime::start(1, 2).expect("threads");
    let (env, bootstrap) = (runtime.env(), node.bootstrap());
    let done = runtime.block_on(async move {
        let client = connect(env.clone(), bootstrap.clone()).await;
        topics(&client, &[("orders", 2), ("bills", 2), ("sums", 1), ("copies", 1)]).await;
        let mut applications = Vec::new();
        for (protocol, from, to) in [
            (GroupProtocol::Classic, "orders", "sums"),
            (GroupProtocol::Streams, "bills", "copies"),
        ] {
            let topology = Topology::new();
            topology.stream::<String, String>(from).group_by_key().count(to).to(to);
            let mut settings =
                Settings::new(&format!("keeps-{to}"), &bootstrap).expect("an address");
            (settings.directory, settings.protocol) = (None, protocol);
            let start = move || Application::start(topology, settings);
            let application = env.block("start", start).await.expect("no panic");
            applications.push((from, application.unwrap_or_else(|error| panic!("{error}"))));
            write(&client, from, &[("ann", b"1")]).await;
            read_all(&client, to, 1).await;
        }
        let deleted = ["orders", "bills"].map(TopicName::new);
        let deleted = Admin::new(client).delete_topics(&deleted).await.expect("an answer");
        assert!(deleted.values().all(Result::is_ok), "{deleted:?}");
        for (topic, application) in applications {
            let ended = env.block("wait", move || application.wait()).await.expect("no panic");
            let Err(ApplicationError::Topics(reason)) = ended else { panic!("{topic}: {ended:?}") };
            assert!(reason.starts_with(&format!("topic {topic} was deleted")), "{reason}");
        }
    });
    assert!(done.is_some(), "it panicked");
}
