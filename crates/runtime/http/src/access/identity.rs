//! The caller of an admitted HTTP request, and its permissions.

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use keld_security::acl::Action;
use keld_security::sasl::Mechanism;
use keld_types::Principal;

use super::credential_verifier::{Proof, Verifier};
use super::credentials::Credentials;
use super::endpoint::Endpoint;
use super::node_security_interface::{Caller, Decision, HttpChange, SecurityEvent, StoredPassword};
use super::rejection::Rejection;

/// The caller of an HTTP request that passed access control. Each authorization check uses the
/// current ACLs, so an `Identity` can be kept for a whole session without its permissions going
/// stale.
#[derive(Clone)]
pub struct Identity {
    pub(super) verifier: Arc<Verifier>,
    pub(super) endpoint: Endpoint,
    pub(super) host: IpAddr,
    pub(super) principal: Principal,
    pub(super) credentials: Option<Credentials>,
    pub(super) proof: Proof,
    pub(super) is_restricted: bool,
}

/// A change that is written to the audit log when this value is dropped. The server drops a handler
/// whose client disconnects, and the change may take effect all the same.
#[derive(Debug)]
#[must_use]
pub struct PendingChange<'a> {
    caller: &'a Identity,
    change: HttpChange<'a>,
    status: Option<u16>,
}

impl PendingChange<'_> {
    /// Writes the change to the audit log, with the HTTP status of its response.
    pub fn answered(mut self, status: u16) {
        self.status = Some(status);
    }
}

impl Drop for PendingChange<'_> {
    fn drop(&mut self) {
        let event = SecurityEvent::Changed(self.caller.caller(), self.change, self.status);
        self.caller.verifier.backend.record(event);
    }
}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Identity").field("principal", &self.principal).finish_non_exhaustive()
    }
}

impl Identity {
    /// The authenticated principal, or `User:ANONYMOUS`.
    pub fn principal(&self) -> &Principal {
        &self.principal
    }

    /// The client's IP address.
    pub fn host(&self) -> IpAddr {
        self.host
    }

    /// The same user at the address `host`, for a session that is used from there.
    #[must_use]
    pub fn at(self, host: IpAddr) -> Self {
        Self { host, ..self }
    }

    /// Starts a change that this caller has requested.
    pub const fn begin_change<'a>(&'a self, change: HttpChange<'a>) -> PendingChange<'a> {
        PendingChange { caller: self, change, status: None }
    }

    /// The credentials that the caller authenticated with, for connecting to brokers as that user.
    /// `None` for an anonymous caller.
    pub fn credentials(&self) -> Option<&Credentials> {
        self.credentials.as_ref()
    }

    /// The names of the SASL mechanisms for which the caller's user has a stored password.
    pub fn password_mechanisms(&self) -> Vec<&'static str> {
        let stored = self.verifier.backend.passwords(self.principal.name());
        let names = stored.iter().map(|password| match password {
            StoredPassword::Plain(_) => Mechanism::Plain.name(),
            StoredPassword::Scram(hash, _) => hash.mechanism(),
        });
        names.collect()
    }

    /// Whether the ACLs apply. They do not on an endpoint without access control, where every
    /// check succeeds.
    pub fn is_restricted(&self) -> bool {
        self.is_restricted
    }

    /// Whether the credentials are still valid: the password has not been changed or deleted, and
    /// the token has not expired. It costs one lookup in the metadata.
    pub fn is_current(&self) -> bool {
        self.verifier.is_current(&self.principal, &self.proof)
    }

    /// Whether the ACLs allow `action`. Nothing is logged, so use it to filter lists.
    pub fn allows(&self, action: Action<'_>) -> bool {
        self.denied(action, None).is_none()
    }

    /// Checks that the ACLs allow `action`, and writes the outcome to the audit log.
    pub fn require(&self, action: Action<'_>) -> Result<(), Rejection> {
        self.require_either(action, None)
    }

    /// Like [`Self::allows`], for a resource that inherits ACLs from a parent resource. `parent` is
    /// the action on that resource. An allow ACL on either resource permits the action, unless a
    /// deny ACL on either forbids it.
    pub fn allows_either(&self, action: Action<'_>, parent: Option<Action<'_>>) -> bool {
        self.denied(action, parent).is_none()
    }

    /// Like [`Self::require`], fails unless the caller is authorized for `action`, but also
    /// considers the ACLs of a `parent` resource. As in [`Self::allows_either`], an allow ACL on
    /// either resource is enough, unless a deny ACL on either forbids the action.
    pub fn require_either(
        &self,
        action: Action<'_>,
        parent: Option<Action<'_>>,
    ) -> Result<(), Rejection> {
        let backend = &self.verifier.backend;
        let Some(denied) = self.denied(action, parent) else {
            if self.is_restricted {
                backend.record(SecurityEvent::Allowed(self.caller(), action));
            }
            return Ok(());
        };
        backend.record(SecurityEvent::Denied(self.caller(), denied));
        let methods = backend.methods();
        if self.principal == Principal::anonymous()
            && self.credentials.is_none()
            && (methods.password || methods.token)
        {
            // Some clients send their credentials only after a challenge.
            return Err(Rejection::MissingCredentials(methods));
        }
        Err(Rejection::Forbidden {
            principal: self.principal.clone(),
            operation: denied.operation,
            resource_type: denied.resource_type,
            name: denied.name.to_owned(),
        })
    }

    pub(super) fn caller(&self) -> Caller<'_> {
        Caller { principal: &self.principal, host: self.host, endpoint: self.endpoint }
    }

    /// Checks `action` against the ACLs of its resource and of the optional `parent` resource.
    /// Returns the action to report as denied, or `None` if the caller is authorized.
    fn denied<'a>(&self, action: Action<'a>, parent: Option<Action<'a>>) -> Option<Action<'a>> {
        if !self.is_restricted {
            return None;
        }
        let decide = |action| self.verifier.backend.authorize(self.caller(), action);
        let own = decide(action);
        match (own, parent.map_or(own, decide)) {
            (Decision::Denied, _) => Some(action),
            (_, Decision::Denied) => parent,
            (Decision::Allowed, _) | (_, Decision::Allowed) => None,
            (Decision::AllowedByDefault, Decision::AllowedByDefault) => None,
            (_, Decision::NotAllowed) => parent.or(Some(action)),
            (Decision::NotAllowed, Decision::AllowedByDefault) => Some(action),
        }
    }
}
