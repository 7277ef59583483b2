//! A Keld node: connects the cores (log, replication, quorum, coordinator) to the network and
//! disks.
//!
//! `keld-net` reads a frame, `request_handling` checks the API and version, decodes it and
//! calls its handler. Nothing on this path blocks or changes threads. A request that must wait
//! returns a future that the connection polls.
//!
//! `xtask/src/imports.rs` lists the modules in dependency order.

mod catalog_service;
mod common;
mod controller_client;
mod coordinators;
mod data_plane;
mod erasure;
mod links;
mod membership;
mod network;
mod node;
mod object_topics;
mod observability;
mod request_handling;
mod restore_catalog;
mod security;
mod tiering;

#[cfg(test)]
mod tests;

pub use common::node_context::{BalancerHandle, PipeWorkerHandle};
pub use common::pipe_guard::PipeGuard;
pub use common::retention_holds::ReaderSource;
pub use controller_client::{AUDIT_REPLICAS, AUDIT_TOPIC};
pub use data_plane::replicas::logs::LogsError;
pub use data_plane::schema_validation_settings::{
    ExpectedSchema, SchemaError, SchemaProvider, Validator,
};
pub use keld_controller::leader_racks;
pub use keld_quorum::QuorumError;
pub use membership::rollout::{
    FoundQuorum, Rollout, StopBlocker, SyncProgress, controllers_lack_sasl, find_quorum,
};
pub use node::{Node, StartError};
pub use security::audit::{AuditBatch, AuditDestination, AuditLog};
