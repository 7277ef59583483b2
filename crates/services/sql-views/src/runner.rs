//! Follows the definitions topic, and starts and stops views to match it.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use keld_client::{Client, Offset, SharedLog};
use keld_sql_engine::definitions::{self, Definition, Definitions, Entries};
use keld_sql_engine::{Engine, ErrorKind, Result, Settings, StatementContext};
use keld_streams::Host;
use keld_transport::timer;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::owner_acls::OwnerAcls;
use crate::source_pipes::SourceWatcher;
use crate::statements::APPLICATION_PREFIX;
use corrections::Corrections;
use repairs::Repairs;
use source_units::SourceUnits;
use suspension::InputWatcher;
use view_task::{Job, StopReason, ViewTask, application_error};

mod corrections;
mod frontier;
mod integer_widths;
mod repairs;
mod resumption;
mod source_units;
mod start_checks;
mod suspension;
mod upstream;
mod view_task;

/// How long one Fetch request waits for a new definition.
const LONG_POLL: Duration = Duration::from_secs(5);

/// How often the server of a standby cluster asks whether that has taken over.
const FAILOVER_POLL: Duration = Duration::from_millis(500);

/// The time between attempts while the definitions topic does not exist or cannot be read.
const RETRY_BACKOFF: Duration = Duration::from_secs(1);

/// A stopping runner gives up when this many requests in a row have no response within
/// [`PROBE_TIMEOUT`]. One would also time out after a stall of its own machine.
const PROBES_MAX: u32 = 2;
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// The configuration of a [`Runner`].
#[derive(Clone, Debug)]
pub struct RunnerSettings {
    /// The directory for the local copy of the views' state. It must belong to one cluster.
    pub state_directory: PathBuf,
    /// The processing threads per view.
    pub threads: usize,
    /// The most memory of a stream's lookup table. A larger one moves to the state directory.
    pub lookup_memory_bytes: u64,
    /// The time after which other runners take over the tasks of an unresponsive one.
    pub failover_timeout: Duration,
    /// The time without input after which a view is stopped until its next record, if at all.
    pub suspend_after: Option<Duration>,
    /// The longest run time of a scheduled refresh.
    pub refresh_timeout: Option<Duration>,
}

/// Runs all views of a cluster with the credentials of its client.
#[derive(Debug)]
pub struct Runner {
    engine: Engine,
    client: Client,
    settings: RunnerSettings,
    /// The connections on which all views check their topics and write their status.
    monitoring: Arc<StatementContext>,
    host: Host,
    owner_acls: OwnerAcls,
    inputs: InputWatcher,
    sources: SourceWatcher,
    source_units: SourceUnits,
    /// The definitions that the running views have come from.
    definitions: watch::Sender<Arc<Definitions>>,
    repairs: Repairs,
    corrections: Corrections,
}

/// The running views by application ID. Sending or dropping the sender stops a view.
type Running = BTreeMap<String, (Job, watch::Sender<StopReason>, JoinHandle<()>)>;

impl Runner {
    /// Creates a runner. Fails if it cannot start a thread.
    pub fn new(engine: Engine, client: Client, settings: RunnerSettings) -> Result<Arc<Self>> {
        Ok(Arc::new(Self {
            monitoring: StatementContext::new(&client, Settings::default()),
            host: Host::start(client.config().clone()).map_err(application_error)?,
            owner_acls: OwnerAcls::default(),
            inputs: InputWatcher::default(),
            sources: SourceWatcher::default(),
            source_units: SourceUnits::default(),
            definitions: watch::Sender::default(),
            repairs: Repairs::default(),
            corrections: Corrections::default(),
            engine,
            client,
            settings,
        }))
    }

    /// Runs the views until `shutdown` completes, then hands their tasks to the other runners.
    pub async fn run(self: Arc<Self>, shutdown: impl Future<Output = ()>) {
        let mut running = Running::new();
        tokio::select! {
            () = self.follow(&mut running) => {}
            () = self.inputs.run(&self.monitoring) => {}
            () = self.sources.run(&self.client) => {}
            () = shutdown => {}
        }
        tokio::select! {
            biased;
            () = stop(running, StopReason::Shutdown) => {}
            () = self.await_outage() => {
                tracing::warn!("stopping without handing over the views: no broker responds");
            }
        }
    }

    /// Returns once the cluster is unreachable. A view would then wait for one timeout after another.
    async fn await_outage(&self) {
        let clock = &*self.client.env().clock;
        let mut failures = 0;
        while failures < PROBES_MAX {
            let deadline = clock.monotonic() + PROBE_TIMEOUT;
            match timer::until(clock, deadline, self.client.refresh_topics([], false)).await {
                Ok(Ok(_)) => {
                    failures = 0;
                    timer::sleep(clock, RETRY_BACKOFF).await;
                }
                _ => failures += 1,
            }
        }
    }

    async fn follow(self: &Arc<Self>, running: &mut Running) {
        let mut last_error = None;
        loop {
            let context = StatementContext::new(&self.client, Settings::default());
            let error = loop {
                match self.apply_and_wait(&context, running).await {
                    Ok(()) => last_error = None,
                    Err(error) => break error,
                }
            };
            if last_error.as_ref() != Some(&error) {
                tracing::warn!(%error, "cannot read the definitions of views");
            }
            last_error = Some(error);
            timer::sleep(&*self.client.env().clock, RETRY_BACKOFF).await;
        }
    }

    /// Applies the current definitions, and waits until they may have changed.
    async fn apply_and_wait(
        self: &Arc<Self>,
        context: &StatementContext,
        running: &mut Running,
    ) -> Result<()> {
        let range = match context.offsets_now(definitions::TOPIC).await {
            Err(error) if error.kind == ErrorKind::UnknownTable => None,
            snapshot => snapshot?.ranges.pop(),
        };
        let Some(range) = range else {
            stop(std::mem::take(running), StopReason::Dropped).await;
            timer::sleep(&*self.client.env().clock, RETRY_BACKOFF).await;
            return Ok(());
        };
        let is_standby = async || match Box::pin(crate::lineage::is_standby(context)).await {
            // A server that may not ask cannot continue a view after a failover either.
            Err(error) if error.kind == ErrorKind::Denied => Ok(false),
            known => known,
        };
        let was_standby = is_standby().await?;
        self.apply(definitions::read(context).await?, was_standby, running).await;

        // Nothing else uses these connections, so a waiting Fetch request blocks nothing.
        let (log, end) =
            (SharedLog::sharing(context.client(), range.partition, 1), Offset::new(range.end));
        let wait = if was_standby { FAILOVER_POLL } else { LONG_POLL };
        while log.read(end, wait).await?.next == end && is_standby().await? == was_standby {}
        Ok(())
    }

    async fn apply(
        self: &Arc<Self>,
        definitions: Entries<Definition>,
        is_standby: bool,
        running: &mut Running,
    ) {
        let Entries { valid, invalid, owners } = definitions;
        self.definitions.send_replace(Arc::new(valid.clone()));
        // By application ID. A paused one has no job, but keeps its state.
        let mut wanted: BTreeMap<String, Option<Job>> = BTreeMap::new();
        for (name, definition) in &valid {
            let Some(mut view) = definition.view.clone().filter(|it| !it.is_dropped) else {
                continue;
            };
            let owners = view.limiting_owners(owners.get(name));
            // No statement waits to finish a correction, so the view's task does if its server has died.
            if view.is_publishing_correction() {
                view.rebuild.get_or_insert_default();
            }
            let replacement = view.replacement.take();
            let is_paused =
                replacement.as_ref().is_some_and(|it| it.is_publishing) || view.paused_by.is_some();

            let staged = replacement.map(|it| (it.staging_topic(), it.view));
            for (topic, view) in [(name.clone(), view)].into_iter().chain(staged) {
                let application = view.application.clone();
                // The task of a view that must be rebuilt runs no query, but sees the rebuild through.
                let has_task = !is_paused || view.rebuild.is_some() && view.paused_by.is_none();
                let lacks_input_zones = start_checks::lacks_input_zones(&valid, &view);
                let job = Job {
                    name: name.clone(),
                    topic,
                    view,
                    owners: owners.clone(),
                    lacks_input_zones,
                    is_standby,
                };
                wanted.insert(application, has_task.then_some(job));
            }
        }

        // A newer version may have written an invalid definition, so its view and state stay.
        let is_dropped = |application: &str| {
            let name =
                application.strip_prefix(APPLICATION_PREFIX).and_then(|it| it.rsplit_once('-'));
            !wanted.contains_key(application)
                && name.is_none_or(|(name, _)| !invalid.contains_key(name))
        };
        let (dropped, kept) =
            std::mem::take(running).into_iter().partition(|(it, _)| is_dropped(it));
        *running = kept;
        stop(dropped, StopReason::Dropped).await;
        self.remove_state(is_dropped);
        self.repairs.forget(is_dropped);

        let (changed, kept): (Running, Running) =
            std::mem::take(running).into_iter().partition(|(application, (job, ..))| {
                wanted.get(application).is_some_and(|now| now.as_ref() != Some(job))
            });
        *running = kept;
        stop(changed, StopReason::Shutdown).await;

        for job in wanted.into_values().flatten() {
            running.entry(job.view.application.clone()).or_insert_with(|| {
                let (sender, stop) = watch::channel(StopReason::Shutdown);
                let task = ViewTask::new(Arc::clone(self), job.clone(), stop);
                (job, sender, tokio::spawn(task.run()))
            });
        }
    }

    /// Removes the local state of dropped views, also of those dropped while no runner was running.
    fn remove_state(&self, is_dropped: impl Fn(&str) -> bool) {
        for entry in
            std::fs::read_dir(&self.settings.state_directory).into_iter().flatten().flatten()
        {
            if entry
                .file_name()
                .to_str()
                .is_some_and(|it| it.starts_with(APPLICATION_PREFIX) && is_dropped(it))
                && let Err(error) = std::fs::remove_dir_all(entry.path())
            {
                tracing::warn!(%error, path = %entry.path().display(), "cannot remove the state of a dropped view");
            }
        }
    }
}

async fn stop(running: Running, reason: StopReason) {
    for (_, sender, _) in running.values() {
        sender.send_replace(reason);
    }
    let tasks: Vec<JoinHandle<()>> = running.into_values().map(|(.., task)| task).collect();
    for task in tasks {
        if let Err(error) = task.await {
            tracing::error!(%error, "the task of a view panicked");
        }
    }
}
