//! Detects that a caller's password was changed or deleted, which ends the caller's access to state
//! that outlives a request, such as a consumer instance.

use axum::http::StatusCode;
use keld_http::access::{Credentials, Identity};

use crate::error::{RestError, Result};

/// Whether the caller authenticated with a password that has since been changed or deleted.
///
/// An expired token does not count. Its client is expected to return with a new one, and to find
/// its consumer instances again.
pub fn is_revoked(identity: &Identity) -> bool {
    matches!(identity.credentials(), Some(Credentials::Password { .. })) && !identity.is_current()
}

/// Fails if the caller's password was changed while the request was waiting for records.
pub(crate) fn require_unrevoked(identity: &Identity) -> Result<()> {
    if is_revoked(identity) {
        let message = "the password was changed or deleted: send the current one";
        return Err(RestError::new(StatusCode::UNAUTHORIZED, 40101, message));
    }
    Ok(())
}
