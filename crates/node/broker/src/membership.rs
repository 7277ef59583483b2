//! Who is in the cluster: this broker's own life in it, and what this node knows of the others'.

pub(crate) mod departures;
pub(crate) mod lease;
pub(crate) mod lifecycle;
pub(crate) mod liveness;
mod registration;
