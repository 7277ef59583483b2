//! Asking the active controller, wherever it is.
//!
//! A command becomes a turn of this node's own quorum when this node is the active controller, and
//! a request over the network when another is. What this node's broker asks of its controller goes
//! this way; what clients ask is forwarded as it came ([`super::forwarding`]). Both look for the
//! controller in one way: [`ControllerClient::until_taken`].

use crate::facts::Facts;
use keld_controller::{ApiError, BrokerRef, Command, ProducerIdBlock, Reply};
use keld_quorum::{ActiveController, QuorumHandle};
use keld_transport::{Peer, PeerError};
use keld_types::{BrokerEpoch, ErrorCode, ProducerId};
use keld_wire::messages as wire;
use std::sync::Arc;
use std::time::Duration;

/// Between two tries, while no controller takes the request.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// Asks the active controller.
#[derive(Debug)]
pub(crate) struct ControllerClient {
    pub(super) facts: Arc<Facts>,
    quorum: QuorumHandle,
}

/// What came of one try.
pub(super) enum Try<T> {
    /// The controller answered.
    Taken(T),
    /// Nobody did who is the controller: this stands when time is up.
    NotTaken(T),
}

impl ControllerClient {
    pub(crate) fn new(facts: Arc<Facts>, quorum: QuorumHandle) -> Self {
        Self { facts, quorum }
    }

    /// Whether another node is the active controller, or none is.
    pub(crate) fn is_elsewhere(&self) -> bool {
        !matches!(self.quorum.active_controller(), ActiveController::Local(_))
    }

    /// Asks the active controller. While there is none, or it cannot be reached, it is asked again
    /// until `request.timeout.ms` has passed; then the reply is a refusal. A request that may have
    /// been carried out already is sent again, as Kafka does: the epochs in it make that harmless.
    pub(crate) async fn decide(&self, command: Command) -> Reply {
        self.decide_within(command, self.request_timeout()).await
    }

    /// As [`Self::decide`], for as long as `timeout`.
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
                        Try::NotTaken(reply)
                    }
                    _ => Try::Taken(reply),
                }
            }
        };
        self.until_taken(timeout, ask).await
    }

    /// `request.timeout.ms`.
    pub(super) fn request_timeout(&self) -> Duration {
        let timeout = self.facts.config().limits.request_timeout_ms;
        Duration::from_millis(u64::try_from(timeout).unwrap_or(0))
    }

    /// Asks whoever is the active controller, with the time that is left, until one takes it, time is
    /// up, or the node stops. When another node takes over, that one is asked at once.
    pub(super) async fn until_taken<T, F: Future<Output = Try<T>>>(
        &self,
        timeout: Duration,
        ask: impl Fn(ActiveController, Duration) -> F,
    ) -> T {
        let clock = &self.facts.env.clock;
        let deadline = clock.monotonic() + timeout;
        let mut controllers = self.quorum.watch_controller();
        loop {
            let known = controllers.borrow_and_update().clone();
            let is_remote = matches!(known, ActiveController::Remote { .. });
            let left = deadline.saturating_sub(clock.monotonic());
            let tried = tokio::select! {
                biased;
                tried = ask(known, left) => tried,
                // The one that was asked may be the reason for the change.
                _ = controllers.changed(), if is_remote => continue,
            };
            let otherwise = match tried {
                Try::Taken(answer) => return answer,
                Try::NotTaken(answer) => answer,
            };
            if clock.monotonic() >= deadline || self.facts.is_stopping() {
                return otherwise;
            }
            tokio::select! {
                biased;
                _ = controllers.changed() => {}
                () = clock.sleep_until((clock.monotonic() + RETRY_PAUSE).min(deadline)) => {}
            }
        }
    }

    /// This broker in its present registration.
    pub(crate) fn broker_ref(&self) -> BrokerRef {
        BrokerRef { id: self.facts.config().node_id, epoch: self.facts.broker_epoch() }
    }
}

/// Asks another node that is the active controller.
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
        // Clients' requests are forwarded as they came, and the rest is the controller's own.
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
        | Command::AlterPartitionReassignments(_)
        | Command::ListPartitionReassignments(_)
        | Command::Tick
        | Command::UnfenceBroker(..)
        | Command::FenceBroker(_)
        | Command::BeginControlledShutdown(_)
        | Command::OfflineDirectories(..)
        | Command::NoOp => Reply::Refused(ApiError::bare(ErrorCode::UNKNOWN_SERVER_ERROR)),
    }
}

/// Where each thing that was asked for has a code of its own, a controller that is none says so in all.
fn not_controller_among(mut codes: impl Iterator<Item = ErrorCode>) -> ErrorCode {
    let is_none = codes.any(|code| code == ErrorCode::NOT_CONTROLLER);
    if is_none { ErrorCode::NOT_CONTROLLER } else { ErrorCode::NONE }
}

/// A refusal that is worth another try.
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
