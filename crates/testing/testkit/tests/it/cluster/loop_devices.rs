//! A frozen file system, a bad byte and a power cut, on loop devices. These tests need root.

mod loop_disk;

use super::{Stage, create, ok};
use crate::raw_requests;
use crate::support::unique;
use keld_testkit::{ClusterPlan, eventually, now_ms};
use loop_disk::{LoopDisk, run};
use std::fs;
use std::process::Command;

/// The length of a record batch's header.
const HEADER_BYTES: usize = 61;

/// Moves the log directory of the stopped node `id` to `disk`, and leaves a link in its place.
fn move_log_dir(stage: &Stage, id: i32, disk: &LoopDisk) {
    let from = stage.cluster.node(id).log_dir();
    let to = disk.path().join(id.to_string());
    run(Command::new("mv").arg(&from).arg(&to));
    run(Command::new("sync").arg("--file-system").arg(&to));
    std::os::unix::fs::symlink(to, from).expect("a link");
}

#[test]
fn a_frozen_disk_stops_neither_the_other_disk_nor_the_voter() {
    let disk = LoopDisk::new();
    let other = tempfile::tempdir().expect("a directory");
    let other_dir = other.path().join("data").display().to_string();
    let plan = ClusterPlan::keld(3)
        .with("broker.session.timeout.ms", "30000")
        .with("replica.lag.time.max.ms", "60000")
        .with_node_option(1, "metadata.log.dir", &other_dir)
        .with_node_option(1, "keld.disk.write.timeout.ms", "1000");
    let mut stage = Stage::start(plan);

    stage.cluster.stop(1);
    move_log_dir(&stage, 1, &disk);
    let node = stage.cluster.node_mut(1);
    let frozen_dir = node.log_dir().display().to_string();
    ok(node.set_property("log.dirs", &format!("{frozen_dir},{other_dir}")));
    ok(node.set_property("cordoned.log.dirs", &frozen_dir));
    stage.cluster.restart(1);
    stage.await_in_sync(1, true);
    // Node 1 leads a partition on the disk that freezes.
    let leader = stage.leader(0);
    stage.cluster.stop(leader);
    stage.cluster.restart(leader);
    stage.cluster.await_in_sync(&stage.topic);
    assert_eq!(stage.leader(0), 1);

    let unaffected = unique("unaffected");
    create(&stage.cluster, &unaffected, &[vec![1]], &[]);
    let address = stage.cluster.node(1).bootstrap();
    let write = |topic: &str| {
        eventually("the other disk takes a record", || {
            match raw_requests::produce(&address, topic, raw_requests::batch_at(now_ms(), 100)).0 {
                0 => Ok(()),
                code => Err(format!("error {code}")),
            }
        });
    };
    write(&unaffected);

    let frozen = disk.freeze();
    stage.await_other_leader(0, 1);
    stage.await_in_sync(1, false);
    stage.flows();
    write(&unaffected);

    // Without node 2, no topic is created unless node 1 votes.
    stage.cluster.stop(2);
    let created = unique("created");
    create(&stage.cluster, &created, &[vec![1]], &[]);
    write(&created);
    stage.cluster.restart(2);
    let state = &ok(stage.cluster.partitions(&unaffected))[0];
    assert_eq!((state.leader, state.leader_epoch), (1, 0), "node 1 was fenced");

    drop(frozen);
    stage.await_in_sync(1, true);
    stage.finish();
}

#[test]
fn a_bad_byte_on_the_device_is_found_and_repaired() {
    let mut disk = LoopDisk::new();
    let mut stage = Stage::start(ClusterPlan::keld(3).with("keld.scrub.interval.ms", "1000"));
    stage.cluster.stop(2);
    move_log_dir(&stage, 2, &disk);

    let intact = ok(stage.cluster.log_bytes(2, &stage.topic, 0));
    disk.flip_bit(&intact[..HEADER_BYTES], HEADER_BYTES + 5);
    assert_ne!(ok(stage.cluster.log_bytes(2, &stage.topic, 0)), intact);

    stage.cluster.restart(2);
    stage.await_in_sync(2, true);
    stage.finish();
}

#[test]
fn a_power_cut_of_all_nodes_loses_no_acknowledged_record() {
    let mut disk = LoopDisk::new();
    let mut stage = Stage::start(ClusterPlan::keld(3));
    for id in 1..=3 {
        stage.cluster.stop(id);
        move_log_dir(&stage, id, &disk);
        stage.cluster.restart(id);
        stage.await_in_sync(id, true);
    }
    stage.flows();

    (1..=3).for_each(|id| stage.cluster.kill(id));
    let unsynced = disk.path().join("unsynced");
    fs::write(&unsynced, "only in the page cache").expect("is written");
    disk.cut_power();
    assert!(fs::read(&unsynced).unwrap_or_default().is_empty(), "the cut discards nothing");

    stage.cluster.restart_all(&[1, 2, 3]);
    stage.finish();
}

#[test]
fn a_disk_returns_from_a_power_cut_while_its_old_mount_is_in_use() {
    let mut disk = LoopDisk::new();
    let path = disk.path().join("synced");
    fs::write(&path, "on the device").expect("is written");
    let open_file = fs::File::open(&path).expect("opens");
    open_file.sync_all().expect("is synced");

    disk.cut_power();

    assert_eq!(fs::read_to_string(&path).expect("is read"), "on the device");
}
