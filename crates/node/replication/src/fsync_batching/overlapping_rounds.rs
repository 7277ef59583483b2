//! Additional journal rounds, which start while the regular round's write is in flight
//! (`docs/design/journal.md`).
//!
//! Each takes the queued partitions once, and leaves the committer's phase alone. The regular rounds
//! take whatever remains, so no append depends on an additional round being started.

use super::journal_routing::SharedJournal;
use super::{Committer, Phase, Queue};
use parking_lot::MutexGuard;
use std::sync::Arc;
use std::sync::atomic::Ordering;

impl Committer {
    /// Whether this committer currently starts a round without waiting for the previous one.
    pub(crate) fn overlaps_rounds(&self) -> bool {
        self.journal().is_some_and(|shared| shared.may_overlap.load(Ordering::Relaxed))
    }

    pub(super) fn overlap_if_due(self: &Arc<Self>, queue: MutexGuard<'_, Queue>) {
        let is_wanted = self.overlaps_rounds()
            && queue.phase == Phase::Running
            && queue.demand.is_awaited
            && !queue.waiting.is_empty();
        let bytes = u64::try_from(queue.demand.bytes).unwrap_or(u64::MAX);
        drop(queue);
        let Some(shared) = self.journal().filter(|_| is_wanted) else { return };
        if !shared.policies.lock().overlap.claim_round(self.env.clock.monotonic(), bytes) {
            return;
        }

        if shared.allows_worker() {
            let task = Arc::clone(self).overlap_on_worker(Arc::clone(shared));
            self.env.spawn.spawn("commit", Box::pin(task));
        } else {
            self.overlap_on_thread(Arc::clone(shared));
        }
    }

    async fn overlap_on_worker(self: Arc<Self>, shared: Arc<SharedJournal>) {
        let Some(round) = self.try_prepare(&shared) else { return self.overlap_on_thread(shared) };
        if self.write_on_worker(&shared, round, Self::end_overlap).await {
            self.end_overlap();
        }
    }

    fn overlap_on_thread(self: &Arc<Self>, shared: Arc<SharedJournal>) {
        let this = Arc::clone(self);
        let work = move || {
            this.run_journal_round(&shared);
            this.end_overlap();
        };
        self.env.spawn.urgent("commit", Box::new(work));
    }

    fn end_overlap(self: Arc<Self>) {
        if let Some(shared) = self.journal() {
            shared.policies.lock().overlap.release_round();
        }
        self.overlap_if_due(self.queue.lock());
    }
}
