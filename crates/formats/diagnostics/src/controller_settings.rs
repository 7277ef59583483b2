//! The query with which health checks read the settings of a controller-only node through a broker.

/// The prefix of a hidden broker config, which a controller's node ID follows. Its values are that
/// controller's [`CONTROLLER_OPTIONS`], as `name=value`.
pub const CONTROLLER_SETTINGS_QUERY: &str = "keld.controller.settings.";

/// The options that the active controller applies from its own file. None of them is secret.
pub const CONTROLLER_OPTIONS: &[&str] = &[
    "unclean.leader.election.enable",
    "allow.everyone.if.no.acl.found",
    "min.insync.replicas",
    "default.replication.factor",
    "num.partitions",
    "delete.topic.enable",
    "auto.leader.rebalance.enable",
    "broker.session.timeout.ms",
];
