//! Hedged reads: a read that is unusually slow is sent a second time.
//!
//! Cloud stores have a long latency tail, and a second request usually reaches another server.

use std::future::poll_fn;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Poll;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use keld_env::Clock;
use keld_transport::timer;

use crate::error::StoreError;
use crate::store::{ObjectInfo, ObjectStore, Upload, VersionCount};

/// The minimum delay before a slow read is hedged, that is, sent a second time. It limits cost,
/// because the store bills every request.
const DELAY_MIN: Duration = Duration::from_secs(1);
/// A read is hedged after this multiple of the mean latency, so that a store that is slow for
/// every request does not get twice the load.
const MEAN_MULTIPLE: u64 = 4;
/// The smoothing divisor of the moving average of read latency: each new read has a weight of `1 /
/// MEAN_WEIGHT`.
const MEAN_WEIGHT: u64 = 8;

/// An [`ObjectStore`] that hedges reads. The first successful response wins.
#[derive(Debug)]
pub struct HedgedStore {
    inner: Arc<dyn ObjectStore>,
    clock: Arc<dyn Clock>,
    ranged_mean_ms: AtomicU64,
    /// Whole objects have their own mean, because they differ in size from the chunks of a segment.
    whole_mean_ms: AtomicU64,
}

impl HedgedStore {
    /// Wraps the store `inner`, so that its slow reads are sent a second time.
    pub fn new(inner: Arc<dyn ObjectStore>, clock: Arc<dyn Clock>) -> Self {
        Self { inner, clock, ranged_mean_ms: AtomicU64::new(0), whole_mean_ms: AtomicU64::new(0) }
    }

    async fn hedge(
        &self,
        key: &str,
        range: Option<Range<u64>>,
        mean_ms: u64,
    ) -> Result<Option<Bytes>, StoreError> {
        let delay = Duration::from_millis(mean_ms * MEAN_MULTIPLE).max(DELAY_MIN);
        let mut first = self.inner.get(key, range.clone());
        let hedge_at = self.clock.monotonic() + delay;
        if let Ok(result) = timer::until(&*self.clock, hedge_at, &mut first).await {
            return result;
        }
        let mut second = self.inner.get(key, range);
        let (result, is_first) = poll_fn(|ctx| match first.as_mut().poll(ctx) {
            Poll::Ready(result) => Poll::Ready((result, true)),
            Poll::Pending => second.as_mut().poll(ctx).map(|result| (result, false)),
        })
        .await;
        match result {
            Ok(object) => Ok(object),
            Err(_) if is_first => second.await,
            Err(_) => first.await,
        }
    }
}

#[async_trait]
impl ObjectStore for HedgedStore {
    fn location(&self, key: &str) -> String {
        self.inner.location(key)
    }

    async fn put(&self, key: &str, bytes: Bytes) -> Result<(), StoreError> {
        self.inner.put(key, bytes).await
    }

    async fn put_if_absent(&self, key: &str, bytes: Bytes) -> Result<bool, StoreError> {
        self.inner.put_if_absent(key, bytes).await
    }

    async fn replace(&self, key: &str, expected: Bytes, bytes: Bytes) -> Result<bool, StoreError> {
        self.inner.replace(key, expected, bytes).await
    }

    async fn start_upload(&self, key: &str) -> Result<Box<dyn Upload>, StoreError> {
        self.inner.start_upload(key).await
    }

    async fn abort_uploads(&self, key: &str) -> Result<(), StoreError> {
        self.inner.abort_uploads(key).await
    }

    async fn get(&self, key: &str, range: Option<Range<u64>>) -> Result<Option<Bytes>, StoreError> {
        let mean = if range.is_some() { &self.ranged_mean_ms } else { &self.whole_mean_ms };
        let started = self.clock.monotonic();
        let object = self.hedge(key, range, mean.load(Ordering::Relaxed)).await?;
        let latency_ms = (self.clock.monotonic() - started).as_millis() as u64;
        // Concurrent reads may overwrite each other's sample, which a mean tolerates.
        let mean_ms = mean.load(Ordering::Relaxed);
        let mean_ms = (mean_ms * (MEAN_WEIGHT - 1) + latency_ms) / MEAN_WEIGHT;
        mean.store(mean_ms, Ordering::Relaxed);
        Ok(object)
    }

    async fn list(&self, directory: &str, prefix: &str) -> Result<Vec<ObjectInfo>, StoreError> {
        self.inner.list(directory, prefix).await
    }

    async fn list_directories(&self, directory: &str) -> Result<Vec<String>, StoreError> {
        self.inner.list_directories(directory).await
    }

    async fn delete(&self, key: &str) -> Result<(), StoreError> {
        self.inner.delete(key).await
    }

    async fn count_versions(&self, directory: &str) -> Result<VersionCount, StoreError> {
        self.inner.count_versions(directory).await
    }
}
