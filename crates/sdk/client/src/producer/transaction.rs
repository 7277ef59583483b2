//! The `Producer` methods that a transactional producer uses to begin and abandon transactions.

use super::accumulator::PartitionRegistration;
use super::batch::ProducerIdentity;
use super::{Producer, ProducerConfig, ProducerRecord, known};
use crate::client::Client;
use crate::error::ClientError;
use keld_types::{TopicPartition, TransactionalId};

impl Producer {
    /// Creates a producer for transactional ID `id`. It sends nothing before the first
    /// [`begin`](Self::begin).
    pub(crate) fn of_transactions(
        client: &Client,
        config: ProducerConfig,
        id: &TransactionalId,
    ) -> Result<Self, ClientError> {
        if !config.idempotence {
            let what = "a transactional producer needs `enable.idempotence`";
            return Err(ClientError::Misuse(what.to_owned()));
        }
        config.check()?;
        Ok(Self::start(client, config, Some(id.clone())))
    }

    /// Begins a transaction in this producer. The previous transaction must have ended.
    pub(crate) fn begin(&self, identity: ProducerIdentity, registration: PartitionRegistration) {
        self.handle.shared.accumulator().begin(identity, registration);
    }

    /// The delivery failure that prevents the transaction from committing, if any.
    pub(crate) fn failure(&self) -> Option<ClientError> {
        self.handle.shared.accumulator().failure()
    }

    /// Prepares the open transaction for an abort: fails its unsent records, and waits until no
    /// record is in flight.
    pub(crate) async fn abandon(&self) {
        self.handle.shared.accumulator().abandon();
        self.flush().await;
    }

    /// Chooses the partition for `record` without sending it. The caller must then send the record
    /// to that partition.
    pub(crate) async fn partition_of(
        &self,
        record: &ProducerRecord,
    ) -> Result<TopicPartition, ClientError> {
        let shared = &*self.handle.shared;
        let create = shared.config.create_topics;
        let metadata = shared.client.metadata_with(&record.topic, create).await?;
        let topic = known(&metadata, &record.topic)?;
        let random = &shared.client.env().random;
        shared.accumulator().choose_partition(topic, record, |bound| random.below(bound))
    }
}
