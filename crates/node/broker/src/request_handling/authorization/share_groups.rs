//! Authorization of share group APIs other than membership.

use super::{
    Authorize, Decision, Permissions, amend, append_denied, error_text, remove_denied, topic_name,
};
use keld_security::acl::AclOperation;
use keld_types::ErrorCode;
use keld_wire::Str;
use keld_wire::messages::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponsePartition, AlterShareGroupOffsetsResponseTopic,
};
use keld_wire::messages::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic;
use keld_wire::messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponseGroup, DescribeShareGroupOffsetsResponsePartition,
    DescribeShareGroupOffsetsResponseTopic,
};
use keld_wire::messages::share_acknowledge_response::ShareAcknowledgeTopicResponse;
use keld_wire::messages::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, DeleteShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsResponse, DescribeShareGroupOffsetsRequest, ShareAcknowledgeRequest,
    ShareAcknowledgeResponse, ShareFetchRequest, ShareFetchResponse, share_acknowledge_response,
};
use std::collections::{BTreeMap, VecDeque};

const DENIED: ErrorCode = ErrorCode::TOPIC_AUTHORIZATION_FAILED;

/// Implements authorization for the share state APIs, which report a denial per partition.
macro_rules! state {
    ($($request:ident => $response:ident, $module:ident, $result:ident;)*) => {$(
        impl Authorize for keld_wire::messages::$request {
            fn authorize(&mut self, permissions: &Permissions<'_>) -> Decision {
                use keld_wire::messages::{$module, $response};
                permissions.require("", |error_code| {
                    let results = self.topics.iter().map(|topic| {
                        let partitions = topic.partitions.iter();
                        let partitions = partitions.map(|data| $module::PartitionResult {
                            partition: data.partition,
                            error_code,
                            error_message: error_text(error_code),
                            ..$module::PartitionResult::default()
                        });
                        $module::$result {
                            topic_id: topic.topic_id,
                            partitions: partitions.collect(),
                            ..$module::$result::default()
                        }
                    });
                    $response { results: results.collect(), ..$response::default() }
                })
            }
        }
    )*};
}

state! {
    InitializeShareGroupStateRequest => InitializeShareGroupStateResponse, initialize_share_group_state_response, InitializeStateResult;
    ReadShareGroupStateRequest => ReadShareGroupStateResponse, read_share_group_state_response, ReadStateResult;
    WriteShareGroupStateRequest => WriteShareGroupStateResponse, write_share_group_state_response, WriteStateResult;
    DeleteShareGroupStateRequest => DeleteShareGroupStateResponse, delete_share_group_state_response, DeleteStateResult;
    ReadShareGroupStateSummaryRequest => ReadShareGroupStateSummaryResponse, read_share_group_state_summary_response, ReadStateSummaryResult;
}

/// Authorizes only the group. The ShareFetch handler authorizes each partition, including those
/// that only the share session lists.
impl Authorize for ShareFetchRequest {
    fn authorize(&mut self, permissions: &Permissions<'_>) -> Decision {
        let group = self.group_id.as_deref().unwrap_or_default();
        permissions.require(group, |error_code| ShareFetchResponse {
            error_code,
            ..ShareFetchResponse::default()
        })
    }
}

impl Authorize for ShareAcknowledgeRequest {
    fn authorize(&mut self, permissions: &Permissions<'_>) -> Decision {
        if !permissions.group(AclOperation::Read, self.group_id.as_deref().unwrap_or_default()) {
            let error_code = ErrorCode::GROUP_AUTHORIZATION_FAILED;
            let response =
                ShareAcknowledgeResponse { error_code, ..ShareAcknowledgeResponse::default() };
            return Decision::refused(response);
        }
        let image = permissions.image();
        let refused = remove_denied(&mut self.topics, |topic| {
            let name = topic_name(&image, &Str::EMPTY, topic.topic_id);
            name.is_none_or(|name| permissions.topic(AclOperation::Read, &name))
        });
        append_denied!(ShareAcknowledge.responses unless error_code, refused, |topic| {
            let partitions = topic.partitions.iter();
            let partitions = partitions.map(|it| share_acknowledge_response::PartitionData {
                partition_index: it.partition_index,
                error_code: DENIED,
                ..share_acknowledge_response::PartitionData::default()
            });
            ShareAcknowledgeTopicResponse {
                topic_id: topic.topic_id,
                partitions: partitions.collect(),
                ..ShareAcknowledgeTopicResponse::default()
            }
        })
    }
}

impl Authorize for DescribeShareGroupOffsetsRequest {
    fn authorize(&mut self, permissions: &Permissions<'_>) -> Decision {
        let refused = remove_denied(&mut self.groups, |group| {
            permissions.group(AclOperation::Describe, &group.group_id)
        });
        let refused: Vec<_> = refused
            .into_iter()
            .map(|group| DescribeShareGroupOffsetsResponseGroup {
                group_id: group.group_id,
                error_code: ErrorCode::GROUP_AUTHORIZATION_FAILED,
                ..DescribeShareGroupOffsetsResponseGroup::default()
            })
            .collect();
        let mut hidden: BTreeMap<Str, VecDeque<_>> = BTreeMap::new();
        for group in &mut self.groups {
            let Some(topics) = &mut group.topics else { continue };
            let taken = remove_denied(topics, |topic| {
                permissions.topic(AclOperation::Describe, &topic.topic_name)
            });
            if !taken.is_empty() {
                hidden.entry(group.group_id.clone()).or_default().push_back(taken);
            }
        }
        let response_filter = permissions.for_response();
        amend!(DescribeShareGroupOffsets, |answer| {
            for group in &mut answer.groups {
                if group.error_code != ErrorCode::NONE {
                    continue;
                }
                // Filter the topics that the request did not name.
                group.topics.retain(|topic| response_filter.describes(&topic.topic_name));
                let Some(topics) = hidden.get_mut(&group.group_id).and_then(VecDeque::pop_front)
                else {
                    continue;
                };
                group.topics.extend(topics.into_iter().map(|topic| {
                    let partitions = topic.partitions.iter().map(|index| {
                        DescribeShareGroupOffsetsResponsePartition {
                            partition_index: *index,
                            start_offset: -1,
                            error_code: DENIED,
                            error_message: error_text(DENIED),
                            ..DescribeShareGroupOffsetsResponsePartition::default()
                        }
                    });
                    DescribeShareGroupOffsetsResponseTopic {
                        partitions: partitions.collect(),
                        topic_name: topic.topic_name,
                        ..DescribeShareGroupOffsetsResponseTopic::default()
                    }
                }));
            }
            answer.groups.extend(refused);
        })
    }
}

impl Authorize for AlterShareGroupOffsetsRequest {
    fn authorize(&mut self, permissions: &Permissions<'_>) -> Decision {
        if !permissions.group(AclOperation::Read, &self.group_id) {
            let error_code = ErrorCode::GROUP_AUTHORIZATION_FAILED;
            let response = AlterShareGroupOffsetsResponse {
                error_code,
                error_message: error_text(error_code),
                ..AlterShareGroupOffsetsResponse::default()
            };
            return Decision::refused(response);
        }
        let refused = remove_denied(&mut self.topics, |topic| {
            permissions.topic(AclOperation::Read, &topic.topic_name)
        });
        append_denied!(AlterShareGroupOffsets.responses unless error_code, refused, |topic| {
            let partitions = topic.partitions.iter();
            let partitions = partitions.map(|it| AlterShareGroupOffsetsResponsePartition {
                partition_index: it.partition_index,
                error_code: DENIED,
                error_message: error_text(DENIED),
                ..AlterShareGroupOffsetsResponsePartition::default()
            });
            AlterShareGroupOffsetsResponseTopic {
                partitions: partitions.collect(),
                topic_name: topic.topic_name,
                ..AlterShareGroupOffsetsResponseTopic::default()
            }
        })
    }
}

impl Authorize for DeleteShareGroupOffsetsRequest {
    fn authorize(&mut self, permissions: &Permissions<'_>) -> Decision {
        if !permissions.group(AclOperation::Delete, &self.group_id) {
            let error_code = ErrorCode::GROUP_AUTHORIZATION_FAILED;
            let response = DeleteShareGroupOffsetsResponse {
                error_code,
                error_message: error_text(error_code),
                ..DeleteShareGroupOffsetsResponse::default()
            };
            return Decision::refused(response);
        }
        let refused = remove_denied(&mut self.topics, |topic| {
            permissions.topic(AclOperation::Read, &topic.topic_name)
        });
        append_denied!(DeleteShareGroupOffsets.responses unless error_code, refused, |topic| DeleteShareGroupOffsetsResponseTopic {
            topic_name: topic.topic_name,
            error_code: DENIED,
            error_message: error_text(DENIED),
            ..DeleteShareGroupOffsetsResponseTopic::default()
        })
    }
}
