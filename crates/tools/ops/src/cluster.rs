//! Cluster operations: descriptions, health checks, draining and rebalancing.

pub mod drain_and_rebalance;
mod execute_reassignment;
pub mod health;
pub mod info;
mod placement_plan;
pub mod reassignments;
mod snapshot;

pub use self::execute_reassignment::ExecutionReport;
