//! This node's replicas: their logs, directories, replication and compaction.

pub(crate) mod cleaner;
pub(crate) mod directory_assignments;
pub(crate) mod directory_moves;
pub(crate) mod fetchers;
pub(crate) mod logs;
pub(crate) mod partitions;
mod peer_damage;
pub(crate) mod peer_fetch;
pub(crate) mod peer_repair;
pub(crate) mod peer_survey;
pub(crate) mod pointer_request;
pub(crate) mod reported_damage;
pub(crate) mod retention;
pub(crate) mod round_queue;
pub(crate) mod scrubber;
pub(crate) mod settings;
pub(crate) mod storage_queries;
pub(crate) mod sync_status;
pub(crate) mod task_runs;
pub(crate) mod throttles;
