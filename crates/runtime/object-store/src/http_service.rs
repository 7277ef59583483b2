//! Sends the requests of the `object_store` crate with Keld's HTTP client.
//!
//! Retries happen here, on the environment's clock, because the library's own use Tokio's.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use http_body_util::BodyExt as _;
use keld_env::Clock;
use keld_transport::https::{HttpClient, RequestLimits};
use keld_transport::timer;
use keld_types::Backoff;
use object_store::ClientOptions;
use object_store::client::{
    self, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};

/// The maximum number of attempts for a request while the object store reports overload or an
/// internal error.
const ATTEMPTS_MAX: u32 = 3;

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(1));

/// The HTTP client that sends the requests to one object store.
#[derive(Clone, Debug)]
pub(crate) struct StoreHttp {
    pub(crate) client: HttpClient,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) limits: RequestLimits,
}

impl HttpConnector for StoreHttp {
    fn connect(&self, _options: &ClientOptions) -> object_store::Result<client::HttpClient> {
        Ok(client::HttpClient::new(self.clone()))
    }
}

#[async_trait]
impl HttpService for StoreHttp {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let (head, body) = request.into_parts();
        let request = http::Request::from_parts(head, body.collect().await?.to_bytes());
        let (mut backoff, mut attempts) = (BACKOFF, 0);
        loop {
            let response = self.client.send(request.clone(), self.limits).await;
            let response = response.map_err(|it| HttpError::new(HttpErrorKind::Unknown, it))?;
            attempts += 1;
            let is_transient = matches!(response.status().as_u16(), 429 | 500 | 502..=504);
            if !is_transient || attempts == ATTEMPTS_MAX {
                return Ok(response.map(Into::into));
            }
            timer::sleep(&*self.clock, backoff.next_delay()).await;
        }
    }
}
