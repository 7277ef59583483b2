//! Runs one pipe on one node, and restarts it with exponential backoff after a failure.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use keld_client::{ConsumerConfig, RebalanceEvent};
use keld_pipes::{PipeDirection, RestartBackoff, TOPIC};
use keld_transport::timer;
use keld_types::TopicName;
use tokio_util::sync::CancellationToken;

use crate::connector_traits::{SinkContext, Source, SourceContext, SourceFuture};
use crate::connector_types::{sink, source};
use crate::lookup_table_loader::Lookups;
use crate::pipe_context::{LEAVE_TIMEOUT, PipeContext, join};
use crate::sink_runner::drain;
use crate::source_writer::SourceWriter;
use crate::task_scope::TaskScope;
use crate::worker_context::WorkerContext;

/// The poll timeout of the consumer whose group membership elects the one node that runs a source.
const POLL_TIMEOUT: Duration = Duration::from_secs(1);

/// Runs and restarts a pipe until it is cancelled.
pub(crate) async fn supervise(job: PipeContext) {
    let clock = Arc::clone(&job.place.env.clock);
    let mut restarts = RestartBackoff::default();
    while !job.end.is_cancelled() {
        let began = clock.monotonic();
        let scope = TaskScope::default();
        let place = WorkerContext { env: scope.env(&job.place.env), ..job.place.clone() };
        let job = PipeContext { place, ..job.clone() };
        // A source with listeners runs only once they are bound, so that clients can connect.
        match has_listeners(&job) {
            true => job.report.is("waiting", "opening the listeners"),
            false => job.report.is("running", ""),
        }
        let ended = AssertUnwindSafe(once(&job)).catch_unwind().await;
        drop(scope);
        let reason = match ended {
            Ok(None) => return,
            Ok(Some(reason)) => reason,
            Err(_panic) => "internal error: see the node's log".to_owned(),
        };
        let pause = restarts.failed(clock.monotonic() - began);
        let seconds = pause.as_secs();
        tracing::warn!(pipe = job.pipe.name, reason, "pipe failed: restarting in {seconds} s");
        job.report.is("failed", &reason);
        tokio::select! {
            () = job.end.cancelled() => return,
            () = timer::sleep(&*clock, pause) => job.report.restarted(),
        }
    }
}

fn has_listeners(job: &PipeContext) -> bool {
    let PipeDirection::In { kind, .. } = &job.pipe.way else { return false };
    kind.settings.iter().any(|setting| setting.name == "listen")
}

/// Runs a pipe once. Returns the error if it failed, or `None` if it was cancelled.
async fn once(job: &PipeContext) -> Option<String> {
    let lookups = Arc::new(Lookups::new(&job.pipe));
    tokio::select! {
        biased;
        Err(reason) = lookups.keep(&job.place.client) => Some(reason),
        ended = carry(job, &lookups) => ended,
    }
}

async fn carry(job: &PipeContext, lookups: &Arc<Lookups>) -> Option<String> {
    match &job.pipe.way {
        PipeDirection::In { kind, options, .. } => {
            let Some(source) = source(kind) else {
                return Some(format!("unknown connector type {}", kind.name));
            };
            let writer = Arc::new(SourceWriter::new(job, lookups));
            let PipeContext { place, pipe, report, .. } = job.clone();
            let ctx = SourceContext { place, pipe, options: options.clone(), writer, report };
            if source.is_single_node {
                return run_as_leader(source, ctx, &job.end).await;
            }
            tokio::select! {
                biased;
                () = job.end.cancelled() => None,
                Err(reason) = (source.run)(ctx) => Some(reason),
            }
        }
        PipeDirection::Out { from, kind, options } => {
            let Some(sink) = sink(kind) else {
                return Some(format!("unknown connector type {}", kind.name));
            };
            let (place, pipe) = (job.place.clone(), Arc::clone(&job.pipe));
            let ctx = SinkContext { place, pipe, options: options.clone() };
            let opened = async {
                lookups.ready().await;
                (sink.open)(ctx).await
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

/// Runs a source that only one node may run at a time, for as long as this node is the leader. The
/// leader is the member of the pipe's consumer group that is assigned the only partition of
/// `__keld_pipes`.
async fn run_as_leader(
    source: Source,
    ctx: SourceContext,
    end: &CancellationToken,
) -> Option<String> {
    let (topics, config) = ([TopicName::new(TOPIC)], ConsumerConfig::default());
    let mut consumer = match join(&ctx.place.client, &ctx.pipe, topics, config) {
        Ok(consumer) => consumer,
        Err(error) => return Some(error.to_string()),
    };
    ctx.report.is("waiting", "another node runs the pipe");
    let mut running: Option<SourceFuture> = None;
    let ended = loop {
        let run = async {
            match &mut running {
                Some(run) => run.await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            () = end.cancelled() => break None,
            Err(reason) = run => break Some(reason),
            polled = consumer.poll(POLL_TIMEOUT) => {
                if let Err(error) = polled {
                    break Some(error.to_string());
                }
            }
        }
        for event in consumer.take_events() {
            running = None;
            if let RebalanceEvent::Assigned(partitions) = event {
                // The partition serves only for leader election.
                consumer.pause(&partitions).ok();
                running = Some((source.run)(ctx.clone()));
            }
        }
        match running {
            Some(_) => ctx.report.is("running", ""),
            None => ctx.report.is("waiting", "another node runs the pipe"),
        }
    };
    drop(running);
    // Leave the group, so that failover need not wait for the session timeout.
    consumer.close(LEAVE_TIMEOUT).await.ok();
    ended
}
