//! Produces pre-built batches over TLS, because stock clients spend more CPU per record than either
//! broker.
//!
//! It uses `keld-client`'s idempotent batch producer.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context;
use clap::Args;
use keld_client::{Client, ClientConfig, Producer, ProducerConfig, parse_addresses};
use keld_config::{ConnectionProtection, Properties};
use keld_env::os::OsRuntime;
use keld_record::RecordBatch;
use keld_types::{PartitionIndex, RequiredAcks, TopicName, TopicPartition};
use serde_json::{Map, Value, json};

use super::record_batch;
use crate::server_process::now;

/// The number of records per batch. It matches the batches of the `produce` benchmark without TLS.
const RECORDS: usize = 63;
const RECORD_BYTES: usize = 1024;

/// The number of unacknowledged batches to keep queued in the producer. It exceeds the five that
/// can be in flight, so the next batch is always ready to send.
const QUEUED_BATCHES: usize = 16;

/// `keld-bench raw protected`.
#[derive(Clone, Debug, Args)]
pub(super) struct TlsProduce {
    /// The broker, HOST:PORT.
    #[arg(long)]
    bootstrap: String,
    #[arg(long)]
    topic: String,
    /// The CA certificate to trust.
    #[arg(long)]
    authority: PathBuf,
    /// Total number of requests, each with one batch.
    #[arg(long)]
    requests: usize,
}

impl TlsProduce {
    pub(super) fn run(&self) -> anyhow::Result<Map<String, Value>> {
        let mut properties = Properties::new();
        properties.set("security.protocol", "SSL");
        properties.set("ssl.truststore.type", "PEM");
        properties.set("ssl.truststore.location", self.authority.display().to_string());
        let mut config = ClientConfig::new(parse_addresses(&self.bootstrap)?);
        config.protection = ConnectionProtection::from_properties(&properties)?;
        let partition = TopicPartition::new(TopicName::new(&*self.topic), PartitionIndex::new(0));
        let batch = RecordBatch::parse(&record_batch(RECORDS, RECORD_BYTES, super::now_ms())?)?;
        let runtime = OsRuntime::start(1, 1)?;
        let (env, requests) = (runtime.env(), self.requests);
        let sent = runtime.block_on(async move {
            let client = Client::connect(env, config).await?;
            let (acks, linger) = (RequiredAcks::Leader, Duration::ZERO);
            let config = ProducerConfig { acks, linger, ..ProducerConfig::default() };
            let producer = Producer::of_batches(&client, config)?;
            // Keep the handshake and producer ID allocation out of the measurement.
            producer.send_batch(&partition, &batch).await?.await?;
            let (began, mut ahead) = (now(), VecDeque::new());
            for _ in 0..requests {
                ahead.push_back(producer.send_batch(&partition, &batch).await?);
                if ahead.len() > QUEUED_BATCHES
                    && let Some(oldest) = ahead.pop_front()
                {
                    oldest.await?;
                }
            }
            for delivery in ahead {
                delivery.await?;
            }
            anyhow::Ok(began.elapsed())
        });
        let seconds = sent.context("it panicked")??.as_secs_f64();
        let line = [
            ("requests", json!(requests)),
            ("errors", json!(0)),
            ("seconds", json!(seconds)),
            ("records", json!(requests * RECORDS)),
            ("bytes", json!(requests * RECORDS * RECORD_BYTES)),
        ];
        Ok(line.into_iter().map(|(key, value)| (key.to_owned(), value)).collect())
    }
}
