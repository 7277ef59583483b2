//! Sets the configs that an application needs on its own topics, also on those that exist already.
//!
//! A config that the user has set on a topic is never changed. A cluster may refuse the change,
//! which is only logged, because most applications never reach the cluster's defaults.

use keld_client::{
    Admin, Client, ClientError, ConfigEntry, ConfigOperation, ConfigResource, ConfigResourceType,
};
use keld_types::TopicName;
use std::collections::BTreeMap;

/// Config names and values by topic.
pub(super) type RequiredConfigs = BTreeMap<TopicName, Vec<(&'static str, String)>>;

/// `retentions` holds the values of `retention.ms` that come from the library, not from the user.
pub(super) async fn apply(
    client: &Client,
    required: RequiredConfigs,
    retentions: &BTreeMap<TopicName, String>,
) {
    if let Err(error) = try_apply(client, required, retentions).await {
        tracing::warn!(%error, "internal topics keep their limits on record size and retention");
    }
}

async fn try_apply(
    client: &Client,
    required: RequiredConfigs,
    retentions: &BTreeMap<TopicName, String>,
) -> Result<(), ClientError> {
    let admin = Admin::new(client.clone());
    let resource = |name: &TopicName| ConfigResource::new(ConfigResourceType::Topic, name.as_str());
    let resources: Vec<ConfigResource> = required.keys().map(resource).collect();
    let mut described = admin.describe_configs(&resources, false, false).await?;

    let mut changes = BTreeMap::new();
    for (resource, (topic, configs)) in resources.into_iter().zip(required) {
        let entries = match described.remove(&resource) {
            Some(Ok(entries)) => entries,
            Some(Err(error)) => {
                let what = format!("describing the configs of topic {}", resource.name);
                return Err(ClientError::Api { what, error });
            }
            None => continue,
        };

        // Unlimited retention may be the user's choice, so it is never lowered.
        let is_trimmed = configs.iter().any(|(name, _)| *name == "retention.ms");
        let is_unlimited = |entry: &ConfigEntry| {
            entry.name == "retention.ms" && entry.value.as_deref() == Some("-1")
        };
        if let Some(retention) = retentions.get(&topic)
            && !is_trimmed
            && entries.iter().any(is_unlimited)
        {
            tracing::warn!(%topic, "the changelog never shrinks: set its `retention.ms` to {retention}");
        }

        for (name, value) in configs {
            let is_outdated = |entry: &ConfigEntry| match name {
                "retention.ms" => entry.value.as_deref() == retentions.get(&topic).map(|it| &**it),
                _ => must_change(entry, &value),
            };
            if entries.iter().any(|entry| entry.name == name && is_outdated(entry)) {
                let change = (name.to_owned(), ConfigOperation::Set(value));
                changes.entry(resource.clone()).or_insert_with(Vec::new).push(change);
            }
        }
    }

    for (resource, altered) in admin.alter_configs(&changes, false).await? {
        let what = format!("setting the configs of topic {}", resource.name);
        altered.map_err(|error| ClientError::Api { what, error })?;
    }
    Ok(())
}

/// Whether `entry` is a default that differs from `required`. A numeric limit is only raised.
fn must_change(entry: &ConfigEntry, required: &str) -> bool {
    let current = entry.value.as_deref().unwrap_or_default();
    !entry.is_topic_override()
        && match (current.parse::<i64>(), required.parse::<i64>()) {
            (Ok(current), Ok(required)) => current < required,
            _ => current != required,
        }
}
