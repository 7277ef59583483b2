//! Keld's own addition to DescribeGroups: the members that a rebalance waits for.
//!
//! Kafka's answer names the members of a group in rebalance, and not who of them has yet to join or,
//! as the leader, to assign. An empty tagged field marks them; others ignore it.

use crate::messages::describe_groups_response::DescribedGroupMember;
use bytes::Bytes;

/// Far from the tags that Kafka gives out from 0 up.
const TAG: u32 = 27_501;

impl DescribedGroupMember {
    /// The first version whose answer can say it.
    pub const AWAITED_VERSION_MIN: i16 = 5;

    /// Marks the member as one that the group waits for.
    #[must_use]
    pub fn awaited(mut self) -> Self {
        self.unknown_tagged_fields.insert(TAG, Bytes::new());
        self
    }

    /// Whether the group waits for it, as far as the broker tells.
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
