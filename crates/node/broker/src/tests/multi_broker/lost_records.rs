//! Tests that a follower refetches the missing records if its log has become shorter than its
//! recovery point.

use super::read_your_writes::write;
use super::{Cluster, ErrorCode};
use crate::tests::support::eligible_replicas_on;
use keld_env::sim::SimDisk;
use keld_env::{Disk as _, OpenMode};
use keld_wire::messages::DescribeLogDirsRequest;
use std::path::Path;

const SEGMENT: &str = "/data/t-0/00000000000000000000.log";

/// The contents of the test partition's segment file. Empty if the file is missing, because a
/// broker removes a segment file that was emptied.
fn content(disk: &SimDisk) -> Vec<u8> {
    disk.content(Path::new(SEGMENT)).unwrap_or_default()
}

#[test]
fn a_follower_that_lost_its_newest_records_rejoins() {
    // The file is cut inside a batch, between batches and to nothing.
    for (is_clean, length_in_half_batches) in
        [false, true].into_iter().flat_map(|it| [(it, 3), (it, 4), (it, 0)])
    {
        let mut cluster = Cluster::new(2);
        assert_eq!(cluster.ask(1, eligible_replicas_on(), 1).error_code, ErrorCode::NONE);
        cluster.create(1, &[&[1, 2]]);
        (0..4).for_each(|offset| write(&cluster, offset, -1));
        // Let the follower checkpoint its recovery point.
        cluster.run_for(12_000);
        let disk = if is_clean { cluster.stop(2) } else { cluster.kill(2) };
        let length = content(&disk).len() as u64 * length_in_half_batches / 8;
        disk.open(Path::new(SEGMENT), OpenMode::Write).unwrap().truncate(length).unwrap();
        cluster.start(2, disk);
        cluster.run_for(15_000);
        write(&cluster, 4, -1);
        let context = format!("clean: {is_clean}, {length} bytes");
        assert_eq!(keld_record::batches(content(cluster.disk(1)).into()).count(), 5);
        cluster.wait(&format!("the follower has the leader's log ({context})"), |cluster| {
            content(cluster.disk(2)) == content(cluster.disk(1))
        });
        cluster.run_for(1_000);
        cluster.wait("the follower is in sync", |cluster| cluster.known(1, 0).isr.len() == 2);
        assert_eq!(cluster.node(2).troubled_partitions(), [], "{context}");
    }
}

#[test]
fn a_leader_that_lost_its_newest_records_reports_them_before_any_read() {
    let cluster = Cluster::new(1);
    cluster.create(1, &[&[1]]);
    write(&cluster, 0, -1);
    cluster.disk(1).open(Path::new(SEGMENT), OpenMode::Truncate).unwrap();
    let response = cluster.ask(1, DescribeLogDirsRequest { topics: None, ..Default::default() }, 4);
    let [(partition, reason)] = &response.results[0].troubled()[..] else { panic!("{response:?}") };
    assert!(partition == "t-0" && reason.contains("offset 0 to 1"), "{reason}");
}
