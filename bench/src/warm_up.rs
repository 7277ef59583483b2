//! The setups with default settings: servers that are warmed up, so that the JVM has compiled the
//! hot paths.

use std::time::Duration;

use crate::child_process::run_client;
use crate::clock::now;
use crate::cluster::Cluster;
use crate::external_programs::Tools;
use crate::secure_listener;
use crate::setup::{Plan, Setup};
use crate::system_under_test::Program;

/// Every broker but the floor also has the [`secure_listener`].
pub(crate) const ONE_NODE: Setup = Setup { name: "one node", seconds: 85.0, start: start_one };

/// The warm-up is longer than for one node, because each JVM compiles separately.
pub(crate) const THREE_NODES: Setup = Setup {
    name: "three nodes",
    seconds: 115.0,
    start: |program, tools, plan| {
        let cluster = Cluster::start(program, tools, 3, |_| Ok(()))?;
        warm_up(cluster, program, tools, plan, Duration::from_secs(60))
    },
};

fn start_one(program: Program, tools: &Tools, plan: Plan) -> anyhow::Result<Cluster> {
    if program == Program::Floor {
        return Cluster::start(program, tools, 1, |_| Ok(()));
    }
    let cluster = Cluster::start(program, tools, 1, |node| secure_listener::add(node, tools))?;
    secure_listener::create_user(cluster.first(), tools)?;
    warm_up(cluster, program, tools, plan, Duration::from_secs(45))
}

/// Sends the nodes every kind of load once. Kafka gets it until `duration` has passed.
fn warm_up(
    cluster: Cluster,
    program: Program,
    tools: &Tools,
    plan: Plan,
    duration: Duration,
) -> anyhow::Result<Cluster> {
    let began = now();
    for pass in 0.. {
        let topic = format!("warm-up.{pass}");
        cluster.create_topic(&topic, &cluster.on_all_nodes(4), &[])?;
        send_load(&cluster, tools, &topic).map_err(|error| cluster.with_output(&error))?;
        cluster.delete_topic(&topic)?;
        if program != Program::Kafka || plan.quick || began.elapsed() >= duration {
            break;
        }
    }
    Ok(cluster)
}

fn send_load(cluster: &Cluster, tools: &Tools, topic: &str) -> anyhow::Result<()> {
    let mut total = 0;
    for (records, size, properties) in [
        (50_000, "1024", ["linger.ms=5", "batch.size=65536", "enable.idempotence=true"]),
        (50_000, "1024", ["linger.ms=5", "batch.size=1000000", "acks=all"]),
        (10_000, "100", ["linger.ms=0", "batch.num.messages=1", "acks=all"]),
    ] {
        let mut producer = tools.client("produce", cluster.address(), topic);
        producer.args(["--partitions", "4", "--records", &records.to_string(), "--size", size]);
        producer.args(properties.into_iter().flat_map(|property| ["-X", property]));
        run_client(producer)?;
        total += records;
    }
    let mut consumer = tools.client("consume", cluster.address(), topic);
    consumer.args(["--partitions", "4", "--records", &total.to_string()]);
    run_client(consumer)?;

    // The raw driver talks to one broker only.
    if cluster.nodes().len() == 1 {
        for kind in ["produce", "offset-commit"] {
            let mut driver = tools.raw(kind, cluster.address(), topic)?;
            driver.args(["--partitions", "4", "--connections", "16", "--seconds", "2"]);
            run_client(driver)?;
        }
    }
    Ok(())
}
