//! The metadata quorum of a node: commands in, replies out once they are committed and applied.
//!
//! The driver owns the metadata log on disk, the quorum core that decides what of it is committed,
//! the controller that decides what goes into it, and the image that follows from it. One round
//! takes every command that queued meanwhile: decide each on the image after the ones before, append
//! them in one write, sync once, let the core commit, apply, publish, answer. A command is answered
//! only when its records are on the disk and the node has become what they say
//! ([`Publication::release`]). Commands are refused while the volume is full;
//! any other failed write, and a failed sync, ends the driver:
//! nothing more is decided, and the node must stop.
//!
//! A node that is the only voter leads when it is opened. With other voters, or as an observer, the
//! driver talks to them: it sends what the core wants to have sent over one connection a node, and
//! answers their requests, which the node hands on ([`QuorumHandle::vote`] and its like). What the log
//! has is pending until the leader says that it is committed. A leader decides
//! ([`ActiveController::Local`]) once it has applied all that was committed before its epoch.
//!
//! [`format()`] writes the directories that a quorum begins on.

mod active_controller;
mod addresses;
mod core;
mod deciding;
mod driver;
mod error;
mod event;
mod follow;
mod format;
mod handle;
mod load;
mod membership;
pub mod metadata_place;
mod pending;
mod rpc;
mod server;
mod snapshots;
mod snapshotting;
mod standing;
mod state_file;
mod status;
mod voters;

#[cfg(test)]
mod tests;

pub use active_controller::ActiveController;
pub use driver::{OpenQuorum, Publication, Publications};
pub use error::QuorumError;
pub use event::VoterEdit;
pub use format::{FormatRequest, InitialControllers, StorageError, all_directories, format};
pub use handle::QuorumHandle;
pub use status::{QuorumStatus, ReplicaStatus, Tally};
