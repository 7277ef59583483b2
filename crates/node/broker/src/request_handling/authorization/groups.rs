//! Authorization of group membership APIs.

use super::{Authorize, Decision, Permissions, amend, append_denied, error_text, remove_denied};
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

/// The FindCoordinator key type for a group id.
const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
const SHARE: i8 = 2;
/// The first FindCoordinator version in which a request can name several keys.
const KEYS_SINCE: i16 = 4;
/// The first JoinGroup version whose response may have a null protocol name.
const NO_PROTOCOL_SINCE: i16 = 7;
/// The first SyncGroup version whose request names the group protocol.
const PROTOCOL_SINCE: i16 = 5;
impl Authorize for FindCoordinatorRequest {
    fn authorize(&mut self, permissions: &Permissions<'_>) -> Decision {
        let refusal = |key: &str| match self.key_type {
            GROUP if !permissions.group(AclOperation::Describe, key) => {
                Some(ErrorCode::GROUP_AUTHORIZATION_FAILED)
            }
            TRANSACTION if !permissions.transactional_id(AclOperation::Describe, key) => {
                Some(ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED)
            }
            SHARE if !permissions.cluster(AclOperation::ClusterAction) => {
                Some(ErrorCode::CLUSTER_AUTHORIZATION_FAILED)
            }
            _ => None,
        };
        if permissions.version() < KEYS_SINCE {
            let Some(error_code) = refusal(&self.key) else { return Decision::Allow };
            let response = FindCoordinatorResponse {
                error_code,
                error_message: error_text(error_code),
                node_id: -1,
                port: -1,
                ..FindCoordinatorResponse::default()
            };
            return Decision::refused(response);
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
            return Decision::Allow;
        }
        self.coordinator_keys = allowed;
        amend!(FindCoordinator, |answer| answer.coordinators.append(&mut refused))
    }
}

impl Authorize for JoinGroupRequest {
    fn authorize(&mut self, permissions: &Permissions<'_>) -> Decision {
        let is_optional = permissions.version() >= NO_PROTOCOL_SINCE;
        permissions.require(&self.group_id, |error_code| JoinGroupResponse {
            error_code,
            protocol_name: if is_optional { None } else { Some(Str::EMPTY) },
            ..JoinGroupResponse::default()
        })
    }
}

impl Authorize for SyncGroupRequest {
    fn authorize(&mut self, permissions: &Permissions<'_>) -> Decision {
        let names_protocol = self.protocol_type.is_some() && self.protocol_name.is_some();
        if permissions.version() >= PROTOCOL_SINCE && !names_protocol {
            // The handler rejects this for any principal.
            return Decision::Allow;
        }
        permissions.require(&self.group_id, |error_code| SyncGroupResponse {
            error_code,
            ..SyncGroupResponse::default()
        })
    }
}

impl Authorize for HeartbeatRequest {
    fn authorize(&mut self, permissions: &Permissions<'_>) -> Decision {
        permissions.require(&self.group_id, |error_code| HeartbeatResponse {
            error_code,
            ..HeartbeatResponse::default()
        })
    }
}

impl Authorize for LeaveGroupRequest {
    fn authorize(&mut self, permissions: &Permissions<'_>) -> Decision {
        permissions.require(&self.group_id, |error_code| LeaveGroupResponse {
            error_code,
            ..LeaveGroupResponse::default()
        })
    }
}

/// Returns the authorization error code if the principal may not join the group, or may not
/// describe the topics that it subscribes to. `None` if both are allowed.
fn membership(
    permissions: &Permissions<'_>,
    group: &str,
    topics: Option<&[Str]>,
) -> Option<ErrorCode> {
    if !permissions.has(group) {
        return Some(permissions.code());
    }
    let describes = |topic: &Str| permissions.topic(AclOperation::Describe, topic);
    let describes_all = topics.unwrap_or_default().iter().all(describes);
    (!describes_all).then_some(ErrorCode::TOPIC_AUTHORIZATION_FAILED)
}

impl Authorize for ConsumerGroupHeartbeatRequest {
    fn authorize(&mut self, permissions: &Permissions<'_>) -> Decision {
        let topics = self.subscribed_topic_names.as_deref();
        let Some(error_code) = membership(permissions, &self.group_id, topics) else {
            return Decision::Allow;
        };
        let response = ConsumerGroupHeartbeatResponse {
            error_code,
            ..ConsumerGroupHeartbeatResponse::default()
        };
        Decision::refused(response)
    }
}

impl Authorize for ShareGroupHeartbeatRequest {
    fn authorize(&mut self, permissions: &Permissions<'_>) -> Decision {
        let topics = self.subscribed_topic_names.as_deref();
        let Some(error_code) = membership(permissions, &self.group_id, topics) else {
            return Decision::Allow;
        };
        let response =
            ShareGroupHeartbeatResponse { error_code, ..ShareGroupHeartbeatResponse::default() };
        Decision::refused(response)
    }
}

impl Authorize for DescribeGroupsRequest {
    fn authorize(&mut self, permissions: &Permissions<'_>) -> Decision {
        use describe_groups_response::DescribedGroup;
        let refused = remove_denied(&mut self.groups, |group| permissions.has(group));
        let asks = self.include_authorized_operations;
        if refused.is_empty() && !asks {
            return Decision::Allow;
        }
        let refused: Vec<_> = refused
            .into_iter()
            .map(|group_id| DescribedGroup {
                error_code: ErrorCode::GROUP_AUTHORIZATION_FAILED,
                group_id,
                ..DescribedGroup::default()
            })
            .collect();
        let response_filter = permissions.for_response();
        amend!(DescribeGroups, |answer| {
            for group in &mut answer.groups {
                if asks && group.error_code == ErrorCode::NONE {
                    let operations =
                        response_filter.operations(ResourceType::Group, &group.group_id);
                    group.authorized_operations = operations;
                }
            }
            answer.groups.splice(..0, refused);
        })
    }
}

impl Authorize for ListGroupsRequest {
    fn authorize(&mut self, permissions: &Permissions<'_>) -> Decision {
        if permissions.permits_cluster(AclOperation::Describe) {
            return Decision::Allow;
        }
        let response_filter = permissions.for_response();
        let (operation, of) = (AclOperation::Describe, ResourceType::Group);
        amend!(ListGroups, |answer| {
            answer.groups.retain(|group| response_filter.allows(operation, of, &group.group_id));
        })
    }
}

impl Authorize for DeleteGroupsRequest {
    fn authorize(&mut self, permissions: &Permissions<'_>) -> Decision {
        let refused = remove_denied(&mut self.groups_names, |group| permissions.has(group));
        append_denied!(DeleteGroups.results, refused, |group_id| DeletableGroupResult {
            group_id,
            error_code: ErrorCode::GROUP_AUTHORIZATION_FAILED,
            ..DeletableGroupResult::default()
        })
    }
}
