//! The transaction coordinator, without I/O.
//!
//! A [`TransactionShard`] holds the transactional IDs of one partition of `__transaction_state`. It
//! is driven like a [`crate::GroupShard`]: each call produces a [`TransactionStep`], whose records
//! are applied on append and whose replies wait for the commit. Once a transaction's outcome is
//! committed, the broker takes its pending markers from the shard, writes them and reports back.
//!
//! See `docs/design/transactions.md` for the states and their guarantees.

mod add_partitions;
mod background_schedule;
mod config;
mod end_txn;
mod expiration;
mod init_producer_id;
mod pending_markers;
mod record;
mod replies;
mod shard;
#[cfg(test)]
mod tests;
mod transaction;

pub use add_partitions::AddPartitions;
pub use config::TransactionConfig;
pub use end_txn::EndTransaction;
pub use init_producer_id::Initialize;
pub use pending_markers::{EndedTransaction, PendingMarkers};
pub use replies::{PartitionVerdict, TransactionReply, TransactionStep};
pub use shard::TransactionShard;
pub use transaction::{NEVER_MS, Producer, TransactionInfo, TransactionStatus, TransactionVersion};
