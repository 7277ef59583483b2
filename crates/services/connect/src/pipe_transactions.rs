//! The transactional producer of a pipe, which also finds the records that a broker rejects.
//!
//! A broker rejects a whole batch, and so the whole transaction, for one record that fails schema
//! validation or has an invalid timestamp. The culprits are found by bisection, in trial
//! transactions that are always aborted.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use keld_client::{
    Client, ClientError, GroupMetadata, GroupOffset, ProducerConfig, ProducerRecord,
    TransactionConfig, TransactionError, TransactionalProducer,
};
use keld_env::Env;
use keld_types::{TopicPartition, TransactionalId};

use crate::output_topics::{BATCH_BYTES, RECORD_BYTES_MAX, is_record_rejection};
use crate::pipe_error::PipeError;
use crate::status::StatusReporter;

/// The timeout for closing the transactional producer.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(30);

/// The maximum number of attempts to commit a transaction when the request gets no response.
const COMMIT_ATTEMPTS_MAX: u32 = 5;

/// The text that follows "waiting for" in the pipe's status if the initialization of its
/// transactional ID stalls.
const COORDINATOR: &str = "the transaction coordinator; if topic __transaction_state does not \
    exist, check that transaction.state.log.replication.factor does not exceed the number of brokers";

/// The consumed offsets to commit with a transaction, and the group member that consumed them.
pub(crate) type Consumed = (BTreeMap<TopicPartition, GroupOffset>, GroupMetadata);

/// A record of an aborted transaction, with the broker's reason if it rejects this record.
pub(crate) type AbortedRecord = (ProducerRecord, Option<String>);

/// Writes a pipe's records in transactions. After an error the pipe must restart.
#[derive(Debug)]
pub(crate) struct PipeTransactions {
    /// The transactional producer. It is `None` only while `drop` closes it.
    producer: Option<TransactionalProducer>,
    /// An environment whose spawned tasks outlive the pipe, so that the producer can be closed
    /// after the pipe stops.
    env: Env,
    report: Arc<StatusReporter>,
    /// The records of the open transaction.
    sent: Vec<ProducerRecord>,
}

fn rejection(error: &TransactionError) -> Option<&ClientError> {
    error.cause().filter(|cause| is_record_rejection(cause))
}

/// The transactional ID of `pipe` on `worker`.
pub(crate) fn transactional_id(pipe: &str, worker: &str) -> TransactionalId {
    TransactionalId::new(format!("keld-pipe-{pipe}-{worker}"))
}

impl PipeTransactions {
    /// Fences the earlier producer of `pipe` on `worker`, and aborts its open transaction.
    pub(crate) async fn init(
        client: &Client,
        report: &Arc<StatusReporter>,
        (pipe, worker): (&str, &str),
        timeout: Duration,
    ) -> Result<Self, PipeError> {
        let id = transactional_id(pipe, worker);
        let mut transactions = TransactionConfig::new(id);
        transactions.timeout = timeout;
        let config = ProducerConfig {
            create_topics: false,
            batch_bytes: BATCH_BYTES,
            request_bytes_max: RECORD_BYTES_MAX,
            ..ProducerConfig::default()
        };
        let _wait = report.wait_for(COORDINATOR);
        let producer = TransactionalProducer::init(client, config, transactions).await;
        let producer = producer.map_err(|error| match error {
            TransactionError::Unanswered(cause) => {
                PipeError::unavailable(format!("no response from {COORDINATOR}: {cause}"))
            }
            error => error.into(),
        })?;
        let (env, report) = (client.env().clone(), Arc::clone(report));
        Ok(Self { producer: Some(producer), env, report, sent: Vec::new() })
    }

    fn producer(&mut self) -> &mut TransactionalProducer {
        self.producer.as_mut().expect("it is taken when this is dropped")
    }

    pub(crate) fn begin(&mut self) -> Result<(), PipeError> {
        Ok(self.producer().begin()?)
    }

    /// Sends `record` in the open transaction without awaiting its delivery. The commit awaits it.
    pub(crate) async fn send(&mut self, record: ProducerRecord) -> Result<(), PipeError> {
        self.sent.push(record.clone());
        match self.producer().send(record).await {
            // The commit fails with the same rejection.
            Err(error) if rejection(&error).is_none() => Err(error.into()),
            _ => Ok(()),
        }
    }

    /// Commits the open transaction. If the broker rejects some records, aborts it instead and
    /// returns all its records in order, for the caller to correct and pass to [`Self::retry`].
    pub(crate) async fn commit(
        &mut self,
        consumed: Option<&Consumed>,
    ) -> Result<Option<Vec<AbortedRecord>>, PipeError> {
        let committed = self.try_commit(consumed).await;
        let records = std::mem::take(&mut self.sent);
        match committed {
            Ok(()) => return Ok(None),
            Err(error) if rejection(&error).is_none() => return Err(error.into()),
            Err(_) => self.producer().abort().await?,
        }
        let mut reasons = BTreeMap::new();
        let mut suspects = vec![(0, &records[..])];
        while let Some((start, part)) = suspects.pop() {
            let Some(reason) = self.trial(part).await? else { continue };
            if part.len() == 1 {
                reasons.insert(start, reason);
            } else {
                let (first, second) = part.split_at(part.len() / 2);
                suspects.extend([(start + first.len(), second), (start, first)]);
            }
        }
        Ok(Some((0..).zip(records).map(|(at, record)| (record, reasons.remove(&at))).collect()))
    }

    /// Writes the corrected records of an aborted transaction in a new one.
    pub(crate) async fn retry(
        &mut self,
        records: Vec<ProducerRecord>,
        consumed: Option<&Consumed>,
    ) -> Result<(), PipeError> {
        self.begin()?;
        for record in records {
            self.producer().send(record).await.map(drop)?;
        }
        Ok(self.try_commit(consumed).await?)
    }

    async fn try_commit(&mut self, consumed: Option<&Consumed>) -> Result<(), TransactionError> {
        let _wait = self.report.wait_for("the brokers to commit a transaction");
        if let Some((offsets, group)) = consumed {
            self.producer().send_offsets(offsets, group).await?;
        }
        let mut attempts = 0;
        loop {
            attempts += 1;
            match self.producer().commit().await {
                Err(TransactionError::Unanswered(_)) if attempts < COMMIT_ATTEMPTS_MAX => {}
                ended => return ended,
            }
        }
    }

    /// Tests whether the broker accepts `records`, by sending them in a transaction that is then
    /// aborted. Returns the broker's reason if it rejected any.
    async fn trial(
        &mut self,
        records: &[ProducerRecord],
    ) -> Result<Option<String>, TransactionError> {
        let producer = self.producer();
        producer.begin()?;
        let written = async {
            let mut deliveries = Vec::with_capacity(records.len());
            for record in records {
                deliveries.push(producer.send(record.clone()).await?);
            }
            for delivery in deliveries {
                delivery.await.map_err(TransactionError::Abortable)?;
            }
            Ok::<_, TransactionError>(())
        };
        let reason = match written.await {
            Ok(()) => None,
            Err(error) => Some(rejection(&error).map(ToString::to_string).ok_or(error)?),
        };
        producer.abort().await.map(|()| reason)
    }
}

impl Drop for PipeTransactions {
    /// Closes the producer. An open transaction would block `read_committed` consumers and the
    /// start of other pipes.
    fn drop(&mut self) {
        let Some(producer) = self.producer.take() else { return };
        // If this fails, the coordinator aborts the transaction after its timeout.
        let close = async move { drop(producer.close(CLOSE_TIMEOUT).await) };
        let close = self.report.closing.track_future(close);
        self.env.spawn.spawn("end a pipe's transaction", Box::pin(close));
    }
}
