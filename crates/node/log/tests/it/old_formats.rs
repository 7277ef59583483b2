//! Tests of segments from before Kafka 0.11, with messages of magic 0 and 1. They must support
//! reads, timestamp lookups, recovery, truncation, replication and compaction like any other
//! segment.

use crate::compacting::{compact_all, compact_config};
use crate::support::*;
use bytes::Bytes;
use keld_env::sim::{Crash, SimDisk};
use keld_env::{Disk, OpenMode};
use keld_log::{LogConfig, LogDirectory, PartitionLog};
use keld_record::{BatchHeader, Compression, CompressionWithLevel, Record};
use keld_types::{BrokerEpoch, LeaderEpoch};
use std::io::IoSlice;

/// One message: offset, timestamp, key and value.
type Message = (i64, i64, String, String);

fn config() -> LogConfig {
    LogConfig {
        segment_bytes: 2000,
        index_interval_bytes: 150,
        retention_ms: -1,
        ..LogConfig::default()
    }
}

/// Encodes a message in a legacy format, as old Kafka releases stored it.
fn old(
    magic: u8,
    (at, timestamp): (i64, i64),
    codec: Compression,
    fields: [Option<&[u8]>; 2],
) -> Vec<u8> {
    let mut bytes = at.to_be_bytes().to_vec();
    // Length and checksum follow.
    bytes.extend_from_slice(&[0; 8]);
    bytes.extend_from_slice(&[magic, codec.id()]);
    if magic == 1 {
        bytes.extend_from_slice(&timestamp.to_be_bytes());
    }
    for field in fields {
        let length = field.map_or(-1, |field| field.len() as i32);
        bytes.extend_from_slice(&length.to_be_bytes());
        bytes.extend_from_slice(field.unwrap_or_default());
    }
    let length = bytes.len() as i32 - 12;
    bytes[8..12].copy_from_slice(&length.to_be_bytes());
    let crc = keld_record::stored_crc(&bytes);
    bytes[12..16].copy_from_slice(&crc.to_be_bytes());
    bytes
}

fn plain(magic: u8, messages: &[Message]) -> Vec<u8> {
    let bytes = messages.iter().flat_map(|(at, timestamp, key, value)| {
        let fields = [Some(key.as_bytes()), Some(value.as_bytes())];
        old(magic, (*at, *timestamp), Compression::None, fields)
    });
    bytes.collect()
}

fn packed(magic: u8, codec: Compression, messages: &[Message]) -> Vec<u8> {
    let (first, last) = (messages.first().unwrap().0, messages.last().unwrap());
    let relative = |message: &Message| {
        let (at, timestamp, key, value) = message.clone();
        (if magic == 1 { at - first } else { at }, timestamp, key, value)
    };
    let inner = plain(magic, &messages.iter().map(relative).collect::<Vec<_>>());
    let mut value = Vec::new();
    CompressionWithLevel::from(codec).compress(&inner, &mut value).unwrap();
    old(magic, (last.0, last.1), codec, [None, Some(&value)])
}

fn messages(from: i64, to: i64) -> Vec<Message> {
    let message = |at: i64| {
        let value = format!("value-{at}-{}", "abcdefgh".repeat(3));
        (at, NOW + at, format!("key-{}", at % 7), value)
    };
    (from..to).map(message).collect()
}

/// Builds a partition as if it had been in use since Kafka 0.8: plain and compressed messages in
/// both legacy formats, followed by record batches. Returns the disk and the messages on it.
fn disk(config: &LogConfig) -> (SimDisk, Vec<Message>) {
    let (disk, directory, log) = fresh(config);
    drop((log, directory));
    let all = messages(0, 90);
    let part = |from: usize, to: usize| &all[from..to];
    let segments = [
        (0, [plain(0, part(0, 10)), packed(0, Compression::Gzip, part(10, 17))].concat()),
        (17, [packed(0, Compression::Snappy, part(17, 20)), plain(1, part(20, 30))].concat()),
        (
            30,
            (30..60)
                .step_by(5)
                .flat_map(|at| {
                    let codec =
                        [Compression::Gzip, Compression::Snappy, Compression::Lz4][at / 5 % 3];
                    packed(1, codec, part(at, at + 5))
                })
                .collect(),
        ),
        (60, plain(1, part(60, 70))),
    ];
    for (base, content) in segments {
        let path = file(&format!("{base:020}.log"));
        let file = disk.open(&path, OpenMode::Truncate).unwrap();
        file.write_all_at(&mut [IoSlice::new(&content)], 0).unwrap();
        file.sync_data().unwrap();
    }
    disk.sync_dir(&file("")).unwrap();
    let (directory, mut log) = open(&disk, config);
    for (_, timestamp, key, value) in part(70, 90) {
        let mut builder = keld_record::BatchBuilder::new(Compression::None);
        builder.append(*timestamp, Some(key.as_bytes()), Some(value.as_bytes()), &[]).unwrap();
        append_bytes(&mut log, &builder.finish().unwrap(), 1, NOW).unwrap();
    }
    log.flush(NOW).unwrap();
    directory.note_offsets(&log);
    directory.write_checkpoints().unwrap();
    drop((log, directory));
    (disk, all)
}

fn open(disk: &SimDisk, config: &LogConfig) -> (LogDirectory, PartitionLog) {
    let directory = open_directory(disk);
    let log = open_log(&directory, config).unwrap();
    (directory, log)
}

/// Reads all messages from the offset `from` on, as a consumer sees them. Messages with magic 0
/// have no timestamps.
fn read(log: &mut PartitionLog, from: i64) -> Vec<Message> {
    let mut next = offset(from);
    let mut found = Vec::new();
    while next < log.log_end_offset() {
        let records = records_of(&log.read(next, &everything(log)).unwrap());
        let text = |field: Option<Bytes>| String::from_utf8(field.unwrap().to_vec()).unwrap();
        let of = |record: Record| {
            (record.offset.get(), record.timestamp, text(record.key), text(record.value))
        };
        let (first, before) = (next, found.len());
        found.extend(records.into_iter().filter(|record| record.offset >= first).map(of));
        assert!(found.len() > before, "nothing at {first}");
        next = offset(found.last().unwrap().0 + 1);
    }
    found
}

fn untimed(mut messages: Vec<Message>) -> Vec<Message> {
    messages.iter_mut().filter(|message| message.0 < 20).for_each(|message| message.1 = -1);
    messages
}

#[test]
fn old_segments_are_served_after_any_stop() {
    let (disk, all) = disk(&config());
    let all = untimed(all);
    for is_clean in [false, true, true] {
        let (directory, mut log) = open(&disk, &config());
        assert_eq!(log.damaged(), []);
        assert_eq!((log.log_start_offset(), log.log_end_offset()), (offset(0), offset(90)));
        for from in 0..90 {
            assert_eq!(read(&mut log, from)[..], all[from as usize..], "from {from}");
        }
        assert_eq!(log.epoch_entries(), [(epoch(1), offset(70))]);
        for at in [20, 33, 59, 61, 89] {
            let found = log.offset_for_timestamp(NOW + at).unwrap().unwrap();
            assert_eq!((found.offset, found.timestamp), (offset(at), NOW + at));
        }
        assert_eq!(log.max_timestamp().unwrap().unwrap().offset, offset(89));
        if is_clean {
            assert!(directory.close_logs(vec![log], NOW).is_empty());
            directory.close_cleanly(BrokerEpoch::new(1)).unwrap();
        }
    }
}

#[test]
fn corruption_in_a_legacy_segment_is_detected_and_later_records_stay_readable() {
    let (disk, all) = disk(&config());
    let all = untimed(all);
    let path = file("00000000000000000060.log");
    let size = BatchHeader::parse_stored(&disk.content(&path).unwrap()).unwrap().size() as u64;
    disk.flip_bits(&path, 3 * size + 40, 1).unwrap();
    // Force a full recovery.
    disk.remove_file(&std::path::Path::new(DIR).join("recovery-point-offset-checkpoint")).unwrap();
    let (_directory, mut log) = open(&disk, &config());
    let [range] = log.damaged() else { panic!("{:?}", log.damaged()) };
    assert_eq!((range.from, range.to), (offset(63), offset(64)));
    assert_eq!(read(&mut log, 64)[..], all[64..]);
}

#[test]
fn legacy_messages_are_truncated_at_stored_message_boundaries() {
    for (target, end) in [(65, 65), (43, 40), (14, 10), (5, 5)] {
        let (disk, all) = disk(&config());
        let (directory, mut log) = open(&disk, &config());
        log.truncate_to(offset(target), NOW).unwrap();
        assert_eq!(log.log_end_offset(), offset(end), "cut to {target}");
        assert_eq!(read(&mut log, 0), untimed(all)[..end as usize], "cut to {target}");
        append_bytes(&mut log, &batch(&[b"x"], NOW, None), 2, NOW).unwrap();
        log.flush(NOW).unwrap();
        drop((log, directory));
        let (_directory, log) = open(&disk.crashed(Crash::PowerLossAll), &config());
        assert_eq!((log.log_end_offset(), log.damaged()), (offset(end + 1), &[][..]));
    }
}

#[test]
fn a_follower_copies_old_messages_byte_by_byte() {
    let (disk, all) = disk(&config());
    let (_directory, mut leader) = open(&disk, &config());
    let (copy, directory, mut follower) = fresh(&config());
    while follower.log_end_offset() < leader.log_end_offset() {
        let data = leader.read(follower.log_end_offset(), &everything(&leader)).unwrap();
        let bytes = data.read_all().unwrap();
        let info = follower.append_as_follower(&bytes, LeaderEpoch::new(9), NOW).unwrap();
        assert_eq!(info.bytes, bytes.len());
    }
    assert_eq!(read(&mut follower, 0), untimed(all.clone()));
    let mut wrong = plain(1, &messages(90, 91));
    wrong[30] ^= 1;
    let refused = follower.append_as_follower(&wrong.into(), LeaderEpoch::new(9), NOW);
    assert!(refused.unwrap_err().to_string().contains("crc"));
    follower.flush(NOW).unwrap();
    directory.note_offsets(&follower);
    directory.write_checkpoints().unwrap();
    drop((follower, directory));
    let (_directory, mut follower) = open(&copy.crashed(Crash::PowerLossAll), &config());
    assert_eq!(follower.damaged(), []);
    assert_eq!(read(&mut follower, 0), untimed(all));
}

/// Checks that compaction keeps the newest record of each key in any message format, and that its
/// output contains no legacy messages (magic 0 or 1).
#[test]
fn compaction_keeps_the_newest_of_each_key_whatever_its_format() {
    let (disk, all) = disk(&compact_config());
    let all = untimed(all);
    let (_directory, mut log) = open(&disk, &compact_config());
    compact_all(&mut log, NOW).unwrap();
    let newest =
        |message: &&Message| !all[message.0 as usize + 1..].iter().any(|m| m.2 == message.2);
    let expected: Vec<Message> = all.iter().filter(newest).cloned().collect();
    let found = read_until_end(&mut log);
    assert_eq!(found, expected);
    // Repeat with unique keys, so that the legacy messages are retained.
    let (disk, directory, log) = fresh(&compact_config());
    drop((log, directory));
    let mut kept = messages(0, 40);
    kept.iter_mut().for_each(|message| message.2 = format!("own-{}", message.0));
    let content = [plain(1, &kept[..20]), packed(1, Compression::Lz4, &kept[20..])].concat();
    let file = disk.open(&file("00000000000000000000.log"), OpenMode::Truncate).unwrap();
    file.write_all_at(&mut [IoSlice::new(&content)], 0).unwrap();
    let (_directory, mut log) = open(&disk, &compact_config());
    compact_all(&mut log, NOW).unwrap();
    assert_eq!(read_until_end(&mut log), kept);
    let data = log.read(offset(0), &everything(&log)).unwrap().read_all().unwrap();
    assert!(keld_record::batches(data).all(|batch| batch.is_ok()), "only batches of magic 2");
}

/// Reads all messages like [`read`], but also works if compaction has removed the records at the
/// end of the log.
fn read_until_end(log: &mut PartitionLog) -> Vec<Message> {
    let mut next = log.log_start_offset();
    let mut found = Vec::new();
    while next < log.log_end_offset() {
        let data = log.read(next, &everything(log)).unwrap().read_all().unwrap();
        let before = next;
        for batch in keld_record::stored_batches(data) {
            let batch = batch.unwrap();
            for record in batch.records().unwrap() {
                let record = record.unwrap();
                let text =
                    |field: Option<Bytes>| String::from_utf8(field.unwrap().to_vec()).unwrap();
                let at = record.offset.get();
                found.push((at, record.timestamp, text(record.key), text(record.value)));
            }
            next = next.max(batch.header().next_offset());
        }
        if next == before {
            break;
        }
    }
    found
}
