//! Several threads in one process share tasks and metrics, and stop together.

use crate::state_and_queries::get;
use crate::support::{connect, start_node, topics, write};
use keld_env::{Address, os::OsRuntime};
use keld_streams::{Application, ApplicationError, Settings, Topology};
use keld_testkit::eventually;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{self, ThreadId};
use std::time::Duration;

#[test]
fn threads_share_the_work_and_end_when_one_panics() {
    let node = start_node();
    let runtime = OsRuntime::start(1, 1).expect("threads");
    let client = runtime.block_on(connect(runtime.env(), node.bootstrap())).expect("no panic");
    let admin = client.clone();
    runtime.block_on(async move { topics(&admin, &[("visits", 2)]).await }).expect("no panic");
    let visit = |value: &'static [u8]| {
        let client = client.clone();
        let visits = ["a", "b", "c", "d", "e", "f", "g", "h"].map(|key| (key, value));
        runtime.block_on(async move { write(&client, "visits", &visits).await }).expect("no panic");
    };

    let topology = Topology::new();
    let seen: Arc<Mutex<Vec<ThreadId>>> = Arc::default();
    let (notes, has_panicked) = (Arc::clone(&seen), AtomicBool::new(false));
    topology
        .stream::<String, String>("visits")
        .peek(move |_, _| notes.lock().expect("no panic").push(thread::current().id()))
        .filter(|key, _| key != "h")
        .group_by_key()
        .aggregate(
            "sums",
            || 0,
            move |_, value, sum: &mut u64| {
                // Panic only once, so that the other thread could keep running.
                assert!(value != "bad" || has_panicked.swap(true, Ordering::Relaxed), "on purpose");
                *sum += 1;
            },
        );
    let mut settings = Settings::new("threads", &node.bootstrap()).expect("an address");
    (settings.threads, settings.directory) = (2, None);
    settings.session_timeout = Duration::from_secs(3);
    settings.serve_at = Some(Address { host: "127.0.0.1".to_owned(), port: 0 });
    let application = Application::start(topology, settings).expect("it starts");

    let mut rounds = 0_u64;
    eventually("both threads work", || {
        visit(b"good");
        rounds += 1;
        let seen = seen.lock().expect("no panic");
        seen.iter().any(|thread| *thread != seen[0]).then_some(()).ok_or("one at most")
    });
    for key in ["a", "b", "c", "d", "e", "f", "g"] {
        eventually("each visit counts once", || {
            match application.get::<String, u64>("sums", &key.to_owned()) {
                Ok(Some(sum)) if sum == rounds => Ok(()),
                other => Err(format!("{key} has {other:?} of {rounds}")),
            }
        });
    }
    // Records reprocessed after an abort are counted twice.
    let address = application.address().expect("it listens");
    eventually("steps are counted", || {
        let (_, metrics) = get(&address, "/metrics");
        let [peek, filter] = ["2 peek", "3 filter"].map(|step| {
            let name = format!("keld_streams_step_records_total{{part=\"1\",step=\"{step}\"}} ");
            let count = metrics.lines().find_map(|line| line.strip_prefix(&name));
            count.expect("a figure").parse::<u64>().expect("a number")
        });
        let calls = seen.lock().expect("no panic").len() as u64;
        let is_right =
            (8 * rounds..=calls).contains(&peek) && (7 * rounds..=peek - rounds).contains(&filter);
        is_right.then_some(()).ok_or(metrics)
    });

    visit(b"bad");
    let waiting = thread::Builder::new().spawn(move || application.wait()).expect("a thread");
    eventually("it ends", || waiting.is_finished().then_some(()).ok_or("it works on"));
    let ended = waiting.join().expect("no panic");
    assert!(matches!(ended, Err(ApplicationError::Panic)), "{ended:?}");
}
