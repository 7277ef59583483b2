//! The interface between the network layer and the request handler.

use crate::client_identity::Session;
use crate::frame::Frame;
use bytes::Bytes;
use keld_env::BoxFuture;
use std::net::IpAddr;
use std::time::Duration;

/// A blocked send that takes at least this long is reported to [`RequestHandler::sent`].
pub const LATE: Duration = Duration::from_millis(100);

/// The result of handling a request.
#[derive(Debug)]
pub enum Outcome {
    /// Send this response.
    Reply(Frame),
    /// Send no response, as for a Produce request with `acks=0`.
    Nothing,
    /// Close the connection after sending the earlier responses.
    Close,
    /// Throttle the client: first act on the boxed outcome, for example by sending its response,
    /// then stop reading the connection's requests for the given duration.
    Paused(Box<Outcome>, Duration),
}

/// A handler's result, either immediate or deferred.
pub enum HandlerResponse {
    /// The request handler finished the request immediately, with this outcome.
    Now(Outcome),
    /// The request handler finishes the request later, through this future. The connection polls
    /// the future on its own worker thread, and drops it if the client disconnects.
    Later(BoxFuture<Outcome>),
}

impl std::fmt::Debug for HandlerResponse {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Now(outcome) => f.debug_tuple("Now").field(outcome).finish(),
            Self::Later(_) => f.write_str("Later"),
        }
    }
}

/// Handles the requests of all connections.
///
/// `handle` runs on the worker that read the request and must not block. A connection's requests
/// arrive in order. Only Produce requests are pipelined, and only behind other Produce requests.
pub trait RequestHandler: Send + Sync + 'static {
    /// Handles one request frame, without its length prefix. `frame` is a slice of the connection's
    /// read buffer, so copy any data that is kept for long.
    fn handle(&self, session: &mut Session, frame: Bytes) -> HandlerResponse;

    /// Decides whether to throttle a new connection from `_peer`. Zero accepts the connection. Any
    /// other duration makes the server hold the connection for that long and then close it without
    /// serving a request.
    fn pause_of(&self, _peer: IpAddr) -> Duration {
        Duration::ZERO
    }

    /// Called when a slow client took `_took`, at least [`LATE`], to read its responses.
    fn sent(&self, _session: &Session, _took: Duration) {}

    /// Called when a connection closes for any reason. Runs on the connection's worker and must not
    /// block.
    fn closed(&self, _session: &Session) {}

    /// Whether `Server::disconnect_clients` closes this connection.
    fn is_client(&self, _session: &Session) -> bool {
        true
    }

    /// Handles Produce requests that were read together, and appends one result per request to the
    /// output list, in order. An [`Outcome::Close`] stops the handling of the remaining requests.
    fn handle_produce(
        &self,
        session: &mut Session,
        frames: &mut Vec<Bytes>,
        answers: &mut Vec<HandlerResponse>,
    ) {
        for frame in frames.drain(..) {
            let answer = self.handle(session, frame);
            let ends = matches!(answer, HandlerResponse::Now(Outcome::Close));
            answers.push(answer);
            if ends {
                return;
            }
        }
    }
}
