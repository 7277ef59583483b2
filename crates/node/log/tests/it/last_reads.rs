//! Tests which reads a log remembers for verification.

use crate::support::{NOW, append, everything, fresh, offset};
use keld_log::{LogConfig, PartitionLog, ReadBounds, Suspicion};

#[test]
fn a_read_of_older_records_is_suspect_until_another_continues_it() {
    let (_disk, _directory, mut log) = fresh(&LogConfig::default());
    for _ in 0..2 {
        log.roll(NOW).unwrap();
        for _ in 0..6 {
            append(&mut log, &[b"value"]);
        }
    }
    // A read returns two batches and half of the third.
    let bytes_max = usize::try_from(log.size_bytes()).unwrap() / 12 * 5 / 2;
    let bounds = ReadBounds { bytes_max, ..everything(&log) };
    let read = |log: &mut PartitionLog, from| {
        log.read(offset(from), &bounds).unwrap();
        log.poll_suspicions()
    };
    let last_read = |from| Suspicion::LastRead(offset(from));

    for _ in 0..2 {
        assert!(read(&mut log, 0).is_empty(), "the records are recent");
    }
    for from in [0, 0, 2, 4, 6] {
        assert_eq!(read(&mut log, from), [last_read(from)]);
    }
    assert_eq!(read(&mut log, 7), [last_read(6), last_read(7)], "it has skipped a batch");

    let ranges = log.take_last_read(offset(6));
    assert_eq!(ranges.iter().map(|range| range.offset.get()).collect::<Vec<_>>(), [4, 6]);
    assert_eq!(log.poll_suspicions(), [last_read(7)]);
}
