//! Keld's extension to DescribeGroups: marks the members that a rebalance is waiting for.
//!
//! Kafka's response does not show which members have yet to join or, for the leader, to send the
//! assignment. An empty tagged field marks them, and other implementations ignore it.

use crate::messages::describe_groups_response::DescribedGroupMember;
use bytes::Bytes;

/// The number of the DescribeGroups tagged field with which Keld marks a group member as holding up
/// a rebalance. It is far above Kafka's own tags, which count up from 0.
const TAG: u32 = 27_501;

impl DescribedGroupMember {
    /// The first DescribeGroups version that has tagged fields, and so can mark the members that a
    /// rebalance is waiting for.
    pub const AWAITED_VERSION_MIN: i16 = 5;

    /// Marks this consumer group member as one that the current rebalance is waiting for.
    #[must_use]
    pub fn awaited(mut self) -> Self {
        self.unknown_tagged_fields.insert(TAG, Bytes::new());
        self
    }

    /// Whether the broker reports that the group's rebalance is waiting for this member.
    pub fn is_awaited(&self) -> bool {
        self.unknown_tagged_fields.get(TAG).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pending_member_flag_defaults_to_false_and_can_be_set() {
        let member = DescribedGroupMember::default();
        assert!(!member.is_awaited());
        assert!(member.awaited().is_awaited());
    }
}
