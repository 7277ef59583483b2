//! Forwards client requests to the active controller in an Envelope that identifies the client
//! (KIP-590). `crate::request_handling::apis::quorum::envelope` is the receiving side.

use super::client::{Attempt, ControllerClient};
use crate::network::reply::Reply;
use crate::network::request_context::RequestContext;
use crate::security::audit::AuditedRequest;
use bytes::Bytes;
use keld_quorum::ActiveController;
use keld_types::{AuthMethod, ErrorCode, Offset};
use keld_wire::messages::{DefaultPrincipalData, EnvelopeRequest, RequestHeader};
use keld_wire::{ApiKey, Encode as _, EncodeError, Encoder};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

/// The schema version with which the client's principal is encoded in an Envelope request.
const PRINCIPAL_VERSION: i16 = 0;

/// How long a response waits for this broker to apply the change. The change is committed either
/// way, so a broker that lags responds without it, well within the client's request timeout.
const APPLY_TIMEOUT: Duration = Duration::from_secs(5);

/// Whether brokers forward this API to the controller.
pub(crate) const fn is_forwarded(key: ApiKey) -> bool {
    matches!(
        key,
        ApiKey::CreateTopics
            | ApiKey::DeleteTopics
            | ApiKey::CreatePartitions
            | ApiKey::CreateAcls
            | ApiKey::DeleteAcls
            | ApiKey::AlterClientQuotas
            | ApiKey::AlterUserScramCredentials
            | ApiKey::CreateDelegationToken
            | ApiKey::RenewDelegationToken
            | ApiKey::ExpireDelegationToken
            | ApiKey::AlterConfigs
            | ApiKey::IncrementalAlterConfigs
            | ApiKey::ElectLeaders
            | ApiKey::AlterPartitionReassignments
            | ApiKey::ListPartitionReassignments
            | ApiKey::UpdateFeatures
            | ApiKey::UnregisterBroker
            | ApiKey::UnregisterController
            | ApiKey::DescribeQuorum
            | ApiKey::AddRaftVoter
            | ApiKey::RemoveRaftVoter
    )
}

impl ControllerClient {
    /// Forwards a client's request to the active controller, retrying until one accepts it. On a
    /// timeout, the callback `otherwise` builds the reply. The result is written to the audit log
    /// if `audited` is set.
    pub(crate) fn forward(
        self: &Arc<Self>,
        context: &RequestContext,
        body: Bytes,
        audited: Option<AuditedRequest>,
        otherwise: impl FnOnce() -> Reply + Send + 'static,
    ) -> Reply {
        let envelope = match envelope(context, &body) {
            Ok(mut envelope) => {
                if audited.is_some() {
                    envelope.request_audit_report();
                }
                envelope
            }
            Err(error) => {
                tracing::error!(%error, "cannot forward a request to the controller");
                return otherwise();
            }
        };
        let this = Arc::clone(self);
        let is_read_only =
            matches!(context.api_key, ApiKey::DescribeQuorum | ApiKey::ListPartitionReassignments);
        Reply::Eventually(Box::pin(async move {
            let timeout = this.request_timeout();
            let ask = |controller, left| send(controller, envelope.clone(), left);
            match this.retry_until_accepted(timeout, ask).await {
                Forwarded::Answered { answer, account, applied } => {
                    if let Some(audited) = audited {
                        audited.completed_remotely(&answer, account.as_ref());
                    }
                    if let Some(offset) = applied.filter(|_| !is_read_only) {
                        this.wait_until_applied(offset).await;
                    }
                    Reply::Raw(answer)
                }
                Forwarded::Refused => Reply::Close,
                Forwarded::NotAccepted => match audited {
                    None => otherwise(),
                    Some(audited) => {
                        otherwise().amended(Box::new(move |response| audited.completed(response)))
                    }
                },
            }
        }))
    }

    /// Waits until this broker has applied the metadata up to `offset`, for at most
    /// [`APPLY_TIMEOUT`].
    async fn wait_until_applied(&self, offset: Offset) {
        let clock = &self.node_context.env.clock;
        let mut published = self.node_context.watch_published();
        tokio::select! {
            biased;
            _ = published.wait_for(|published| *published >= offset) => {}
            () = self.node_context.stopped() => {}
            () = clock.sleep_until(clock.monotonic() + APPLY_TIMEOUT) => {}
        }
    }
}

/// Sends a client's request, wrapped in an Envelope request, to the active controller if that is
/// another node.
async fn send(
    controller: ActiveController,
    envelope: EnvelopeRequest,
    timeout: Duration,
) -> Attempt<Forwarded> {
    let peer = match controller {
        ActiveController::Remote { forwarding, .. } => forwarding,
        // This node became the controller meanwhile.
        ActiveController::Local(_) => return Attempt::Accepted(Forwarded::NotAccepted),
        ActiveController::Unknown => return Attempt::NotAccepted(Forwarded::NotAccepted),
    };
    match peer.call(envelope, timeout).await {
        Ok(response) => match (response.error_code, &response.response_data) {
            (ErrorCode::NONE, Some(answer)) => Attempt::Accepted(Forwarded::Answered {
                answer: answer.clone(),
                account: response.account().cloned(),
                applied: response.applied_offset(),
            }),
            (ErrorCode::NOT_CONTROLLER, _) => Attempt::NotAccepted(Forwarded::NotAccepted),
            // Closing the connection makes the client negotiate API versions again.
            (ErrorCode::UNSUPPORTED_VERSION, _) => Attempt::Accepted(Forwarded::Refused),
            (code, _) => {
                tracing::warn!(%code, "the controller rejected a forwarded request");
                Attempt::Accepted(Forwarded::NotAccepted)
            }
        },
        Err(error) => {
            tracing::debug!(%error, "cannot reach the controller");
            Attempt::NotAccepted(Forwarded::NotAccepted)
        }
    }
}

enum Forwarded {
    /// The controller handled the forwarded request. `answer` is the response for the client,
    /// including its header, and `account` is the controller's report for the audit log. `applied`
    /// is the controller's metadata offset after the change.
    Answered { answer: Bytes, account: Option<Bytes>, applied: Option<Offset> },
    /// The controller does not support the request's version. The client's connection is closed, so
    /// that it negotiates API versions again.
    Refused,
    /// No controller accepted the request.
    NotAccepted,
}

fn envelope(context: &RequestContext, body: &Bytes) -> Result<EnvelopeRequest, EncodeError> {
    let header = RequestHeader {
        request_api_key: context.api_key.code(),
        request_api_version: context.version,
        correlation_id: context.correlation_id,
        client_id: context.client_id.clone(),
        ..RequestHeader::default()
    };
    let mut out = Encoder::new();
    header.encode(&mut out, context.api_key.request_header_version(context.version))?;
    let mut request = out.finish_bytes()?.to_vec();
    request.extend_from_slice(body);
    let mut principal = DefaultPrincipalData {
        r#type: context.principal.kind().into(),
        name: context.principal.name().into(),
        token_authenticated: context.proof == AuthMethod::Token,
        ..DefaultPrincipalData::default()
    };
    principal.set_groups(context.principal.groups())?;
    let mut out = Encoder::new();
    out.i16(PRINCIPAL_VERSION);
    principal.encode(&mut out, PRINCIPAL_VERSION)?;
    let address = match context.peer.ip().to_canonical() {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    };
    Ok(EnvelopeRequest {
        request_data: request.into(),
        request_principal: Some(out.finish_bytes()?),
        client_host_address: address.into(),
        ..EnvelopeRequest::default()
    })
}
