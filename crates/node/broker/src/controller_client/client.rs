//! A client for the active controller.
//!
//! A command is submitted to the local quorum if this node is the active controller, and sent over
//! the network otherwise. The broker's own commands take this path. Client requests are forwarded
//! unchanged ([`super::forwarding`]). Both find the controller through
//! [`ControllerClient::retry_until_accepted`].

use crate::common::node_context::NodeContext;
use keld_controller::{ApiError, BrokerRef, Command, ProducerIdBlock, Reply};
use keld_quorum::{ActiveController, QuorumHandle};
use keld_transport::{Peer, PeerError};
use keld_types::{BrokerEpoch, ErrorCode, ProducerId};
use keld_wire::messages as wire;
use std::sync::Arc;
use std::time::Duration;

/// Backoff between attempts while no controller accepts the request.
const RETRY_BACKOFF: Duration = Duration::from_millis(50);

/// Sends commands to the active controller.
#[derive(Debug)]
pub(crate) struct ControllerClient {
    pub(super) node_context: Arc<NodeContext>,
    quorum: QuorumHandle,
}

/// The result of one attempt to send a request to the active controller.
pub(super) enum Attempt<T> {
    /// The active controller responded.
    Accepted(T),
    /// No active controller responded, so the request is retried. Holds the result to return to the
    /// caller if the timeout expires before a retry succeeds.
    NotAccepted(T),
}

impl ControllerClient {
    pub(crate) fn new(node_context: Arc<NodeContext>, quorum: QuorumHandle) -> Self {
        Self { node_context, quorum }
    }

    /// Whether this node is not the active controller, because either another node is or there is
    /// none.
    pub(crate) fn is_elsewhere(&self) -> bool {
        !matches!(self.quorum.active_controller(), ActiveController::Local(_))
    }

    /// Sends a command to the active controller, retrying for up to `request.timeout.ms` while none
    /// is reachable. As in Kafka, a request that may already have been applied is resent, because
    /// its epochs make that harmless.
    pub(crate) async fn decide(&self, command: Command) -> Reply {
        self.decide_within(command, self.request_timeout()).await
    }

    /// Sends a command to the active controller like [`Self::decide`], but retries for up to
    /// `timeout`.
    pub(crate) async fn decide_within(&self, command: Command, timeout: Duration) -> Reply {
        let ask = |controller, left| {
            let command = command.clone();
            async move {
                let reply = match controller {
                    ActiveController::Local(_) => self.quorum.submit(command).await,
                    ActiveController::Remote { peer, .. } => ask_remote(&peer, command, left).await,
                    ActiveController::Unknown => match self.quorum.refusal() {
                        Some(error) => Reply::Refused((*error).clone()),
                        None => not_controller("no controller is known"),
                    },
                };
                match &reply {
                    Reply::Refused(error) if error.code == ErrorCode::NOT_CONTROLLER => {
                        Attempt::NotAccepted(reply)
                    }
                    _ => Attempt::Accepted(reply),
                }
            }
        };
        self.retry_until_accepted(timeout, ask).await
    }

    /// How long a request to the controller is retried, from `request.timeout.ms`.
    pub(super) fn request_timeout(&self) -> Duration {
        let timeout = self.node_context.config().limits.request_timeout_ms;
        Duration::from_millis(u64::try_from(timeout).unwrap_or(0))
    }

    /// Repeats `ask` until a controller accepts the request, the timeout expires or the node stops.
    /// `ask` receives the active controller and the remaining time. Retries immediately when the
    /// active controller changes.
    pub(super) async fn retry_until_accepted<T, F: Future<Output = Attempt<T>>>(
        &self,
        timeout: Duration,
        ask: impl Fn(ActiveController, Duration) -> F,
    ) -> T {
        let clock = &self.node_context.env.clock;
        let deadline = clock.monotonic() + timeout;
        let mut controllers = self.quorum.watch_controller();
        loop {
            let known = controllers.borrow_and_update().clone();
            let is_remote = matches!(known, ActiveController::Remote { .. });
            let left = deadline.saturating_sub(clock.monotonic());
            let tried = tokio::select! {
                biased;
                tried = ask(known, left) => tried,
                // The controller that was asked may have failed.
                _ = controllers.changed(), if is_remote => continue,
            };
            let otherwise = match tried {
                Attempt::Accepted(answer) => return answer,
                Attempt::NotAccepted(answer) => answer,
            };
            if clock.monotonic() >= deadline || self.node_context.is_stopping() {
                return otherwise;
            }
            tokio::select! {
                biased;
                _ = controllers.changed() => {}
                () = clock.sleep_until((clock.monotonic() + RETRY_BACKOFF).min(deadline)) => {}
            }
        }
    }

    /// This broker's id and current epoch.
    pub(crate) fn broker_ref(&self) -> BrokerRef {
        BrokerRef {
            id: self.node_context.config().node_id,
            epoch: self.node_context.broker_epoch(),
        }
    }
}

/// Sends a command to a remote controller.
async fn ask_remote(peer: &Peer, command: Command, timeout: Duration) -> Reply {
    match command {
        Command::RegisterBroker(request) => {
            let answer = peer.call(request, timeout).await;
            reply(answer, |r| r.error_code, |r| Reply::Registered(BrokerEpoch::new(r.broker_epoch)))
        }
        Command::RegisterController(record) => {
            let answer = peer.call(registration_request(record), timeout).await;
            let code = |r: &wire::ControllerRegistrationResponse| r.error_code;
            reply(answer, code, |_| Reply::Done)
        }
        Command::Heartbeat(request) => {
            let answer = peer.call(request, timeout).await;
            reply(answer, |r| r.error_code, Reply::Heartbeat)
        }
        Command::AlterPartition(request, _) => {
            let answer = peer.call(request, timeout).await;
            reply(answer, |r| r.error_code, Reply::AlterPartition)
        }
        Command::AssignReplicasToDirs(request) => {
            let answer = peer.call(request, timeout).await;
            reply(answer, |r| r.error_code, Reply::AssignReplicasToDirs)
        }
        Command::AllocateProducerIds(broker) => {
            let request = wire::AllocateProducerIdsRequest {
                broker_id: broker.id.get(),
                broker_epoch: broker.epoch.get(),
                ..wire::AllocateProducerIdsRequest::default()
            };
            let answer = peer.call(request, timeout).await;
            reply(
                answer,
                |r| r.error_code,
                |r| {
                    let first = ProducerId::new(r.producer_id_start);
                    Reply::ProducerIds(ProducerIdBlock { first, count: r.producer_id_len })
                },
            )
        }
        Command::CreateTopics(request) => {
            let answer = peer.call(request, timeout).await;
            let code = |r: &wire::CreateTopicsResponse| {
                not_controller_among(r.topics.iter().map(|topic| topic.error_code))
            };
            reply(answer, code, Reply::CreateTopics)
        }
        Command::CreatePartitions(request) => {
            let answer = peer.call(request, timeout).await;
            let code = |r: &wire::CreatePartitionsResponse| {
                not_controller_among(r.results.iter().map(|topic| topic.error_code))
            };
            reply(answer, code, Reply::CreatePartitions)
        }
        Command::IncrementalAlterConfigs(request) => {
            let answer = peer.call(request, timeout).await;
            let code = |r: &wire::IncrementalAlterConfigsResponse| {
                not_controller_among(r.responses.iter().map(|resource| resource.error_code))
            };
            reply(answer, code, Reply::IncrementalAlterConfigs)
        }
        Command::CreateAcls(request) => {
            let answer = peer.call(request, timeout).await;
            let code = |r: &wire::CreateAclsResponse| {
                not_controller_among(r.results.iter().map(|result| result.error_code))
            };
            reply(answer, code, Reply::CreateAcls)
        }
        Command::DeleteAcls(request) => {
            let answer = peer.call(request, timeout).await;
            let code = |r: &wire::DeleteAclsResponse| {
                not_controller_among(r.filter_results.iter().map(|result| result.error_code))
            };
            reply(answer, code, Reply::DeleteAcls)
        }
        Command::AlterPartitionReassignments(request) => {
            let answer = peer.call(request, timeout).await;
            reply(answer, |r| r.error_code, Reply::AlterPartitionReassignments)
        }
        // Client requests are forwarded unchanged, and the other commands are controller-internal.
        Command::Activate { .. }
        | Command::DeleteTopics(..)
        | Command::AlterConfigs(_)
        | Command::AlterConfigsExceptLinks(_)
        | Command::AlterClientQuotas(_)
        | Command::AlterUserScramCredentials(_)
        | Command::ChangeToken(_)
        | Command::UpdateFeatures(..)
        | Command::UnregisterBroker(_)
        | Command::UnregisterController(_)
        | Command::BrokerDisconnected(_)
        | Command::BrokerGone(_)
        | Command::ElectLeaders(_)
        | Command::ListPartitionReassignments(_)
        | Command::Tick
        | Command::UnfenceBroker(..)
        | Command::FenceBroker(_)
        | Command::BeginControlledShutdown(_)
        | Command::OfflineDirectories(..)
        | Command::NoOp => Reply::Refused(ApiError::bare(ErrorCode::UNKNOWN_SERVER_ERROR)),
    }
}

/// Detects `NOT_CONTROLLER` in a response that has only per-item error codes.
fn not_controller_among(mut codes: impl Iterator<Item = ErrorCode>) -> ErrorCode {
    let is_none = codes.any(|code| code == ErrorCode::NOT_CONTROLLER);
    if is_none { ErrorCode::NOT_CONTROLLER } else { ErrorCode::NONE }
}

/// Builds a retriable `NOT_CONTROLLER` error reply with the message `why`.
fn not_controller(why: &str) -> Reply {
    Reply::Refused(ApiError::new(ErrorCode::NOT_CONTROLLER, why))
}

fn reply<T>(
    answer: Result<T, PeerError>,
    code: impl FnOnce(&T) -> ErrorCode,
    accept: impl FnOnce(T) -> Reply,
) -> Reply {
    match answer {
        Ok(answer) => match code(&answer) {
            ErrorCode::NONE => accept(answer),
            code => Reply::Refused(ApiError::bare(code)),
        },
        Err(error) => not_controller(&error.to_string()),
    }
}

fn registration_request(
    record: keld_wire::metadata_records::RegisterControllerRecord,
) -> wire::ControllerRegistrationRequest {
    use wire::controller_registration_request as request;
    wire::ControllerRegistrationRequest {
        controller_id: record.controller_id,
        incarnation_id: record.incarnation_id,
        zk_migration_ready: record.zk_migration_ready,
        listeners: record
            .end_points
            .into_iter()
            .map(|known| request::Listener {
                name: known.name,
                host: known.host,
                port: known.port,
                security_protocol: known.security_protocol,
                ..request::Listener::default()
            })
            .collect(),
        features: record
            .features
            .into_iter()
            .map(|known| request::Feature {
                name: known.name,
                min_supported_version: known.min_supported_version,
                max_supported_version: known.max_supported_version,
                ..request::Feature::default()
            })
            .collect(),
        ..wire::ControllerRegistrationRequest::default()
    }
}
