//! The current time, passed into every coordinator call.

use std::time::Duration;

/// One reading of both clocks: wall time for records, monotonic time for timers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Now {
    /// Milliseconds since 1970-01-01 UTC.
    pub wall_ms: i64,
    /// Monotonic time since an arbitrary origin.
    pub monotonic: Duration,
}
