//! The server for PostgreSQL clients, and for lookups over HTTP. `pgwire` supplies the messages.
//!
//! Its query handlers are not used, because they buffer whole results and cannot cancel a query
//! that has started to send rows.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use keld_client::Client;
use keld_command::command_error::Failure;
use keld_sql_engine::{Engine, KeyIndexes, Settings, SqlError, StatementContext};
use keld_terminal::sql_arguments::SqlArgs;
use parking_lot::{Mutex, MutexGuard};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio::net::TcpListener;
use tokio::sync::{Notify, Semaphore};
use tokio_rustls::TlsAcceptor;

use crate::executor::Executor;
use crate::lookup_cache::Indexes;
use authentication::Authentication;

mod authentication;
mod block;
mod connection;
mod copy;
mod data_rows;
mod encoding;
mod host_acls;
pub(crate) mod http;
mod portal;
mod socket;
mod startup;

/// The maximum number of sessions. The server accepts twice as many connections, so that excess
/// clients get an error message and cancel requests still arrive.
const SESSIONS_MAX: usize = 200;

const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// The state that all connections share.
pub(crate) struct Server {
    engine: Engine,
    settings: Settings,
    is_read_only: bool,
    authentication: Authentication,
    tls: Option<TlsAcceptor>,
    indexes: Option<Arc<KeyIndexes>>,
    http_connections: Semaphore,
    /// The sessions by process ID and secret key, for cancel requests.
    sessions: Mutex<HashMap<(i32, i32), Arc<Notify>>>,
    /// Why the process is about to exit, for the sessions with a running statement.
    exit_reason: OnceLock<String>,
}

pub(crate) fn listen(address: &str) -> Result<std::net::TcpListener, Failure> {
    std::net::TcpListener::bind(address).map_err(|error| {
        Failure::failed(format!("cannot listen on {address}: {error}"))
            .with_hint("choose another address with --listen, or --listen none to run only views")
    })
}

impl Server {
    /// Checks the configuration for a listener at `address`.
    pub(crate) fn new(
        arguments: &SqlArgs,
        engine: Engine,
        client: Client,
        settings: Settings,
        address: SocketAddr,
        indexes: Option<Arc<KeyIndexes>>,
    ) -> Result<Arc<Self>, Failure> {
        let options = &arguments.server;
        let files = options.tls_certificate.as_deref().zip(options.tls_key.as_deref());
        let tls = files.map(|(certificate, key)| tls_acceptor(certificate, key)).transpose()?;
        let is_local = address.ip().is_loopback();
        let authentication =
            Authentication::new(client, is_local, tls.is_some(), options.allow_anonymous)?;
        let server = Self {
            engine,
            settings,
            is_read_only: arguments.read_only,
            authentication,
            tls,
            indexes,
            http_connections: Semaphore::new(http::CONNECTIONS_MAX),
            sessions: Mutex::default(),
            exit_reason: OnceLock::new(),
        };
        Ok(Arc::new(server))
    }

    /// Starts a session that acts as the user of `client`.
    fn executor(
        &self,
        client: &Client,
        user: &str,
        settings: Settings,
    ) -> Result<Executor, SqlError> {
        let session = self.engine.session(client.clone(), user, settings)?;
        let mut executor = Executor::new(session, self.is_read_only);
        executor.indexes = self.indexes.clone().map(|shared| Indexes {
            shared,
            connections: StatementContext::new(client, Settings::default()),
        });
        Ok(executor)
    }

    fn sessions(&self) -> MutexGuard<'_, HashMap<(i32, i32), Arc<Notify>>> {
        self.sessions.lock()
    }

    pub(crate) fn session_count(&self) -> usize {
        self.sessions().len() + http::CONNECTIONS_MAX - self.http_connections.available_permits()
    }

    /// Ends the running statements and their sessions with a fatal error.
    pub(crate) fn end_statements(&self, reason: String) {
        self.exit_reason.get_or_init(|| reason);
        self.sessions().values().for_each(|cancel| cancel.notify_waiters());
    }

    pub(crate) async fn accept(self: Arc<Self>, listener: TcpListener) {
        let connections = Arc::new(Semaphore::new(2 * SESSIONS_MAX));
        while let Ok(permit) = Arc::clone(&connections).acquire_owned().await {
            match listener.accept().await {
                Ok((stream, peer)) => {
                    let server = Arc::clone(&self);
                    tokio::spawn(async move {
                        if let Err(error) = startup::serve(&server, stream).await {
                            tracing::debug!(%error, %peer, "a connection failed");
                        }
                        drop(permit);
                    });
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection");
                    tokio::time::sleep(ACCEPT_BACKOFF).await;
                }
            }
        }
    }
}

#[expect(
    deprecated,
    reason = "the rest of Keld also uses ring, which has no post-quantum key exchange"
)]
fn tls_acceptor(certificate: &Path, key: &Path) -> Result<TlsAcceptor, Failure> {
    let invalid = |path: &Path, error: &dyn std::error::Error| {
        Failure::failed(format!("cannot use {}: {error}", path.display()))
            .with_hint("--tls-certificate and --tls-key need PEM files that belong together, and a key without a password")
    };
    let chain = CertificateDer::pem_file_iter(certificate).and_then(Iterator::collect);
    let chain = chain.map_err(|error| invalid(certificate, &error))?;
    let private = PrivateKeyDer::from_pem_file(key).map_err(|error| invalid(key, &error))?;
    let builder = rustls::ServerConfig::builder_with_provider(Arc::new(
        rustls::crypto::ring::default_provider(),
    ));
    let config = builder
        .with_safe_default_protocol_versions()
        .and_then(|it| it.with_no_client_auth().with_single_cert(chain, private));
    Ok(Arc::new(config.map_err(|error| invalid(certificate, &error))?).into())
}
