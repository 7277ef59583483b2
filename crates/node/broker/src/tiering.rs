//! Tiered storage (`docs/design/tiered-storage.md`): uploads sealed segments to an object store,
//! trims the local logs, applies retention over both tiers, and reads remote records.

mod deletion;
mod fault_status;
mod background_work_limits;
pub(crate) mod manager;
pub(crate) mod metadata;
mod metadata_client;
mod metadata_follower;
mod obsolete_segments;
pub(crate) mod reader;
mod replica_task;
mod planner_input;
mod segment_adoption;
pub(crate) mod status;
pub(crate) mod shared_handles;
pub(crate) mod object_store_access;
mod task_error;
mod upload;
