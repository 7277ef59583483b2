//! Group coordinator tests that drive a shard as the broker does, on an in-memory log.
//!
//! [`scenario`] runs `scenarios/*.txt`. [`replay`] generates random histories and compares the live
//! state with a replay of the full and the compacted log.

mod compaction;
mod fake_metadata;
mod harness;
mod replay;
mod scenario;

/// Tests that group IDs map to the same `__consumer_offsets` partitions as in Kafka. The expected
/// values were computed in Java with `Utils.abs(group.hashCode()) % partitions`.
#[test]
fn group_ids_map_to_the_same_offsets_partition_as_in_kafka() {
    let partition = |group, partitions| crate::partition_for(group, partitions).get();
    assert_eq!(partition("", 50), 0);
    assert_eq!(partition("my-group", 50), 12);
    assert_eq!(partition("console-consumer-12345", 50), 6);
    assert_eq!(partition("polygenelubricants", 50), 0, "the hash is the smallest number there is");
    assert_eq!(partition("gruppe-äöü-😀", 50), 14);
    assert_eq!(partition("g", 0), 0);
}
