//! A Keld node: connects the cores (log, replication, quorum, coordinator) to the network and
//! disks.
//!
//! `keld-net` reads a frame, [`dispatch`](dispatch) checks the API and version and decodes it, and
//! a handler in `apis/` responds. Nothing on this path blocks or changes threads. A request that
//! must wait returns a future that the connection polls.

mod apis;
mod audit;
mod authentication;
mod authorization;
mod authorizer;
mod broker_client;
mod cluster_view;
mod context;
mod controller;
mod coordination;
mod diagnostics;
mod dispatch;
mod error_codes;
mod failure;
mod links;
mod listeners;
mod log_rate_limit;
mod maintenance;
mod membership;
mod metrics;
mod node;
mod node_context;
mod observe;
mod publisher;
mod quotas;
mod replicas;
mod reply;
mod request_metrics;
mod schemas;
mod share_state;
mod shares;
mod traffic;
mod transactions;

#[cfg(test)]
mod tests;

pub use audit::{AuditBatch, AuditDestination, AuditLog};
pub use keld_quorum::QuorumError;
pub use metrics::MetricsFormat;
pub use node::{Node, StartError};
pub use replicas::logs::LogsError;
pub use schemas::{ExpectedSchema, SchemaError, SchemaProvider, Validator};
