//! Tests of the `opensearch` sink against a small bulk API server in the simulator.

use std::future::poll_fn;

use keld_config::SslOptions;
use keld_env::Address;
use keld_env::sim::Simulation;
use parking_lot::Mutex;

use super::*;

fn result(action: &str, status: u16, kind: &str, reason: &str) -> Value {
    json!({ action: { "status": status, "error": { "type": kind, "reason": reason } } })
}

#[test]
fn only_document_errors_reject_a_document_and_others_fail_the_request() {
    let rejected = |item: Value| {
        bulk_outcome(json!({ "items": [item] }).to_string().as_bytes(), 1).map(|it| it.rejected)
    };
    for (action, status) in [("index", 201), ("delete", 404), ("create", 409)] {
        assert_eq!(rejected(result(action, status, "", "")), Ok(Vec::new()), "{action}");
    }
    let mapping = rejected(result("index", 400, "mapper_parsing_exception", "no write index"));
    assert_eq!(mapping, Ok(vec![(0, "mapper_parsing_exception: no write index".to_owned())]));
    for (status, kind) in [
        (400, "index_closed_exception"),
        (403, "cluster_block_exception"),
        (404, "index_not_found_exception"),
        (429, "rejected_execution_exception"),
        (503, "unavailable_shards_exception"),
    ] {
        let error = rejected(result("index", status, kind, "r")).expect_err(kind);
        assert_eq!(error.to_string(), format!("{kind}: r"));
    }
    assert!(bulk_outcome(br#"{"items":[]}"#, 1).is_err() && bulk_outcome(b"", 0).is_err());
}

/// Mocks an OpenSearch data stream behind a proxy that limits request bodies to 500 bytes. Adds the
/// accepted documents to `stored`, and returns the HTTP status and body.
fn respond(body: &str, stored: &Mutex<Vec<Value>>) -> (u16, String) {
    if body.len() > 500 {
        return (413, String::new());
    }
    let lines: Vec<Value> = body.lines().map(|line| line.parse().expect("JSON")).collect();
    let items = lines.chunks(2).map(|pair| match pair[0].get("create") {
        Some(_) if pair[1]["@timestamp"].is_string() => {
            stored.lock().push(pair[1]["n"].clone());
            result("create", 201, "", "")
        }
        _ => result(
            "index",
            400,
            "illegal_argument_exception",
            "only an op_type of create is allowed",
        ),
    });
    (200, json!({ "items": items.collect::<Value>() }).to_string())
}

#[test]
fn requests_are_split_after_413_and_a_data_stream_is_detected() {
    let mut simulation = Simulation::new(1);
    let (server, client) = (simulation.process("search"), simulation.process("client"));
    let listen = server.env().network.listen(Address { host: "search".to_owned(), port: 80 }, 5);
    let mut listener = simulation.run(&server, listen).expect("done").expect("listening");
    let stored = Arc::new(Mutex::new(Vec::new()));
    let documents = Arc::clone(&stored);
    let serve = async move {
        let (mut stream, _) = poll_fn(|it| listener.poll_accept(it)).await.expect("accepted");
        let (mut text, mut body_bytes, mut byte) = (String::new(), None, [0]);
        while matches!(poll_fn(|it| stream.poll_read(it, &mut byte)).await, Ok(1)) {
            text.push(byte[0].into());
            if body_bytes.is_none() && text.ends_with("\r\n\r\n") {
                body_bytes =
                    text.lines().find_map(|it| it.strip_prefix("Content-Length: ")?.parse().ok());
                text.clear();
            } else if body_bytes == Some(text.len()) {
                let (status, body) = respond(&text, &documents);
                let response =
                    format!("HTTP/1.1 {status} X\r\nContent-Length: {}\r\n\r\n{body}", body.len());
                stream.write_all(response.as_bytes()).await.expect("written");
                (text, body_bytes) = (String::new(), None);
            }
        }
    };
    server.env().spawn.spawn("server", Box::pin(serve));
    let mut indexer = Indexer {
        clock: Arc::clone(&client.env().clock),
        endpoint: Endpoint::new(client.env(), "http://search/_bulk", &SslOptions::default())
            .expect("valid"),
        url: String::new(),
        head: String::new(),
        index: "logs-{topic}".to_owned(),
        mode: IdMode::Auto,
        opened_ms: 0,
        body_bytes_max: BODY_BYTES_MAX,
        data_streams: BTreeSet::new(),
    };
    let item = |n: i64| {
        let value = json!({ "n": n, "text": "x".repeat(if n == 7 { 600 } else { 1 }) });
        // A `route` step has replaced the topic.
        Item { offset: n, topic: format!("route{}", n % 2), ..Item::new(value, 0) }
    };
    let items: Vec<Item> = (0..20).map(item).collect();
    let write = async move {
        loop {
            let (actions, _) =
                indexer.actions(&DocumentIds::default(), &mut Cuts::default(), &items);
            let stream_count = indexer.data_streams.len();
            let applied = indexer.apply(actions).await;
            if indexer.data_streams.len() == stream_count {
                return applied;
            }
        }
    };
    let outcome = simulation.run(&client, write).expect("done");
    assert_eq!(outcome.expect("written"), [(7, "HTTP 413: ".to_owned())]);
    let expected: Vec<Value> = (0..20).filter(|n| *n != 7).map(Value::from).collect();
    assert_eq!(*stored.lock(), expected);
}
