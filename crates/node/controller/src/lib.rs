//! Decides changes of the cluster's metadata: a state and a command in, records and a reply out.
//!
//! [`Controller::decide`] reads a [`ClusterImage`](keld_metadata::ClusterImage) and never changes
//! it. The driver appends the decision's records to the metadata log as one batch, waits until they
//! are committed and applied, and then releases the reply. Validations and messages are those of
//! Apache Kafka 4.4.0.
//!
//! Beside the image it knows when each broker was last heard of: soft state, begun anew by
//! [`Command::Activate`].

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
mod decide;
mod delegation_tokens;
mod directories;
mod elections;
mod features;
mod heartbeat;
mod mirrors;
mod partition_change;
mod partitions;
mod periodic;
mod placement;
mod reassignment;
mod scram;
mod sessions;
mod tick;
mod topics;

pub use api_error::ApiError;
pub use command::{
    BrokerRef, Command, DecideContext, Decision, ProducerIdBlock, Reply, Token, TokenCommand,
};
pub use controller::Controller;
pub use features::supported_features;
pub use mirrors::MIRRORS_PRODUCER_IDS;
