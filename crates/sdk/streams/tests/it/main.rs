//! Integration tests of the public API, against Kafka Streams and on real nodes.

mod added_partitions;
mod batches;
mod changelog_retention;
mod crash_recovery;
mod data_loss;
mod error_handlers;
mod event_time;
mod fixture;
mod kafka_streams_parity;
mod output_routing;
mod prefix_scans;
mod real_broker_parity;
mod real_node_results;
mod restoring;
mod schemas;
mod shop;
mod state_and_queries;
mod state_persistence;
mod support;
mod test_driver;
mod threads;
mod tokio_runtime;
mod topic_deletion;
mod topologies;
mod wall_clock_punctuation;
mod watermarks;
