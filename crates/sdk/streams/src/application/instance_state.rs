//! State shared by the threads of one application instance.

use super::idleness::Idleness;
use super::input_ids::InputIds;
use super::input_outages::InputOutages;
use super::topic_layout::{Layout, TaskId};
use super::{ApplicationError, Event, Settings};
use crate::store::{AfterSave, Caches, DiskError, OpenError, Raw, Snapshot, StateDb, Store};
use crate::task_state::{Counts, Globals, StoreId, TaskConfig};
use keld_env::Env;
use keld_types::{Offset, TopicPartition};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, oneshot, watch};

/// The maximum number of processes that can share a state directory.
const PROCESSES_MAX: usize = 1_000;

/// A request to read keys from a state store of one stream task (an interactive query).
#[derive(Debug)]
pub(super) struct StateQuery {
    pub(super) task: TaskId,
    pub(super) store: StoreId,
    pub(super) wanted: KeySelection,
    /// The channel on which the worker thread sends the query's result rows. It sends `None` if the
    /// queried stream task is not assigned to the thread or is still restoring its state.
    pub(super) answer: oneshot::Sender<Option<Vec<QueryRow>>>,
}

/// The keys of a state store that a query reads.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum KeySelection {
    Key(Vec<u8>),
    /// The query selects the state store's keys within a range. Both bounds are inclusive.
    Range {
        from: Vec<u8>,
        to: Vec<u8>,
        count_max: usize,
    },
}

impl KeySelection {
    /// Runs the query against the store's last committed state.
    pub(super) fn find_in(&self, store: &mut Store) -> Result<Vec<QueryRow>, DiskError> {
        let found = match self {
            Self::Key(key) => {
                let entry = store.committed(key)?;
                entry.map(|entry| (Raw::from(&key[..]), entry)).into_iter().collect()
            }
            Self::Range { from, to, count_max } => store.committed_range(from, to, *count_max)?,
        };
        Ok(found.into_iter().map(|(key, entry)| QueryRow { key, value: entry.value }).collect())
    }
}

/// A serialized key and value returned by a query.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct QueryRow {
    pub(super) key: Raw,
    pub(super) value: Raw,
}

/// The state store queries that wait for one worker thread, with the signal that wakes the thread.
#[derive(Debug, Default)]
struct QueryInbox {
    wakeup: Notify,
    questions: Mutex<Vec<StateQuery>>,
}

/// An exclusive permit to restore a task's state stores. With two concurrent restores, the slower
/// one could overwrite new values with old ones.
pub(super) type RestorePermit = Arc<OwnedSemaphorePermit>;

/// A handle to a background write of a state store's changes to disk. The write completes even if
/// this handle is dropped.
#[derive(Debug)]
pub(super) struct PendingSave {
    freed: oneshot::Receiver<()>,
    done: oneshot::Receiver<Result<(), DiskError>>,
}

impl PendingSave {
    /// Waits until the background write of a state store's changes has freed the memory that those
    /// changes occupied. Call at most once.
    pub(super) async fn freed(&mut self) {
        // A dropped sender also means that the memory is released.
        (&mut self.freed).await.ok();
    }

    /// Waits until the background write of the state store's changes is complete and on disk.
    pub(super) async fn done(self) -> Result<(), DiskError> {
        self.done.await.unwrap_or_else(|_| Err(DiskError::panicked()))
    }
}

/// The state shared by all threads of one application instance.
#[derive(Debug)]
pub(super) struct Process {
    /// The unique ID of this process.
    pub(super) id: String,
    pub(super) env: Env,
    pub(super) settings: Settings,
    pub(super) layout: Layout,
    pub(super) input_ids: InputIds,
    pub(super) globals: Arc<Globals>,
    /// Whether the global tables, which every process holds in full, have been loaded up to the end
    /// of their topics.
    pub(super) are_globals_loaded: watch::Sender<bool>,
    /// The on-disk state database, if a state directory is configured.
    pub(super) state_db: Option<StateDb>,
    /// The address of the HTTP query server.
    pub(super) endpoint: OnceLock<String>,
    /// The human-readable topology description.
    pub(super) description: String,
    pub(super) idleness: Idleness,
    pub(super) outages: InputOutages,
    /// Whether the state directory of a standby cluster's process has caught up once.
    pub(super) has_copied_state: AtomicBool,
    is_stopping: AtomicBool,
    counts: Mutex<Counts>,
    /// The committed counts of each task that has run here, since the group's first commit.
    total_counts: Mutex<BTreeMap<TaskId, Counts>>,
    /// The number of records that each operator of the topology has forwarded.
    steps: Mutex<Vec<u64>>,
    inboxes: Vec<QueryInbox>,
    /// The index of the worker thread that runs each stream task.
    owners: Mutex<BTreeMap<TaskId, usize>>,
    /// For each task, the semaphore that issues its single [`RestorePermit`], so that only one
    /// restore of the task runs at a time.
    claims: Mutex<BTreeMap<TaskId, Arc<Semaphore>>>,
    /// The latest metrics of each thread.
    reports: Mutex<BTreeMap<usize, ThreadMetrics>>,
}

/// A thread's consumer lag, state size and watermark.
#[derive(Clone, Debug, Default)]
pub(super) struct ThreadMetrics {
    pub(super) lags: Vec<(TopicPartition, i64)>,
    pub(super) state_bytes: usize,
    /// The lowest watermark of the thread's tasks, if they use watermarks.
    pub(super) watermark: Option<i64>,
}

impl Process {
    /// Creates the state that an application instance's threads share. Blocks the thread while it
    /// opens the on-disk state database.
    pub(super) fn new(
        env: Env,
        settings: Settings,
        layout: Layout,
        input_ids: InputIds,
        description: String,
    ) -> Result<Self, ApplicationError> {
        let needs_files = settings.host.is_none() || !layout.plan.stores.is_empty();
        let state_db = if needs_files { open(&env, &settings)? } else { None };
        let globals = Globals::new(layout.plan.globals.len());
        Ok(Self {
            id: env.random.uuid().to_string(),
            are_globals_loaded: watch::Sender::new(layout.plan.globals.is_empty()),
            globals,
            state_db,
            endpoint: OnceLock::new(),
            description,
            reports: Mutex::default(),
            idleness: Idleness::new(settings.threads.max(1), env.clock.monotonic()),
            outages: InputOutages::new(&layout),
            has_copied_state: AtomicBool::new(false),
            is_stopping: AtomicBool::new(false),
            counts: Mutex::default(),
            total_counts: Mutex::default(),
            steps: Mutex::new(vec![0; layout.plan.nodes.len()]),
            inboxes: (0..settings.threads.max(1)).map(|_| QueryInbox::default()).collect(),
            owners: Mutex::default(),
            claims: Mutex::default(),
            env,
            settings,
            layout,
            input_ids,
        })
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::Relaxed)
    }

    /// Signals all threads to commit and exit.
    pub(super) fn stop(&self) {
        self.is_stopping.store(true, Ordering::Relaxed);
        self.inboxes.iter().for_each(|inbox| inbox.wakeup.notify_one());
    }

    /// Adds a stream task's new counts of read, late and dead-lettered records to the totals of the
    /// process. The amount added is the difference between the task's counts `now` and `before`.
    pub(super) fn count(&self, before: Counts, now: Counts) {
        let mut all = self.counts.lock();
        all.read += now.read - before.read;
        all.late += now.late - before.late;
        all.dead += now.dead - before.dead;
        all.skipped += now.skipped - before.skipped;
    }

    /// Adds `steps`, the number of records that each operator forwarded, to the process totals, and
    /// resets `steps` to zero.
    pub(super) fn count_steps(&self, steps: &mut [u64]) {
        for (all, step) in self.steps.lock().iter_mut().zip(steps) {
            *all += std::mem::take(step);
        }
    }

    pub(super) fn steps(&self) -> Vec<u64> {
        self.steps.lock().clone()
    }

    pub(super) fn counts(&self) -> Counts {
        *self.counts.lock()
    }

    pub(super) fn set_total_counts(&self, task: TaskId, counts: Counts) {
        self.total_counts.lock().insert(task, counts);
    }

    pub(super) fn total_counts(&self) -> Counts {
        let mut total = Counts::default();
        for counts in self.total_counts.lock().values() {
            total.late += counts.late;
            total.dead += counts.dead;
        }
        total
    }

    pub(super) fn report(&self, thread: usize, report: ThreadMetrics) {
        self.reports.lock().insert(thread, report);
    }

    /// The consumer lag of each assigned partition.
    pub(super) fn lags(&self) -> Vec<(TopicPartition, i64)> {
        self.reports.lock().values().flat_map(|report| report.lags.clone()).collect()
    }

    /// The memory use of all state stores, in bytes.
    pub(super) fn state_bytes(&self) -> usize {
        self.reports.lock().values().map(|report| report.state_bytes).sum()
    }

    /// The lowest watermark of all tasks, unless one of them is not known.
    pub(super) fn watermark(&self) -> Option<i64> {
        let lowest = self.reports.lock().values().filter_map(|report| report.watermark).min();
        lowest.filter(|watermark| *watermark != crate::watermark::UNKNOWN)
    }

    pub(super) fn event_time_progress(&self) -> Option<i64> {
        let lowest = self.reports.lock().values().filter_map(|report| report.watermark).min()?;
        if !self.idleness.is_idle() {
            return Some(lowest);
        }

        let by_clock = self.env.clock.wall_ms().saturating_sub(self.layout.plan.idle_timeout_ms?);
        Some(lowest.max(by_clock.min(self.idleness.goal_ms().saturating_sub(1))))
    }

    /// Returns the name under which a stream task's state store is kept in the on-disk state
    /// database.
    pub(super) fn keyspace_name(&self, store: StoreId, task: TaskId) -> String {
        format!("{}-{}", self.layout.plan.stores[store.0].name, task.partition)
    }

    /// Deletes the on-disk state of `tasks`, which must not be running.
    pub(super) fn discard(&self, tasks: &[TaskId]) -> Result<(), ApplicationError> {
        let Some(state_db) = &self.state_db else { return Ok(()) };
        for task in tasks {
            for store in &self.layout.subtopologies[task.place].part.stores {
                let kind = self.layout.plan.stores[store.0].shape.kind;
                let emptied = state_db.empty_keyspace(&self.keyspace_name(*store, *task), kind);
                emptied.map_err(|error| ApplicationError::Directory(error.to_string()))?;
            }
        }
        Ok(())
    }

    pub(super) fn config(&self) -> TaskConfig {
        TaskConfig {
            emits_on_commit: self.settings.updates == super::Updates::Last,
            keeps_late: self.settings.keep_late && self.layout.plan.late_inputs.is_none(),
            record_bytes_max: Some(self.settings.record_bytes_max),
        }
    }

    /// The state memory budget of one thread, in bytes.
    pub(super) fn bytes_per_thread(&self) -> usize {
        // A quarter is reserved for the storage engine's caches and for writes in flight.
        self.settings.memory_bytes / 4 * 3 / self.inboxes.len()
    }

    /// Returns the memory in bytes that one stream task may use while it restores its state. This
    /// is three quarters of the process's memory budget, divided by the number of stateful tasks in
    /// the whole application.
    pub(super) fn bytes_per_task(&self) -> usize {
        self.settings.memory_bytes / 4 * 3 / self.layout.stateful_tasks().max(1)
    }

    /// Waits until the worker thread with index `thread` has a state store query to serve or must
    /// stop.
    pub(super) async fn call(&self, thread: usize) {
        self.inboxes[thread].wakeup.notified().await;
    }

    pub(super) fn take_queries(&self, thread: usize) -> Vec<StateQuery> {
        std::mem::take(&mut *self.inboxes[thread].questions.lock())
    }

    /// Queues a state store query for the worker thread that runs the queried stream task. Drops
    /// the query if no thread runs that task.
    pub(super) fn ask(&self, question: StateQuery) {
        let home = self.owners.lock().get(&question.task).copied();
        if let Some(inbox) = home.and_then(|thread| self.inboxes.get(thread)) {
            inbox.questions.lock().push(question);
            inbox.wakeup.notify_one();
        }
    }

    /// Records which tasks `thread` owns.
    pub(super) fn set_tasks(&self, thread: usize, tasks: impl Iterator<Item = TaskId>) {
        let tasks: Vec<TaskId> = tasks.collect();
        let mut owners = self.owners.lock();
        owners.retain(|_, home| *home != thread);
        owners.extend(tasks.iter().map(|task| (*task, thread)));
        drop(owners);

        let tasks = tasks.into_iter().map(TaskId::for_event).collect();
        self.settings.listener.notify(&Event::TasksAssigned { thread, tasks });
    }

    /// Returns the exclusive permit to restore the state of the stream task `task`. Waits until
    /// this process has finished any other restore of the task, including that restore's disk
    /// writes.
    pub(super) async fn claim(&self, task: TaskId) -> RestorePermit {
        let one = || Arc::new(Semaphore::new(1));
        let claims = Arc::clone(self.claims.lock().entry(task).or_insert_with(one));
        Arc::new(claims.acquire_owned().await.expect("the semaphore is never closed"))
    }

    /// Starts writing a state store's unsaved changes to disk, as a snapshot at changelog offset
    /// `offset`. The task's restore permit `claim` is held until the write completes.
    pub(super) fn save(
        &self,
        store: &mut Store,
        (topic, offset, mirrored_end): ([u8; 16], Offset, Option<Offset>),
        afterwards: AfterSave,
        claim: Option<RestorePermit>,
    ) -> Option<PendingSave> {
        let (keyspace, changes, counters) = store.unsaved(afterwards)?;
        let (offset, wall_ms) = (offset.get(), self.env.clock.wall_ms());
        let mirrored_end = mirrored_end.map(Offset::get);
        let snapshot = Snapshot { topic, offset, wall_ms, counters, mirrored_end };
        let ((free, freed), (end, done)) = (oneshot::channel(), oneshot::channel());
        let write = move || {
            // The receivers may have been dropped.
            let written = keyspace.write(changes, &snapshot, || free.send(()).unwrap_or_default());
            drop((keyspace, claim));
            end.send(written).ok();
        };
        drop(self.env.spawn.blocking("streams save", Box::new(write)));
        Some(PendingSave { freed, done })
    }
}

/// Opens the on-disk state database. Several processes can share the state directory, so this uses
/// the first numbered subdirectory that no other process has locked.
fn open(env: &Env, settings: &Settings) -> Result<Option<StateDb>, ApplicationError> {
    let Some(directory) = &settings.directory else { return Ok(None) };
    let directory = directory.join(&settings.application);
    let caches = Caches {
        block_bytes: settings.memory_bytes as u64 / 8,
        keeps_files_open: settings.host.is_none(),
    };
    for number in 0..PROCESSES_MAX {
        let path = directory.join(number.to_string());
        match StateDb::open(&*env.disk, &path, caches) {
            Ok(state_db) => return Ok(Some(state_db)),
            Err(OpenError::Taken) => {}
            Err(OpenError::Disk(error)) => {
                return Err(ApplicationError::Directory(format!("{}: {error}", path.display())));
            }
        }
    }
    let what = format!("{} is used by {PROCESSES_MAX} processes", directory.display());
    Err(ApplicationError::Directory(what))
}
