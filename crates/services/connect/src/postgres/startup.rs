//! Opens a connection to PostgreSQL: negotiates TLS as `sslmode` says, and authenticates with
//! SCRAM, md5, a password or a client certificate.

use std::future::poll_fn;

use bytes::BytesMut;
use fallible_iterator::FallibleIterator as _;
use keld_env::{Env, Stream};
use keld_transport::tls::TlsConnector;
use postgres_protocol::authentication::md5_hash;
use postgres_protocol::authentication::sasl::{
    ChannelBinding, SCRAM_SHA_256, SCRAM_SHA_256_PLUS, ScramSha256,
};
use postgres_protocol::message::backend::Message;
use postgres_protocol::message::frontend;
use ring::digest;
use x509_cert::der::Decode as _;

use super::config::{BindingMode, PgConfig, SslMode, with_libpq_names};
use super::wire::{Incoming, MessageStream, malformed, socket_error};
use crate::pipe_error::PipeError;

/// Whether a connection is encrypted.
enum Transport {
    Plaintext,
    /// TLS, with the server's certificate in DER.
    Tls(Vec<u8>),
}

/// Connects and authenticates. The caller applies the timeout.
pub(super) async fn connect(
    env: &Env,
    config: &PgConfig,
    is_replication: bool,
) -> Result<MessageStream, PipeError> {
    let startup = Startup { env, config, is_replication };
    if config.ssl_mode == SslMode::Disable {
        return startup.authenticate(startup.socket().await?, &Transport::Plaintext).await;
    }
    let (own_env, own_config) = (env.clone(), config.clone());
    let connector = env.block("TLS", move || own_config.tls_connector(&own_env)).await;
    let connector = connector.ok_or_else(interrupted)??;
    let mut socket = startup.socket().await?;
    let mut plaintext_error = None;
    if config.ssl_mode == SslMode::Allow {
        match startup.authenticate(socket, &Transport::Plaintext).await {
            Ok(stream) => return Ok(stream),
            Err(error) => plaintext_error = Some(error),
        }
        socket = startup.socket().await?;
    }
    if !request_tls(&mut socket).await? {
        if config.ssl_mode == SslMode::Prefer {
            return startup.authenticate(socket, &Transport::Plaintext).await;
        }
        return Err(plaintext_error.unwrap_or_else(|| {
            PipeError::config(
                "the PostgreSQL server does not support TLS: enable ssl there, or connect with \
             sslmode=disable",
            )
        }));
    }
    let tls_error = match startup.with_tls(&connector, socket).await {
        Ok(stream) => return Ok(stream),
        Err(error) => error,
    };
    if config.ssl_mode == SslMode::Prefer {
        match startup.authenticate(startup.socket().await?, &Transport::Plaintext).await {
            Ok(stream) => return Ok(stream),
            Err(error) => plaintext_error = Some(error),
        }
    }
    Err(match plaintext_error {
        Some(other) if other != tls_error => {
            tls_error.context(format!("without TLS: {other}; with TLS"))
        }
        _ => tls_error,
    })
}

/// Sends `SSLRequest`, and returns whether the server accepts it.
async fn request_tls(socket: &mut Box<dyn Stream>) -> Result<bool, PipeError> {
    let mut request = BytesMut::new();
    frontend::ssl_request(&mut request);
    socket.write_all(&request).await.map_err(socket_error)?;
    // Only one byte is read, so that no injected plaintext is taken for a part of the TLS session.
    let mut response = [0];
    poll_fn(|context| socket.poll_read(context, &mut response)).await.map_err(socket_error)?;
    match &response {
        b"S" => Ok(true),
        b"N" => Ok(false),
        _ => Err(PipeError::config(
            "the server did not respond to the TLS request as PostgreSQL does: check host \
                  and port",
        )),
    }
}

struct Startup<'a> {
    env: &'a Env,
    config: &'a PgConfig,
    is_replication: bool,
}

impl Startup<'_> {
    async fn socket(&self) -> Result<Box<dyn Stream>, PipeError> {
        let socket = self.env.network.connect(self.config.address.clone()).await;
        socket.map_err(|error| {
            PipeError::unavailable(format!("cannot connect to PostgreSQL: {error}"))
        })
    }

    async fn with_tls(
        &self,
        connector: &TlsConnector,
        socket: Box<dyn Stream>,
    ) -> Result<MessageStream, PipeError> {
        let stream = connector.connect(socket, &self.config.address).await.map_err(|error| {
            let advice = self.config.handshake_advice();
            let text = format!("the TLS handshake with PostgreSQL failed: {error}{advice}");
            PipeError::config(with_libpq_names(&text))
        })?;
        let transport = Transport::Tls(stream.peer_certificate().unwrap_or_default().to_vec());
        // In TLS 1.3, the server rejects a client certificate after the handshake.
        let stream = self.authenticate(Box::new(stream), &transport).await;
        stream.map_err(|error| error.map_text(with_libpq_names))
    }

    /// Sends the startup message, and responds to the server until it sends `AuthenticationOk`.
    async fn authenticate(
        &self,
        socket: Box<dyn Stream>,
        transport: &Transport,
    ) -> Result<MessageStream, PipeError> {
        let PgConfig { user, password, database, .. } = self.config;
        let mut stream = MessageStream::new(socket, &self.env.clock);
        // PgBouncer restores these for each transaction, and refuses most others.
        let mut parameters = vec![
            ("user", user.as_str()),
            ("database", database.as_str()),
            ("client_encoding", "UTF8"),
            ("TimeZone", "UTC"),
            ("DateStyle", "ISO"),
            // A query is parsed before its `SET LOCAL` runs.
            ("standard_conforming_strings", "on"),
            ("application_name", "keld"),
        ];
        if self.is_replication {
            parameters.push(("replication", "database"));
        }
        stream.send(None, |out| frontend::startup_message(parameters, out)).await?;
        let mut response = None;
        match next(&mut stream).await? {
            Message::AuthenticationSasl(body) => {
                let offers_binding = body.mechanisms().any(|name| Ok(name == SCRAM_SHA_256_PLUS));
                let offers_binding = offers_binding.map_err(|_error| malformed())?;
                self.scram(&mut stream, transport, offers_binding).await?;
            }
            _ if self.config.binding_mode == BindingMode::Require => return Err(no_binding()),
            Message::AuthenticationOk => return Ok(stream),
            Message::AuthenticationMd5Password(body) => {
                response = Some(md5_hash(user.as_bytes(), password.as_bytes(), body.salt()));
            }
            Message::AuthenticationCleartextPassword => {
                if matches!(transport, Transport::Plaintext) {
                    return Err(PipeError::config(
                        "PostgreSQL asked for the password in clear text without TLS: set \
                                sslmode=verify-full, or use scram-sha-256 in pg_hba.conf",
                    ));
                }
                response = Some(password.clone());
            }
            _ => {
                return Err(PipeError::config(
                    "PostgreSQL requested an unsupported authentication method: use \
                            scram-sha-256, md5 or cert in pg_hba.conf",
                ));
            }
        }
        if let Some(response) = response {
            stream.send(None, |out| frontend::password_message(response.as_bytes(), out)).await?;
        }
        match next(&mut stream).await? {
            Message::AuthenticationOk => Ok(stream),
            _ => Err(malformed()),
        }
    }

    /// Runs a SCRAM exchange, which also proves that the server knows the password.
    async fn scram(
        &self,
        stream: &mut MessageStream,
        transport: &Transport,
        offers_binding: bool,
    ) -> Result<(), PipeError> {
        let mode = self.config.binding_mode;
        let hash = match transport {
            Transport::Tls(certificate) if mode != BindingMode::Disable => {
                end_point_hash(certificate)
            }
            _ => None,
        };
        let (mechanism, binding) = match hash {
            Some(hash) if offers_binding => {
                (SCRAM_SHA_256_PLUS, ChannelBinding::tls_server_end_point(hash))
            }
            _ if mode == BindingMode::Require => return Err(no_binding()),
            // This lets the server notice if its offer was removed on the way.
            Some(_) => (SCRAM_SHA_256, ChannelBinding::unrequested()),
            None => (SCRAM_SHA_256, ChannelBinding::unsupported()),
        };
        let failed = |error| {
            PipeError::denied(format!("SCRAM authentication with PostgreSQL failed: {error}"))
        };
        // The library applies SASLprep, and rejects more than 100,000 iterations.
        let mut scram = ScramSha256::new(self.config.password.as_bytes(), binding);
        stream
            .send(None, |out| frontend::sasl_initial_response(mechanism, scram.message(), out))
            .await?;
        let Message::AuthenticationSaslContinue(challenge) = next(stream).await? else {
            return Err(malformed());
        };
        let hashed =
            self.env.block("SCRAM", move || scram.update(challenge.data()).map(|()| scram));
        let mut scram = hashed.await.ok_or_else(interrupted)?.map_err(failed)?;
        stream.send(None, |out| frontend::sasl_response(scram.message(), out)).await?;
        let Message::AuthenticationSaslFinal(proof) = next(stream).await? else {
            return Err(malformed());
        };
        scram.finish(proof.data()).map_err(failed)
    }
}

/// Receives the next message that is not a notice.
async fn next(stream: &mut MessageStream) -> Result<Message, PipeError> {
    loop {
        match stream.next(None).await? {
            Incoming::Message(Message::NoticeResponse(_)) => {}
            Incoming::Message(message) => return Ok(message),
            Incoming::CopyBoth | Incoming::Oversized { .. } => return Err(malformed()),
        }
    }
}

/// Computes the `tls-server-end-point` binding of RFC 5929, which hashes the certificate as its
/// signature does, but at least with SHA-256. Returns `None` for other signatures, such as Ed25519.
fn end_point_hash(certificate: &[u8]) -> Option<Vec<u8>> {
    let signature = x509_cert::Certificate::from_der(certificate).ok()?.signature_algorithm().oid;
    let algorithm = match &*signature.to_string() {
        // RSA with MD5, SHA-1 and SHA-256.
        "1.2.840.113549.1.1.4" | "1.2.840.113549.1.1.5" | "1.2.840.113549.1.1.11" => {
            &digest::SHA256
        }
        // ECDSA with SHA-1 and SHA-256.
        "1.2.840.10045.4.1" | "1.2.840.10045.4.3.2" => &digest::SHA256,
        "1.2.840.113549.1.1.12" | "1.2.840.10045.4.3.3" => &digest::SHA384,
        "1.2.840.113549.1.1.13" | "1.2.840.10045.4.3.4" => &digest::SHA512,
        _ => return None,
    };
    Some(digest::digest(algorithm, certificate).as_ref().to_vec())
}

fn no_binding() -> PipeError {
    PipeError::config(
        "channel_binding=require, but PostgreSQL offered no channel binding: use TLS with an RSA or \
     ECDSA certificate, and scram-sha-256 in pg_hba.conf",
    )
}

fn interrupted() -> PipeError {
    PipeError::unavailable("connecting to PostgreSQL was interrupted")
}
