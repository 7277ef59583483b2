//! `Stream::flat_map_batches`: batch bounds, dead letters, retries and commits.

use crate::support::{RECORD_TIMEOUT, connect, read_all, reader, start_node, topics, write};
use keld_env::os::OsRuntime;
use keld_streams::{
    Application, BatchError, BatchInput, BatchOutput, Context, Every, ProcessError, Processor,
    Record, Settings, Stream, TestDriver, Topology, Updates,
};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

type Texts<'t> = Stream<'t, String, String>;
type Batch = [BatchInput<String, String>];
type BatchResult = Result<Vec<BatchOutput<String, String>>, BatchError>;

/// More records than any test sends, so that only a commit ends a batch.
const NEVER_FULL: usize = 1 << 20;

/// Appends `+` to each value. Fails if the batch contains `bad`, and panics on `panic`.
fn mark(batch: &Batch) -> BatchResult {
    let output = |(input, record): (usize, &BatchInput<String, String>)| {
        assert!(record.value != "panic", "it is panic");
        if record.value == "bad" {
            return Err(BatchError::Record("it is bad".to_owned()));
        }
        let (key, timestamp) = (record.key.clone(), record.timestamp);
        Ok(BatchOutput { input, key, value: format!("{}+", record.value), timestamp })
    };
    batch.iter().enumerate().map(output).collect()
}

/// The test driver commits after each input record, so a batch needs several words of one record.
fn words(topology: &Topology) -> Texts<'_> {
    let lines = topology.stream::<String, String>("in");
    lines.flat_map_values(|_, line| line.split(' ').map(str::to_owned).collect::<Vec<_>>())
}

fn run(topology: Topology, line: &str) -> (Vec<String>, Vec<String>) {
    let mut driver = TestDriver::new(topology).expect("a valid topology");
    driver.topic("in").send("ann".to_owned(), line.to_owned(), 0);
    let records = driver.topic::<String, String>("out").read();
    (records.into_iter().map(|(_, value, _)| value).collect(), driver.dead_letters())
}

#[test]
fn a_batch_ends_when_it_is_full_and_at_the_commit() {
    let (topology, sizes) = (Topology::new(), Arc::new(Mutex::new(Vec::new())));
    let seen = Arc::clone(&sizes);
    let marked = words(&topology).flat_map_batches(2, move |batch| {
        seen.lock().expect("no panic").push(batch.len());
        mark(batch)
    });
    marked.to("out");
    assert_eq!(run(topology, "a b c d e").0, ["a+", "b+", "c+", "d+", "e+"]);
    assert_eq!(*sizes.lock().expect("no panic"), [2, 2, 1]);
}

#[test]
fn bisection_dead_letters_only_the_failing_records_and_keeps_the_order() {
    let topology = Topology::new();
    words(&topology).flat_map_batches(NEVER_FULL, mark).to("out");
    let (values, dead_letters) = run(topology, "bad a b panic c bad bad d e");
    assert_eq!(values, ["a+", "b+", "c+", "d+", "e+"]);
    let panicked = "a function panicked: it is panic";
    assert_eq!(dead_letters, ["it is bad", panicked, "it is bad", "it is bad"]);
}

#[test]
fn one_commit_flushes_chained_batch_operators() {
    let topology = Topology::new();
    let first = words(&topology).flat_map_batches(NEVER_FULL, mark);
    first.flat_map_batches(2, mark).flat_map_batches(NEVER_FULL, mark).to("out");
    assert_eq!(run(topology, "a b c").0, ["a+++", "b+++", "c+++"]);
}

/// Stores each value, and forwards all of them every second of stream time.
struct Snapshots;

impl Processor for Snapshots {
    type Key = String;
    type Value = String;
    type StateKey = String;
    type StateValue = String;
    type OutKey = String;
    type OutValue = String;

    fn process(
        &self,
        record: Record<'_, String, String>,
        context: &mut Context<'_, Self>,
    ) -> Result<(), ProcessError> {
        context.put(record.value, record.value)
    }

    fn every(&self) -> Option<Every> {
        Some(Every::StreamTime(Duration::from_secs(1)))
    }

    fn punctuate(&self, now: i64, context: &mut Context<'_, Self>) -> Result<(), ProcessError> {
        for (key, value) in context.all()? {
            context.forward(Record { key: &key, value: &value, timestamp: now })?;
        }
        Ok(())
    }
}

#[test]
fn a_punctuation_sees_the_records_that_waited_in_a_batch() {
    let topology = Topology::new();
    words(&topology).flat_map_batches(NEVER_FULL, mark).process("seen", Snapshots).to("out");
    assert_eq!(run(topology, "a b").0, ["a+", "b+"]);
}

/// The first calls with `b` and `c` fail while the other branch still holds records, which the
/// rollback must discard.
#[test]
fn a_transient_error_is_retried_and_a_dead_letter_names_its_record() {
    let (node, runtime) = (start_node(), OsRuntime::start(1, 1).expect("threads"));
    let client = runtime.block_on(connect(runtime.env(), node.bootstrap())).expect("no panic");
    let writer = client.clone();
    let fill = async move {
        topics(&writer, &[("in", 1)]).await;
        write(&writer, "in", &[("k", b"a"), ("k", b"b"), ("k", b"bad"), ("k", b"c")]).await;
    };
    runtime.block_on(fill).expect("no panic");

    let topology = Topology::new();
    let input = topology.stream::<String, String>("in");
    let waiting = input.filter(|_, value| value != "bad").flat_map_batches(NEVER_FULL, mark);
    waiting.flat_map_batches(NEVER_FULL, mark).to("twice");
    let outages = Arc::new(Mutex::new(BTreeSet::from([(0, 1), (0, 3)])));
    let remaining = Arc::clone(&outages);
    let unreliable = input.flat_map_batches(2, move |batch| {
        let mut remaining = remaining.lock().expect("no panic");
        if batch.iter().filter_map(BatchInput::position).any(|it| remaining.remove(&it)) {
            return Err(BatchError::Transient("the service is down".to_owned()));
        }
        mark(batch)
    });
    unreliable.to("once");
    let settings = Settings::builder("retried", &node.bootstrap()).in_memory().build();
    let application = Application::start(topology, settings.expect("valid")).expect("it starts");

    let check = async move {
        assert_eq!(read_all(&client, "once", 3).await, ["a+", "b+", "c+"]);
        assert_eq!(read_all(&client, "twice", 3).await, ["a++", "b++", "c++"]);
        let dead = reader(&client, "retried-dead-letters").poll(RECORD_TIMEOUT).await;
        let dead = dead.expect("readable");
        let [record] = &dead[..] else { panic!("{dead:?}") };
        let offset = record.headers.iter().find(|it| *it.key == *b"__streams.errors.offset");
        assert_eq!(offset.and_then(|it| it.value.as_deref()), Some(&b"2"[..]));
        assert_eq!(record.value.as_deref(), Some(&b"bad"[..]));
    };
    runtime.block_on(check).expect("no panic");
    assert_eq!(*outages.lock().expect("no panic"), BTreeSet::new());
    application.stop().expect("it stops");
}

/// With `Updates::Last`, a table emits during the commit, after the first flush of the batches.
#[test]
fn a_table_update_at_the_commit_passes_a_batch_operator_in_that_commit() {
    let (node, runtime) = (start_node(), OsRuntime::start(1, 1).expect("threads"));
    let client = runtime.block_on(connect(runtime.env(), node.bootstrap())).expect("no panic");
    let writer = client.clone();
    let fill = async move {
        topics(&writer, &[("in", 1)]).await;
        write(&writer, "in", &[("ann", b"a")]).await;
    };
    runtime.block_on(fill).expect("no panic");

    let topology = Topology::new();
    let counts = topology.stream::<String, String>("in").group_by_key().count("counts");
    let texts = counts.to_stream().map_values(|_, count| format!("{count:?}"));
    texts.flat_map_batches(NEVER_FULL, mark).to("out");
    // The commit at shutdown is the only one after the record, so no later one can flush it.
    let settings = Settings::builder("last", &node.bootstrap()).in_memory().updates(Updates::Last);
    let hour = Duration::from_secs(3600);
    let mut settings = settings.build().expect("valid");
    settings.commit_interval = hour;
    let (read, was_read) = std::sync::mpsc::sync_channel(1);
    topology.stream::<String, String>("in").peek(move |_, _| read.send(()).expect("received"));
    let application = Application::start(topology, settings).expect("it starts");
    was_read.recv_timeout(RECORD_TIMEOUT).expect("the record is read");
    application.stop().expect("it stops");

    let values = runtime.block_on(async move { read_all(&client, "out", 1).await });
    assert_eq!(values.expect("no panic"), ["Some(1)+"]);
}
