//! Tests of the order of a node's shutdown.

use super::support::{World, topic_on};
use keld_controller::Command;
use std::sync::Arc;
use std::time::Duration;

#[test]
fn the_last_metadata_changes_are_applied_before_the_logs_close() {
    let world = World::new(&[]);
    let node = Arc::clone(&world.node);
    let stop = async move {
        let request = topic_on(std::iter::repeat_n(&[1][..], 50));
        let _created = node.quorum.submit(Command::CreateTopics(request));
        node.stop().await;
        node.partitions.partitions().len()
    };
    assert_eq!(world.simulation.run(&world.process, stop).unwrap(), 50);
    world.run_for(Duration::from_secs(1));
    assert!(world.node.partitions.partitions().iter().all(|partition| !partition.is_online()));
}
