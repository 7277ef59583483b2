//! Cluster membership: this broker's lifecycle and lease, and the liveness of other brokers.

pub(crate) mod lease;
pub(crate) mod lifecycle;
pub(crate) mod liveness;
pub(crate) mod recently_fenced;
mod registration;
