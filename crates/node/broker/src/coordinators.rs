//! The group, share and transaction coordinators, and share partitions.

pub(crate) mod coordinator_runtime;
pub(crate) mod share_state;
pub(crate) mod shares;
pub(crate) mod transactions;
