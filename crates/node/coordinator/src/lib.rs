//! The coordinators of groups, of transactions and of share groups' state, without any I/O.
//!
//! A [`GroupShard`] is the state of one partition of `__consumer_offsets`. Requests, timers and
//! changes of the metadata go in with the time; a [`Step`] comes out: replies to send and records
//! to append. The driver tells the shard where the records stand, and later that they are
//! committed; only then are the replies that depend on them released.
//!
//! The driver knows the shard as a [`Machine`], which other coordinators can be as well.
//!
//! What the records say is changed by records alone, so that a restart comes to the same state.

mod assignor;
mod classic;
mod cluster;
mod config;
mod consumer;
mod machine;
mod now;
mod offsets;
mod origin;
mod record;
mod request;
mod shard;
mod share;
mod share_state;
mod step;
mod streams;
#[cfg(test)]
mod tests;
mod timers;
mod transactions;

pub use assignor::Assignor;
pub use cluster::{Cluster, GroupSettings, StreamsSettings, Topic, topic_hash};
pub use config::CoordinatorConfig;
pub use consumer::Expression;
pub use machine::Machine;
pub use now::Now;
pub use origin::OffsetOrigin;
pub use record::CoordinatorRecord;
pub use request::RequestContext;
pub use shard::{
    GroupShard, ShareAnswer, ShareOffsetDeletion, SharedTopic, StagedOffsets, StoredOffset,
};
pub use share_state::{
    SharePartition, ShareStateConfig, ShareStateReply, ShareStateShard, ShareStateStep,
    StateAnswer, StateBatch, StateCall,
};
pub use step::{Reply, ReplyToken, Step};
pub use transactions::{
    AddPartitions, EndTransaction, EndedTransaction, Errands, Initialize, NEVER_MS,
    PartitionVerdict, Producer, TransactionConfig, TransactionInfo, TransactionReply,
    TransactionShard, TransactionStatus, TransactionStep, TransactionVersion,
};

/// The partition of `__consumer_offsets` that keeps a group: Java's hash of its name, in the way
/// Kafka makes it positive.
pub fn partition_for(group: &str, partitions: i32) -> keld_types::PartitionIndex {
    let hash = group
        .encode_utf16()
        .fold(0_i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(i32::from(unit)));
    let positive = if hash == i32::MIN { 0 } else { hash.abs() };
    keld_types::PartitionIndex::new(positive.checked_rem(partitions).unwrap_or(0))
}
