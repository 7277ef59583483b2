//! Tests that replicas on hung, full and failed disks give way to the others.

use super::replication::{ALL, produce_request};
use super::{Arc, BrokerId, Cluster, Duration, ErrorCode, Node, host, properties, wire};
use crate::tests::data_path::named;
use crate::tests::simulation::disk_and_clock::Machine;
use crate::tests::support::{batch, formatted, topic_on};
use keld_env::Disk as _;
use keld_log::{LogDirectory, MetaProperties};
use keld_types::{ClusterId, DirectoryId, TopicName, Uuid};
use std::path::Path;

const HANG: Duration = Duration::from_secs(20);

/// Three brokers whose disks can be slowed down, with a topic that broker 1 leads.
fn cluster(min_isr: &str) -> (Cluster, [Arc<Machine>; 3]) {
    let mut cluster = Cluster::new(0);
    let machines = [1, 2, 3].map(|id| {
        let machine = Arc::new(Machine::default());
        let process = cluster.simulation.process_on(&host(id), formatted(id));
        let starting = Node::start(properties(id), machine.env(&process));
        let node = cluster.simulation.run(&process, starting).unwrap().unwrap();
        cluster.brokers.insert(id, (process, node));
        machine
    });
    cluster.wait("all are active", |cluster| cluster.active().len() == 3);
    cluster.create_with(&[("min.insync.replicas", min_isr)]);
    assert_eq!(cluster.produce(1, "first", ALL).0, ErrorCode::NONE);
    cluster.run_for(2_000);
    (cluster, machines)
}

impl Cluster {
    fn isr(&self) -> Vec<BrokerId> {
        self.partition(&self.controller.1, 0).unwrap().isr
    }

    pub(super) fn fill_disk(&self, broker: i32) {
        let space = self.disk(broker).space(Path::new("/data")).unwrap();
        self.disk(broker).set_capacity(space.total_bytes - space.usable_bytes + (32 << 10));
    }
}

#[test]
fn a_leader_on_a_hung_disk_is_replaced_within_ten_seconds_and_returns() {
    let (cluster, machines) = cluster("2");
    machines[0].slow_sync(HANG);
    let began = cluster.now();
    assert_eq!(cluster.produce(1, "stuck", ALL).0, ErrorCode::NOT_LEADER_OR_FOLLOWER);
    cluster.run_for(100);
    assert_eq!(cluster.produce(2, "taken", ALL).0, ErrorCode::NONE);
    assert!(cluster.now() - began < Duration::from_secs(10), "{:?}", cluster.now() - began);

    machines[0].slow_sync(Duration::ZERO);
    cluster.wait_isr(2, &[1, 2, 3]);
}

#[test]
fn writes_do_not_wait_for_a_follower_on_a_hung_disk() {
    let (cluster, machines) = cluster("2");
    machines[2].slow_sync(HANG);
    let began = cluster.now();
    assert_eq!(cluster.produce(1, "delayed", ALL).0, ErrorCode::NONE);
    assert!(cluster.now() - began < Duration::from_secs(10), "{:?}", cluster.now() - began);
    assert_eq!(cluster.isr().len(), 2);
}

#[test]
fn a_new_leader_epoch_does_not_make_a_follower_report_unsynced_records() {
    let (cluster, machines) = cluster("2");
    machines[2].slow_sync(Duration::from_secs(2));
    assert_eq!(cluster.produce(1, "unsynced", 1), (ErrorCode::NONE, 1));
    cluster.run_for(100);

    // The end of a reassignment, for example, raises the epoch and keeps the leader.
    let mut registration = cluster.known(1, 0);
    registration.leader_epoch = keld_types::LeaderEpoch::new(registration.leader_epoch.get() + 1);
    for id in [1, 2, 3] {
        let replica = cluster.replica(id).unwrap();
        cluster.node(id).fetchers.follow(&replica, replica.apply(&registration));
    }
    cluster.run_for(500);

    let committed = |it: &Cluster| it.replica(1).unwrap().offsets().unwrap().high_watermark.get();
    assert_eq!(committed(&cluster), 1);
    cluster.wait("the sync ends", |cluster| committed(cluster) == 2);
}

#[test]
fn a_replicated_topic_does_not_wait_for_a_followers_sync_of_another_topic() {
    let (cluster, machines) = cluster("2");
    let mut create = topic_on([&[1, 2, 3][..]].into_iter());
    create.topics[0].name = "quotes".into();
    create.topics[0].configs.push(wire::create_topics_request::CreatableTopicConfig {
        name: "keld.durability".into(),
        value: Some("replicated".into()),
        ..Default::default()
    });
    assert_eq!(cluster.ask(1, create, 7).topics[0].error_code, ErrorCode::NONE);
    cluster.run_for(2_000);

    machines[2].slow_sync(Duration::from_secs(3));
    assert_eq!(cluster.produce(1, "syncing", 1).0, ErrorCode::NONE);
    cluster.run_for(100);
    let began = cluster.now();
    let response = cluster.ask(1, named("quotes", batch(&["quick"])), 9);

    assert_eq!(response.responses[0].partition_responses[0].error_code, ErrorCode::NONE);
    assert!(cluster.now() - began < Duration::from_millis(100), "{:?}", cluster.now() - began);
}

#[test]
fn a_repair_that_hangs_delays_no_other_log_directory() {
    let mut cluster = Cluster::new(1);
    let disk = formatted(2);
    let meta = MetaProperties {
        cluster_id: ClusterId::new("qJ8oL0l0RkCkKmSvbSjSZQ"),
        node_id: BrokerId::new(2),
        directory_id: Some(DirectoryId::new(Uuid::from_parts(2, 7))),
    };
    LogDirectory::format(&disk, Path::new("/more"), &meta).unwrap();
    let mut options = properties(2);
    options.set("log.dirs", "/data,/more");
    options.set("keld.scrub.interval.ms", "5000");
    let machine = Arc::new(Machine::default());
    let process = cluster.simulation.process_on(&host(2), disk);
    let starting = Node::start(options, machine.env(&process));
    let node = cluster.simulation.run(&process, starting).unwrap().unwrap();
    cluster.brokers.insert(2, (process, node));
    cluster.wait("both are active", |cluster| cluster.active().len() == 2);

    cluster.create(1, &[&[1, 2], &[1, 2]]);
    for index in [0, 1] {
        let mut request = produce_request("value", ALL);
        request.topic_data[0].partition_data[0].index = index;
        let response = cluster.ask(1, request, 9);
        assert_eq!(response.responses[0].partition_responses[0].error_code, ErrorCode::NONE);
    }
    cluster.run_for(2_000);

    machine.hang_next_repair();
    let mut segments = Vec::new();
    for replica in cluster.node(2).partitions.partitions() {
        let dir = replica.log_dir().unwrap().join(replica.topic_partition().to_string());
        let path = dir.join("00000000000000000000.log");
        segments.push((cluster.disk(2).content(&path).unwrap(), path.clone()));
        cluster.disk(2).flip_bits(&path, 65, 1).unwrap();
    }
    cluster.wait("one of the replicas is repaired", |cluster| {
        segments.iter().any(|(intact, path)| cluster.disk(2).content(path).unwrap() == *intact)
    });
}

#[test]
fn a_slow_disk_keeps_its_leadership() {
    let (cluster, machines) = cluster("2");
    machines[0].slow_sync(Duration::from_secs(4));
    for _ in 0..10 {
        assert_eq!(cluster.produce(1, "slow", ALL).0, ErrorCode::NONE);
    }
    assert_eq!(cluster.known(1, 0).partition_epoch.get(), 0);
}

#[test]
fn the_last_replica_stays_when_all_disks_hang() {
    let (cluster, machines) = cluster("1");
    machines.iter().for_each(|machine| machine.slow_sync(HANG));
    assert_eq!(cluster.produce(1, "stuck", 1).0, ErrorCode::NONE);
    for _ in 0..150 {
        cluster.run_for(100);
        assert_ne!(cluster.leader(), -1);
    }
    assert_eq!(cluster.isr().len(), 1);

    machines.iter().for_each(|machine| machine.slow_sync(Duration::ZERO));
    cluster.wait_isr(1, &[1, 2, 3]);
}

#[test]
fn full_disks_give_way_only_while_enough_replicas_remain() {
    let (cluster, _) = cluster("2");
    cluster.fill_disk(1);
    cluster.wait_isr(2, &[2, 3]);
    assert_eq!(cluster.produce(2, "taken", ALL).0, ErrorCode::NONE);
    cluster.fill_disk(3);
    cluster.run_for(10_000);
    assert_eq!(cluster.isr().len(), 2);

    [1, 3].into_iter().for_each(|id| cluster.disk(id).set_capacity(1 << 40));
    cluster.wait_isr(2, &[1, 2, 3]);
}

#[test]
fn a_nearly_full_broker_gets_new_partitions_only_if_the_others_are_too_few() {
    let (cluster, _) = cluster("1");
    cluster.disk(3).replace_file(Path::new("/data/other"), &vec![1; 2 << 20]).unwrap();
    cluster.fill_disk(3);
    cluster.run_for(5_000);
    for (name, replication_factor, expected) in [("pairs", 2, 0), ("triples", 3, 6)] {
        let mut request = topic_on(std::iter::empty());
        request.topics[0] = wire::create_topics_request::CreatableTopic {
            name: name.into(),
            num_partitions: 6,
            replication_factor,
            ..Default::default()
        };
        assert_eq!(cluster.ask(1, request, 7).topics[0].error_code, ErrorCode::NONE);
        let image = cluster.controller.1.image();
        let partitions = image.topic(&TopicName::new(name)).unwrap().partitions.values();
        assert_eq!(
            partitions.filter(|it| it.replicas.contains(&BrokerId::new(3))).count(),
            expected
        );
    }
}

#[test]
fn writes_wait_less_than_two_seconds_for_a_follower_whose_disk_failed() {
    let options = |id| match id {
        3 => vec![("log.dirs", "/data,/more".into()), ("cordoned.log.dirs", "/data".into())],
        _ => Vec::new(),
    };
    let mut cluster = Cluster::with(2, options);
    let disk = formatted(3);
    let meta = MetaProperties {
        cluster_id: ClusterId::new("qJ8oL0l0RkCkKmSvbSjSZQ"),
        node_id: BrokerId::new(3),
        directory_id: Some(DirectoryId::new(Uuid::from_parts(3, 7))),
    };
    LogDirectory::format(&disk, Path::new("/more"), &meta).unwrap();
    cluster.start(3, disk);
    cluster.wait("all are active", |cluster| cluster.active().len() == 3);
    cluster.create_with(&[("min.insync.replicas", "2")]);
    assert_eq!(cluster.produce(1, "first", ALL).0, ErrorCode::NONE);
    cluster.run_for(1_000);

    let failed = cluster.node(3).logs.dir_of(Path::new("/more")).unwrap();
    failed.directory.as_ref().unwrap().mark_offline();
    let began = cluster.now();
    assert_eq!(cluster.produce(1, "second", ALL).0, ErrorCode::NONE);
    assert!(cluster.now() - began < Duration::from_secs(2), "{:?}", cluster.now() - began);
}
