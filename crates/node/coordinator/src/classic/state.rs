//! The states of a classic group.

/// The state of a classic group.
///
/// ```text
/// Empty → PreparingRebalance → CompletingRebalance → Stable
///   ↑_________|   ↑___________________|                 |
///                 ↑_____________________________________|
/// any → Dead (the shard was unloaded)
/// ```
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum State {
    /// The group has no members, but may have offsets.
    Empty,
    /// The group is rebalancing and waits for its members to send JoinGroup.
    PreparingRebalance,
    /// The group is rebalancing and waits for the group leader to send the assignment in SyncGroup.
    CompletingRebalance,
    /// The group's rebalance is complete, and every member has been given an assignment.
    Stable,
    /// The group has been unloaded from this coordinator, which no longer serves it.
    Dead,
}

impl State {
    /// Whether a group may go from `previous` to this state.
    pub(crate) fn may_follow(self, previous: Self) -> bool {
        match self {
            Self::Empty | Self::CompletingRebalance => previous == Self::PreparingRebalance,
            Self::PreparingRebalance => {
                matches!(previous, Self::Empty | Self::CompletingRebalance | Self::Stable)
            }
            Self::Stable => previous == Self::CompletingRebalance,
            Self::Dead => true,
        }
    }

    /// The state's name as reported by ListGroups and DescribeGroups.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::PreparingRebalance => "PreparingRebalance",
            Self::CompletingRebalance => "CompletingRebalance",
            Self::Stable => "Stable",
            Self::Dead => "Dead",
        }
    }
}
