//! Produces batches into a topic and verifies the offsets that they receive.
//!
//! Each partition's last batch uses `acks=all`, which also covers the earlier ones. The others use
//! `acks=1`.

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

use super::coalesce::{bytes_max, joined};
use keld_ops::archive::{Entry, Reader};
use keld_ops::failure::{Failure, Outcome};
use keld_terminal::console::Terminal;
use keld_terminal::progress::{Progress, part, rate};

/// The producer's buffer size in bytes.
const BUFFER_BYTES: usize = 64 << 20;

/// Maximum request size in bytes. A request has one batch per partition.
const REQUEST_BYTES_MAX: usize = 8 << 20;

/// Maximum number of frames read ahead of the producer.
const ENTRIES_AHEAD_MAX: usize = 64;

/// A partition's next offset, and the number of archived records to skip because they are already
/// loaded.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::verbs::topic) struct Place {
    pub(super) next: i64,
    pub(super) skipped: i64,
}

/// An in-flight batch.
struct UnderWay {
    partition: i32,
    delivery: Delivery,
    expected: i64,
}

/// Writes batches to a topic and checks their offsets.
pub(in crate::verbs::topic) struct Sending {
    topic: TopicName,
    /// The `acks=1` producer, for all but the last batch of each partition.
    fast: Producer,
    /// The `acks=all` producer, for the last batches.
    safe: Producer,
    places: BTreeMap<i32, Place>,
    /// The size limit for merged batches.
    bytes_max: usize,
    /// Each partition's latest batch, held back because it may be the last.
    held: BTreeMap<i32, RecordBatch>,
    under_way: VecDeque<UnderWay>,
    pub(in crate::verbs::topic) records: u64,
    pub(super) bytes: u64,
    /// The first changed offset of each partition, as an (old, new) pair.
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

    /// Sends all records of an archive.
    pub(super) async fn send_all(
        &mut self,
        console: &mut Terminal,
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
                // A send fails only if the receiver is gone.
                entries.blocking_send(Err(error)).ok();
            }
        };
        drop(env.spawn.blocking("read the file", Box::new(work)));
        while let Some(entry) = waiting.recv().await {
            let (entry, at, length) = entry?;
            // Damage was already reported during verification.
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

    /// Sends a partition's batches, holding back the last one.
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

/// Checks that a batch got the expected offset. A deduplicated retry has no offset; the next batch
/// verifies it.
fn check(partition: i32, expected: i64, offset: i64) -> Outcome {
    match offset {
        _ if offset == expected || offset < 0 => Ok(()),
        _ if offset < expected => Err(Failure::failed(format!(
            "partition {partition} has lost records from offset {offset} on with its leader"
        ))),
        _ => Err(Failure::failed(format!("somebody else writes to partition {partition}"))),
    }
}
