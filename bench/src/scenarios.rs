//! All scenarios, in the order in which they are run.

mod acl_overhead;
mod admin;
mod catch_up;
mod cdc;
mod cluster_restart;
mod compaction;
mod compression;
mod console;
mod defaults;
mod failover;
mod fan_out;
mod fixed_rate_producer;
mod groups;
mod idempotence;
mod idle_resource_use;
mod lag_metrics;
mod latency;
mod links;
mod many_partitions;
mod pipes;
mod produce;
mod produce_fsync;
mod produce_workloads;
mod reassignment;
mod replication;
mod schemas;
mod self_balancing;
mod small_records;
mod soak;
mod startup;
mod streams;
mod support;
mod tiering;
mod tls;
mod transactions;
mod tuned_kafka;

pub(crate) use support::BackgroundClient;

use crate::scenario::Scenario;

/// Returns all benchmark scenarios in execution order. Those that share warmed-up single nodes come
/// first, then those that share clusters, then those that start their own servers.
pub(crate) fn all() -> Vec<Scenario> {
    vec![
        produce::SCENARIO,
        produce_fsync::SCENARIO,
        many_partitions::SCENARIO,
        small_records::SCENARIO,
        catch_up::SCENARIO,
        latency::SCENARIO,
        idempotence::SCENARIO,
        fan_out::SCENARIO,
        tls::SCENARIO,
        compression::SCENARIO,
        admin::SCENARIO,
        transactions::SCENARIO,
        groups::SCENARIO,
        streams::SCENARIO,
        acl_overhead::SCENARIO,
        tuned_kafka::SCENARIO,
        defaults::SCENARIO,
        replication::SCENARIO,
        failover::SCENARIO,
        compaction::SCENARIO,
        startup::SCENARIO,
        cluster_restart::SCENARIO,
        reassignment::SCENARIO,
        self_balancing::SCENARIO,
        tiering::SCENARIO,
        idle_resource_use::SCENARIO,
        schemas::SCENARIO,
        console::SCENARIO,
        lag_metrics::SCENARIO,
        links::SCENARIO,
        pipes::SCENARIO,
        cdc::SCENARIO,
        soak::SCENARIO,
    ]
}

/// Translates a benchmark scenario's ID from an earlier release, such as `p1`, to its current ID.
/// Any other `name` is returned unchanged.
pub(crate) fn current_id(name: &str) -> &str {
    match name.to_ascii_lowercase().as_str() {
        "p1" => "produce",
        "p1f" => "produce-fsync",
        "p1g" => "acl-overhead",
        "p1t" => "tuned-kafka",
        "p2" => "replication",
        "p2m" => "reassignment",
        "p3" => "many-partitions",
        "p4" => "small-records",
        "p5" => "catch-up",
        "p6" => "latency",
        "p7" => "idempotence",
        "p8" => "fan-out",
        "p9" => "compaction",
        "p10" => "startup",
        "p10c" => "cluster-restart",
        "p11" => "failover",
        "p12" => "idle",
        "p13" => "tls",
        "p14" => "compression",
        "p15" => "admin",
        "p16" => "soak",
        _ => name,
    }
}
