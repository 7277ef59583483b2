//! The gap in a producer's acks when its partition's leader is killed.

use std::time::Duration;

use anyhow::Context;

use crate::clock::pause;
use crate::fixed_rate_producer::FixedRateProducer;
use crate::metric::{ACK_GAP, IN_SYNC, LOST, Metrics};
use crate::raw_driver::Placement;
use crate::scenario::{Case, ROUNDS, Scenario};
use crate::server_process::Server;
use crate::system_under_test::Subject;
use crate::testbed::Testbed;
use crate::warm_up::THREE_NODES;

pub(super) const SCENARIO: Scenario = Scenario {
    id: "failover",
    subjects: &[Subject::KeldFsync, Subject::Kafka],
    cases: &[Case {
        name: "leader killed (SIGKILL)",
        extra_subjects: &[],
        metrics: &[ACK_GAP, IN_SYNC, LOST],
        headlines: 1,
        jit_seconds: 0,
        setup: Some(&THREE_NODES),
        seconds: 29.0,
        run,
    }],
    is_soak: false,
};

/// How long the producer runs undisturbed before the kill, before the restart and at the end.
const STEADY_TIME: Duration = Duration::from_secs(2);

/// librdkafka looks for another broker at this interval. The rounds spread the kill over it,
/// because a kill at a fixed time would always meet the same phase of that timer.
const RECONNECT_INTERVAL: Duration = Duration::from_secs(1);

fn run(testbed: &mut Testbed, subject: Subject) -> anyhow::Result<Metrics> {
    let cluster = testbed.cluster(subject)?;
    let controller = cluster.controller()?;
    let mut replicas: Vec<i32> = cluster.nodes().iter().map(Server::id).collect();
    // The first replica leads, and must not be the active controller.
    replicas.sort_by_key(|id| *id == controller);
    let leader = *replicas.first().context("the cluster has no nodes")?;
    let topic = testbed.placed_topic(subject, &Placement::OnePartition { replicas }, &[])?;

    let phase = RECONNECT_INTERVAL * (testbed.round() % ROUNDS) / ROUNDS;
    let tools = testbed.tools().clone();
    let cluster = testbed.cluster(subject)?;
    let mut producer = FixedRateProducer::start(&tools, cluster, &topic, &["--rate", "10000"])?;
    pause(STEADY_TIME + phase);
    producer.mark()?;
    cluster.kill(leader)?;
    pause(STEADY_TIME);
    let in_sync = cluster.restart(leader)?;
    pause(STEADY_TIME);

    let mut metrics = producer.finish()?;
    IN_SYNC.set(&mut metrics, in_sync.as_secs_f64());
    Ok(metrics)
}
