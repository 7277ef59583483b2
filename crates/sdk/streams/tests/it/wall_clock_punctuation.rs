//! Transactions that a wall-clock punctuation starts without any input.

use crate::support::{connect, read_all, start_node, topics};
use keld_client::{Admin, GroupId};
use keld_env::os::OsRuntime;
use keld_streams::{
    Application, Context, Every, ProcessError, Processor, Record, Settings, Topology,
};
use std::time::Duration;

struct Heartbeat;

impl Processor for Heartbeat {
    type Key = ();
    type Value = String;
    type StateKey = String;
    type StateValue = ();
    type OutKey = ();
    type OutValue = String;

    fn process(
        &self,
        record: Record<'_, (), String>,
        context: &mut Context<'_, Self>,
    ) -> Result<(), ProcessError> {
        context.forward(record)
    }

    fn every(&self) -> Option<Every> {
        Some(Every::WallClock(Duration::from_millis(100)))
    }

    fn punctuate(&self, now: i64, context: &mut Context<'_, Self>) -> Result<(), ProcessError> {
        context.forward(Record { key: &(), value: &"beat".to_owned(), timestamp: now })
    }
}

/// The group coordinator can reject an evicted member's transaction only if it commits an offset.
#[test]
fn a_transaction_without_input_still_commits_an_offset() {
    let (node, runtime) = (start_node(), OsRuntime::start(1, 1).expect("threads"));
    let client = runtime.block_on(connect(runtime.env(), node.bootstrap())).expect("no panic");
    let admin = client.clone();
    runtime.block_on(async move { topics(&admin, &[("empty", 1)]).await }).expect("no panic");
    let topology = Topology::new();
    topology.stream::<(), String>("empty").process("heartbeat", Heartbeat).to("beats");
    let settings = Settings::builder("heart", &node.bootstrap()).in_memory().build();
    let application = Application::start(topology, settings.expect("valid")).expect("it starts");
    let admin = Admin::new(client.clone());
    runtime.block_on(async move { read_all(&client, "beats", 1).await }).expect("no panic");
    application.stop().expect("it stops");

    keld_testkit::eventually("the group has an offset", || {
        let admin = admin.clone();
        let list = async move { admin.list_group_offsets(&GroupId::new("heart"), None).await };
        let offsets = runtime.block_on(list).expect("no panic").expect("a response");
        let is_committed = offsets.values().any(Result::is_ok);
        is_committed.then_some(()).ok_or(format!("{offsets:?}"))
    });
}
