//! Connects a log directory's two committers with its journal: decides which partitions commit
//! through the journal, and runs the journal's background work (`docs/design/journal.md`).

use super::checkpoints::Checkpoints;
use super::journal_bypass::JournalBypass;
use super::journal_linger::JournalLinger;
use super::overlap_policy::{OverlapPolicy, StartedWrite};
use super::worker_choice::WorkerChoice;
use super::write_cost::WriteCost;
use super::{Committer, PreparedFlush, PreparedRound};
use keld_env::{Device, Env, Monotonic};
use keld_log::{FinishedRecord, Journal, JournalWrite, JournaledFlush, LogError, PartitionLog};
use parking_lot::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

/// A log directory's journal, with the state that its two committers share.
#[derive(Debug)]
pub(super) struct SharedJournal {
    env: Env,
    pub(super) journal: Arc<Journal>,
    /// The lock of a queue or a partition must not be taken while this one is held.
    pub(super) policies: Mutex<JournalPolicies>,
    /// Whether the node has another log directory. An append to that could block a worker, and this
    /// directory's round with it.
    has_several_dirs: Arc<AtomicBool>,
    /// A copy of [`OverlapPolicy::is_active`], so that an append on a fast disk takes no lock for it.
    pub(super) may_overlap: AtomicBool,
    device: Option<Arc<Device>>,
    /// The most bytes of one log that a round writes to the journal. From `policies`.
    entry_bytes_max: AtomicU32,
    /// Whether a log has qualified for the journal since the last background sync was scheduled.
    is_in_use: AtomicBool,
    checkpoints: Arc<Checkpoints>,
}

/// The decisions that follow from the journal's recent writes. Each write updates all of them, so
/// they share a lock.
#[derive(Debug, Default)]
pub(super) struct JournalPolicies {
    cost: WriteCost,
    bypass: JournalBypass,
    pub(super) worker_choice: WorkerChoice,
    pub(super) linger: JournalLinger,
    pub(super) overlap: OverlapPolicy,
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
    /// `None` if the record is empty.
    started: Option<StartedWrite>,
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

    /// How long the next journal round should wait for the appends that it expects, if at all.
    pub(super) fn journal_linger(&self, shared: &SharedJournal) -> Option<Duration> {
        let policies = shared.policies.lock();
        let linger_time = policies.linger.linger_time()?;
        let is_idle = policies.overlap.oldest_write().is_none();
        drop(policies);
        (is_idle && !self.queue.lock().is_complete()).then_some(linger_time)
    }

    /// Runs one round on this thread. Blocks on I/O.
    pub(super) fn run_journal_round(self: &Arc<Self>, shared: &SharedJournal) {
        let round = self.prepare_journal_round(shared, shared.journal.begin());
        self.finish_journal_round(shared, round, |record| shared.journal.write(record));
    }

    pub(super) fn prepare_journal_round(
        self: &Arc<Self>,
        shared: &SharedJournal,
        mut record: JournalWrite<'_>,
    ) -> JournalRound {
        let partitions = self.prepare(Some(&mut record));
        let record = record.finish();

        let begun = self.env.clock.monotonic();
        let bytes = record.bytes();
        let started = (bytes > 0).then(|| shared.policies.lock().overlap.note_start(begun, bytes));
        JournalRound { record, begun, started, partitions }
    }

    /// Completes a round with the result of `write`, which makes its record durable.
    pub(super) fn finish_journal_round(
        &self,
        shared: &SharedJournal,
        round: JournalRound,
        write: impl FnOnce(FinishedRecord) -> Result<(), LogError>,
    ) {
        let JournalRound { record, begun, started, partitions } = round;
        let result = write(record);
        shared.note_write(started, partitions.journaled.len());

        let done = |(partition, flush): (_, JournaledFlush)| (partition, flush.finish(&result));
        let outcomes = partitions.journaled.into_iter().map(done);
        self.complete(outcomes, partitions.appends, begun);
    }
}

impl SharedJournal {
    /// Makes `writer` the committer of `journal`, beside the committer that syncs `segments`.
    pub(super) fn start(
        segments: &Arc<Committer>,
        writer: Arc<Committer>,
        journal: Arc<Journal>,
        checkpoint_period: Duration,
        has_several_dirs: Arc<AtomicBool>,
    ) {
        let policies = JournalPolicies::default();
        let shared = Arc::new(Self {
            env: segments.env.clone(),
            checkpoints: Checkpoints::new(&segments.env, &journal, checkpoint_period),
            journal,
            entry_bytes_max: AtomicU32::new(policies.entry_bytes_max()),
            policies: Mutex::new(policies),
            has_several_dirs,
            is_in_use: AtomicBool::new(false),
            may_overlap: AtomicBool::new(false),
            device: segments.volume.as_ref().and_then(|volume| volume.device()).cloned(),
        });
        writer
            .role
            .get_or_init(|| CommitterRole::Journal(Arc::clone(&shared), Arc::downgrade(segments)));
        segments.role.get_or_init(|| CommitterRole::Segments(shared, writer));
    }

    /// Whether the next round may run on a worker thread.
    pub(super) fn allows_worker(&self) -> bool {
        !self.has_several_dirs.load(Ordering::Relaxed)
            && self.policies.lock().worker_choice.is_allowed(self.env.clock.monotonic())
    }

    /// Records the end of a round's write, which has the bytes of a number of `logs`.
    fn note_write(&self, started: Option<StartedWrite>, logs: usize) {
        self.is_in_use.store(true, Ordering::Relaxed);
        let Some(started) = started else { return };
        let StartedWrite { begun, bytes, .. } = started;

        let now = self.env.clock.monotonic();
        let latency = now - begun;
        if let Some(device) = &self.device {
            device.note_write(latency);
        }

        let mut policies = self.policies.lock();
        policies.cost.note_write(bytes, latency);
        policies.bypass.note_record(now, bytes, logs, latency);
        policies.worker_choice.note_write(begun, bytes);
        policies.linger.note_write(bytes, latency);
        policies.overlap.note_end(started, latency);
        self.entry_bytes_max.store(policies.entry_bytes_max(), Ordering::Relaxed);
        self.may_overlap.store(policies.overlap.is_active(), Ordering::Relaxed);
    }

    fn note_segment_sync(&self, bytes: u32) {
        let now = self.env.clock.monotonic();
        let mut policies = self.policies.lock();
        policies.bypass.note_segment_sync(now, bytes.into());
        self.entry_bytes_max.store(policies.entry_bytes_max(), Ordering::Relaxed);
    }
}

impl JournalPolicies {
    fn entry_bytes_max(&self) -> u32 {
        self.bypass.entry_bytes_max().unwrap_or_else(|| self.cost.entry_bytes_max())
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

    /// Whether larger appends bypass the journal, because the disk is saturated.
    pub(super) fn is_bypassing(&self) -> bool {
        self.shared().policies.lock().bypass.entry_bytes_max().is_some()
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
        let bytes = log.journal_bytes()?;
        let writer = self.admit(log, bytes).filter(|_| !was_handed_over);
        if writer.is_none() {
            self.shared().note_segment_sync(bytes);
        }
        writer
    }

    fn admit(&self, log: &mut PartitionLog, bytes: u32) -> Option<Arc<Committer>> {
        let shared = self.shared();
        // The lower limit keeps a log whose flushes vary in size from moving in every round.
        let bytes_max = shared.entry_bytes_max.load(Ordering::Relaxed) / 2;
        if bytes > bytes_max {
            return None;
        }

        shared.is_in_use.store(true, Ordering::Relaxed);
        if !log.has_journal_lease() {
            // Without a lease the log keeps syncing its segment. A disk failure fails that sync.
            log.create_journal_lease(&shared.journal).ok();
            return None;
        }
        self.other().filter(|_| shared.journal.is_usable())
    }

    /// Starts the background work that the last round made necessary: recycling a journal file, and
    /// the delayed sync of the journaled segments.
    pub(super) fn schedule_maintenance(&self) {
        let shared = self.shared();
        if shared.is_in_use.swap(false, Ordering::Relaxed) {
            shared.checkpoints.schedule(&shared.journal);
        }
    }
}
