//! A network wrapper that applies the configured TLS and SASL to outbound connections.

use crate::sasl::{ExpiringStream, SaslClient};
use crate::tls::{InvalidSecurityConfig, Refused, TlsConnector};
use keld_config::ConnectionProtection;
use keld_env::{Address, BoxFuture, Env, Listener, Network, Stream};
use keld_types::ErrorCode;
use std::io;
use std::sync::Arc;

/// A network wrapper that applies TLS and SASL to outbound connections. Listeners are passed
/// through unchanged.
#[derive(Debug)]
struct SecureNetwork {
    env: Env,
    layers: Result<Arc<SecurityLayers>, Refused>,
}

#[derive(Debug)]
struct SecurityLayers {
    tls: Option<TlsConnector>,
    sasl_client: Option<SaslClient>,
}

/// Returns `env` with a network that applies TLS and SASL to every outbound connection. Blocks
/// while reading certificates and keys.
pub fn protected(env: &Env, options: &ConnectionProtection) -> Result<Env, InvalidSecurityConfig> {
    let tls = options.protocol.has_tls().then(|| TlsConnector::new(env, &options.ssl));
    let sasl_client = options.protocol.has_login().then(|| SaslClient::new(env, options));
    let (tls, sasl_client) = (tls.transpose()?, sasl_client.transpose()?);
    if tls.is_none() && sasl_client.is_none() {
        return Ok(env.clone());
    }
    Ok(over(env, Ok(Arc::new(SecurityLayers { tls, sasl_client }))))
}

/// Returns `env` with a network that applies TLS and SASL to outbound connections. Unlike
/// [`protected`], it does not fail on invalid options: each connection attempt reports them
/// instead.
pub fn protected_later(env: &Env, options: &ConnectionProtection) -> Env {
    protected(env, options).unwrap_or_else(|error| {
        match options.protocol.has_tls() && TlsConnector::new(env, &options.ssl).is_err() {
            true => over(env, Err(Refused::Tls(error.0))),
            false => rejecting(env, error.0),
        }
    })
}

/// Returns `env` with a network on which every outbound connection fails to authenticate, with
/// `message` as the reason.
pub fn rejecting(env: &Env, message: String) -> Env {
    over(env, Err(Refused::Login { code: ErrorCode::SASL_AUTHENTICATION_FAILED, message }))
}

fn over(env: &Env, layers: Result<Arc<SecurityLayers>, Refused>) -> Env {
    Env { network: Arc::new(SecureNetwork { env: env.clone(), layers }), ..env.clone() }
}

impl Network for SecureNetwork {
    fn listen(&self, address: Address, backlog: u32) -> BoxFuture<io::Result<Box<dyn Listener>>> {
        self.env.network.listen(address, backlog)
    }

    fn avoid_last_address(&self, address: &Address) {
        self.env.network.avoid_last_address(address);
    }

    fn connect(&self, address: Address) -> BoxFuture<io::Result<Box<dyn Stream>>> {
        let (env, layers) = (self.env.clone(), self.layers.clone());
        Box::pin(async move {
            let layers = layers.map_err(Refused::into_error)?;
            let mut stream = env.network.connect(address.clone()).await?;
            if let Some(tls) = &layers.tls {
                stream = Box::new(tls.connect(stream, &address).await?);
            }
            let Some(sasl_client) = &layers.sasl_client else { return Ok(stream) };
            match sasl_client.log_in(&mut *stream, &address.host).await? {
                Some(ends_at) => Ok(Box::new(ExpiringStream::new(stream, ends_at))),
                None => Ok(stream),
            }
        })
    }
}
