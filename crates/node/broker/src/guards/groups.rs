//! Authorization of group membership APIs.

use super::{Guard, May, Verdict, amend, take_out, tell, words};
use keld_security::acl::{AclOperation, ResourceType};
use keld_types::ErrorCode;
use keld_wire::Str;
use keld_wire::messages::delete_groups_response::DeletableGroupResult;
use keld_wire::messages::find_coordinator_response::Coordinator;
use keld_wire::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, DeleteGroupsRequest,
    DescribeGroupsRequest, FindCoordinatorRequest, FindCoordinatorResponse, HeartbeatRequest,
    HeartbeatResponse, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, LeaveGroupResponse,
    ListGroupsRequest, ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse, SyncGroupRequest,
    SyncGroupResponse, describe_groups_response,
};

/// The key types of FindCoordinator.
const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
const SHARE: i8 = 2;
/// From this version on FindCoordinator has several keys.
const KEYS_SINCE: i16 = 4;
/// From this version on an answer to JoinGroup may have no protocol.
const NO_PROTOCOL_SINCE: i16 = 7;
/// From this version on SyncGroup names the protocol.
const PROTOCOL_SINCE: i16 = 5;
impl Guard for FindCoordinatorRequest {
    fn guard(&mut self, may: &May<'_>) -> Verdict {
        let refusal = |key: &str| match self.key_type {
            GROUP if !may.group(AclOperation::Describe, key) => {
                Some(ErrorCode::GROUP_AUTHORIZATION_FAILED)
            }
            TRANSACTION if !may.transactional_id(AclOperation::Describe, key) => {
                Some(ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED)
            }
            SHARE if !may.cluster(AclOperation::ClusterAction) => {
                Some(ErrorCode::CLUSTER_AUTHORIZATION_FAILED)
            }
            _ => None,
        };
        if may.version() < KEYS_SINCE {
            let Some(error_code) = refusal(&self.key) else { return Verdict::Whole };
            let response = FindCoordinatorResponse {
                error_code,
                error_message: words(error_code),
                node_id: -1,
                port: -1,
                ..FindCoordinatorResponse::default()
            };
            return Verdict::refused(response);
        }
        let mut refused = Vec::new();
        let mut allowed = Vec::with_capacity(self.coordinator_keys.len());
        for key in &self.coordinator_keys {
            match refusal(key) {
                None => allowed.push(key.clone()),
                Some(error_code) => refused.push(Coordinator {
                    key: key.clone(),
                    node_id: -1,
                    port: -1,
                    error_code,
                    ..Coordinator::default()
                }),
            }
        }
        if refused.is_empty() {
            return Verdict::Whole;
        }
        self.coordinator_keys = allowed;
        amend!(FindCoordinator, |answer| answer.coordinators.append(&mut refused))
    }
}

impl Guard for JoinGroupRequest {
    fn guard(&mut self, may: &May<'_>) -> Verdict {
        let is_optional = may.version() >= NO_PROTOCOL_SINCE;
        may.whole(&self.group_id, |error_code| JoinGroupResponse {
            error_code,
            protocol_name: if is_optional { None } else { Some(Str::EMPTY) },
            ..JoinGroupResponse::default()
        })
    }
}

impl Guard for SyncGroupRequest {
    fn guard(&mut self, may: &May<'_>) -> Verdict {
        let names_protocol = self.protocol_type.is_some() && self.protocol_name.is_some();
        if may.version() >= PROTOCOL_SINCE && !names_protocol {
            // The handler rejects this for any principal.
            return Verdict::Whole;
        }
        may.whole(&self.group_id, |error_code| SyncGroupResponse {
            error_code,
            ..SyncGroupResponse::default()
        })
    }
}

impl Guard for HeartbeatRequest {
    fn guard(&mut self, may: &May<'_>) -> Verdict {
        may.whole(&self.group_id, |error_code| HeartbeatResponse {
            error_code,
            ..HeartbeatResponse::default()
        })
    }
}

impl Guard for LeaveGroupRequest {
    fn guard(&mut self, may: &May<'_>) -> Verdict {
        may.whole(&self.group_id, |error_code| LeaveGroupResponse {
            error_code,
            ..LeaveGroupResponse::default()
        })
    }
}

/// The error code if the principal may not join the group or describe its subscribed topics.
fn membership(may: &May<'_>, group: &str, topics: Option<&[Str]>) -> Option<ErrorCode> {
    if !may.has(group) {
        return Some(may.code());
    }
    let describes = |topic: &Str| may.topic(AclOperation::Describe, topic);
    let describes_all = topics.unwrap_or_default().iter().all(describes);
    (!describes_all).then_some(ErrorCode::TOPIC_AUTHORIZATION_FAILED)
}

impl Guard for ConsumerGroupHeartbeatRequest {
    fn guard(&mut self, may: &May<'_>) -> Verdict {
        let topics = self.subscribed_topic_names.as_deref();
        let Some(error_code) = membership(may, &self.group_id, topics) else {
            return Verdict::Whole;
        };
        let response = ConsumerGroupHeartbeatResponse {
            error_code,
            ..ConsumerGroupHeartbeatResponse::default()
        };
        Verdict::refused(response)
    }
}

impl Guard for ShareGroupHeartbeatRequest {
    fn guard(&mut self, may: &May<'_>) -> Verdict {
        let topics = self.subscribed_topic_names.as_deref();
        let Some(error_code) = membership(may, &self.group_id, topics) else {
            return Verdict::Whole;
        };
        let response =
            ShareGroupHeartbeatResponse { error_code, ..ShareGroupHeartbeatResponse::default() };
        Verdict::refused(response)
    }
}

impl Guard for DescribeGroupsRequest {
    fn guard(&mut self, may: &May<'_>) -> Verdict {
        use describe_groups_response::DescribedGroup;
        let refused = take_out(&mut self.groups, |group| may.has(group));
        let asks = self.include_authorized_operations;
        if refused.is_empty() && !asks {
            return Verdict::Whole;
        }
        let refused: Vec<_> = refused
            .into_iter()
            .map(|group_id| DescribedGroup {
                error_code: ErrorCode::GROUP_AUTHORIZATION_FAILED,
                group_id,
                ..DescribedGroup::default()
            })
            .collect();
        let might = may.later();
        amend!(DescribeGroups, |answer| {
            for group in &mut answer.groups {
                if asks && group.error_code == ErrorCode::NONE {
                    let operations = might.operations(ResourceType::Group, &group.group_id);
                    group.authorized_operations = operations;
                }
            }
            answer.groups.splice(..0, refused);
        })
    }
}

impl Guard for ListGroupsRequest {
    fn guard(&mut self, may: &May<'_>) -> Verdict {
        if may.might_to_cluster(AclOperation::Describe) {
            return Verdict::Whole;
        }
        let might = may.later();
        let (operation, of) = (AclOperation::Describe, ResourceType::Group);
        amend!(ListGroups, |answer| {
            answer.groups.retain(|group| might.allows(operation, of, &group.group_id));
        })
    }
}

impl Guard for DeleteGroupsRequest {
    fn guard(&mut self, may: &May<'_>) -> Verdict {
        let refused = take_out(&mut self.groups_names, |group| may.has(group));
        tell!(DeleteGroups.results, refused, |group_id| DeletableGroupResult {
            group_id,
            error_code: ErrorCode::GROUP_AUTHORIZATION_FAILED,
            ..DeletableGroupResult::default()
        })
    }
}
