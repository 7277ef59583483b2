//! Reads the real time, sleeps, and polls with a deadline.

use std::time::{Duration, Instant};

use anyhow::{Context, ensure};

/// The shortest interval between two polls of [`wait_until`].
const POLL_MIN: Duration = Duration::from_micros(500);

/// Polls `is_done` until it is true. The interval is 1 % of the time waited, so that a measured
/// wait is accurate to 1 % and a long one does not load the server.
pub(crate) fn wait_until(
    what: &str,
    timeout: Duration,
    mut is_done: impl FnMut() -> anyhow::Result<bool>,
) -> anyhow::Result<()> {
    let began = now();
    while !is_done().with_context(|| format!("waiting for {what}"))? {
        ensure!(began.elapsed() < timeout, "waited {timeout:?} for {what}");
        pause((began.elapsed() / 100).max(POLL_MIN));
    }
    Ok(())
}

#[expect(clippy::disallowed_methods, reason = "a measurement takes the real time")]
pub(crate) fn now() -> Instant {
    Instant::now()
}

#[expect(clippy::disallowed_methods, reason = "a measurement waits in real time")]
pub(crate) fn pause(duration: Duration) {
    std::thread::sleep(duration);
}
