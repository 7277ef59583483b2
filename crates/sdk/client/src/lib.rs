//! A Kafka client: producer, consumer and admin.
//!
//! The client works with any broker that implements the Kafka protocol. It runs on
//! [`keld_env::Env`], so it also runs in the simulator. A [`Client`] holds the connections and the
//! metadata cache and is cheap to clone. [`Admin`], [`Producer`] and [`Consumer`] are built on it.
//!
//! Every wait has a timeout. Errors name the affected broker, topic or partition, and
//! [`ClientError::advice`] suggests a fix where one is known.
//!
//! ```text
//!            TransactionalProducer
//! Admin      Producer          Consumer, ShareConsumer, StreamsMember
//!    \       accumulator     group, fetcher
//!     \      sender             /
//!      Client: brokers, metadata, coordinators
//!             Connection: frames, versions, pipelining
//! ```

mod admin;
mod assignor;
mod client;
mod config;
mod connection;
mod consumer;
mod error;
mod heartbeats;
mod metadata;
mod producer;
mod schemas;
mod share;
mod streams;
mod transactions;

pub use admin::{
    AbortedTransaction, ActiveProducer, Admin, ApiResult, ConfigEntry, ConfigOperation,
    ConfigResource, ConfigResourceType, ConfigSynonym, CreatedTopic, DelegationToken,
    DescribedConfigs, Election, FeatureUpdate, GroupDescription, GroupListing, GroupMember,
    GroupOffset, ListedOffset, NewTopic, OffsetSpec, PartitionDescription, QuotaEntity, QuotaMatch,
    Reassignment, ReplicaPart, ScramChange, ShareGroupOffset, StoredBatch, StreamsGroupDescription,
    StreamsGroupMember, StreamsTasks, Subtopology, TaskIds, TopicDescription, TopicListing,
    TransactionDescription, TransactionFilter, TransactionListing, VoterEndpoint,
};
pub use assignor::Assignor;
pub use client::Client;
pub use config::{ClientConfig, InvalidAddress, parse_addresses};
pub use consumer::{
    Append, Consumer, ConsumerConfig, ConsumerRecord, GroupMetadata, LogRead, OffsetAndMetadata,
    OffsetReset, RebalanceEvent, SharedLog, StoredBatches,
};
pub use error::{ApiError, ClientError};
pub use keld_config::ConnectionProtection;
pub use metadata::{BrokerMetadata, ClusterMetadata, PartitionMetadata, TopicMetadata};
pub use producer::{
    Delivery, Producer, ProducerConfig, ProducerRecord, RecordMetadata, partition_for_key,
};
pub use schemas::{SchemaFault, Schemas};
pub use share::{AcknowledgeType, ShareConsumer, ShareConsumerConfig, ShareRecord};
pub use streams::{StreamsMember, StreamsMemberConfig, SubtopologySpec};
pub use transactions::{TransactionConfig, TransactionError, TransactionalProducer};

/// The former name of [`SubtopologySpec`].
#[deprecated(note = "renamed to `SubtopologySpec`")]
pub type StreamsPart = SubtopologySpec;
