//! The side of a producer that a transaction steers: whose batches they are, and when they are not
//! worth sending any more.

use super::accumulator::Enlistment;
use super::batch::Identity;
use super::{Producer, ProducerConfig, ProducerRecord, known};
use crate::client::Client;
use crate::error::ClientError;
use keld_types::{TopicPartition, TransactionalId};

impl Producer {
    /// A producer whose records all belong to transactions of this name. It sends nothing before
    /// the first [`begin`](Self::begin).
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

    /// Begins a transaction; the one before must have ended.
    pub(crate) fn begin(&self, identity: Identity, enlistment: Enlistment) {
        self.handle.shared.accumulator().begin(identity, enlistment);
    }

    /// Why the transaction cannot be committed any more, as far as its records say so.
    pub(crate) fn failure(&self) -> Option<ClientError> {
        self.handle.shared.accumulator().failure()
    }

    /// Gives up records that were not sent, and completes when nothing is under way any more.
    pub(crate) async fn give_up(&self) {
        self.handle.shared.accumulator().give_up();
        self.flush().await;
    }

    /// Where a record goes; it has to be sent to that partition then.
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
