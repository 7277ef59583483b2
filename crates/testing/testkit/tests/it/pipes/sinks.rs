//! Sinks whose receivers fail, reject records, redirect or are killed, and pipes managed as Connect
//! connectors.

use super::{certify, create, node, protect, read, try_read};
use crate::registry::call;
use crate::support::unique;
use crate::transactions::commands::keld;
use keld_testkit::{Broker, NodeOptions, Program, TestNode, eventually, free_port, setup};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::process::Command;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

/// An HTTP request that the test server received: its request line and headers, and the JSON values
/// in its body.
type Asked = (String, Vec<Value>);

/// Reads one HTTP request from `stream`, sends the response that `answer` builds from the body's
/// JSON values, and returns the request.
pub(super) fn serve(stream: TcpStream, answer: impl Fn(&[Value]) -> String) -> Option<Asked> {
    let mut reader = BufReader::new(stream);
    let (mut head, mut length) = (String::new(), 0);
    loop {
        let mut line = String::new();
        reader.read_line(&mut line).ok()?;
        if line.trim().is_empty() {
            break;
        }
        if let Some(digits) = line.to_lowercase().strip_prefix("content-length:") {
            length = digits.trim().parse().ok()?;
        }
        head.push_str(&line);
    }
    let mut body = vec![0; length];
    reader.read_exact(&mut body).ok()?;
    let values: Vec<Value> = serde_json::from_slice(&body).ok()?;
    let answer = answer(&values);
    // Otherwise the sink may keep a spare connection open, and this thread would wait on it forever.
    let response = format!("HTTP/1.1 {answer}\r\nConnection: close\r\nContent-Length: 0\r\n\r\n");
    reader.get_mut().write_all(response.as_bytes()).ok()?;
    Some((head, values))
}

#[test]
fn the_http_sink_retries_failures_and_dead_letters_rejected_records() {
    let folder = tempfile::tempdir().expect("a folder");
    let mut node = node(folder.path());
    let listener = TcpListener::bind("127.0.0.1:0").expect("listens");
    let elsewhere = TcpListener::bind("127.0.0.1:0").expect("listens");
    elsewhere.set_nonblocking(true).expect("set");
    let points = elsewhere.local_addr().expect("an address");
    let at = listener.local_addr().expect("an address");
    let (taken, heads) = (Mutex::new(Vec::new()), Mutex::new(Vec::new()));
    let is_over = AtomicBool::new(false);
    let certs = certify(folder.path());
    let (_proxy, safe) = protect(&at.port().to_string(), &certs);
    thread::scope(|scope| {
        scope.spawn(|| {
            for (count, stream) in listener.incoming().enumerate() {
                if is_over.load(Ordering::Relaxed) {
                    break;
                }
                let asked = serve(stream.expect("a connection"), |values| match count {
                    0 => "500 Not Today".to_owned(),
                    1 => format!("302 Found\r\nLocation: http://{points}/"),
                    _ if values.iter().any(|value| value["n"] == 13) => "422 Unlucky".to_owned(),
                    _ => {
                        let numbers = values.iter().filter_map(|value| value["n"].as_i64());
                        taken.lock().expect("whole").extend(numbers);
                        "204 Taken".to_owned()
                    }
                });
                heads.lock().expect("whole").extend(asked.map(|(head, _)| head));
            }
        });
        let _over = Over { is_over: &is_over, at };
        let topic = check(&node, &safe, &certs, &taken);
        // Kill the node while many records are in flight.
        let lines: String = (40..MANY).map(|n| format!("{}\n", json!({ "n": n }))).collect();
        keld(&node, &["produce", &topic], &lines).expect("written");
        node.kill();
        node.start().unwrap_or_else(|error| panic!("start: {error:#}"));
        eventually("all of them come", || {
            let taken: BTreeSet<i64> = taken.lock().expect("whole").iter().copied().collect();
            (taken.range(40..).count() as i64 == MANY - 40).then_some(()).ok_or(taken.len())
        });
    });
    assert!(elsewhere.accept().is_err(), "nothing is sent where an answer points to");
    let heads = heads.into_inner().expect("whole");
    let authorized = |head: &String| head.contains("Authorization: Bearer very-secret");
    assert!(heads.iter().all(authorized), "{heads:?}");
    assert!(!node.output().contains("very-secret"));
}

#[test]
fn the_http_sink_posts_partitions_concurrently_and_each_in_order() {
    const PARTITIONS: usize = 3;
    // More than one poll returns.
    const RECORDS: i64 = 1200;
    let folder = tempfile::tempdir().expect("a directory");
    let node = node(folder.path());
    keld(&node, &["topic", "create", "in", "-p", &PARTITIONS.to_string()], "").expect("created");
    for partition in 0..PARTITIONS {
        let line = |n: i64| format!("{}\n", json!({ "p": partition, "n": n }));
        let lines: String = (0..RECORDS).map(line).collect();
        keld(&node, &["produce", "in", "-p", &partition.to_string()], &lines).expect("written");
    }
    let listener = TcpListener::bind("127.0.0.1:0").expect("listens");
    listener.set_nonblocking(true).expect("set");
    let url = format!("sink.url=http://{}/", listener.local_addr().expect("an address"));
    create(&node, "out", &["from=in", "sink=http", "sink.timeout.ms=240000", &url]);

    // No request gets a response before each partition has sent one.
    let accept = || eventually("a request", || listener.accept()).0;
    let mut streams: Vec<TcpStream> = (0..PARTITIONS).map(|_| accept()).collect();
    let busy = |_: &[Value]| "429 Busy\r\nRetry-After: 1".to_owned();
    let failed = serve(streams.remove(0), busy).expect("a request");

    let unlucky = json!({ "p": 1, "n": 13 });
    let mut taken: Vec<Vec<i64>> = vec![Vec::new(); PARTITIONS];
    let mut requests = Vec::new();
    while taken.iter().any(|numbers| numbers.last() != Some(&(RECORDS - 1))) {
        let status = |values: &[Value]| {
            String::from(if values.contains(&unlucky) { "422 Unlucky" } else { "204 Taken" })
        };
        let request = serve(streams.pop().unwrap_or_else(accept), status).expect("a request");
        if !request.1.contains(&unlucky) {
            for value in &request.1 {
                let partition = value["p"].as_u64().and_then(|it| usize::try_from(it).ok());
                taken[partition.expect("a partition")].push(value["n"].as_i64().expect("a number"));
            }
        }
        requests.push(request);
    }

    assert!(requests.contains(&failed), "the retry has the same idempotency key and values");
    for (partition, numbers) in taken.into_iter().enumerate() {
        let expected: Vec<i64> = (0..RECORDS).filter(|n| (partition, *n) != (1, 13)).collect();
        assert_eq!(numbers, expected, "partition {partition}");
    }
    let letters = eventually("the dead letter", || match try_read(&node, "out-errors", "%s\n")? {
        letters if letters.is_empty() => Err("not yet".to_owned()),
        letters => Ok(letters),
    });
    assert_eq!(letters, [unlucky.to_string()]);
}

/// A guard that stops the test's HTTP server when dropped, even if the test fails.
struct Over<'a> {
    is_over: &'a AtomicBool,
    at: SocketAddr,
}

impl Drop for Over<'_> {
    fn drop(&mut self) {
        self.is_over.store(true, Ordering::Relaxed);
        // The receiver checks the flag on its next connection.
        drop(TcpStream::connect(self.at));
    }
}

/// The total number of records that the test sends to the sink pipe.
const MANY: i64 = 3000;

/// Sends the numbers 0 to 39 through an `http` sink pipe. A transform drops 7, and the test's HTTP
/// server rejects 13. Returns the name of the pipe's input topic.
fn check(node: &TestNode, at: &str, certs: &Path, taken: &Mutex<Vec<i64>>) -> String {
    let topic = unique("out");
    keld(node, &["topic", "create", &topic], "").expect("made");
    let lines: String = (0..40).map(|n| format!("{}\n", json!({ "n": n }))).collect();
    keld(node, &["produce", &topic], &lines).expect("written");
    let words = [
        "pipe",
        "create",
        &topic,
        "-c",
        &format!("from={topic}"),
        "-c",
        "sink=http",
        "-c",
        &format!("sink.url=https://{at}/in"),
        "-c",
        &format!("sink.tls.authorities={}/ca.pem", certs.display()),
        "-c",
        "sink.header.Authorization=Bearer very-secret",
        "-c",
        "step.1=filter .n != 7",
    ];
    let told = keld(node, &words, "").unwrap_or_else(|error| error);
    assert!(told.contains("500") || told.contains("runs on"), "{told}");
    let errors = format!("{topic}-errors");
    eventually("all are settled", || {
        let count = taken.lock().expect("whole").len();
        (count >= 38).then_some(()).ok_or(count)
    });
    let mut numbers = taken.lock().expect("whole").clone();
    numbers.sort_unstable();
    assert_eq!(numbers, (0..40).filter(|n| ![7, 13].contains(n)).collect::<Vec<i64>>());
    eventually("the refused one is kept", || {
        match keld(node, &["topic", "describe", &errors], "") {
            Ok(_) => Ok(()),
            Err(error) => Err(error),
        }
    });
    let letters = eventually("with the reason", || {
        let letters = try_read(node, &errors, "%s %h\n")?;
        if letters.is_empty() { Err("not yet".to_owned()) } else { Ok(letters) }
    });
    assert_eq!(letters.len(), 1, "{letters:?}");
    for part in
        ["{\"n\":13}", "__connect.errors.offset=13", "__connect.errors.exception.message=HTTP 422"]
    {
        assert!(letters[0].contains(part), "no {part} in {letters:?}");
    }
    let shown = keld(node, &["pipe", "explain", &topic], "").expect("known");
    assert!(!shown.contains("very-secret") && shown.contains("(hidden)"), "{shown}");
    topic
}

/// The number of documents that the test sends to OpenSearch. One of them is invalid.
const DOCUMENTS: usize = 600;

#[test]
fn opensearch_has_each_document_once_after_it_was_killed() {
    let (root, data) =
        (tempfile::tempdir().expect("a folder"), tempfile::tempdir().expect("a folder"));
    let port = free_port().expect("a port").to_string();
    let at = format!("127.0.0.1:{port}");
    let folder = data.path().display().to_string();
    let search = || Program::search(&folder, &port).unwrap_or_else(|error| panic!("{error:#}"));
    let first = search();
    let node = node(root.path());
    let topic = unique("documents");
    keld(&node, &["topic", "create", &topic], "").expect("made");
    let produce = |numbers: std::ops::Range<usize>| {
        let value = |n: usize| if n == 13 { json!({ "n": "many" }) } else { json!({ "n": n }) };
        let lines: String = numbers.map(|n| format!("{}\n", value(n))).collect();
        keld(&node, &["produce", &topic], &lines).expect("written");
    };
    let count = || {
        let (_, refreshed) = call(&at, "POST", &format!("/{topic}/_refresh"), &Value::Null)
            .map_err(|error| error.to_string())?;
        let (_, told) = call(&at, "GET", &format!("/{topic}/_count"), &Value::Null)
            .map_err(|error| error.to_string())?;
        told["count"].as_u64().ok_or(format!("{refreshed} {told}"))
    };
    produce(0..DOCUMENTS / 2);
    let from = format!("from={topic}");
    let certs = certify(root.path());
    let (_proxy, safe) = protect(&port, &certs);
    let url = format!("sink.url=https://{safe}");
    let trust = format!("sink.tls.authorities={}/ca.pem", certs.display());
    let words = ["pipe", "create", &topic, "-c", &from, "-c", "sink=opensearch", "-c", &url];
    let words = [&words[..], &["-c", &trust]].concat();
    // OpenSearch may not be listening yet.
    keld(&node, &words, "").ok();
    eventually("documents are there", || {
        count().and_then(|it| (it > 0).then_some(()).ok_or(it.to_string()))
    });
    first.kill();
    produce(DOCUMENTS / 2..DOCUMENTS);
    let _second = search();
    eventually("all documents are there", || {
        let found = count()?;
        assert!(found < DOCUMENTS as u64, "one is there twice");
        (found == DOCUMENTS as u64 - 1).then_some(()).ok_or(found.to_string())
    });
    let letters = read(&node, &format!("{topic}-errors"), "%s %h\n");
    assert!(letters.len() == 1 && letters[0].contains("mapper_parsing_exception"), "{letters:?}");
}

#[test]
fn opensearch_has_one_document_per_row_and_keeps_those_of_a_recreated_topic() {
    let [root, data] = [(); 2].map(|()| tempfile::tempdir().expect("a directory"));
    let port = free_port().expect("a port").to_string();
    let at = format!("127.0.0.1:{port}");
    let search = Program::search(&data.path().display().to_string(), &port);
    let _search = search.unwrap_or_else(|error| panic!("{error:#}"));
    let node = node(root.path());
    let run = |line: &str, input: &str| {
        keld(&node, &line.split(' ').collect::<Vec<_>>(), input).expect(line);
    };
    let await_numbers = |index: &str, expected: &[i64]| {
        eventually(&format!("{index} has {expected:?}"), || {
            let path = format!("/{index}/_search?sort=n");
            let (_, found) = call(&at, "GET", &path, &Value::Null).map_err(|it| it.to_string())?;
            let hits = found["hits"]["hits"].as_array().into_iter().flatten();
            let numbers: Vec<_> = hits.filter_map(|hit| hit["_source"]["n"].as_i64()).collect();
            (numbers == expected).then_some(()).ok_or(found.to_string())
        });
    };
    let url = format!("sink.url=http://{at}");
    eventually("OpenSearch listens", || {
        call(&at, "GET", "/", &Value::Null).map_err(|it| it.to_string())
    });

    run("topic create stock -c cleanup.policy=compact", "");
    let rows = [("a", Some(1)), ("b", Some(2)), ("a", Some(3)), ("b", None), ("c", Some(4))];
    let record = |(key, n): (&str, Option<i64>)| {
        format!("{}\n", json!({ "key": key, "value": n.map(|n| json!({ "n": n }).to_string()) }))
    };
    run("produce stock -J", &rows.map(record).concat());
    create(&node, "stock", &["from=stock", "sink=opensearch", &url]);
    await_numbers("stock", &[3, 4]);

    run("topic create clicks", "");
    run("produce clicks", "{\"n\":1}\n");
    create(&node, "new", &["from=clicks", "sink=opensearch", &url, "sink.index=new"]);
    let settings = json!({
        "from": "clicks", "sink": "opensearch", "sink.url": format!("http://{at}"), "sink.index": "stored",
    });
    super::kept_values::store(&node, "stored", &settings);
    await_numbers("new", &[1]);
    await_numbers("stored", &[1]);
    let first = call(&at, "GET", "/stored/_doc/clicks-0-0", &Value::Null).expect("a response");
    assert_eq!(first.0, 200, "{first:?}");

    run("topic delete clicks", "");
    run("topic create clicks", "");
    run("produce clicks", "{\"n\":2}\n");
    await_numbers("new", &[1, 2]);
    await_numbers("stored", &[1, 2]);
}

#[test]
fn a_kafka_connect_client_manages_pipes() {
    let at = format!("127.0.0.1:{}", free_port().expect("a port"));
    let options = NodeOptions::default()
        .with("keld.pipes.enable", "true")
        .with("keld.connect.listeners", &format!("http://{at}"));
    let node = TestNode::started(Broker::Keld, options).unwrap_or_else(|error| panic!("{error:#}"));
    let python = setup::events_python().unwrap_or_else(|error| panic!("{error:#}"));
    let script = setup::tests_directory().join("python/connectors.py");
    let output = Command::new(python).arg(script).arg(format!("http://{at}")).output();
    let output = output.expect("Python runs");
    let told = String::from_utf8_lossy(&output.stdout);
    assert_eq!(told, "managed\n", "{}", String::from_utf8_lossy(&output.stderr));

    let request = |method: &str, path: &str, body: Value| {
        call(&at, method, &format!("/connectors{path}"), &body).expect("a response")
    };
    let config = json!({ "connector.class": "GenerateSource", "source.count": "3" });
    assert_eq!(request("PUT", "/three/config", config).0, 201);
    eventually("the source has an offset", || {
        let (_, offsets) = request("GET", "/three/offsets", Value::Null);
        (offsets["offsets"][0]["offset"]["position"] == 3).then_some(()).ok_or(offsets)
    });
    let (status, states) = request("POST", "/three/restart?includeTasks=true", Value::Null);
    assert_eq!((status, &states["connector"]["state"]), (202, &json!("RESTARTING")));
    assert_eq!(request("PUT", "/three/stop", Value::Null).0, 204);
    let (_, states) = request("GET", "/three/status", Value::Null);
    assert_eq!((&states["connector"]["state"], &states["tasks"]), (&json!("STOPPED"), &json!([])));
    drop(node);
}
