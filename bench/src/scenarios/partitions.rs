//! The cost of one write to each of many partitions, which should grow linearly with their number.
//!
//! Creating and removing 20,000 partitions takes far longer than a run, so all cases and rounds
//! share a node's topics, and the node restarts to change its limit of open files.

use anyhow::Context;

use crate::child_process::run_client;
use crate::cluster::Cluster;
use crate::metric::{CPU_TIME, ELAPSED, Metrics};
use crate::scenario::{Case, Run, Scenario};
use crate::setup::Setup;
use crate::system_under_test::Subject;
use crate::testbed::Testbed;

pub(super) const SCENARIO: Scenario = Scenario {
    id: "partitions",
    subjects: &[Subject::KeldFsync, Subject::BaselineFsync],
    // The node only grows, and restarts once with all its partitions.
    cases: &[
        case("2,000 partitions", 1.2, |it, subject| run(it, subject, 1, None)),
        case("2,000 partitions, 1,024 descriptors", 1.2, |it, subject| run(it, subject, 1, FEW)),
        case("20,000 partitions, 1,024 descriptors", 6.0, |it, subject| run(it, subject, 10, FEW)),
        case("20,000 partitions", 6.0, |it, subject| run(it, subject, 10, None)),
    ],
    is_soak: false,
};

/// The estimate includes the topics' creation, their first writes and their removal.
const SETUP: Setup = Setup {
    name: "many partitions",
    seconds: 80.0,
    start: |program, tools, _| Cluster::start(program, tools, 1, |_| Ok(())),
};

/// A common default of the limit of open files.
const FEW: Option<u32> = Some(1024);

const PARTITIONS_PER_TOPIC: u64 = 2_000;

const fn case(name: &'static str, seconds: f64, run: Run) -> Case {
    let metrics = &[ELAPSED, CPU_TIME];
    let setup = Some(&SETUP);
    Case { name, extra_subjects: &[], metrics, headlines: 0, jit_seconds: 0, setup, seconds, run }
}

/// Sends one request with one record to each partition of `topic_count` topics. The measured write
/// is never the first since the partition was created or the node started.
fn run(
    testbed: &mut Testbed,
    subject: Subject,
    topic_count: u64,
    descriptors_max: Option<u32>,
) -> anyhow::Result<Metrics> {
    let partitions = testbed.plan().amount(PARTITIONS_PER_TOPIC);
    let topics: Vec<String> = (0..topic_count).map(|index| format!("wide.{index}")).collect();
    let tools = testbed.tools().clone();
    let cluster = testbed.cluster(subject)?;
    let address = cluster.address();
    let write_to_each = || {
        let mut driver = tools.raw("produce", address, &topics.join(","))?;
        driver.args(["--partitions", &partitions.to_string()]);
        driver.args(["--requests", &(partitions * topic_count).to_string()]);
        driver.args(["--connections", "8", "--depth", "8", "--record-size", "100"]);
        run_client(driver)
    };

    if prepare(cluster, &topics, usize::try_from(partitions)?, descriptors_max)? {
        write_to_each().map_err(|error| cluster.with_output(&error))?;
        rustix::fs::sync();
        cluster.settle()?;
    }

    let before = cluster.cpu()?;
    let mut metrics = write_to_each().map_err(|error| cluster.with_output(&error))?;
    CPU_TIME.set(&mut metrics, (cluster.cpu()? - before).total() * 1e3);
    let seconds = *metrics.get("seconds").context("no duration")?;
    ELAPSED.set(&mut metrics, seconds * 1e3);
    Ok(metrics)
}

/// Gives the node the limit and the topics. Returns whether it lacked any of them.
fn prepare(
    cluster: &mut Cluster,
    topics: &[String],
    partitions: usize,
    descriptors_max: Option<u32>,
) -> anyhow::Result<bool> {
    let mut has_changed = cluster.first().descriptors_max() != descriptors_max;
    if has_changed {
        cluster.node_mut(1)?.restart_with_descriptors(descriptors_max)?;
    }

    for topic in topics {
        if !cluster.first().data_directory().join(format!("{topic}-0")).exists() {
            cluster.create_topic(topic, &cluster.on_all_nodes(partitions), &[])?;
            has_changed = true;
        } else if has_changed {
            cluster.await_topic(topic, partitions)?;
        }
    }
    Ok(has_changed)
}
