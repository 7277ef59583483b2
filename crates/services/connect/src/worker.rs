//! The pipe worker of a node: starts and stops pipes as configured in `__keld_pipes`.
//!
//! Sources that listen on a port or tail local files run on every node, so they need no failover.
//! Every other pipe has its own consumer group, which distributes the work and detects failed nodes.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use keld_client::Client;
use keld_env::BoxFuture;
use keld_env::os::isolated;
use keld_metrics::{Labels, MetricFamily};
use keld_pipes::whole_transactions::DatabaseSources;
use keld_pipes::{Classes, Ownership, Pipe, PipeDefinition, RedriveRequest, State};
use keld_security::acl::AclOperation;
use keld_transport::timer;
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::config_store::PipeStore;
use crate::connector_types::KINDS;
use crate::guarded_network::guarded;
use crate::pipe_context::PipeContext;
use crate::pipe_owner_acls::{OwnerPermissions, PipeAuthorizer};
use crate::status::{PipeState, StatusPublisher, StatusReporter};
use crate::supervisor::supervise;
use crate::worker_context::WorkerContext;

/// The long-poll timeout for configuration changes.
const POLL_TIMEOUT: Duration = Duration::from_secs(5);

/// The backoff when `__keld_pipes` is missing or cannot be read.
const RETRY_BACKOFF: Duration = Duration::from_secs(1);

/// How long a stopping node waits for its pipes to leave their consumer groups.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// The threads, started on demand, on which one pipe reads and writes files.
const BLOCKING_THREADS_MAX: usize = 4;

/// A handle to the pipes that run in this process.
#[derive(Clone, Debug, Default)]
pub struct PipeWorker {
    end: CancellationToken,
    tasks: TaskTracker,
    /// The statuses of standalone pipes, which are not stored in the cluster.
    own: BTreeMap<String, Arc<StatusReporter>>,
    /// The status reporters, by pipe name, of the pipes that are configured in the cluster and run
    /// on this node.
    reports: watch::Sender<BTreeMap<String, Arc<StatusReporter>>>,
}

/// A running pipe and the configuration with which it was started.
#[derive(Debug)]
struct RunningPipe {
    declared: PipeDefinition,
    /// Whether `sink.transactions=auto` was turned on.
    is_ordered: bool,
    /// The revision of its stored progress.
    revision: u64,
    ownership: Option<Ownership>,
    permissions: Arc<OwnerPermissions>,
    report: Arc<StatusReporter>,
    redrive: watch::Sender<Option<RedriveRequest>>,
    end: CancellationToken,
}

impl PipeWorker {
    /// Stops all pipes on this node and leaves their consumer groups, so that other nodes take over
    /// immediately.
    pub async fn stop(&self, worker: &WorkerContext) {
        self.end.cancel();
        self.tasks.close();
        let clock = &*worker.env.clock;
        let stopped =
            timer::until(clock, clock.monotonic() + STOP_TIMEOUT, self.tasks.wait()).await;
        if stopped.is_err() {
            tracing::warn!(
                "some pipes did not stop in time: other nodes take over after the session timeout"
            );
        }
    }

    /// Returns the statuses of the standalone pipes, which run only in this process and are not
    /// stored in the cluster.
    pub fn state(&self, worker: &WorkerContext) -> State {
        let status = |(pipe, report): (&String, &Arc<StatusReporter>)| {
            ((pipe.clone(), worker.name.clone()), report.status())
        };
        State { statuses: self.own.iter().map(status).collect(), ..State::default() }
    }

    /// The event counts and failure gauges of the cluster's pipes.
    pub fn metrics(&self) -> Vec<MetricFamily> {
        let reports = self.reports.borrow().clone();
        if reports.is_empty() {
            return Vec::new();
        }

        let mut events = MetricFamily::counter(
            "keld_pipe_events",
            "Events by outcome, and by class for a source or by topic for a sink.",
        );
        let mut failures = MetricFamily::gauge(
            "keld_pipe_failed",
            "1 if the pipe has failed on this node, otherwise 0.",
        );
        for (pipe, report) in &reports {
            let status = report.status();
            let labels = Labels::of("pipe", pipe);
            for (class, counts) in &status.counts {
                for (outcome, count) in counts.named() {
                    events.add(labels.and("class", class).and("outcome", outcome), count);
                }
            }
            failures.add(labels, PipeState::of(&status) == Some(PipeState::Failed));
        }
        vec![events, failures]
    }

    /// Spawns a task that `stop` waits for.
    fn spawn(
        &self,
        worker: &WorkerContext,
        thread: usize,
        task: impl Future<Output = ()> + Send + 'static,
    ) {
        worker.env.spawn.spawn_on(thread, "pipe", Box::pin(self.tasks.track_future(task)));
    }
}

/// Starts the worker for the cluster's pipes. It stays idle until `wanted` completes, which signals
/// that a pipe has been created. `authorizer` decides which topics the owner of a pipe may use.
pub fn start(
    worker: WorkerContext,
    authorizer: Arc<dyn PipeAuthorizer>,
    wanted: BoxFuture<()>,
) -> PipeWorker {
    let running = PipeWorker::default();
    let (own, at) = (running.clone(), worker.clone());
    let follow = async move {
        tokio::select! {
            () = own.end.cancelled() => return,
            () = wanted => {}
        }
        follow(at, authorizer, own).await;
    };
    running.spawn(&worker, 0, follow);
    running
}

/// Starts standalone pipes, which are not stored in the cluster.
pub fn start_standalone(worker: &WorkerContext, pipes: Vec<Pipe>, classes: Classes) -> PipeWorker {
    let mut running = PipeWorker::default();
    let (_, classes) = watch::channel(Arc::new(classes));
    let news = Arc::new(Notify::new());
    for (thread, pipe) in pipes.into_iter().enumerate() {
        let pipe = Arc::new(pipe);
        let report = StatusReporter::new(&worker.env.clock, &news, Some(Arc::clone(&pipe)));
        running.own.insert(pipe.name.clone(), Arc::clone(&report));
        let job = PipeContext {
            worker: worker.clone(),
            pipe,
            classes: classes.clone(),
            report,
            // The broker applies the ACLs of this process's own user.
            permissions: Arc::default(),
            tables: Arc::default(),
            is_standalone: true,
            matched: None,
            redrive: watch::channel(None).1,
            end: running.end.child_token(),
        };
        running.spawn(worker, thread, supervise(job));
    }
    running
}

async fn follow(worker: WorkerContext, authorizer: Arc<dyn PipeAuthorizer>, running: PipeWorker) {
    let clock = Arc::clone(&worker.env.clock);
    let mut store = PipeStore::new(&worker.client);
    let (classes_are, classes) = watch::channel(Arc::new(Classes::default()));
    let news = Arc::new(Notify::new());
    let told = running.reports.subscribe();
    running.spawn(
        &worker,
        0,
        publish_statuses(worker.clone(), told, Arc::clone(&news), running.end.clone()),
    );
    let mut pipes: BTreeMap<String, RunningPipe> = BTreeMap::new();
    loop {
        let read = tokio::select! {
            () = running.end.cancelled() => return,
            read = store.catch_up(POLL_TIMEOUT) => read,
        };
        match read {
            Ok(true) => {}
            Ok(false) => timer::sleep(&*clock, RETRY_BACKOFF).await,
            Err(error) => {
                tracing::debug!(%error, "cannot read the pipe configurations");
                timer::sleep(&*clock, RETRY_BACKOFF).await;
                continue;
            }
        }
        let state = store.state();
        if **classes_are.borrow() != state.classes {
            classes_are.send_replace(Arc::new(state.classes.clone()));
        }
        let wanted = wanted(state, &worker.name);
        let sources =
            DatabaseSources::new(state.pipes.iter().map(|(name, it)| (name, it.chosen())));
        let mut is_changed = false;
        pipes.retain(|name, one| {
            let stays = wanted.get(name).is_some_and(|declared| **declared == one.declared)
                && sources.orders(one.declared.chosen()) == one.is_ordered
                && state.owners.get(name) == one.ownership.as_ref()
                && state.progress.get(name).map_or(0, |it| it.revision) == one.revision;
            if !stays {
                one.end.cancel();
                is_changed = true;
            }
            stays
        });
        for (name, declared) in wanted {
            if pipes.contains_key(name) {
                continue;
            }
            let parsed = declared.parse(name, KINDS);
            let parsed = parsed.map(|pipe| Arc::new(sources.resolve(pipe)));
            let is_ordered = sources.orders(declared.chosen());
            let report = StatusReporter::new(&clock, &news, parsed.as_ref().ok().cloned());
            let ownership = state.owners.get(name).cloned();
            let permissions = Arc::new(OwnerPermissions::new(&authorizer, ownership.as_ref()));
            protect_outputs(&permissions, name, state, &authorizer);
            let end = running.end.child_token();
            let redrive = watch::Sender::new(pending_redrive(state, name));
            match parsed {
                Ok(pipe) => {
                    let worker = on_own_thread(&worker, name);
                    let worker = ownership
                        .as_ref()
                        .map_or_else(|| worker.clone(), |it| of_owner(&worker, it));
                    let classes = classes.clone();
                    let (report, end) = (Arc::clone(&report), end.clone());
                    let permissions = Arc::clone(&permissions);
                    let worker = restricted(worker, &permissions);
                    let tables = Arc::default();
                    let job = PipeContext {
                        worker,
                        pipe,
                        classes,
                        report,
                        permissions,
                        tables,
                        is_standalone: false,
                        matched: None,
                        redrive: redrive.subscribe(),
                        end,
                    };
                    running.spawn(&job.worker.clone(), 0, supervise(job));
                }
                // The pipe was created by a newer release.
                Err(error) => report.is(PipeState::Failed, &error.to_string()),
            }
            pipes.insert(
                name.clone(),
                RunningPipe {
                    declared: declared.clone(),
                    is_ordered,
                    revision: state.progress_of(name).revision,
                    ownership,
                    permissions,
                    report,
                    redrive,
                    end,
                },
            );
            is_changed = true;
        }
        for (name, one) in &pipes {
            let request = pending_redrive(state, name);
            if *one.redrive.borrow() != request {
                one.redrive.send_replace(request);
            }
            *one.report.gaps() = state.gaps.get(name).cloned().unwrap_or_default();
        }
        if is_changed {
            for (name, one) in &pipes {
                protect_outputs(&one.permissions, name, state, &authorizer);
            }
            let reports = pipes.iter().map(|(name, one)| (name.clone(), Arc::clone(&one.report)));
            running.reports.send_replace(reports.collect());
            news.notify_one();
        }
    }
}

fn pending_redrive(state: &State, pipe: &str) -> Option<RedriveRequest> {
    state.redrives.get(pipe).filter(|request| request.is_pending).cloned()
}

/// `worker` with a thread and connections of its own, so that a slow pipe delays no other.
fn on_own_thread(worker: &WorkerContext, pipe: &str) -> WorkerContext {
    match isolated(&worker.env, "keld-pipe", BLOCKING_THREADS_MAX) {
        Ok(env) => {
            let client = Client::lazy(env.clone(), worker.client.config().clone());
            WorkerContext { env, client, ..worker.clone() }
        }
        Err(error) => {
            tracing::warn!(
                pipe, %error,
                "cannot start a thread, so the pipe shares one: check the node's limits on \
                 processes and open files"
            );
            worker.clone()
        }
    }
}

/// `worker` with only the hosts and directories that `permissions` allow.
pub(crate) fn restricted(
    worker: WorkerContext,
    permissions: &Arc<OwnerPermissions>,
) -> WorkerContext {
    let (env, folders) =
        (guarded(&worker.env, permissions), worker.folders.granted_to(permissions));
    WorkerContext { env, folders, ..worker }
}

/// `worker` with connections of its own, whose requests count against the owner's quotas.
fn of_owner(worker: &WorkerContext, ownership: &Ownership) -> WorkerContext {
    let mut config = worker.client.config().clone();
    config.client_id = ownership.owner.client_id(&config.client_id);
    WorkerContext { client: Client::lazy(worker.client.env().clone(), config), ..worker.clone() }
}

/// Keeps the pipe `name`, if it needs no grants for files, from reading other owners' output.
fn protect_outputs(
    permissions: &OwnerPermissions,
    name: &str,
    state: &State,
    authorizer: &Arc<dyn PipeAuthorizer>,
) {
    if !permissions.keeps_access {
        return;
    }

    let others = state.pipes.iter().filter(|(it, _)| state.owner_of(it) != state.owner_of(name));
    let outputs = others.filter_map(|(other, definition)| {
        let chosen = definition.chosen();
        let directory = chosen.get("sink.folder").or(chosen.get("sink.location"))?;
        let real = Path::new(directory).canonicalize().ok()?;
        let theirs = OwnerPermissions::new(authorizer, state.owners.get(other));
        theirs.check_path(AclOperation::Write, &real).is_ok().then_some(real)
    });
    let outputs = outputs.collect();
    *permissions.foreign_outputs.lock() = outputs;
}

/// The pipes that should run on `node`.
pub(crate) fn wanted<'a>(state: &'a State, node: &str) -> BTreeMap<&'a String, &'a PipeDefinition> {
    let is_for = |declared: &PipeDefinition| {
        let nodes = declared.nodes();
        nodes.is_empty() || nodes.contains(node)
    };
    let pipes = state.pipes.iter();
    pipes.filter(|(_, declared)| !declared.is_paused && is_for(declared)).collect()
}

async fn publish_statuses(
    worker: WorkerContext,
    reports: watch::Receiver<BTreeMap<String, Arc<StatusReporter>>>,
    news: Arc<Notify>,
    end: CancellationToken,
) {
    let mut publisher = match StatusPublisher::new(&worker.client, &worker.name) {
        Ok(publisher) => publisher,
        Err(error) => {
            tracing::error!(%error, "cannot create the producer that publishes pipe status");
            return;
        }
    };
    loop {
        tokio::select! {
            () = end.cancelled() => return,
            () = publisher.wait(&news) => {}
        }
        let reports = reports.borrow().clone();
        publisher.publish(&reports).await;
    }
}
