//! Requests from nodes to the active controller: BrokerRegistration, ControllerRegistration,
//! BrokerHeartbeat, AlterPartition, AllocateProducerIds and AssignReplicasToDirs. Each becomes a
//! controller command.

use super::QuorumApi;
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use keld_controller::{BrokerRef, Command, Reply as ControllerReply};
use keld_types::{BrokerEpoch, BrokerId, ErrorCode};
use keld_wire::messages as wire;
use keld_wire::metadata_records::RegisterControllerRecord;
use keld_wire::metadata_records::register_controller_record as record;
use std::sync::Arc;

/// Returns the error code for a controller reply that is not the expected response: the
/// controller's own error if it refused the command, or else `UNKNOWN_SERVER_ERROR`.
fn code_of(reply: &ControllerReply) -> ErrorCode {
    match reply {
        ControllerReply::Refused(error) => error.code,
        _ => ErrorCode::UNKNOWN_SERVER_ERROR,
    }
}

pub(crate) fn register_broker(
    api: &Arc<QuorumApi>,
    _context: &RequestContext,
    request: wire::BrokerRegistrationRequest,
) -> Reply {
    let decided = api.quorum.submit(Command::RegisterBroker(request));
    let api = Arc::clone(api);
    Reply::later(async move {
        let reply = decided.await;
        let now = api.node_context.env.clock.monotonic();
        // The response has no field for the reason.
        if let ControllerReply::Refused(error) = &reply
            && error.code == ErrorCode::UNSUPPORTED_VERSION
            && let Some(repeats) = api.refusal_log.should_log(error.to_string(), now)
        {
            tracing::warn!(%error, repeats, "refused a broker's registration");
        }
        match reply {
            ControllerReply::Registered(epoch) => wire::BrokerRegistrationResponse {
                broker_epoch: epoch.get(),
                ..wire::BrokerRegistrationResponse::default()
            },
            other => wire::BrokerRegistrationResponse {
                error_code: code_of(&other),
                ..wire::BrokerRegistrationResponse::default()
            },
        }
    })
}

pub(crate) fn register_controller(
    api: &Arc<QuorumApi>,
    _context: &RequestContext,
    request: wire::ControllerRegistrationRequest,
) -> Reply {
    let record = RegisterControllerRecord {
        controller_id: request.controller_id,
        incarnation_id: request.incarnation_id,
        zk_migration_ready: request.zk_migration_ready,
        end_points: request
            .listeners
            .into_iter()
            .map(|known| record::ControllerEndpoint {
                name: known.name,
                host: known.host,
                port: known.port,
                security_protocol: known.security_protocol,
                ..record::ControllerEndpoint::default()
            })
            .collect(),
        features: request
            .features
            .into_iter()
            .map(|known| record::ControllerFeature {
                name: known.name,
                min_supported_version: known.min_supported_version,
                max_supported_version: known.max_supported_version,
                ..record::ControllerFeature::default()
            })
            .collect(),
        ..RegisterControllerRecord::default()
    };
    let decided = api.quorum.submit(Command::RegisterController(record));
    Reply::later(async move {
        let error_code = match decided.await {
            ControllerReply::Done => ErrorCode::NONE,
            other => code_of(&other),
        };
        wire::ControllerRegistrationResponse {
            error_code,
            ..wire::ControllerRegistrationResponse::default()
        }
    })
}

pub(crate) fn heartbeat(
    api: &Arc<QuorumApi>,
    context: &RequestContext,
    request: wire::BrokerHeartbeatRequest,
) -> Reply {
    let broker = BrokerRef {
        id: BrokerId::new(request.broker_id),
        epoch: BrokerEpoch::new(request.broker_epoch),
    };
    let decided = api.quorum.submit(Command::Heartbeat(request));
    let (api, connection_id) = (Arc::clone(api), context.connection_id);
    Reply::later(async move {
        match decided.await {
            ControllerReply::Heartbeat(response) => {
                if response.should_shut_down {
                    api.liveness.forget_broker(broker);
                } else {
                    api.liveness.record_heartbeat(broker, connection_id);
                }
                response
            }
            other => wire::BrokerHeartbeatResponse {
                error_code: code_of(&other),
                ..wire::BrokerHeartbeatResponse::default()
            },
        }
    })
}

pub(crate) fn alter_partition(
    api: &Arc<QuorumApi>,
    context: &RequestContext,
    request: wire::AlterPartitionRequest,
) -> Reply {
    let decided = api.quorum.submit(Command::AlterPartition(request, context.version));
    Reply::later(async move {
        match decided.await {
            ControllerReply::AlterPartition(response) => response,
            other => wire::AlterPartitionResponse {
                error_code: code_of(&other),
                ..wire::AlterPartitionResponse::default()
            },
        }
    })
}

pub(crate) fn allocate_producer_ids(
    api: &Arc<QuorumApi>,
    _context: &RequestContext,
    request: wire::AllocateProducerIdsRequest,
) -> Reply {
    let broker = BrokerRef {
        id: BrokerId::new(request.broker_id),
        epoch: BrokerEpoch::new(request.broker_epoch),
    };
    let decided = api.quorum.submit(Command::AllocateProducerIds(broker));
    Reply::later(async move {
        match decided.await {
            ControllerReply::ProducerIds(block) => wire::AllocateProducerIdsResponse {
                producer_id_start: block.first.get(),
                producer_id_len: block.count,
                ..wire::AllocateProducerIdsResponse::default()
            },
            other => wire::AllocateProducerIdsResponse {
                error_code: code_of(&other),
                ..wire::AllocateProducerIdsResponse::default()
            },
        }
    })
}

pub(crate) fn assign_replicas(
    api: &Arc<QuorumApi>,
    _context: &RequestContext,
    request: wire::AssignReplicasToDirsRequest,
) -> Reply {
    let decided = api.quorum.submit(Command::AssignReplicasToDirs(request));
    Reply::later(async move {
        match decided.await {
            ControllerReply::AssignReplicasToDirs(response) => response,
            other => wire::AssignReplicasToDirsResponse {
                error_code: code_of(&other),
                ..wire::AssignReplicasToDirsResponse::default()
            },
        }
    })
}
