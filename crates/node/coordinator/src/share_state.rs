//! The share coordinator, without any I/O: how far share groups have come in the partitions they read.
//!
//! A [`ShareStateShard`] is the state of one partition of `__share_group_state`. It is driven as a
//! [`crate::GroupShard`] is: a call makes a [`ShareStateStep`], whose records are appended and applied
//! at once, and whose replies wait until they are committed.
//!
//! A share partition (a partition as one group reads it) is known from the first snapshot on; updates
//! add to the snapshot before them, until there are so many that the next write is a snapshot again.
//! What stands before the oldest snapshot in use is redundant, and is deleted.
//!
//! `docs/design/share-groups.md` has the whole.

mod call;
mod config;
mod deadlines;
mod decide;
mod deliveries;
mod record;
mod shard;
mod state;
mod sweep;
#[cfg(test)]
mod tests;

pub use call::{SharePartition, StateAnswer, StateBatch, StateCall};
pub use config::ShareStateConfig;
pub use shard::{ShareStateReply, ShareStateShard, ShareStateStep};
