//! Tests of appends whose records name the offsets that they expect.

use crate::support::*;
use bytes::Bytes;
use keld_log::{AppendError, LogConfig};
use keld_record::{BatchBuilder, BatchProducer, Compression, Header, ValidateError};
use keld_types::{ProducerEpoch, ProducerId};

/// A batch of producer 7 with one record per condition.
fn conditional(sequence: i32, conditions: &[&str]) -> Bytes {
    let producer = BatchProducer {
        id: ProducerId::new(7),
        epoch: ProducerEpoch::new(0),
        base_sequence: sequence,
    };
    let mut builder = BatchBuilder::new(Compression::Zstd).producer(producer);
    for condition in conditions {
        let header = Header::new("keld-expected-offset", (*condition).to_owned());
        builder.append(NOW, None, Some(b"v"), &[header]).unwrap();
    }
    builder.finish().unwrap()
}

#[test]
fn a_condition_is_checked_after_duplicate_detection() {
    let mut config = LogConfig::default();
    config.append.is_conditional = true;
    let (_disk, _directory, mut log) = fresh(&config);
    for sequence in 0..8 {
        let batch = conditional(sequence, &[&sequence.to_string()]);
        append_bytes(&mut log, &batch, 0, NOW).unwrap();
    }

    // The first retry is older than the five batches that the log remembers.
    for sequence in [0, 7] {
        let batch = conditional(sequence, &[&sequence.to_string()]);
        let retried = append_bytes(&mut log, &batch, 0, NOW).unwrap();
        assert!(retried.is_duplicate && retried.first_offset == offset(sequence.into()));
    }
    for (conditions, index) in [(&["7"][..], 0), (&["9"], 0), (&["8", "8"], 1), (&["eight"], 0)] {
        match append_bytes(&mut log, &conditional(8, conditions), 0, NOW) {
            Err(AppendError::Invalid(ValidateError::InvalidRecords { errors })) => {
                assert_eq!(errors[0].index, index, "{conditions:?}");
            }
            other => panic!("{conditions:?}: {other:?}"),
        }
    }
    assert_eq!(append(&mut log, &[b"unconditional"]).first_offset, offset(8));

    log.set_config(LogConfig::default());
    append_bytes(&mut log, &conditional(8, &["0"]), 0, NOW).unwrap();
}
