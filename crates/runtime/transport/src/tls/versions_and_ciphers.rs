//! TLS parameters: protocol versions, cipher suites and the time source.

use super::curve_p521;
use super::error::InvalidSecurityConfig;
use keld_env::Clock;
use rustls::SupportedProtocolVersion;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::UnixTime;
use std::sync::Arc;
use std::time::Duration;

/// Supplies the environment's wall clock for certificate validation.
#[derive(Debug)]
pub(super) struct WallClock(pub(super) Arc<dyn Clock>);

impl rustls::time_provider::TimeProvider for WallClock {
    fn current_time(&self) -> Option<UnixTime> {
        let now_ms = u64::try_from(self.0.wall_ms()).ok()?;
        Some(UnixTime::since_unix_epoch(Duration::from_millis(now_ms)))
    }
}

/// The crypto provider, restricted to the suites in `ssl.cipher.suites`.
#[expect(deprecated, reason = "key exchange against quantum computers is in aws-lc-rs only")]
pub(super) fn provider(suites: &[String]) -> Result<Arc<CryptoProvider>, InvalidSecurityConfig> {
    let mut provider = rustls::crypto::ring::default_provider();
    provider.kx_groups.push(&curve_p521::KeyExchangeGroup);
    if suites.is_empty() {
        return Ok(Arc::new(provider));
    }
    let names = |suite: &rustls::SupportedCipherSuite| {
        format!("{:?}", suite.suite()).replace("TLS13_", "TLS_")
    };
    let known: Vec<String> = provider.cipher_suites.iter().map(names).collect();
    provider.cipher_suites.retain(|suite| suites.contains(&names(suite)));
    if provider.cipher_suites.is_empty() {
        return Err(InvalidSecurityConfig(format!(
            "ssl.cipher.suites={}: none of these is supported; choose from {}",
            suites.join(","),
            known.join(",")
        )));
    }
    Ok(Arc::new(provider))
}

/// The TLS versions listed in `ssl.enabled.protocols`.
pub(super) fn versions(
    names: &[String],
) -> Result<Vec<&'static SupportedProtocolVersion>, InvalidSecurityConfig> {
    let mut versions = Vec::new();
    for name in names {
        versions.push(match &**name {
            "TLSv1.3" => &rustls::version::TLS13,
            "TLSv1.2" => &rustls::version::TLS12,
            other => {
                return Err(InvalidSecurityConfig(format!(
                    "ssl.enabled.protocols: {other} is not supported; use TLSv1.2 or TLSv1.3"
                )));
            }
        });
    }
    if versions.is_empty() {
        let text = "ssl.enabled.protocols: set TLSv1.2, TLSv1.3 or both";
        return Err(InvalidSecurityConfig(text.to_owned()));
    }
    Ok(versions)
}
