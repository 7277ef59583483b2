//! Tiered storage (`docs/design/tiered-storage.md`): uploads sealed segments to an object store,
//! trims the local logs, applies retention over both tiers, and reads remote records.

mod deletion;
mod faults;
mod limits;
pub(crate) mod manager;
pub(crate) mod metadata;
mod metadata_client;
mod metadata_follower;
mod obsolete_segments;
pub(crate) mod reader;
mod replica_task;
mod replica_view;
mod segment_adoption;
pub(crate) mod status;
pub(crate) mod storage;
pub(crate) mod store;
mod task_error;
mod upload;
