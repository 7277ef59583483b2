//! Mirroring with a cluster link, compared with MirrorMaker 2.

use std::fs;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, ensure};

use super::startup::rest;
use super::support::{BATCH, left, put};
use crate::metric::Metrics;
use crate::node_properties::NodeIdentity;
use crate::procfs::{Cpu, Footprint};
use crate::raw_driver::{Client, NewTopic, Replicas, names};
use crate::scenario::{Case, Comparison, Plan, Scenario, case};
use crate::server_process::{Server, now, pause};
use crate::system_under_test::{Program, Subject};
use crate::testbed::{Testbed, derive, describe, run_client};

/// The benchmark scenario for cluster links, which mirror topics from another cluster.
pub(crate) const SCENARIO: Scenario = Scenario { id: "links", title: "Cluster links", cases };

const COMPARISON: [Comparison; 1] =
    [Comparison { ours: Subject::KeldFsync, theirs: Subject::MirrorMaker }];

/// The longest time that the mirroring benchmark waits for any one step.
const TIMEOUT: Duration = Duration::from_mins(2);
const STEP: Duration = Duration::from_millis(2);
const TOPIC: &str = "mirrored";
const PARTITIONS: i32 = 4;

fn cases(plan: Plan) -> Vec<Case> {
    let requests = plan.amount(16_000);
    let seconds = plan.seconds(6);
    let topics = if plan.quick { 100 } else { 1_000 };
    let cases = vec![
        case(
            "backlog of 1 GB",
            false,
            &COMPARISON,
            &["mb_s", "cpu_s_gb", "peak_rss_mb"],
            move |testbed, subject| volume(testbed, subject, requests),
        )
        .goal("mb_s", 3.0)
        .goal("cpu_s_gb", 0.15)
        .goal("peak_rss_mb", 0.1)
        .memory(requests * BATCH * 2048),
        case(
            "live records",
            false,
            &COMPARISON,
            &["p50_ms", "p99_ms", "max_ms", "cpu_us_record"],
            move |testbed, subject| live_latency(testbed, subject, seconds),
        )
        .limit("p99_ms", 10.0)
        .memory(64 << 20),
        case(
            format!("{topics} idle topics"),
            false,
            &COMPARISON,
            &["cpu_percent", "rss_mb"],
            move |testbed, subject| idle(testbed, subject, topics),
        )
        .limit("cpu_percent", 1.0)
        .memory(64 << 20),
        case("a new topic", false, &COMPARISON, &["seconds"], new_topic)
            .only(Subject::KeldFsync)
            .limit("seconds", 5.0)
            .memory(64 << 20),
    ];
    cases.into_iter().map(|case| case.with_own_servers().takes(25)).collect()
}

/// The processes of a mirroring benchmark: the source broker, the target broker, and the process
/// that sets up or performs the mirroring.
struct MirrorSetup {
    source: Server,
    target: Server,
    maker: Option<Child>,
}

impl MirrorSetup {
    fn start(testbed: &mut Testbed) -> anyhow::Result<Self> {
        let source = Server::start(Program::Kafka, testbed.tools(), &[])?;
        let identity = NodeIdentity::of_another_cluster()?;
        let mut target = Server::prepare_in(identity, Program::Keld, testbed.tools(), &[])?;
        target.start_again()?;
        Ok(Self { source, target, maker: None })
    }

    fn create(&self, topics: &[String], partitions: i32) -> anyhow::Result<()> {
        let topic = |name: &String| NewTopic {
            name: name.clone(),
            partitions,
            replicas: Replicas::Count(1),
            configs: Vec::new(),
        };
        let mut client = Client::connect(self.source.address())?;
        let new: Vec<NewTopic> = topics.iter().map(topic).collect();
        client.create_topics(&new)?.none()?;
        client.wait_for_leaders(topics, TIMEOUT)?;
        for topic in topics {
            client.wait_until_served(topic, partitions.cast_unsigned(), TIMEOUT)?;
        }
        Ok(())
    }

    /// Starts mirroring `topics` from the source cluster to the target, with MirrorMaker 2 or a
    /// Keld cluster link, depending on `subject`.
    fn mirror(&mut self, testbed: &Testbed, subject: Subject, topics: &str) -> anyhow::Result<()> {
        let (source, target) = (self.source.address(), self.target.address());
        let mut command = if subject == Subject::MirrorMaker {
            let file = self.target.data_directory().with_file_name("mirror-maker.properties");
            let text = format!(
                "clusters=source,target\nsource.bootstrap.servers={source}\n\
                 target.bootstrap.servers={target}\nsource->target.enabled=true\n\
                 source->target.topics={topics}\ntarget->source.enabled=false\ntasks.max=2\n\
                 replication.policy.class=org.apache.kafka.connect.mirror.IdentityReplicationPolicy\n\
                 replication.factor=1\ncheckpoints.topic.replication.factor=1\n\
                 heartbeats.topic.replication.factor=1\noffset-syncs.topic.replication.factor=1\n\
                 offset.storage.replication.factor=1\nstatus.storage.replication.factor=1\n\
                 config.storage.replication.factor=1\n"
            );
            fs::write(&file, text)?;
            let mut command = testbed.tools().mirror_maker()?;
            command.arg(file);
            command
        } else {
            let mut command = Command::new(&testbed.tools().keld);
            command.args(["link", "create", "source", "--from", &source.to_string()]);
            command.args(["--topics", &topics.replace(".*", "*"), "-b", &target.to_string()]);
            command
        };
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        self.maker = Some(command.spawn().with_context(|| format!("cannot start {command:?}"))?);
        Ok(())
    }

    /// The PID of the process that does the mirroring.
    fn worker(&self, subject: Subject) -> anyhow::Result<u32> {
        match (&self.maker, subject) {
            (Some(maker), Subject::MirrorMaker) => Ok(maker.id()),
            _ => self.target.pid(),
        }
    }
}

/// The total number of records in a topic.
fn records_of(client: &mut Client, topic: &str, partitions: i32) -> anyhow::Result<i64> {
    let ends = client.ends(topic, partitions)?;
    Ok(ends.unwrap_or_default().into_iter().sum())
}

impl Drop for MirrorSetup {
    fn drop(&mut self) {
        if let Some(mut child) = self.maker.take() {
            // The child is not reaped yet, so its PID cannot have been reused.
            let _ended = child.kill();
            let _reaped = child.wait();
        }
    }
}

fn volume(testbed: &mut Testbed, subject: Subject, requests: u64) -> anyhow::Result<Metrics> {
    let mut place = MirrorSetup::start(testbed)?;
    place.create(&[TOPIC.to_owned()], PARTITIONS)?;
    let mut fill = testbed.tools().raw("produce", place.source.address(), TOPIC)?;
    fill.args(["--partitions", &PARTITIONS.to_string(), "--requests", &requests.to_string()]);
    fill.args(["--records", &BATCH.to_string(), "--depth", "5"]);
    run_client(fill)?;
    place.mirror(testbed, subject, TOPIC)?;
    let (mut client, waited) = (Client::connect(place.target.address())?, now());
    while records_of(&mut client, TOPIC, PARTITIONS)? == 0 {
        left(waited, TIMEOUT).context("nothing is mirrored")?;
        pause(STEP);
    }
    let worker = place.worker(subject)?;
    let (before, began) = (Cpu::of(worker)?, now());
    let records = i64::try_from(requests * BATCH)?;
    while records_of(&mut client, TOPIC, PARTITIONS)? < records {
        left(began, TIMEOUT).context("not all records are mirrored")?;
        pause(STEP);
    }
    let mut figures = Metrics::new();
    put(&mut figures, "seconds", began.elapsed());
    describe(Footprint::of(worker)?, Cpu::of(worker)? - before, &mut figures);
    figures.insert("records".to_owned(), records as f64);
    figures.insert("bytes".to_owned(), records as f64 * 1024.0);
    derive(&mut figures);
    Ok(figures)
}

fn live_latency(testbed: &mut Testbed, subject: Subject, seconds: u64) -> anyhow::Result<Metrics> {
    let mut place = MirrorSetup::start(testbed)?;
    place.create(&[TOPIC.to_owned(), "warm".to_owned()], 1)?;
    place.mirror(testbed, subject, TOPIC)?;
    // Warm up the source, or its JIT compilation would dominate the measurement.
    let mut warm = testbed.tools().raw("produce", place.source.address(), "warm")?;
    warm.args(["--requests", "20000", "--depth", "5"]);
    run_client(warm)?;
    let mut load = testbed.tools().raw("end-to-end", place.source.address(), TOPIC)?;
    load.args(["--mirror", &place.target.address().to_string(), "--acks=-1", "--rate", "500"]);
    load.args(["--seconds", &(seconds + 3).to_string(), "--warm-seconds", "3", "--depth", "64"]);
    let worker = place.worker(subject)?;
    let before = Cpu::of(worker)?;
    let mut figures = run_client(load)?;
    describe(Footprint::of(worker)?, Cpu::of(worker)? - before, &mut figures);
    derive(&mut figures);
    Ok(figures)
}

fn idle(testbed: &mut Testbed, subject: Subject, topics: usize) -> anyhow::Result<Metrics> {
    let mut place = MirrorSetup::start(testbed)?;
    let names = names("idle-", topics);
    for names in names.chunks(100) {
        place.create(names, 1)?;
    }
    place.mirror(testbed, subject, "idle-.*")?;
    let (mut client, waited) = (Client::connect(place.target.address())?, now());
    while client.metadata(&names, false)?.topics.iter().any(|topic| !topic.error_code.is_none()) {
        left(waited, TIMEOUT).context("not all topics have a mirror")?;
        pause(STEP * 50);
    }
    let worker = place.worker(subject)?;
    rest(&|| Cpu::of(worker))?;
    let (before, began) = (Cpu::of(worker)?, now());
    pause(Duration::from_secs(testbed.plan().seconds(10)));
    let used = Cpu::of(worker)? - before;
    let mut figures = Metrics::new();
    figures.insert("cpu_percent".to_owned(), used.total() / began.elapsed().as_secs_f64() * 100.0);
    describe(Footprint::of(worker)?, used, &mut figures);
    Ok(figures)
}

fn new_topic(testbed: &mut Testbed, subject: Subject) -> anyhow::Result<Metrics> {
    ensure!(
        subject != Subject::MirrorMaker,
        "MirrorMaker takes ten minutes to discover a new topic"
    );
    let mut place = MirrorSetup::start(testbed)?;
    place.create(&["first".to_owned()], 1)?;
    place.mirror(testbed, subject, ".*")?;
    let (mut client, waited) = (Client::connect(place.target.address())?, now());
    while client.ends("first", 1)?.is_none() {
        left(waited, TIMEOUT).context("the first topic has no mirror")?;
        pause(STEP);
    }
    let began = now();
    place.create(&[TOPIC.to_owned()], 1)?;
    let mut write = testbed.tools().raw("produce", place.source.address(), TOPIC)?;
    write.args(["--requests", "1"]);
    run_client(write)?;
    client.wait_for_end(TOPIC, 1, TIMEOUT)?;
    let mut figures = Metrics::new();
    put(&mut figures, "seconds", began.elapsed());
    Ok(figures)
}
