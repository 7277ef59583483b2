//! A Keld node: connects the cores (log, replication, quorum, coordinator) to the network and
//! disks.
//!
//! `keld-net` reads a frame, [`dispatch`](dispatch) checks the API and version and decodes it, and
//! a handler in `apis/` responds. Nothing on this path blocks or changes threads. A request that
//! must wait returns a future that the connection polls.

mod access;
mod answered;
mod apis;
mod audit;
mod brokers;
mod context;
mod controller;
mod coordination;
mod dispatch;
mod facts;
mod failure;
mod figures;
mod gates;
mod guards;
mod links;
mod listeners;
mod membership;
mod metrics;
mod node;
mod observe;
mod publisher;
mod quotas;
mod refusal;
mod repeats;
mod replicas;
mod reply;
mod schemas;
mod share_state;
mod shares;
mod traffic;
mod transactions;
mod upkeep;
mod view;

#[cfg(test)]
mod tests;

pub use audit::{AuditBatch, AuditLog, AuditPlace};
pub use keld_quorum::QuorumError;
pub use metrics::MetricsFormat;
pub use node::{Node, StartError};
pub use replicas::logs::LogsError;
pub use schemas::{ExpectedSchema, Judge, SchemaFault, Schemas};
