//! The caller's side of a long operation: progress, notes and cancellation.

use crate::command_error::Failure;
use crate::shutdown_signal::Stop;

/// The progress of one phase of a long-running command, such as a backup.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PhaseProgress<'a> {
    /// A short description of the work in progress, to show to the user.
    pub label: &'a str,
    /// The work done, in the unit of `total`.
    pub done: u64,
    /// The total amount of work in the current phase of the command, in bytes or offsets.
    pub total: u64,
    /// The number of bytes transferred so far, for showing throughput. `None` if the work has no
    /// meaningful throughput.
    pub bytes: Option<u64>,
}

/// Receives the progress reports and notes of a long-running command, such as a backup, and can
/// cancel the command.
pub trait Monitor: Send {
    /// Called when a long-running command starts a new phase, so that estimates of the remaining
    /// time cover only that phase.
    fn start_phase(&mut self) {}

    /// Receives the progress of the current phase. It is called often, so the monitor must limit
    /// how often it displays the progress.
    fn progress(&mut self, _progress: PhaseProgress<'_>) {}

    /// Receives a warning or note that does not fail the operation.
    fn note(&mut self, _text: &str) {}

    /// Returns the handle through which the monitor asks the running command to stop. The command
    /// calls this before its first step that needs a clean shutdown. Until then, it can be
    /// cancelled by dropping its future.
    fn stop_handle(&mut self) -> Result<Stop, Failure>;
}

/// Lets a `Stop` handle serve as a `Monitor` that can stop a command, but discards its progress
/// reports and notes.
impl Monitor for Stop {
    fn stop_handle(&mut self) -> Result<Stop, Failure> {
        Ok(self.clone())
    }
}
