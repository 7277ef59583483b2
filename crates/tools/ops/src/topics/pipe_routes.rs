//! Reads the current and the former routes of the cluster's pipes, and changes their histories.

use std::collections::BTreeSet;

use keld_client::Admin;
use keld_connect::KINDS;
use keld_definitions::PIPE_ID_PREFIX;
use keld_pipes::{Change, Pipe, PipeHistory, PipeRoute};
use keld_types::{GroupId, TopicName};

use super::consumer_groups;
use super::group_positions::in_use;
use crate::command_error::{Failure, Outcome};
use crate::groups;
use crate::pipes::Pipes;
use crate::progress_reporter::Monitor;

/// Leaves out the definitions that this user may not read or this version cannot parse, for which the
/// flow graph has notes.
pub(crate) async fn read(admin: &Admin) -> Result<Vec<PipeRoute>, Failure> {
    let state = match Pipes::of(admin).state().await {
        Err(error) if error.is_topic_denied() => return Ok(Vec::new()),
        state => state?,
    };

    let mut histories: Vec<(String, PipeHistory, Option<Pipe>)> =
        state.deleted.into_iter().map(|(key, history)| (key, history, None)).collect();
    for (name, definition) in state.pipes {
        let pipe = definition.parse(&name, KINDS).ok();
        histories.push((name, definition.history, pipe));
    }
    if histories.is_empty() {
        return Ok(Vec::new());
    }

    let live = admin.list_topics(true).await?;
    let live: BTreeSet<&str> = live.iter().map(|it| it.name.as_str()).collect();
    let mut routes = Vec::new();
    for (key, mut history, pipe) in histories {
        let routes_of = |history: &PipeHistory| {
            history.routes(&key, pipe.clone(), &state.classes, KINDS).map_err(|error| {
                Failure::failed(format!("cannot read an earlier definition of pipe {key}: {error}"))
            })
        };
        if let Some(pipe) = &pipe {
            let known = routes_of(&history)?;
            for (from, to) in Box::pin(unnoted_renames(admin, &pipe.name, &known, &live)).await {
                history.rename(&from, &to);
            }
        }
        routes.extend(routes_of(&history)?);
    }
    Ok(routes)
}

/// The possible renames of the inputs of `pipe` by users who could not change it. The pipe's offsets
/// follow a rename, so the new name is among their topics.
async fn unnoted_renames(
    admin: &Admin,
    pipe: &str,
    routes: &[PipeRoute],
    live: &BTreeSet<&str>,
) -> Vec<(String, String)> {
    let mut missing: BTreeSet<&str> = BTreeSet::new();
    for route in routes {
        let inputs = route.pipe.consumed_topics();
        missing.extend(inputs.filter(|it| route.names(it, true).is_disjoint(live)));
    }
    if missing.is_empty() {
        return Vec::new();
    }

    // If this user may not describe the group, a broker counts the pipe as a hidden one.
    let group = GroupId::new(format!("{PIPE_ID_PREFIX}{pipe}"));
    let Ok(lags) = Box::pin(groups::lag(admin, &group)).await else { return Vec::new() };
    let mut renames = Vec::new();
    for partition in &lags.partitions {
        if !routes.iter().any(|it| it.consumes(&partition.topic)) {
            renames.extend(missing.iter().map(|it| ((*it).to_owned(), partition.topic.clone())));
        }
    }
    renames
}

/// Removes the copy `id`, which is `sink:PIPE` or `topic:NAME`, from the former routes of the pipes,
/// so that later erasures do not look there.
pub async fn forget_copy(admin: &Admin, id: &str) -> Outcome {
    let mut routes = Box::pin(read(admin)).await?;
    let topic = match id.split_once(':') {
        Some(("sink", pipe)) => {
            routes.retain(|it| it.pipe.name == pipe && it.sink.is_some());
            None
        }
        Some(("topic", topic)) => {
            routes.retain(|it| it.targets().contains(topic));
            Some(topic)
        }
        _ => {
            let message = format!("--forget-copy {id}: expected sink:PIPE or topic:NAME");
            return Err(Failure::usage(message));
        }
    };

    routes.retain(|it| it.is_former);
    routes.dedup_by(|one, other| one.history == other.history);
    for route in routes {
        let change = Change::ForgetTarget { pipe: route.history, topic: topic.map(str::to_owned) };
        Box::pin(Pipes::of(admin).change(change)).await?;
    }
    Ok(())
}

/// Records the new name in the pipes that have used the topic `from`, so that an erasure still finds
/// their output. It goes before the rename, which can be interrupted.
pub(super) async fn note_rename(
    admin: &Admin,
    from: &TopicName,
    to: &TopicName,
    monitor: &mut dyn Monitor,
) -> Result<(), Failure> {
    let mut routes = Box::pin(read(admin)).await?;
    routes.retain(|route| {
        route.consumes(from.as_str())
            || route.looks_up(from.as_str())
            || route.targets().contains(from.as_str())
            || route.dead_letter_topics().contains(from.as_str())
    });
    routes.dedup_by(|one, other| one.history == other.history);
    // If the name is taken, the rename is refused, and that topic is unrelated.
    if routes.is_empty() || admin.list_topics(true).await?.iter().any(|it| it.name == *to) {
        return Ok(());
    }

    // The change restarts a pipe, and the rename would take its group for an idle one meanwhile.
    for reader in Box::pin(consumer_groups::find(admin, from)).await? {
        let group = &reader.group.group;
        if reader.members > 0 && groups::pipe_of(group.as_str()).is_some() {
            return Err(in_use(group, from));
        }
    }

    for route in routes {
        let pipe = route.pipe.name;
        let change =
            Change::Renamed { pipe: route.history, from: from.to_string(), to: to.to_string() };
        if let Err(failure) = Pipes::of(admin).change(change).await {
            monitor.note(&format!(
                "warning: an erasure will not connect pipe {pipe} with {to}: {}",
                failure.message()
            ));
        }
    }
    Ok(())
}
