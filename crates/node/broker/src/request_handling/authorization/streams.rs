//! Authorization of streams group APIs.

use super::{Authorize, Decision, Permissions};
use keld_security::acl::AclOperation;
use keld_types::ErrorCode;
use keld_wire::messages::{
    StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
    StreamsGroupTopologyDescriptionUpdateRequest, StreamsGroupTopologyDescriptionUpdateResponse,
};

impl Authorize for StreamsGroupHeartbeatRequest {
    fn authorize(&mut self, permissions: &Permissions<'_>) -> Decision {
        let parts = self.topology.iter().flat_map(|topology| &topology.subtopologies);
        let mut topics = parts.flat_map(|part| {
            let made = part.state_changelog_topics.iter().chain(&part.repartition_source_topics);
            let named = part.source_topics.iter().chain(&part.repartition_sink_topics);
            named.chain(made.map(|topic| &topic.name))
        });
        let error_code = if !permissions.group(AclOperation::Read, &self.group_id) {
            ErrorCode::GROUP_AUTHORIZATION_FAILED
        } else if !topics.all(|topic| permissions.topic(AclOperation::Describe, topic)) {
            ErrorCode::TOPIC_AUTHORIZATION_FAILED
        } else {
            return Decision::Allow;
        };
        let response = StreamsGroupHeartbeatResponse {
            error_code,
            ..StreamsGroupHeartbeatResponse::default()
        };
        Decision::refused(response)
    }
}

impl Authorize for StreamsGroupTopologyDescriptionUpdateRequest {
    fn authorize(&mut self, permissions: &Permissions<'_>) -> Decision {
        if permissions.group(AclOperation::Read, &self.group_id) {
            return Decision::Allow;
        }
        let response = StreamsGroupTopologyDescriptionUpdateResponse {
            error_code: ErrorCode::GROUP_AUTHORIZATION_FAILED,
            ..StreamsGroupTopologyDescriptionUpdateResponse::default()
        };
        Decision::refused(response)
    }
}
