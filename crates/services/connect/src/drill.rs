//! Tries on one node of a standby whether the mirrored pipes would start, and changes nothing
//! (`docs/design/failover.md#drill`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, StreamExt as _};
use keld_pipes::{Pipe, PipeDirection, State, Term};
use keld_transport::timer;

use crate::config_store::PipeStore;
use crate::connector_traits::SinkContext;
use crate::connector_types::KINDS;
use crate::pipe_error::PipeError;
use crate::pipe_owner_acls::{OwnerPermissions, PipeAuthorizer};
use crate::postgres::PgConfig;
use crate::postgres_admin::PostgresPipe;
use crate::sink_positions::TopicOrigins;
use crate::term_fence::TermFence;
use crate::worker::{restricted, wanted};
use crate::worker_context::WorkerContext;
use crate::{file_placement, http_server, sinks};

/// How long the other system of one pipe may take.
const PIPE_TIMEOUT: Duration = Duration::from_secs(10);

/// How many pipes are tried at once.
const CONCURRENCY_MAX: usize = 32;

/// Tries each pipe in the topic `mirror` that would run on this node. Returns their names, each with
/// the reason why it would not start.
pub async fn drill_pipes(
    worker: &WorkerContext,
    authorizer: &Arc<dyn PipeAuthorizer>,
    (mirror, source): (&str, &str),
) -> Result<BTreeMap<String, Option<String>>, PipeError> {
    let mut theirs = PipeStore::of_topic(&worker.client, mirror);
    theirs.catch_up(Duration::ZERO).await?;
    let mut own = PipeStore::without_statuses(&worker.client);
    own.catch_up(Duration::ZERO).await?;
    let cluster = worker.client.refresh_topics([], false).await?.cluster_id.clone();
    let state = theirs.state();
    let term = own.state().next_term(&cluster.unwrap_or_default(), (source, state));

    let mut trials = Vec::new();
    for name in wanted(state, &worker.name).into_keys() {
        let trial = try_pipe(worker, authorizer, (state, name), term.clone());
        trials.push(Box::pin(async move { (name.clone(), trial.await.err()) }));
    }
    Ok(stream::iter(trials).buffer_unordered(CONCURRENCY_MAX).collect().await)
}

/// The error has none of the pipe's secrets.
async fn try_pipe(
    worker: &WorkerContext,
    authorizer: &Arc<dyn PipeAuthorizer>,
    (state, name): (&State, &str),
    term: Term,
) -> Result<(), String> {
    let Some(definition) = state.pipes.get(name) else { return Ok(()) };
    let declared = definition.parse(name, KINDS).map_err(|error| error.to_string())?;
    let permissions = Arc::new(OwnerPermissions::new(authorizer, state.owners.get(name)));
    permissions.check_all(&declared, &state.classes).map_err(|error| error.to_string())?;

    let worker = restricted(worker.clone(), &permissions);
    let secrets = worker.secrets.clone();
    let resolve = move || secrets.resolve(&declared, &permissions);
    let pipe = worker.env.block("read a pipe's secrets", resolve).await;
    let pipe = Arc::new(pipe.ok_or("the node is stopping")?.map_err(|error| error.to_string())?);

    let clock = &*worker.env.clock;
    let reached = Box::pin(reach(&worker, &pipe, term));
    match timer::until(clock, clock.monotonic() + PIPE_TIMEOUT, reached).await {
        Ok(reached) => reached.map_err(|error| pipe.redact(&error.to_string())),
        Err(_) => Err(format!("the other system does not respond in {} s", PIPE_TIMEOUT.as_secs())),
    }
}

/// Reads from the system that `pipe` reads or writes.
async fn reach(worker: &WorkerContext, pipe: &Arc<Pipe>, term: Term) -> Result<(), PipeError> {
    let options = pipe.options();
    if let Some(database) = PostgresPipe::of(pipe) {
        let config = PgConfig::new(&worker.folders, options)?;
        let problems = database.check_with(&worker.env, &config).await?;
        if !problems.errors.is_empty() {
            return Err(PipeError::config(problems.errors.join("; ")));
        }
    }
    if let PipeDirection::In { kind, .. } = &pipe.way {
        return match kind.name {
            "file" => file_placement::check_directories(worker, options).await,
            "http" | "otlp" => options.list("listen").try_for_each(|text| {
                http_server::listener(text, "https", worker.https.as_ref()).map(drop)
            }),
            _ => Ok(()),
        };
    }

    let fence = TermFence::of_drill(&worker.client, pipe, term);
    let ctx = SinkContext {
        worker: worker.clone(),
        pipe: Arc::clone(pipe),
        options: options.clone(),
        origins: Arc::new(TopicOrigins { fence, ..TopicOrigins::default() }),
        tables: Arc::default(),
    };
    match pipe.kind().name {
        "file" => sinks::file::probe(ctx).await,
        "http" => sinks::http::probe(ctx).await,
        "objects" => sinks::objects::probe(ctx).await,
        "opensearch" => sinks::opensearch::probe(ctx).await,
        "postgres" => sinks::postgres::probe(ctx).await,
        "table" => sinks::iceberg::probe(ctx).await,
        _ => Ok(()),
    }
}
