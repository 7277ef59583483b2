//! What connections of a listener go through before they are served: TLS, a login.

use crate::handler::RequestHandler;
use crate::memory::Account;
use crate::session::Session;
use keld_env::{BoxFuture, Stream};
use keld_transport::Receive;
use std::fmt::Debug;
use std::sync::Arc;

/// A connection that nothing was asked by yet.
pub struct Arrival {
    /// What is read from and written to.
    pub stream: Box<dyn Stream>,
    /// Who it is, as far as is known.
    pub session: Session,
    /// Who will answer.
    pub handler: Arc<dyn RequestHandler>,
    /// What was read and belongs to the first requests.
    pub receive: Receive,
    /// The memory that it holds.
    pub account: Account,
}

impl Debug for Arrival {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Arrival").field("session", &self.session).finish_non_exhaustive()
    }
}

/// Lets connections in, or not. How long that may take is [`Limits::handshake`](crate::Limits).
pub trait Gate: Send + Sync + Debug + 'static {
    /// Gives the connection back as it is to be served; `None` when it is not. Whoever turns one away
    /// says why, in the log and to the other side.
    fn enter(self: Arc<Self>, arrival: Arrival) -> BoxFuture<Option<Arrival>>;
}
