//! Cluster operations: descriptions, health checks, draining and rebalancing.

mod execute;
pub mod health;
pub mod info;
mod plan;
pub mod reassign;
pub mod reassignments;
mod snapshot;

pub use self::execute::ExecutionReport;
