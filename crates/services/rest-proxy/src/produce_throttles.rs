//! Applies produce quotas across HTTP requests.
//!
//! A broker enforces a quota by not reading the connection for a while, but no HTTP request reuses
//! a throttled connection. So the next request of the same user waits instead.

use std::collections::BTreeMap;
use std::time::Duration;

use keld_client::Client;
use keld_env::Monotonic;
use keld_types::Principal;
use parking_lot::{Mutex, MutexGuard};

/// The longest wait of a request. It is refused instead of holding its body in memory for longer.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// The longest time for which a throttle is remembered, so that a raised quota takes effect.
const THROTTLE_MAX: Duration = Duration::from_secs(300);

/// The end of each throttle, by user, and for anonymous clients also by topic.
#[derive(Debug, Default)]
pub struct ProduceThrottles(Mutex<BTreeMap<(String, String), Monotonic>>);

/// A request was refused, because its user is throttled for this long.
#[derive(Debug)]
pub struct QuotaExceeded(Duration);

impl std::fmt::Display for QuotaExceeded {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let seconds = self.0.as_secs() + 1;
        write!(f, "a produce quota is exceeded: nothing was written; retry in {seconds} s")
    }
}

impl ProduceThrottles {
    /// Runs `produce`, which writes to `topic` through `client`, once `user` is no longer throttled.
    pub async fn run<T>(
        &self,
        client: &Client,
        (user, topic): (&str, &str),
        produce: impl Future<Output = T>,
    ) -> Result<T, QuotaExceeded> {
        let clock = &*client.env().clock;
        // Anonymous clients are unrelated, so one topic's quota must not delay them all.
        let is_anonymous = user.is_empty() || user == Principal::anonymous().name();
        let key = (user.to_owned(), if is_anonymous { topic.to_owned() } else { String::new() });
        let deadline = clock.monotonic() + WAIT_MAX;
        while let Some(end) = self.end_of(&key).filter(|end| *end > clock.monotonic()) {
            if end > deadline {
                return Err(QuotaExceeded(end.saturating_sub(clock.monotonic())));
            }
            clock.sleep_until(end).await;
        }

        let output = produce.await;

        let throttle = client.produce_throttle_time().min(THROTTLE_MAX);
        if !throttle.is_zero() {
            let now = clock.monotonic();
            let mut ends = self.ends();
            ends.retain(|_, end| *end > now);
            let end = ends.entry(key).or_insert(now);
            *end = (*end).max(now + throttle);
        }
        Ok(output)
    }

    fn end_of(&self, key: &(String, String)) -> Option<Monotonic> {
        self.ends().get(key).copied()
    }

    fn ends(&self) -> MutexGuard<'_, BTreeMap<(String, String), Monotonic>> {
        self.0.lock()
    }
}
