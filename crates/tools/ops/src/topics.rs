//! Topic operations.

pub mod consumer_groups;
pub mod copy;
pub mod delete_records;
mod manage;
pub mod usage;

pub use self::manage::{
    CreateRequest, CreatedTopic, DeletedTopic, PartitionInfo, TopicSummary, create, delete,
    describe, grow, list, names, overrides,
};
