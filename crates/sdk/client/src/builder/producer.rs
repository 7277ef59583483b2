//! The builders of a [`Producer`] and a [`TransactionalProducer`].

use super::option_values::OptionValue;
use super::setter_macro::{check_durations, check_id, require, setters};
use crate::client::Client;
use crate::error::ClientError;
use crate::producer::{Producer, ProducerConfig};
use crate::transactions::{TransactionConfig, TransactionError, TransactionalProducer};
use keld_record::{Compression, CompressionWithLevel};
use keld_types::{RequiredAcks, TransactionalId};
use std::time::Duration;

/// Configures a [`Producer`]. Created by [`Producer::builder`].
#[derive(Clone, Debug)]
#[must_use]
pub struct ProducerBuilder {
    client: Client,
    config: ProducerConfig,
}

/// Configures a [`TransactionalProducer`], which is always idempotent and uses `acks=all`. Created
/// by [`TransactionalProducer::builder`].
#[derive(Clone, Debug)]
#[must_use]
pub struct TransactionalProducerBuilder {
    client: Client,
    config: ProducerConfig,
    transactions: TransactionConfig,
}

impl Producer {
    /// Starts configuring a producer.
    pub fn builder(client: &Client) -> ProducerBuilder {
        ProducerBuilder { client: client.clone(), config: ProducerConfig::default() }
    }
}

impl TransactionalProducer {
    /// Starts configuring a transactional producer. `transactional_id` identifies it across
    /// restarts: a new producer with the same ID fences the old one.
    pub fn builder(client: &Client, transactional_id: &str) -> TransactionalProducerBuilder {
        TransactionalProducerBuilder {
            client: client.clone(),
            config: ProducerConfig::default(),
            transactions: TransactionConfig::new(TransactionalId::new(transactional_id)),
        }
    }
}

/// Defines the batching and buffering setters that the plain and the transactional producer
/// builders share.
macro_rules! batching_setters {
    () => {
        setters! {
            /// `compression.type`: a [`Compression`], optionally with a level.
            /// Default: no compression.
            compression(codec: impl Into<CompressionWithLevel>) => config.compression;
            /// `linger.ms`: how long a batch waits for more records. Default: 5 ms.
            linger(linger: Duration) => config.linger;
            /// `batch.size`: the size in bytes at which a batch is sent without lingering.
            /// Default: 16 KiB.
            batch_bytes(bytes: usize) => config.batch_bytes;
            /// `max.request.size`: the maximum size of a request or record, in bytes. Default:
            /// 1 MiB.
            request_bytes_max(bytes: usize) => config.request_bytes_max;
            /// `buffer.memory`: the bytes of buffered records at which `send` waits. Default:
            /// 32 MiB.
            buffer_bytes(bytes: usize) => config.buffer_bytes;
            /// `max.block.ms`: how long `send` may wait for metadata and buffer memory. Default:
            /// 60 s.
            block_max(timeout: Duration) => config.block_max;
            /// `delivery.timeout.ms`: the time limit for delivering a record, including retries.
            /// Default: 120 s.
            delivery_timeout(timeout: Duration) => config.delivery_timeout;
            /// `max.in.flight.requests.per.connection`: the maximum number of unacknowledged
            /// requests per broker. At most 5 with idempotence. Default: 5.
            in_flight_max(requests: usize) => config.in_flight_max;
            /// Whether brokers with `auto.create.topics.enable` may create missing topics.
            /// Default: `true`.
            create_topics(allow: bool) => config.create_topics;
        }

        fn set_batching(self, value: OptionValue<'_>, builder: &str) -> Result<Self, ClientError> {
            Ok(match value.name {
                "compression.type" => {
                    self.compression(value.one_of(&Compression::ALL.map(|it| (it.name(), it)))?)
                }
                "linger.ms" => self.linger(value.millis()?),
                "batch.size" => self.batch_bytes(value.number()?),
                "max.request.size" => self.request_bytes_max(value.number()?),
                "buffer.memory" => self.buffer_bytes(value.number()?),
                "max.block.ms" => self.block_max(value.millis()?),
                "delivery.timeout.ms" => self.delivery_timeout(value.millis()?),
                "max.in.flight.requests.per.connection" => self.in_flight_max(value.number()?),
                _ => return Err(value.unknown(builder)),
            })
        }
    };
}

impl ProducerBuilder {
    setters! {
        /// `acks`: the acknowledgements required for a write. Other values than the default require
        /// `idempotence(false)`. Default: all in-sync replicas.
        acks(acks: RequiredAcks) => config.acks;
        /// `enable.idempotence`: retries never duplicate a record. Default: `true`.
        idempotence(enable: bool) => config.idempotence;
    }
    batching_setters!();

    /// Sets an option by the Kafka name that its setter documents. An unknown name is an error.
    pub fn set(self, name: &str, text: &str) -> Result<Self, ClientError> {
        let value = OptionValue { name, text };
        match name {
            "acks" => Ok(self.acks(value.one_of(&[
                ("all", RequiredAcks::AllInSync),
                ("-1", RequiredAcks::AllInSync),
                ("0", RequiredAcks::None),
                ("1", RequiredAcks::Leader),
            ])?)),
            "enable.idempotence" => Ok(self.idempotence(value.boolean()?)),
            _ => self.set_batching(value, "ProducerBuilder"),
        }
    }

    /// Validates the settings and starts the producer.
    pub fn build(self) -> Result<Producer, ClientError> {
        check(&self.config)?;
        Producer::new(&self.client, self.config)
    }
}

impl TransactionalProducerBuilder {
    setters! {
        /// `transaction.timeout.ms`: the coordinator aborts transactions that stay open longer.
        /// Default: 60 s.
        transaction_timeout(timeout: Duration) => transactions.timeout;
    }
    batching_setters!();

    /// Sets an option by the Kafka name that its setter documents. An unknown name is an error.
    pub fn set(self, name: &str, text: &str) -> Result<Self, ClientError> {
        let value = OptionValue { name, text };
        match name {
            "transaction.timeout.ms" => Ok(self.transaction_timeout(value.millis()?)),
            _ => self.set_batching(value, "TransactionalProducerBuilder"),
        }
    }

    /// Validates the settings and initializes the transactional ID. This fences other producers
    /// with that ID and aborts their open transaction.
    pub async fn init(self) -> Result<TransactionalProducer, TransactionError> {
        check(&self.config)
            .and(check_id("transactional.id", Some(self.transactions.id.as_str())))
            .and(check_durations(1, &[("transaction.timeout.ms", self.transactions.timeout)]))
            .map_err(|error| TransactionError::Misuse(error.to_string()))?;
        TransactionalProducer::init(&self.client, self.config, self.transactions).await
    }
}

fn check(config: &ProducerConfig) -> Result<(), ClientError> {
    check_durations(0, &[("linger.ms", config.linger), ("max.block.ms", config.block_max)])?;
    check_durations(1, &[("delivery.timeout.ms", config.delivery_timeout)])?;
    let can_be_sent = config.linger < config.delivery_timeout;
    require(can_be_sent, "`linger.ms` must be below `delivery.timeout.ms`")?;
    require(config.request_bytes_max > 0, "`max.request.size` must be positive")
}
