//! The credentials for Amazon MSK: a key in `sasl.jaas.config`, or else the process's AWS identity.
//!
//! A process has no identity until it calls [`allow_identity`]. A node connects wherever a link
//! tells it to, so it must not sign with its own role unless the operator allows that.

use std::io;
use std::sync::{Arc, OnceLock};

use keld_env::{BoxFuture, Env};
use keld_security::jaas::Login;
use keld_security::msk_iam;
pub use keld_security::msk_iam::AwsKey;
use keld_types::ErrorCode;

use crate::tls::{InvalidSecurityConfig, Refused};

const OPTIONS: [&str; 4] = ["awsAccessKeyId", "awsSecretAccessKey", "awsSessionToken", "awsRegion"];

/// A source of the process's AWS credentials.
pub trait AwsIdentity: std::fmt::Debug + Send + Sync {
    /// Returns the current key, which is renewed before it expires.
    fn key(&self) -> BoxFuture<io::Result<AwsKey>>;
}

/// Finds the process's identity without contacting a service. It may block.
pub type FindIdentity = fn(&Env) -> Result<Arc<dyn AwsIdentity>, InvalidSecurityConfig>;

static FIND_IDENTITY: OnceLock<FindIdentity> = OnceLock::new();

/// Lets this process's connections log in with the identity that `find` returns.
pub fn allow_identity(find: FindIdentity) {
    FIND_IDENTITY.get_or_init(|| find);
}

impl AwsIdentity for AwsKey {
    fn key(&self) -> BoxFuture<io::Result<AwsKey>> {
        Box::pin(std::future::ready(Ok(self.clone())))
    }
}

/// Signs a token for each connection to Amazon MSK.
#[derive(Debug)]
pub(crate) struct MskLogin {
    identity: Arc<dyn AwsIdentity>,
    region: Option<String>,
}

impl MskLogin {
    pub(crate) fn new(env: &Env, login: &Login) -> Result<Self, InvalidSecurityConfig> {
        let invalid = |reason: &str| InvalidSecurityConfig(format!("sasl.jaas.config: {reason}"));
        // Ignoring an option such as `awsRoleArn` would log in as another principal.
        if let Some((name, _)) = login.options().find(|(name, _)| !OPTIONS.contains(name)) {
            let known = OPTIONS.join(", ");
            return Err(invalid(&format!("{name} is not supported; the options are {known}")));
        }

        let [id, secret, session_token, region] =
            OPTIONS.map(|name| login.option(name).map(str::to_owned));
        let identity: Arc<dyn AwsIdentity> = match (id, secret, FIND_IDENTITY.get()) {
            (Some(id), Some(secret), _) => Arc::new(AwsKey { id, secret, session_token }),
            (None, None, Some(find)) if session_token.is_none() => find(env)?,
            _ => {
                return Err(invalid(
                    "set both awsAccessKeyId and awsSecretAccessKey; a link without them needs \
                     keld.links.aws.identity.enable=true on the brokers",
                ));
            }
        };
        Ok(Self { identity, region })
    }

    pub(crate) async fn token(&self, env: &Env, host: &str) -> io::Result<String> {
        let Some(region) = self.region.as_deref().or_else(|| msk_iam::region_of(host)) else {
            let message = format!("{host} names no AWS region: set awsRegion in sasl.jaas.config");
            let code = ErrorCode::SASL_AUTHENTICATION_FAILED;
            return Err(Refused::Login { code, message }.into_error());
        };
        let key = self.identity.key().await?;
        Ok(msk_iam::token(&key, region, env.clock.wall_ms()))
    }
}
