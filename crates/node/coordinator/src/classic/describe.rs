//! ListGroups and DescribeGroups for classic groups.

use super::{ClassicGroup, Member, State};
use keld_wire::Str;
use keld_wire::messages::describe_groups_response::{DescribedGroup, DescribedGroupMember};
use keld_wire::messages::list_groups_response::ListedGroup;

impl ClassicGroup {
    pub(crate) fn listed(&self) -> ListedGroup {
        ListedGroup {
            group_id: Str::from(self.id.as_str()),
            protocol_type: Str::from(self.protocol_type.as_deref().unwrap_or_default()),
            group_state: Str::from(self.state.name()),
            group_type: Str::from("classic"),
            ..ListedGroup::default()
        }
    }

    /// Whether the group's rebalance is waiting for `member`. A rebalance waits for each member's
    /// JoinGroup request, and then for the group leader's assignment.
    fn awaits(&self, member: &Member) -> bool {
        match self.state {
            State::PreparingRebalance => member.awaiting_join.is_none(),
            State::CompletingRebalance => self.is_leader(&member.id) && !self.is_assigning,
            State::Empty | State::Stable | State::Dead => false,
        }
    }

    /// Builds the group's entry in a DescribeGroups response. The protocol and member metadata are
    /// included only while the group is `Stable`.
    pub(crate) fn described(&self, api_version: i16) -> DescribedGroup {
        let protocol = match self.state {
            State::Stable => self.protocol.as_deref(),
            State::Empty | State::PreparingRebalance | State::CompletingRebalance | State::Dead => {
                None
            }
        };
        let names_awaited = api_version >= DescribedGroupMember::AWAITED_VERSION_MIN;
        let described = |member: &Member| DescribedGroupMember {
            member_id: Str::from(member.id.as_str()),
            group_instance_id: member.instance_id.as_deref().map(Str::from),
            client_id: Str::from(&*member.client_id),
            client_host: Str::from(&*member.client_host),
            member_metadata: protocol.map(|name| member.metadata(name)).unwrap_or_default(),
            member_assignment: member.assignment.clone(),
            ..DescribedGroupMember::default()
        };
        let members = self.members.values().map(|member| match described(member) {
            shown if names_awaited && self.awaits(member) => shown.awaited(),
            shown => shown,
        });
        DescribedGroup {
            group_id: Str::from(self.id.as_str()),
            group_state: Str::from(self.state.name()),
            protocol_type: Str::from(self.protocol_type.as_deref().unwrap_or_default()),
            protocol_data: Str::from(protocol.unwrap_or_default()),
            members: members.collect(),
            ..DescribedGroup::default()
        }
    }
}
