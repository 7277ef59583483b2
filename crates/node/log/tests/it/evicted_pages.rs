//! Tests that a busy log does not assume that its rarely used files are cached.

use crate::support::{
    DIR, NOW, append, append_bytes, batch, epoch, format, fresh, offset, open_log,
};
use keld_env::sim::{Simulation, SlowReads};
use keld_log::{LogConfig, LogDirectory, LogError, PartitionLog};
use std::time::Duration;

#[test]
fn only_the_first_append_of_a_leader_epoch_needs_a_preparation() {
    let needs_preparation = |log: &PartitionLog, number| {
        log.prepare_append(&mut std::iter::empty(), epoch(number), &|| NOW).is_some()
    };
    let (_disk, _directory, mut log) = fresh(&LogConfig::default());
    append(&mut log, &[b"a"]);
    assert!(!needs_preparation(&log, 0));

    assert!(needs_preparation(&log, 1), "as a follower");
    log.assign_epoch(epoch(1), offset(1)).unwrap();
    assert!(needs_preparation(&log, 1), "as the leader");

    append_bytes(&mut log, &batch(&[b"b"], NOW, None), 1, NOW).unwrap();
    assert!(!needs_preparation(&log, 1));
}

#[test]
fn listing_aborted_transactions_reports_an_evicted_index() {
    let mut simulation = Simulation::new(1);
    let process = simulation.process("one");
    format(process.disk());
    let (env, page_cache) = SlowReads::wrap(process.env(), "/topic-0/", Duration::ZERO);
    let directory = LogDirectory::open(env.disk, DIR.into()).unwrap();
    let mut log = open_log(&directory, &LogConfig::default()).unwrap();
    for _ in 0..3 {
        append(&mut log, &[&[0; 5000]]);
    }
    log.roll(NOW).unwrap();
    page_cache.chill();

    let found = log.aborted_in_now(offset(0), offset(0), 1);

    let Err(LogError::Cold { spot, .. }) = found else { panic!("{found:?}") };
    spot.file.read_at(&mut [0], spot.position).unwrap();
    assert!(log.aborted_in_now(offset(0), offset(0), 1).unwrap().is_empty());
}
