//! Tests that replicas agree again after corruption, a long absence or a crash.

use super::replication::{ALL, produce_request};
use super::{Cluster, ErrorCode, wire};
use crate::tests::data_path::{fetch, partition};
use keld_env::sim::{SimDisk, WALL_START_MS};
use keld_record::{BatchBuilder, Compression};
use keld_types::Offset;
use std::path::Path;
use wire::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};

const SEGMENT: &str = "/data/t-0/00000000000000000000.log";
const RECORDS: usize = 10;

fn content(disk: &SimDisk) -> Vec<u8> {
    disk.content(Path::new(SEGMENT)).unwrap_or_default()
}

/// Flips a bit in the record at `offset`, in a log that `fill` wrote.
fn corrupt(disk: &SimDisk, offset: usize) {
    let position = content(disk).len() / RECORDS * (offset + 1) - 2;
    disk.flip_bits(Path::new(SEGMENT), position as u64, 1).unwrap();
}

pub(super) fn write(cluster: &Cluster, key: &str, value: Option<&str>) {
    let now_ms =
        WALL_START_MS + keld_env::Clock::monotonic(cluster.simulation.clock()).as_millis() as i64;
    let mut batch = BatchBuilder::new(Compression::None);
    batch.append(now_ms, Some(key.as_bytes()), value.map(str::as_bytes), &[]).unwrap();
    let mut request = produce_request("", ALL);
    request.topic_data[0].partition_data[0].records = Some(batch.finish().unwrap().into());
    let leader = cluster.partition(&cluster.controller.1, 0).unwrap().leader.get();
    let response = cluster.ask(leader, request, 9);
    assert_eq!(response.responses[0].partition_responses[0].error_code, ErrorCode::NONE);
}

/// Creates the topic on `replicas`, fills it and lets the brokers checkpoint. Returns its bytes.
fn fill(cluster: &Cluster, replicas: &[i32]) -> Vec<u8> {
    cluster.create(1, &[replicas]);
    (0..RECORDS).for_each(|number| write(cluster, &number.to_string(), Some("value")));
    cluster.run_for(12_000);
    content(cluster.disk(1))
}

fn wait_until_intact(cluster: &Cluster, bytes: &[u8]) {
    cluster.wait("every replica is intact and in sync", |cluster| {
        cluster.brokers.iter().all(|(id, (_, node))| {
            content(cluster.disk(*id)) == bytes
                && node.troubled_partitions().is_empty()
                && cluster
                    .partition(node, 0)
                    .is_some_and(|it| it.isr.len() == cluster.brokers.len())
        })
    });
    write(cluster, "next", Some("value"));
}

/// A replay of the journal would restore the corrupt bytes by itself.
fn without_journal(_: i32) -> Vec<(&'static str, String)> {
    vec![("keld.journal.bytes", "0".to_owned())]
}

#[test]
fn a_corrupt_follower_rejoins_only_after_its_repair() {
    let mut cluster = Cluster::with(2, without_journal);
    let bytes = fill(&cluster, &[1, 2]);
    let disk = cluster.kill(2);
    cluster.wait("it has left the ISR", |cluster| cluster.known(1, 0).isr.len() == 1);
    corrupt(&disk, 4);
    // The leader cannot supply the record for now.
    corrupt(cluster.disk(1), 4);

    cluster.start(2, disk);
    cluster.run_for(10_000);
    assert_eq!(cluster.known(1, 0).isr.len(), 1);
    assert_eq!(cluster.node(2).troubled_partitions().len(), 1);
    assert_eq!(content(cluster.disk(2)).len(), bytes.len(), "nothing is truncated");

    corrupt(cluster.disk(1), 4);
    wait_until_intact(&cluster, &bytes);
}

#[test]
fn two_replicas_with_damage_in_different_places_repair_each_other() {
    let mut cluster = Cluster::with(2, without_journal);
    let bytes = fill(&cluster, &[1, 2]);
    let disks = [(2, 2), (1, 7)].map(|(id, offset)| {
        let disk = cluster.kill(id);
        corrupt(&disk, offset);
        (id, disk)
    });
    disks.into_iter().for_each(|(id, disk)| cluster.start(id, disk));
    wait_until_intact(&cluster, &bytes);
}

#[test]
fn two_replicas_that_lack_different_bytes_repair_each_other() {
    use keld_env::Disk as _;
    for is_restarted in [false, true] {
        let mut cluster = Cluster::with(2, without_journal);
        let bytes = fill(&cluster, &[1, 2]);
        let size = bytes.len() / RECORDS;
        let follower = cluster.kill(2);
        cluster.wait("it has left the ISR", |cluster| cluster.known(1, 0).isr.len() == 1);

        // No batch fits the follower's gap, and only the follower has the leader's last records.
        let with_gap = [&bytes[..3 * size - 9], &bytes[3 * size..]].concat();
        follower.replace_file(Path::new(SEGMENT), &with_gap).unwrap();
        let file = cluster.disk(1).open(Path::new(SEGMENT), keld_env::OpenMode::Write).unwrap();
        file.truncate(7 * size as u64 + 5).unwrap();
        if is_restarted {
            let leader = cluster.kill(1);
            cluster.start(1, leader);
            cluster.wait("it is back", |cluster| cluster.active() == [1]);
        }

        cluster.start(2, follower);
        wait_until_intact(&cluster, &bytes);
    }
}

#[test]
fn a_leader_that_lost_its_segment_steps_aside_and_copies_it_again() {
    let cluster = Cluster::new(3);
    let bytes = fill(&cluster, &[1, 2, 3]);
    keld_env::Disk::remove_file(cluster.disk(1), Path::new(SEGMENT)).unwrap();
    cluster.ask(1, wire::DescribeLogDirsRequest { topics: None, ..Default::default() }, 4);
    assert_eq!(cluster.node(1).troubled_partitions().len(), 1);

    cluster.wait("another replica leads", |cluster| cluster.known(2, 0).leader.get() > 1);
    wait_until_intact(&cluster, &bytes);
}

#[test]
fn a_removed_middle_segment_is_copied_again_if_an_in_sync_replica_has_it() {
    let cluster = Cluster::with(2, |_| vec![("log.roll.ms", "500".to_owned())]);
    cluster.create(1, &[&[1, 2]]);
    for _ in 0..4 {
        write(&cluster, "key", Some("value"));
        cluster.run_for(1000);
    }
    let middle = Path::new("/data/t-0/00000000000000000001.log");
    let bytes = cluster.disk(1).content(middle).unwrap();
    let remove = |id: i32| {
        keld_env::Disk::remove_file(cluster.disk(id), middle).unwrap();
        cluster.ask(id, wire::DescribeLogDirsRequest { topics: None, ..Default::default() }, 4);
        assert_eq!(cluster.node(id).troubled_partitions().len(), 1);
    };

    // First the follower, then the leader.
    for id in [2, 1] {
        remove(id);
        cluster.wait("the segment is back", |cluster| {
            cluster.disk(id).content(middle).is_ok_and(|found| found == bytes)
        });
        wait_until_intact(&cluster, &content(cluster.disk(1)));
    }

    // Without another copy, the partition keeps both replicas and accepts writes.
    remove(1);
    remove(2);
    cluster.run_for(10_000);
    assert_eq!(cluster.known(1, 0).isr.len(), 2);
    write(&cluster, "key", Some("value"));
}

#[test]
fn the_scrub_repairs_a_running_leader_and_follower() {
    let cluster = Cluster::with(3, |_| vec![("keld.scrub.interval.ms", "20000".to_owned())]);
    let bytes = fill(&cluster, &[1, 2, 3]);
    for (id, offset) in [(1, 3), (2, 3), (2, 9)] {
        corrupt(cluster.disk(id), offset);
    }
    wait_until_intact(&cluster, &bytes);
}

pub(super) fn compacting(_: i32) -> Vec<(&'static str, String)> {
    let options = [
        ("log.cleanup.policy", "compact"),
        ("log.cleaner.delete.retention.ms", "1000"),
        ("log.cleaner.backoff.ms", "200"),
        ("log.cleaner.min.cleanable.ratio", "0.01"),
        ("log.roll.ms", "500"),
    ];
    options.map(|(name, value)| (name, value.to_owned())).into()
}

/// Writes other keys for several times `delete.retention.ms`, so that the cleaner runs.
fn churn(cluster: &Cluster) {
    for _ in 0..8 {
        write(cluster, "other", Some("value"));
        cluster.run_for(1000);
    }
}

/// For each of a replica's records of the key `deleted`, whether it is a tombstone.
pub(super) fn tombstones(cluster: &Cluster, broker: i32) -> Vec<bool> {
    let end = cluster.replica(broker).unwrap().offsets().unwrap().high_watermark;
    let mut found = Vec::new();
    let mut next = Offset::ZERO;
    while next < end {
        let response = cluster.ask(broker, fetch("t", vec![partition(0, next.get())]), 11);
        let records = response.responses[0].partitions[0].records.as_ref().unwrap();
        let before = next;
        for batch in keld_record::batches(records.to_bytes().unwrap()).map(Result::unwrap) {
            let records = batch.records().unwrap().map(Result::unwrap);
            let deleted = records.filter(|record| record.key.as_deref() == Some(b"deleted"));
            found.extend(deleted.map(|record| record.value.is_none()));
            next = batch.header().next_offset();
        }
        assert!(next > before, "{response:?}");
    }
    found
}

#[test]
fn a_tombstone_is_kept_until_every_replica_has_it() {
    let mut cluster = Cluster::with(3, compacting);
    cluster.create(1, &[&[1, 2, 3]]);
    write(&cluster, "deleted", Some("value"));
    let disk = cluster.stop(3);
    write(&cluster, "deleted", None);
    churn(&cluster);
    for broker in [1, 2] {
        assert_eq!(tombstones(&cluster, broker), [true], "broker {broker}");
    }

    cluster.start(3, disk);
    cluster.wait("it is in sync", |cluster| cluster.known(1, 0).isr.len() == 3);
    churn(&cluster);
    for broker in [1, 2, 3] {
        assert_eq!(tombstones(&cluster, broker), [false; 0], "broker {broker}");
    }
}

#[test]
fn an_acknowledged_delete_records_survives_a_crash_of_every_replica() {
    let mut cluster = Cluster::new(2);
    fill(&cluster, &[1, 2]);
    let partitions = vec![DeleteRecordsPartition { offset: 6, ..Default::default() }];
    let topics = vec![DeleteRecordsTopic { name: "t".into(), partitions, ..Default::default() }];
    let request = wire::DeleteRecordsRequest { topics, timeout_ms: 5000, ..Default::default() };
    assert_eq!(cluster.ask(1, request, 2).topics[0].partitions[0].low_watermark, 6);

    for id in [1, 2] {
        let disk = cluster.kill(id).crashed(keld_env::sim::Crash::PowerLossAll);
        let directory = keld_log::LogDirectory::open(std::sync::Arc::new(disk), "/data".into());
        let log = directory.unwrap().open_log(keld_log::OpenLog {
            partition: keld_types::TopicPartition::new(
                keld_types::TopicName::new("t"),
                keld_types::PartitionIndex::new(0),
            ),
            kind: keld_log::DirectoryKind::Current,
            topic_id: None,
            config: keld_log::LogConfig::default(),
            now_ms: WALL_START_MS,
        });
        assert_eq!(log.unwrap().log_start_offset(), Offset::new(6), "broker {id}");
    }
}

#[test]
fn an_idle_partition_is_compacted_after_the_maximum_lag() {
    let cluster = Cluster::with(2, |id| {
        let mut options = compacting(id);
        options.retain(|(name, _)| *name != "log.roll.ms");
        options.push(("log.cleaner.max.compaction.lag.ms", "20000".to_owned()));
        options
    });
    cluster.create(1, &[&[1, 2]]);
    write(&cluster, "deleted", Some("old"));
    write(&cluster, "deleted", Some("new"));
    cluster.run_for(10_000);
    assert_eq!(tombstones(&cluster, 1), [false, false]);

    cluster.run_for(15_000);
    for broker in [1, 2] {
        assert_eq!(tombstones(&cluster, broker), [false], "broker {broker}");
    }
}

/// Creates the topic while broker 1 has an invalid file in the partition's directory, and returns
/// the file's path.
pub(super) fn create_with_an_invalid_file(cluster: &Cluster, replicas: &[i32]) -> &'static Path {
    use keld_env::Disk as _;
    let path = Path::new("/data/t-0/partition.metadata");
    cluster.disk(1).create_dir_all(Path::new("/data/t-0")).unwrap();
    cluster.disk(1).replace_file(path, b"nonsense").unwrap();
    cluster.create(1, &[replicas]);
    assert_eq!(cluster.node(1).troubled_partitions().len(), 1);
    path
}

#[test]
fn a_replica_that_does_not_open_steps_aside_and_returns_once_it_is_fixed() {
    let cluster = Cluster::new(2);
    let invalid = create_with_an_invalid_file(&cluster, &[1, 2]);
    cluster.wait("the other replica leads", |cluster| cluster.known(2, 0).leader.get() == 2);
    write(&cluster, "key", Some("value"));
    cluster.run_for(25_000);
    assert_eq!(cluster.known(2, 0).isr.len(), 1);

    keld_env::Disk::remove_file(cluster.disk(1), invalid).unwrap();
    wait_until_intact(&cluster, &content(cluster.disk(2)));
}

#[test]
fn the_only_replica_leads_once_it_opens() {
    let cluster = Cluster::new(1);
    let invalid = create_with_an_invalid_file(&cluster, &[1]);
    keld_env::Disk::remove_file(cluster.disk(1), invalid).unwrap();
    cluster.run_for(11_000);
    write(&cluster, "key", Some("value"));
}
