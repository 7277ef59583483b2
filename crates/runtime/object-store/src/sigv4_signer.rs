//! Signs requests to AWS services other than S3 with Signature Version 4.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use http::Request;
use keld_config::Secret;
use object_store::aws::{AwsAuthorizer, AwsCredential};
use object_store::client::HttpRequest;

use crate::error::{StoreError, reason};

/// An AWS access key, and the service and region for which it signs.
#[derive(Clone)]
pub struct AwsSigner {
    credential: Arc<AwsCredential>,
    service: String,
    region: String,
}

impl fmt::Debug for AwsSigner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("AwsSigner").field(&self.service).field(&self.region).finish()
    }
}

impl AwsSigner {
    /// Creates a signer for a service such as `glue`. A temporary key needs its `session_token`.
    pub fn new(
        service: &str,
        region: &str,
        key_id: &str,
        secret_key: &Secret,
        session_token: Option<&Secret>,
    ) -> Result<Self, StoreError> {
        let token = session_token.map(Secret::reveal);
        // The library panics on a value that is invalid in a header.
        let is_valid =
            |text: &str| !text.is_empty() && text.bytes().all(|it| it.is_ascii_graphic());
        if ![service, region, key_id].into_iter().chain(token).all(is_valid) {
            let reason =
                "the service, region, key ID or token is empty or has an invalid character";
            return Err(StoreError::Config(reason.to_owned()));
        }
        let credential = Arc::new(AwsCredential {
            key_id: key_id.to_owned(),
            secret_key: secret_key.reveal().to_owned(),
            token: token.map(str::to_owned),
        });
        Ok(Self { credential, service: service.to_owned(), region: region.to_owned() })
    }

    /// Adds the `Authorization` and `X-Amz-*` headers to a request with an absolute URL.
    pub fn sign(&self, request: &mut Request<Bytes>) -> Result<(), StoreError> {
        let mut signed: HttpRequest = request.clone().map(Into::into);
        AwsAuthorizer::new(&self.credential, &self.service, &self.region)
            .try_authorize(&mut signed, None)
            .map_err(|error| StoreError::Config(reason(&error)))?;
        *request.headers_mut() = signed.into_parts().0.headers;
        Ok(())
    }
}
