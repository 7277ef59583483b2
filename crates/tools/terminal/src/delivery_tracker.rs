//! Produces records and counts successes and failures.
//!
//! After a stop signal, records already read are still written, within [`STOP_TIMEOUT`]. A
//! transaction is aborted instead.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::stream::StreamExt;
use keld_client::{
    Client, ClientError, DeliverySet, Producer, ProducerConfig, ProducerRecord, TransactionConfig,
    TransactionalProducer,
};
use keld_env::Clock;

use crate::stdio::Terminal;
use keld_command::command_error::{Failure, Outcome};
use keld_command::shutdown_signal::Stop;
use keld_command::text_formatting::plural;

/// Maximum number of in-flight records. The producer's `send` limits their bytes.
const IN_FLIGHT_MAX: usize = 20_000;

/// Maximum number of errors printed individually. Further errors are only counted.
const ERRORS_PRINTED_MAX: u64 = 10;

/// The time allowed for flushing the producer after a stop signal. It is half the usual grace
/// period of container runtimes.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// A producer that reports failed records.
#[derive(Debug)]
pub struct DeliveryTracker {
    records: Records,
    stop: Stop,
    clock: Arc<dyn Clock>,
}

/// The producer that sends a command's records: either a plain or a transactional one.
#[derive(Debug)]
enum Sender {
    /// A non-transactional producer, with which each record succeeds or fails independently.
    Plain(Producer),
    /// A transactional producer, which writes either all records or none.
    Transaction(Box<TransactionalProducer>),
}

#[derive(Debug)]
struct Records {
    sender: Sender,
    in_flight: DeliverySet,
    sync: bool,
    written: u64,
    failed: u64,
}

impl DeliveryTracker {
    /// Starts a producer. With `sync`, each record is acknowledged before the next is sent.
    pub fn start(client: &Client, config: ProducerConfig, sync: bool) -> Result<Self, Failure> {
        Self::by(client, Sender::Plain(Producer::new(client, config)?), sync)
    }

    /// Starts a producer that writes all records in one transaction, or none.
    pub async fn start_transaction(
        client: &Client,
        config: ProducerConfig,
        transaction: TransactionConfig,
        sync: bool,
    ) -> Result<Self, Failure> {
        let mut producer = TransactionalProducer::init(client, config, transaction).await?;
        producer.begin()?;
        Self::by(client, Sender::Transaction(Box::new(producer)), sync)
    }

    fn by(client: &Client, sender: Sender, sync: bool) -> Result<Self, Failure> {
        let in_flight = DeliverySet::default();
        Ok(Self {
            records: Records { sender, in_flight, sync, written: 0, failed: 0 },
            stop: Stop::on_signals(client.env())?,
            clock: Arc::clone(&client.env().clock),
        })
    }

    /// Queues a record for the producer to send. An error means that no further record can be
    /// produced.
    pub async fn send(&mut self, terminal: &mut Terminal, record: ProducerRecord) -> Outcome {
        tokio::select! {
            biased;
            sent = self.records.send(terminal, record) => sent,
            () = self.stop.overdue(&*self.clock, STOP_TIMEOUT) => {
                Err(Failure::failed("stopped before all input was written"))
            }
        }
    }

    /// Waits for all acks and fails if any record was not written. A transaction is committed only
    /// if `is_whole`, meaning that the input was read completely.
    pub async fn finish(mut self, terminal: &mut Terminal, is_whole: bool) -> Result<u64, Failure> {
        let is_finished = tokio::select! {
            biased;
            finished = self.records.finish(terminal, is_whole) => finished.map(|()| true)?,
            () = self.stop.overdue(&*self.clock, STOP_TIMEOUT) => false,
        };
        let Records { written, failed, in_flight, .. } = &self.records;
        let lost = failed + if is_finished { 0 } else { in_flight.len() as u64 };
        if lost > 0 {
            let all = plural(lost + written, "record");
            let verb = if lost == 1 { "was" } else { "were" };
            return Err(Failure::failed(format!("{lost} of {all} {verb} not written")));
        }
        Ok(*written)
    }
}

impl Records {
    async fn send(&mut self, terminal: &mut Terminal, record: ProducerRecord) -> Outcome {
        let sent = match &self.sender {
            Sender::Plain(producer) => producer.send(record).await,
            Sender::Transaction(producer) => Ok(producer.send(record).await?),
        };
        let collects_results = match sent {
            // Once for each batch is enough, and slow input starts a batch with every record.
            Ok(delivery) => self.in_flight.push(delivery),
            // Later records would fail in the same way.
            Err(error @ (ClientError::Timeout { .. } | ClientError::Topic { .. })) => {
                return Err(error.into());
            }
            Err(error) => {
                self.count(terminal, Err(error));
                true
            }
        };
        while collects_results && let Some(Some(answer)) = self.in_flight.next().now_or_never() {
            self.count(terminal, answer);
        }
        while self.sync || self.in_flight.len() > IN_FLIGHT_MAX {
            match self.in_flight.next().await {
                Some(answer) => self.count(terminal, answer),
                None => break,
            }
        }
        Ok(())
    }

    fn count(&mut self, terminal: &mut Terminal, answer: Result<usize, ClientError>) {
        match answer {
            Ok(count) => self.written += count as u64,
            Err(error) => {
                self.failed += 1;
                if self.failed <= ERRORS_PRINTED_MAX {
                    terminal.error(format!("record not written: {error}"));
                    if let (1, Some(advice)) = (self.failed, error.advice()) {
                        terminal.error(format!("hint: {advice}"));
                    }
                }
            }
        }
    }

    async fn finish(&mut self, terminal: &mut Terminal, is_whole: bool) -> Outcome {
        let ended = match &mut self.sender {
            Sender::Plain(producer) => {
                producer.flush().await;
                Ok(())
            }
            Sender::Transaction(producer) => end(producer, is_whole).await,
        };
        while let Some(answer) = self.in_flight.next().await {
            self.count(terminal, answer);
        }
        ended?;
        match &self.sender {
            Sender::Plain(producer) => Ok(producer.clone().close(Duration::from_secs(5)).await?),
            Sender::Transaction(_) => Ok(()),
        }
    }
}

/// Ends the producer's transaction. Commits it if `is_whole`, meaning that the input was read
/// completely. Aborts it if the input was incomplete or the commit fails.
async fn end(producer: &mut TransactionalProducer, is_whole: bool) -> Outcome {
    let committed = if is_whole {
        producer.commit().await.map_err(Failure::from)
    } else {
        Err(Failure::failed("the transaction was aborted: nothing was written"))
    };
    if committed.is_err() {
        // If the abort fails too, the transaction times out. The first error is the one reported.
        producer.abort().await.ok();
    }
    committed
}
