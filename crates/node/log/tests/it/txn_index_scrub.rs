//! Tests that the scrub verifies and corrects `.txnindex`.

use crate::support::{NOW, epoch, file, fresh, offset};
use keld_env::Disk as _;
use keld_log::{LogConfig, PartitionLog, ScrubStep};
use keld_record::{BatchBuilder, BatchProducer, Compression, EndTxnMarker};
use keld_types::{ProducerEpoch, ProducerId};

/// Appends a record of producer `id`, or with `committed` the marker that ends its transaction.
pub(crate) fn append(log: &mut PartitionLog, id: i64, committed: Option<bool>) {
    let producer = BatchProducer {
        id: ProducerId::new(id),
        epoch: ProducerEpoch::new(0),
        base_sequence: if committed.is_some() { -1 } else { 0 },
    };
    let mut builder = BatchBuilder::new(Compression::None)
        .base_offset(log.log_end_offset())
        .leader_epoch(epoch(0))
        .producer(producer)
        .transactional(true)
        .control(committed.is_some());
    if let Some(committed) = committed {
        let marker = EndTxnMarker { committed, coordinator_epoch: 0 };
        builder.append_control(NOW, &marker.to_control_record()).unwrap();
    } else {
        builder.append(NOW, None, Some(b"value"), &[]).unwrap();
    }
    log.append_as_follower(&builder.finish().unwrap(), epoch(0), NOW).unwrap();
}

/// Scrubs the segment at offset 2, and returns whether an index was corrected.
fn scrub(log: &mut PartitionLog) -> bool {
    let mut scrub = log.start_scrub(offset(2)).unwrap();
    assert!(matches!(scrub.step(1 << 20), ScrubStep::Done));
    scrub.has_wrong_index() && log.repair_indexes(&scrub).unwrap()
}

#[test]
fn a_missing_or_corrupt_transaction_index_is_corrected() {
    let (disk, _directory, mut log) = fresh(&LogConfig::default());
    append(&mut log, 1, None);
    append(&mut log, 2, None);
    log.roll(NOW).unwrap();
    let (commit, abort) = (Some(true), Some(false));
    // Producer 4 aborts a transaction without records, which gets no entry.
    for (id, end) in [(3, None), (1, abort), (2, commit), (4, abort), (3, abort)] {
        append(&mut log, id, end);
    }
    log.roll(NOW).unwrap();
    log.flush(NOW).unwrap();

    let path = file("00000000000000000002.txnindex");
    let intact = disk.content(&path).unwrap();
    assert_eq!(intact.len(), 2 * 34);
    assert!(!scrub(&mut log));

    for position in 0..intact.len() {
        disk.flip_bits(&path, position as u64, 0x10).unwrap();
        assert!(scrub(&mut log), "byte {position}");
        assert_eq!(disk.content(&path).unwrap(), intact, "byte {position}");
    }

    disk.remove_file(&path).unwrap();
    assert!(scrub(&mut log));
    let aborted = log.aborted_transactions(offset(0), offset(7)).unwrap();
    assert_eq!(aborted.iter().map(|it| it.first_offset.get()).collect::<Vec<_>>(), [0, 2]);
}

#[test]
fn the_active_segments_transaction_index_is_corrected_while_it_grows() {
    let (disk, _directory, mut log) = fresh(&LogConfig::default());
    append(&mut log, 1, None);
    append(&mut log, 2, None);
    log.roll(NOW).unwrap();
    append(&mut log, 1, Some(false));
    assert!(!scrub(&mut log));

    disk.remove_file(&file("00000000000000000002.txnindex")).unwrap();
    let mut running = log.start_scrub(offset(2)).unwrap();
    append(&mut log, 2, Some(false));
    assert!(matches!(running.step(1 << 20), ScrubStep::Done));
    assert!(running.has_wrong_index() && log.repair_indexes(&running).unwrap());

    let aborted = log.aborted_transactions(offset(0), offset(4)).unwrap();
    assert_eq!(aborted.iter().map(|it| it.first_offset.get()).collect::<Vec<_>>(), [0, 1]);
    assert!(!scrub(&mut log));
}
