//! Polls a condition until a deadline. The harness waits in no other way.

use std::fmt::Display;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// The timeout of [`eventually`].
const DEADLINE: Duration = Duration::from_secs(60);

/// The bounds of the pause between two attempts.
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_secs(1);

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
    look: impl FnMut() -> Result<T, E>,
) -> T {
    match poll(deadline, PAUSE_MAX, look) {
        Ok(value) => value,
        Err(reason) => panic!("{what}: not within {deadline:?}: {reason}"),
    }
}

/// Calls `look` until it returns a value. Returns `None` after `deadline`.
pub fn try_within<T>(deadline: Duration, mut look: impl FnMut() -> Option<T>) -> Option<T> {
    // Tests also use this to watch for a state that must never occur, so it does not back off.
    poll(deadline, PAUSE_MIN, || look().ok_or(())).ok()
}

/// Calls `look` until it succeeds. Returns its last error after `deadline`.
fn poll<T, E>(
    deadline: Duration,
    pause_max: Duration,
    mut look: impl FnMut() -> Result<T, E>,
) -> Result<T, E> {
    let start = Instant::now();
    loop {
        let attempt_start = Instant::now();
        let result = look();
        let waited = start.elapsed();
        if result.is_ok() || waited > deadline {
            return result;
        }

        // An attempt that starts a process would otherwise keep a core busy for the whole wait.
        // The pause lengthens the wait by at most a quarter, and never extends the deadline.
        let pause = (attempt_start.elapsed() * 4).min(waited / 4).min(deadline - waited);
        std::thread::sleep(pause.clamp(PAUSE_MIN, pause_max));
    }
}

/// Milliseconds since the Unix epoch.
pub fn now_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}
