//! Delegation token settings.

use crate::parsed_values::Parsed;
use crate::tls_sasl::Secret;

/// Delegation token lifetimes and the secret key that all nodes share.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DelegationConfig {
    /// `delegation.token.secret.key`. Tokens are disabled without it.
    pub secret: Option<Secret>,
    /// `delegation.token.max.lifetime.ms`: the maximum lifetime of a delegation token, including
    /// renewals.
    pub lifetime_max_ms: i64,
    /// `delegation.token.expiry.time.ms`: how long a delegation token stays valid without renewal.
    pub renewal_ms: i64,
    /// `delegation.token.expiry.check.interval.ms`: the interval between checks for expired
    /// delegation tokens.
    pub check_interval_ms: i64,
}

impl DelegationConfig {
    pub(super) fn new(parsed: &Parsed) -> Self {
        let secret = parsed.secret("delegation.token.secret.key").filter(|key| !key.is_empty());
        Self {
            secret: secret.map(Secret::from),
            lifetime_max_ms: parsed.long("delegation.token.max.lifetime.ms"),
            renewal_ms: parsed.long("delegation.token.expiry.time.ms"),
            check_interval_ms: parsed.long("delegation.token.expiry.check.interval.ms"),
        }
    }
}
