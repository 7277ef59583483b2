//! Tests that one source broker's wrong defaults do not reach a mirror.

use super::{Cluster, ErrorCode, Node, host, start};
use crate::tests::audit::alter;
use crate::tests::support::formatted_in;
use keld_env::sim::Process;
use keld_metadata::ConfigResource;
use keld_types::ConfigResourceType;
use std::sync::Arc;

/// The only node of the mirrors' cluster.
const TARGET: i32 = 9;

fn start_target(cluster: &mut Cluster) -> (Process, Arc<Node>) {
    let disk = formatted_in("bWlycm9yLW1pcnJvci1taQ", TARGET);
    start(&mut cluster.simulation, TARGET, disk, |id| {
        let own = host(id);
        vec![
            ("process.roles", "broker,controller".to_owned()),
            ("listeners", format!("PLAINTEXT://{own}:9092,CONTROLLER://{own}:9093")),
            ("controller.quorum.voters", format!("{id}@{own}:9093")),
        ]
    })
}

/// Creates the link `name`, and waits for its mirror `name.t`.
fn create_link(cluster: &Cluster, target: &Node, name: &str) {
    let keys = ["bootstrap.servers", "prefix"].map(|it| format!("keld.link.{name}.{it}"));
    let prefix = format!("{name}.");
    let options = [(&*keys[0], Some("node1:9092")), (&*keys[1], Some(&*prefix))];
    let response = cluster.ask(TARGET, alter(ConfigResourceType::Broker.id(), "", &options), 1);
    assert_eq!(response.responses[0].error_code, ErrorCode::NONE, "{response:?}");
    cluster.wait("the mirror exists", |_| settings(target, &format!("{name}.t")).is_some());
}

fn settings(target: &Node, mirror: &str) -> Option<[String; 2]> {
    let image = target.node_context.image();
    let own = image.config(&ConfigResource::topic(mirror))?;
    Some([own.get("retention.ms")?.clone(), own.get("cleanup.policy")?.clone()])
}

#[test]
fn a_mirror_takes_no_default_that_only_one_source_broker_has() {
    let mut cluster = Cluster::with(2, |id| {
        let (retention_ms, policy) =
            if id == 1 { ("1000", "compact") } else { ("900000", "delete") };
        vec![
            ("log.retention.ms", retention_ms.to_owned()),
            ("log.cleanup.policy", policy.to_owned()),
        ]
    });
    cluster.create(1, &[&[1, 2]]);
    let (_process, target) = start_target(&mut cluster);
    cluster.run_for(2000);
    create_link(&cluster, &target, "early");
    assert_eq!(settings(&target, "early.t").unwrap(), ["900000", ""]);

    let disk = cluster.stop(2);
    cluster.run_for(10_000);
    create_link(&cluster, &target, "late");
    assert_eq!(settings(&target, "early.t").unwrap(), ["900000", ""]);
    assert_eq!(settings(&target, "late.t").unwrap(), ["-1", ""]);

    cluster.store_retention_ms("5000");
    cluster.wait("a stored value applies while a replica is down", |_| {
        settings(&target, "late.t").unwrap() == ["5000", ""]
    });

    cluster.options = |_| vec![("log.cleanup.policy", "compact".to_owned())];
    cluster.start(2, disk);
    cluster.wait("the policy applies once the brokers agree", |_| {
        settings(&target, "late.t").unwrap() == ["5000", "compact"]
    });
}

#[test]
fn a_mirror_does_not_compact_with_delays_that_only_one_source_broker_has_reported() {
    let mut cluster = Cluster::with(2, |_| Vec::new());
    cluster.create(1, &[&[1, 2]]);
    let compacted =
        alter(ConfigResourceType::Topic.id(), "t", &[("cleanup.policy", Some("compact"))]);
    assert_eq!(cluster.ask(1, compacted, 1).responses[0].error_code, ErrorCode::NONE);
    let (_process, target) = start_target(&mut cluster);
    let disk = cluster.stop(2);
    cluster.run_for(10_000);
    create_link(&cluster, &target, "west");
    cluster.run_for(10_000);
    assert_eq!(settings(&target, "west.t").unwrap()[1], "");

    cluster.start(2, disk);
    cluster.wait("it compacts once both brokers respond", |_| {
        settings(&target, "west.t").unwrap()[1] == "compact"
    });
}
