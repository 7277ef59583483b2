//! Delegation tokens (KIP-48). A client authenticates over SCRAM with a token's ID and HMAC, and
//! then acts as the token's owner.
//!
//! The HMAC is derived from the ID and a key shared by all nodes, so no metadata record stores it.

use crate::sasl::constant_time_eq;
use keld_types::base64;
use ring::hmac;
use std::fmt;

/// The cluster's master key for delegation tokens (`delegation.token.secret.key`).
#[derive(Clone)]
pub struct TokenKey(hmac::Key);

impl fmt::Debug for TokenKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TokenKey")
    }
}

impl TokenKey {
    /// Creates the master key for delegation tokens from the value of
    /// `delegation.token.secret.key`.
    pub fn new(secret: &str) -> Self {
        Self(hmac::Key::new(hmac::HMAC_SHA512, secret.as_bytes()))
    }

    /// Computes the HMAC of the delegation token `token_id`, which is the token's secret.
    pub fn secret_of(&self, token_id: &str) -> Vec<u8> {
        hmac::sign(&self.0, token_id.as_bytes()).as_ref().to_vec()
    }

    /// The token's HMAC in Base64, which clients use as their SCRAM password.
    pub fn password_of(&self, token_id: &str) -> String {
        base64::encode(&self.secret_of(token_id))
    }

    /// Checks in constant time whether `secret` is the token's HMAC.
    pub fn is_secret_of(&self, secret: &[u8], token_id: &str) -> bool {
        constant_time_eq(&self.secret_of(token_id), secret)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_hmac_depends_on_the_token_id_and_the_secret_key() {
        let key = TokenKey::new("secret");
        let secret = key.secret_of("a");
        assert_eq!(secret.len(), 64);
        assert!(key.is_secret_of(&secret, "a") && !key.is_secret_of(&secret, "b"));
        assert!(!TokenKey::new("other").is_secret_of(&secret, "a"));
        assert_eq!(format!("{key:?}"), "TokenKey");
    }
}
