//! Inter-node clients. Each [`Peer`] has one connection, opened on first use.
//!
//! A [`Peer`] is cheap to clone and to keep. [`Peer::call`] connects if needed, negotiates API
//! versions once per connection, and sends the request at the highest common version. Calls are
//! pipelined and complete in order.
//!
//! After a failed connection attempt, reconnecting backs off exponentially up to one second. Calls
//! during the backoff fail immediately with [`PeerError::BackingOff`]. Requests are never resent:
//! the caller decides whether to retry.

use crate::boxed_future::BoxFuture;
use crate::connection::{CallError, Connection, ConnectionSettings};
use crate::tls::Refused;
use keld_env::{Address, Env, Monotonic};
use keld_types::ErrorCode;
use keld_wire::{ApiKey, Rpc, Str, VersionRange};
use std::io;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// Initial reconnect backoff.
const BACKOFF_INITIAL: Duration = Duration::from_millis(20);
/// Maximum reconnect backoff.
const BACKOFF_MAX: Duration = Duration::from_secs(1);
/// The maximum size in bytes of a response from another node.
const RESPONSE_BYTES_MAX: usize = 128 << 20;

/// The reason a call to another node failed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum PeerError {
    /// The connection attempt failed.
    #[error("cannot connect to {peer}: {reason}")]
    Connect {
        /// The node's address.
        peer: Address,
        /// The connection error.
        reason: String,
        /// The OS reported "connection refused", so nothing listens at the address.
        is_refused: bool,
    },
    /// The last connection attempt failed and the reconnect backoff has not elapsed.
    #[error("waiting to reconnect to {peer}: {reason}")]
    BackingOff {
        /// The node's address.
        peer: Address,
        /// The error of the last connection attempt.
        reason: String,
    },
    /// The connection closed. The node may or may not have processed the request.
    #[error("connection to {peer} was lost: {reason}")]
    Disconnected {
        /// The node's address.
        peer: Address,
        /// The reason the connection closed.
        reason: String,
    },
    /// The request timed out. The node may or may not have processed it.
    #[error("{api} request to {peer} timed out after {} ms", .after.as_millis())]
    Timeout {
        /// The node's address.
        peer: Address,
        /// The name of the Kafka API whose request timed out.
        api: &'static str,
        /// The timeout that elapsed.
        after: Duration,
    },
    /// The node supports no version of the API that this build knows.
    #[error("{peer} supports no compatible version of {api}")]
    Unsupported {
        /// The node's address.
        peer: Address,
        /// The name of the Kafka API for which there is no common version.
        api: &'static str,
    },
    /// The node's ApiVersions response has an error code.
    #[error("ApiVersions request to {peer} failed with {code}")]
    Refused {
        /// The node's address.
        peer: Address,
        /// The error code in the response.
        code: ErrorCode,
    },
    /// The request could not be encoded, or the response could not be decoded.
    #[error("invalid {api} exchange with {peer}: {reason}")]
    Protocol {
        /// The node's address.
        peer: Address,
        /// The name of the Kafka API whose request or response failed.
        api: &'static str,
        /// The encoding or decoding error.
        reason: String,
    },
}

/// A client for another node that connects on demand.
#[derive(Clone, Debug)]
pub struct Peer {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    env: Env,
    client_id: Str,
    address: Address,
    /// Held while connecting, so that concurrent callers share one attempt.
    connecting: tokio::sync::Mutex<()>,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    connection: Option<Connection>,
    failed: Option<Failed>,
}

#[derive(Clone, Debug)]
struct Failed {
    pause: Duration,
    until: Monotonic,
    reason: String,
}

impl Peer {
    /// Creates a client for the node at `address` without connecting. `client_id` is sent in
    /// request headers.
    pub fn new(env: &Env, client_id: &str, address: Address) -> Self {
        let shared = Shared {
            env: env.clone(),
            client_id: Str::from(client_id),
            address,
            connecting: tokio::sync::Mutex::new(()),
            state: Mutex::default(),
        };
        Self { shared: Arc::new(shared) }
    }

    /// The node's address.
    pub fn address(&self) -> &Address {
        &self.shared.address
    }

    /// Sends a request at the highest common version and awaits the response. `timeout` includes
    /// connecting.
    pub async fn call<R: Rpc>(
        &self,
        request: R,
        timeout: Duration,
    ) -> Result<R::Response, PeerError> {
        self.call_with(timeout, |_| request).await
    }

    /// Like [`call`](Self::call), but builds the request for the negotiated version.
    pub async fn call_with<R: Rpc>(
        &self,
        timeout: Duration,
        request: impl FnOnce(i16) -> R,
    ) -> Result<R::Response, PeerError> {
        let clock = Arc::clone(&self.shared.env.clock);
        let deadline = clock.monotonic() + timeout;
        let exchange = async {
            let connection = self.connection().await?;
            let answer = connection.call(R::LATEST_STABLE_VERSION, request).await;
            answer.map_err(|error| self.named(error))
        };
        tokio::select! {
            biased;
            answer = exchange => answer,
            () = clock.sleep_until(deadline) => {
                // The late response would block all later requests on this connection.
                self.disconnect();
                Err(PeerError::Timeout {
                    peer: self.address().clone(),
                    api: R::API_KEY.name(),
                    after: timeout,
                })
            }
        }
    }

    /// The versions of `api` that both sides support. Connects if needed.
    pub async fn versions(&self, api: ApiKey) -> Result<VersionRange, PeerError> {
        Ok(self.connection().await?.versions(api))
    }

    /// The range of levels that the remote node supports for the cluster feature `name`, according
    /// to its ApiVersions response.
    pub async fn supported_feature(&self, name: &str) -> Result<Option<VersionRange>, PeerError> {
        Ok(self.connection().await?.supported_feature(name))
    }

    /// Closes the current connection, if any. In-flight calls fail and the next call reconnects.
    pub fn disconnect(&self) {
        if let Some(connection) = self.state().connection.take() {
            connection.give_up();
        }
    }

    /// Completes when the current connection closes. Never completes if there is none.
    pub async fn disconnected(&self) {
        let connection = self.state().connection.clone();
        match connection {
            Some(connection) => connection.ended().await,
            None => std::future::pending().await,
        }
    }

    async fn connection(&self) -> Result<Connection, PeerError> {
        if let Some(alive) = self.alive()? {
            return Ok(alive);
        }
        let _turn = self.shared.connecting.lock().await;
        if let Some(alive) = self.alive()? {
            return Ok(alive);
        }
        let shared = &self.shared;
        let opened = self.connect().await;
        let mut state = self.state();
        match opened {
            Ok(connection) => {
                *state = State { connection: Some(connection.clone()), failed: None };
                Ok(connection)
            }
            Err(error) => {
                let longer = |failed: &Failed| (failed.pause * 2).min(BACKOFF_MAX);
                let pause = state.failed.as_ref().map_or(BACKOFF_INITIAL, longer);
                let until = shared.env.clock.monotonic() + pause;
                let failed = Failed { pause, until, reason: error.to_string() };
                *state = State { connection: None, failed: Some(failed) };
                Err(error)
            }
        }
    }

    fn connect(&self) -> BoxFuture<'_, Result<Connection, PeerError>> {
        Box::pin(async move {
            let shared = &self.shared;
            let connected = shared.env.network.connect(shared.address.clone()).await;
            if let Some(refused) = connected.as_ref().err().and_then(Refused::of) {
                let (peer, reason) = (&shared.address, refused.to_string());
                // Callers retry quietly, which would hide a cause that only the operator can fix.
                if !self.state().failed.as_ref().is_some_and(|last| last.reason.ends_with(&reason))
                {
                    tracing::warn!(%peer, reason, "cannot authenticate with another node");
                }
            }
            let stream = connected.map_err(|error| PeerError::Connect {
                peer: shared.address.clone(),
                reason: error.to_string(),
                is_refused: error.kind() == io::ErrorKind::ConnectionRefused,
            })?;
            let settings = ConnectionSettings {
                client_id: shared.client_id.clone(),
                response_bytes_max: RESPONSE_BYTES_MAX,
            };
            let opened = Connection::open(&shared.env, stream, &shared.address, settings).await;
            opened.map(|(connection, _)| connection).map_err(|error| self.named(error))
        })
    }

    fn named(&self, error: CallError) -> PeerError {
        let peer = self.shared.address.clone();
        match error {
            CallError::Ended(reason) | CallError::Rejected(reason) => {
                PeerError::Disconnected { peer, reason }
            }
            CallError::Unsupported(api) => PeerError::Unsupported { peer, api },
            CallError::Refused(code) => PeerError::Refused { peer, code },
            CallError::Protocol { api, reason } => PeerError::Protocol { peer, api, reason },
        }
    }

    /// Returns the current connection if it is alive, or `None` if a new one is needed. Fails while
    /// the reconnect backoff has not elapsed.
    fn alive(&self) -> Result<Option<Connection>, PeerError> {
        let state = self.state();
        if let Some(connection) = state.connection.as_ref().filter(|known| known.is_alive()) {
            return Ok(Some(connection.clone()));
        }
        match &state.failed {
            Some(failed) if self.shared.env.clock.monotonic() < failed.until => {
                Err(PeerError::BackingOff {
                    peer: self.shared.address.clone(),
                    reason: failed.reason.clone(),
                })
            }
            Some(_) | None => Ok(None),
        }
    }

    fn state(&self) -> std::sync::MutexGuard<'_, State> {
        self.shared.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
