//! Topic operations.

pub mod copy;
mod manage;
pub mod readers;
pub mod trim;
pub mod usage;

pub use self::manage::{
    CreateRequest, CreatedTopic, DeletedTopic, PartitionInfo, TopicSummary, create, delete,
    describe, grow, list, names, overrides,
};
