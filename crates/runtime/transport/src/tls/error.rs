//! TLS and SASL errors.

use keld_security::weak_algorithms::WeakAlgorithm;
use keld_types::ErrorCode;
use rustls::{AlertDescription, CertificateError};
use std::fmt::Debug;
use std::io;

/// Invalid TLS or SASL options. The message names the option and the cause.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub struct InvalidSecurityConfig(pub String);

/// A non-retriable TLS or SASL failure, carried inside an [`io::Error`].
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Refused {
    /// The TLS handshake failed because of certificates, keys or protocol versions.
    #[error("{0}")]
    Tls(String),
    /// SASL authentication failed.
    #[error("{message}")]
    Login {
        /// The Kafka error code.
        code: ErrorCode,
        /// The broker's error message, or a local one.
        message: String,
    },
}

impl Refused {
    /// Extracts the authentication failure from `error`, if it is one.
    pub fn of(error: &io::Error) -> Option<&Self> {
        error.get_ref()?.downcast_ref()
    }

    pub(crate) fn into_error(self) -> io::Error {
        io::Error::new(io::ErrorKind::PermissionDenied, self)
    }
}

/// Converts a `rustls` error into an I/O error with a message for operators.
pub(super) fn to_io_error(error: &rustls::Error) -> io::Error {
    let text = match error {
        rustls::Error::InvalidMessage(_) => "the peer does not use TLS".to_owned(),
        rustls::Error::InvalidCertificate(reason) => {
            format!("the peer's certificate {}", certificate_problem(reason))
        }
        rustls::Error::NoCertificatesPresented => {
            "the peer sent no certificate, which ssl.client.auth requires".to_owned()
        }
        rustls::Error::AlertReceived(alert) => match alert {
            AlertDescription::CertificateRequired => {
                "the peer requires a client certificate: set ssl.keystore.location".to_owned()
            }
            AlertDescription::UnknownCA
            | AlertDescription::BadCertificate
            | AlertDescription::DecryptError => {
                "the peer rejected the local certificate: check that the peer trusts its CA"
                    .to_owned()
            }
            AlertDescription::CertificateUnknown => {
                "the peer rejected the local certificate: the peer's log has the reason".to_owned()
            }
            AlertDescription::CertificateExpired => "the local certificate has expired".to_owned(),
            AlertDescription::CertificateRevoked => {
                "the local certificate has been revoked: ask its CA for a new one".to_owned()
            }
            AlertDescription::InternalError
            | AlertDescription::CloseNotify
            | AlertDescription::UserCanceled => {
                return io::Error::other(format!(
                    "the peer ended the TLS session: {}",
                    words(alert)
                ));
            }
            AlertDescription::Unknown(code) => format!("the peer sent TLS alert {code}"),
            other => format!("the peer rejected the TLS handshake: {}", words(other)),
        },
        rustls::Error::PeerIncompatible(reason) => format!(
            "no TLS version or cipher suite in common with the peer ({}): check \
             ssl.enabled.protocols and ssl.cipher.suites",
            words(reason)
        ),
        other => {
            let text = format!("TLS error: {}", describe(other));
            return io::Error::new(io::ErrorKind::InvalidData, text);
        }
    };
    Refused::Tls(text).into_error()
}

/// Describes an error of `rustls`, whose own messages contain `Debug` text.
pub(super) fn describe(error: &rustls::Error) -> String {
    match error {
        rustls::Error::InvalidCertificate(reason) => {
            format!("the certificate {}", certificate_problem(reason))
        }
        rustls::Error::InconsistentKeys(_) => {
            "the private key does not match the certificate".to_owned()
        }
        rustls::Error::General(text) => text.clone(),
        other => words(other),
    }
}

/// Describes a certificate's problem as a phrase without a subject, such as "has expired".
fn certificate_problem(reason: &CertificateError) -> String {
    match reason {
        // `BadSignature`: the issuer is a different CA with the same name.
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            "is signed by a CA that is not in the truststore".to_owned()
        }
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
            "has expired".to_owned()
        }
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            "is not valid yet: check the clocks".to_owned()
        }
        CertificateError::NotValidForNameContext { expected, .. } => format!(
            "is not valid for name {:?}: add that name to its subjectAltName, or connect by a name \
             that it lists",
            expected.to_str()
        ),
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            "has the wrong extended key usage: servers need serverAuth and clients clientAuth"
                .to_owned()
        }
        CertificateError::Revoked => "has been revoked".to_owned(),
        CertificateError::Other(other) if other.0.is::<WeakAlgorithm>() => other.0.to_string(),
        other => match &*words(other) {
            "unsupported cert version" => {
                "is not X.509 version 3 or 1: reissue it with an extension such as subjectAltName"
                    .to_owned()
            }
            "end entity used as ca" => {
                "is signed by a certificate that is not a CA: reissue that one with CA:TRUE"
                    .to_owned()
            }
            "invalid crl signature for public key" => {
                "cannot be checked: the revocation list with its CA's name is not signed by that CA"
                    .to_owned()
            }
            problem if problem.starts_with("unsupported signature algorithm") => {
                "has an unsupported signature algorithm: sign it again with `openssl x509 -req \
                 -sha256`, by a CA with an RSA, P-256, P-384, P-521 or Ed25519 key"
                    .to_owned()
            }
            "ca used as end entity" => {
                "is a CA certificate: use one that is issued with CA:FALSE".to_owned()
            }
            problem => format!("is invalid: {problem}"),
        },
    }
}

/// Turns the innermost enum variant name in the `Debug` output of `value` into lower-case words,
/// for error messages.
pub(super) fn words(value: &dyn Debug) -> String {
    let debug = format!("{value:?}");
    let path = debug.split([' ', '{', '"', ')']).next().unwrap_or_default();
    let mut names = path.rsplit('(');
    let name = names.find(|name| name.starts_with(char::is_uppercase)).unwrap_or(path);
    let (mut text, mut previous) = (String::new(), 'A');
    for letter in name.chars() {
        if letter.is_uppercase() && !previous.is_uppercase() {
            text.push(' ');
        }
        text.push(letter.to_ascii_lowercase());
        previous = letter;
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;

    #[derive(Debug, thiserror::Error)]
    #[error("{self:?}")]
    enum PkiError {
        UnsupportedCertVersion,
        PathLenConstraintViolated,
    }

    #[test]
    fn rustls_errors_have_readable_messages() {
        let text = |cause: PkiError| {
            let error = CertificateError::Other(rustls::OtherError(Arc::new(cause)));
            to_io_error(&error.into()).to_string()
        };
        let version = text(PkiError::UnsupportedCertVersion);
        assert!(version.starts_with("the peer's certificate is not X.509 version 3"), "{version}");
        assert_eq!(
            text(PkiError::PathLenConstraintViolated),
            "the peer's certificate is invalid: path len constraint violated"
        );
        let alert = rustls::Error::AlertReceived(AlertDescription::Unknown(200));
        assert_eq!(to_io_error(&alert).to_string(), "the peer sent TLS alert 200");
    }
}
