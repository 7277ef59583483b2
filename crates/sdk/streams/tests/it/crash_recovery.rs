//! Exactly-once processing while instances start, crash and freeze at random.
//!
//! `KELD_TEST_MINUTES` sets the duration. `KELD_TEST_SEED` repeats a run.

use crate::generated_topologies::cluster as generated;
use crate::kafka_streams_parity::Random;
use crate::real_node_results::{SUPPRESSING_APPLICATION, suppressing_topology};
use crate::support::{
    FAST_FAILURE_DETECTION, RECORD_TIMEOUT, connect, read_updates, reader, seed, start_node,
    topics, write_lines,
};
use keld_client::Client;
use keld_env::os::OsRuntime;
use keld_env::{Env, Monotonic};
use keld_streams::{Application, GroupProtocol, Settings, Topology, Updates};
use keld_testkit::{ClusterPlan, TestCluster, eventually_within, free_port, now_ms};
use rustix::process::{Pid, Signal, kill_process};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

const PARTITIONS: i32 = 4;
const RECORDS: u64 = 1_500;
const PROCESSES_MAX: usize = 3;

/// The environment variable that tells a child process of the test which application instance to
/// run.
const ORDERS: &str = "KELD_TEST_INSTANCE";

/// Builds a word count topology. It changes the record keys, so it has two subtopologies and a
/// repartition topic.
fn words(name: &str) -> Topology {
    let topology = Topology::new();
    topology
        .stream::<(), String>(&format!("lines-{name}"))
        .flat_map_values(|(), line| line.split(' ').map(str::to_owned).collect::<Vec<_>>())
        .group_by(|(), word| word.clone())
        .count("words")
        .to(&format!("counts-{name}"));
    topology
}

/// Returns how the test application `name` emits table updates. The application `classic` emits
/// only each key's last update, at each commit. The others emit every update.
fn updates(name: &str) -> Updates {
    if name == "classic" { Updates::Last } else { Updates::Each }
}

/// This test has two roles. Run on its own, it checks that an application reports an unreachable
/// cluster. The crash tests also run it in a child process, where it acts as one application
/// instance.
#[test]
fn an_application_reports_an_unreachable_cluster() {
    let Ok(orders) = std::env::var(ORDERS) else {
        let nowhere = format!("127.0.0.1:{}", free_port().expect("a port"));
        let mut settings = Settings::new("classic", &nowhere).expect("an address");
        settings.client.api_timeout = Duration::from_millis(300);
        let error = Application::start(words("classic"), settings).expect_err("nobody is there");
        return assert!(error.to_string().contains("no bootstrap broker answered"), "{error}");
    };
    tracing_subscriber::fmt().with_ansi(false).with_writer(std::io::stderr).init();
    let [bootstrap, name, directory] = orders.split(' ').collect::<Vec<_>>()[..] else {
        panic!("three words are wanted, not `{orders}`")
    };
    let mut settings = Settings::new(name, bootstrap).expect("an address");
    settings.session_timeout = Duration::from_secs(1);
    settings.transaction_timeout = Duration::from_secs(1);
    settings.directory = Some(directory.into());
    settings.updates = updates(name);
    if name == "streams" {
        settings.protocol = GroupProtocol::Streams;
    }
    let topology = match name {
        generated::APPLICATION => generated::topology(),
        SUPPRESSING_APPLICATION => suppressing_topology(),
        _ => words(name),
    };
    let application = Application::start(topology, settings);
    let ended = application.and_then(|application| application.wait());
    panic!("it ended by itself: {ended:?}");
}

/// An application instance. It is killed on drop, and its log is printed if the test failed.
pub(crate) struct Instance {
    child: Child,
    log: PathBuf,
    is_paused: bool,
}

impl Instance {
    pub(crate) fn start(bootstrap: &str, name: &str, directory: &Path) -> Self {
        let orders = format!("{bootstrap} {name} {}", directory.display());
        let log = directory.join(format!("{name}-{}.txt", now_ms()));
        let child = Command::new(std::env::current_exe().expect("this test"))
            .args([
                "crash_recovery::an_application_reports_an_unreachable_cluster",
                "--exact",
                "--nocapture",
            ])
            .env(ORDERS, orders)
            .stdout(Stdio::null())
            .stderr(File::create(&log).expect("a file"))
            .spawn()
            .expect("it starts");
        Self { child, log, is_paused: false }
    }

    fn signal(&self, signal: Signal) {
        let pid = i32::try_from(self.child.id()).ok().and_then(Pid::from_raw).expect("an id");
        kill_process(pid, signal).expect("it lives");
    }

    /// Freezes the application instance's process with `SIGSTOP`, or resumes it with `SIGCONT` if
    /// it is frozen.
    fn pause(&mut self) {
        self.is_paused = !self.is_paused;
        self.signal(if self.is_paused { Signal::STOP } else { Signal::CONT });
    }
}

impl Drop for Instance {
    fn drop(&mut self) {
        // Both calls fail harmlessly if the process has already exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
        if thread::panicking() {
            let said = fs::read_to_string(&self.log).unwrap_or_default();
            let lines: Vec<&str> = said.lines().collect();
            let last = lines[lines.len().saturating_sub(60)..].join("\n");
            eprintln!("--- last lines of {}:\n{last}", self.log.display());
        }
    }
}

/// Starts, kills, freezes or resumes an application instance, as `random` selects. Always leaves at
/// least one instance running. Panics if an instance has exited by itself.
fn inject_fault(instances: &mut Vec<Instance>, start: impl Fn() -> Instance, random: u64) {
    for instance in instances.iter_mut() {
        let ended = instance.child.try_wait().expect("a process");
        assert!(ended.is_none(), "a process has ended by itself");
    }
    let working = instances.iter().filter(|instance| !instance.is_paused).count();
    let place = usize::try_from(random >> 8).unwrap_or(0) % instances.len().max(1);
    match random % 4 {
        _ if working == 0 => instances.push(start()),
        0 | 1 if instances.len() < PROCESSES_MAX => instances.push(start()),
        2 if working > 1 || instances[place].is_paused => drop(instances.swap_remove(place)),
        3 if working > 1 || instances[place].is_paused => instances[place].pause(),
        _ => {}
    }
}

/// Runs the word count application while its instances are randomly killed and frozen. `name`
/// selects the group protocol. The test repeats until it has completed `rounds` rounds and the time
/// `until` has passed.
async fn count(
    (env, client, bootstrap): (&Env, &Client, &str),
    (name, folder): (&str, &Path),
    (rounds, until, mut random): (u64, Monotonic, Random),
    done: &AtomicU64,
) {
    let [lines, counts] = ["lines", "counts"].map(|topic| format!("{topic}-{name}"));
    topics(client, &[(&lines, PARTITIONS), (&counts, 1)]).await;
    let mut consumer = reader(client, &counts);
    let (mut written, mut counted) = (BTreeMap::new(), BTreeMap::new());
    let (mut told, updates) = (0, updates(name));
    let start = || Instance::start(bootstrap, name, folder);
    let mut instances = vec![start()];
    for round in 0.. {
        if round >= rounds && env.clock.monotonic() >= until {
            break;
        }
        write_lines(client, &lines, (round, RECORDS), &mut written).await;
        // Inject the fault while part of the round is still unprocessed.
        let total: u64 = written.values().sum();
        let some = total - random.below(RECORDS);
        told += read_updates(&mut consumer, &mut counted, some, updates).await;
        done.fetch_add(1, Ordering::Relaxed);
        inject_fault(&mut instances, start, random.below(1 << 40));
    }
    for paused in instances.iter_mut().filter(|instance| instance.is_paused) {
        paused.pause();
    }
    let total = written.values().sum();
    told += read_updates(&mut consumer, &mut counted, total, updates).await;
    assert_eq!(counted, written, "{name}");
    assert_eq!(told < total, updates == Updates::Last, "{name} told {told} of {total} changes");
}

/// Runs the crash test of the word count application twice, concurrently: with the classic group
/// protocol and with the streams protocol. `rounds_done` counts the rounds that both runs have
/// completed.
fn count_all(bootstrap: String, rounds: u64, seed: u64, rounds_done: Arc<AtomicU64>) {
    let minutes = std::env::var("KELD_TEST_MINUTES")
        .map_or(0, |minutes| minutes.parse::<u64>().expect("a number"));
    let folder = tempfile::tempdir().expect("a folder");
    let runtime = OsRuntime::start(1, 1).expect("threads");
    let env = runtime.env();
    let done = runtime.block_on(async move {
        let client = connect(env.clone(), bootstrap.clone()).await;
        let until = env.clock.monotonic() + Duration::from_secs(60 * minutes);
        let count = |name, seed| {
            let place = (&env, &client, &*bootstrap);
            count(place, (name, folder.path()), (rounds, until, Random(seed)), &rounds_done)
        };
        tokio::join!(count("classic", seed), count("streams", !seed));
    });
    assert!(done.is_some(), "it panicked");
}

#[test]
fn records_are_counted_exactly_once_despite_killed_and_paused_instances() {
    let node = start_node();
    count_all(node.bootstrap(), 6, seed(), Arc::default());
}

pub(crate) fn start_cluster() -> TestCluster {
    let plan = ClusterPlan::keld(3)
        .with("transaction.state.log.replication.factor", "3")
        .with("transaction.state.log.min.isr", "2");
    let plan =
        FAST_FAILURE_DETECTION.iter().fold(plan, |plan, (name, value)| plan.with(name, value));
    TestCluster::start(plan).unwrap_or_else(|error| panic!("{error:#}"))
}

#[test]
fn records_are_counted_exactly_once_when_leaders_are_also_killed() {
    let mut cluster = start_cluster();
    let (bootstrap, seed) = (cluster.bootstrap(), seed());
    let mut random = Random(seed / 2);
    thread::scope(|scope| {
        let rounds_done = Arc::new(AtomicU64::new(0));
        let done = Arc::clone(&rounds_done);
        let counting = scope.spawn(move || count_all(bootstrap, 2, seed, done));
        let led = ["__transaction_state", "__consumer_offsets", "lines-streams", "counts-classic"];
        let mut seen = 0;
        loop {
            // Require progress between two broker failures.
            eventually_within("words are counted", RECORD_TIMEOUT, || {
                let is_on = rounds_done.load(Ordering::Relaxed) > seen || counting.is_finished();
                is_on.then_some(()).ok_or("not yet")
            });
            if counting.is_finished() {
                break;
            }
            seen = rounds_done.load(Ordering::Relaxed);
            let topic = led[usize::try_from(random.below(4)).expect("small")];
            let leader = cluster.await_leader(topic, 0, None);
            cluster.kill(leader);
            cluster.await_leader(topic, 0, Some(leader));
            cluster.restart(leader);
            led.iter().for_each(|topic| drop(cluster.await_in_sync(topic)));
        }
        counting.join().expect("it counts");
    });
}
