//! Retries of batches that are older than their producer's last five (KAFKA-9199).

use crate::support::{
    DIR, NOW, Producer, append, append_bytes, batch, epoch, file, format, fresh, offset,
    open_directory, open_log,
};
use bytes::Bytes;
use keld_env::sim::{Simulation, SlowReads};
use keld_log::{AppendError, LogConfig, LogDirectory, PartitionLog};
use keld_record::{Compression, CompressionTarget, TimestampType, increment_sequence};
use std::time::Duration;

fn small() -> LogConfig {
    LogConfig { segment_bytes: 1000, index_interval_bytes: 200, ..LogConfig::default() }
}

/// A batch of `count` records from producer `id` in epoch 0.
fn from(id: i64, sequence: i32, count: usize) -> Bytes {
    batch(&vec![&b"x"[..]; count], NOW, Some(Producer { id, epoch: 0, sequence }))
}

/// Appends a new batch and returns its first offset.
#[track_caller]
fn write(log: &mut PartitionLog, bytes: &Bytes) -> i64 {
    let info = append_bytes(log, bytes, 0, NOW).unwrap();
    assert!(!info.is_duplicate);
    info.first_offset.get()
}

/// Appends five batches of one record from producer 7, which displace its earlier batches from the
/// producer state.
fn write_five(log: &mut PartitionLog, sequence: i32) {
    for step in 0..5 {
        write(log, &from(7, sequence + step, 1));
    }
}

/// Sends a batch that must not be appended. Returns the first offset that it is acknowledged with,
/// or `None` if it is rejected as out of order.
#[track_caller]
fn retry(log: &mut PartitionLog, bytes: &Bytes) -> Option<i64> {
    let end = log.log_end_offset();
    let result = append_bytes(log, bytes, 0, NOW);
    assert_eq!(log.log_end_offset(), end);
    match result {
        Ok(info) => Some(info.first_offset.get()),
        Err(AppendError::OutOfOrderSequence { .. }) => None,
        Err(other) => panic!("{other}"),
    }
}

#[test]
fn a_new_leader_acknowledges_a_retry_that_five_later_batches_overtook() {
    let (old_disk, _directory, mut old_leader) = fresh(&LogConfig::default());
    let unacknowledged = from(7, 0, 122);
    write(&mut old_leader, &unacknowledged);
    let replicated = old_disk.content(&file("00000000000000000000.log")).unwrap();
    let (_disk, _directory, mut leader) = fresh(&LogConfig::default());
    leader.append_as_follower(&replicated.into(), epoch(0), NOW).unwrap();
    for sequence in 122..127 {
        append_bytes(&mut leader, &from(7, sequence, 1), 1, NOW).unwrap();
    }
    let info = append_bytes(&mut leader, &unacknowledged, 1, NOW).unwrap();
    assert!(info.is_duplicate);
    assert_eq!((info.first_offset, info.last_offset), (offset(0), offset(121)));
    let next = append_bytes(&mut leader, &from(7, 127, 1), 1, NOW).unwrap();
    assert_eq!(next.first_offset, offset(127));
}

#[test]
fn retries_are_found_among_other_producers_across_segments_and_after_a_restart() {
    let (disk, directory, mut log) = fresh(&small());
    // The first producer's sequence number wraps around, and the last one writes rarely.
    let mut sequences = [i32::MAX - 40, 0, 0];
    let mut written = Vec::new();
    for round in 0..60_usize {
        for (id, (sequence, period)) in (1..).zip(sequences.iter_mut().zip([1, 2, 7])) {
            if round % period == 0 {
                let count = 1 + round % 4;
                let bytes = from(id, *sequence, count);
                written.push((write(&mut log, &bytes), bytes));
                *sequence = increment_sequence(*sequence, i32::try_from(count).unwrap());
            }
        }
        append(&mut log, &vec![&b"plain"[..]; 1 + round % 9]);
    }
    assert!(log.segment_count() > 10);
    let check = |log: &mut PartitionLog| {
        for (first, bytes) in &written {
            assert_eq!(retry(log, bytes), Some(*first));
        }
    };
    check(&mut log);
    log.close(NOW).unwrap();
    drop((log, directory));
    check(&mut open_log(&open_directory(&disk), &small()).unwrap());
}

#[test]
fn a_retry_returns_the_original_log_append_time() {
    let mut config = LogConfig::default();
    config.append.timestamp_type = TimestampType::LogAppendTime;
    let (_disk, _directory, mut log) = fresh(&config);
    append_bytes(&mut log, &from(7, 0, 1), 0, NOW + 1).unwrap();
    write_five(&mut log, 1);
    let info = append_bytes(&mut log, &from(7, 0, 1), 0, NOW + 2).unwrap();
    assert_eq!((info.is_duplicate, info.log_append_time_ms), (true, NOW + 1));
}

#[test]
fn a_batch_that_is_not_in_the_log_is_never_acknowledged() {
    let (_disk, _directory, mut log) = fresh(&small());
    // Producer 7 never wrote sequence numbers 0 to 9, but another producer did.
    write(&mut log, &from(8, 0, 10));
    write(&mut log, &from(7, 10, 2));
    write(&mut log, &from(7, 12, 2));
    write_five(&mut log, 14);
    assert_eq!(retry(&mut log, &from(7, 10, 2)), Some(10));
    for (sequence, count) in [(0, 10), (10, 1), (10, 4), (11, 1), (11, 2), (20, 1)] {
        assert_eq!(retry(&mut log, &from(7, sequence, count)), None, "{sequence}, {count}");
    }
    let producer = Producer { id: 7, epoch: 0, sequence: 10 };
    let other_records = batch(&[b"y", b"z"], NOW + 1, Some(producer));
    assert_eq!(retry(&mut log, &other_records), None);

    let bumped = |sequence, count| {
        batch(&vec![&b"x"[..]; count], NOW, Some(Producer { id: 7, epoch: 1, sequence }))
    };
    let mut offsets = Vec::new();
    for sequence in 0..20 {
        offsets.push(write(&mut log, &bumped(sequence, 1)));
        append(&mut log, &[b"a", b"b", b"c"]);
    }
    // Only the earlier epoch has this sequence range.
    assert_eq!(retry(&mut log, &bumped(10, 2)), None);
    for (sequence, first) in (0..).zip(offsets) {
        assert_eq!(retry(&mut log, &bumped(sequence, 1)), Some(first));
    }
}

#[test]
fn a_retry_of_deleted_records_is_rejected_and_the_producer_continues() {
    let (_disk, _directory, mut log) = fresh(&small());
    write_five(&mut log, 0);
    write_five(&mut log, 5);
    log.set_high_watermark(log.log_end_offset());
    log.increment_log_start_offset(offset(2)).unwrap();
    assert_eq!(retry(&mut log, &from(7, 1, 1)), None);
    assert_eq!(retry(&mut log, &from(7, 2, 1)), Some(2));
    assert_eq!(write(&mut log, &from(7, 10, 1)), 10);
}

#[test]
fn the_search_skips_most_of_a_long_log_and_is_bounded() {
    let (_disk, _directory, mut log) = fresh(&LogConfig::default());
    write(&mut log, &from(9, 0, 1));
    for sequence in 0..10_000 {
        write(&mut log, &from(7, sequence, 1));
        write(&mut log, &from(8, sequence, 1));
    }
    assert_eq!(retry(&mut log, &from(7, 3, 1)), Some(7));
    // Only a scan of all 20,000 batches in between would find this producer's first batch.
    for sequence in 1..6 {
        write(&mut log, &from(9, sequence, 1));
    }
    assert_eq!(retry(&mut log, &from(9, 0, 1)), None);
}

#[test]
fn the_search_does_not_wait_for_the_disk() {
    let mut simulation = Simulation::new(1);
    let process = simulation.process("broker");
    format(process.disk());
    let (env, page_cache) = SlowReads::wrap(process.env(), "/topic-0/", Duration::from_secs(1));
    let directory = LogDirectory::open(env.disk, DIR.into()).unwrap();
    let mut log = open_log(&directory, &LogConfig::default()).unwrap();
    write_five(&mut log, 0);
    write_five(&mut log, 5);
    assert_eq!(retry(&mut log, &from(7, 0, 1)), Some(0));
    page_cache.chill();
    assert_eq!(retry(&mut log, &from(7, 0, 1)), None);
    assert_eq!(page_cache.stalls(), 0);
    assert_eq!(write(&mut log, &from(7, 10, 1)), 10);
}

#[test]
fn other_records_with_the_sequence_numbers_of_a_promoted_mirror_are_not_acknowledged() {
    for timestamp_type in [TimestampType::LogAppendTime, TimestampType::CreateTime] {
        let mut config = LogConfig::default();
        config.append.timestamp_type = timestamp_type;
        let (_disk, _directory, mut log) = fresh(&config);
        for sequence in 0..10 {
            append_bytes(&mut log, &from(7, sequence, 1), 0, NOW + 5).unwrap();
        }

        let mut send = |sequence, value: &[u8], timestamp| {
            let bytes = batch(&[value], timestamp, Some(Producer { id: 7, epoch: 0, sequence }));
            match append_bytes(&mut log, &bytes, 1, NOW) {
                Ok(info) => Some(info.is_duplicate),
                Err(AppendError::OutOfOrderSequence { .. }) => None,
                Err(other) => panic!("{other}"),
            }
        };
        // One batch is among the producer's last five, and the other is older.
        for sequence in [0, 7] {
            assert_eq!(send(sequence, b"new", NOW), None);
            assert_eq!(send(sequence, b"x", NOW), Some(true));
        }
        assert_eq!(send(0, b"x", NOW + 1), None);
        assert_eq!(send(7, b"x", NOW + 1), Some(true), "as in Kafka");
    }
}

#[test]
fn a_batch_of_another_cluster_counts_as_repeated_only_with_evidence() {
    let mut simulation = Simulation::new(1);
    let process = simulation.process("broker");
    format(process.disk());
    let (env, page_cache) = SlowReads::wrap(process.env(), "/topic-0/", Duration::from_secs(1));
    let directory = LogDirectory::open(env.disk, DIR.into()).unwrap();
    let mut config = LogConfig::default();
    config.append.sequence_scope.epochs_per_cluster = 1_000_000;
    let mut log = open_log(&directory, &config).unwrap();
    write(&mut log, &from(7, 0, 1));

    let mut is_dropped = |value: &[u8], timestamp| {
        let bytes = batch(&[value], timestamp, Some(Producer { id: 7, epoch: 0, sequence: 0 }));
        append_bytes(&mut log, &bytes, 1_000_000, NOW).is_ok_and(|info| info.is_duplicate)
    };
    assert!(!is_dropped(b"x", NOW + 1), "the same value from another producer");
    assert!(is_dropped(b"x", NOW));
    page_cache.chill();
    assert!(!is_dropped(b"new", NOW + 1));
    assert!(is_dropped(b"x", NOW));
}

#[test]
fn a_retry_is_recognized_after_the_topics_codec_changed() {
    let mut config = LogConfig::default();
    config.append.compression = CompressionTarget::Codec(Compression::Gzip.into());
    config.append.timestamp_type = TimestampType::LogAppendTime;
    let (_disk, _directory, mut log) = fresh(&config);
    write_five(&mut log, 0);
    write_five(&mut log, 5);

    config.append.compression = CompressionTarget::Producer;
    log.set_config(config);
    assert_eq!(retry(&mut log, &from(7, 0, 1)), Some(0));
}
