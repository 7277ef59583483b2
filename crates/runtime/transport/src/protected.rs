//! A network whose connections are protected as options say: TLS, then a login.

use crate::login::{LoggedIn, Logins};
use crate::tls::{InvalidProtection, Refused, TlsConnector};
use keld_config::ConnectionProtection;
use keld_env::{Address, BoxFuture, Env, Listener, Network, Stream};
use std::io;
use std::sync::Arc;

/// See the module's documentation. Listeners are as they were.
#[derive(Debug)]
struct Protected {
    env: Env,
    means: Result<Arc<Means>, InvalidProtection>,
}

#[derive(Debug)]
struct Means {
    tls: Option<TlsConnector>,
    logins: Option<Logins>,
}

/// The same environment, in which every connection that is opened is protected. Reads certificates and
/// keys; blocks.
pub fn protected(env: &Env, options: &ConnectionProtection) -> Result<Env, InvalidProtection> {
    let tls = options.protocol.has_tls().then(|| TlsConnector::new(env, &options.ssl));
    let logins = options.protocol.has_login().then(|| Logins::new(env, options));
    let (tls, logins) = (tls.transpose()?, logins.transpose()?);
    if tls.is_none() && logins.is_none() {
        return Ok(env.clone());
    }
    Ok(over(env, Ok(Arc::new(Means { tls, logins }))))
}

/// As [`protected`]; what is wrong with the options is told by each connection.
pub fn protected_later(env: &Env, options: &ConnectionProtection) -> Env {
    protected(env, options).unwrap_or_else(|error| over(env, Err(error)))
}

fn over(env: &Env, means: Result<Arc<Means>, InvalidProtection>) -> Env {
    Env { network: Arc::new(Protected { env: env.clone(), means }), ..env.clone() }
}

impl Network for Protected {
    fn listen(&self, address: Address, backlog: u32) -> BoxFuture<io::Result<Box<dyn Listener>>> {
        self.env.network.listen(address, backlog)
    }

    fn connect(&self, address: Address) -> BoxFuture<io::Result<Box<dyn Stream>>> {
        let (env, means) = (self.env.clone(), self.means.clone());
        Box::pin(async move {
            let means = means.map_err(|error| Refused::Tls(error.0).into_error())?;
            let mut stream = env.network.connect(address.clone()).await?;
            if let Some(tls) = &means.tls {
                stream = Box::new(tls.connect(stream, &address).await?);
            }
            let Some(logins) = &means.logins else { return Ok(stream) };
            match logins.log_in(&mut *stream).await? {
                Some(ends_at) => Ok(Box::new(LoggedIn::new(stream, ends_at))),
                None => Ok(stream),
            }
        })
    }
}
