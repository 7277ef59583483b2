//! Sends the requests of the `object_store` crate with Keld's HTTP client.
//!
//! Retries happen here, on the environment's clock, because the library's own use Tokio's.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use http_body_util::BodyExt as _;
use keld_env::{Clock, Random};
use keld_transport::https::{HttpClient, RequestLimits};
use keld_transport::timer;
use object_store::ClientOptions;
use object_store::client::{
    self, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};

use crate::retry_policy::RetryPolicy;

/// The longest `Retry-After` delay from the object store that an operation waits out. If the delay
/// is longer, operations fail immediately without sending a request, so that the caller can report
/// it.
const WAIT_MAX: Duration = Duration::from_secs(30);

/// The longest `Retry-After` that is honoured, in seconds.
const RETRY_AFTER_SECONDS_MAX: u64 = 3600;

/// The HTTP client that sends the requests to one object store.
#[derive(Clone, Debug)]
pub(crate) struct StoreHttp {
    pub(crate) client: HttpClient,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) random: Arc<dyn Random>,
    pub(crate) limits: RequestLimits,
    /// The time until which requests are paused because the object store sent `Retry-After`, in
    /// seconds on the monotonic clock.
    pub(crate) paused_until: Arc<AtomicU64>,
}

/// The error of a request that was not sent because of an earlier `Retry-After`.
#[derive(Debug, thiserror::Error)]
#[error("the store is overloaded and asked for a pause with Retry-After")]
struct Paused;

fn retry_after<T>(response: &http::Response<T>) -> Option<Duration> {
    let seconds: u64 = response.headers().get("retry-after")?.to_str().ok()?.parse().ok()?;
    Some(Duration::from_secs(seconds.min(RETRY_AFTER_SECONDS_MAX)))
}

impl HttpConnector for StoreHttp {
    fn connect(&self, _options: &ClientOptions) -> object_store::Result<client::HttpClient> {
        Ok(client::HttpClient::new(self.clone()))
    }
}

#[async_trait]
impl HttpService for StoreHttp {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        if self.clock.monotonic().as_secs() < self.paused_until.load(Ordering::Relaxed) {
            return Err(HttpError::new(HttpErrorKind::Unknown, Paused));
        }
        let (head, body) = request.into_parts();
        let request = http::Request::from_parts(head, body.collect().await?.to_bytes());

        // The operation should end with the store's error, not with its own timeout.
        let last_start = self.clock.monotonic() + self.limits.timeout / 2;
        let mut attempt = 0;
        let result = loop {
            let result = self.client.send(request.clone(), self.limits).await;
            attempt += 1;
            let policy = match &result {
                Ok(response) => RetryPolicy::after_response(response),
                Err(_) => RetryPolicy::after_network_error(&request),
            };
            let Some(policy) = policy else { break result };

            let now = self.clock.monotonic();
            let pause = result.as_ref().ok().and_then(retry_after).unwrap_or_default();
            if pause > WAIT_MAX {
                self.paused_until.fetch_max((now + pause).as_secs() + 1, Ordering::Relaxed);
                break result;
            }

            let delay = policy.delay(attempt, self.random.next_u64());
            if attempt >= policy.attempts_max || now + delay > last_start {
                // The caller may retry at once.
                timer::sleep(&*self.clock, pause).await;
                break result;
            }
            timer::sleep(&*self.clock, delay.max(pause)).await;
        };
        match result {
            Ok(response) => Ok(response.map(Into::into)),
            Err(error) => Err(HttpError::new(HttpErrorKind::Unknown, error)),
        }
    }
}
