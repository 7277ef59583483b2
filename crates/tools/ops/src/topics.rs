//! Topic operations.

mod basic_operations;
mod bucket_versions;
pub mod consumer_groups;
pub mod copy;
pub mod coverage;
pub mod delete_records;
pub mod deleted;
pub mod erase;
mod exclusive;
pub(crate) mod fence_reason;
mod group_positions;
pub(crate) mod pipe_routes;
pub mod purge;
mod relations;
pub mod remaining_copies;
pub mod rename;
pub mod repartition;
mod stored_topics;
mod system_topics;
pub mod tiering;
mod topic_id_agreement;
pub mod undelete;
pub mod usage;
mod write_fence;

pub(crate) use self::basic_operations::check_growth;
pub use self::basic_operations::{
    CreateRequest, CreatedTopic, DeletedTopic, PartitionInfo, TopicSummary, create, delete,
    describe, grow, list, names, overrides,
};
pub use self::exclusive::check_idle;
pub use self::system_topics::is_system_topic;
