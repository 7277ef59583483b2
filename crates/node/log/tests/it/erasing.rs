//! Tests of the erasure of listed records.

use crate::compacting::{Op, Seen, World, Writer, consume, options};
use crate::support::*;
use keld_env::sim::Crash;
use keld_log::{ErasureStart, LogConfig, PartitionLog, SegmentEraser, Step};
use keld_types::{ErasedOffsets, ProducerId};
use std::sync::Arc;

/// Fills a log that is not compacted with every codec, and with committed and aborted transactions.
/// Returns it with the records of key 1.
fn filled() -> (World, Arc<ErasedOffsets>) {
    let mut world = World::new();
    world.config = LogConfig { compact: false, segment_bytes: 900, ..world.config.clone() };
    world.log.set_config(world.config.clone());
    for codec in 0..5 {
        let mixed = || vec![(2, true), (1, true), (3, true)];
        world.run(&Op::Batch { producer: Writer::Transactional(0), records: mixed(), codec });
        world.run(&Op::Batch { producer: Writer::Plain, records: mixed(), codec });
        world.run(&Op::End { producer: 0, commit: codec % 2 == 0 });
        world.run(&Op::Batch { producer: Writer::Idempotent(0), records: vec![(1, true)], codec });
    }
    world.log.flush(NOW).unwrap();
    world.log.set_high_watermark(world.log.log_end_offset());

    let mut offsets = ErasedOffsets::default();
    for (seen, _) in world.written.iter().filter(|(seen, _)| is_listed(seen)) {
        offsets.insert(epoch(0), offset(seen.offset)..offset(seen.offset + 1));
    }
    // The same offsets in another epoch are other records.
    offsets.insert(epoch(1), offset(0)..offset(1));
    (world, Arc::new(offsets))
}

fn is_listed(seen: &Seen) -> bool {
    seen.key.as_deref() == Some(b"key-1")
}

/// Erases `offsets`, and returns the size of the segments that were rewritten.
fn erase(log: &mut PartitionLog, offsets: &Arc<ErasedOffsets>) -> u64 {
    let mut compaction = loop {
        match log.start_erasure(offsets, &options(NOW)).unwrap() {
            ErasureStart::Unaffected => return 0,
            ErasureStart::Started(compaction) => break compaction,
            ErasureStart::AwaitsFlush => {
                log.flush(NOW).unwrap();
            }
        }
    };
    loop {
        match compaction.step().unwrap() {
            Step::Worked { .. } => {}
            Step::Commit => log.commit_compaction(&mut compaction, NOW).unwrap(),
            Step::Done => break,
        }
    }
    log.removal().remove_all().unwrap();
    compaction.stats().bytes_before
}

fn committed(log: &mut PartitionLog) -> Vec<Seen> {
    consume(log, offset(0), 1 << 20)
}

#[test]
fn an_erasure_removes_only_the_listed_records_and_survives_a_crash_at_every_step() {
    let (mut world, offsets) = filled();
    let mut expected = committed(&mut world.log);
    expected.retain(|seen| !is_listed(seen));
    let end = world.log.log_end_offset();
    let sequence = |log: &PartitionLog| log.producer(ProducerId::new(100)).unwrap().last_sequence;

    world.disk.record();
    assert!(erase(&mut world.log, &offsets) > 0);
    let recorded = world.disk.recorded();
    assert_eq!(committed(&mut world.log), expected);
    assert_eq!(erase(&mut world.log, &offsets), 0, "a clean segment was rewritten");

    for changes in 0..=recorded {
        let seed = changes as u64;
        for crash in [Crash::Killed, Crash::PowerLossAll, Crash::PowerLoss { seed }] {
            let context = format!("{crash:?} after {changes} of {recorded} changes");
            let disk = world.disk.crashed_at(changes, crash).unwrap();
            let directory = open_directory(&disk);
            let mut log = open_log(&directory, &world.config).unwrap();
            assert!(log.damaged().is_empty() && log.log_end_offset() == end, "{context}");
            log.set_high_watermark(end);

            let rewritten = erase(&mut log, &offsets);
            assert!(rewritten == 0 || changes < recorded, "{context}: it was not durable");
            assert_eq!(committed(&mut log), expected, "{context}");
            assert_eq!(sequence(&log), 4, "{context}");
        }
    }
}

#[test]
fn a_segment_that_arrives_in_pieces_is_rewritten_like_a_local_one() {
    let (mut world, offsets) = filled();
    let path = file("00000000000000000000.log");
    let before = world.disk.content(&path).unwrap();
    erase(&mut world.log, &offsets);
    let after = world.disk.content(&path).unwrap();

    let rewrite = |segment: &[u8]| {
        let mut eraser = SegmentEraser::new(offset(0), Arc::clone(&offsets));
        let bytes: Vec<u8> = segment.chunks(50).flat_map(|it| eraser.push(it).unwrap()).collect();
        (bytes, eraser.finish().map(|erased| erased.map(|erased| erased.size)).ok())
    };
    assert_eq!(rewrite(&before), (after.clone(), Some(Some(after.len() as u64))));
    assert_eq!(rewrite(&after), (after.clone(), Some(None)));
    assert_eq!(rewrite(&before[..before.len() - 1]).1, None);
}
