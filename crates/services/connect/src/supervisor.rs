//! Runs one pipe on one node, and restarts it with exponential backoff after a failure.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use keld_pipes::{Pipe, PipeDirection, RestartBackoff};
use keld_transport::timer;
use tokio::sync::watch;

use crate::class_replicas;
use crate::connector_traits::{SinkContext, SourceContext};
use crate::connector_types::{sink, source};
use crate::database_copy::{input_monitor, ordered};
use crate::file_placement;
use crate::kept_tls;
use crate::leader_election::run_as_leader;
use crate::lookup_table_loader::Lookups;
use crate::pipe_context::PipeContext;
use crate::pipe_error::PipeError;
use crate::pipe_progress;
use crate::redrive;
use crate::sink_positions::TopicOrigins;
use crate::sink_runner::drain;
use crate::source_writer::SourceWriter;
use crate::sources::file::with_topic_schema;
use crate::status::PipeState;
use crate::task_scope::TaskScope;
use crate::topic_copier;
use crate::topic_patterns::TopicMatcher;
use crate::worker_context::WorkerContext;

/// How often the permissions of a pipe's owner are checked. Reads and writes check them too.
const PERMISSION_INTERVAL: Duration = Duration::from_millis(500);

/// How often the secrets that a pipe refers to are read again.
const SECRET_INTERVAL: Duration = Duration::from_secs(2);

/// Runs and restarts a pipe until it is cancelled.
pub(crate) async fn supervise(job: PipeContext) {
    let closing = job.report.closing.clone();
    Box::pin(run_until_cancelled(job)).await;

    // A process that exits before this leaves its transaction open until the timeout.
    closing.close();
    closing.wait().await;
}

async fn run_until_cancelled(job: PipeContext) {
    let clock = Arc::clone(&job.worker.env.clock);
    let mut restarts = RestartBackoff::default();
    while job.end.run_until_cancelled(until_permitted(&job)).await.is_some() {
        let began = clock.monotonic();
        // With the secrets, the job can also hide them in the error.
        let (job, ended) = match with_secrets(&job).await {
            Ok(pipe) => {
                let resolved = PipeContext { pipe, ..job.clone() };
                let ended = attempt(&resolved, &job).await;
                (resolved, ended)
            }
            Err(error) => (job.clone(), Some(error)),
        };
        let Some(error) = ended else { continue };
        if denial(&job).is_some() {
            continue;
        }
        let ran = clock.monotonic() - began;
        let pause = restarts.failed(ran);
        job.log_failure(&error, &format!("pipe failed: restarting in {} s", pause.as_secs()));
        job.report.set_database_error(is_database_error(&job, &error));
        job.report.failed(&job.pipe.redact(&error.to_string()), ran, pause);
        tokio::select! {
            () = job.end.cancelled() => return,
            () = timer::sleep(&*clock, pause) => job.report.restarted(),
        }
    }
}

fn is_database_error(job: &PipeContext, error: &PipeError) -> bool {
    // A sink checks its own settings before it connects.
    let is_own = job.pipe.writes_copies()
        && matches!(error, PipeError::Config(_))
        && error.sqlstate().is_empty();
    matches!(job.pipe.kind().name, "postgres" | "mysql") && !is_own
}

/// The permission that the pipe's owner lacks, if any.
fn denial(job: &PipeContext) -> Option<PipeError> {
    let classes = Arc::clone(&job.classes.borrow());
    job.permissions.check_all(&job.pipe, &classes).err()
}

async fn until_permitted(job: &PipeContext) {
    let mut logged = None;
    while let Some(error) = denial(job) {
        job.report.is(PipeState::Failed, &error.to_string());
        if logged.as_ref() != Some(&error) {
            job.log_failure(&error, "pipe stopped: authorization denied");
            logged = Some(error);
        }
        timer::sleep(&*job.worker.env.clock, PERMISSION_INTERVAL).await;
    }
}

/// The pipe with the current values of its secret references.
async fn with_secrets(job: &PipeContext) -> Result<Arc<Pipe>, PipeError> {
    if !job.pipe.options().has_references() {
        return Ok(Arc::clone(&job.pipe));
    }
    let own = job.clone();
    let read = move || own.worker.secrets.resolve(&own.pipe, &own.permissions).map(Arc::new);
    let read = job.worker.env.block("read a pipe's secrets", read).await;
    read.unwrap_or_else(|| Err(PipeError::unavailable("the node is stopping")))
}

/// Runs a pipe once. Returns the error if it failed, or `None` if it was cancelled, its owner
/// lost a permission, or its topics or secrets changed. `declared` has the secret references.
async fn attempt(job: &PipeContext, declared: &PipeContext) -> Option<PipeError> {
    let scope = TaskScope::default();
    let worker = WorkerContext { env: scope.env(&job.worker.env), ..job.worker.clone() };
    let job = PipeContext { worker, end: job.end.child_token(), ..job.clone() };
    // This attempt may have other input topics than the last.
    job.report.warn_of_input("");
    job.report.is(PipeState::Waiting, "starting");
    let stop_when_denied = async {
        while denial(&job).is_none() && !job.permissions.has_lost_grant() {
            timer::sleep(&*job.worker.env.clock, PERMISSION_INTERVAL).await;
        }
        job.end.cancel();
        std::future::pending().await
    };
    let stop_when_rotated = async {
        // A file that is being replaced may be unreadable for a moment.
        while !with_secrets(declared).await.is_ok_and(|it| it.options() != job.pipe.options()) {
            timer::sleep(&*job.worker.env.clock, SECRET_INTERVAL).await;
        }
        job.end.cancel();
        std::future::pending().await
    };
    tokio::select! {
        biased;
        never = stop_when_denied, if job.permissions.is_limited() => never,
        never = stop_when_rotated, if declared.pipe.options().has_references() => never,
        ended = AssertUnwindSafe(with_matching_topics(&job)).catch_unwind() => {
            let reason = "internal error: see the node's log";
            ended.unwrap_or_else(|_panic| Some(PipeError::unavailable(reason)))
        }
    }
}

/// Runs a pipe once, on the topics that its patterns match.
async fn with_matching_topics(job: &PipeContext) -> Option<PipeError> {
    let Some(matcher) = TopicMatcher::of(job) else { return Box::pin(once(job)).await };
    let pipe = match job.end.run_until_cancelled(matcher.resolve()).await? {
        Ok(pipe) => Arc::new(pipe),
        Err(reason) => return Some(reason),
    };
    let matched = watch::Sender::new(Arc::clone(&pipe));
    let resolved = PipeContext { pipe, matched: Some(matched.subscribe()), ..job.clone() };
    tokio::select! {
        biased;
        never = matcher.follow(&matched) => match never {},
        ended = Box::pin(once(&resolved)) => ended,
    }
}

/// Runs a pipe once, without restarting it. Returns the error if the pipe failed, or `None` if it
/// was cancelled.
async fn once(job: &PipeContext) -> Option<PipeError> {
    job.end.run_until_cancelled(Box::pin(kept_tls::require_if_possible(job))).await?;
    let pipe = match job.end.run_until_cancelled(with_topic_schema(job)).await? {
        Ok(pipe) => pipe.map_or_else(|| Arc::clone(&job.pipe), Arc::new),
        Err(reason) => return Some(reason),
    };
    let job = &PipeContext { pipe, ..job.clone() };
    let origins = match job.end.run_until_cancelled(Box::pin(pipe_progress::load(job))).await? {
        Ok(origins) => Arc::new(origins),
        Err(error) => return Some(error),
    };
    let lookups = Arc::new(Lookups::new(&job.pipe, &job.report.matches));
    let ordinary = Box::pin(carry(job, &lookups, &origins));
    tokio::select! {
        biased;
        Err(error) = lookups.keep(&job.worker.client) => Some(error.into()),
        never = Box::pin(input_monitor::run(job, &origins)) => match never {},
        never = Box::pin(class_replicas::run(job)) => match never {},
        ended = Box::pin(redrive::alongside(job, &lookups, &origins, ordinary)) => ended,
    }
}

async fn carry(
    job: &PipeContext,
    lookups: &Arc<Lookups>,
    origins: &Arc<TopicOrigins>,
) -> Option<PipeError> {
    match &job.pipe.way {
        PipeDirection::In { kind, options, .. } => {
            let Some(source) = source(kind) else {
                return Some(PipeError::config(format!("unknown connector type {}", kind.name)));
            };
            let writer = Arc::new(SourceWriter::new(job, lookups));
            let PipeContext { worker, pipe, report, .. } = job.clone();
            let (options, fence) = (options.clone(), origins.fence.clone());
            let ctx = SourceContext { worker, pipe, options, writer, report, fence };
            if kind.name == "file" && !job.is_standalone {
                return Box::pin(file_placement::run(job, source, ctx)).await;
            }
            if source.is_single_node {
                let start = move || (source.run)(ctx.clone());
                return run_as_leader(job, &start, None).await;
            }
            tokio::select! {
                biased;
                () = job.end.cancelled() => None,
                Err(reason) = (source.run)(ctx) => Some(reason),
            }
        }
        PipeDirection::Out { from, kind, options } => {
            if let Some(to) = job.pipe.target_topic() {
                return topic_copier::run(job, lookups, (from, to), options).await;
            }
            let Some(sink) = sink(kind) else {
                return Some(PipeError::config(format!("unknown connector type {}", kind.name)));
            };
            let PipeContext { worker, pipe, tables, .. } = job.clone();
            let origins = Arc::clone(origins);
            let ctx = SinkContext { worker, pipe, options: options.clone(), origins, tables };
            if job.is_ordered_sink() {
                return Box::pin(ordered::run(job, lookups, ctx)).await;
            }
            let opened = async {
                let wait = job.report.wait_for_destination();
                let sink = (sink.open)(ctx).await?;
                drop(wait);
                job.report.opened();
                lookups.ready().await;
                Ok::<_, PipeError>(sink)
            };
            let opened = tokio::select! {
                () = job.end.cancelled() => return None,
                opened = opened => opened,
            };
            match opened {
                Ok(sink) => drain(job, lookups, from, sink).await,
                Err(reason) => Some(reason),
            }
        }
    }
}
