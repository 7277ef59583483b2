//! What a handler knows of a request besides its body.

use crate::access::{Access, on_cluster};
use crate::audit::Caller;
use keld_net::ClientSoftware;
use keld_security::acl::{AclOperation, Action, ResourceType};
use keld_types::{Principal, Proof};
use keld_wire::{ApiKey, Str};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

/// A request's header and the connection it came in by.
#[derive(Clone, Debug)]
pub(crate) struct RequestContext {
    /// The API.
    pub(crate) api_key: ApiKey,
    /// The version of the body and, mostly, of the answer.
    pub(crate) version: i16,
    /// The answer carries it back.
    pub(crate) correlation_id: i32,
    /// What the client calls itself.
    pub(crate) client_id: Option<Str>,
    /// Who it is.
    pub(crate) principal: Principal,
    /// How it has shown that.
    pub(crate) proof: Proof,
    /// What it is held against; without an authorizer it may do everything.
    pub(crate) access: Option<Access>,
    /// The listener it came in by.
    pub(crate) listener: Arc<str>,
    /// Whether that is a listener of the controller role.
    pub(crate) is_controller_listener: bool,
    /// Its address.
    pub(crate) peer: SocketAddr,
    /// The connection it came in by.
    pub(crate) connection_id: u64,
    /// Its library, once it said so.
    pub(crate) software: Option<ClientSoftware>,
}

impl RequestContext {
    /// The version the answer is encoded at: 0 for an ApiVersions request of a version that is not
    /// known here, so that any client can read it (KIP-511).
    pub(crate) fn response_version(&self) -> i16 {
        if self.api_key == ApiKey::ApiVersions && !self.api_key.versions().contains(self.version) {
            0
        } else {
            self.version
        }
    }

    /// The client id, empty when it sent none.
    pub(crate) fn client_id(&self) -> &str {
        self.client_id.as_ref().map_or("", Str::as_str)
    }

    /// Where the client is.
    pub(crate) fn host(&self) -> IpAddr {
        self.peer.ip().to_canonical()
    }

    /// Whether the request came in an Envelope, which carries the client's address but no port.
    pub(crate) fn is_forwarded(&self) -> bool {
        self.peer.port() == 0
    }

    /// Who asks, and how.
    pub(crate) fn caller(&self) -> Caller<'_> {
        Caller { principal: &self.principal, host: self.host(), api: self.api_key }
    }

    /// Whether its sender may do something to a resource. A refusal is logged.
    pub(crate) fn may(
        &self,
        operation: AclOperation,
        resource_type: ResourceType,
        name: &str,
    ) -> bool {
        let Some(access) = &self.access else { return true };
        let action = Action { operation, resource_type, name };
        let host = self.host();
        let is_allowed = access.allows(host, action);
        if !is_allowed {
            access.tell_refusal(&self.caller(), action);
        } else if access.tells_uses() {
            access.tell_use(&self.caller(), action);
        }
        is_allowed
    }

    /// The same, where nobody asked for this resource, or another right does as well.
    pub(crate) fn might(
        &self,
        operation: AclOperation,
        resource_type: ResourceType,
        name: &str,
    ) -> bool {
        let action = Action { operation, resource_type, name };
        self.access.as_ref().is_none_or(|access| access.allows(self.host(), action))
    }

    /// Whether its sender may do something to the cluster. A refusal is logged.
    pub(crate) fn may_to_cluster(&self, operation: AclOperation) -> bool {
        let Action { operation, resource_type, name } = on_cluster(operation);
        self.may(operation, resource_type, name)
    }

    /// The client's host as Kafka shows it in groups: `/127.0.0.1`.
    pub(crate) fn client_host(&self) -> String {
        format!("/{}", self.host())
    }
}
