//! Tests that the floor does the work of a durable broker.

use std::fs;

use keld_wire::{ApiKey, Response, parse_response};
use tempfile::TempDir;

use super::journal::ROUND_BYTES_MAX;
use super::*;
use crate::raw_driver::{PRODUCE_VERSION, requests};

/// A floor with the topic `t`, which has one partition.
fn floor(mode: Option<&str>) -> (Broker, TempDir) {
    // The build directory is on a disk, whereas tmpfs may refuse direct I/O.
    let directory = tempfile::tempdir_in(std::env::current_exe().unwrap().with_file_name(""));
    let directory = directory.unwrap();
    let mut storage = Storage::create(directory.path().to_owned(), ROUND_BYTES_MAX).unwrap();
    storage.create_topic("t", 1, mode).unwrap();
    (Broker { storage, port: 0 }, directory)
}

fn read(directory: &TempDir, name: &str) -> Vec<u8> {
    fs::read(directory.path().join(name)).unwrap()
}

#[test]
fn a_batch_is_verified_and_reaches_the_segment_and_unless_unsynced_the_journal() {
    for mode in [None, Some(UNSYNCED.1)] {
        let (mut broker, directory) = floor(mode);
        let batch = requests::record_batch(3, 100, 0).unwrap();
        let mut request = requests::produce("t", 0, &batch).unwrap().split_off(4);
        let mut out = Vec::new();
        for _ in 0..2 {
            out.clear();
            broker.handle(&request, &mut out).unwrap();
        }
        broker.storage.commit().unwrap();

        let parsed = parse_response(out.split_off(4).into(), ApiKey::Produce, PRODUCE_VERSION);
        let (_, Response::Produce(response), 0) = parsed.unwrap() else { panic!("malformed") };
        assert_eq!(response.responses[0].partition_responses[0].base_offset, 3);
        assert_eq!(read(&directory, "t-0.log"), batch.repeat(2));
        assert_eq!(read(&directory, "journal").starts_with(&batch.repeat(2)), mode.is_none());

        *request.last_mut().unwrap() ^= 1;
        assert!(broker.handle(&request, &mut out).unwrap_err().to_string().contains("checksum"));
    }
}

#[test]
fn the_journal_alternates_its_halves_and_writes_buffered_batches_first() {
    let (Broker { mut storage, .. }, directory) = floor(Some(BUFFERED.1));
    let round_bytes = ROUND_BYTES_MAX / 2 + 1;
    for (byte, segment_bytes) in [(7, 0), (8, 2 * round_bytes), (9, 3 * round_bytes)] {
        storage.append(0, &vec![byte; round_bytes], 1).unwrap();
        storage.commit().unwrap();
        assert_eq!(read(&directory, "t-0.log").len(), segment_bytes);
    }

    let journal = read(&directory, "journal");
    assert_eq!((journal[0], journal[ROUND_BYTES_MAX], journal.len()), (9, 8, 2 * ROUND_BYTES_MAX));
}
