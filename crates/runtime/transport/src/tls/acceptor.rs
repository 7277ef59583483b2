//! Server-side TLS.

use super::error::{InvalidSecurityConfig, describe};
use super::keystore::Keystore;
use super::reload::ReloadingConfig;
use super::store_files::StoreFiles;
use super::stream::{SEND_BYTES, TlsStream};
use super::truststore::Truststore;
use super::verifier::PeerVerifier;
use super::versions_and_ciphers::{WallClock, provider, versions};
use keld_config::{ClientAuth, SslOptions};
use keld_env::{Env, Stream};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoClientAuth, NoServerSessionStorage};
use rustls::{Connection, ServerConfig, ServerConnection};
use std::future::poll_fn;
use std::io;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

/// Time the client is given to read the alert after a failed handshake.
const LINGER: Duration = Duration::from_secs(1);

/// Performs the server side of TLS handshakes.
#[derive(Debug)]
pub struct TlsAcceptor {
    env: Env,
    config: Arc<ReloadingConfig<ServerConfig>>,
}

impl TlsAcceptor {
    /// Creates an acceptor. Blocks while reading certificates and keys.
    pub fn new(env: &Env, options: &SslOptions) -> Result<Self, InvalidSecurityConfig> {
        Ok(Self { env: env.clone(), config: ReloadingConfig::new(env, options, config)? })
    }

    /// Creates an acceptor that negotiates HTTP/1.1 or HTTP/2 with ALPN.
    pub fn for_http(env: &Env, options: &SslOptions) -> Result<Self, InvalidSecurityConfig> {
        Ok(Self { env: env.clone(), config: ReloadingConfig::new(env, options, http_config)? })
    }

    /// Performs the server side of a TLS handshake on `stream`. The caller must apply its own
    /// timeout.
    pub async fn accept(&self, stream: Box<dyn Stream>) -> io::Result<TlsStream> {
        let config = self.config.get().await;
        let mut tls = ServerConnection::new(config).map_err(io::Error::other)?;
        tls.set_buffer_limit(Some(SEND_BYTES));
        let mut stream = TlsStream::new(stream, Connection::Server(tls));
        match poll_fn(|context| stream.poll_handshake(context)).await {
            Ok(()) => Ok(stream),
            Err(error) => {
                if error.kind() != io::ErrorKind::UnexpectedEof {
                    self.linger(stream).await;
                }
                Err(error)
            }
        }
    }

    /// Reads and discards the client's data after a failed TLS handshake, so that the TLS alert
    /// reaches the client. Closing a socket with unread data resets it and discards the last bytes
    /// sent.
    async fn linger(&self, stream: TlsStream) {
        let clock = &self.env.clock;
        let mut inner = stream.into_inner();
        let mut bytes = [0; 4096];
        let drained = poll_fn(|context| {
            if let Poll::Ready(Err(_)) = inner.poll_shutdown(context) {
                return Poll::Ready(());
            }
            loop {
                match inner.poll_read(context, &mut bytes) {
                    Poll::Ready(Ok(1..)) => {}
                    Poll::Ready(Ok(0) | Err(_)) => return Poll::Ready(()),
                    Poll::Pending => return Poll::Pending,
                }
            }
        });
        tokio::select! {
            () = drained => {}
            () = clock.sleep_until(clock.monotonic() + LINGER) => {}
        }
    }
}

fn http_config(
    env: &Env,
    options: &SslOptions,
    files: &StoreFiles,
) -> Result<Arc<ServerConfig>, InvalidSecurityConfig> {
    let mut config = config(env, options, files)?;
    // HTTP/1.1 is preferred if the client offers both.
    Arc::make_mut(&mut config).alpn_protocols = vec![b"http/1.1".to_vec(), b"h2".to_vec()];
    Ok(config)
}

fn config(
    env: &Env,
    options: &SslOptions,
    files: &StoreFiles,
) -> Result<Arc<ServerConfig>, InvalidSecurityConfig> {
    let provider = provider(&options.cipher_suites)?;
    let keystore = Keystore::load(options, files)?.ok_or_else(|| {
        InvalidSecurityConfig(
            "ssl.keystore.location is not set: a TLS listener needs a certificate and its key; \
             `keld cert` creates them for testing"
                .to_owned(),
        )
    })?;
    keystore.log_problems(env.clock.wall_ms());
    let verifier: Arc<dyn ClientCertVerifier> = if options.client_auth == ClientAuth::None {
        Arc::new(NoClientAuth)
    } else {
        let truststore = Truststore::load_or_system(&*env.disk, options, files)?;
        if truststore.certificates.is_empty() {
            return Err(InvalidSecurityConfig(
                "ssl.truststore.location is not set: ssl.client.auth needs the CA certificates that sign client certificates"
                    .to_owned(),
            ));
        }
        Arc::new(PeerVerifier::new(truststore, options))
    };
    let invalid = |error| InvalidSecurityConfig(format!("ssl.keystore: {}", describe(&error)));
    let time = Arc::new(WallClock(Arc::clone(&env.clock)));
    let mut config = ServerConfig::builder_with_details(provider, time)
        .with_protocol_versions(&versions(&options.protocols)?)
        .map_err(invalid)?
        .with_client_cert_verifier(verifier)
        .with_cert_resolver(Arc::new(keystore));
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(Arc::new(config))
}
