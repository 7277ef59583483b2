//! The KRaft controller's logic, without I/O: turns a command and the current metadata into records
//! and a reply.
//!
//! [`Controller::decide`] reads a [`ClusterImage`](keld_metadata::ClusterImage) and never changes
//! it. The caller appends the records to the metadata log as one batch, and sends the reply
//! once they are committed and applied. Validation and error messages match Apache Kafka 4.4.0.
//!
//! Broker heartbeat sessions are kept in memory only and reset by [`Command::Activate`].

mod acls;
mod activation;
mod alter_partition;
mod api_error;
mod brokers;
mod client_quotas;
mod command;
mod configs;
mod controller;
mod create_topics;
mod delegation_tokens;
mod dispatch;
mod elections;
mod features;
mod heartbeat;
mod heartbeat_sessions;
mod link_kerberos;
mod log_directories;
mod mirrors;
mod partition_change;
mod partitions;
mod periodic_schedule;
mod periodic_tasks;
mod reassignment;
mod replica_placement;
mod scram;
mod topics;

pub use api_error::ApiError;
pub use command::{
    BrokerRef, Command, DecideContext, Decision, ProducerIdBlock, Reply, Token, TokenCommand,
};
pub use configs::validate_node_change;
pub use controller::Controller;
pub use features::supported_features;
pub use mirrors::MIRRORS_PRODUCER_IDS;
