//! Large and repetitive requests against a node whose memory and file descriptors are capped.

use super::node::{READ_TIMEOUT, free_address, send};
use crate::slow_consumers::create;
use keld_testkit::{Broker, Connection, NodeOptions, TestNode, ask, ask_at, eventually, setup};
use keld_wire::messages::describe_log_dirs_request::DescribableLogDirTopic;
use keld_wire::messages::describe_producers_request::TopicRequest;
use keld_wire::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use keld_wire::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopic};
use keld_wire::{Rpc, Str, messages as wire};
use serde_json::json;
use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::process::{Child, Command};
use std::time::Duration;

/// Caps the descriptors at 256 and the writable memory at 1 GiB, which includes untouched stacks
/// and the allocator's reserve.
const CAPS: &str = "ulimit -n 256 && ulimit -d 1048576 && exec \"$@\"";

/// How far the resident memory may grow. Unbounded, each kind of request here takes more.
pub(super) const GROWTH_BYTES_MAX: u64 = 112 << 20;

/// The descriptors that a node with `max.connections=48` may use, of its 256.
const DESCRIPTORS_USED_MAX: usize = 200;

const REQUEST_MEMORY: &str = "8388608";
const BODY_BYTES: usize = 3 << 20;
const MENTIONS: usize = 50_000;

/// The first mention of an item and 16 repeats.
const ANSWERED_MENTIONS: usize = 17;

pub(super) struct CappedNode {
    process: Child,
    files: TestNode,
    http: String,
    registry: String,
}

impl CappedNode {
    pub(super) fn start(more: &[(&str, &str)]) -> Self {
        let [http, registry] = [(); 2].map(|()| free_address());
        let options = NodeOptions::default()
            .with("node.id", "1")
            .with("queued.max.request.bytes", REQUEST_MEMORY)
            .with("socket.request.max.bytes", REQUEST_MEMORY)
            .with("offsets.topic.num.partitions", "1")
            .with("keld.receive.timeout.ms", "600000")
            .with("keld.http.listeners", &http)
            .with("keld.registry.listeners", &format!("http://{registry}"));
        let options = more.iter().fold(options, |all, &(name, value)| all.with(name, value));
        let files = TestNode::formatted(Broker::Keld, options).expect("a node");

        let log = File::create(files.directory().join("capped.txt")).expect("a file");
        let process = Command::new("sh")
            .args(["-c", CAPS, "sh"])
            .arg(setup::keld_binary().expect("the binary"))
            .arg("start")
            .arg(files.properties_file())
            .env("MIMALLOC_ARENA_RESERVE", "64MiB")
            .stdout(log.try_clone().expect("a descriptor"))
            .stderr(log)
            .spawn()
            .expect("it starts");
        let node = Self { process, files, http, registry };
        eventually("the registry listens", || {
            TcpStream::connect(&node.registry).map_err(|error| format!("{error}: {}", node.log()))
        });
        node
    }

    pub(super) fn log(&self) -> String {
        fs::read_to_string(self.files.directory().join("capped.txt")).expect("the log")
    }

    pub(super) fn bootstrap(&self) -> String {
        self.files.bootstrap()
    }

    fn descriptors(&self) -> usize {
        fs::read_dir(format!("/proc/{}/fd", self.process.id())).expect("its descriptors").count()
    }

    pub(super) fn peak_bytes(&self) -> u64 {
        let status = fs::read_to_string(format!("/proc/{}/status", self.process.id()));
        let status = status.expect("its status");
        let line = status.lines().find(|line| line.starts_with("VmHWM:")).expect("its peak");
        line.split_whitespace().nth(1).and_then(|kib| kib.parse::<u64>().ok()).expect("KiB") << 10
    }

    fn ask<R: Rpc>(&self, request: R, version: i16) -> R::Response {
        ask_at(&self.files.bootstrap(), request, version).expect("a response")
    }
}

impl Drop for CappedNode {
    fn drop(&mut self) {
        self.process.kill().ok();
        self.process.wait().ok();
    }
}

#[test]
fn requests_stay_within_the_memory_and_descriptors_of_a_node() {
    let node = CappedNode::start(&[]);
    let topic = Str::from(create(&node.files));
    commit_an_offset(&node, &topic);
    let before = node.peak_bytes();

    repeats_do_not_multiply_the_response(&node, &topic);
    a_long_name_is_not_copied_for_each_partition(&node);
    the_listeners_share_the_memory_for_bodies(&node);
    let growth = node.peak_bytes() - before;
    assert!(growth < GROWTH_BYTES_MAX, "{} MiB", growth >> 20);

    let _idle: Vec<_> = (0..400).map(|_| TcpStream::connect(&node.http).expect("open")).collect();
    assert_eq!(send(&node.http, "GET", "/health/live", None, "").status, 200);
    Connection::open(&node.files.bootstrap()).and_then(|mut it| it.answers()).expect("served");
}

#[test]
fn idle_connections_to_any_listener_leave_descriptors_for_the_others() {
    let [connect, http_source, otlp_source, syslog] = [(); 4].map(|()| free_address());
    let node = CappedNode::start(&[
        ("max.connections", "48"),
        ("keld.pipes.enable", "true"),
        ("keld.connect.listeners", &connect),
    ]);
    eventually("the Connect API listens", || TcpStream::connect(&connect));
    for (class, scheme, address) in [
        ("HttpSource", "", &http_source),
        ("OtlpSource", "", &otlp_source),
        ("SyslogSource", "tcp://", &syslog),
    ] {
        let listen = format!("{scheme}{address}");
        let config = json!({ "connector.class": class, "source.listen": listen, "to": "logs" });
        let path = format!("/connectors/{class}/config");
        let response = send(&connect, "PUT", &path, None, &config.to_string());
        assert_eq!(response.status, 201, "{response:?}");
        eventually("the source listens", || TcpStream::connect(address));
    }

    let open_kafka = || {
        let mut connection = Connection::open(&node.bootstrap()).expect("connected");
        connection.answers().expect("served");
        connection
    };
    for address in [&node.http, &node.registry, &connect, &http_source, &otlp_source] {
        let _idle: Vec<_> = (0..300).map(|_| TcpStream::connect(address).expect("open")).collect();
        assert!(send(address, "GET", "/", None, "").status < 500, "{address}");
        assert!(node.descriptors() < DESCRIPTORS_USED_MAX, "{address}");
        open_kafka();
    }

    // Syslog has no response, but the last connections evict the first.
    let mut idle: Vec<_> = (0..120).map(|_| TcpStream::connect(&syslog).expect("open")).collect();
    idle[0].set_read_timeout(Some(READ_TIMEOUT)).expect("a timeout");
    assert_eq!(idle[0].read(&mut [0]).expect("closed by the node"), 0);
    open_kafka();
    drop(idle);

    // Together, these unfinished messages exceed half of the request memory.
    let mut senders: Vec<_> = (0..16).map(|_| TcpStream::connect(&syslog).expect("open")).collect();
    let message = vec![b'x'; 500_000];
    for sender in &mut senders {
        // The node closes some of the connections.
        sender.write_all(&message).ok();
    }
    eventually("a syslog connection is closed", || {
        let log = node.log();
        log.contains("no memory for a large message").then_some(()).ok_or(log)
    });
    drop(senders);

    // At its limit a Kafka listener stops accepting, so connecting times out.
    for address in [node.bootstrap(), node.files.controller()] {
        let mut client = open_kafka();
        let socket = address.parse().expect("an IP address and a port");
        let open = |_| TcpStream::connect_timeout(&socket, Duration::from_millis(500)).ok();
        let idle: Vec<_> = (0..300).map_while(open).collect();
        assert_eq!(send(&node.http, "GET", "/health/live", None, "").status, 200);
        assert!(node.descriptors() < DESCRIPTORS_USED_MAX, "{address}");
        client.answers().expect("still served");

        drop(idle);
        open_kafka();
    }
}

/// Commits an offset with nearly the largest metadata for the group `readers`.
fn commit_an_offset(node: &CappedNode, topic: &Str) {
    let partitions = vec![OffsetCommitRequestPartition {
        committed_metadata: Some("m".repeat(4000).into()),
        ..Default::default()
    }];
    let commit = wire::OffsetCommitRequest {
        group_id: "readers".into(),
        topics: vec![OffsetCommitRequestTopic {
            name: topic.clone(),
            partitions,
            ..Default::default()
        }],
        ..Default::default()
    };
    eventually("the offset is committed", || {
        node.ask(wire::FindCoordinatorRequest { key: "readers".into(), ..Default::default() }, 3);
        let code = node.ask(commit.clone(), 8).topics[0].partitions[0].error_code;
        if code.is_none() { Ok(()) } else { Err(code) }
    });
}

fn repeats_do_not_multiply_the_response(node: &CappedNode, topic: &Str) {
    let mut groups = vec![Str::from("readers"); MENTIONS];
    groups.push("last".into());
    let described = node.ask(wire::DescribeGroupsRequest { groups, ..Default::default() }, 5);
    assert_eq!(described.groups.len(), ANSWERED_MENTIONS + 1);
    assert_eq!(described.groups[ANSWERED_MENTIONS].group_id, "last");

    let group =
        OffsetFetchRequestGroup { group_id: "readers".into(), topics: None, ..Default::default() };
    let whole = wire::OffsetFetchRequest { groups: vec![group; MENTIONS], ..Default::default() };
    assert_eq!(node.ask(whole, 8).groups.len(), ANSWERED_MENTIONS);

    let topics = Some(vec![OffsetFetchRequestTopic {
        name: topic.clone(),
        partition_indexes: vec![0; MENTIONS],
        ..Default::default()
    }]);
    let one = wire::OffsetFetchRequest { group_id: "readers".into(), topics, ..Default::default() };
    let offsets = node.ask(one, 7).topics.remove(0).partitions;
    assert_eq!(offsets.len(), ANSWERED_MENTIONS);
    assert_eq!(offsets[0].metadata.as_deref().map(str::len), Some(4000));

    let topics = vec![TopicRequest {
        name: topic.clone(),
        partition_indexes: vec![0; MENTIONS],
        ..Default::default()
    }];
    let producers = node.ask(wire::DescribeProducersRequest { topics, ..Default::default() }, 0);
    assert_eq!(producers.topics[0].partitions.len(), ANSWERED_MENTIONS);
}

fn a_long_name_is_not_copied_for_each_partition(node: &CappedNode) {
    let topics = Some(vec![DescribableLogDirTopic {
        topic: "t".repeat(30_000).into(),
        partitions: (0..100_000).collect(),
        ..Default::default()
    }]);
    let request = wire::DescribeLogDirsRequest { topics, ..Default::default() };
    assert!(ask(&node.files.bootstrap(), request).is_err(), "the connection is closed");
    eventually("the log names the limit", || match node.log() {
        log if log.contains("the response would exceed queued.max.request.bytes") => Ok(()),
        log => Err(log),
    });
}

fn the_listeners_share_the_memory_for_bodies(node: &CappedNode) {
    let (path, body) = ("/subjects/a/versions", " ".repeat(BODY_BYTES));
    let head = format!("POST {path} HTTP/1.0\r\nContent-Length: {}\r\n\r\n", BODY_BYTES + 1);
    let unfinished = |_| {
        let mut stream = TcpStream::connect(&node.registry).expect("connected");
        stream.set_read_timeout(Some(READ_TIMEOUT)).expect("set");
        stream.set_write_timeout(Some(READ_TIMEOUT)).expect("set");
        stream.write_all(head.as_bytes()).expect("sent");
        stream.write_all(body.as_bytes()).expect("sent");
        stream
    };
    let held: Vec<_> = (0..50).map(unfinished).collect();

    let produce = || send(&node.http, "POST", "/topics/a", None, &body);
    eventually("the REST proxy has no memory", || match produce() {
        it if it.status == 503 && it.body.contains("queued.max.request.bytes") => Ok(()),
        it => Err(format!("{it:?}")),
    });
    let small = send(&node.registry, "POST", path, None, r#"{"schema":"\"int\""}"#);
    assert_eq!(small.status, 200, "{small:?}");

    let finish = |mut stream: TcpStream| {
        let mut response = String::new();
        stream.write_all(b" ").expect("sent");
        stream.read_to_string(&mut response).expect("a response");
        response
    };
    let refused = held.into_iter().map(finish).filter(|it| it.starts_with("HTTP/1.0 503")).count();
    assert!(refused > 0, "the registry says that it had no memory");
    assert_ne!(produce().status, 503, "the memory is returned");
}
