//! Timeouts and sleeps on the environment's clock.

use keld_env::{Clock, Monotonic};
use std::future::Future;
use std::time::Duration;

/// The deadline passed before the future completed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Elapsed;

/// Runs `future` until it completes or `deadline` passes.
pub async fn until<F: Future>(
    clock: &dyn Clock,
    deadline: Monotonic,
    future: F,
) -> Result<F::Output, Elapsed> {
    tokio::select! {
        biased;
        output = future => Ok(output),
        () = clock.sleep_until(deadline) => Err(Elapsed),
    }
}

/// Sleeps for `duration` on `clock`.
pub async fn sleep(clock: &dyn Clock, duration: Duration) {
    clock.sleep_until(clock.monotonic() + duration).await;
}
