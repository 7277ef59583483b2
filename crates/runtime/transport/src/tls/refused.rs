//! Why a protected connection does not come about.

use keld_types::ErrorCode;
use rustls::{AlertDescription, CertificateError};
use std::io;

/// Options of which no protected connection can be made; the text names the option and the cause.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub struct InvalidProtection(pub String);

/// One side does not accept who the other is: trying again does not help. The cause within an
/// [`io::Error`].
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Refused {
    /// Certificates, keys or versions do not fit.
    #[error("{0}")]
    Tls(String),
    /// The login failed.
    #[error("{message}")]
    Login {
        /// The protocol's code.
        code: ErrorCode,
        /// The broker's words, or ours.
        message: String,
    },
}

impl Refused {
    /// The refusal that an error stands for.
    pub fn of(error: &io::Error) -> Option<&Self> {
        error.get_ref()?.downcast_ref()
    }

    pub(crate) fn into_error(self) -> io::Error {
        io::Error::new(io::ErrorKind::PermissionDenied, self)
    }
}

/// An error of the protocol with what it means.
pub(super) fn explained(error: &rustls::Error) -> io::Error {
    let text = match error {
        rustls::Error::InvalidMessage(_) => "the other side does not speak TLS".to_owned(),
        rustls::Error::InvalidCertificate(reason) => match reason {
            // One of the same name has signed it.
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
