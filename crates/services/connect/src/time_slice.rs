//! Lets other tasks run while a pipe transforms a batch.
//!
//! The pipe's group heartbeats share its thread. A batch that kept the thread for longer than the
//! session timeout would cost the pipe its partitions, and so would each retry of that batch.

use std::time::Duration;

use keld_env::{Clock, Monotonic};

/// How long a pipe keeps its thread. A heartbeat needs several turns.
const SLICE: Duration = Duration::from_millis(10);

/// At most eight records are processed between two looks at the clock.
const UNTIMED_BYTES_MAX: usize = 4096;
const RECORD_OVERHEAD_BYTES: usize = 512;

/// The time for which a loop over records may keep its thread.
#[derive(Default)]
pub(crate) struct TimeSlice {
    end: Option<Monotonic>,
    /// The work since the clock was read.
    bytes: usize,
}

impl TimeSlice {
    /// Counts a record of this size. Returns whether [`Self::yield_if_over`] is worth a look at the
    /// clock, which costs 2 % of a small record's work.
    pub(crate) fn is_due(&mut self, record_bytes: usize) -> bool {
        self.bytes += record_bytes + RECORD_OVERHEAD_BYTES;
        let is_due = self.bytes >= UNTIMED_BYTES_MAX;
        if is_due {
            self.bytes = 0;
        }
        is_due
    }

    /// Yields the thread if the slice is used up.
    pub(crate) async fn yield_if_over(&mut self, clock: &dyn Clock) {
        let now = clock.monotonic();
        if now >= *self.end.get_or_insert(now + SLICE) {
            tokio::task::yield_now().await;
            self.end = Some(clock.monotonic() + SLICE);
        }
    }
}
