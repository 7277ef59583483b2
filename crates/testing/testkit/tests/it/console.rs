//! Tests the console in Debian's Chromium: every page, every action, unusual data and node
//! failures. Screenshots of all pages, in two widths and both colour schemes, go to
//! `target/console`.

mod charts;
mod fixture;
mod flow;
mod forms;
mod groups;
mod keld_and_kafka;
mod links;
mod overview;
mod pipes;
mod rebalance;
mod records;
mod reports;
pub(crate) mod sql;
mod standalone;
mod workflows;

use crate::registry::{call, registry};
use crate::support::unique;
use keld_testkit::{
    Broker, ClusterPlan, Driver, NodeOptions, TestCluster, TestNode, eventually, free_port, setup,
    start_browser,
};
use serde_json::{Value, json};
use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;
use workflows::{handle_large_records, manage_links, page_records, republish, show_clients};

/// The URL path of the web console when it is served behind a reverse proxy.
const PREFIXED: &str = "/some/where/console/";

/// The HTTP address that a node logged at startup.
pub(crate) fn http(node: &TestNode) -> String {
    eventually("the node says where its console is", || {
        let output = node.output();
        let address = output.rsplit_once("http=[").and_then(|(_, rest)| rest.split_once(']'));
        address.map(|(address, _)| address.to_owned()).ok_or("not yet")
    })
}

pub(crate) fn console(node: &TestNode) -> String {
    format!("http://{}/console/", http(node))
}

/// Runs a `keld` command against a cluster and returns its standard output.
#[track_caller]
pub(crate) fn keld(bootstrap: &str, words: &[&str], input: &str) -> String {
    let mut child = Command::new(setup::keld_binary().expect("the binary"))
        .args(words)
        .env("KELD_BOOTSTRAP_SERVERS", bootstrap)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("keld runs");
    child.stdin.take().expect("a pipe").write_all(input.as_bytes()).expect("written");
    let output = child.wait_with_output().expect("it ends");
    assert!(output.status.success(), "{words:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// A browser session on the console.
pub(crate) struct Visitor(Driver);

impl Visitor {
    pub(crate) fn at(url: &str) -> Self {
        Self(start_browser(url).unwrap_or_else(|error| panic!("{error:#}")))
    }

    #[track_caller]
    pub(crate) fn act(&mut self, op: &str, given: Value) -> Value {
        self.0.call(op, given)
    }

    #[track_caller]
    pub(crate) fn go(&mut self, place: &str) {
        self.act(
            "evaluate",
            json!({ "script": format!("location.hash = {}", json!(format!("#/{place}"))) }),
        );
    }

    #[track_caller]
    pub(crate) fn see(&mut self, text: &str) {
        self.act("see", json!({ "text": text, "within": "#main, dialog, #toasts, #notice" }));
    }

    #[track_caller]
    pub(crate) fn press(&mut self, name: &str) {
        self.act("press", json!({ "name": name, "within": "#main" }));
    }

    /// Presses a button in the open dialog.
    #[track_caller]
    pub(crate) fn answer(&mut self, name: &str) {
        self.act("press", json!({ "name": name, "within": "dialog" }));
    }

    #[track_caller]
    pub(crate) fn fill(&mut self, label: &str, text: &str) {
        self.act("fill", json!({ "label": label, "text": text }));
    }

    #[track_caller]
    pub(crate) fn choose(&mut self, label: &str, value: &str) {
        self.act("choose", json!({ "label": label, "value": value }));
    }

    /// Waits until `text` disappears from the page. It must have been present.
    #[track_caller]
    pub(crate) fn miss(&mut self, text: &str) {
        self.act("miss", json!({ "text": text, "within": "#main" }));
    }

    /// Takes wide and narrow screenshots of the web console in light and dark mode, and checks that
    /// the page is readable.
    #[track_caller]
    pub(crate) fn picture(&mut self, name: &str) {
        let folder = pictures();
        for (width, height) in [(390, 844), (1280, 800)] {
            for dark in [true, false] {
                self.act("look", json!({ "width": width, "height": height, "dark": dark }));
                let flaws = self.act("flaws", json!({}));
                assert_eq!(flaws, json!([]), "{name}, {width} pixels, dark: {dark}");
                let scheme = if dark { "dark" } else { "light" };
                let path = folder.join(format!("{name}-{width}-{scheme}.png"));
                self.act("shot", json!({ "path": path }));
            }
        }
    }

    /// Asserts that the web console's page contacted no other host, had no errors and executed no
    /// injected markup.
    #[track_caller]
    pub(crate) fn is_content(&mut self) {
        assert_eq!(self.act("troubles", json!({})), json!([]));
        assert_eq!(self.act("evaluate", json!({ "script": "window.hacked ?? null" })), Value::Null);
    }
}

fn pictures() -> PathBuf {
    let folder = setup::tests_directory().join("../target/console");
    fs::create_dir_all(&folder).expect("a folder");
    folder
}

/// Records that contain markup, terminal escapes, binary data or an unknown schema ID.
fn unusual_records() -> String {
    let markup = "<script>window.hacked = 1</script><img src=x onerror='window.hacked = 1'>";
    let lines = [
        json!({ "key": markup, "value": markup, "headers": [{ "key": markup, "value": markup }] }),
        json!({ "value": "\u{1b}[31mred\u{1b}[0m \u{202e}backwards" }),
        json!({ "key_hex": "0000000000000005", "value_hex": "ff00fe" }),
        json!({ "key": "deleted", "value": null }),
        json!({ "value_hex": "000000270f0a" }),
        json!({ "key": "exact", "value": "{\"id\":9223372036854775807}" }),
        json!({ "key": "long", "value": "x".repeat(900_000) }),
    ];
    lines.map(|line| format!("{line}\n")).concat()
}

/// Creates topics, consumer groups and schemas, so that every page of the web console has data to
/// show.
fn fill(bootstrap: &str, registry: &str) {
    keld(bootstrap, &["topic", "create", "orders", "-p", "3"], "");
    keld(bootstrap, &["topic", "create", "strange", "decoded"], "");
    let orders: String = (0..400)
        .map(|number| {
            let value =
                json!({ "id": number, "customer": { "name": format!("customer {}", number % 7) } });
            format!("{}\n", json!({ "key": number.to_string(), "value": value.to_string() }))
        })
        .collect();
    keld(bootstrap, &["produce", "orders", "-J"], &orders);
    keld(bootstrap, &["produce", "strange", "-J"], &unusual_records());
    let schema = |fields: Value| {
        let schema = json!({ "type": "record", "name": "Order", "fields": fields });
        json!({ "schema": schema.to_string() })
    };
    let first = schema(json!([{ "name": "id", "type": "long" }]));
    let second = schema(
        json!([{ "name": "id", "type": "long" }, { "name": "note", "type": "string", "default": "" }]),
    );
    for body in [first, second] {
        let (status, answer) =
            call(registry, "POST", "/subjects/decoded-value/versions", &body).expect("an answer");
        assert_eq!(status, 200, "{answer}");
    }
    let value = r#"{"id":9223372036854775807,"note":"by its schema"}"#;
    keld(bootstrap, &["produce", "decoded", "--value-format", "avro"], value);
    // A queue with one dead-letter record.
    keld(bootstrap, &["topic", "create", "jobs"], "");
    let allowed = "errors.deadletterqueue.group.enable=true";
    keld(bootstrap, &["topic", "create", "dlq.jobs", "-c", allowed], "");
    let settings =
        ["share.auto.offset.reset=earliest", "errors.deadletterqueue.topic.name=dlq.jobs"];
    keld(bootstrap, &[&["config", "set", "group:workers"][..], &settings].concat(), "");
    keld(bootstrap, &["produce", "jobs"], "first");
    keld(bootstrap, &["consume", "jobs", "--share", "workers", "-c", "1"], "");
    let about = [("topic", "jobs"), ("partition", "0"), ("offset", "0"), ("group", "workers")];
    let headers =
        about.map(|(name, value)| json!({ "key": format!("__dlq.errors.{name}"), "value": value }));
    let letter = json!({ "value": "failed", "headers": headers });
    keld(bootstrap, &["produce", "dlq.jobs", "-J"], &letter.to_string());
    keld(
        bootstrap,
        &["consume", "orders", "-g", "billing/eu #1 ☃", "-o", "beginning", "-c", "100"],
        "",
    );
}

#[test]
fn every_page_shows_data_and_its_actions_work() {
    let options = NodeOptions::default()
        .with("keld.registry.listeners", "http://127.0.0.1:0")
        .with("keld.audit.topic.enable", "true")
        .with("keld.pipes.enable", "true");
    let node = TestNode::started(Broker::Keld, options).expect("a node");
    let bootstrap = node.bootstrap();
    fill(&bootstrap, &registry(&node));
    // `/` redirects to the console.
    let mut visitor = Visitor::at(&format!("http://{}/", http(&node)));
    for (name, place, texts) in [
        ("overview", "", &["all online", "keld cluster health", "Busiest topics"][..]),
        ("topics", "topics", &["orders", "in sync", "keld topic list"]),
        ("records", "topics/orders", &["50 records shown", "customer", "--last 50"]),
        ("partitions", "topics/orders/partitions", &["Broker 1", "End offset"]),
        ("readers", "topics/orders/readers", &["billing/eu #1 ☃"]),
        ("settings", "topics/orders/settings", &["min.insync.replicas"]),
        ("why", "topics/orders/why", &["No bottlenecks found", "Last 24 hours", "keld why orders"]),
        ("groups", "groups", &["billing/eu #1 ☃", "300", "keld group list"]),
        (
            "group",
            "groups/billing%2Feu%20%231%20%E2%98%83",
            &[
                "Consumer lag: 300 records",
                "has no members and a lag of 300 records",
                "Next step:",
                "consumer lag (records)",
            ],
        ),
        ("letters", "letters", &["dlq.jobs", "keld group letters"]),
        ("pipes", "pipes", &["No pipes"]),
        ("brokers", "brokers", &["online", "free", "Controller quorum"]),
        ("moves", "moves", &["No reassignments in progress", "The cluster is balanced"]),
        ("cost", "cost", &["Price per GB between racks", "unknown", "keld cluster cost"]),
        ("schemas", "schemas", &["decoded-value", "AVRO"]),
        ("schema", "schemas/decoded-value", &["backward and forward compatible", "\"note\""]),
        ("access", "access", &["Possible access:", "is open to every process on this machine"]),
        ("rights", "access/rights", &["No authorizer is configured"]),
        ("quotas", "access/quotas", &["No quotas are set"]),
        ("links", "links", &["keld link create"]),
        ("audit", "audit", &["CreateTopics"]),
    ] {
        visitor.go(place);
        texts.iter().for_each(|text| visitor.see(text));
        visitor.picture(name);
    }
    choose_theme(&mut visitor);

    // Unusual data is shown exactly, as plain text.
    visitor.go("topics/strange");
    visitor.see("7 records shown");
    for place in 0..7 {
        let script = format!("document.querySelectorAll('.record > button')[{place}].click()");
        visitor.act("evaluate", json!({ "script": script }));
    }
    for text in [
        "<script>window.hacked = 1</script>",
        r"\x1b[31mred",
        "⟨U+202E⟩backwards",
        "As an integer: 5",
        "Cannot deserialize: schema 9999 is not known",
        "9223372036854775807",
        "Full size: 879 KiB",
    ] {
        visitor.see(text);
    }
    visitor.picture("strange");
    visitor.go("topics/decoded");
    visitor.see(r#"{"id":9223372036854775807,"note":"by its schema"}"#);

    // Search by pattern and by condition, both given in the URL.
    visitor.go("topics/orders?find=customer 3&where=.id > 390");
    visitor.see("1 record shown, 400 scanned");
    visitor.see("--where='.id > 390'");

    // Live tail.
    visitor.go("topics/orders?from=live");
    visitor.see("0 records shown");
    let text = unique("just now");
    eventually("the record is shown", || {
        keld(&bootstrap, &["produce", "orders"], &text);
        let shown = visitor.act("count", json!({ "selector": ".record > button" }));
        if shown.as_i64() > Some(0) { Ok(()) } else { Err("not yet") }
    });
    visitor.see(&text);
    visitor.press("Pause");
    keld(&bootstrap, &["produce", "orders"], "while it paused");
    visitor.press("Resume");
    visitor.see("while it paused");
    visitor.see(&text);

    page_records(&mut visitor, &bootstrap);
    change_cluster(&mut visitor, &bootstrap);
    republish(&mut visitor, &bootstrap, &registry(&node));
    handle_large_records(&mut visitor, &bootstrap, &http(&node));
    show_clients(&mut visitor, &bootstrap);
    redrive_and_run_pipe(&mut visitor, &bootstrap);
    // The remaining steps use a path prefix, as behind a proxy.
    let url = format!("http://{}{}", http(&node), PREFIXED.trim_end_matches('/'));
    visitor.act("go", json!({ "url": url }));
    visitor.see("Busiest topics");
    manage_links(&mut visitor, &node);
    assert_eq!(visitor.act("evaluate", json!({ "script": "location.pathname" })), PREFIXED);
    visitor.is_content();
    rejects_cross_site_requests(&http(&node));
}

/// Tests that the colour theme that the user picks in the web console overrides the system's theme.
fn choose_theme(visitor: &mut Visitor) {
    let ground = |visitor: &mut Visitor, dark: bool| {
        visitor.act("look", json!({ "width": 1280, "height": 800, "dark": dark }));
        let script = "getComputedStyle(document.documentElement).backgroundColor";
        visitor.act("evaluate", json!({ "script": script }))
    };
    let (light, dark) = (ground(visitor, false), ground(visitor, true));
    assert_ne!(light, dark);
    let own = [[&light, &light], [&dark, &dark], [&light, &dark]];
    for (now, [in_light, in_dark]) in ["auto", "light", "dark"].into_iter().zip(own) {
        let button = format!("Theme: {now}");
        visitor.act("press", json!({ "name": button, "within": "#side" }));
        assert_eq!(&ground(visitor, true), in_dark, "after {button}");
        assert_eq!(&ground(visitor, false), in_light, "after {button}");
    }
}

/// Tests each action of the web console that changes the cluster, after first testing keyboard
/// navigation.
fn change_cluster(visitor: &mut Visitor, bootstrap: &str) {
    visitor.act("evaluate", json!({ "script": "document.activeElement.blur()" }));
    visitor.act("key", json!({ "key": "g" }));
    visitor.act("key", json!({ "key": "t" }));
    visitor.see("Create topic");
    visitor.press("Create topic");
    visitor.fill("Name", "from-here");
    visitor.fill("Partitions", "2");
    visitor.picture("new-topic");
    visitor.answer("Create");
    visitor.see("No records found");
    visitor.press("Produce record");
    visitor.fill("Key", "k");
    visitor.fill("Value", "{\"n\": 9007199254740993}");
    visitor.answer("Produce");
    visitor.see("at offset 0");
    assert_eq!(
        keld(bootstrap, &["consume", "from-here", "-o", "beginning", "-e", "-f", "%k %s"], ""),
        "k {\"n\": 9007199254740993}"
    );

    visitor.go("topics/from-here/settings?match=retention.ms");
    visitor.press("Edit retention.ms");
    visitor.fill("Value", "86400000");
    visitor.answer("Save");
    visitor.see("changed: topic:from-here retention.ms");
    visitor.see("dynamic topic config");
    let settings = keld(bootstrap, &["config", "get", "topic:from-here", "-o", "json"], "");
    assert!(settings.contains("86400000"), "{settings}");

    visitor.go("topics/from-here/partitions");
    visitor.press("Add partitions");
    visitor.fill("Total partitions", "5");
    visitor.answer("Add partitions");
    visitor.see("5 partitions · 1 record");

    visitor.press("Copy topic");
    visitor.fill("New name", "copied-here");
    visitor.answer("Copy");
    visitor.see("copied 1 record from from-here to copied-here");
    visitor.see("keld consume copied-here");
    visitor.press("Rename");
    visitor.fill("New name", "renamed-here");
    visitor.answer("Rename");
    visitor.see("keld consume renamed-here");
    let double = json!({ "value_hex": "4009000000000000" }).to_string();
    keld(bootstrap, &["produce", "renamed-here", "-J"], &double);
    visitor.choose("Value decoder", "double");
    visitor.see("3.125");
    keld(bootstrap, &["topic", "delete", "renamed-here"], "");

    visitor.go("brokers/1?match=log.retention.ms");
    visitor.press("Edit log.retention.ms");
    visitor.fill("Value", "987654321");
    visitor.answer("Save");
    visitor.see("dynamic broker config");
    let settings = keld(bootstrap, &["config", "get", "broker:1", "-o", "json"], "");
    assert!(settings.contains("987654321"), "{settings}");

    visitor.go("groups/billing%2Feu%20%231%20%E2%98%83");
    visitor.press("Reset offsets");
    visitor.choose("Reset to", "latest");
    visitor.answer("Preview");
    visitor.see("Review the new offsets");
    // Changing the form needs a new preview.
    visitor.choose("Topic", "");
    visitor.act("miss", json!({ "text": "Review the new offsets" }));
    visitor.answer("Preview");
    visitor.see("Review the new offsets");
    let lag = |bootstrap: &str| {
        let lag = keld(bootstrap, &["group", "lag", "billing/eu #1 ☃", "-o", "json"], "");
        let rows: Value = serde_json::from_str(&lag).expect("rows");
        rows.as_array().expect("rows").iter().filter_map(|row| row["lag"].as_i64()).sum::<i64>()
    };
    assert!(lag(bootstrap) >= 300, "a preview changes nothing");
    visitor.picture("reset");
    // Another client changes the offsets first.
    keld(bootstrap, &["group", "reset", "billing/eu #1 ☃", "--to", "earliest", "--execute"], "");
    visitor.answer("Reset offsets");
    visitor.see("The offsets changed after the last preview");
    visitor.answer("Reset offsets");
    visitor.see("Reset the offsets of billing");
    assert_eq!(lag(bootstrap), 0);
    visitor.press("Delete");
    visitor.answer("Delete");
    visitor.see("Deleted billing");
    let groups = keld(bootstrap, &["group", "list"], "");
    assert!(groups.contains("workers") && !groups.contains("billing"), "{groups}");

    visitor.go("schemas/decoded-value");
    visitor.press("New version");
    let wrong = r#"{"type":"record","name":"Order","fields":[{"name":"id","type":"string"}]}"#;
    visitor.fill("Schema", wrong);
    visitor.answer("Register");
    visitor.see("The schema is incompatible with an earlier version");
    visitor.answer("Cancel");
    visitor.press("Compatibility");
    visitor.choose("Compatibility level", "NONE");
    visitor.answer("Save");
    visitor.see("decoded-value to NONE");
    visitor.press("New version");
    visitor.fill("Schema", wrong);
    visitor.answer("Register");
    visitor.see("These versions are not fully compatible");
    visitor.go("schemas");
    visitor.press("Register schema");
    visitor.fill("Subject", "from-here-value");
    visitor.answer("Register");
    visitor.see("New version");
    let subjects = || keld(bootstrap, &["schema", "list"], "");
    assert!(subjects().contains("from-here-value"));
    visitor.press("Delete");
    visitor.answer("Delete");
    visitor.see("Deleted from-here-value");
    assert!(!subjects().contains("from-here-value"));

    visitor.go("access/quotas");
    visitor.press("Create quota");
    visitor.fill("Client ID", "loader");
    visitor.fill("Limit", "1048576");
    visitor.answer("Save");
    visitor.see("1 MiB/s");

    visitor.go("topics/from-here");
    visitor.press("Delete");
    visitor.fill("Type the topic name to confirm", "from-there");
    visitor.answer("Delete");
    visitor.see("The name does not match");
    visitor.fill("Type the topic name to confirm", "from-here");
    visitor.answer("Delete");
    visitor.see("Create topic");
    let topics = keld(bootstrap, &["topic", "list"], "");
    assert!(!topics.contains("from-here"), "{topics}");
}

/// Tests two actions of the web console: resending dead-letter records, and ingesting events
/// through a pipe.
fn redrive_and_run_pipe(visitor: &mut Visitor, bootstrap: &str) {
    visitor.go("letters");
    visitor.see("1");
    visitor.press("Redrive dead letters of workers");
    visitor.answer("Redrive");
    visitor.see("Redrove 1 record");
    let jobs = keld(bootstrap, &["consume", "jobs", "-o", "beginning", "-e"], "");
    assert_eq!(jobs, "first\nfailed\n");

    visitor.go("pipes");
    visitor.press("Create pipe");
    visitor.fill("Name", "made-up");
    visitor.choose("Connector", "source=generate");
    visitor.fill("to", "made-up");
    visitor.answer("Create");
    visitor.see("running");
    visitor.picture("pipe");
    visitor.press("Pause");
    visitor.see("paused");
    visitor.press("Delete");
    visitor.answer("Delete");
    visitor.see("No pipes");
}

/// Sends a raw HTTP request, and returns the status line and the body.
pub(crate) fn ask(address: &str, head: &str, body: &str) -> (String, String) {
    let mut stream = TcpStream::connect(address).expect("connected");
    stream.set_read_timeout(Some(Duration::from_secs(30))).expect("set");
    let length = body.len();
    write!(stream, "{head}\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n{body}")
        .expect("asked");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("an answer");
    let (head, body) = answer.split_once("\r\n\r\n").unwrap_or_default();
    (head.lines().next().unwrap_or_default().to_owned(), body.to_owned())
}

/// Returns the HTTP header with the CSRF token that the console at `address` requires.
fn token(address: &str) -> String {
    let (status, told) =
        ask(address, &format!("GET /console/api/session HTTP/1.1\r\nHost: {address}"), "");
    assert!(status.contains("200"), "{status} {told}");
    let told: Value = serde_json::from_str(&told).expect("JSON");
    format!("x-keld-token: {}", told["token"].as_str().expect("a token"))
}

/// The console rejects cross-site requests, DNS rebinding and requests without a token.
fn rejects_cross_site_requests(address: &str) {
    let session = "GET /console/api/session HTTP/1.1";
    let token = token(address);
    let delete = format!("POST /console/api/topics/delete HTTP/1.1\r\nHost: {address}\r\n{token}");
    let topic = r#"{"topic":"orders"}"#;
    for (head, body, reason) in [
        (format!("{session}\r\nHost: evil.example"), "", "host name evil.example is not allowed"),
        (
            format!("{session}\r\nHost: {address}\r\nSec-Fetch-Site: cross-site"),
            "",
            "cross-site requests",
        ),
        (format!("{delete}\r\nOrigin: http://evil.example"), topic, "cross-site requests"),
        (format!("{delete}x"), topic, "x-keld-token"),
        (format!("GET /console/api/topics HTTP/1.1\r\nHost: {address}"), "", "x-keld-token"),
    ] {
        let (status, told) = ask(address, &head, body);
        assert!(status.contains("403") && told.contains(reason), "{head}: {status} {told}");
    }
    // Same-origin requests succeed, also under a proxy's path prefix.
    let topics =
        format!("GET /some/where/console/api/topics HTTP/1.1\r\nHost: {address}\r\n{token}");
    let (status, told) = ask(address, &topics, "");
    assert!(status.contains("200") && told.contains("orders"), "{status} {told}");
}

/// Tests the web console by starting, stopping and restarting a reassignment of a topic whose
/// partitions are all on one broker.
fn rebalance(visitor: &mut Visitor, bootstrap: &str, ports: &[u16]) {
    let has_lag = |port: &u16| {
        let request = format!("GET /metrics/kafka HTTP/1.0\r\nHost: 127.0.0.1:{port}");
        let (_, text) = ask(&format!("127.0.0.1:{port}"), &request, "");
        !text.contains("kafka_server_replicafetchermanager_maxlag{clientId=\"Replica\"} 0\n")
    };
    let await_lag = |wanted: bool| {
        let is_so = || (ports.iter().any(has_lag) == wanted).then_some(()).ok_or("not yet");
        eventually(&format!("dashboards show that a follower lags: {wanted}"), is_so);
    };
    let create =
        ["kafka-topics", "--bootstrap-server", bootstrap, "--create", "--topic", "lopsided"];
    keld(bootstrap, &[&create[..], &["--replica-assignment", "1,1,1,1,1,1"]].concat(), "");
    for partition in 0..6 {
        let records = format!("{}\n", "x".repeat(900_000)).repeat(5);
        keld(bootstrap, &["produce", "lopsided", "-p", &partition.to_string()], &records);
    }
    visitor.go("moves");
    visitor.see("to copy");
    visitor.press("Rebalance");
    visitor.fill("Throttle", "1000");
    visitor.answer("Start rebalance");
    visitor.see("started at");
    visitor.picture("reassignments-in-progress");
    await_lag(true);
    visitor.press("Stop");
    visitor.answer("Stop reassignments");
    visitor.see("The rebalance was stopped");
    visitor.press("Rebalance");
    visitor.answer("Start rebalance");
    visitor.see("copied.");
    await_lag(false);
    visitor.see("The cluster is balanced");
}

#[test]
fn pages_report_node_failures_and_survive_a_restart() {
    let ports: Vec<u16> = (0..3).map(|_| free_port().expect("a port")).collect();
    // The page would show the advised plan in place of the manual one, once there is one.
    let mut plan = ClusterPlan::keld(3).with("keld.balancer.mode", "off");
    for (node, port) in (1..).zip(&ports) {
        plan = plan.with_node_option(node, "keld.http.listeners", &format!("127.0.0.1:{port}"));
    }
    let mut cluster = TestCluster::start(plan).expect("a cluster");
    let bootstrap = cluster.bootstrap();
    keld(&bootstrap, &["topic", "create", "orders", "-p", "3", "-r", "3"], "");
    cluster.await_in_sync("orders");
    let leader = cluster.await_leader("orders", 0, None);
    let own = (1..=3).find(|id| *id != leader).expect("another node");
    let mut visitor = Visitor::at(&console(cluster.node(own)));
    visitor.see("all online");
    visitor.go("topics/orders?from=live");
    visitor.see("0 records shown");

    cluster.kill(leader);
    cluster.await_leader("orders", 0, Some(leader));
    eventually("records come from the next leader", || {
        keld(&bootstrap, &["produce", "orders", "-p", "0"], "after its leader");
        let shown = visitor.act("count", json!({ "selector": ".record > button" }));
        if shown.as_i64() > Some(0) { Ok(()) } else { Err("not yet") }
    });
    visitor.go("topics/orders/partitions");
    visitor.see("✕");
    visitor.picture("partitions-of-three");
    visitor.go("");
    visitor.see("1 fenced");
    visitor.act(
        "see",
        json!({ "text": format!("broker {leader} is fenced"), "within": ".finding h3" }),
    );
    visitor.see("Next step:");
    visitor.picture("overview-of-three");

    // The node that serves the page.
    cluster.restart(leader);
    cluster.await_in_sync("orders");
    visitor.see("all online");
    rebalance(&mut visitor, &bootstrap, &ports);
    visitor.go("");
    visitor.see("all online");
    cluster.kill(own);
    visitor.see("Cannot reach this node");
    cluster.restart(own);
    visitor.act("miss", json!({ "text": "Cannot reach this node", "within": "#notice" }));
    visitor.see("all online");
    visitor.is_content();
}
