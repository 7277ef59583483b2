//! Skips the schema IDs that a lost source may have assigned, after a failover of `_schemas`.

use std::collections::BTreeMap;

use keld_client::Admin;
use keld_links::has_epochs_of_mirrors;
use keld_registry::TOPIC;
use keld_types::TopicName;

use super::read_link_state::{Mirrors, filter};
use crate::command_error::Failure;

/// Skips the IDs. Returns a warning if that fails.
pub(super) async fn skip(admin: &Admin) -> Option<String> {
    let cause = match keld_registry::skip_schema_ids(admin.client()).await {
        Ok(true) => return None,
        Ok(false) => "other writes came first".to_owned(),
        Err(error) => error.to_string(),
    };
    Some(format!(
        "warning: a new schema may get the ID of a lost one, so run the failover again: {cause}"
    ))
}

/// Whether an earlier run of a failover of the topics `named` may have made `_schemas` writable. It may have been
/// interrupted before it skipped the IDs, and skipping them twice does no harm.
pub(super) async fn was_failed_over(
    admin: &Admin,
    named: &[TopicName],
    options: &BTreeMap<String, String>,
    mirrors: &Mirrors,
) -> Result<bool, Failure> {
    let name = TopicName::new(TOPIC);
    let is_selected = filter(options, "topics").has(TOPIC)
        && options.get("prefix").is_none_or(|it| it.trim().is_empty())
        && (named.is_empty() || named.contains(&name));
    if !is_selected || mirrors.contains_key(&name) {
        return Ok(false);
    }

    let metadata = admin.client().refresh_topics([name.clone()], false).await?;
    let first = metadata.topics.get(&name).and_then(|topic| topic.partitions.first());
    Ok(first.is_some_and(|it| has_epochs_of_mirrors(it.leader_epoch)))
}
