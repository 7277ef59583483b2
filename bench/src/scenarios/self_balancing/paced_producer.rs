//! A producer with the SDK's defaults (`acks=all`, idempotent, 5 ms linger) that writes at a fixed
//! rate in the background. Latency counts from each record's scheduled time.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, mpsc};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use keld_client::{
    Admin, Client, ClientConfig, OffsetSpec, Producer, ProducerConfig, ProducerRecord,
    parse_addresses,
};
use keld_env::os::OsRuntime;
use keld_types::{IsolationLevel, PartitionIndex, TopicName, TopicPartition};

const RECORD: Bytes = Bytes::from_static(&[b'x'; 1024]);
const TIMEOUT: Duration = Duration::from_secs(120);

/// The workload of the fixed-rate producer: its topic, rate and record limit. Records go
/// round-robin to the partitions.
#[derive(Clone, Copy, Debug)]
pub(super) struct Load {
    pub(super) topic: &'static str,
    pub(super) partitions: i32,
    pub(super) per_second: u32,
    pub(super) records_max: u32,
}

#[derive(Debug, Default)]
struct Acks {
    /// The ack latencies recorded since the last call of `take_p99_ms`.
    latencies: Vec<Duration>,
    acknowledged: i64,
    error: Option<String>,
}

#[derive(Debug, Default)]
struct Shared {
    acks: Mutex<Acks>,
    is_stopping: AtomicBool,
}

impl Shared {
    fn acks(&self) -> MutexGuard<'_, Acks> {
        self.acks.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A handle to a producer that writes at a fixed rate in the background.
pub(super) struct PacedProducer {
    shared: Arc<Shared>,
    /// Receives the number of records in the topic, once the producer has ended.
    ended: mpsc::Receiver<anyhow::Result<i64>>,
    _runtime: OsRuntime,
}

impl PacedProducer {
    pub(super) fn start(bootstrap: &str, load: Load) -> anyhow::Result<Self> {
        let (runtime, shared) = (OsRuntime::start(1, 1)?, Arc::<Shared>::default());
        let client = Client::lazy(runtime.env(), ClientConfig::new(parse_addresses(bootstrap)?));
        let ((sender, ended), of_task) = (mpsc::channel(), Arc::clone(&shared));
        let task = async move {
            sender.send(produce(client, load, of_task).await).ok();
        };
        runtime.env().spawn.spawn("producer", Box::pin(task));
        Ok(Self { shared, ended, _runtime: runtime })
    }

    /// Returns the p99 latency of the records that were acknowledged since the last call.
    pub(super) fn take_p99_ms(&self) -> Option<f64> {
        let mut latencies = std::mem::take(&mut self.shared.acks().latencies);
        latencies.sort_unstable();
        Some(latencies.get(latencies.len() * 99 / 100)?.as_secs_f64() * 1e3)
    }

    pub(super) fn stop(&self) {
        self.shared.is_stopping.store(true, Ordering::Relaxed);
    }

    /// Waits for the producer to end, and returns the number of lost records: those that were
    /// acknowledged but are not in the topic.
    pub(super) fn finish(self) -> anyhow::Result<i64> {
        let stored = self.ended.recv_timeout(TIMEOUT).context("the producer did not end")??;
        let acks = self.shared.acks();
        ensure!(acks.error.is_none(), "a record failed: {:?}", acks.error);
        Ok((acks.acknowledged - stored).max(0))
    }
}

async fn produce(client: Client, load: Load, shared: Arc<Shared>) -> anyhow::Result<i64> {
    let (env, topic) = (client.env().clone(), TopicName::new(load.topic));
    let producer = Producer::new(&client, ProducerConfig::default())?;
    let began = env.clock.monotonic();
    for (number, partition) in (0..load.records_max).zip((0..load.partitions).cycle()) {
        if shared.is_stopping.load(Ordering::Relaxed) {
            break;
        }
        let due = began + Duration::from_secs(1) * number / load.per_second;
        if due > env.clock.monotonic() {
            env.clock.sleep_until(due).await;
        }
        let record = ProducerRecord::new(topic.clone(), RECORD);
        let record = ProducerRecord { partition: Some(PartitionIndex::new(partition)), ..record };
        let delivery = producer.send(record).await?;
        let (shared, clock) = (Arc::clone(&shared), Arc::clone(&env.clock));
        let count = async move {
            let result = delivery.await;
            let mut acks = shared.acks();
            acks.latencies.push(clock.monotonic().saturating_sub(due));
            match result {
                Ok(_) => acks.acknowledged += 1,
                Err(error) => acks.error = Some(error.to_string()),
            }
        };
        env.spawn.spawn("ack", Box::pin(count));
    }
    producer.close(TIMEOUT).await?;
    let name = |index| TopicPartition::new(topic.clone(), PartitionIndex::new(index));
    let wanted: BTreeMap<_, _> =
        (0..load.partitions).map(|it| (name(it), OffsetSpec::Latest)).collect();
    let ends = Admin::new(client).list_offsets(&wanted, IsolationLevel::ReadUncommitted).await?;
    ends.into_values().map(|end| Ok(end?.offset.get())).sum()
}
