//! Authentication at the HTTP server for interactive queries.

use crate::fixture::{StringNode, keyed, topic};
use crate::state_and_queries::{get_with, until_there};
use crate::support::RECORD_TIMEOUT;
use keld_streams::{Application, SettingsBuilder, Topology};
use keld_testkit::eventually_within;

fn start(settings: SettingsBuilder) -> Application {
    let topology = Topology::new();
    topology.table::<String, String>("names");
    Application::start(topology, settings.build().expect("valid settings")).expect("it starts")
}

fn status(application: &Application, path: &str, token: Option<&str>) -> String {
    let address = application.address().expect("a server").replace("0.0.0.0", "127.0.0.1");
    let header = token.map(|token| format!("\r\nAuthorization: Bearer {token}"));
    get_with(&format!("Host: localhost{}", header.unwrap_or_default()), &address, path).0
}

#[test]
fn state_needs_a_token_or_a_loopback_address() {
    let node = StringNode::start(vec![topic("names", 1)]);
    node.produce([keyed("names", "ann", "Ann")]);
    let paths = ["/", "/state", "/state/names", "/state/names/ann", "/tasks/0/0?key=616e6e"];

    let open = start(node.settings("open").serve_at("0.0.0.0:0"));
    assert_eq!(paths.map(|path| status(&open, path, None)), ["403"; 5]);
    assert_eq!(status(&open, "/metrics", None), "200");
    open.stop().expect("it stops");

    let secured = || start(node.settings("secured").serve_at("127.0.0.1:0").serve_token("secret"));
    let instances = [secured(), secured()];
    // Only one instance has the task, so the other forwards the query with the token.
    for instance in &instances {
        until_there(|| instance.get::<String, String>("names", &"ann".to_owned()));
        eventually_within("the key is served", RECORD_TIMEOUT, || {
            let found = status(instance, "/state/names/ann", Some("secret"));
            (found == "200").then_some(()).ok_or(found)
        });
        for token in [None, Some("secre"), Some("secreT")] {
            assert_eq!(paths.map(|path| status(instance, path, token)), ["401"; 5]);
        }
    }
    instances.into_iter().for_each(|instance| instance.stop().expect("it stops"));
}
