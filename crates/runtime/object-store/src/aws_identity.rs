//! Provides the credentials of AWS's default chain to connections to Amazon MSK.

use std::io;
use std::sync::Arc;

use keld_config::{Properties, RemoteStoreOptions};
use keld_env::{BoxFuture, Env};
use keld_transport::msk_login::{self, AwsIdentity, AwsKey};
use keld_transport::tls::InvalidSecurityConfig;
use object_store::aws::AwsCredentialProvider;

use crate::config::adapter;
use crate::error::reason;
use crate::remote_storage_setup::store_config;

/// The library offers its credential providers only as part of a store. This one gets no request.
const UNUSED_BUCKET: &str = "s3://unused";

/// Lets this process log in to Amazon MSK with the AWS identity of its environment.
pub fn allow_msk_identity() {
    msk_login::allow_identity(|env| match default_chain(env) {
        Ok(provider) => Ok(Arc::new(DefaultChain(provider))),
        Err(reason) => {
            Err(InvalidSecurityConfig(reason.replace(UNUSED_BUCKET, "the AWS identity")))
        }
    });
}

fn default_chain(env: &Env) -> Result<AwsCredentialProvider, String> {
    let mut properties = Properties::new();
    properties.set("keld.remote.location", UNUSED_BUCKET);
    properties.set("keld.remote.credentials", "default-chain");
    let options = RemoteStoreOptions::from_properties(&properties).ok().flatten();
    let options = options.expect("the options are constant and name a store");

    let store = adapter(env, &store_config(env, &options)?, &options.s3)?;
    Ok(store.aws_credentials().expect("the store is S3"))
}

struct DefaultChain(AwsCredentialProvider);

/// The provider's own `Debug` output may contain credentials.
impl std::fmt::Debug for DefaultChain {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("DefaultChain")
    }
}

impl AwsIdentity for DefaultChain {
    fn key(&self) -> BoxFuture<io::Result<AwsKey>> {
        let provider = Arc::clone(&self.0);
        Box::pin(async move {
            let key = provider.get_credential().await.map_err(|error| {
                io::Error::other(format!("cannot get AWS credentials: {}", reason(&error)))
            })?;
            Ok(AwsKey {
                id: key.key_id.clone(),
                secret: key.secret_key.clone(),
                session_token: key.token.clone(),
            })
        })
    }
}
