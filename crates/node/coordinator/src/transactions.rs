//! The transaction coordinator, without any I/O.
//!
//! A [`TransactionShard`] is the state of one partition of `__transaction_state`: what every
//! transactional id of it is doing. It is driven as a [`crate::GroupShard`] is: a call makes a
//! [`TransactionStep`], whose records are appended and applied at once, and whose replies wait until
//! they are committed. What a transaction still needs once its end is committed (markers in its
//! partitions) is an errand, which the driver fetches, runs and reports.
//!
//! `docs/design/transactions.md` has the states and what they promise.

mod config;
mod deadlines;
mod end;
mod errand;
mod initialize;
mod partitions;
mod record;
mod shard;
mod step;
mod sweep;
#[cfg(test)]
mod tests;
mod transaction;

pub use config::TransactionConfig;
pub use end::EndTransaction;
pub use errand::{EndedTransaction, Errands};
pub use initialize::Initialize;
pub use partitions::AddPartitions;
pub use shard::TransactionShard;
pub use step::{PartitionVerdict, TransactionReply, TransactionStep};
pub use transaction::{NEVER_MS, Producer, TransactionInfo, TransactionStatus, TransactionVersion};
