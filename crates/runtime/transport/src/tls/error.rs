//! TLS and SASL errors.

use keld_types::ErrorCode;
use rustls::{AlertDescription, CertificateError};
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
        rustls::Error::InvalidMessage(_) => "the other side does not speak TLS".to_owned(),
        rustls::Error::InvalidCertificate(reason) => match reason {
            // `BadSignature`: the issuer is a different CA with the same name.
            CertificateError::UnknownIssuer | CertificateError::BadSignature => {
                "the other side's certificate is of an authority that the truststore does not have"
                    .to_owned()
            }
            CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
                "the other side's certificate has expired".to_owned()
            }
            other => format!("the other side's certificate is not accepted: {other}"),
        },
        rustls::Error::NoCertificatesPresented => {
            "the other side shows no certificate, which ssl.client.auth demands".to_owned()
        }
        rustls::Error::AlertReceived(alert) => match alert {
            AlertDescription::CertificateRequired => {
                "the other side demands a certificate: set ssl.keystore.location".to_owned()
            }
            AlertDescription::UnknownCA
            | AlertDescription::BadCertificate
            | AlertDescription::DecryptError => {
                "the other side does not know the authority of this side's certificate".to_owned()
            }
            AlertDescription::CertificateExpired => {
                "this side's certificate has expired".to_owned()
            }
            AlertDescription::InternalError
            | AlertDescription::CloseNotify
            | AlertDescription::UserCanceled => return io::Error::other(error.to_string()),
            other => format!("the other side refuses: {other:?}"),
        },
        rustls::Error::PeerIncompatible(reason) => {
            format!("both sides have no version or cipher suite in common: {reason:?}")
        }
        other => return io::Error::new(io::ErrorKind::InvalidData, other.to_string()),
    };
    Refused::Tls(text).into_error()
}
