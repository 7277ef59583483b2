//! The caller's side of a long operation: progress, notes and cancellation.

use crate::command_error::Failure;
use crate::shutdown_signal::Stop;

/// The progress of one phase of an operation.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PhaseProgress<'a> {
    /// A short description of the phase.
    pub label: &'a str,
    /// The work done, in the unit of `total`.
    pub done: u64,
    /// The total work, in bytes or offsets.
    pub total: u64,
    /// The bytes transferred, if the phase has a meaningful throughput.
    pub bytes: Option<u64>,
}

/// Receives the events of a long operation and can cancel it.
pub trait Monitor: Send {
    /// Called when a phase starts, so that estimates cover only that phase.
    fn start_phase(&mut self) {}

    /// Receives the progress of the current phase. It is called often, so the monitor must limit
    /// how often it displays the progress.
    fn progress(&mut self, _progress: PhaseProgress<'_>) {}

    /// Receives a warning or note that does not fail the operation.
    fn note(&mut self, _text: &str) {}

    /// Returns the handle that signals a request to stop the operation. Called before the first
    /// step that needs a clean shutdown. Until then the operation may simply be dropped.
    fn stop_handle(&mut self) -> Result<Stop, Failure>;
}

/// A stop handle alone is a monitor that discards all events.
impl Monitor for Stop {
    fn stop_handle(&mut self) -> Result<Stop, Failure> {
        Ok(self.clone())
    }
}
