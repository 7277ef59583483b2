//! Loads the local private keys with their certificate chains, and picks one for each handshake.

use super::curve_p521::P521SigningKey;
use super::error::InvalidSecurityConfig;
use super::store_files::{Format, StoreFile, StoreFiles, invalid};
use keld_config::{Secret, SslOptions, StoreOptions};
use keld_security::certificate::{Certificate, chain_of};
use keld_security::curve_p521::P521Key;
use keld_security::pem::{self, PrivateKey};
use keld_security::weak_algorithms::WeakAlgorithm;
use keld_security::{ec_key, jks, pkcs12};
use rustls::SignatureScheme;
use rustls::client::ResolvesClientCert;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::{CertifiedKey, SigningKey};
use std::sync::Arc;

const CHAIN: &str = "ssl.keystore.certificate.chain";
const KEY: &str = "ssl.keystore.key";

/// The usable keys of a keystore, in file order. There is at least one.
#[derive(Debug)]
pub(super) struct Keystore {
    /// The name of the option that configures the keystore. Used in error messages.
    pub(super) source: String,
    pub(super) identities: Vec<Identity>,
}

/// A private key with its certificate chain.
#[derive(Debug)]
pub(super) struct Identity {
    pub(super) key: PrivateKey,
    pub(super) certified: Arc<CertifiedKey>,
}

/// The reason why a private key cannot be used for TLS.
#[derive(Debug, thiserror::Error)]
enum UnusableKey {
    #[error("the keystore {0}")]
    Weak(WeakAlgorithm),
    #[error(
        "invalid private key: it must be an RSA key of 2048 to 4096 bits, or a P-256, P-384, P-521 \
         or Ed25519 key; create one with `openssl genpkey -algorithm RSA`"
    )]
    Unsupported,
    #[error("the private key does not match any certificate")]
    NoCertificate,
}

#[derive(Default)]
struct KeystoreContent {
    certificates: Vec<Vec<u8>>,
    keys: Vec<PrivateKey>,
}

impl Keystore {
    /// Loads the configured keystore. Returns `None` if there is none.
    pub(super) fn load(
        options: &SslOptions,
        files: &StoreFiles,
    ) -> Result<Option<Self>, InvalidSecurityConfig> {
        let store = &options.keystore;
        let (source, content) = match &files.keystore {
            Some(file) => (file.source.clone(), parse_file(file, store)?),
            None if store.is_empty() => return Ok(None),
            None => (CHAIN.to_owned(), parse_inline(store)?),
        };
        let (mut identities, mut errors) = (Vec::new(), Vec::new());
        for key in content.keys {
            match Identity::new(key, &content.certificates) {
                Ok(identity) => identities.push(identity),
                Err(error) => errors.push(error),
            }
        }
        if identities.is_empty() {
            return Err(match errors.first() {
                Some(error) => invalid(&source, error),
                None => invalid(&source, "no private key found"),
            });
        }
        for error in errors {
            tracing::warn!(source, %error, "skipping one key of a keystore");
        }
        Ok(Some(Self { source, identities }))
    }

    /// Logs each of this node's own certificates that peers will reject, because it is not valid at
    /// `now_ms` or has a weak signature.
    pub(super) fn log_problems(&self, now_ms: i64) {
        for own in self.identities.iter().filter_map(|identity| identity.chain().next()) {
            let subject = own.subject();
            if !own.is_valid_at(now_ms) {
                tracing::error!(subject, "this node's certificate has expired or is not valid yet");
            }
            if let Some(weakness) = own.weak_signature().filter(|_| !own.names_as_issuer(&own)) {
                tracing::warn!(subject, "this node's certificate {weakness}");
            }
        }
    }

    /// Chooses the keystore's first key that can sign with one of the TLS signature `schemes`,
    /// preferring keys for which `is_wanted` returns true.
    fn choose(
        &self,
        schemes: &[SignatureScheme],
        is_wanted: impl Fn(&Identity) -> bool,
    ) -> Option<Arc<CertifiedKey>> {
        let penalty = |identity: &&Identity| {
            (identity.certified.key.choose_scheme(schemes).is_none(), !is_wanted(identity))
        };
        let chosen = match &*self.identities {
            [only] => only,
            all => all.iter().min_by_key(penalty)?,
        };
        Some(Arc::clone(&chosen.certified))
    }
}

impl ResolvesServerCert for Keystore {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.choose(hello.signature_schemes(), |_| true)
    }
}

impl ResolvesClientCert for Keystore {
    fn resolve(&self, cas: &[&[u8]], schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        self.choose(schemes, |identity| identity.chain().any(|it| cas.contains(&it.issuer_der())))
    }

    fn has_certs(&self) -> bool {
        true
    }
}

impl Identity {
    fn new(key: PrivateKey, certificates: &[Vec<u8>]) -> Result<Self, UnusableKey> {
        if let Some(weakness) = WeakAlgorithm::of_private_key(&key) {
            return Err(UnusableKey::Weak(weakness));
        }
        let completed = || {
            let mut candidates = certificates.iter().filter_map(|der| Certificate::parse(der));
            candidates.find_map(|it| ring_key(&ec_key::with_public_key(&key, &it)?))
        };
        let p521 = || Some(Arc::new(P521SigningKey(P521Key::parse(&key)?)) as Arc<dyn SigningKey>);
        let signing = ring_key(&key).or_else(completed).or_else(p521);
        let signing = signing.ok_or(UnusableKey::Unsupported)?;
        let chain = signing.public_key().and_then(|it| chain_of(&it, certificates.to_vec()));
        let chain = chain.ok_or(UnusableKey::NoCertificate)?;
        // `CertifiedKey::from_der` would reject a version 1 certificate.
        let chain = chain.into_iter().map(CertificateDer::from).collect();
        Ok(Self { key, certified: Arc::new(CertifiedKey::new(chain, signing)) })
    }

    /// The key's certificate, followed by its issuers.
    pub(super) fn chain(&self) -> impl Iterator<Item = Certificate<'_>> {
        self.certified.cert.iter().filter_map(|der| Certificate::parse(der))
    }
}

fn ring_key(key: &PrivateKey) -> Option<Arc<dyn SigningKey>> {
    let der = match key {
        PrivateKey::Pkcs8(der) => PrivateKeyDer::Pkcs8(der.as_slice().into()),
        PrivateKey::Rsa(der) => PrivateKeyDer::Pkcs1(der.as_slice().into()),
        PrivateKey::Ec(der) => PrivateKeyDer::Sec1(der.as_slice().into()),
    };
    rustls::crypto::ring::sign::any_supported_type(&der).ok()
}

fn key_password(store: &StoreOptions) -> Option<&str> {
    store.key_password.as_ref().or(store.password.as_ref()).map(Secret::reveal)
}

fn parse_file(
    file: &StoreFile,
    store: &StoreOptions,
) -> Result<KeystoreContent, InvalidSecurityConfig> {
    let password = store.password.as_ref().map(Secret::reveal);
    let read = match file.format()? {
        Format::Jks(bytes) => jks::read(bytes, password, key_password(store)),
        Format::Der(bytes) if Certificate::parse(bytes).is_some() => {
            return Err(file.invalid("no private key found: the file is a single certificate"));
        }
        Format::Der(bytes) => {
            pkcs12::read(bytes, password.unwrap_or_default(), key_password(store))
        }
        Format::Pem(text) => {
            let certificates = pem::certificates(&text).map_err(|error| file.invalid(error))?;
            let key = pem::private_key(&text, key_password(store));
            let keys = vec![key.map_err(|error| file.invalid(error))?];
            return Ok(KeystoreContent { certificates, keys });
        }
    };
    let read = read.map_err(|error| file.invalid(format!("its content {error}")))?;
    let keys = read.keys.into_iter().map(PrivateKey::Pkcs8).collect();
    Ok(KeystoreContent { certificates: read.certificates, keys })
}

fn parse_inline(store: &StoreOptions) -> Result<KeystoreContent, InvalidSecurityConfig> {
    let missing = |option: &str, other: &str| {
        InvalidSecurityConfig(format!("{option} must be set together with {other}"))
    };
    let chain = store.certificates.as_ref().ok_or_else(|| missing(CHAIN, KEY))?;
    let certificates = pem::certificates(chain.reveal()).map_err(|error| invalid(CHAIN, error))?;
    let key = store.key.as_ref().ok_or_else(|| missing(KEY, CHAIN))?;
    let key = pem::private_key(key.reveal(), key_password(store));
    Ok(KeystoreContent { certificates, keys: vec![key.map_err(|error| invalid(KEY, error))?] })
}
