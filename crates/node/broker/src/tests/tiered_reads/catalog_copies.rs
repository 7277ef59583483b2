//! Tests of the copies of compacted topics, in a store that takes 100 ms for an average request.

use super::{Tiered, time};
use crate::tests::data_path::produce;
use keld_record::{BatchBuilder, Compression};
use keld_types::{ErrorCode, TopicId};
use std::time::Duration;

const PARTITIONS: u8 = 200;

fn write(tiered: &Tiered, topic: &str, index: i32) {
    let mut batch = BatchBuilder::new(Compression::None);
    batch.append(time(0), Some(b"key"), Some(b"value"), &[]).unwrap();
    let response = tiered.ask(produce(topic, TopicId::ZERO, index, batch.finish().unwrap(), -1), 9);
    assert_eq!(response.responses[0].partition_responses[0].error_code, ErrorCode::NONE);
}

#[test]
fn partitions_are_copied_in_parallel_and_schemas_do_not_wait_for_them() {
    let tiered = Tiered::new(&[("keld.remote.catalog.interval.ms", "10000")]);
    let compacted = [("cleanup.policy", "compact")];
    let schemas = tiered.world.create("_schemas", 1, &compacted);
    let state = tiered.world.create("state", PARTITIONS.into(), &compacted);
    tiered.world.run_for(Duration::from_secs(5));
    let copies = |id: TopicId| {
        tiered.bucket.objects().keys().filter(|key| key.contains(&id.to_string())).count()
    };

    for index in 0..PARTITIONS {
        write(&tiered, "state", index.into());
    }
    tiered.wait("the first copy", || copies(state) > 0);
    write(&tiered, "_schemas", 0);

    tiered.world.run_for(Duration::from_secs(1));
    assert_eq!(copies(schemas), 1);
    assert!(copies(state) < PARTITIONS.into());
    tiered.world.run_for(Duration::from_secs(5));
    assert_eq!(copies(state), usize::from(PARTITIONS));
}
