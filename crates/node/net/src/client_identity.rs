//! Per-connection client identity.

use keld_types::{AuthMethod, Principal};
use std::any::Any;
use std::net::SocketAddr;
use std::sync::Arc;

/// The client software name and version from an ApiVersions request (KIP-511).
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClientSoftware {
    /// The client library's name.
    pub name: Arc<str>,
    /// The client library's version.
    pub version: Arc<str>,
}

/// Per-connection state that is passed to request handlers.
#[derive(Clone, Debug)]
pub struct Session {
    /// Connection ID, unique within the server.
    pub connection_id: u64,
    /// Name of the listener that accepted the connection.
    pub listener: Arc<str>,
    /// The client's address.
    pub peer: SocketAddr,
    /// The client's principal.
    pub principal: Principal,
    /// How the client authenticated.
    pub proof: AuthMethod,
    /// The client library, once reported in ApiVersions.
    pub software: Option<ClientSoftware>,
    /// State that the handler caches between requests.
    pub kept: Option<Arc<dyn Any + Send + Sync>>,
}
