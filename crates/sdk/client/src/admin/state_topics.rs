//! Creates the compacted topics in which services keep their state.

use keld_types::ErrorCode;

use super::{Admin, NewTopic};
use crate::ClientError;

/// The replication factor of a state topic, if the cluster has enough brokers.
const REPLICAS: usize = 3;

impl Admin {
    /// Creates `topic` with one compacted partition, unless it exists. It gets three replicas, or
    /// one per broker in a smaller cluster, also if a broker is down. Its other configs are kept.
    pub async fn create_state_topic(&self, topic: NewTopic) -> Result<(), ClientError> {
        let running = self.describe_cluster(false).await?.brokers.len();

        // Two replicas satisfy the usual minimum ISR, so the third may be on a fenced broker. The
        // controller refuses that if there is none.
        if running == REPLICAS - 1 && self.create_compacted(topic.clone(), REPLICAS).await.is_ok() {
            return Ok(());
        }
        self.create_compacted(topic, running).await
    }

    async fn create_compacted(&self, topic: NewTopic, brokers: usize) -> Result<(), ClientError> {
        let name = topic.name.clone();
        let topic = NewTopic {
            partitions: Some(1),
            replication_factor: i16::try_from(brokers.clamp(1, REPLICAS)).ok(),
            ..topic.with_config("cleanup.policy", "compact")
        };

        match self.create_topics(&[topic], false).await?.remove(&name) {
            Some(Err(error)) if error.code != ErrorCode::TOPIC_ALREADY_EXISTS => {
                Err(ClientError::Api { what: format!("creating topic {name}"), error })
            }
            _ => Ok(()),
        }
    }
}
