//! The per-listener hook that runs TLS and SASL handshakes before a connection is served.

use crate::client_identity::Session;
use crate::handler::RequestHandler;
use crate::memory_pool::Account;
use keld_env::{BoxFuture, Stream};
use keld_transport::ReadBuffer;
use std::fmt::Debug;
use std::sync::Arc;

/// An accepted connection on which no request has been served yet.
pub struct PendingConnection {
    /// The connection's byte stream.
    pub stream: Box<dyn Stream>,
    /// The client's identity, as established so far.
    pub session: Session,
    /// The handler that will serve the connection's requests.
    pub handler: Arc<dyn RequestHandler>,
    /// Read buffer. May already hold the start of the first requests.
    pub receive: ReadBuffer,
    /// The connection's share of the request memory pool.
    pub account: Account,
}

impl Debug for PendingConnection {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Arrival").field("session", &self.session).finish_non_exhaustive()
    }
}

/// Authenticates new connections of a listener, within [`Limits::handshake`](crate::Limits).
pub trait ConnectionHandshake: Send + Sync + Debug + 'static {
    /// Runs the handshake. Returns the connection to serve, or `None` to reject it. The
    /// implementation reports the reason for a rejection in the log and to the client.
    fn enter(self: Arc<Self>, arrival: PendingConnection) -> BoxFuture<Option<PendingConnection>>;
}
