//! Batches on their way into a topic, and whether they come to where they belong.
//!
//! The last batch of each partition waits until all in-sync replicas have it, and with it all before
//! it; the others until the leader has them.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::path::Path;
use std::time::Duration;

use futures_util::FutureExt;
use keld_client::{Admin, Delivery, Producer, ProducerConfig};
use keld_env::Env;
use keld_record::RecordBatch;
use keld_types::{PartitionIndex, RequiredAcks, TopicName, TopicPartition};
use tokio::sync::mpsc;

use super::joining::{bytes_max, joined};
use crate::archive::{Entry, Reader};
use crate::console::Console;
use crate::failure::{Failure, Outcome};
use crate::progress::{Progress, part, rate};

/// Bytes of batches on their way.
const BUFFER_BYTES: usize = 64 << 20;

/// Bytes of a request, which has one batch of each partition.
const REQUEST_BYTES_MAX: usize = 8 << 20;

/// Batches read ahead of the sending.
const ENTRIES_AHEAD_MAX: usize = 64;

/// Where writing begins in a partition, and how many records of the file are there already.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::verbs::topic) struct Place {
    pub(super) next: i64,
    pub(super) skipped: i64,
}

/// A batch on its way.
struct UnderWay {
    partition: i32,
    delivery: Delivery,
    expected: i64,
}

/// See the module's documentation.
pub(in crate::verbs::topic) struct Sending {
    topic: TopicName,
    /// Writes everything but the last batch of each partition.
    fast: Producer,
    /// Writes that, and waits until all in-sync replicas have it.
    safe: Producer,
    places: BTreeMap<i32, Place>,
    /// Small batches are joined up to this.
    bytes_max: usize,
    /// The batch of each partition that may be the last.
    held: BTreeMap<i32, RecordBatch>,
    under_way: VecDeque<UnderWay>,
    pub(in crate::verbs::topic) records: u64,
    pub(super) bytes: u64,
    /// The first offsets that differ, by partition: as it was, as it is.
    pub(super) moved: BTreeMap<i32, (i64, i64)>,
}

impl Sending {
    pub(in crate::verbs::topic) async fn new(
        admin: &Admin,
        topic: TopicName,
        places: BTreeMap<i32, Place>,
    ) -> Result<Self, Failure> {
        let with = |acks| {
            let linger = Duration::ZERO;
            let buffer_bytes = BUFFER_BYTES;
            let request_bytes_max = REQUEST_BYTES_MAX;
            let config = ProducerConfig {
                acks,
                linger,
                buffer_bytes,
                request_bytes_max,
                ..ProducerConfig::default()
            };
            Producer::of_batches(admin.client(), config)
        };
        Ok(Self {
            bytes_max: bytes_max(admin, &topic).await,
            topic,
            fast: with(RequiredAcks::Leader)?,
            safe: with(RequiredAcks::AllInSync)?,
            places,
            held: BTreeMap::new(),
            under_way: VecDeque::new(),
            records: 0,
            bytes: 0,
            moved: BTreeMap::new(),
        })
    }

    /// Sends all that a file has.
    pub(super) async fn send_all(
        &mut self,
        console: &mut Console,
        env: &Env,
        path: &Path,
        progress: &mut Progress,
    ) -> Outcome {
        let (entries, mut waiting) =
            mpsc::channel::<io::Result<(Entry, u64, u64)>>(ENTRIES_AHEAD_MAX);
        let path = path.to_owned();
        let work = move || {
            let read = Reader::open(&path).and_then(|mut reader| {
                while let Some(entry) = reader.next()? {
                    if entries.blocking_send(Ok((entry, reader.at, reader.length))).is_err() {
                        break;
                    }
                }
                Ok(())
            });
            if let Err(error) = read {
                // Nobody reads any more when this fails.
                entries.blocking_send(Err(error)).ok();
            }
        };
        drop(env.spawn.blocking("read the file", Box::new(work)));
        while let Some(entry) = waiting.recv().await {
            let (entry, at, length) = entry?;
            // What is damaged was told before anything was written.
            if let Entry::Records { partition, batches } = entry {
                self.take(partition, &batches).await?;
            }
            let bytes = self.bytes;
            progress.tell(console, |elapsed| {
                format!("{}, {}", part(at, length, elapsed), rate(bytes, elapsed))
            });
        }
        self.finish().await
    }

    /// Sends all batches of a partition before the last of these.
    pub(in crate::verbs::topic) async fn take(
        &mut self,
        partition: i32,
        mut batches: &[RecordBatch],
    ) -> Outcome {
        while let Some(place) = self.places.get_mut(&partition).filter(|place| place.skipped > 0)
            && let Some((batch, rest)) = batches.split_first()
        {
            place.skipped -= i64::from(batch.header().record_count);
            if place.skipped < 0 {
                return Err(Failure::failed(format!(
                    "partition {partition} has other records than those that were loaded"
                )));
            }
            batches = rest;
        }
        for batch in joined(batches, self.bytes_max) {
            if let Some(before) = self.held.insert(partition, batch) {
                let producer = self.fast.clone();
                self.send(&producer, partition, &before).await?;
            }
        }
        while let Some(first) = self.under_way.front_mut() {
            let Some(answer) = (&mut first.delivery).now_or_never() else { break };
            let (partition, expected) = (first.partition, first.expected);
            self.under_way.pop_front();
            check(partition, expected, answer?.offset.get())?;
        }
        Ok(())
    }

    async fn send(&mut self, producer: &Producer, partition: i32, batch: &RecordBatch) -> Outcome {
        let name = TopicPartition::new(self.topic.clone(), PartitionIndex::new(partition));
        let delivery = producer.send_batch(&name, batch).await?;
        let header = batch.header();
        let count = i64::from(header.record_count);
        let place = self.places.entry(partition).or_insert(Place { next: 0, skipped: 0 });
        let expected = place.next;
        place.next += count;
        if header.base_offset.get() != expected {
            self.moved.entry(partition).or_insert((header.base_offset.get(), expected));
        }
        self.records += u64::try_from(count).unwrap_or(0);
        self.bytes += batch.bytes().len() as u64;
        self.under_way.push_back(UnderWay { partition, delivery, expected });
        Ok(())
    }

    /// Sends the last batches once everything before them is written.
    pub(in crate::verbs::topic) async fn finish(&mut self) -> Outcome {
        self.fast.flush().await;
        self.settle().await?;
        let producer = self.safe.clone();
        for (partition, batch) in std::mem::take(&mut self.held) {
            self.send(&producer, partition, &batch).await?;
        }
        self.safe.flush().await;
        self.settle().await
    }

    async fn settle(&mut self) -> Outcome {
        while let Some(UnderWay { partition, delivery, expected }) = self.under_way.pop_front() {
            check(partition, expected, delivery.await?.offset.get())?;
        }
        Ok(())
    }
}

/// Whether a batch is where it belongs. A retry that was written the first time has no offset; the
/// batch behind it tells.
fn check(partition: i32, expected: i64, offset: i64) -> Outcome {
    match offset {
        _ if offset == expected || offset < 0 => Ok(()),
        _ if offset < expected => Err(Failure::failed(format!(
            "partition {partition} has lost records from offset {offset} on with its leader"
        ))),
        _ => Err(Failure::failed(format!("somebody else writes to partition {partition}"))),
    }
}
