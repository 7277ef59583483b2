//! Tests of a producer that starts at sequence number 0 under the topic's new name.

use crate::support::*;
use keld_log::{LogConfig, PartitionLog, SequenceScope};
use keld_record::{BatchBuilder, BatchProducer, Compression};
use keld_types::{ProducerEpoch, ProducerId};

/// Appends the same record each time, and returns the acknowledged offset.
fn send(log: &mut PartitionLog, base_sequence: i32, leader_epoch: i32) -> i64 {
    let producer =
        BatchProducer { id: ProducerId::new(7), epoch: ProducerEpoch::new(0), base_sequence };
    let mut builder = BatchBuilder::new(Compression::None).producer(producer);
    builder.append(NOW, None, Some(b"v"), &[]).unwrap();
    append_bytes(log, &builder.finish().unwrap(), leader_epoch, NOW).unwrap().first_offset.get()
}

#[test]
fn sequences_start_again_after_a_rename_but_not_after_an_election_or_a_promotion() {
    let mut config = LogConfig::default();
    config.append.sequence_scope = SequenceScope { rename_step: 500, epochs_per_cluster: 10_000 };
    let (_disk, _directory, mut log) = fresh(&config);

    assert_eq!([0, 1, 2].map(|sequence| send(&mut log, sequence, 3)), [0, 1, 2]);
    assert_eq!(send(&mut log, 0, 502), 0);
    assert_eq!([0, 0, 1].map(|sequence| send(&mut log, sequence, 503)), [3, 3, 4]);
    assert_eq!([504, 10_000].map(|epoch| send(&mut log, 1, epoch)), [4, 4]);
}
