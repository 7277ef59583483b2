//! Tests that the object store stands in for a corrupt segment of the only replica.

use super::Tiered;
use keld_types::Offset;

#[test]
fn a_corrupt_uploaded_segment_is_read_from_the_store() {
    let tiered = Tiered::new(&[("keld.scrub.interval.ms", "5000")]);
    tiered.write(0, 0..90);
    tiered.wait("the upload", || tiered.offset(-6).is_ok_and(|pending| pending >= 80));

    let path = tiered.replica().log_dir().unwrap().join("t-0/00000000000000000000.log");
    tiered.world.process.disk().flip_bits(&path, 500, 1).unwrap();
    let local_start = || tiered.replica().with_log(|log| log.local_start_offset());
    tiered.wait("the local copy is dropped", || local_start() == Some(Offset::new(40)));
    assert_eq!(tiered.world.node.troubled_partitions(), []);
    tiered.consume(0..90);
}
