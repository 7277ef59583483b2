//! The share coordinator, which persists the delivery state of share partitions. It does no I/O.
//!
//! A [`ShareStateShard`] is the state of one partition of `__share_group_state`. It is driven like
//! a [`crate::GroupShard`]: each call produces a [`ShareStateStep`], whose records are applied on
//! append and whose replies wait for the commit.
//!
//! A share partition (one partition as consumed by one group) exists from its first snapshot.
//! Updates accumulate on that snapshot until there are enough to write a new one. Records before
//! the oldest snapshot in use are redundant and are deleted.
//!
//! See `docs/design/share-groups.md`.

mod background_cleanup;
mod background_schedule;
mod config;
mod delivery_state_ranges;
mod evaluate_request;
mod partition_requests;
mod record;
mod shard;
mod state;
#[cfg(test)]
mod tests;

pub use config::ShareStateConfig;
pub use partition_requests::{SharePartition, ShareStateOperation, ShareStateResult, StateBatch};
pub use shard::{ShareStateReply, ShareStateShard, ShareStateStep};
