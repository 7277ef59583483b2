//! What the threads of a process share.

use super::layout::{Layout, TaskId};
use super::{ApplicationError, Settings};
use crate::state::{Counts, Globals, Manners, StoreId};
use crate::store::{Afterwards, DiskError, OpenError, Raw, Shelf, Snapshot, Store};
use keld_env::Env;
use keld_types::{Offset, TopicPartition};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, oneshot, watch};

/// Processes on one machine that may share a directory.
const PROCESSES_MAX: usize = 1_000;

/// A question about the state of a task.
#[derive(Debug)]
pub(super) struct Question {
    pub(super) task: TaskId,
    pub(super) store: StoreId,
    pub(super) wanted: Wanted,
    /// None if the task is not there, or not ready.
    pub(super) answer: oneshot::Sender<Option<Vec<Found>>>,
}

/// What is asked for.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Wanted {
    Key(Vec<u8>),
    /// Both ends included.
    Range {
        from: Vec<u8>,
        to: Vec<u8>,
        count_max: usize,
    },
}

impl Wanted {
    /// What a store had of it at the last commit.
    pub(super) fn find_in(&self, store: &mut Store) -> Result<Vec<Found>, DiskError> {
        let found = match self {
            Self::Key(key) => {
                let entry = store.committed(key)?;
                entry.map(|entry| (Raw::from_slice(key), entry)).into_iter().collect()
            }
            Self::Range { from, to, count_max } => store.committed_range(from, to, *count_max)?,
        };
        Ok(found.into_iter().map(|(key, entry)| Found { key, value: entry.value }).collect())
    }
}

/// A key and what it has.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Found {
    pub(super) key: Raw,
    pub(super) value: Raw,
}

/// Where a thread is told of what others want.
#[derive(Debug, Default)]
struct Desk {
    bell: Notify,
    questions: Mutex<Vec<Question>>,
}

/// The right to restore a task's state. Were there two at it, the slower would write old values over new.
pub(super) type Claim = Arc<OwnedSemaphorePermit>;

/// Changes on their way to the disk. They get there whether somebody waits or not.
#[derive(Debug)]
pub(super) struct Saving {
    freed: oneshot::Receiver<()>,
    done: oneshot::Receiver<Result<(), DiskError>>,
}

impl Saving {
    /// Waits until they take no memory any more. Only once.
    pub(super) async fn freed(&mut self) {
        // Where writing has ended without a word they are gone, too.
        (&mut self.freed).await.ok();
    }

    /// Waits until the disk has them.
    pub(super) async fn done(self) -> Result<(), DiskError> {
        self.done.await.unwrap_or_else(|_| Err(DiskError::panicked()))
    }
}

/// See the module's documentation.
#[derive(Debug)]
pub(super) struct Process {
    /// The same for all of its threads, and no other process.
    pub(super) id: String,
    pub(super) env: Env,
    pub(super) settings: Settings,
    pub(super) layout: Layout,
    pub(super) globals: Arc<Globals>,
    /// Whether the global tables are complete.
    pub(super) are_globals_there: watch::Sender<bool>,
    /// Where state is on disk.
    pub(super) shelf: Option<Shelf>,
    /// Where others find this process.
    pub(super) endpoint: OnceLock<String>,
    /// What the topology does, for people.
    pub(super) description: String,
    is_stopping: AtomicBool,
    counts: Mutex<Counts>,
    /// How many records each step has sent on, by its place.
    steps: Mutex<Vec<u64>>,
    desks: Vec<Desk>,
    /// The thread that has a task.
    homes: Mutex<BTreeMap<TaskId, usize>>,
    /// One [`Claim`] for each task.
    claims: Mutex<BTreeMap<TaskId, Arc<Semaphore>>>,
    /// What each thread said last.
    reports: Mutex<BTreeMap<usize, Report>>,
}

/// How far a thread is, and how much it keeps.
#[derive(Clone, Debug, Default)]
pub(super) struct Report {
    pub(super) lags: Vec<(TopicPartition, i64)>,
    pub(super) state_bytes: usize,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Process {
    /// Opens the state on disk. Blocks.
    pub(super) fn new(
        env: Env,
        settings: Settings,
        layout: Layout,
        description: String,
    ) -> Result<Self, ApplicationError> {
        let shelf = open(&env, &settings)?;
        let globals = Globals::new(layout.plan.globals.len());
        Ok(Self {
            id: env.random.uuid().to_string(),
            are_globals_there: watch::Sender::new(layout.plan.globals.is_empty()),
            globals,
            shelf,
            endpoint: OnceLock::new(),
            description,
            reports: Mutex::default(),
            is_stopping: AtomicBool::new(false),
            counts: Mutex::default(),
            steps: Mutex::new(vec![0; layout.plan.nodes.len()]),
            desks: (0..settings.threads.max(1)).map(|_| Desk::default()).collect(),
            homes: Mutex::default(),
            claims: Mutex::default(),
            env,
            settings,
            layout,
        })
    }

    pub(super) fn is_stopping(&self) -> bool {
        self.is_stopping.load(Ordering::Relaxed)
    }

    /// Has all threads commit and end.
    pub(super) fn stop(&self) {
        self.is_stopping.store(true, Ordering::Relaxed);
        self.desks.iter().for_each(|desk| desk.bell.notify_one());
    }

    /// Adds what has happened since the last call.
    pub(super) fn count(&self, before: Counts, now: Counts) {
        let mut all = lock(&self.counts);
        all.read += now.read - before.read;
        all.late += now.late - before.late;
        all.dead += now.dead - before.dead;
    }

    /// Adds what steps have sent on, and has them begin anew.
    pub(super) fn count_steps(&self, steps: &mut [u64]) {
        for (all, step) in lock(&self.steps).iter_mut().zip(steps) {
            *all += std::mem::take(step);
        }
    }

    pub(super) fn steps(&self) -> Vec<u64> {
        lock(&self.steps).clone()
    }

    pub(super) fn counts(&self) -> Counts {
        *lock(&self.counts)
    }

    pub(super) fn report(&self, thread: usize, report: Report) {
        lock(&self.reports).insert(thread, report);
    }

    /// How many records each partition has that are not read yet.
    pub(super) fn lags(&self) -> Vec<(TopicPartition, i64)> {
        lock(&self.reports).values().flat_map(|report| report.lags.clone()).collect()
    }

    /// What the state takes in memory.
    pub(super) fn state_bytes(&self) -> usize {
        lock(&self.reports).values().map(|report| report.state_bytes).sum()
    }

    /// What the place on disk of a task's store is called.
    pub(super) fn drawer_name(&self, store: StoreId, task: TaskId) -> String {
        format!("{}-{}", self.layout.plan.stores[store.0].name, task.partition)
    }

    /// Throws away what is on disk of some tasks, which nobody may have.
    pub(super) fn discard(&self, tasks: &[TaskId]) -> Result<(), ApplicationError> {
        let Some(shelf) = &self.shelf else { return Ok(()) };
        for task in tasks {
            for store in &self.layout.places[task.place].part.stores {
                let kind = self.layout.plan.stores[store.0].shape.kind;
                let emptied = shelf.empty_drawer(&self.drawer_name(*store, *task), kind);
                emptied.map_err(|error| ApplicationError::Directory(error.to_string()))?;
            }
        }
        Ok(())
    }

    pub(super) fn manners(&self) -> Manners {
        Manners {
            is_patient: self.settings.updates == super::Updates::Last,
            keeps_late: self.settings.keep_late,
        }
    }

    /// How much memory the state of one thread may take.
    pub(super) fn bytes_a_thread(&self) -> usize {
        // A quarter is for what the disk's side keeps in memory, and for what is on its way.
        self.settings.memory_bytes / 4 * 3 / self.desks.len()
    }

    /// How much memory a task may take while it is restored, if all of them should be here.
    pub(super) fn bytes_a_task(&self) -> usize {
        self.settings.memory_bytes / 4 * 3 / self.layout.stateful_tasks().max(1)
    }

    /// Waits until a thread is wanted.
    pub(super) async fn call(&self, thread: usize) {
        self.desks[thread].bell.notified().await;
    }

    pub(super) fn take_questions(&self, thread: usize) -> Vec<Question> {
        std::mem::take(&mut *lock(&self.desks[thread].questions))
    }

    /// Hands a question to the thread that has the task; it is dropped where none has.
    pub(super) fn ask(&self, question: Question) {
        let home = lock(&self.homes).get(&question.task).copied();
        if let Some(desk) = home.and_then(|thread| self.desks.get(thread)) {
            lock(&desk.questions).push(question);
            desk.bell.notify_one();
        }
    }

    /// Notes which tasks a thread has.
    pub(super) fn set_home(&self, thread: usize, tasks: impl Iterator<Item = TaskId>) {
        let mut homes = lock(&self.homes);
        homes.retain(|_, home| *home != thread);
        homes.extend(tasks.map(|task| (task, thread)));
    }

    /// Waits until nobody else in this process restores a task or writes what was restored of it.
    pub(super) async fn claim(&self, task: TaskId) -> Claim {
        let one = || Arc::new(Semaphore::new(1));
        let claims = Arc::clone(lock(&self.claims).entry(task).or_insert_with(one));
        Arc::new(claims.acquire_owned().await.expect("nobody closes it"))
    }

    /// Begins to write to the disk what it lacks of a store, whose changes are kept in a topic up to this
    /// offset. A claim lasts until that is done.
    pub(super) fn save(
        &self,
        store: &mut Store,
        (topic, offset): ([u8; 16], Offset),
        afterwards: Afterwards,
        claim: Option<Claim>,
    ) -> Option<Saving> {
        let (drawer, changes, counters) = store.unsaved(afterwards)?;
        let (offset, wall_ms) = (offset.get(), self.env.clock.wall_ms());
        let snapshot = Snapshot { topic, offset, wall_ms, counters };
        let ((free, freed), (end, done)) = (oneshot::channel(), oneshot::channel());
        let write = move || {
            // Whoever began it may have gone.
            let written = drawer.write(changes, &snapshot, || free.send(()).unwrap_or_default());
            drop((drawer, claim));
            end.send(written).ok();
        };
        drop(self.env.spawn.blocking("streams save", Box::new(write)));
        Some(Saving { freed, done })
    }
}

/// The first folder of the application that no other process has.
fn open(env: &Env, settings: &Settings) -> Result<Option<Shelf>, ApplicationError> {
    let Some(directory) = &settings.directory else { return Ok(None) };
    let directory = directory.join(&settings.application);
    for number in 0..PROCESSES_MAX {
        let path = directory.join(number.to_string());
        match Shelf::open(&*env.disk, &path, settings.memory_bytes as u64 / 8) {
            Ok(shelf) => return Ok(Some(shelf)),
            Err(OpenError::Taken) => {}
            Err(OpenError::Disk(error)) => {
                return Err(ApplicationError::Directory(format!("{}: {error}", path.display())));
            }
        }
    }
    let what = format!("{} is used by {PROCESSES_MAX} processes", directory.display());
    Err(ApplicationError::Directory(what))
}
