//! Keld's extension to DescribeGroups: marks the members that a rebalance is waiting for.
//!
//! Kafka's response does not show which members have yet to join or, for the leader, to send the
//! assignment. An empty tagged field marks them, and other implementations ignore it.

use crate::messages::describe_groups_response::DescribedGroupMember;
use bytes::Bytes;

/// Far above Kafka's tags, which count up from 0.
const TAG: u32 = 27_501;

impl DescribedGroupMember {
    /// The first DescribeGroups version that can carry the mark.
    pub const AWAITED_VERSION_MIN: i16 = 5;

    /// Marks the member as one that the group waits for.
    #[must_use]
    pub fn awaited(mut self) -> Self {
        self.unknown_tagged_fields.insert(TAG, Bytes::new());
        self
    }

    /// Whether the broker reports that the group is waiting for this member.
    pub fn is_awaited(&self) -> bool {
        self.unknown_tagged_fields.get(TAG).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_is_awaited_where_it_is_said() {
        let member = DescribedGroupMember::default();
        assert!(!member.is_awaited());
        assert!(member.awaited().is_awaited());
    }
}
