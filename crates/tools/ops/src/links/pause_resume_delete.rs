//! Pauses, resumes and deletes links.

use std::collections::BTreeMap;

use keld_client::{Admin, ConfigOperation, ConfigResource};
use keld_config::link_option;
use keld_links::MIRROR_OPTIONS;

use super::read_link_state::{self, all_brokers};
use crate::command_error::{Failure, Outcome};
use crate::kafka_error_messages::kafka_message;
use crate::shared_reports::Done;
use crate::text_formatting::shell_quote;

pub(super) type Changes = BTreeMap<ConfigResource, Vec<(String, ConfigOperation)>>;

pub(super) async fn alter(admin: &Admin, changes: &Changes) -> Outcome {
    for (resource, result) in admin.alter_configs(changes, false).await? {
        result.map_err(|error| {
            Failure::failed(format!("{}: {}", resource.name, kafka_message(&error)))
        })?;
    }
    Ok(())
}

/// Makes mirror topics writable.
pub(super) async fn end_mirrors(admin: &Admin, topics: impl IntoIterator<Item = &str>) -> Outcome {
    let removals = MIRROR_OPTIONS.map(|name| (name.to_owned(), ConfigOperation::Delete));
    let change = |name| (read_link_state::topic_resource(name), removals.to_vec());
    let changes = topics.into_iter().map(change).collect();
    alter(admin, &changes).await
}

/// Pauses or resumes the mirroring of a cluster link.
pub async fn set_paused(
    admin: &Admin,
    link: &str,
    is_paused: bool,
    dry_run: bool,
) -> Result<Done, Failure> {
    read_link_state::link(admin, link).await?;
    if !dry_run {
        let value = ConfigOperation::Set(is_paused.to_string());
        let change = vec![(link_option(link, "paused"), value)];
        alter(admin, &BTreeMap::from([(all_brokers(), change)])).await?;
    }
    Ok(done(dry_run, if is_paused { "paused" } else { "resumed" }, link))
}

/// Deletes a cluster link. Fails if it still has mirror topics.
pub async fn delete(admin: &Admin, link: &str, dry_run: bool) -> Result<Done, Failure> {
    let options = read_link_state::link(admin, link).await?;
    let mirrors = read_link_state::mirrors(admin).await?;
    let own = mirrors.iter().filter(|(_, of)| *of == link);
    let own: Vec<&str> = own.map(|(name, _)| name.as_str()).collect();
    if !own.is_empty() {
        let quoted = shell_quote(link);
        return Err(Failure::failed(format!("{link} has mirrors: {}", own.join(", "))).with_hint(
            format!("`keld link promote {quoted}` or `failover {quoted}` makes them writable"),
        ));
    }
    if !dry_run {
        let remove = |option: &String| (link_option(link, option), ConfigOperation::Delete);
        let changes = BTreeMap::from([(all_brokers(), options.keys().map(remove).collect())]);
        alter(admin, &changes).await?;
    }
    Ok(done(dry_run, "deleted", link))
}

fn done(dry_run: bool, verb: &str, link: &str) -> Done {
    match dry_run {
        true => Done::new(format!("would have {verb} {link}; nothing was changed")),
        false => Done::new(format!("{verb} {link}")),
    }
}
