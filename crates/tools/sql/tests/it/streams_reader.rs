//! The `keld-streams` application that `test_every_type.py` compares with the stock deserializers.

use std::process::Command;
use std::sync::OnceLock;

use keld_streams::{Application, Json, Registered, Settings, Topology};
use keld_testkit::{TestNode, setup};
use serde::{Deserialize, Serialize};
use serde_json::Value;

static SCHEMA: OnceLock<Registered> = OnceLock::new();

/// A value of any registered schema.
#[derive(Clone, Serialize, Deserialize)]
struct Row(Value);

impl Json for Row {
    fn schema() -> Option<&'static Registered> {
        SCHEMA.get()
    }
}

/// Starts to copy the topic `every_streams_in` to `every_streams_out`, as JSON.
pub(crate) fn start(node: &TestNode, registry: &str) -> Application {
    SCHEMA.get_or_init(|| Registered::avro(registry, "unused", r#""null""#));
    for topic in ["every_streams_in", "every_streams_out"] {
        let mut keld = Command::new(setup::keld_binary().expect("keld"));
        let created = keld.args(["topic", "create", topic, "-b", &node.bootstrap()]).status();
        assert!(created.expect("keld runs").success(), "{topic}");
    }

    let topology = Topology::new();
    let rows = topology.stream::<String, Row>("every_streams_in");
    rows.map(|key, row| (key.clone(), row.0.to_string())).to("every_streams_out");
    let settings = Settings::builder("every", &node.bootstrap()).in_memory().build();
    Application::start(topology, settings.expect("valid settings")).expect("the application starts")
}
