//! Offset sync of cluster links, between two development brokers.

use std::io::Write;
use std::process::{Command, Stdio};

use keld_wire::messages::streams_group_heartbeat_request::{Subtopology, Topology};
use keld_wire::messages::{
    OffsetCommitRequest, StreamsGroupHeartbeatRequest, offset_commit_request as commit,
};

use crate::{Dev, KELD, WITH_RIGHTS, keld, text};

/// Runs the `keld` command `line`, which must succeed, and returns its output.
pub(crate) fn run(dev: &Dev, line: &str) -> String {
    let words: Vec<&str> = line.split(' ').chain(["-b", &dev.address]).collect();
    let output = keld(&words);
    assert!(output.status.success(), "{line}\n{}", text(&output.stderr));
    text(&output.stdout)
}

/// Produces the numbers of a range, one record each.
pub(crate) fn produce(dev: &Dev, topic: &str, values: std::ops::Range<i64>) {
    let mut command = Command::new(KELD);
    command.args(["produce", "-b", &dev.address, "-t", topic]).stdin(Stdio::piped());
    let mut child = command.spawn().expect("keld produce starts");
    let lines: Vec<String> = values.map(|value| format!("{value}\n")).collect();
    child.stdin.take().expect("its input").write_all(lines.concat().as_bytes()).expect("written");
    assert!(child.wait().expect("its end").success());
}

#[track_caller]
pub(crate) fn wait_for<T: PartialEq + std::fmt::Debug>(wanted: &T, look: impl Fn() -> T) {
    keld_testkit::eventually(&format!("wanted {wanted:?}"), || {
        let found = look();
        if found == *wanted { Ok(()) } else { Err(format!("found {found:?}")) }
    });
}

/// Returns the committed offset of `group` on the topic `orders`.
pub(crate) fn offset(dev: &Dev, group: &str) -> Option<i64> {
    let output = keld(&["group", "lag", group, "-o", "json", "-b", &dev.address]);
    let rows: serde_json::Value = serde_json::from_slice(&output.stdout).ok()?;
    rows[0]["committed"].as_i64().or(rows[0]["offset"].as_i64())
}

pub(crate) fn set_offset(dev: &Dev, group: &str, offset: i64) {
    run(dev, &format!("group reset {group} orders --to {offset} --execute"));
}

fn last_value(dev: &Dev) -> String {
    text(&keld(&["consume", "orders", "--last", "1", "-e", "-b", &dev.address]).stdout)
}

/// Waits until the cluster link has completed a full pass of syncing consumer group offsets. To
/// detect that, it commits an offset on `source` and waits for it to reach `mirror`, twice. The
/// second offset can arrive only in a later pass than the first.
fn wait_for_a_pass(source: &Dev, mirror: &Dev) {
    let first = offset(source, "canary").unwrap_or(0) + 1;
    for position in [first, first + 1] {
        set_offset(source, "canary", position);
        wait_for(&Some(position), || offset(mirror, "canary"));
    }
}

/// Starts a source broker with 100 records in the topic `orders`, and a second broker to mirror it.
fn two_brokers(dir: &std::path::Path) -> (Dev, Dev) {
    let source = Dev::start(&dir.join("source"));
    run(&source, "topic create orders -p 1");
    produce(&source, "orders", 0..100);
    (source, Dev::start(&dir.join("mirror")))
}

fn link(source: &Dev, mirror: &Dev) {
    run(mirror, &format!("link create west --from {} --topics orders", source.address));
}

#[test]
fn a_group_that_committed_on_the_mirror_is_never_moved_again() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let (source, mirror) = two_brokers(dir.path());
    for group in ["ahead", "behind", "stays"] {
        set_offset(&source, group, 40);
    }
    link(&source, &mirror);
    for group in ["ahead", "behind", "stays"] {
        wait_for(&Some(40), || offset(&mirror, group));
    }
    run(&mirror, "consume orders -g ahead -e");
    run(&mirror, "consume orders -g behind -c 5");
    run(&mirror, "link pause west");
    set_offset(&source, "behind", 90);
    set_offset(&source, "stays", 10);
    mirror.stop();

    let mirror = Dev::start(&dir.path().join("mirror"));
    run(&mirror, "link resume west");
    wait_for_a_pass(&source, &mirror);
    assert_eq!(offset(&mirror, "ahead"), Some(100));
    assert_eq!(offset(&mirror, "behind"), Some(45), "it has not read 45 to 89");
    assert_eq!(offset(&mirror, "stays"), Some(10), "it has not moved, so it follows the reset");
}

#[test]
fn a_failback_replaces_the_former_primarys_offsets() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let (first, second) = two_brokers(dir.path());
    set_offset(&first, "billing", 40);
    link(&first, &second);
    wait_for(&Some(40), || offset(&second, "billing"));
    run(&second, "link failover west");

    // Records 100 to 119 exist only on the former primary, where two groups read them.
    produce(&first, "orders", 100..120);
    set_offset(&first, "billing", 120);
    set_offset(&first, "local", 115);
    produce(&second, "orders", 1000..1050);
    set_offset(&second, "billing", 105);

    run(&first, &format!("link create home --from {} --topics orders", second.address));
    run(&first, "link failback home orders");
    wait_for(&"1049\n".to_owned(), || last_value(&first));
    wait_for(&(Some(105), Some(100)), || (offset(&first, "billing"), offset(&first, "local")));
    assert_eq!(offset(&second, "billing"), Some(105));
}

#[test]
fn a_share_group_continues_on_the_mirror_and_is_not_set_back() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let (source, mirror) = two_brokers(dir.path());
    run(&source, "config set group:workers share.auto.offset.reset=earliest");
    run(&source, "consume orders --share workers -c 3");
    link(&source, &mirror);
    wait_for(&Some(3), || offset(&mirror, "workers"));
    run(&source, "consume orders --share workers -c 2");
    wait_for(&Some(5), || offset(&mirror, "workers"));

    assert_eq!(run(&mirror, "consume orders --share workers -c 2"), "5\n6\n");
    wait_for_a_pass(&source, &mirror);
    assert_eq!(offset(&mirror, "workers"), Some(7));
    run(&source, "consume orders --share workers -c 50");
    wait_for_a_pass(&source, &mirror);
    assert_eq!(offset(&mirror, "workers"), Some(7));
}

/// Joins the streams group `counter`, commits an offset on `orders` as that member, and leaves.
fn commit_as_streams_member(dev: &Dev, offset: i64) {
    let subtopology = Subtopology {
        subtopology_id: "0".into(),
        source_topics: vec!["orders".into()],
        ..Subtopology::default()
    };
    let member = StreamsGroupHeartbeatRequest {
        group_id: "counter".into(),
        member_id: "member-1".into(),
        ..StreamsGroupHeartbeatRequest::default()
    };
    let join = StreamsGroupHeartbeatRequest {
        rebalance_timeout_ms: 30_000,
        topology: Some(Topology { subtopologies: vec![subtopology], ..Topology::default() }),
        active_tasks: Some(Vec::new()),
        standby_tasks: Some(Vec::new()),
        warmup_tasks: Some(Vec::new()),
        process_id: Some("process-1".into()),
        ..member.clone()
    };
    let joined = call(dev, join, 0);
    assert!(joined.error_code.is_none(), "{joined:?}");
    let partition =
        commit::OffsetCommitRequestPartition { committed_offset: offset, ..Default::default() };
    let topic = commit::OffsetCommitRequestTopic {
        name: "orders".into(),
        partitions: vec![partition],
        ..Default::default()
    };
    let request = OffsetCommitRequest {
        group_id: "counter".into(),
        member_id: "member-1".into(),
        generation_id_or_member_epoch: joined.member_epoch,
        topics: vec![topic],
        ..OffsetCommitRequest::default()
    };
    let committed = call(dev, request, 9);
    assert!(committed.topics[0].partitions[0].error_code.is_none(), "{committed:?}");
    let left = call(dev, StreamsGroupHeartbeatRequest { member_epoch: -1, ..member }, 0);
    assert!(left.error_code.is_none(), "{left:?}");
}

fn call<R: keld_wire::Rpc<Response: Send> + Send + Sync + 'static>(
    dev: &Dev,
    request: R,
    version: i16,
) -> R::Response {
    let runtime = keld_env::os::OsRuntime::start(1, 1).expect("threads");
    let (host, port) = dev.address.split_once(':').expect("host and port");
    let address = keld_env::Address { host: host.into(), port: port.parse().expect("a port") };
    let client =
        keld_client::Client::lazy(runtime.env(), keld_client::ClientConfig::new(vec![address]));
    let response = runtime.block_on(async move {
        let metadata = client.refresh_all().await?;
        let broker = *metadata.brokers.keys().next().expect("a broker");
        client.call_broker(broker, request, version, std::time::Duration::from_secs(60)).await
    });
    response.expect("the task ends").expect("a response")
}

#[test]
fn a_streams_group_is_copied_and_a_streams_member_can_use_it() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let (source, mirror) = two_brokers(dir.path());
    // This also loads the source's coordinators.
    set_offset(&source, "canary", 0);
    wait_for(&true, || keld(&["group", "list", "-b", &source.address]).status.success());
    commit_as_streams_member(&source, 70);
    link(&source, &mirror);
    wait_for(&Some(70), || offset(&mirror, "counter"));
    commit_as_streams_member(&mirror, 80);
    wait_for_a_pass(&source, &mirror);
    assert_eq!(offset(&mirror, "counter"), Some(80));
}

#[test]
fn a_forbidden_group_does_not_block_the_others() {
    let dir = tempfile::tempdir().expect("temporary directory");
    let options = [WITH_RIGHTS[0], "allow.everyone.if.no.acl.found=true"];
    let source = Dev::start_with(&dir.path().join("source"), &options);
    run(&source, "topic create orders -p 1");
    produce(&source, "orders", 0..10);
    set_offset(&source, "accounts", 4);
    set_offset(&source, "shipping", 5);
    // An ACL for another user closes the group to everyone else.
    run(&source, "acl add auditor describe -g accounts");
    let mirror = Dev::start(&dir.path().join("mirror"));
    link(&source, &mirror);
    wait_for(&Some(5), || offset(&mirror, "shipping"));
    assert_eq!(offset(&mirror, "accounts"), None);
}
