//! Share groups on the partition leader: record acquisition and acknowledgement
//! (`docs/design/shares.md`).
//!
//! [`Shares`] holds a [`keld_shares::SharePartition`] per group and locally led partition. It loads
//! the state from the share coordinator and writes changes back.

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
