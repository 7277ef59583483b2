//! Share groups, as the leader of a partition sees them: who has which records, and what became of
//! them (`docs/design/shares.md`).
//!
//! [`Shares`] has a [`keld_shares::SharePartition`] for each partition that is led here and each group
//! that reads it, loads it from the coordinator of its state, and writes back what changes.

mod alarm;
mod beginning;
mod codes;
mod keeper;
mod letters;
mod partitions;
mod read;
mod sessions;
mod settings;
mod shared;
mod singles;

pub(crate) use keeper::StateKeeper;
pub(crate) use partitions::{Fetch, Fetched, Shares};
pub(crate) use sessions::SessionRequest;
pub(crate) use settings::ShareSettings;
pub(crate) use shared::Answer;
