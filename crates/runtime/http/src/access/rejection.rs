//! The reasons for which an HTTP request is not admitted.

use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use keld_security::acl::{AclOperation, ResourceType};
use keld_types::Principal;

use super::node_security_interface::AuthenticationMethods;

/// The reason why a request is not admitted. `Display` is the message for the client.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Rejection {
    /// A page of another site sent the request (403).
    #[error("cross-site requests are not allowed")]
    CrossSite,
    /// The `Host` header is not a name of this node (403).
    #[error("host name {0} is not allowed: add it to keld.console.hosts, or use an IP address")]
    UnknownHost(String),
    /// The request has no credentials (401).
    #[error("authentication required{}", how_to_authenticate(*.0))]
    MissingCredentials(AuthenticationMethods),
    /// The credentials are wrong, expired or revoked (401).
    #[error("authentication failed: {}", accepted_credentials(*.0))]
    InvalidCredentials(AuthenticationMethods),
    /// The ACLs do not allow the request (403).
    #[error(
        "{principal} is not authorized for {operation} on {resource_type} {name}: ask an \
         administrator for an ACL (keld acl)"
    )]
    Forbidden {
        /// The principal that was denied access.
        principal: Principal,
        /// The operation that the request needs.
        operation: AclOperation,
        /// The type of the resource.
        resource_type: ResourceType,
        /// The name of the resource.
        name: String,
    },
    /// Too many credential checks are waiting (429).
    #[error("too many authentication attempts are waiting: retry in a second")]
    TooManyAttempts,
}

fn how_to_authenticate(methods: AuthenticationMethods) -> &'static str {
    match (methods.password, methods.token) {
        (true, false) => " (HTTP Basic): send your Kafka username and password",
        (true, true) => " (HTTP Basic): send your Kafka username and password, or a bearer token",
        (false, true) => ": send an OAuth bearer token",
        (false, false) => ": connect over https:// with a client certificate",
    }
}

fn accepted_credentials(methods: AuthenticationMethods) -> &'static str {
    match (methods.password, methods.token) {
        (true, false) => "invalid user name or password",
        (true, true) => "invalid user name, password or bearer token",
        (false, true) => "invalid or expired bearer token",
        (false, false) => "this node accepts only client certificates that map to a principal",
    }
}

impl Rejection {
    /// The HTTP status of the response.
    pub fn status(&self) -> StatusCode {
        match self {
            Self::MissingCredentials(_) | Self::InvalidCredentials(_) => StatusCode::UNAUTHORIZED,
            Self::CrossSite | Self::UnknownHost(_) | Self::Forbidden { .. } => {
                StatusCode::FORBIDDEN
            }
            Self::TooManyAttempts => StatusCode::TOO_MANY_REQUESTS,
        }
    }

    /// The headers of this rejection's HTTP response: `WWW-Authenticate` or `Retry-After`. A
    /// service with its own login form should omit them, because `WWW-Authenticate` makes a browser
    /// show its password dialog.
    pub fn headers(&self) -> HeaderMap {
        let mut headers = HeaderMap::new();
        match self {
            Self::MissingCredentials(methods) | Self::InvalidCredentials(methods) => {
                let challenges = [
                    (methods.password, "Basic realm=\"keld\", charset=\"UTF-8\""),
                    (methods.token, "Bearer realm=\"keld\""),
                ];
                for (_, challenge) in challenges.into_iter().filter(|(is_enabled, _)| *is_enabled) {
                    headers.append(header::WWW_AUTHENTICATE, HeaderValue::from_static(challenge));
                }
            }
            Self::TooManyAttempts => {
                headers.insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
            }
            Self::CrossSite | Self::UnknownHost(_) | Self::Forbidden { .. } => {}
        }
        headers
    }
}

impl IntoResponse for Rejection {
    /// A plain-text response, for endpoints without an error format of their own.
    fn into_response(self) -> Response {
        (self.status(), self.headers(), format!("{self}\n")).into_response()
    }
}
