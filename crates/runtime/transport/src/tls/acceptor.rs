//! TLS for those who connect.

use super::material::{Files, authorities, identity, warn_of_times};
use super::refused::InvalidProtection;
use super::renewed::Renewed;
use super::stream::{SEND_BYTES, TlsStream};
use super::terms::{TimeOfDay, provider, versions};
use keld_config::{ClientAuth, SslOptions};
use keld_env::{Env, Stream};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoClientAuth, NoServerSessionStorage, WebPkiClientVerifier};
use rustls::{Connection, ServerConfig, ServerConnection};
use std::future::poll_fn;
use std::io;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

/// After a handshake that failed the other side is given so long to read why.
const LINGER: Duration = Duration::from_secs(1);

/// Lets others connect by TLS.
#[derive(Debug)]
pub struct TlsAcceptor {
    env: Env,
    config: Arc<Renewed<ServerConfig>>,
}

impl TlsAcceptor {
    /// Reads certificates and keys; blocks.
    pub fn new(env: &Env, options: &SslOptions) -> Result<Self, InvalidProtection> {
        Ok(Self { env: env.clone(), config: Renewed::new(env, options, config)? })
    }

    /// The same for HTTP, of which those who connect choose the version.
    pub fn for_http(env: &Env, options: &SslOptions) -> Result<Self, InvalidProtection> {
        Ok(Self { env: env.clone(), config: Renewed::new(env, options, http_config)? })
    }

    /// Carries out the handshake. How long it may take is for the caller.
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

    /// Ends a connection so that the alert arrives: a socket that is closed with bytes unread in it
    /// takes back what was sent last.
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
    files: &Files,
) -> Result<Arc<ServerConfig>, InvalidProtection> {
    let mut config = config(env, options, files)?;
    // Who knows both speaks the first.
    Arc::make_mut(&mut config).alpn_protocols = vec![b"http/1.1".to_vec(), b"h2".to_vec()];
    Ok(config)
}

fn config(
    env: &Env,
    options: &SslOptions,
    files: &Files,
) -> Result<Arc<ServerConfig>, InvalidProtection> {
    let provider = provider(&options.cipher_suites)?;
    let identity = identity(&provider, options, files)?.ok_or_else(|| {
        InvalidProtection(
            "ssl.keystore.location is not set: a TLS listener needs a certificate and its key; \
             `keld cert` makes some to try with"
                .to_owned(),
        )
    })?;
    warn_of_times(&identity, env.clock.wall_ms());
    let verifier: Arc<dyn ClientCertVerifier> = if options.client_auth == ClientAuth::None {
        Arc::new(NoClientAuth)
    } else {
        let (roots, _) = authorities(&*env.disk, options, files)?;
        if roots.is_empty() {
            return Err(InvalidProtection(
                "ssl.truststore.location is not set: ssl.client.auth needs the authorities whose \
                 certificates count"
                    .to_owned(),
            ));
        }
        let builder =
            WebPkiClientVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&provider));
        let builder = match options.client_auth {
            ClientAuth::Required => builder,
            ClientAuth::Requested | ClientAuth::None => builder.allow_unauthenticated(),
        };
        builder.build().map_err(|error| InvalidProtection(format!("ssl.truststore: {error}")))?
    };
    let invalid = |error: rustls::Error| InvalidProtection(format!("ssl.keystore: {error}"));
    let time = Arc::new(TimeOfDay(Arc::clone(&env.clock)));
    let mut config = ServerConfig::builder_with_details(provider, time)
        .with_protocol_versions(&versions(&options.protocols)?)
        .map_err(invalid)?
        .with_client_cert_verifier(verifier)
        .with_single_cert(identity.chain, identity.key)
        .map_err(invalid)?;
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(Arc::new(config))
}
