//! The dead-letter records of one share partition that wait to be written.
//!
//! Until the share coordinator has stored a record as archived, loading the share partition writes
//! its dead-letter record again. So the share partition stays loaded while its backlog drains, even
//! without members, and a failed state write is retried.

use super::dead_letter_queue::Session;
use keld_shares::DeadLetter;

/// A queue that one task at a time drains, in order.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    waiting: Vec<DeadLetter>,
    is_draining: bool,
    /// Kept between tasks, so that a share partition uses one producer id.
    session: Option<Session>,
}

impl Backlog {
    pub(super) fn is_draining(&self) -> bool {
        self.is_draining
    }

    /// Queues `letters`. Returns true if the caller must start the draining task.
    pub(super) fn push(&mut self, letters: impl IntoIterator<Item = DeadLetter>) -> bool {
        self.waiting.extend(letters);
        let must_start = !self.is_draining && !self.waiting.is_empty();
        self.is_draining |= must_start;
        must_start
    }

    /// Takes the producer session that the previous task left.
    pub(super) fn take_session(&mut self) -> Option<Session> {
        self.session.take()
    }

    /// Takes the waiting records. `None` ends the task, and keeps its `session` for the next one.
    pub(super) fn next(&mut self, session: Option<Session>) -> Option<Vec<DeadLetter>> {
        if !self.waiting.is_empty() {
            return Some(std::mem::take(&mut self.waiting));
        }
        (self.is_draining, self.session) = (false, session);
        None
    }
}
