//! Makes the pipes that use a topic follow its rename. They are paused meanwhile, so that their
//! offsets can move. The pause is stored with the rename, so a second run can end it.

use std::collections::BTreeSet;
use std::time::Duration;

use keld_client::Admin;
use keld_connect::KINDS;
use keld_pipes::{Change, PendingRename, State};
use keld_types::TopicName;

use crate::command_error::{Failure, Outcome};
use crate::flow::{self, FlowGraph};
use crate::groups::pipe_of;
use crate::pipes::Pipes;
use crate::polling::Polling;
use crate::progress_reporter::Monitor;
use crate::topics::fence_reason::lasting_fence;
use crate::topics::topic_id_agreement::agreed_id;
use crate::topics::{consumer_groups, write_fence};

/// Longer than the session of a killed node.
const PAUSE_TIMEOUT: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The pipes that can follow the rename. The check of references names the others.
pub(super) async fn followers(admin: &Admin, from: &TopicName, to: &TopicName) -> BTreeSet<String> {
    let state = Pipes::of(admin).state().await.unwrap_or_default();
    if state.pipes.is_empty() {
        return BTreeSet::new();
    }
    let Ok(graph) = flow::dependencies(admin).await else { return BTreeSet::new() };
    select(&state, &graph, from.as_str(), to.as_str())
}

fn select(state: &State, graph: &FlowGraph, from: &str, to: &str) -> BTreeSet<String> {
    let mut followers = BTreeSet::new();
    for (name, definition) in &state.pipes {
        // A gap is stored under the topic's name.
        let has_gap = state.gaps.get(name).is_some_and(|gaps| gaps.contains_key(from));
        let follows =
            definition.parse(name, KINDS).is_ok_and(|it| it.following_rename(from, to).is_some());
        if follows && !has_gap && state.check_owner(name, None).is_ok() {
            followers.insert(name.clone());
        }
    }

    // The readers stay with a writer that keeps the name, such as a database source.
    let mut writers = graph.inputs_of(("topic", from)).filter(|it| it.kind == "pipe");
    if writers.any(|writer| !followers.contains(&writer.name)) {
        followers.clear();
    }
    followers
}

/// Stops the `followers`. The rename itself refuses one that is still running afterwards.
pub(super) async fn pause(
    admin: &Admin,
    followers: &BTreeSet<String>,
    (from, to): (&TopicName, &TopicName),
) -> Outcome {
    // If the name is taken, the rename is refused.
    if followers.is_empty() || agreed_id(admin, to, false).await?.is_some() {
        return Ok(());
    }
    let Some(id) = agreed_id(admin, from, true).await? else { return Ok(()) };

    let pipes = Pipes::of(admin);
    let state = pipes.state().await?;
    for name in followers {
        // An interrupted run has paused the pipe already.
        let pending = state.progress_of(name).pending_rename;
        let is_paused = state.pipes.get(name).is_some_and(|it| it.is_paused);
        let rename = PendingRename {
            from: from.to_string(),
            to: to.to_string(),
            topic_id: id.to_string(),
            was_paused: is_paused && pending.is_none_or(|it| it.was_paused),
        };
        pipes.change(Change::BeginRename(name.clone(), rename)).await?;
    }

    let polling = Polling::growing(admin, POLL_INTERVAL).within(PAUSE_TIMEOUT);
    while is_any_running(admin, followers, from).await? && polling.wait().await {}
    Ok(())
}

async fn is_any_running(
    admin: &Admin,
    pipes: &BTreeSet<String>,
    topic: &TopicName,
) -> Result<bool, Failure> {
    let state = Pipes::of(admin).state().await?;
    if state.statuses.keys().any(|(pipe, _)| pipes.contains(pipe)) {
        return Ok(true);
    }
    let readers = consumer_groups::find(admin, topic).await?;
    let mut running = readers.iter().filter(|it| it.members > 0 || it.is_running);
    Ok(running.any(|it| pipe_of(it.group.group.as_str()).is_some_and(|pipe| pipes.contains(pipe))))
}

/// Lets the paused pipes continue, with whichever name the topic has now.
pub(super) async fn resume(
    admin: &Admin,
    (from, to): (&TopicName, &TopicName),
    monitor: &mut dyn Monitor,
) -> Outcome {
    let pipes = Pipes::of(admin);
    let state = match pipes.state().await {
        Err(error) if error.is_topic_denied() => return Ok(()),
        state => state?,
    };
    let pending =
        state.pipes.keys().filter_map(|name| Some((name, state.progress_of(name).pending_rename?)));
    let pending: Vec<_> =
        pending.filter(|(_, it)| it.from == from.as_str() && it.to == to.as_str()).collect();
    if pending.is_empty() {
        return Ok(());
    }

    let old_id = agreed_id(admin, from, false).await?.map(|id| id.to_string());
    let has_new = agreed_id(admin, to, false).await?.is_some();
    let fence = write_fence::reason(admin, to).await?;
    if lasting_fence(fence.clone()) != fence {
        // The offsets may not have moved yet. The next run finishes that.
        return Ok(());
    }

    for (name, rename) in pending {
        // A producer may have created the old name again.
        let has_moved = has_new && old_id.as_ref() != Some(&rename.topic_id);
        pipes.change(Change::EndRename { pipe: name.clone(), has_moved }).await?;
        if has_moved {
            monitor.note(&format!("note: pipe {name} now uses {to}"));
        }
    }
    Ok(())
}
