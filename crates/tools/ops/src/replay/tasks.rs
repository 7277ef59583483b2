//! Gives a pipe its task in a replay, and waits for the result. Only the pipe has the destination's
//! credentials, so it does the work, as in a redrive.

use keld_client::Admin;
use keld_connect::replay::committed_offsets;
use keld_pipes::replay::{ReplayScope, ReplayStage, ReplayTask};
use keld_pipes::{Change, RedriveRequest, State};
use keld_types::GroupId;

use super::positions::{StageWait, partition};
use super::report::pipe_failure;
use crate::command_error::{Failure, Outcome};
use crate::pipes::Pipes;
use crate::progress_reporter::{Monitor, PhaseProgress};

/// The request with which `pipe` has got its task in the replay `id`.
pub(super) fn request_of<'a>(state: &'a State, pipe: &str, id: &str) -> Option<&'a RedriveRequest> {
    let is_own = |it: &&RedriveRequest| {
        it.replay.as_ref().and_then(ReplayTask::scope).is_some_and(|scope| scope.id == id)
    };
    state.redrives.get(pipe).filter(is_own)
}

/// The group in which the pipe of `stage` commits the progress of its task.
fn progress_group(stage: &ReplayStage) -> String {
    format!("{}/errors.redrive", stage.group)
}

/// Stores `task` for `pipe`, and returns the request's ID.
async fn submit(admin: &Admin, pipe: &str, task: ReplayTask) -> Result<i64, Failure> {
    let pipes = Pipes::of(admin);
    let previous = pipes.state().await?.redrives.remove(pipe);
    // An interrupted preview can have left its question.
    let previous = match previous {
        Some(request) if request.is_pending && !request.is_exclusive() => {
            Some(cancel(admin, pipe, request).await?)
        }
        previous => previous,
    };

    let request = Box::new(RedriveRequest::of_replay(task, previous.as_ref()));
    let id = request.id;
    if !pipes.change(Change::Redrive { pipe: pipe.to_owned(), request }).await? {
        return Err(Failure::failed(format!(
            "pipe {pipe} is busy with a redrive or another replay"
        ))
        .with_hint("run the command again when that has ended"));
    }
    Ok(id)
}

/// Ends the pending `request` of `pipe`, and returns it as it is stored then.
pub(super) async fn cancel(
    admin: &Admin,
    pipe: &str,
    request: RedriveRequest,
) -> Result<RedriveRequest, Failure> {
    let ended =
        RedriveRequest { is_pending: false, error: Some("it was cancelled".to_owned()), ..request };
    let request = Box::new(ended.clone());
    Pipes::of(admin).change(Change::Redrive { pipe: pipe.to_owned(), request }).await?;
    Ok(ended)
}

/// The request `id` once it has ended, or `None` while it is pending.
async fn result(admin: &Admin, pipe: &str, id: i64) -> Result<Option<RedriveRequest>, Failure> {
    let failed = |reason: &str| {
        Err(Failure::failed(format!("pipe {pipe} cannot take part in the replay: {reason}")))
    };
    match Pipes::of(admin).state().await?.redrives.remove(pipe).filter(|it| it.id == id) {
        Some(request) if request.is_pending => Ok(None),
        Some(RedriveRequest { error: Some(error), .. }) => failed(&error),
        // An earlier release stores a result without the task, which it does not know.
        Some(RedriveRequest { replay: None, .. }) => failed("its node runs an earlier release"),
        Some(request) => Ok(Some(request)),
        None => failed("another command has replaced its request"),
    }
}

/// Sets the row identities of `sinks`, which keep running.
pub(super) async fn inspect(admin: &Admin, sinks: Vec<&mut ReplayStage>) -> Outcome {
    let mut ids = Vec::new();
    for sink in &sinks {
        ids.push(submit(admin, &sink.name, ReplayTask::Inspect(sink.inputs.clone())).await?);
    }
    for (sink, id) in sinks.into_iter().zip(ids) {
        let mut wait = StageWait::new(admin, sink);
        let identities = loop {
            match result(admin, &sink.name, id).await? {
                Some(request) => break request.identities,
                None => wait.wait().await?,
            }
        };
        sink.identities = identities;
    }
    Ok(())
}

/// Resumes the paused pipe of `stage` with `task`, unless it has that already, and waits for it.
pub(super) async fn run(
    admin: &Admin,
    stage: &ReplayStage,
    scope: &ReplayScope,
    task: fn(ReplayScope) -> ReplayTask,
    monitor: &mut dyn Monitor,
) -> Outcome {
    let mut scope = scope.clone();
    scope.offsets.retain(|topic, _| stage.inputs.contains(topic));
    let (pipes, name) = (Pipes::of(admin), &stage.name);
    // The task is stored first, so that the pipe does it before it consumes anything.
    let stored = request_of(&pipes.state().await?, name, &scope.id).map(|it| it.id);
    let id = match stored {
        Some(id) => id,
        None => submit(admin, name, task(scope.clone())).await?,
    };
    pipes.change(Change::Resume(name.clone())).await?;

    let group = progress_group(stage);
    let mut wait = StageWait::new(admin, stage);
    monitor.start_phase();
    loop {
        if result(admin, name, id).await?.is_some() {
            return forget_progress(admin, stage).await;
        }

        let reached =
            committed_offsets(admin.client(), &group, &stage.inputs).await.map_err(pipe_failure)?;
        let (mut done, mut total) = (0, 0);
        for (topic, ranges) in &scope.offsets {
            for (index, range) in ranges {
                let next =
                    reached.get(&partition(topic, *index)).filter(|it| it.metadata == scope.id);
                done += next.map_or(0, |it| {
                    it.offset.get().clamp(range.start, range.end).abs_diff(range.start)
                });
                total += range.end.abs_diff(range.start);
            }
        }
        monitor.progress(PhaseProgress { label: "replaying", done, total, bytes: None });
        wait.wait().await?;
    }
}

/// Deletes the offsets of an ended task, which other commands would take for those of a reader that
/// lags.
pub(super) async fn forget_progress(admin: &Admin, stage: &ReplayStage) -> Outcome {
    let group = progress_group(stage);
    let reached =
        committed_offsets(admin.client(), &group, &stage.inputs).await.map_err(pipe_failure)?;
    let partitions: Vec<_> = reached.into_keys().collect();
    if !partitions.is_empty() {
        let deleted = admin.delete_group_offsets(&GroupId::new(group), &partitions).await?;
        deleted.into_values().collect::<Result<(), _>>()?;
    }
    Ok(())
}
