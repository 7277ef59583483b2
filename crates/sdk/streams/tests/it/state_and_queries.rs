//! On-disk state and interactive queries: restarts, spilling to disk and query routing.

use crate::support::{connect, read_on, reader, start_node, topics, write_lines};
use keld_client::{Admin, Client, ConfigOperation, ConfigResource, ConfigResourceType};
use keld_env::{Address, Env, os::OsRuntime};
use keld_streams::{Application, QueryError, Settings, Topology, Windows};
use keld_types::{Offset, PartitionIndex, TopicName, TopicPartition};
use std::collections::BTreeMap;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::time::Duration;

const PARTITIONS: i32 = 2;

fn words() -> Topology {
    let topology = Topology::new();
    let lines = topology.stream::<(), String>("lines");
    let words =
        lines.flat_map_values(|(), line| line.split(' ').map(str::to_owned).collect::<Vec<_>>());
    let words = words.group_by(|(), word| word.clone());
    words.count("words").to("counts");
    let century = Duration::from_secs(100 * 365 * 24 * 60 * 60);
    let windows = Windows::Tumbling { size: century, grace: Duration::ZERO };
    words.windowed(windows).count("by-century").to_stream().filter(|_, _| false).to("none");
    topology
}

/// Starts an application instance with a small memory budget for state.
async fn start(env: &Env, bootstrap: &str, directory: &Path) -> Application {
    let mut settings = Settings::new("state", bootstrap).expect("an address");
    settings.directory = Some(directory.to_owned());
    settings.memory_bytes = 400_000;
    settings.serve_at = Some(Address { host: "127.0.0.1".to_owned(), port: 0 });
    let start = move || Application::start(words(), settings);
    env.block("start", start).await.expect("no panic").unwrap_or_else(|error| panic!("{error}"))
}

async fn stop(env: &Env, application: Application) {
    let stopped = env.block("stop", move || application.stop()).await;
    stopped.expect("no panic").unwrap_or_else(|error| panic!("{error}"));
}

/// Overwrites the middle of every state file.
fn damage(folder: &Path) -> usize {
    let mut count = 0;
    for file in std::fs::read_dir(folder).expect("readable") {
        let path = file.expect("readable").path();
        if path.is_dir() {
            count += damage(&path);
        } else if folder.ends_with("tables") {
            let mut bytes = std::fs::read(&path).expect("readable");
            let middle = bytes.len() / 4;
            bytes[middle..middle + 40].fill(0x5a);
            std::fs::write(&path, bytes).expect("written");
            count += 1;
        }
    }
    count
}

/// Deletes all records of the changelog topic `changelog`.
pub(crate) async fn forget_changes(client: &Client, changelog: &str, partitions: i32) {
    let partition = |index| {
        let topic = TopicName::new(changelog);
        (TopicPartition::new(topic, PartitionIndex::new(index)), Offset::new(-1))
    };
    let admin = Admin::new(client.clone());
    // DeleteRecords is not allowed on a compact-only topic.
    let topic = ConfigResource::new(ConfigResourceType::Topic, changelog);
    let both = ConfigOperation::Append("delete".to_owned());
    let change = [(topic, vec![("cleanup.policy".to_owned(), both)])].into();
    let changed = admin.alter_configs(&change, false).await.expect("an answer");
    assert!(changed.values().all(Result::is_ok), "{changed:?}");
    let all = (0..partitions).map(partition).collect();
    let deleted = admin.delete_records(&all).await.expect("an answer");
    assert!(deleted.values().all(|low| low.as_ref().is_ok_and(|low| *low > Offset::ZERO)));
}

/// Produces more distinct words than the word count application can keep in memory, so that its
/// state spills to disk. Adds each word to the expected counts in `written`.
async fn write_rare(client: &Client, written: &mut BTreeMap<String, u64>) {
    let words: Vec<String> = (0..6_000).map(|number| format!("rare-{number:04}")).collect();
    words.iter().for_each(|word| *written.entry(word.clone()).or_default() += 1);
    let lines: Vec<String> = words.chunks(10).map(|line| line.join(" ")).collect();
    let lines: Vec<(&str, &[u8])> = lines.iter().map(|line| ("", line.as_bytes())).collect();
    crate::support::write(client, "lines", &lines).await;
}

/// Sends an HTTP GET and returns the status and body.
pub(crate) fn get(address: &str, path: &str) -> (String, String) {
    get_as("localhost", address, path)
}

fn get_as(host: &str, address: &str, path: &str) -> (String, String) {
    get_with(&format!("Host: {host}"), address, path)
}

pub(crate) fn get_with(headers: &str, address: &str, path: &str) -> (String, String) {
    let mut stream = TcpStream::connect(address).expect("it listens");
    let request = format!("GET {path} HTTP/1.1\r\n{headers}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).expect("asked");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("text");
    let (head, body) = answer.split_once("\r\n\r\n").expect("a head");
    (head.split(' ').nth(1).expect("a status").to_owned(), body.to_owned())
}

/// Retries a query until the store is available.
pub(crate) fn until_there<T>(ask: impl Fn() -> Result<T, QueryError>) -> T {
    keld_testkit::eventually("the state is there", || ask().map_err(|error| error.to_string()))
}

#[test]
fn state_is_restored_from_disk_and_queryable_from_any_instance() {
    let node = start_node();
    let folder = tempfile::tempdir().expect("a folder");
    let runtime = OsRuntime::start(1, 2).expect("threads");
    let (env, bootstrap) = (runtime.env(), node.bootstrap());
    let directory = folder.path().to_owned();
    let done = runtime.block_on(async move {
        let client = connect(env.clone(), bootstrap.clone()).await;
        topics(&client, &[("lines", PARTITIONS), ("counts", 1), ("none", 1)]).await;
        let mut consumer = reader(&client, "counts");
        let (mut written, mut counted) = (BTreeMap::new(), BTreeMap::new());

        let first = start(&env, &bootstrap, &directory).await;
        for round in 0..2 {
            write_rare(&client, &mut written).await;
            write_lines(&client, "lines", (round, 500), &mut written).await;
            read_on(&mut consumer, &mut counted, written.values().sum()).await;
            assert_eq!(counted, written, "round {round}");
        }
        stop(&env, first).await;

        // The next process restores everything from disk, without the changelog.
        forget_changes(&client, "state-words-changelog", PARTITIONS).await;
        let second = start(&env, &bootstrap, &directory).await;
        // Put the words back into the changelog, for an instance that has no local files.
        write_rare(&client, &mut written).await;
        write_lines(&client, "lines", (2, 500), &mut written).await;
        read_on(&mut consumer, &mut counted, written.values().sum()).await;
        assert_eq!(counted, written, "after a restart");

        // A second instance takes some of the tasks. Each serves queries for both.
        let third = start(&env, &bootstrap, &directory).await;
        let expected = written.clone();
        let asked = env.block("ask", move || {
            for (word, count) in expected.iter().take(40).chain(expected.iter().rev().take(40)) {
                for process in [&second, &third] {
                    let found = until_there(|| process.get::<String, u64>("words", word));
                    assert_eq!(found, Some(*count), "{word}");
                }
            }
            let (from, to) = ("rare-0100".to_owned(), "rare-0105".to_owned());
            let found = until_there(|| third.range::<String, u64>("words", (&from, &to), 5));
            let keys: Vec<&str> = found.iter().map(|(key, _)| &**key).collect();
            assert_eq!(keys, ["rare-0100", "rare-0101", "rare-0102", "rare-0103", "rare-0104"]);
            let windows = until_there(|| third.windows("by-century", &"word-3".to_owned()));
            assert_eq!(windows, [(0, expected["word-3"])]);
            assert!(matches!(third.get::<String, u64>("x", &from), Err(QueryError::Unknown(_))));

            let address = second.address().expect("it listens");
            let ask = |path: &str| get(&address, path);
            let ok = |body: &str| ("200".to_owned(), body.to_owned());
            assert_eq!(ask("/state/words/word-3"), ok(&expected["word-3"].to_string()));
            assert_eq!(ask("/state/words/no%20word").0, "404");
            assert_eq!(ask("/state/nothing/a").0, "404");
            assert_eq!(get_as("evil.example", &address, "/state/words/word-3").0, "403");
            assert_eq!(
                ask("/state/words?from=rare-0007&count=1"),
                ok(r#"[{"key":"rare-0007","value":3}]"#)
            );
            assert_eq!(ask("/state"), ok(r#"["words","by-century"]"#));
            assert!(ask("/").1.contains("keeps words"));
            assert!(ask("/metrics").1.contains("keld_streams_lag_records{topic=\"lines\""));
            for bad in ["/state/words?count=x", "/tasks/0/0?key=zz", "/tasks/99/0?key=00"] {
                assert!(["400", "404"].contains(&&*ask(bad).0), "{bad}");
            }
            (second, third)
        });
        let (second, third) = asked.await.expect("no panic");
        stop(&env, third).await;
        write_lines(&client, "lines", (3, 500), &mut written).await;
        read_on(&mut consumer, &mut counted, written.values().sum()).await;
        assert_eq!(counted, written, "after a process has left");
        stop(&env, second).await;

        // Corrupt files are restored from the changelog, which by now has every word again.
        assert!(damage(&directory) > 0, "there are no files");
        let last = start(&env, &bootstrap, &directory).await;
        write_lines(&client, "lines", (4, 500), &mut written).await;
        read_on(&mut consumer, &mut counted, written.values().sum()).await;
        assert_eq!(counted, written, "after the files were damaged");
        stop(&env, last).await;
    });
    assert!(done.is_some(), "it panicked");
}
