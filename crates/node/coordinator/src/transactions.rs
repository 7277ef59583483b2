//! The transaction coordinator, without I/O.
//!
//! A [`TransactionShard`] holds the transactional IDs of one partition of `__transaction_state`. It
//! is driven like a [`crate::GroupShard`]: each call produces a [`TransactionStep`], whose records
//! are applied on append and whose replies wait for the commit. Once a transaction's outcome is
//! committed, the driver takes its pending markers from the shard, writes them and reports back.
//!
//! See `docs/design/transactions.md` for the states and their guarantees.

mod background_schedule;
mod config;
mod end;
mod expiration;
mod init_producer_id;
mod partitions;
mod pending_markers;
mod record;
mod replies;
mod shard;
#[cfg(test)]
mod tests;
mod transaction;

pub use config::TransactionConfig;
pub use end::EndTransaction;
pub use init_producer_id::Initialize;
pub use partitions::AddPartitions;
pub use pending_markers::{EndedTransaction, PendingMarkers};
pub use replies::{PartitionVerdict, TransactionReply, TransactionStep};
pub use shard::TransactionShard;
pub use transaction::{NEVER_MS, Producer, TransactionInfo, TransactionStatus, TransactionVersion};
