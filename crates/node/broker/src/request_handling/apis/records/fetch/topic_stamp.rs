//! The tagged field with which a reader that keeps copies of a topic's records learns that they are
//! no longer valid (`docs/design/lookups.md`). It is empty in a request, and in the response has:
//!
//! | bytes | content |
//! |---|---|
//! | 16 | the ID of the request's first topic |
//! | 4 | its number of partitions |
//! | 4 | a checksum of the IDs of its erasure lists |
//!
//! The response lacks the field while an erasure is not confirmed.

use bytes::Bytes;
use keld_metadata::ConfigResource;
use keld_types::{ErasureOption, TopicName};
use keld_wire::messages::FetchRequest;

use crate::common::node_context::NodeContext;

/// `keld-sql-engine` has the same number.
pub(super) const TAG: u32 = 27_503;

/// The stamp of the request's first topic. It must be taken before the records are read, because a
/// later one could vouch for a record that was erased in between.
#[cold]
pub(super) fn of(node_context: &NodeContext, request: &FetchRequest) -> Option<Bytes> {
    let name = request.topics.first()?.topic.as_str();
    let image = node_context.image_now();
    let topic = image.topic(&TopicName::new(name))?;

    let mut lists = String::new();
    if let Some(options) = image.config(&ConfigResource::topic(name)) {
        for option in options.keys() {
            if let Some(ErasureOption::List(id)) = ErasureOption::parse(option) {
                options.get(&ErasureOption::Confirmed(id).name())?;
                lists.push_str(option);
            }
        }
    }

    let partitions = u32::try_from(topic.partitions.len()).ok()?.to_be_bytes();
    let checksum = keld_record::crc32c(lists.as_bytes()).to_be_bytes();
    Some([&topic.id.uuid().as_bytes()[..], &partitions, &checksum].concat().into())
}
