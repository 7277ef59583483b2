//! Renames a topic: in place if the cluster and the user's permissions allow it, or else by copying
//! (`docs/design/rename.md`).

mod by_copy;
pub(super) mod in_place;
mod references;

use keld_client::Admin;
use keld_types::TopicName;

use super::{consumer_groups, write_fence};
use crate::backup::save;
use crate::command_error::Failure;
use crate::progress_reporter::Monitor;
use crate::shared_reports::Done;

/// A request to rename a topic.
#[derive(Clone, Debug)]
pub struct RenameRequest {
    /// The topic's name now.
    pub from: TopicName,
    /// The new name.
    pub to: TopicName,
    /// Whether to copy the records even if the topic could be renamed in place.
    pub by_copy: bool,
    /// Whether to stop the brokers from creating the old name automatically.
    pub blocks_old_name: bool,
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
    if let Some(done) = in_place::resume(admin, from, to, monitor).await? {
        return Ok(done);
    }
    let (saved, topic) = save::describe(admin, from).await?;
    by_copy::check_not_interrupted(from, &saved.configs)?;

    let obstacle = match request.by_copy {
        true => None,
        false => in_place::obstacle(admin, &topic, to).await?,
    };
    if let Some(obstacle) = obstacle.as_ref().filter(|_| request.blocks_old_name) {
        return Err(Failure::failed(format!("cannot block the name {from}: {obstacle}"))
            .with_hint("leave out --block-old-name"));
    }
    let copies = request.by_copy || obstacle.is_some();
    let mut references = references::find(admin, from, to).await;
    if copies {
        references.extend(consumer_groups::hidden_groups_warning(admin, from).await?);
    }
    if request.is_strict && !references.is_empty() {
        return Err(Failure::failed(format!("{from} was not renamed: {}", references.join("; ")))
            .with_hint("change them first, or leave out --strict"));
    }

    let done = if copies {
        if let Some(obstacle) = obstacle {
            monitor.note(&format!(
                "note: the records are copied, because {from} cannot be renamed in place: {obstacle}"
            ));
        }
        Box::pin(by_copy::rename(admin, from, to, monitor)).await?
    } else {
        let switch = in_place::Switch {
            from,
            to,
            fence: write_fence::reason(admin, from).await?,
            blocks_old_name: request.blocks_old_name,
        };
        Box::pin(switch.run(admin, monitor)).await?
    };
    for reference in references {
        monitor.note(&format!("warning: {reference}"));
    }
    Ok(done)
}
