//! ElectLeaders: submitted to the controller.

use super::AdminApi;
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use keld_controller::{ApiError, Command, Reply as ControllerReply};
use keld_types::ErrorCode;
use keld_wire::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use keld_wire::messages::{ElectLeadersRequest, ElectLeadersResponse};
use std::sync::Arc;

pub(crate) fn handle(
    api: &Arc<AdminApi>,
    _context: &RequestContext,
    request: ElectLeadersRequest,
) -> Reply {
    let asked = request.topic_partitions.clone().unwrap_or_default();
    let decided = api.quorum.submit(Command::ElectLeaders(request));
    Reply::later(async move {
        let error = match decided.await {
            ControllerReply::ElectLeaders(response) => return response,
            ControllerReply::Refused(error) => error,
            _ => ApiError::bare(ErrorCode::UNKNOWN_SERVER_ERROR),
        };
        let results = asked.into_iter().map(|topic| ReplicaElectionResult {
            topic: topic.topic,
            partition_result: topic
                .partitions
                .into_iter()
                .map(|partition_id| PartitionResult {
                    partition_id,
                    error_code: error.code,
                    error_message: error.wire_message(),
                    ..PartitionResult::default()
                })
                .collect(),
            ..ReplicaElectionResult::default()
        });
        ElectLeadersResponse {
            error_code: error.code,
            replica_election_results: results.collect(),
            ..ElectLeadersResponse::default()
        }
    })
}
