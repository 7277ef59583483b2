//! Transactions on this node (`docs/design/transactions.md`).
//!
//! [`Transactions`] holds the shards of `__transaction_state` that this node leads, and verifies
//! producers ([`Writer`]) with their coordinators for the partitions led here. [`Markers`] writes
//! commit and abort markers to local and remote partitions.

mod admission;
mod coordinator;
mod ending;
mod lane;
mod markers;
mod orphans;
mod topics;

pub(crate) use admission::{Admission, Admitted, NotAdmitted, Writer};
pub(crate) use coordinator::Transactions;
pub(crate) use markers::Markers;
pub(crate) use orphans::abort_orphans;
