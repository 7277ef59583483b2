//! Tests that records which one replica has lost come back from another, and that no consumer or
//! follower passes them meanwhile.

use super::repair::{compacting, tombstones, write};
use super::{Cluster, wire};
use crate::tests::data_path::{fetch, partition};
use keld_env::sim::SimDisk;
use keld_env::{Disk as _, OpenMode};
use keld_types::Offset;
use std::path::{Path, PathBuf};

const RECORDS: i64 = 5;

fn segment(base: i64) -> PathBuf {
    format!("/data/t-0/{base:020}.log").into()
}

/// Rolls before each record of `fill`. A replay of the journal would restore bytes by itself.
fn rolling(_: i32) -> Vec<(&'static str, String)> {
    vec![("log.roll.ms", "500".to_owned()), ("keld.journal.bytes", "0".to_owned())]
}

/// Writes one record per second, and lets the brokers checkpoint.
fn fill(cluster: &Cluster) {
    for number in 0..RECORDS {
        write(cluster, &number.to_string(), Some("value"));
        cluster.run_for(1000);
    }
    cluster.run_for(6000);
}

/// The offsets that a consumer gets from `broker`, or `None` if it meets an error or a corrupt batch.
fn offsets(cluster: &Cluster, broker: i32) -> Option<Vec<i64>> {
    let mut found = Vec::new();
    let mut next = 0;
    loop {
        let response = cluster.ask(broker, fetch("t", vec![partition(0, next)]), 11);
        let data = response.responses.first()?.partitions.first()?;
        if next == data.high_watermark && data.error_code.is_none() {
            return Some(found);
        }
        let records = data.records.as_ref().filter(|_| data.error_code.is_none())?;
        let before = next;
        for batch in keld_record::batches(records.to_bytes()?) {
            let batch = batch.ok().filter(|batch| batch.verify_crc().is_ok())?;
            found.extend(batch.records().unwrap().map(|record| record.unwrap().offset.get()));
            next = batch.header().next_offset().get();
        }
        (next > before).then_some(())?;
    }
}

/// Waits until every running replica is in sync and serves the first records, and fails if one ever
/// skips any.
#[track_caller]
fn await_repair(cluster: &Cluster) {
    let all: Vec<i64> = (0..RECORDS).collect();
    cluster.wait("every replica is intact and in sync", |cluster| {
        let is_whole = |id: &i32| {
            let found = offsets(cluster, *id).unwrap_or_default();
            let is_prefix = found.iter().zip(0..).all(|(found, expected)| *found == expected);
            assert!(is_prefix, "broker {id} serves {found:?}");
            found.starts_with(&all) && cluster.node(*id).troubled_partitions().is_empty()
        };
        let known = cluster.partition(&cluster.controller.1, 0);
        cluster.brokers.keys().all(is_whole)
            && known.is_some_and(|known| known.isr.len() == cluster.brokers.len())
    });
}

fn check_health(cluster: &Cluster, broker: i32) {
    cluster.ask(broker, wire::DescribeLogDirsRequest { topics: None, ..Default::default() }, 4);
}

fn shorten(disk: &SimDisk, path: &Path) {
    let length = disk.content(path).unwrap().len() as u64;
    disk.open(path, OpenMode::Write).unwrap().truncate(length - 3).unwrap();
}

fn flip_last_value(disk: &SimDisk, path: &Path) {
    let length = disk.content(path).unwrap().len() as u64;
    disk.flip_bits(path, length - 2, 1).unwrap();
}

#[test]
fn a_leaders_oldest_segment_comes_back_and_the_followers_keep_theirs() {
    let mut cluster = Cluster::with(2, rolling);
    cluster.create(1, &[&[1, 2]]);
    fill(&cluster);
    cluster.disk(1).remove_file(&segment(0)).unwrap();
    check_health(&cluster, 1);
    await_repair(&cluster);
    assert_eq!(cluster.leader(), 2, "the leader steps aside");

    // Without a clean shutdown, only the checkpoint shows that the log began earlier.
    let disk = cluster.kill(2);
    disk.remove_file(&segment(0)).unwrap();
    cluster.start(2, disk);
    await_repair(&cluster);
}

#[test]
fn a_loss_is_not_accepted_while_a_replica_that_may_have_the_records_is_down() {
    let mut cluster = Cluster::with(2, rolling);
    cluster.create(1, &[&[1, 2]]);
    fill(&cluster);
    let intact = cluster.stop(2);
    cluster.disk(1).remove_file(&segment(0)).unwrap();
    shorten(cluster.disk(1), &segment(2));
    check_health(&cluster, 1);

    cluster.run_for(10_000);
    assert_eq!(offsets(&cluster, 1), None);
    assert_eq!(cluster.replica(1).unwrap().offsets().unwrap().log_start, Offset::ZERO);
    write(&cluster, "still", Some("writable"));

    cluster.start(2, intact);
    await_repair(&cluster);
}

#[test]
fn a_removed_partition_directory_is_copied_again() {
    let cluster = Cluster::with(2, rolling);
    cluster.create(1, &[&[1, 2]]);
    fill(&cluster);
    cluster.disk(1).remove_dir_all(Path::new("/data/t-0")).unwrap();
    check_health(&cluster, 1);
    await_repair(&cluster);
    assert_eq!(cluster.leader(), 2);
    assert!(cluster.disk(1).content(Path::new("/data/t-0/partition.metadata")).is_ok());
}

#[test]
fn a_follower_that_meets_a_corrupt_batch_does_not_wait_for_the_scrub() {
    let mut cluster = Cluster::with(3, rolling);
    cluster.create(1, &[&[1, 2, 3]]);
    let empty = cluster.stop(3);
    fill(&cluster);
    flip_last_value(cluster.disk(1), &segment(2));

    cluster.start(3, empty);
    await_repair(&cluster);
}

#[test]
fn two_damaged_replicas_elect_a_leader_while_the_third_stays_down() {
    let mut cluster = Cluster::with(3, |_| vec![("keld.journal.bytes", "0".to_owned())]);
    cluster.create_with(&[("min.insync.replicas", "2")]);
    fill(&cluster);
    let [_, second, third] = cluster.outage();
    let size = second.content(&segment(0)).unwrap().len() as u64 / 5;
    for (id, disk) in [(2, second), (3, third)] {
        disk.flip_bits(&segment(0), id as u64 * size - 2, 1).unwrap();
        cluster.start(id, disk);
    }
    await_repair(&cluster);
}

#[test]
fn a_loss_that_a_peer_has_not_noticed_is_not_taken_for_compaction() {
    let mut cluster = Cluster::with(3, |id| {
        let mut options = rolling(id);
        options.push(("log.cleanup.policy", "compact".to_owned()));
        options.push(("log.cleaner.min.compaction.lag.ms", "3600000".to_owned()));
        options
    });
    cluster.create(1, &[&[1, 2, 3]]);
    fill(&cluster);
    let intact = cluster.disk(3).content(&segment(2)).unwrap();
    let disk = cluster.kill(2);
    disk.remove_file(&segment(2)).unwrap();
    cluster.wait("it has left the ISR", |cluster| cluster.known(1, 0).isr.len() == 2);
    cluster.start(2, disk);
    cluster.wait("it is in sync again", |cluster| cluster.known(1, 0).isr.len() == 3);

    cluster.disk(1).remove_file(&segment(2)).unwrap();
    check_health(&cluster, 1);
    cluster.wait("broker 3 has supplied the segment", |cluster| {
        cluster.disk(1).content(&segment(2)).is_ok_and(|found| found == intact)
    });
}

/// Only broker 1 compacts.
fn compacting_first(id: i32) -> Vec<(&'static str, String)> {
    let mut options = compacting(id);
    options.push(("keld.journal.bytes", "0".to_owned()));
    options.push(("keld.scrub.interval.ms", "5000".to_owned()));
    if id != 1 {
        options.push(("log.cleaner.min.cleanable.ratio", "1".to_owned()));
    }
    options
}

#[test]
fn two_replicas_that_were_compacted_differently_repair_each_other() {
    let cluster = Cluster::with(2, compacting_first);
    cluster.create(1, &[&[1, 2]]);
    let records = [
        ("deleted", Some("value")),
        ("kept", Some("value")),
        ("deleted", None),
        ("replaced", Some("old")),
        ("replaced", Some("new")),
    ];
    for (key, value) in records.into_iter().chain([("other", Some("value")); 5]) {
        write(&cluster, key, value);
        cluster.run_for(1000);
    }
    assert_eq!(tombstones(&cluster, 1), [true], "the other replica still has the deleted value");
    assert_eq!(tombstones(&cluster, 2), [false, true]);

    // Broker 1 loses the records up to "kept". Broker 2 loses one that broker 1 has compacted away,
    // and one that it has kept.
    cluster.disk(1).flip_bits(&segment(0), 65, 1).unwrap();
    flip_last_value(cluster.disk(2), &segment(3));
    shorten(cluster.disk(2), &segment(4));
    cluster.wait("both replicas are intact", |cluster| {
        [1, 2].into_iter().all(|id| {
            let found = offsets(cluster, id).unwrap_or_default();
            [1, 2, 4].iter().all(|offset| found.contains(offset))
                && cluster.node(id).troubled_partitions().is_empty()
        })
    });
    assert!(!offsets(&cluster, 2).unwrap().contains(&3), "broker 2 has the compacted range");
    for id in [1, 2] {
        assert_eq!(tombstones(&cluster, id).last(), Some(&true), "broker {id}");
    }
}
