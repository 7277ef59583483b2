//! Client-side TLS that accepts any server certificate, as PostgreSQL's `sslmode=require` does.

use super::{InvalidSecurityConfig, ReloadingConfig, TlsConnector, config};
use crate::tls::curve_p521::ALGORITHMS;
use crate::tls::verifier::{HandshakeResult, verify_tls12, verify_tls13};
use keld_config::SslOptions;
use keld_env::Env;
use rustls::client::danger::{ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{ClientConfig, DigitallySignedStruct, SignatureScheme};
use std::sync::Arc;

impl TlsConnector {
    /// Creates a connector that encrypts, but does not authenticate the server. Blocks while
    /// reading certificates and keys.
    pub fn unverified(env: &Env, options: &SslOptions) -> Result<Self, InvalidSecurityConfig> {
        let config = ReloadingConfig::new(env, options, |env, options, files| {
            let mut config = ClientConfig::clone(&*config(env, options, files)?);
            config.dangerous().set_certificate_verifier(Arc::new(AnyCertificate));
            Ok(Arc::new(config))
        })?;
        Ok(Self { config })
    }
}

/// A TLS verifier that accepts any server certificate. It still checks that the server holds the
/// certificate's private key, because channel binding relies on that.
#[derive(Debug)]
struct AnyCertificate;

impl ServerCertVerifier for AnyCertificate {
    fn verify_server_cert(
        &self,
        _end_entity: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> HandshakeResult {
        verify_tls12(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> HandshakeResult {
        verify_tls13(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        ALGORITHMS.supported_schemes()
    }
}
