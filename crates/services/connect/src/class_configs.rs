//! Keeps the configs of an existing topic in line with its event class, except those of the user.

use std::time::Duration;

use keld_client::{
    Admin, ClientError, ConfigEntry, ConfigOperation, ConfigResource, ConfigResourceType,
};
use keld_pipes::class_topics::{ClassTopic, ConfigOrigin, Configs};
use keld_pipes::{Change, Class, Classes};
use keld_security::acl::AclOperation;

use crate::config_store::PipeStore;
use crate::output_topics::{MAX_MESSAGE_BYTES, RECORD_BYTES_MAX};
use crate::pipe_error::PipeError;
use crate::pipe_owner_acls::OwnerPermissions;

/// The values of [`ConfigEntry::source`] for a topic's own config, and for a built-in default.
const TOPIC_SOURCE: i8 = 1;
const DEFAULT_SOURCE: i8 = 5;

/// The configs of one output topic.
pub(crate) struct ClassConfigs<'a> {
    pub(crate) admin: &'a Admin,
    pub(crate) permissions: &'a OwnerPermissions,
    pub(crate) topic: &'a str,
}

impl ClassConfigs<'_> {
    /// Gives the topic those configs of `class` that the user has not set. Returns a warning if one
    /// of the user's promises less.
    pub(crate) async fn apply(&self, class: &Class) -> Result<Option<String>, PipeError> {
        let brokers = self.admin.describe_cluster(false).await?.brokers.len();
        let mut wanted = class.of_topic(brokers);
        let built_in = Classes::default().get(&class.name).of_topic(brokers);
        let topic = self.read().await?;

        // The user of `keld pipe run` need not have access to the store.
        let mut store = PipeStore::without_statuses(self.admin.client());
        let is_readable = match store.catch_up(Duration::ZERO).await {
            Err(error) if error.is_topic_denied() => false,
            read => read.map(|_| true)?,
        };
        let stored = store.state().class_topics.get(self.topic).cloned();
        let assumed = topic.sets_all(&wanted).then_some(&built_in);
        let changes =
            topic.changes(&wanted, stored.as_ref().or(assumed).unwrap_or(&Configs::new()));
        self.set(&changes).await?;

        // After the change, so that an interruption leaves the old values with the class.
        let is_implied = stored.as_ref().or(assumed) == Some(&wanted);
        if is_readable && !is_implied && !topic.0.is_empty() {
            let change = Change::ClassTopic(self.topic.to_owned(), wanted.clone());
            let no_connectors = keld_pipes::ConnectorTypes { sources: &[], sinks: &[] };
            if let Err(error) = store.change_as(&change, no_connectors, None).await {
                tracing::warn!(topic = self.topic, %error, "the topic may not follow later changes of its class");
            }
        }

        wanted.retain(|name, _| !changes.contains_key(name));
        Ok(topic.shortfall(self.topic, &wanted))
    }

    /// Lets an existing topic take the largest records that a pipe writes, unless it has a limit of its
    /// own. Without the permission, the status names the limit once a record exceeds it.
    pub(crate) async fn allow_large_records(&self) -> Result<(), ClientError> {
        let is_too_low =
            self.read().await?.0.get(MAX_MESSAGE_BYTES).is_some_and(|(bytes, origin)| {
                *origin != ConfigOrigin::Topic
                    && bytes.parse().is_ok_and(|it: usize| it < RECORD_BYTES_MAX)
            });
        let raised = Configs::from([(MAX_MESSAGE_BYTES.to_owned(), RECORD_BYTES_MAX.to_string())]);
        if is_too_low && let Err(error) = self.set(&raised).await {
            tracing::info!(topic = self.topic, %error, "cannot raise max.message.bytes");
        }
        Ok(())
    }

    /// The topic's configs, which are none if the user may not describe them.
    pub(crate) async fn read(&self) -> Result<ClassTopic, ClientError> {
        let described = self.admin.describe_configs(&[self.resource()], false, false).await?;
        let config = |entry: ConfigEntry| {
            let origin = match entry.source {
                TOPIC_SOURCE => ConfigOrigin::Topic,
                DEFAULT_SOURCE => ConfigOrigin::Default,
                _ => ConfigOrigin::Broker,
            };
            Some((entry.name, (entry.value?, origin)))
        };
        Ok(ClassTopic(described.into_values().flatten().flatten().filter_map(config).collect()))
    }

    fn resource(&self) -> ConfigResource {
        ConfigResource::new(ConfigResourceType::Topic, self.topic)
    }

    pub(crate) async fn set(&self, configs: &Configs) -> Result<(), PipeError> {
        if configs.is_empty() {
            return Ok(());
        }
        self.permissions.check(AclOperation::AlterConfigs, self.topic)?;

        let changes: Vec<_> = configs
            .iter()
            .map(|(name, value)| (name.clone(), ConfigOperation::Set(value.clone())))
            .collect();
        let results = self.admin.alter_configs(&[(self.resource(), changes)].into(), false).await?;
        let what = format!("changing the configuration of topic {}", self.topic);
        let error = results.into_values().find_map(Result::err);
        error.map_or(Ok(()), |error| Err(ClientError::Api { what, error }.into()))
    }
}
