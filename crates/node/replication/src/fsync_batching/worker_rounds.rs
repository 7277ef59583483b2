//! Journal rounds that run as a task on a worker thread, so that a request wakes no other thread.
//!
//! The task starts after the worker's other ready tasks, so their appends share its round. Whatever
//! could block moves the round to a sync thread (`docs/design/journal.md`).

use super::Committer;
use super::journal_routing::{JournalRound, SharedJournal};
use std::io;
use std::sync::Arc;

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
            let is_complete = self.write_on_worker(&shared, round, Self::run_due_rounds).await;
            if !is_complete || !self.is_round_due() {
                return;
            }
        }
        self.start_on_thread();
    }

    /// Writes and completes a round. Returns `false` if a thread has taken over, which then also
    /// runs `continuation`.
    pub(super) async fn write_on_worker(
        self: &Arc<Self>,
        shared: &Arc<SharedJournal>,
        round: JournalRound,
        continuation: fn(Arc<Self>),
    ) -> bool {
        let write = round.record.start_write();
        let result = match write {
            Some(write) => write.await,
            None => {
                shared.policies.lock().worker_choice.note_refusal(round.begun);
                Err(io::ErrorKind::WouldBlock.into())
            }
        };
        if let Err(error) = result {
            self.finish_on_thread(Arc::clone(shared), round, error, continuation);
            return false;
        }

        self.finish_journal_round(shared, round, |record| {
            shared.journal.confirm_write(&record);
            Ok(())
        });
        true
    }

    pub(super) fn try_prepare(self: &Arc<Self>, shared: &SharedJournal) -> Option<JournalRound> {
        // A worker's timers are too coarse for lingering.
        let is_allowed = shared.allows_worker() && self.journal_linger(shared).is_none();
        let record = is_allowed.then(|| shared.journal.try_begin())??;
        Some(self.prepare_journal_round(shared, record))
    }

    fn finish_on_thread(
        self: &Arc<Self>,
        shared: Arc<SharedJournal>,
        round: JournalRound,
        error: io::Error,
        continuation: fn(Arc<Self>),
    ) {
        let this = Arc::clone(self);
        let work = move || {
            let write = |record| shared.journal.recover_write(record, error);
            this.finish_journal_round(&shared, round, write);
            continuation(this);
        };
        self.env.spawn.urgent("commit", Box::new(work));
    }
}
