//! The credentials of an HTTP request.

use std::sync::Arc;

use axum::http::{HeaderMap, header};
use keld_config::Secret;
use keld_types::base64;

use super::node_security_interface::AuthenticationError;

/// The maximum length of an `Authorization` header. Tokens that list many groups reach 16 KiB.
const HEADER_BYTES_MAX: usize = 64 << 10;

/// Credentials that a client presents. `Debug` hides the secrets.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Credentials {
    /// The name and password of a SCRAM or PLAIN user.
    Password {
        /// The user's name.
        user: String,
        /// The user's password.
        password: Secret,
    },
    /// An OAuth bearer token.
    Token(Secret),
    /// A client certificate that the TLS handshake verified, in DER.
    Certificate(Arc<[u8]>),
}

impl Credentials {
    /// Parses the `Authorization` header. Returns `None` if there is none.
    pub fn from_headers(headers: &HeaderMap) -> Result<Option<Self>, AuthenticationError> {
        let invalid =
            |reason: &str| AuthenticationError(format!("the Authorization header {reason}"));
        let Some(value) = headers.get(header::AUTHORIZATION) else { return Ok(None) };
        if value.len() > HEADER_BYTES_MAX {
            return Err(invalid("is longer than 64 KiB"));
        }
        let text = value.to_str().map_err(|_| invalid("is not ASCII"))?;
        let (scheme, rest) = text.trim().split_once(' ').unwrap_or((text, ""));
        if scheme.eq_ignore_ascii_case("bearer") {
            return Ok(Some(Self::Token(rest.trim().into())));
        }
        if !scheme.eq_ignore_ascii_case("basic") {
            return Err(invalid("has a scheme other than Basic or Bearer"));
        }
        let bytes = base64::decode_lenient(rest.trim()).ok_or_else(|| invalid("is not base64"))?;
        // RFC 7617 leaves the encoding open. Python's `requests` and older Java clients use Latin-1.
        let text = String::from_utf8(bytes)
            .unwrap_or_else(|error| error.as_bytes().iter().copied().map(char::from).collect());
        let (user, password) =
            text.split_once(':').ok_or_else(|| invalid("has no colon after the user name"))?;
        Ok(Some(Self::Password { user: user.to_owned(), password: password.into() }))
    }
}
