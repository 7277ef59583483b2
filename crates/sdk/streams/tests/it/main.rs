//! Integration tests of the public API, against Kafka Streams and on real nodes.

mod answers;
mod driven;
mod gone;
mod keeping;
mod killed;
mod live;
mod restoring;
mod schemas;
mod shop;
mod state;
mod support;
mod threads;
mod tokio_runtime;
mod topologies;
