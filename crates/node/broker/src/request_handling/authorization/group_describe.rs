//! Authorization of ConsumerGroupDescribe, ShareGroupDescribe and StreamsGroupDescribe.

use super::{Authorize, Decision, Permissions, amend, remove_denied};
use keld_security::acl::ResourceType;
use keld_types::ErrorCode;

/// Implements authorization for an API that describes groups. Groups that the principal may not
/// describe are denied. If a group uses a topic that the principal may not describe, its members
/// and the `$hidden` fields are removed from the response.
macro_rules! described {
    ($request:ident => $api:ident, $response:ident, $error_text:literal, [$($hidden:ident),*],
     |$group:ident| $topics:expr) => {
        impl Authorize for keld_wire::messages::$request {
            fn authorize(&mut self, permissions: &Permissions<'_>) -> Decision {
                use keld_wire::messages::$response::DescribedGroup;
                let refused = remove_denied(&mut self.group_ids, |group| permissions.has(group));
                let refused = refused.into_iter().map(|group_id| DescribedGroup {
                    error_code: ErrorCode::GROUP_AUTHORIZATION_FAILED,
                    group_id,
                    ..DescribedGroup::default()
                });
                let refused: Vec<_> = refused.collect();
                let (response_filter, asks) = (permissions.for_response(), self.include_authorized_operations);
                amend!($api, |answer| {
                    for $group in &mut answer.groups {
                        if $group.error_code != ErrorCode::NONE {
                            continue;
                        }
                        if asks {
                            let operations = response_filter.operations(ResourceType::Group, &$group.group_id);
                            $group.authorized_operations = operations;
                        }
                        if !$topics.all(|topic| response_filter.describes(topic)) {
                            $group.error_code = ErrorCode::TOPIC_AUTHORIZATION_FAILED;
                            $group.error_message = Some($error_text.into());
                            $group.members.clear();
                            $($group.$hidden = None;)*
                        }
                    }
                    answer.groups.splice(..0, refused);
                })
            }
        }
    };
}

described!(
    ConsumerGroupDescribeRequest => ConsumerGroupDescribe, consumer_group_describe_response,
    "The group has described topic(s) that the client is not authorized to describe.", [],
    |group| group.members.iter().flat_map(|member| {
        let (now, target) = (&member.assignment, &member.target_assignment);
        let assigned = now.topic_partitions.iter().chain(&target.topic_partitions);
        member.subscribed_topic_names.iter().chain(assigned.map(|topic| &topic.topic_name))
    })
);

described!(
    ShareGroupDescribeRequest => ShareGroupDescribe, share_group_describe_response,
    "The group has described topic(s) that the client is not authorized to describe.", [],
    |group| group.members.iter().flat_map(|member| {
        let assigned = member.assignment.topic_partitions.iter().map(|topic| &topic.topic_name);
        member.subscribed_topic_names.iter().chain(assigned)
    })
);

described!(
    StreamsGroupDescribeRequest => StreamsGroupDescribe, streams_group_describe_response,
    "The described group uses topics that the client is not authorized to describe.",
    [topology, topology_description],
    |group| {
        let parts = group.topology.iter().flat_map(|it| it.subtopologies.iter().flatten());
        parts.flat_map(|part| {
            let made = part.state_changelog_topics.iter().chain(&part.repartition_source_topics);
            let named = part.source_topics.iter().chain(&part.repartition_sink_topics);
            named.chain(made.map(|topic| &topic.name))
        })
    }
);
