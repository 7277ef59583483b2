//! Tests of brokers that restart with a missing or empty disk, or after the controller lost its
//! own. Replaying old metadata must not change their data.

use super::replication::ALL;
use super::{Arc, BrokerId, CONTROLLER, Cluster, Duration, ErrorCode, start, wire};
use crate::tests::data_path::{fetch, partition, values};
use crate::tests::support::{eligible_replicas_on, formatted};
use keld_env::Disk as _;
use keld_env::sim::SimDisk;
use keld_log::{LogDirectory, MetaProperties};
use keld_types::{ClusterId, DirectoryId, Uuid};
use std::path::Path;

/// The config for a broker with two log directories. The first is cordoned, so the second takes all
/// partitions.
fn two_disks(_: i32) -> Vec<(&'static str, String)> {
    vec![("log.dirs", "/data,/more".into()), ("cordoned.log.dirs", "/data".into())]
}

fn format_more(disk: &SimDisk, id: i32, number: u64) {
    let meta = MetaProperties {
        cluster_id: ClusterId::new("qJ8oL0l0RkCkKmSvbSjSZQ"),
        node_id: BrokerId::new(id),
        directory_id: Some(DirectoryId::new(Uuid::from_parts(u64::try_from(id).unwrap(), number))),
    };
    LogDirectory::format(disk, Path::new("/more"), &meta).unwrap();
}

/// Replaces the second log directory of broker `id` with an empty one, as after a disk replacement.
fn lose_disk(disk: &SimDisk, id: i32, number: u64) {
    disk.rename(Path::new("/more"), Path::new("/away")).unwrap();
    format_more(disk, id, number);
}

fn bring_back(disk: &SimDisk) {
    disk.remove_dir_all(Path::new("/more")).unwrap();
    disk.rename(Path::new("/away"), Path::new("/more")).unwrap();
}

/// Starts two brokers with two log directories each. `elr` enables eligible leader replicas
/// (KIP-966).
pub(super) fn pair(elr: bool) -> Cluster {
    let mut cluster = Cluster::with(0, two_disks);
    for id in [1, 2] {
        let disk = formatted(id);
        format_more(&disk, id, 7);
        cluster.start(id, disk);
    }
    cluster.wait("both are active", |cluster| cluster.active() == [1, 2]);
    if elr {
        let request = eligible_replicas_on();
        assert_eq!(cluster.ask(1, request, 1).error_code, ErrorCode::NONE);
    }
    cluster
}

impl Cluster {
    /// The records of `t-0` as a client reads them from its leader.
    pub(super) fn values(&self, broker: i32) -> Vec<String> {
        values(&self.ask(broker, fetch("t", vec![partition(0, 0)]), 11), 0, 0)
    }

    pub(super) fn leader(&self) -> i32 {
        self.partition(&self.controller.1, 0).unwrap().leader.get()
    }

    #[track_caller]
    pub(super) fn nobody_leads(&self) {
        for _ in 0..100 {
            self.simulation.run_for(Duration::from_millis(50)).unwrap();
            assert_eq!(self.leader(), -1);
        }
    }
}

#[test]
fn no_leader_is_elected_until_the_last_leaders_lost_disk_is_back() {
    for elr in [false, true] {
        waits_for_the_good_copy(pair(elr));
    }
}

fn waits_for_the_good_copy(mut cluster: Cluster) {
    cluster.create(1, &[&[1, 2]]);
    assert_eq!(cluster.produce(1, "both have it", ALL).0, ErrorCode::NONE);
    let second = cluster.stop(2);
    assert_eq!(cluster.produce(1, "only one has it", ALL).0, ErrorCode::NONE);
    let first = cluster.stop(1);
    lose_disk(&first, 1, 8);
    cluster.start(1, first);
    cluster.wait("it is back", |cluster| cluster.active() == [1]);
    cluster.nobody_leads();
    cluster.start(2, second);
    cluster.wait("both are back", |cluster| cluster.active() == [1, 2]);
    cluster.nobody_leads();
    let first = cluster.stop(1);
    bring_back(&first);
    cluster.start(1, first);
    cluster.wait("it leads again", |cluster| cluster.leader() == 1);
    cluster.wait_isr(1, &[1, 2]);
    assert_eq!(cluster.values(1), ["both have it", "only one has it"]);
}

#[test]
fn a_new_disk_is_refilled_from_the_intact_replica_and_the_old_disk_cannot_lead() {
    for elr in [false, true] {
        fills_the_new_disk(pair(elr));
    }
}

fn fills_the_new_disk(mut cluster: Cluster) {
    cluster.create(1, &[&[1, 2]]);
    assert_eq!(cluster.produce(1, "one", ALL).0, ErrorCode::NONE);
    let first = cluster.stop(1);
    lose_disk(&first, 1, 8);
    cluster.start(1, first);
    cluster.wait_isr(2, &[1, 2]);
    assert_eq!(cluster.values(2), ["one"]);
    let second = cluster.stop(2);
    cluster.wait("the new disk leads", |cluster| cluster.leader() == 1);
    assert_eq!(cluster.produce(1, "two", ALL).0, ErrorCode::NONE);
    // Swap the disks back. The old one lacks a record.
    let first = cluster.stop(1);
    first.rename(Path::new("/more"), Path::new("/new")).unwrap();
    first.rename(Path::new("/away"), Path::new("/more")).unwrap();
    cluster.start(1, first);
    cluster.wait("it is back", |cluster| cluster.active() == [1]);
    cluster.nobody_leads();
    cluster.start(2, second);
    cluster.wait("both are back", |cluster| cluster.active() == [1, 2]);
    cluster.nobody_leads();
    let first = cluster.stop(1);
    first.remove_dir_all(Path::new("/more")).unwrap();
    first.rename(Path::new("/new"), Path::new("/more")).unwrap();
    cluster.start(1, first);
    cluster.wait("it leads again", |cluster| cluster.leader() == 1);
    assert_eq!(cluster.values(1), ["one", "two"]);
}

/// A partition whose disk is lost starts over when an operator requests an unclean leader election.
#[test]
fn an_unclean_election_restarts_a_lost_partition_at_offset_zero() {
    let mut cluster = pair(true);
    cluster.create(1, &[&[1]]);
    assert_eq!(cluster.produce(1, "lost", ALL).0, ErrorCode::NONE);
    let first = cluster.stop(1);
    lose_disk(&first, 1, 8);
    cluster.start(1, first);
    cluster.wait("it is back", |cluster| cluster.active() == [1, 2]);
    cluster.nobody_leads();
    let request = wire::ElectLeadersRequest {
        election_type: 1,
        topic_partitions: Some(vec![wire::elect_leaders_request::TopicPartitions {
            topic: "t".into(),
            partitions: vec![0],
            ..Default::default()
        }]),
        timeout_ms: 5000,
        ..Default::default()
    };
    let answer = cluster.ask(2, request, 2);
    let result = &answer.replica_election_results[0].partition_result[0];
    assert_eq!(result.error_code, ErrorCode::NONE, "{:?}", result.error_message);
    cluster.wait("it leads", |cluster| cluster.known(1, 0).leader == BrokerId::new(1));
    assert_eq!(cluster.produce(1, "new", ALL), (ErrorCode::NONE, 0));
    assert_eq!(cluster.values(1), ["new"]);
}

/// Tests that a starting broker's data is unchanged while it replays old metadata. In that metadata
/// its partition had another topic id, and was assigned to another broker for a while.
#[test]
fn replaying_old_metadata_at_startup_keeps_the_partition_data() {
    let mut cluster = Cluster::new(2);
    cluster.create(1, &[&[1]]);
    let delete = wire::DeleteTopicsRequest {
        topics: vec![wire::delete_topics_request::DeleteTopicState {
            name: Some("t".into()),
            ..Default::default()
        }],
        timeout_ms: 5000,
        ..Default::default()
    };
    assert_eq!(cluster.ask(1, delete, 6).responses[0].error_code, ErrorCode::NONE);
    cluster.wait("it is gone", |cluster| cluster.partition(&cluster.brokers[&1].1, 0).is_none());
    cluster.create(1, &[&[2]]);
    cluster.reassign(&[1]);
    cluster.wait("it came", |cluster| cluster.known(1, 0).replicas == [BrokerId::new(1)]);
    assert_eq!(cluster.produce(1, "first", ALL).0, ErrorCode::NONE);
    for _ in 0..2 {
        let disk = cluster.kill(1);
        cluster.start(1, disk);
        cluster.wait("it leads again", |cluster| cluster.known(2, 0).leader == BrokerId::new(1));
        cluster.wait("it knows", |cluster| {
            let known = cluster.partition(&cluster.brokers[&1].1, 0);
            known.is_some_and(|known| known.leader == BrokerId::new(1))
        });
        assert_eq!(cluster.values(1), ["first"]);
    }
}

/// The only controller restarts with an empty disk while the brokers keep their partitions.
#[test]
fn brokers_keep_their_partitions_when_the_controllers_lost_the_metadata() {
    let mut cluster = Cluster::new(2);
    cluster.create(1, &[&[1, 2]]);
    assert_eq!(cluster.produce(1, "kept", ALL).0, ErrorCode::NONE);
    let disks = [(1, cluster.stop(1)), (2, cluster.stop(2))];
    let held =
        |disk: &SimDisk| disk.content(Path::new("/data/t-0/00000000000000000000.log")).unwrap();
    let before: Vec<_> = disks.iter().map(|(_, disk)| held(disk)).collect();
    let gone = (cluster.simulation.process("gone"), Arc::clone(&cluster.controller.1));
    drop(std::mem::replace(&mut cluster.controller, gone).0.kill());
    let empty = formatted(CONTROLLER);
    cluster.controller = start(&mut cluster.simulation, CONTROLLER, empty, |_| Vec::new());
    for ((id, disk), before) in disks.into_iter().zip(before) {
        cluster.start(id, disk);
        cluster.simulation.run_for(Duration::from_secs(90)).unwrap();
        assert!(held(cluster.brokers[&id].0.disk()) == before);
    }
}
