//! The library as its users have it: beside Kafka Streams, and on real nodes.

mod answers;
mod gone;
mod keeping;
mod killed;
mod live;
mod schemas;
mod state;
mod support;
mod topologies;
