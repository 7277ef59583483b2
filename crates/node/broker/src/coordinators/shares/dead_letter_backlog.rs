//! The dead-letter records of one share partition that wait to be written.
//!
//! Until the share coordinator has stored a record as archived, loading the share partition writes
//! its dead-letter record again. So the share partition stays loaded while its backlog drains, even
//! without members, and a failed state write is retried.

use super::dead_letter_queue::Session;
use keld_shares::DeadLetter;

/// The dead-letter records of one share partition that wait to be written. One task at a time
/// writes them, in order.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    waiting: Vec<DeadLetter>,
    is_draining: bool,
    /// The state of the idempotent producer that writes dead-letter records. It is kept between
    /// writer tasks, so that a share partition keeps using one producer id.
    session: Option<Session>,
}

impl Backlog {
    pub(super) fn is_draining(&self) -> bool {
        self.is_draining
    }

    /// Queues dead-letter records. Returns `true` if no task is writing the queue, so the caller
    /// must start one.
    pub(super) fn push(&mut self, letters: impl IntoIterator<Item = DeadLetter>) -> bool {
        self.waiting.extend(letters);
        let must_start = !self.is_draining && !self.waiting.is_empty();
        self.is_draining |= must_start;
        must_start
    }

    /// Takes the idempotent producer's state that the previous dead-letter writer task left behind.
    pub(super) fn take_session(&mut self) -> Option<Session> {
        self.session.take()
    }

    /// Takes the queued dead-letter records. If there are none, returns `None`, which ends the
    /// writer task, and keeps the producer `session` for the next task.
    pub(super) fn next(&mut self, session: Option<Session>) -> Option<Vec<DeadLetter>> {
        if !self.waiting.is_empty() {
            return Some(std::mem::take(&mut self.waiting));
        }
        (self.is_draining, self.session) = (false, session);
        None
    }
}
