//! Journal rounds that run as a task on a worker thread, so that a request wakes no other thread.
//!
//! The task starts after the worker's other ready tasks, so their appends share its round. Whatever
//! could block moves the round to a sync thread (`docs/design/journal.md`).

use super::journal_routing::{JournalRound, SharedJournal};
use super::{Committer, locked};
use keld_env::Monotonic;
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// A worker submits a write only within this time of the start of a completed one. Submitting blocks
/// while the disk's queue is full, as it soon is when the disk hangs.
const RESPONSIVE_TIME: Duration = Duration::from_millis(50);

/// After a larger record, the next round runs on a thread, because copying it would hold up a worker
/// for longer than a hand-off takes.
const RECORD_BYTES_MAX: u64 = 256 << 10;

/// How long rounds stay on threads after a worker could not start a write.
const REFUSAL_BACKOFF: Duration = Duration::from_secs(1);

/// Decides from the last journal write whether the next round runs on a worker.
#[derive(Debug, Default)]
pub(super) struct WorkerChoice {
    allowed_until: Monotonic,
    refused_until: Monotonic,
}

impl WorkerChoice {
    pub(super) fn note_write(&mut self, begun: Monotonic, bytes: u64) {
        let is_small = bytes <= RECORD_BYTES_MAX;
        self.allowed_until = if is_small { begun + RESPONSIVE_TIME } else { Monotonic::ZERO };
    }

    pub(super) fn is_allowed(&self, now: Monotonic) -> bool {
        (self.refused_until..self.allowed_until).contains(&now)
    }

    fn note_refusal(&mut self, now: Monotonic) {
        self.refused_until = now + REFUSAL_BACKOFF;
    }
}

impl Committer {
    /// Starts the due round on a worker, if this is the journal's committer and that is safe.
    pub(super) fn start_on_worker(self: &Arc<Self>) -> bool {
        let Some(shared) = self.journal().filter(|shared| shared.allows_worker()) else {
            return false;
        };
        let task = Arc::clone(self).run_on_worker(Arc::clone(shared));
        self.env.spawn.spawn("commit", Box::pin(task));
        true
    }

    async fn run_on_worker(self: Arc<Self>, shared: Arc<SharedJournal>) {
        while let Some(round) = self.try_prepare(&shared) {
            let Some(write) = round.record.start_write() else {
                locked(&shared.worker_choice).note_refusal(round.begun);
                return self.finish_on_thread(shared, round, io::ErrorKind::WouldBlock.into());
            };
            if let Err(error) = write.await {
                return self.finish_on_thread(shared, round, error);
            }
            self.finish_journal_round(&shared, round, |_| Ok(()));

            if !self.is_round_due() {
                return;
            }
        }
        self.start_on_thread();
    }

    fn try_prepare(self: &Arc<Self>, shared: &SharedJournal) -> Option<JournalRound> {
        let record = shared.allows_worker().then(|| shared.journal.try_begin())??;
        Some(self.prepare_journal_round(record))
    }

    fn finish_on_thread(
        self: &Arc<Self>,
        shared: Arc<SharedJournal>,
        round: JournalRound,
        error: io::Error,
    ) {
        let this = Arc::clone(self);
        let work = move || {
            let write = |record| shared.journal.recover_write(record, error);
            this.finish_journal_round(&shared, round, write);
            this.run_due_rounds();
        };
        self.env.spawn.urgent("commit", Box::new(work));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_worker_writes_only_soon_after_a_small_write_and_not_after_a_refusal() {
        let at = Duration::from_millis;
        let mut choice = WorkerChoice::default();
        assert!(!choice.is_allowed(at(0)), "nothing is known of the disk");

        choice.note_write(at(100), 4096);
        assert!(choice.is_allowed(at(149)));
        assert!(!choice.is_allowed(at(150)));

        choice.note_write(at(200), RECORD_BYTES_MAX + 4096);
        assert!(!choice.is_allowed(at(201)));

        choice.note_refusal(at(300));
        choice.note_write(at(1290), 4096);
        assert!(!choice.is_allowed(at(1299)));
        assert!(choice.is_allowed(at(1300)));
    }
}
