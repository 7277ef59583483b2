//! An async Kafka client in pure Rust: producer, consumer, transactions, share groups and admin.
//!
//! It works with Keld, Apache Kafka and other brokers that implement the Kafka protocol, and runs
//! on the application's Tokio runtime. Every type that its API names is exported from this crate.
//!
//! ```no_run
//! use keld_client::{Client, Consumer, OffsetReset, Producer, ProducerRecord, TopicName};
//! use std::time::Duration;
//!
//! #[tokio::main]
//! async fn main() -> Result<(), Box<dyn std::error::Error>> {
//!     let client = Client::builder("localhost:9092").connect().await?;
//!     let topic = TopicName::new("greetings");
//!
//!     let producer = Producer::builder(&client).build()?;
//!     let delivery = producer.send(ProducerRecord::new(topic.clone(), "hello")).await?;
//!     println!("written at offset {}", delivery.await?.offset);
//!
//!     let mut consumer = Consumer::builder(&client)
//!         .group_id("hello-rust")
//!         .offset_reset(OffsetReset::Earliest)
//!         .build()?;
//!     consumer.subscribe([topic])?;
//!     for record in consumer.poll(Duration::from_secs(10)).await? {
//!         println!("{}", String::from_utf8_lossy(&record.value.unwrap_or_default()));
//!     }
//!     consumer.close(Duration::from_secs(10)).await?;
//!     Ok(())
//! }
//! ```
//!
//! | Task | Start at |
//! |---|---|
//! | Connect, with TLS and SASL | [`ClientBuilder`] |
//! | Produce | [`ProducerBuilder`] |
//! | Consume, alone or in a group | [`ConsumerBuilder`] |
//! | Write exactly once | [`TransactionalProducerBuilder`] |
//! | Consume as a queue | [`ShareConsumerBuilder`] |
//! | Manage topics, configs, groups and ACLs | [`Admin`] |
//!
//! A [`Client`] holds the connections and the metadata cache, and is cheap to clone. Every wait has
//! a timeout. Errors name the affected broker, topic or partition, and [`ClientError::advice`]
//! suggests a fix where one is known.

// Every crate that awaits an `async fn` compiles its body again. So the large functions that many
// crates call return a `BoxFuture`, which only this crate compiles. Functions that run once per
// record are not boxed, and public ones keep their `async` signature.

mod admin;
mod assignor;
mod broker_registry;
mod builder;
mod client;
mod config;
mod connection;
mod consumer;
mod error;
mod external_registry;
mod heartbeats;
mod listener_probe;
mod metadata;
mod outage_policy;
mod producer;
pub mod runtime;
mod schemas;
mod share;
mod streams;
mod transactions;

pub use admin::{
    AbortedTransaction, ActiveProducer, Admin, ApiResult, ConfigEntry, ConfigOperation,
    ConfigResource, ConfigSynonym, CreatedTopic, DelegationToken, DescribedConfigs, Election,
    FeatureUpdate, GroupDescription, GroupListing, GroupMember, GroupOffset, ListedOffset,
    NewTopic, OffsetSpec, PartitionDescription, QuotaEntity, QuotaMatch, Reassignment, ReplicaPart,
    ScramChange, ShareGroupOffset, StoredBatch, StreamsGroupDescription, StreamsGroupMember,
    StreamsTasks, Subtopology, TaskIds, TopicDescription, TopicListing, TransactionDescription,
    TransactionFilter, TransactionListing, VoterEndpoint,
};
pub use assignor::Assignor;
pub use builder::{
    ClientBuilder, ConsumerBuilder, ProducerBuilder, Sasl, ShareConsumerBuilder, Tls,
    TransactionalProducerBuilder,
};
pub use client::Client;
pub use config::{ClientConfig, InvalidAddress, parse_addresses};
pub use consumer::{
    Append, Consumer, ConsumerConfig, ConsumerRecord, GroupMetadata, GroupProtocol, LogRead,
    OffsetAndMetadata, OffsetReset, RebalanceEvent, Rewind, RewindCause, SharedLog, StateRead,
    StoredBatches,
};
pub use error::{ApiError, ClientError};
pub use external_registry::{ExternalRegistry, RegistryCallError, RegistryRequest};
pub use metadata::{BrokerMetadata, ClusterMetadata, PartitionMetadata, TopicMetadata};
pub use outage_policy::OutagePolicy;
pub use producer::{
    Delivery, DeliverySet, Producer, ProducerConfig, ProducerRecord, RecordMetadata,
    partition_for_key,
};
pub use schemas::{AbsentFields, SchemaFault, SchemaLookupError, Schemas};
pub use share::{AcknowledgeType, ShareConsumer, ShareConsumerConfig, ShareRecord};
pub use streams::{StreamsMember, StreamsMemberConfig, SubtopologySpec};
pub use transactions::{TransactionConfig, TransactionError, TransactionalProducer};

pub use bytes::Bytes;
pub use futures_util::stream::{Stream, StreamExt};
pub use keld_config::ConnectionProtection;
#[doc(hidden)]
pub use keld_config::Edition;
pub use keld_env::{Address, Env};
pub use keld_record::{
    Compression, CompressionLevel, CompressionWithLevel, Header, RecordBatch, TimestampType,
};
pub use keld_schemas::{Format as SchemaFormat, Schema, SchemaId};
pub use keld_types::{
    BrokerId, ConfigResourceType, DirectoryId, ErrorCode, GroupId, InvalidTopicName,
    IsolationLevel, LeaderEpoch, Offset, PartitionIndex, Principal, ProducerEpoch, ProducerId,
    RequiredAcks, TopicId, TopicName, TopicPartition, TransactionalId, Uuid,
};

/// Security types: the ACLs and SCRAM hash functions that [`Admin`] calls take, and the TLS and
/// SASL settings that make up a [`ConnectionProtection`].
pub mod security {
    pub use keld_config::{
        ClientAuth, ConfigError, InvalidProperties, Properties, Secret, SecurityProtocol,
        SslOptions, StoreOptions,
    };
    pub use keld_security::acl::{
        Acl, AclFilter, AclOperation, InvalidAcl, PatternFilter, PatternType, Permission,
        ResourceType,
    };
    pub use keld_security::sasl::scram::ScramHash;
    pub use keld_types::AuthMethod;
}

/// Kafka protocol messages, for [`Client::call_broker`] and the [`Admin`] calls that return a
/// broker's response unchanged.
pub mod wire {
    pub use keld_wire::{
        ApiKey, FetchFilter, Message, Records, Rpc, SkippedRecords, Str, TaggedFields, messages,
    };
}
