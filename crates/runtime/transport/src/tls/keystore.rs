//! Loads keystores and truststores. PEM and PKCS#12 are detected from the content, whatever type is
//! configured.

use super::error::{InvalidSecurityConfig, describe};
use keld_config::{Secret, SslOptions, StoreOptions, Text};
use keld_env::{Disk, FileKind};
use keld_security::certificate::{Certificate, chain_of};
use keld_security::pem::{self, PrivateKey};
use keld_security::pkcs12;
use rustls::RootCertStore;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{
    CertificateDer, PrivateKeyDer, PrivatePkcs1KeyDer, PrivatePkcs8KeyDer, PrivateSec1KeyDer,
};
use std::io;
use std::path::Path;

/// Maximum size of a keystore or truststore file.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// Usual locations of the system CA bundle.
const SYSTEM_CA_BUNDLES: [&str; 3] =
    ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/cert.pem"];

/// The raw contents of the configured keystore and truststore files.
#[derive(PartialEq, Eq)]
pub(super) struct StoreFiles {
    keystore: Option<Vec<u8>>,
    truststore: Option<Vec<u8>>,
}

/// A private key with its certificate chain.
pub(super) struct Identity {
    pub(super) chain: Vec<CertificateDer<'static>>,
    pub(super) key: PrivateKeyDer<'static>,
}

pub(super) fn read_files(
    disk: &dyn Disk,
    options: &SslOptions,
) -> Result<StoreFiles, InvalidSecurityConfig> {
    let read = |name: &str, store: &StoreOptions, parts: &[&str]| {
        let read = |path: &Path| {
            read_store(disk, path, parts).map_err(|error| {
                InvalidSecurityConfig(format!("{name}.location={}: {error}", path.display()))
            })
        };
        store.location.as_deref().map(read).transpose()
    };
    Ok(StoreFiles {
        keystore: read("ssl.keystore", &options.keystore, &["tls.crt", "tls.key"])?,
        truststore: read("ssl.truststore", &options.truststore, &["ca.crt"])?,
    })
}

/// Reads a keystore or truststore file. If `path` is a directory, such as a mounted Kubernetes TLS
/// secret, concatenates the files in it that `parts` names.
fn read_store(disk: &dyn Disk, path: &Path, parts: &[&str]) -> io::Result<Vec<u8>> {
    if !matches!(disk.stat(path), Ok(Some((FileKind::Directory, _)))) {
        return disk.read_file(path, FILE_BYTES_MAX);
    }
    let read = |part: &&str| {
        let read = disk.read_file(&path.join(part), FILE_BYTES_MAX);
        read.map_err(|error| io::Error::new(error.kind(), format!("{part}: {error}")))
    };
    Ok(parts.iter().map(read).collect::<io::Result<Vec<_>>>()?.join(&b'\n'))
}

/// The parsed contents of a keystore or truststore.
#[derive(Default)]
struct StoreContent {
    certificates: Vec<Vec<u8>>,
    key: Option<PrivateKey>,
}

/// Loads the local private key and certificate chain, if configured.
pub(super) fn identity(
    provider: &CryptoProvider,
    options: &SslOptions,
    files: &StoreFiles,
) -> Result<Option<Identity>, InvalidSecurityConfig> {
    let store = &options.keystore;
    if store.is_empty() {
        return Ok(None);
    }
    let (place, content) = content("ssl.keystore", store, files.keystore.as_deref(), true)?;
    let wrong = |reason: &str| InvalidSecurityConfig(format!("{place}: {reason}"));
    let key = content.key.ok_or_else(|| wrong("no private key found"))?;
    let key = match key {
        PrivateKey::Pkcs8(der) => PrivateKeyDer::from(PrivatePkcs8KeyDer::from(der)),
        PrivateKey::Rsa(der) => PrivateKeyDer::from(PrivatePkcs1KeyDer::from(der)),
        PrivateKey::Ec(der) => PrivateKeyDer::from(PrivateSec1KeyDer::from(der)),
    };
    let signing = provider.key_provider.load_private_key(key.clone_key());
    let signing =
        signing.map_err(|error| wrong(&format!("invalid private key: {}", describe(&error))))?;
    let chain = match signing.public_key() {
        Some(public_key) => chain_of(public_key.as_ref(), content.certificates)
            .ok_or_else(|| wrong("the private key does not match any certificate"))?,
        None => content.certificates,
    };
    Ok(Some(Identity { chain: chain.into_iter().map(CertificateDer::from).collect(), key }))
}

/// Loads the trusted CA certificates from the configured truststore. Without a truststore, uses the
/// system's CA bundle if there is one.
pub(super) fn trusted_cas(
    disk: &dyn Disk,
    options: &SslOptions,
    files: &StoreFiles,
) -> Result<(RootCertStore, Vec<Vec<u8>>), InvalidSecurityConfig> {
    let store = &options.truststore;
    let (place, certificates) = if store.is_empty() {
        let read = |path: &&str| {
            let bytes = disk.read_file(Path::new(path), FILE_BYTES_MAX).ok()?;
            Some(((*path).to_owned(), pem::certificates(&String::from_utf8(bytes).ok()?).ok()?))
        };
        SYSTEM_CA_BUNDLES.iter().find_map(read).unwrap_or_default()
    } else {
        let (place, content) =
            content("ssl.truststore", store, files.truststore.as_deref(), false)?;
        (place, content.certificates)
    };
    let mut roots = RootCertStore::empty();
    for certificate in &certificates {
        let added = roots.add(CertificateDer::from(certificate.clone()));
        if let (Err(error), false) = (added, store.is_empty()) {
            return Err(InvalidSecurityConfig(format!("{place}: {}", describe(&error))));
        }
    }
    if roots.is_empty() && !store.is_empty() {
        return Err(InvalidSecurityConfig(format!("{place}: no certificate found")));
    }
    Ok((roots, certificates))
}

/// Parses a keystore or truststore. Also returns the option that configures it, for error messages.
fn content(
    name: &str,
    store: &StoreOptions,
    file: Option<&[u8]>,
    wants_key: bool,
) -> Result<(String, StoreContent), InvalidSecurityConfig> {
    let password = store.password.as_ref().map(Secret::reveal);
    let key_password = store.key_password.as_ref().map(Secret::reveal).or(password);
    let Some(file) = file else {
        let options = if wants_key { ("certificate.chain", "key") } else { ("certificates", "") };
        let place = format!("{name}.{}", options.0);
        let Some(certificates) = &store.certificates else {
            return Err(InvalidSecurityConfig(format!(
                "{place} must be set together with {name}.key"
            )));
        };
        let certificates = pem::certificates(certificates.reveal())
            .map_err(|error| InvalidSecurityConfig(format!("{place}: {error}")))?;
        let key = match &store.key {
            Some(key) => Some(pem::private_key(key.reveal(), key_password).map_err(|error| {
                InvalidSecurityConfig(format!("{name}.{}: {error}", options.1))
            })?),
            None if wants_key => {
                return Err(InvalidSecurityConfig(format!(
                    "{name}.key must be set together with {place}"
                )));
            }
            None => None,
        };
        return Ok((place, StoreContent { certificates, key }));
    };
    let path = store.location.as_deref().unwrap_or(Path::new("")).display().to_string();
    let place = format!("{name}.location={path}");
    let wrong = |reason: String| InvalidSecurityConfig(format!("{place}: {reason}"));
    let content = match file {
        // Magic numbers of JKS and JCEKS.
        [0xfe, 0xed, 0xfe, 0xed, ..] | [0xce, 0xce, 0xce, 0xce, ..] => {
            return Err(wrong(format!(
                "Java keystores (JKS) are not supported: convert the file with `keytool \
                 -importkeystore -srckeystore {path} -destkeystore {path}.p12 -deststoretype PKCS12`"
            )));
        }
        [0x30, ..] => {
            let read = pkcs12::read(file, password.unwrap_or_default(), key_password);
            let store = read.map_err(|error| wrong(format!("its content {error}")))?;
            let key = store.keys.into_iter().next().map(PrivateKey::Pkcs8);
            StoreContent { certificates: store.certificates, key }
        }
        _text => {
            let text = Text::decode(file.to_vec()).map_err(|error| wrong(error.to_string()))?.text;
            let certificates =
                pem::certificates(&text).map_err(|error| wrong(error.to_string()))?;
            let key = wants_key.then(|| pem::private_key(&text, key_password)).transpose();
            StoreContent { certificates, key: key.map_err(|error| wrong(error.to_string()))? }
        }
    };
    Ok((place, content))
}

/// Logs an error if the local certificate is expired or not yet valid, since peers will reject it.
pub(super) fn log_if_expired(identity: &Identity, now_ms: i64) {
    let own = identity.chain.first().and_then(|der| Certificate::parse(der.as_ref()));
    if let Some(own) = own.filter(|own| !own.is_valid_at(now_ms)) {
        let subject = own.subject();
        tracing::error!(subject, "this node's certificate has expired or is not valid yet");
    }
}
