//! Renames a topic by copying it, or in place (`docs/design/rename.md`).

mod by_copy;
mod fence_parts;
pub(super) mod in_place;
mod pipes;
pub(super) mod references;
mod views;

use keld_client::Admin;
use keld_config::is_object_topic;
use keld_types::{ErrorCode, TopicName};

use super::{exclusive, relations, write_fence};
use crate::backup::save;
use crate::command_error::Failure;
use crate::progress_reporter::Monitor;
use crate::restore;
use crate::shared_reports::Done;

/// A request to rename a topic.
#[derive(Clone, Debug)]
pub struct RenameRequest {
    /// The topic's name now.
    pub from: TopicName,
    /// The new name.
    pub to: TopicName,
    /// Whether to keep the log and its offsets, instead of copying the records.
    pub is_in_place: bool,
    /// Whether clients may create the old name automatically after a rename in place.
    pub allows_old_name: bool,
    /// Whether the rename may change who has access to the records.
    pub allows_other_acls: bool,
    /// Whether a copy may lack the offsets of groups that this user may not describe.
    pub allows_lost_offsets: bool,
    /// Whether to fail instead of warning if ACLs, pipes or views depend on the old name.
    pub is_strict: bool,
}

/// Renames a topic that has no active consumers, or finishes a rename that was interrupted.
pub async fn rename(
    admin: &Admin,
    request: &RenameRequest,
    monitor: &mut dyn Monitor,
) -> Result<Done, Failure> {
    let RenameRequest { from, to, .. } = request;
    let command = format!("topic rename {from} {to}");
    let steps = async {
        let renamed = Box::pin(run(admin, request, monitor)).await;
        if renamed.is_ok()
            && let Err(failure) = Box::pin(relations::follow_rename(admin, from, to)).await
        {
            monitor.note(&format!(
                "warning: the write fences of the topics that {from} has replaced keep that name: {}",
                failure.message()
            ));
        }
        if renamed.is_ok() {
            Box::pin(views::follow_former_input(admin, from, to, monitor)).await;
        }
        let resumed = Box::pin(views::resume(admin, from, to, monitor)).await;
        let resumed = Box::pin(pipes::resume(admin, (from, to), monitor)).await.and(resumed);
        let hint =
            "run the same command again, or the pipes and SQL views that use the topic stay paused";
        renamed.and_then(|done| resumed.map(|()| done).map_err(|it| it.with_hint(hint)))
    };
    exclusive::run(admin, [from, to], &command, Box::pin(steps)).await
}

async fn run(
    admin: &Admin,
    request: &RenameRequest,
    monitor: &mut dyn Monitor,
) -> Result<Done, Failure> {
    let RenameRequest { from, to, .. } = request;
    if let Some(done) = in_place::resume(admin, from, to).await? {
        return Ok(done);
    }
    let (saved, topic) = match save::describe(admin, from).await {
        Ok(described) => described,
        Err(failure) => return Err(with_rerun_hint(admin, request, failure).await),
    };
    by_copy::check_not_interrupted(from, &saved.configs)?;

    let copies = !request.is_in_place;
    if !copies && let Some(obstacle) = in_place::obstacle(admin, &topic, to).await? {
        return Err(Failure::failed(format!("cannot rename {from} in place: {obstacle}"))
            .with_hint("--by-copy copies the records instead, and numbers them from 0; stop the producers first"));
    }
    let access = references::of_acls(admin, from, to).await;
    let followers = Box::pin(pipes::followers(admin, from, to)).await;
    let users = references::find(admin, from, &followers).await;
    let mut hidden_groups = Vec::new();
    if copies {
        let may_lose = request.allows_lost_offsets;
        hidden_groups.extend(by_copy::check_hidden_groups(admin, from, may_lose).await?);
    }

    // Each finding comes with whether the request allows it.
    let findings = [
        (access, request.allows_other_acls),
        (users, false),
        (hidden_groups, request.allows_lost_offsets),
    ];
    let refused = findings.iter().filter(|(_, is_allowed)| !is_allowed).flat_map(|it| &it.0);
    let refused: Vec<&str> = refused.map(String::as_str).collect();
    if request.is_strict && !refused.is_empty() {
        return Err(Failure::failed(format!("{from} was not renamed: {}", refused.join("; ")))
            .with_hint(
                "change them first, or use --no-strict; --allow-other-acls accepts only other ACLs",
            ));
    }
    if !copies && !request.allows_other_acls {
        let changes = references::changed_access(admin, from, to).await?;
        if !changes.is_empty() {
            return Err(Failure::failed(format!("{from} was not renamed: {}", changes.join("; ")))
                .with_hint("give both names the same ACLs, or add --allow-other-acls"));
        }
    }

    Box::pin(pipes::pause(admin, &followers, (from, to))).await?;
    Box::pin(super::pipe_routes::note_rename(admin, from, to, monitor)).await?;
    Box::pin(views::pause(admin, from, to)).await?;
    let done = if copies {
        Box::pin(by_copy::rename(admin, from, to, monitor)).await?
    } else {
        let switch = in_place::Switch {
            from,
            to,
            fence: write_fence::reason(admin, from).await?,
            blocks_old_name: !request.allows_old_name,
        };
        Box::pin(switch.run(admin, monitor)).await?
    };
    if is_object_topic(&saved.configs) {
        record_name(admin, to, monitor).await;
    }
    for reference in findings.into_iter().flat_map(|(sentences, _)| sentences) {
        monitor.note(&format!("warning: {reference}"));
    }
    Ok(done)
}

/// Puts the new name of an object topic, and its groups' offsets, into the catalog now. The rename
/// is complete, so a failure is only a warning.
async fn record_name(admin: &Admin, topic: &TopicName, monitor: &mut dyn Monitor) {
    if let Err(failure) = Box::pin(restore::flush_catalog(admin, monitor)).await {
        monitor.note(&format!(
            "warning: until the catalog's next update, a restore may lack the name {topic} or its \
             groups' offsets: {}",
            failure.message()
        ));
    }
}

/// Adds a hint to `failure` if only the new name exists, as after a complete rename.
async fn with_rerun_hint(admin: &Admin, request: &RenameRequest, failure: Failure) -> Failure {
    let RenameRequest { from, to, .. } = request;
    let names = [from.clone(), to.clone()];
    let Ok(described) = admin.describe_topics(&names).await else { return failure };
    match (described.get(from), described.get(to)) {
        (Some(Err(error)), Some(Ok(_))) if error.code == ErrorCode::UNKNOWN_TOPIC_OR_PARTITION => {
            failure.with_hint(format!("{to} exists, so an earlier run may have renamed it already"))
        }
        _ => failure,
    }
}
