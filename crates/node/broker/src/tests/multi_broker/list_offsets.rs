//! Tests of ListOffsets on followers and right after an acknowledgement.

use super::lease::list_latest;
use super::replication::{ALL, produce_request};
use super::{Cluster, Duration, ErrorCode, wire};
use crate::tests::support::{Client, World};
use keld_env::sim::{DiskFault, DiskOperation, FaultEffect};

#[test]
fn the_latest_offset_includes_a_record_just_acknowledged_with_acks_1() {
    let world = World::new(&[]);
    world.create("t", 1, &[]);
    world.process.disk().inject(DiskFault {
        operation: Some(DiskOperation::Sync),
        path_contains: "t-0".to_owned(),
        skip: 0,
        times: u64::MAX,
        effect: FaultEffect::Latency(Duration::from_millis(20)),
    });
    world.talk(|env| async move {
        let mut client = Client::connect(&env).await;
        for written in 1..=20 {
            client.call(produce_request("x", 1), 9).await;
            let response = client.call(list_latest(), 7).await;
            assert_eq!(response.topics[0].partitions[0].offset, written);
        }
    });
}

#[test]
fn a_follower_lists_offsets_only_for_the_debugging_replica_id() {
    let cluster = Cluster::new(2);
    cluster.create(1, &[&[1, 2]]);
    cluster.ask(1, produce_request("x", ALL), 9);
    let latest = |replica_id| {
        let response = cluster.ask(2, wire::ListOffsetsRequest { replica_id, ..list_latest() }, 7);
        let partition = &response.topics[0].partitions[0];
        (partition.error_code, partition.offset)
    };
    assert_eq!(latest(-2), (ErrorCode::NONE, 1));
    assert_eq!(latest(-1), (ErrorCode::NOT_LEADER_OR_FOLLOWER, -1));
}
