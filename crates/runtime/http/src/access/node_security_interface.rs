//! The interface through which HTTP endpoints use the node's users, authorizer and audit log.

use std::fmt::Debug;
use std::net::IpAddr;

use keld_config::Secret;
use keld_security::acl::Action;
use keld_security::jwt::TokenOwner;
use keld_security::sasl::scram::{ScramCredential, ScramHash};
use keld_types::Principal;

use super::endpoint::Endpoint;
use crate::connection_limits::ConnectionLimits;

/// The node's security services. Every method returns the current state, without caching.
pub trait SecurityBackend: Send + Sync + Debug {
    /// The ways in which clients can authenticate.
    fn methods(&self) -> AuthenticationMethods;

    /// The stored passwords of `user`, for the SASL mechanisms that the node's listeners enable.
    fn passwords(&self, user: &str) -> Vec<StoredPassword>;

    /// Validates an OAuth bearer token. May block.
    fn token_owner(&self, token: &str) -> Result<TokenOwner, AuthenticationError>;

    /// Maps a verified client certificate (DER) to a principal with `ssl.principal.mapping.rules`.
    fn certificate_principal(&self, der: &[u8]) -> Result<Principal, AuthenticationError>;

    /// Evaluates the ACLs. Without an authorizer, every action is allowed.
    fn authorize(&self, caller: Caller<'_>, action: Action<'_>) -> Decision;

    /// Writes an event to the node's log and audit log.
    fn record(&self, event: SecurityEvent<'_>);

    /// The limits for a new connection from `_address`.
    fn connection_limits(&self, _address: IpAddr) -> ConnectionLimits {
        ConnectionLimits::default()
    }
}

/// The ways in which clients of a node can authenticate, in addition to client certificates.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct AuthenticationMethods {
    /// Whether callers can authenticate with a password, which is the case if a listener enables
    /// PLAIN or SCRAM.
    pub password: bool,
    /// Whether callers can authenticate with an OAuth token, which is the case if a listener
    /// enables OAUTHBEARER.
    pub token: bool,
    /// Whether a request without credentials may run as `User:ANONYMOUS`.
    pub anonymous: bool,
}

/// A password as the node stores it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum StoredPassword {
    /// The password of a PLAIN user.
    Plain(Secret),
    /// The salted key of a SCRAM user.
    Scram(ScramHash, ScramCredential),
}

/// The reason why credentials were rejected. It is logged, and never sent to the client.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub struct AuthenticationError(pub String);

/// The principal, address and endpoint of an HTTP request.
#[derive(Clone, Copy, Debug)]
pub struct Caller<'a> {
    /// The authenticated principal, or `User:ANONYMOUS`.
    pub principal: &'a Principal,
    /// The client's IP address.
    pub host: IpAddr,
    /// The endpoint that received the request.
    pub endpoint: Endpoint,
}

/// The authorizer's decision on one action.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Decision {
    /// An ACL allows the action, the caller is a super user, or there is no authorizer.
    Allowed,
    /// The resource has no ACL, and `allow.everyone.if.no.acl.found` is set.
    AllowedByDefault,
    /// No ACL allows the action.
    NotAllowed,
    /// An ACL denies the action.
    Denied,
}

/// An event for the audit log.
#[derive(Clone, Copy, Debug)]
pub enum SecurityEvent<'a> {
    /// A caller authenticated successfully.
    Login(Caller<'a>),
    /// A client sent invalid credentials.
    LoginFailed {
        /// The client's IP address.
        host: IpAddr,
        /// The endpoint that received the request.
        endpoint: Endpoint,
        /// The reason why the login failed. It contains no secrets.
        reason: &'a str,
    },
    /// The ACLs allowed an action.
    Allowed(Caller<'a>, Action<'a>),
    /// The ACLs denied an action.
    Denied(Caller<'a>, Action<'a>),
    /// A request to change something has ended with this HTTP status, or without one because the
    /// client disconnected.
    Changed(Caller<'a>, HttpChange<'a>, Option<u16>),
}

/// A request of a route that [changes something](super::Route::is_change).
#[derive(Clone, Copy, Debug)]
pub struct HttpChange<'a> {
    /// The HTTP method.
    pub method: &'a str,
    /// The request's path, without the query string.
    pub path: &'a str,
    /// The audit log's name for the kind of resource, such as `SUBJECT`.
    pub resource_type: &'static str,
    /// The name of the resource.
    pub resource: &'a str,
}

/// The `SecurityBackend` of a process without users or ACLs. Callers are anonymous.
#[derive(Debug)]
pub(super) struct Unsecured;

impl SecurityBackend for Unsecured {
    fn methods(&self) -> AuthenticationMethods {
        AuthenticationMethods { anonymous: true, ..AuthenticationMethods::default() }
    }

    fn passwords(&self, _user: &str) -> Vec<StoredPassword> {
        Vec::new()
    }

    fn token_owner(&self, _token: &str) -> Result<TokenOwner, AuthenticationError> {
        Err(AuthenticationError("OAUTHBEARER is not enabled".to_owned()))
    }

    fn certificate_principal(&self, _der: &[u8]) -> Result<Principal, AuthenticationError> {
        Ok(Principal::anonymous())
    }

    fn authorize(&self, _caller: Caller<'_>, _action: Action<'_>) -> Decision {
        Decision::Allowed
    }

    fn record(&self, _event: SecurityEvent<'_>) {}
}
