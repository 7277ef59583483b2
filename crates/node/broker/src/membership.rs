//! Cluster membership: this broker's lifecycle, lease and disks, and the liveness of other
//! brokers.

mod disk_condition;
pub(crate) mod disk_watch;
mod isolation;
pub(crate) mod leaderless_replicas;
pub(crate) mod lease;
pub(crate) mod lifecycle;
pub(crate) mod liveness;
mod reachability;
pub(crate) mod recently_fenced;
mod registration;
pub(crate) mod rollout;
