//! A group commit round that syncs segment files: one by one on several threads, or with one sync
//! of the whole volume (`docs/design/group-commit.md`).

use super::{Committer, CommitterRole, Participant};
use keld_env::Monotonic;
use keld_log::{FlushJob, FlushOutcome};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

/// The number of file syncs at which a round of disk syncs (group commit) syncs the whole file
/// system volume in one call instead of each file (`docs/design/group-commit.md`).
pub(super) const VOLUME_SYNCS_MIN: usize = 16;

/// The same number for a saturated disk, where a volume sync needs about half the device writes
/// (`docs/design/journal.md`).
const SATURATED_VOLUME_SYNCS_MIN: usize = 2;

/// The maximum number of concurrent file syncs in one group commit round. The file system lets
/// concurrent syncs share journal commits.
pub(super) const SYNC_THREADS_MAX: usize = 16;

/// The initial estimate of the time that one file sync adds to a group commit round of many syncs.
const SYNC_COST: Duration = Duration::from_micros(100);

/// The duration below which a sync of the whole file system volume never counts as slow. After a
/// slow volume sync, the broker syncs individual files for a while instead.
const VOLUME_COST_MIN: Duration = Duration::from_millis(4);

/// The upper limit of the backoff after slow syncs of the whole file system volume, in rounds of
/// disk syncs (group commits). During the backoff, each round syncs individual files.
const VOLUME_BACKOFF_MAX: u32 = 1024;

/// The measured durations of disk syncs, used to choose between syncing each file and syncing the
/// whole file system volume. A volume sync also writes other processes' dirty data, so it can be
/// the slower choice.
#[derive(Debug)]
pub(super) struct SyncCosts {
    /// The moving average of the time that one file sync adds to a group commit round of many
    /// syncs.
    of_sync: Duration,
    /// The number of group commit rounds left before a sync of the whole volume is tried again. It
    /// is set to `next_backoff` after a slow volume sync.
    backoff: u32,
    next_backoff: u32,
}

/// A group commit round whose syncs run on several threads.
struct Round {
    committer: Arc<Committer>,
    begun: Monotonic,
    syncs: usize,
    appends: usize,
    parts: Vec<Mutex<SyncShard>>,
    /// The number of threads in this group commit round that have not finished syncing their
    /// partitions.
    left: AtomicUsize,
}

/// The partitions that one thread of a group commit round syncs, one after another.
#[derive(Default)]
struct SyncShard {
    jobs: Vec<(Arc<dyn Participant>, FlushJob)>,
    outcomes: Vec<(Arc<dyn Participant>, FlushOutcome)>,
}

impl Committer {
    /// Runs the flush jobs of a group commit round and completes the round. Returns `false` if
    /// other threads are still running some of the jobs.
    pub(super) fn sync(
        self: &Arc<Self>,
        jobs: Vec<(Arc<dyn Participant>, FlushJob)>,
        appends: usize,
    ) -> bool {
        let syncs: usize = jobs.iter().map(|(_, job)| job.syncs()).sum();
        let begun = self.env.clock.monotonic();
        let is_saturated = self.role.get().is_some_and(CommitterRole::is_bypassing);
        let prefers_volume = self.costs.lock().prefers_volume(syncs, is_saturated);
        if let Some(volume) = self.volume.as_ref().filter(|_| prefers_volume) {
            let result = volume.sync();
            self.costs.lock().note_volume(self.env.clock.monotonic() - begun, syncs);
            let done = |(partition, job): (Arc<dyn Participant>, FlushJob)| {
                (partition, job.synced_with_volume(&result))
            };
            self.complete(jobs.into_iter().map(done).collect::<Vec<_>>(), appends, begun);
            return true;
        }
        let threads = jobs.len().min(SYNC_THREADS_MAX);
        if threads <= 1 {
            let done = |(partition, job): (Arc<dyn Participant>, FlushJob)| (partition, job.run());
            self.complete(jobs.into_iter().map(done).collect::<Vec<_>>(), appends, begun);
            return true;
        }
        let mut parts: Vec<SyncShard> = Vec::new();
        parts.resize_with(threads, SyncShard::default);
        for (index, job) in jobs.into_iter().enumerate() {
            if let Some(part) = parts.get_mut(index % threads) {
                part.jobs.push(job);
            }
        }
        let round = Arc::new(Round {
            committer: Arc::clone(self),
            begun,
            syncs,
            appends,
            left: AtomicUsize::new(parts.len()),
            parts: parts.into_iter().map(Mutex::new).collect(),
        });
        for index in 1..threads {
            let round = Arc::clone(&round);
            let work = move || {
                if round.sync(index) {
                    Arc::clone(&round.committer).run_due_rounds();
                }
            };
            self.env.spawn.urgent("commit", Box::new(work));
        }
        round.sync(0)
    }
}

impl Default for SyncCosts {
    fn default() -> Self {
        Self { of_sync: SYNC_COST, backoff: 0, next_backoff: 1 }
    }
}

impl SyncCosts {
    /// Whether a group commit round that needs `syncs` file syncs should sync the whole volume
    /// instead.
    pub(super) fn prefers_volume(&mut self, syncs: usize, is_saturated: bool) -> bool {
        let syncs_min = if is_saturated { SATURATED_VOLUME_SYNCS_MIN } else { VOLUME_SYNCS_MIN };
        if syncs < syncs_min {
            return false;
        }
        let may = self.backoff == 0;
        self.backoff = self.backoff.saturating_sub(1);
        may
    }

    /// Records how long one sync of the whole file system volume took, where `syncs` file syncs
    /// would otherwise have been needed. If it was slow, the next rounds sync individual files.
    pub(super) fn note_volume(&mut self, took: Duration, syncs: usize) {
        let each = self.of_sync.saturating_mul(u32::try_from(syncs).unwrap_or(u32::MAX));
        if took > each.saturating_mul(2).max(VOLUME_COST_MIN) {
            self.backoff = self.next_backoff;
            self.next_backoff = (self.next_backoff * 2).min(VOLUME_BACKOFF_MAX);
        } else {
            self.next_backoff = (self.next_backoff / 2).max(1);
        }
    }

    /// Records the total duration of `syncs` file syncs.
    pub(super) fn note_each(&mut self, took: Duration, syncs: usize) {
        let each = took / u32::try_from(syncs).unwrap_or(u32::MAX).max(1);
        self.of_sync = (self.of_sync * 7 + each) / 8;
    }
}

impl Round {
    /// Syncs one thread's share (number `index`) of the partitions in a round of disk syncs.
    /// Returns `true` if this thread was the last to finish, so that the round is complete.
    fn sync(&self, index: usize) -> bool {
        if let Some(part) = self.parts.get(index) {
            let mut part = part.lock();
            let jobs = std::mem::take(&mut part.jobs);
            part.outcomes = jobs.into_iter().map(|(held, job)| (held, job.run())).collect();
        }
        if self.left.fetch_sub(1, Ordering::AcqRel) > 1 {
            return false;
        }
        let committer = &self.committer;
        committer.costs.lock().note_each(committer.env.clock.monotonic() - self.begun, self.syncs);
        let outcomes = |part: &Mutex<SyncShard>| std::mem::take(&mut part.lock().outcomes);
        let outcomes: Vec<_> = self.parts.iter().flat_map(outcomes).collect();
        committer.complete(outcomes, self.appends, self.begun);
        true
    }
}
