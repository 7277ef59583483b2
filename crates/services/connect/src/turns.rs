//! Senders of many events take turns, so that a single event never waits for more than one of them.
//!
//! An event passes its thread several times until it is answered. If every sender had a turn in between,
//! that would take as many times longer as there are senders.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use keld_env::Monotonic;
use tokio::sync::Semaphore;

/// A line that was never empty for so long is no burst: more comes than the processor can do.
const BURST_MAX: Duration = Duration::from_millis(100);

/// See the module's documentation.
#[derive(Debug)]
pub(crate) struct Turns {
    one: Semaphore,
    line: Mutex<Line>,
}

#[derive(Debug, Default)]
struct Line {
    length: usize,
    /// When it was empty last.
    since: Monotonic,
}

/// Leaves the line however the wait ends.
struct Standing<'a>(&'a Turns);

impl Drop for Standing<'_> {
    fn drop(&mut self) {
        self.0.line().length -= 1;
    }
}

impl Turns {
    pub(crate) fn new() -> Self {
        Self { one: Semaphore::new(1), line: Mutex::default() }
    }

    fn line(&self) -> MutexGuard<'_, Line> {
        self.line.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Lets those before the caller have their turns, and everything else on the thread after each.
    pub(crate) async fn next(&self, now: Monotonic) {
        let _standing = {
            let mut line = self.line();
            if line.length == 0 {
                line.since = now;
            }
            line.length += 1;
            Standing(self)
        };
        // It is never closed.
        let _turn = self.one.acquire().await;
        tokio::task::yield_now().await;
    }

    /// Whether more comes than the processor can do.
    pub(crate) fn are_short(&self, now: Monotonic) -> bool {
        let line = self.line();
        line.length > 0 && now.saturating_sub(line.since) > BURST_MAX
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[test]
    fn one_goes_on_at_a_time_and_only_a_line_that_lasts_is_overload() {
        let (turns, at) = (Turns::new(), Duration::from_millis);
        let mut line = [0, 60, 70].map(|ms| Box::pin(turns.next(at(ms))));
        let mut goes_on = |place: usize| line[place].as_mut().now_or_never().is_some();
        assert_eq!([0, 1, 2].map(&mut goes_on), [false; 3]);
        assert_eq!([0, 1, 2].map(&mut goes_on), [true, false, false]);
        assert_eq!([1, 2].map(&mut goes_on), [true, false]);
        assert_eq!([100, 101].map(|ms| turns.are_short(at(ms))), [false, true]);
        drop(line);
        assert!(!turns.are_short(at(101)));
        let mut later = Box::pin(turns.next(at(200)));
        assert!(later.as_mut().now_or_never().is_none());
        assert!(!turns.are_short(at(300)));
    }
}
