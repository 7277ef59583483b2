//! Creates the output topics of pipes with the configs of their event classes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, PoisonError};

use keld_client::{
    Admin, Client, ClientError, ConfigOperation, ConfigResource, ConfigResourceType, NewTopic,
};
use keld_pipes::Class;
use keld_types::{ErrorCode, TopicName};

/// Creates a topic. Returns false if it already exists.
pub(crate) async fn create(admin: &Admin, new: NewTopic) -> Result<bool, ClientError> {
    let name = new.name.clone();
    match admin.create_topics(&[new], false).await?.remove(&name) {
        Some(Err(error)) if error.code == ErrorCode::TOPIC_ALREADY_EXISTS => Ok(false),
        Some(Err(error)) => Err(ClientError::Api { what: format!("creating topic {name}"), error }),
        _ => Ok(true),
    }
}

/// Creates output topics on demand, and remembers those that are ready.
#[derive(Debug)]
pub(crate) struct Topics {
    admin: Admin,
    known: Mutex<BTreeSet<String>>,
}

impl Topics {
    pub(crate) fn new(client: &Client) -> Self {
        Self { admin: Admin::new(client.clone()), known: Mutex::default() }
    }

    /// Whether `ensure` has already succeeded for this topic.
    pub(crate) fn has(&self, name: &str) -> bool {
        self.known.lock().unwrap_or_else(PoisonError::into_inner).contains(name)
    }

    /// Creates a topic if it is missing. If `is_of_class`, an existing topic is also updated to the
    /// class's configs.
    pub(crate) async fn ensure(
        &self,
        name: &str,
        class: &Class,
        is_of_class: bool,
    ) -> Result<(), ClientError> {
        let topic = TopicName::new(name);
        let brokers = self.admin.describe_cluster(false).await?.brokers.len();
        let configs = class.of_topic(brokers);
        // One replica more than `min.insync.replicas`, to tolerate one failed broker.
        let replicas = match class.replicas_min {
            ..2 => None,
            least => i16::try_from(brokers.min(usize::from(least) + 1)).ok(),
        };
        let new = NewTopic {
            replication_factor: replicas,
            configs: configs.clone(),
            ..NewTopic::new(topic.clone())
        };
        let is_new = create(&self.admin, new).await?;
        if is_of_class && !is_new {
            self.set(name, configs).await?;
        }
        // Wait until the topic appears in the metadata.
        self.admin.client().topic(&topic, true).await?;
        self.known.lock().unwrap_or_else(PoisonError::into_inner).insert(name.to_owned());
        Ok(())
    }

    async fn set(&self, name: &str, configs: BTreeMap<String, String>) -> Result<(), ClientError> {
        let topic = ConfigResource::new(ConfigResourceType::Topic, name);
        let described =
            self.admin.describe_configs(std::slice::from_ref(&topic), false, false).await?;
        let there = described.into_values().flatten().flatten();
        let there: BTreeMap<String, Option<String>> =
            there.map(|entry| (entry.name, entry.value)).collect();
        let changes: Vec<(String, ConfigOperation)> = configs
            .into_iter()
            .filter(|(name, value)| there.get(name).is_some_and(|it| it.as_ref() != Some(value)))
            .map(|(name, value)| (name, ConfigOperation::Set(value)))
            .collect();
        if changes.is_empty() {
            return Ok(());
        }
        let altered = self.admin.alter_configs(&[(topic, changes)].into(), false).await?;
        match altered.into_values().find_map(Result::err) {
            None => Ok(()),
            Some(error) => Err(ClientError::Api {
                what: format!("changing the configuration of topic {name}"),
                error,
            }),
        }
    }
}
