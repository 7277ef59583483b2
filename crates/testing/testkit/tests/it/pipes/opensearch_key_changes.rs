//! The `opensearch` sink follows a key change whose delete it sends twice, as after a crash.

use std::collections::BTreeMap;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::{Value, json};

use super::removals::await_equal;
use super::retention_holds::{pause, run};
use super::{create, node};

type Documents = BTreeMap<String, Value>;

/// Answers one request to `_mget` or `_bulk`, without versions. One for the claim finds none.
fn serve(mut stream: &TcpStream, documents: &Mutex<Documents>) -> Option<()> {
    let mut reader = BufReader::new(stream);
    let lines = reader.by_ref().lines().map_while(Result::ok);
    let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
    let length = |line: &String| line.to_lowercase().strip_prefix("content-length: ")?.parse().ok();
    let body = reader.take(head.iter().find_map(length).unwrap_or(0));
    let mut values = serde_json::Deserializer::from_reader(body).into_iter::<Value>().flatten();

    let mut documents = documents.lock();
    let mut results = Vec::new();
    while let Some(value) = values.next() {
        let (verb, target) = value.as_object()?.iter().next()?;
        if let Some(names) = target.as_array() {
            let found = |it: &Value| Some(json!({ "_source": documents.get(it["_id"].as_str()?) }));
            results.extend(names.iter().filter_map(found));
            continue;
        }
        let id = target["_id"].as_str()?.to_owned();
        match verb.as_str() {
            "delete" => drop(documents.remove(&id)),
            "index" => drop(documents.insert(id, values.next()?)),
            _ => drop(documents.entry(id).or_insert(values.next()?)),
        }
        results.push(json!({ verb: { "status": 200 } }));
    }

    let body = json!({ "docs": results, "items": results }).to_string();
    let head = format!("HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: {}", body.len());
    write!(stream, "{head}\r\n\r\n{body}").ok()
}

#[test]
fn a_key_change_that_is_sent_again_restores_no_deleted_row() {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let url = format!("sink.url=http://{}", listener.local_addr().expect("an address"));
    let documents = Arc::new(Mutex::new(Documents::new()));
    let served = Arc::clone(&documents);
    #[expect(clippy::disallowed_methods, reason = "a mock server outside the simulator")]
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            serve(&stream, &served);
        }
    });

    let folder = tempfile::tempdir().expect("a directory");
    let node = node(folder.path());
    run(&node, "topic create users -p 2", "");
    let mut order = 0;
    let mut change = |id: u32, text: Option<&str>, headers: &str| {
        order += 1;
        let event = match text {
            Some(text) => json!({ "op": "c", "after": { "id": id, "text": text } }),
            None => json!({ "op": "d", "before": { "id": id }, "after": null }),
        };
        let options =
            format!("-p {} -k {{\"id\":{id}}} -H __keld.order=1.{order}{headers}", id % 2);
        run(&node, &format!("produce users {options}"), &format!("{event}\n"));
    };
    let await_ids = |expected: &str| {
        await_equal("the index", &expected.to_owned(), || {
            Ok(documents.lock().values().map(|it| it["after"]["id"].to_string()).collect())
        });
    };
    change(1, Some("large"), "");
    change(2, Some("large"), "");
    create(&node, "search", &["from=users", "sink=opensearch", &url]);
    await_ids("12");
    pause(&node, "search");

    // One row moves each way, so the order in which the sink takes the partitions does not matter.
    for (old, new) in [(1, 4), (2, 3)] {
        change(
            old,
            None,
            &format!(" -H __keld.unchanged=true -H __debezium.newkey={{\"id\":{new}}}"),
        );
        let mut documents = documents.lock();
        let (id, copy) = documents.iter().find(|it| it.1["after"]["id"] == old).expect("the row");
        let (id, copy) = (id.replace(&old.to_string(), &new.to_string()), copy.clone());
        documents.insert(id, copy);
    }
    for (old, new) in [(1, 4), (2, 3)] {
        let header = format!(" -H __debezium.oldkey={{\"id\":{old}}}");
        change(new, Some("__debezium_unavailable_value"), &header);
        change(new, None, "");
    }
    change(5, Some("last"), "");
    change(6, Some("last"), "");

    run(&node, "pipe resume search", "");
    await_ids("56");
}
