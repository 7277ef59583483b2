//! Tests of followers with many partitions, most of them idle.

use super::replication::ALL;
use super::{Cluster, Duration, ErrorCode, wire};
use keld_types::{Offset, PartitionIndex};

const PARTITIONS: i32 = 80;

/// The time within which a change must replicate. It is shorter than a fetch's long poll and than
/// the leader's periodic read of idle partitions.
const AT_ONCE: Duration = Duration::from_millis(100);

impl Cluster {
    fn at_rest() -> Self {
        let cluster = Self::new(3);
        cluster.create(1, &[&[1, 2, 3][..]; PARTITIONS as usize]);
        cluster.rest();
        cluster
    }

    fn rest(&self) {
        self.simulation.run_for(Duration::from_millis(7_100)).unwrap();
    }

    /// For each follower replica, the milliseconds since the leader last saw it caught up, in
    /// ascending order.
    fn unseen(&self) -> Vec<i64> {
        let (process, node) = &self.brokers[&1];
        let now_ms = i64::try_from(process.env().clock.monotonic().as_millis()).unwrap();
        let of = |index| node.partitions.partition("t", PartitionIndex::new(index)).unwrap();
        let replicas = (0..PARTITIONS).flat_map(|index| of(index).remote_replicas());
        let mut unseen: Vec<_> = replicas.map(|it| now_ms - it.last_caught_up_ms).collect();
        unseen.sort_unstable();
        unseen
    }

    #[track_caller]
    fn at_once<T>(&self, work: impl FnOnce() -> T) -> T {
        let clock = &self.client.env().clock;
        let (before, done) = (clock.monotonic(), work());
        let took = clock.monotonic() - before;
        assert!(took < AT_ONCE, "{took:?}");
        done
    }
}

#[test]
fn idle_partitions_are_polled_in_rotation_and_changes_replicate_at_once() {
    use wire::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
    let cluster = Cluster::at_rest();
    for offset in 0..4 {
        let unseen = cluster.unseen();
        assert!(unseen[unseen.len() / 2] > 1_000, "most are not read by each fetch: {unseen:?}");
        assert!(unseen[unseen.len() - 1] < 4_000, "all are within a sweep: {unseen:?}");
        assert_eq!(cluster.at_once(|| cluster.produce(1, "x", ALL)), (ErrorCode::NONE, offset));
        cluster.rest();
    }
    let partitions = vec![DeleteRecordsPartition { offset: 2, ..Default::default() }];
    let topics = vec![DeleteRecordsTopic { name: "t".into(), partitions, ..Default::default() }];
    let request = wire::DeleteRecordsRequest { topics, timeout_ms: 700, ..Default::default() };
    let answer = cluster.ask(1, request, 2);
    let deleted = &answer.topics[0].partitions[0];
    assert_eq!((deleted.error_code, deleted.low_watermark), (ErrorCode::NONE, 2));
}

#[test]
fn idle_partitions_fail_over_and_regain_their_full_isr() {
    let mut cluster = Cluster::at_rest();
    let disk = cluster.kill(1);
    let all = |cluster: &Cluster, isr: usize| {
        (0..PARTITIONS).map(|index| cluster.known(2, index)).all(|it| it.isr.len() == isr)
    };
    cluster.wait("another leads", |cluster| all(cluster, 2));
    cluster.rest();
    assert_eq!(cluster.at_once(|| cluster.produce(2, "x", ALL)), (ErrorCode::NONE, 0));
    cluster.start(1, disk);
    cluster.wait("the ISRs are whole", |cluster| all(cluster, 3));
    cluster.rest();
    assert_eq!(cluster.at_once(|| cluster.produce(2, "y", ALL)), (ErrorCode::NONE, 1));
}

#[test]
fn a_log_start_that_retention_moves_reaches_idle_followers_within_a_long_poll() {
    let cluster = Cluster::at_rest();

    for offset in 0..4 {
        assert_eq!(cluster.produce(1, "x", ALL), (ErrorCode::NONE, offset));
        cluster.rest();

        let start = Offset::new(offset + 1);
        let leader = cluster.replica(1).unwrap();
        leader.keep(|log| log.increment_log_start_offset(start)).unwrap().unwrap();
        cluster.simulation.run_for(Duration::from_millis(600)).unwrap();

        assert_eq!(cluster.replica(2).unwrap().offsets().unwrap().log_start, start);
    }
}
