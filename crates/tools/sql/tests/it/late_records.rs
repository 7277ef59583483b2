//! Streams correct their rows for late records, and keep the records that are too late.

use crate::{keld, run};

#[test]
fn late_records_count_in_streams_and_their_readers() {
    run(&keld(), &["test_late_records"], &[]);
}
