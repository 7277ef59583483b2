//! Tests of restoring state stores: from a local snapshot plus the newer changelog records, and
//! from a standby task.

use crate::state_and_queries::{forget_changes, until_there};
use crate::support::{connect, read_on, reader, start_node, topics, write};
use keld_client::{Admin, NewTopic, Producer, ProducerConfig, ProducerRecord};
use keld_env::os::OsRuntime;
use keld_streams::{Application, BadData, Data, GroupProtocol, Settings, Topology};
use keld_testkit::{eventually, now_ms};
use keld_types::TopicName;
use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

static ROWS_READ: AtomicU64 = AtomicU64::new(0);

/// A test value type that counts how often it is deserialized. A restore deserializes each row
/// once, so the count shows how many rows were restored.
#[derive(Clone)]
struct Row;

impl Data for Row {
    fn write(&self, bytes: &mut Vec<u8>) -> Result<(), BadData> {
        bytes.extend_from_slice(b"row");
        Ok(())
    }

    fn read(_: &[u8]) -> Result<Self, BadData> {
        ROWS_READ.fetch_add(1, Ordering::Relaxed);
        Ok(Self)
    }
}

fn has_read(application: &Application, count: u64) {
    eventually("records are committed", || {
        let read = application.counts().read;
        (read == count).then_some(()).ok_or(read)
    });
}

#[test]
fn a_table_is_restored_after_a_crash_from_its_snapshot_and_the_log_tail() {
    let node = start_node();
    let folder = tempfile::tempdir().expect("a folder");
    let runtime = OsRuntime::start(1, 1).expect("threads");
    let client = runtime.block_on(connect(runtime.env(), node.bootstrap())).expect("no panic");
    let admin = Admin::new(client.clone());
    let made = runtime.block_on(async move {
        let rows = NewTopic::new(TopicName::new("rows")).with_partitions(1);
        let rows = rows.with_config("message.timestamp.after.max.ms", i64::MAX.to_string());
        admin.create_topics(&[rows], false).await.expect("an answer")
    });
    assert!(made.expect("no panic").values().all(Result::is_ok));
    let add = |numbers: Range<u64>, timestamp: i64| {
        let client = client.clone();
        let written = runtime.block_on(async move {
            let producer =
                Producer::new(&client, ProducerConfig::default()).expect("good settings");
            for number in numbers {
                let record = ProducerRecord::new(TopicName::new("rows"), "row");
                let record = ProducerRecord { timestamp: Some(timestamp), ..record };
                producer.send(record.with_key(number.to_string())).await.expect("taken");
            }
            producer.close(Duration::from_secs(30)).await.expect("written");
        });
        written.expect("no panic");
    };
    let start = |directory: Option<&Path>| {
        let topology = Topology::new();
        topology.table::<String, Row>("rows");
        let mut settings = Settings::new("rows", &node.bootstrap()).expect("an address");
        (settings.directory, settings.memory_bytes) = (directory.map(Path::to_owned), 400_000);
        // Static membership lets the new process take the dead one's task without a session
        // timeout.
        settings.instance = Some("only".to_owned());
        settings.session_timeout = Duration::from_secs(280);
        Application::start(topology, settings).expect("it starts")
    };

    // More rows than one restore poll returns. The first is a year ahead and becomes a dead letter.
    let (old, new) = (13_000, 500);
    add(0..1, now_ms() + 365 * 24 * 3_600_000);
    add(1..old, now_ms());
    let first = start(None);
    has_read(&first, old);
    first.stop().expect("it stops");

    // The restore fetches old and new rows together, but snapshots only the old ones.
    add(old..old + new, now_ms());
    let second = start(Some(folder.path()));
    has_read(&second, new);
    drop(second);

    ROWS_READ.store(0, Ordering::Relaxed);
    let third = start(Some(folder.path()));
    let (from, to) = ("0".to_owned(), "a".to_owned());
    let found = until_there(|| third.range::<String, String>("rows", (&from, &to), 100_000));
    let mut found: Vec<u64> = found.iter().map(|(key, _)| key.parse().expect("a number")).collect();
    found.sort_unstable();
    assert_eq!((found.len() as u64, found.first()), (old + new - 1, Some(&1)));
    assert_eq!(ROWS_READ.load(Ordering::Relaxed), new, "rows that the last restore has read");
}

/// Whether any state file contains `bytes`.
fn is_on_disk(path: &Path, bytes: &[u8]) -> bool {
    match std::fs::read_dir(path) {
        Ok(files) => files.flatten().any(|file| is_on_disk(&file.path(), bytes)),
        Err(_) if path.parent().is_some_and(|folder| folder.ends_with("tables")) => {
            std::fs::read(path).unwrap_or_default().windows(bytes.len()).any(|it| it == bytes)
        }
        Err(_) => false,
    }
}

#[test]
fn a_standby_takes_over_without_the_changelog() {
    let node = start_node();
    let folder = tempfile::tempdir().expect("a folder");
    let runtime = OsRuntime::start(1, 1).expect("threads");
    let (env, bootstrap, directory) = (runtime.env(), node.bootstrap(), folder.path().to_owned());
    let done = runtime.block_on(async move {
        let client = connect(env.clone(), bootstrap.clone()).await;
        topics(&client, &[("visits", 1), ("counts", 1)]).await;
        let start = async |directory| {
            let topology = Topology::new();
            topology.stream::<String, String>("visits").group_by_key().count("sums").to("counts");
            let mut settings = Settings::new("copied", &bootstrap).expect("an address");
            settings.protocol = GroupProtocol::Streams;
            // With no memory budget, the standby writes to disk immediately, where this test can
            // see it.
            (settings.directory, settings.memory_bytes) = (directory, 0);
            let started = env.block("start", move || Application::start(topology, settings)).await;
            started.expect("no panic").expect("it starts")
        };
        let (mut consumer, mut counted) = (reader(&client, "counts"), BTreeMap::new());
        let active = start(None).await;
        write(&client, "visits", &[("early-visitor", b"")]).await;
        read_on(&mut consumer, &mut counted, 1).await;

        let is_copied = |key: &'static str| {
            let directory = directory.clone();
            let look = move || is_on_disk(&directory, key.as_bytes()).then_some(()).ok_or(key);
            env.block("look", move || eventually("there is a copy", look))
        };
        let standby = start(Some(directory.clone())).await;
        is_copied("early-visitor").await.expect("no panic");
        write(&client, "visits", &[("late-visitor", b"")]).await;
        read_on(&mut consumer, &mut counted, 2).await;
        is_copied("late-visitor").await.expect("no panic");
        // The first instance still owns the task.
        has_read(&active, 2);
        forget_changes(&client, "copied-sums-changelog", 1).await;
        env.block("stop", move || active.stop()).await.expect("no panic").expect("it stops");

        write(&client, "visits", &[("early-visitor", b""), ("late-visitor", b"")]).await;
        read_on(&mut consumer, &mut counted, 4).await;
        env.block("stop", move || standby.stop()).await.expect("no panic").expect("it stops");
    });
    assert!(done.is_some(), "it panicked");
}
