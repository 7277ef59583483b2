//! Polls a condition until a deadline. The harness waits in no other way.

use std::fmt::Display;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// The timeout of [`eventually`].
const DEADLINE: Duration = Duration::from_secs(60);

/// Polling interval.
const INTERVAL: Duration = Duration::from_millis(10);

/// Calls `look` until it succeeds. Panics with the last error after one minute.
#[track_caller]
pub fn eventually<T, E: Display>(what: &str, look: impl FnMut() -> Result<T, E>) -> T {
    eventually_within(what, DEADLINE, look)
}

/// Like [`eventually`], with a custom deadline.
#[track_caller]
pub fn eventually_within<T, E: Display>(
    what: &str,
    deadline: Duration,
    mut look: impl FnMut() -> Result<T, E>,
) -> T {
    let start = Instant::now();
    loop {
        match look() {
            Ok(value) => return value,
            Err(reason) if start.elapsed() > deadline => {
                panic!("{what}: not within {deadline:?}: {reason}")
            }
            Err(_) => std::thread::sleep(INTERVAL),
        }
    }
}

/// Calls `look` until it returns a value. Returns `None` after `deadline`.
pub fn try_within<T>(deadline: Duration, mut look: impl FnMut() -> Option<T>) -> Option<T> {
    let start = Instant::now();
    loop {
        if let Some(value) = look() {
            return Some(value);
        }
        if start.elapsed() > deadline {
            return None;
        }
        std::thread::sleep(INTERVAL);
    }
}

/// Milliseconds since the Unix epoch.
pub fn now_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}
