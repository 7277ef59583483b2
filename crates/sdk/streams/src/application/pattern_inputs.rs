//! Finds the topics of the cluster that match a topology's patterns.

use super::{ApplicationError, GroupProtocol, Settings};
use crate::topology_graph::Plan;
use keld_client::{Client, ClusterMetadata};

/// Replaces the patterns of `plan` with the topics that match them now.
pub(super) async fn expand(
    client: &Client,
    plan: &mut Plan,
    settings: &Settings,
) -> Result<(), ApplicationError> {
    if plan.patterns.is_empty() {
        return Ok(());
    }
    if settings.protocol == GroupProtocol::Streams {
        let reason = "topic patterns need `GroupProtocol::Classic`, because a streams group \
                      rejects a change of its input topics";
        return Err(ApplicationError::Topics(reason.to_owned()));
    }
    let metadata = client.refresh_all().await?;
    plan.expand_patterns(&candidates(&metadata, settings)).map_err(ApplicationError::Topics)
}

/// Fails if a topic has begun to match a pattern since the start.
pub(super) async fn check(
    client: &Client,
    plan: &Plan,
    settings: &Settings,
) -> Result<(), ApplicationError> {
    if plan.patterns.is_empty() {
        return Ok(());
    }
    // After a failed refresh, the next check finds the topic.
    let Ok(metadata) = client.refresh_all().await else { return Ok(()) };
    match candidates(&metadata, settings).into_iter().find(|name| plan.lacks_match(name)) {
        Some(topic) => Err(ApplicationError::TopicAdded { topic: topic.to_owned() }),
        None => Ok(()),
    }
}

/// The topics that are internal to neither the cluster nor the application.
fn candidates<'m>(metadata: &'m ClusterMetadata, settings: &Settings) -> Vec<&'m str> {
    let is_own = |name: &str| {
        let suffixes = ["-changelog", "-repartition", "-dead-letters"];
        let rest = name.strip_prefix(&*settings.application).unwrap_or_default();
        settings.dead_letters.as_deref() == Some(name)
            || rest.starts_with('-') && suffixes.iter().any(|suffix| rest.ends_with(suffix))
    };
    let topics = metadata.topics.values().filter(|topic| !topic.is_internal);
    topics.map(|topic| topic.name.as_str()).filter(|name| !is_own(name)).collect()
}
