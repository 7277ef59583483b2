//! Kafka's performance tools: `kafka-producer-perf-test`, `kafka-consumer-perf-test`,
//! `kafka-share-consumer-perf-test` and `kafka-e2e-latency`.

mod consumer;
mod latency;
mod producer;
mod share_consumer;

pub(super) use consumer::{
    PURPOSE as CONSUMER_PURPOSE, SPECS as CONSUMER_SPECS, run as run_consumer,
};
pub(super) use latency::{
    PURPOSE as LATENCY_PURPOSE, SPECS as LATENCY_SPECS, name_positionals, run as run_latency,
};
pub(super) use producer::{
    PURPOSE as PRODUCER_PURPOSE, SPECS as PRODUCER_SPECS, expand_multi_value_options,
    run as run_producer,
};
pub(super) use share_consumer::{
    PURPOSE as SHARE_CONSUMER_PURPOSE, SPECS as SHARE_CONSUMER_SPECS, run as run_share_consumer,
};
