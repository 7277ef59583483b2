//! A login between its start and the browser's return from the identity provider.
//!
//! The node stores nothing for it, so no number of started logins uses memory or displaces another.
//! The browser keeps a cookie with a random value and the start time. `state`, `nonce` and the PKCE
//! verifier are HMACs of that cookie under a key that never leaves the process, so they match in
//! that browser only.

use std::time::Duration;

use keld_types::base64;
use ring::digest::{SHA256, digest};
use ring::hmac;

/// The time that a user has to authenticate at the identity provider.
pub(crate) const LOGIN_TIMEOUT: Duration = Duration::from_secs(600);

/// The cookie, `state`, `nonce` and PKCE verifier of an OpenID Connect login that is in progress.
pub(super) struct PendingLogin {
    pub(super) cookie: String,
    pub(super) state: String,
    pub(super) nonce: String,
    pub(super) verifier: String,
}

impl PendingLogin {
    /// Starts a login at `now_ms`. `random` is an unguessable string.
    pub(super) fn start(key: &hmac::Key, random: &str, now_ms: i64) -> Self {
        Self::derive(key, format!("{now_ms}.{random}"))
    }

    /// Recovers the login that `cookie` started, if `state` belongs to it and it has not expired.
    pub(super) fn resume(key: &hmac::Key, cookie: &str, state: &str, now_ms: i64) -> Option<Self> {
        let state = base64::decode_url(state)?;
        hmac::verify(key, format!("state {cookie}").as_bytes(), &state).ok()?;
        let started_ms: i64 = cookie.split_once('.')?.0.parse().ok()?;
        let age = Duration::from_millis(now_ms.abs_diff(started_ms));
        (age < LOGIN_TIMEOUT).then(|| Self::derive(key, cookie.to_owned()))
    }

    fn derive(key: &hmac::Key, cookie: String) -> Self {
        let value = |purpose: &str| {
            base64::encode_url(hmac::sign(key, format!("{purpose} {cookie}").as_bytes()).as_ref())
        };
        Self { state: value("state"), nonce: value("nonce"), verifier: value("verifier"), cookie }
    }

    /// The PKCE code challenge of the method `S256` (RFC 7636).
    pub(super) fn challenge(&self) -> String {
        base64::encode_url(digest(&SHA256, self.verifier.as_bytes()).as_ref())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_resumes_only_in_its_browser_on_its_node_and_in_time() {
        let key = |secret: &[u8]| hmac::Key::new(hmac::HMAC_SHA256, secret);
        let (own, other) = (key(b"own"), key(b"other"));
        let login = PendingLogin::start(&own, "random", 1_000);
        let resumed = |key, cookie: &str, now_ms| {
            PendingLogin::resume(key, cookie, &login.state, now_ms).map(|login| login.verifier)
        };
        assert_eq!(resumed(&own, &login.cookie, 600_999), Some(login.verifier.clone()));
        assert_eq!(resumed(&own, &login.cookie, 601_000), None, "expired");
        assert_eq!(resumed(&own, "601000.random", 601_000), None, "a changed start time");
        assert_eq!(resumed(&own, "1000.another", 1_000), None, "another browser");
        assert_eq!(resumed(&other, &login.cookie, 1_000), None, "another node");
        assert!(login.verifier != login.state && login.verifier != login.nonce);
    }
}
