//! A cause of delay.

use serde::Serialize;

/// A cause of delay and its suggested fix.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Cause {
    /// A machine-readable name for this cause of delay.
    pub kind: &'static str,
    /// A description of the problem that causes the delay.
    pub what: String,
    /// The suggested fix for this cause of delay.
    pub next: String,
    /// The time at which this cause of delay began, in epoch milliseconds, if it is known.
    pub since_ms: Option<i64>,
}
