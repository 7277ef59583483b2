//! Tests `keld dev --tiered-storage`, and the tiered storage statistics shown by `keld topic
//! describe`, the health report and the console.

use super::fixture::{LATEST, await_remote_only, files, findings, keld, list_offset, try_keld};
use super::object_topics::await_covered;
use crate::support::{numbered, produce, read, start};
use keld_testkit::{Client, eventually, free_port, setup, start_browser};
use serde_json::{Value, json};
use std::process::{Child, Command, Stdio};

/// A child process that is killed when this value is dropped.
pub(super) struct Running(pub(super) Child);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.kill().ok();
        self.0.wait().ok();
    }
}

#[test]
fn a_development_node_tiers_to_a_directory_and_reports_it() {
    let directory = tempfile::tempdir().expect("a directory");
    let port = free_port().expect("a port").to_string();
    let mut command = Command::new(setup::keld_binary().expect("the binary"));
    command.current_dir(&directory).stdout(Stdio::null()).stderr(Stdio::null());
    command.args([
        "dev",
        "--no-sql",
        "--port",
        &port,
        "--data",
        "data",
        "--tiered-storage",
        "store",
    ]);
    let http = format!("127.0.0.1:{}", free_port().expect("a port"));
    command.args(["--override", &format!("keld.http.listeners={http}")]);
    for option in ["keld.registry.listeners", "keld.connect.listeners"] {
        command.args(["--override", &format!("{option}=")]);
    }
    let _node = Running(command.spawn().expect("keld dev"));
    let address = format!("127.0.0.1:{port}");
    eventually("the node starts", || try_keld(&address, "topic create plain --if-not-exists"));
    keld(&address, "topic create orders -c remote.storage.enable=true -c local.retention.ms=1");
    let mut client = start(Client::ConfluentPython, &address);
    produce(&mut client, "orders", 0, &numbered(50, "order"));
    await_remote_only(&address, "orders", 0, 50);
    assert_eq!(list_offset(&address, "orders", 0, LATEST).expect("an offset"), 50);
    for _ in 0..2 {
        read(&mut client, "orders", 0, json!({ "at": "earliest" }), 50);
    }

    let described = keld(&address, "topic describe orders plain -o json");
    let described: Value = serde_json::from_str(&described).expect("JSON");
    let tiering = &described[0]["tiering"];
    let objects = files(&directory.path().join("store"), ".log");
    let stored: u64 = objects.iter().map(|it| it.metadata().expect("a size").len()).sum();
    for (field, expected) in [
        ("local_start", 50),
        ("local_bytes", 0),
        ("remote_bytes", stored),
        ("remote_segments", objects.len() as u64),
        ("upload_lag_bytes", 0),
    ] {
        assert_eq!(tiering[field], expected, "{field} of {tiering:#}");
    }
    let store = &tiering["store"];
    assert!((1..100).contains(&store["cache_hit_percent"].as_u64().expect("a rate")), "{store:#}");
    assert!(store["requests"]["get"].as_u64() >= Some(1), "{store:#}");
    assert!(store["requests"]["put"].as_u64() >= Some(3), "{store:#}");
    assert!(described[1].get("tiering").is_none(), "{described:#}");

    let table = keld(&address, "topic describe orders");
    for part in ["LOCAL SIZE", "REMOTE SIZE", "UPLOAD LAG", "cache hit rate", " GET, "] {
        assert!(table.contains(part), "{part} in:\n{table}");
    }
    let health = json!(findings(&address).expect("a report")).to_string();
    for part in ["local size 0 B, remote size", "upload lag 0 B", "cache hit rate", " PUT, "] {
        assert!(health.contains(part), "{part} in {health}");
    }

    let url = format!("http://{http}/console/#/topics/orders");
    let mut browser = start_browser(&url).expect("a browser");
    browser.call("see", json!({ "text": "Remote size" }));
    let facts = browser.call("read", json!({ "selector": "dl.facts" }));
    let facts = facts.as_str().expect("text").replace('\n', " ");
    for part in ["Local size 0 B", "Upload lag 0 B", "cache hit rate", "%", " GET, "] {
        assert!(facts.contains(part) && !facts.contains("unknown"), "{part} in {facts}");
    }

    keld(&address, "config set topic:orders keld.durability=object");
    await_covered(&address, "orders");
    browser.call("go", json!({ "url": format!("{url}/partitions") }));
    browser.call("see", json!({ "text": "covered (1 of 1 partition)" }));
    assert_eq!(browser.call("troubles", json!({})), json!([]));
}
