//! Transactions in this node.
//!
//! [`Transactions`] has the shards of `__transaction_state` that this node leads, and asks those of
//! other nodes on behalf of the partitions that are led here ([`Writer`]). What ends a transaction is
//! written by [`Markers`], wherever its partitions are.
//!
//! `docs/design/transactions.md` has the whole.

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
