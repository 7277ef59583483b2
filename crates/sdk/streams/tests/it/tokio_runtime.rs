//! An application is started, queried and stopped from the user's own Tokio runtime.

use crate::support::{RECORD_TIMEOUT, start_node, topics, write};
use keld_streams::client::Client;
use keld_streams::{Application, ApplicationError, Settings, Topology};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpListener;
use tokio::sync::Notify;
use tokio::time::timeout;

#[tokio::test]
async fn an_application_runs_beside_a_current_thread_runtime() {
    let node = start_node();
    let client = Client::builder(node.bootstrap()).connect().await.expect("a connection");
    topics(&client, &[("visits", 1)]).await;
    write(&client, "visits", &[("ann", b"good"), ("ann", b"good")]).await;
    let counted_twice = Arc::new(Notify::new());
    let start = |name: &str| {
        let topology = Topology::new();
        let counted_twice = Arc::clone(&counted_twice);
        let count = move |_: &String, visit: &String, count: &mut u64| {
            assert_ne!(visit, "bad", "on purpose");
            *count += 1;
            if *count == 2 {
                counted_twice.notify_one();
            }
        };
        let visits = topology.stream::<String, String>("visits").group_by_key();
        visits.aggregate("counts", || 0, count);
        let settings = Settings::builder(name, &node.bootstrap()).in_memory().build();
        Application::start_async(topology, settings.expect("valid settings"))
    };

    let application = start("counting").await.expect("it starts");
    let counted = async {
        let ann = "ann".to_owned();
        counted_twice.notified().await;
        // The count becomes visible to queries shortly after the aggregator has run.
        while !matches!(application.get_async("counts", &ann).await, Ok(Some(2_u64))) {
            tokio::task::yield_now().await;
        }
    };
    tokio::select! {
        ended = application.wait_async() => panic!("it ended early: {ended:?}"),
        counted = timeout(RECORD_TIMEOUT, counted) => counted.expect("both visits are counted"),
    }
    application.stop_async().await.expect("a clean shutdown");

    write(&client, "visits", &[("ann", b"bad")]).await;
    let application = start("failing").await.expect("it starts");
    let ended = timeout(RECORD_TIMEOUT, application.wait_async()).await.expect("it ends");
    assert!(matches!(ended, Err(ApplicationError::Panic)), "{ended:?}");
}

#[tokio::test]
async fn dropping_the_future_cancels_a_start() {
    let silent_broker = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = silent_broker.local_addr().expect("an address").to_string();
    let topology = Topology::new();
    topology.stream::<String, String>("visits").to("copies");
    let mut settings = Settings::builder("stuck", &address).in_memory().build().expect("valid");
    let day = Duration::from_secs(86_400);
    settings.client.connect_timeout = day;
    settings.client.request_timeout = day;

    let (mut connection, _) = tokio::select! {
        started = Application::start_async(topology, settings) => panic!("it ended: {started:?}"),
        accepted = silent_broker.accept() => accepted.expect("a connection"),
    };

    let closed = timeout(RECORD_TIMEOUT, connection.read_to_end(&mut Vec::new())).await;
    assert!(closed.is_ok(), "the start still waits for the broker");
}
