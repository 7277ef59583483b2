//! Transactions on this node (`docs/design/transactions.md`).
//!
//! [`Transactions`] holds the shards of `__transaction_state` that this node leads, and verifies
//! producers ([`TransactionalProducer`]) with their coordinators for the partitions led here. [`Markers`] writes
//! commit and abort markers to local and remote partitions.

pub(crate) mod commit_journal;
mod commit_notes;
mod completion;
mod coordinator;
mod inherited_commits;
pub(crate) mod mark_reports;
mod marker_channel;
mod marker_order;
mod marker_report;
mod markers;
mod mixed_transactions;
mod orphaned_transactions;
mod partitions_by_topic;
mod unnoted_commits;
mod verification;

pub(crate) use commit_notes::{catalog_offset, has_transactions};
pub(crate) use coordinator::Transactions;
pub(crate) use marker_order::MarkerOrder;
pub(crate) use markers::Markers;
pub(crate) use orphaned_transactions::abort_orphans;
pub(crate) use unnoted_commits::UnnotedCommits;
pub(crate) use verification::{
    TransactionalProducer, Verification, VerificationError, VerificationResult,
};
