//! Core Kafka types: offsets, epochs, IDs and names.
//!
//! This crate depends only on the standard library, and every other crate builds on it. Numbers
//! that could be confused have distinct types, which are converted to plain integers only for
//! encoding and decoding.

mod acks;
mod epoch;
mod error_code;
mod ids;
mod injected_bug;
mod isolation;
mod newtype;
mod offset;
mod principal;
mod topic;
mod uuid;

pub use acks::RequiredAcks;
pub use epoch::{
    BrokerEpoch, ControllerEpoch, Generation, LeaderEpoch, PartitionEpoch, ProducerEpoch,
};
pub use error_code::ErrorCode;
pub use ids::{BrokerId, ClusterId, DirectoryId, GroupId, MemberId, ProducerId, TransactionalId};
pub use injected_bug::InjectedBug;
pub use isolation::IsolationLevel;
pub use offset::Offset;
pub use principal::{AuthMethod, Principal};
pub use topic::{
    InvalidTopicName, PartitionIndex, TopicId, TopicIdPartition, TopicName, TopicPartition,
};
pub use uuid::{InvalidUuid, Uuid};
