//! Sends the requests of the `object_store` crate with Keld's HTTP client.
//!
//! Retries happen here, on the environment's clock, because the library's own use Tokio's.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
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
/// internal error, or the connection of a read fails.
const ATTEMPTS_MAX: u32 = 3;

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(1));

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
        let (mut backoff, mut attempts) = (BACKOFF, 0);
        loop {
            let response = self.client.send(request.clone(), self.limits).await;
            attempts += 1;
            let response = match response {
                Ok(response) => response,
                // A write may have taken effect, so its caller decides.
                Err(_) if request.method() == http::Method::GET && attempts < ATTEMPTS_MAX => {
                    timer::sleep(&*self.clock, backoff.next_delay()).await;
                    continue;
                }
                Err(error) => return Err(HttpError::new(HttpErrorKind::Unknown, error)),
            };
            let is_transient = matches!(response.status().as_u16(), 429 | 500 | 502..=504);
            if !is_transient {
                return Ok(response.map(Into::into));
            }
            let pause = retry_after(&response).unwrap_or_default();
            if pause > WAIT_MAX {
                let until = (self.clock.monotonic() + pause).as_secs() + 1;
                self.paused_until.fetch_max(until, Ordering::Relaxed);
                return Ok(response.map(Into::into));
            }
            if attempts == ATTEMPTS_MAX {
                // The caller may retry at once.
                timer::sleep(&*self.clock, pause).await;
                return Ok(response.map(Into::into));
            }
            timer::sleep(&*self.clock, backoff.next_delay().max(pause)).await;
        }
    }
}
