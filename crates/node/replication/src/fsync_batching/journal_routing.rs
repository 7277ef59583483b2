//! Connects a log directory's two committers with its journal: decides which partitions commit
//! through the journal, and runs the journal's background work (`docs/design/journal.md`).

use super::worker_choice::WorkerChoice;
use super::write_cost::WriteCost;
use super::{Committer, PreparedFlush, PreparedRound, locked};
use keld_env::{Env, Monotonic};
use keld_log::{FinishedRecord, Journal, JournalWrite, JournaledFlush, LogError, PartitionLog};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

/// How long after a journal write the segments are synced. This bounds the records that another
/// broker would miss after a power loss without a replay, and keeps each background sync small.
const SEGMENT_SYNC_DELAY: Duration = Duration::from_secs(1);

/// A log directory's journal, with the state that its two committers share.
#[derive(Debug)]
pub(super) struct SharedJournal {
    env: Env,
    pub(super) journal: Arc<Journal>,
    pub(super) worker_choice: Mutex<WorkerChoice>,
    /// Whether the node has another log directory. An append to that could block a worker, and this
    /// directory's round with it.
    has_several_dirs: Arc<AtomicBool>,
    cost: Mutex<WriteCost>,
    /// The most bytes of one log that a round writes to the journal. Taken from `cost`.
    entry_bytes_max: AtomicU32,
    /// Whether a log has qualified for the journal since the last background sync was scheduled.
    is_in_use: AtomicBool,
    is_sync_scheduled: AtomicBool,
}

/// Whether a group committer syncs segment files or writes the journal. Each variant also refers to
/// the log directory's other committer.
#[derive(Debug)]
pub(super) enum CommitterRole {
    /// The committer syncs segment files.
    Segments(Arc<SharedJournal>, Arc<Committer>),
    /// The committer writes the journal.
    Journal(Arc<SharedJournal>, Weak<Committer>),
}

/// A round of the journal's committer whose record has yet to be written.
pub(super) struct JournalRound {
    pub(super) record: FinishedRecord,
    pub(super) begun: Monotonic,
    partitions: PreparedRound,
}

impl Committer {
    /// The journal, if this committer writes it.
    pub(super) fn journal(&self) -> Option<&Arc<SharedJournal>> {
        match self.role.get()? {
            CommitterRole::Journal(shared, _) => Some(shared),
            CommitterRole::Segments(..) => None,
        }
    }

    pub(super) fn prepare_journal_round(
        self: &Arc<Self>,
        mut record: JournalWrite<'_>,
    ) -> JournalRound {
        let partitions = self.prepare(Some(&mut record));
        JournalRound { record: record.finish(), begun: self.env.clock.monotonic(), partitions }
    }

    /// Completes a round with the result of `write`, which makes its record durable.
    pub(super) fn finish_journal_round(
        &self,
        shared: &SharedJournal,
        round: JournalRound,
        write: impl FnOnce(FinishedRecord) -> Result<(), LogError>,
    ) {
        let JournalRound { record, begun, partitions } = round;
        let bytes = record.bytes();
        let result = write(record);
        shared.note_write(bytes, begun);

        let done = |(partition, flush): (_, JournaledFlush)| (partition, flush.finish(&result));
        let outcomes = partitions.journaled.into_iter().map(done).collect();
        self.complete(outcomes, partitions.appends, begun);
    }
}

impl SharedJournal {
    /// Makes `writer` the committer of `journal`, beside the committer that syncs `segments`.
    pub(super) fn start(
        segments: &Arc<Committer>,
        writer: Arc<Committer>,
        journal: Arc<Journal>,
        has_several_dirs: Arc<AtomicBool>,
    ) {
        let cost = WriteCost::default();
        let shared = Arc::new(Self {
            env: segments.env.clone(),
            journal,
            entry_bytes_max: AtomicU32::new(cost.entry_bytes_max()),
            worker_choice: Mutex::default(),
            has_several_dirs,
            cost: Mutex::new(cost),
            is_in_use: AtomicBool::new(false),
            is_sync_scheduled: AtomicBool::new(false),
        });
        writer
            .role
            .get_or_init(|| CommitterRole::Journal(Arc::clone(&shared), Arc::downgrade(segments)));
        segments.role.get_or_init(|| CommitterRole::Segments(shared, writer));
    }

    /// Whether the next round may run on a worker thread.
    pub(super) fn allows_worker(&self) -> bool {
        !self.has_several_dirs.load(Ordering::Relaxed)
            && locked(&self.worker_choice).is_allowed(self.env.clock.monotonic())
    }

    /// Records that the write of a record of `bytes`, which started at `begun`, has ended.
    fn note_write(&self, bytes: u64, begun: Monotonic) {
        if bytes > 0 {
            let mut cost = locked(&self.cost);
            cost.note_write(bytes, self.env.clock.monotonic() - begun);
            self.entry_bytes_max.store(cost.entry_bytes_max(), Ordering::Relaxed);
            locked(&self.worker_choice).note_write(begun, bytes);
        }
        self.is_in_use.store(true, Ordering::Relaxed);
    }

    /// Runs `work` on the journal on a blocking thread, unless the node has dropped the journal.
    fn in_background(self: &Arc<Self>, work: fn(&Journal) -> Result<(), LogError>) {
        let journal = Arc::downgrade(&self.journal);
        let work = move || {
            // A failure has been logged and has taken the log directory offline.
            journal.upgrade().map(|journal| work(&journal));
        };
        drop(self.env.spawn.blocking("journal", Box::new(work)));
    }
}

impl CommitterRole {
    /// The log directory's other committer.
    pub(super) fn other(&self) -> Option<Arc<Committer>> {
        match self {
            Self::Segments(_, writer) => Some(Arc::clone(writer)),
            Self::Journal(_, segments) => segments.upgrade(),
        }
    }

    fn shared(&self) -> &Arc<SharedJournal> {
        let (Self::Segments(shared, _) | Self::Journal(shared, _)) = self;
        shared
    }

    /// Adds a log to the journal record, or hands it to the committer that syncs segments.
    pub(super) fn journal_or_hand_over(
        &self,
        log: &mut PartitionLog,
        record: &mut JournalWrite<'_>,
    ) -> Option<PreparedFlush> {
        let bytes_max = self.shared().entry_bytes_max.load(Ordering::Relaxed);
        if log.journal_bytes().is_some_and(|bytes| bytes <= bytes_max)
            && let Some(flush) = log.prepare_journaled(record)
        {
            return Some(PreparedFlush::Journaled(flush));
        }
        self.other().filter(|_| log.needs_flush()).map(PreparedFlush::HandOver)
    }

    /// Returns the journal's committer if a log that is about to be synced should move there. A
    /// log that qualifies but has no lease gets one, and moves in a later round.
    pub(super) fn offer(
        &self,
        log: &mut PartitionLog,
        was_handed_over: bool,
    ) -> Option<Arc<Committer>> {
        let shared = self.shared();
        // The lower limit keeps a log whose flushes vary in size from moving in every round.
        let bytes_max = shared.entry_bytes_max.load(Ordering::Relaxed) / 2;
        log.journal_bytes().filter(|bytes| *bytes <= bytes_max)?;
        shared.is_in_use.store(true, Ordering::Relaxed);
        if !log.has_journal_lease() {
            // Without a lease the log keeps syncing its segment. A disk failure fails that sync.
            log.create_journal_lease(&shared.journal).ok();
            return None;
        }
        self.other().filter(|_| !was_handed_over && shared.journal.is_usable())
    }

    /// Starts the background work that the last round made necessary: recycling a journal file, and
    /// the delayed sync of the journaled segments.
    pub(super) fn schedule_maintenance(&self) {
        let shared = self.shared();
        if !shared.is_in_use.swap(false, Ordering::Relaxed) {
            return;
        }
        if shared.journal.start_recycling() {
            shared.in_background(Journal::recycle);
        }
        if shared.is_sync_scheduled.swap(true, Ordering::AcqRel) {
            return;
        }
        let Env { clock, spawn, .. } = &shared.env;
        let due = clock.sleep_until(clock.monotonic() + SEGMENT_SYNC_DELAY);
        let shared = Arc::downgrade(shared);
        let sync = async move {
            due.await;
            if let Some(shared) = shared.upgrade() {
                shared.is_sync_scheduled.store(false, Ordering::Release);
                shared.in_background(Journal::sync_segments);
            }
        };
        spawn.spawn("journal", Box::pin(sync));
    }
}
