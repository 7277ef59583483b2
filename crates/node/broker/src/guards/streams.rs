//! Authorization of streams group APIs.

use super::{Guard, May, Verdict};
use keld_security::acl::AclOperation;
use keld_types::ErrorCode;
use keld_wire::messages::{
    StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse,
    StreamsGroupTopologyDescriptionUpdateRequest, StreamsGroupTopologyDescriptionUpdateResponse,
};

impl Guard for StreamsGroupHeartbeatRequest {
    fn guard(&mut self, may: &May<'_>) -> Verdict {
        let parts = self.topology.iter().flat_map(|topology| &topology.subtopologies);
        let mut topics = parts.flat_map(|part| {
            let made = part.state_changelog_topics.iter().chain(&part.repartition_source_topics);
            let named = part.source_topics.iter().chain(&part.repartition_sink_topics);
            named.chain(made.map(|topic| &topic.name))
        });
        let error_code = if !may.group(AclOperation::Read, &self.group_id) {
            ErrorCode::GROUP_AUTHORIZATION_FAILED
        } else if !topics.all(|topic| may.topic(AclOperation::Describe, topic)) {
            ErrorCode::TOPIC_AUTHORIZATION_FAILED
        } else {
            return Verdict::Whole;
        };
        let response = StreamsGroupHeartbeatResponse {
            error_code,
            ..StreamsGroupHeartbeatResponse::default()
        };
        Verdict::refused(response)
    }
}

impl Guard for StreamsGroupTopologyDescriptionUpdateRequest {
    fn guard(&mut self, may: &May<'_>) -> Verdict {
        if may.group(AclOperation::Read, &self.group_id) {
            return Verdict::Whole;
        }
        let response = StreamsGroupTopologyDescriptionUpdateResponse {
            error_code: ErrorCode::GROUP_AUTHORIZATION_FAILED,
            ..StreamsGroupTopologyDescriptionUpdateResponse::default()
        };
        Verdict::refused(response)
    }
}
