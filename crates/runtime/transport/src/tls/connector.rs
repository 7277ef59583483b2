//! Client-side TLS.

mod unverified;

use super::error::{InvalidSecurityConfig, Refused, describe};
use super::keystore::Keystore;
use super::reload::ReloadingConfig;
use super::store_files::StoreFiles;
use super::stream::{SEND_BYTES, TlsStream};
use super::truststore::Truststore;
use super::verifier::PeerVerifier;
use super::versions_and_ciphers::{WallClock, provider, versions};
use keld_config::SslOptions;
use keld_env::{Address, Env, Stream};
use rustls::client::Resumption;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, Connection};
use std::future::poll_fn;
use std::io;
use std::sync::Arc;

/// Performs the client side of TLS handshakes.
#[derive(Debug)]
pub struct TlsConnector {
    config: Arc<ReloadingConfig<ClientConfig>>,
}

impl TlsConnector {
    /// Creates a connector. Blocks while reading certificates and keys.
    pub fn new(env: &Env, options: &SslOptions) -> Result<Self, InvalidSecurityConfig> {
        Ok(Self { config: ReloadingConfig::new(env, options, config)? })
    }

    /// Performs the client side of a TLS handshake on `stream`, which is connected to `address`.
    /// The caller must apply its own timeout.
    pub async fn connect(
        &self,
        stream: Box<dyn Stream>,
        address: &Address,
    ) -> io::Result<TlsStream> {
        let name = ServerName::try_from(address.host.clone()).map_err(|_| {
            Refused::Tls(format!("{} is not a valid host name for TLS", address.host)).into_error()
        })?;
        let config = self.config.get().await;
        let mut tls = ClientConnection::new(config, name).map_err(io::Error::other)?;
        tls.set_buffer_limit(Some(SEND_BYTES));
        let mut stream = TlsStream::new(stream, Connection::Client(tls));
        let done = poll_fn(|context| stream.poll_handshake(context)).await;
        done.map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => {
                let text = "the peer closed the connection during the TLS handshake";
                io::Error::new(io::ErrorKind::ConnectionAborted, text)
            }
            _ => error,
        })?;
        Ok(stream)
    }
}

fn config(
    env: &Env,
    options: &SslOptions,
    files: &StoreFiles,
) -> Result<Arc<ClientConfig>, InvalidSecurityConfig> {
    let provider = provider(&options.cipher_suites)?;
    let truststore = Truststore::load_or_system(&*env.disk, options, files)?;
    let verifier = PeerVerifier::new(truststore, options);
    let keystore = Keystore::load(options, files)?;
    let invalid = |error| InvalidSecurityConfig(format!("ssl.keystore: {}", describe(&error)));
    let time = Arc::new(WallClock(Arc::clone(&env.clock)));
    let builder = ClientConfig::builder_with_details(provider, time)
        .with_protocol_versions(&versions(&options.protocols)?)
        .map_err(invalid)?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    let mut config = match keystore {
        Some(keystore) => builder.with_client_cert_resolver(Arc::new(keystore)),
        None => builder.with_no_client_auth(),
    };
    config.resumption = Resumption::disabled();
    Ok(Arc::new(config))
}
