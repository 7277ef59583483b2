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

use super::merge_small_batches::{bytes_max, joined};
use crate::backup_format::{Entry, Reader};
use crate::command_error::{Failure, Outcome};
use crate::progress_reporter::{Monitor, PhaseProgress};

/// The producer's buffer size in bytes.
const BUFFER_BYTES: usize = 64 << 20;

/// Maximum request size in bytes. A request has one batch per partition.
const REQUEST_BYTES_MAX: usize = 8 << 20;

/// The maximum number of archive file frames, each a group of record batches, that are read ahead
/// of the producer.
const ENTRIES_AHEAD_MAX: usize = 64;

/// The position of a restore in one partition: the next offset to write, and the number of archived
/// records to skip because they were restored earlier.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct PartitionCursor {
    pub(super) next: i64,
    pub(super) skipped: i64,
}

impl PartitionCursor {
    /// The cursor of a partition whose next record gets the offset `next`.
    pub(crate) fn at(next: i64) -> Self {
        Self { next, skipped: 0 }
    }
}

/// A record batch that has been sent to the broker and not acknowledged yet.
struct InFlight {
    partition: i32,
    delivery: Delivery,
    expected: i64,
}

/// Produces record batches to a topic, and checks that each one gets the expected offset.
pub(crate) struct BatchWriter {
    topic: TopicName,
    /// The `acks=1` producer, for all but the last batch of each partition.
    fast: Producer,
    /// The `acks=all` producer, for the last batch of each partition.
    safe: Producer,
    cursors: BTreeMap<i32, PartitionCursor>,
    /// The maximum size in bytes of a record batch that is formed by merging smaller ones.
    bytes_max: usize,
    /// Each partition's latest batch, not sent yet because a partition's final batch must be sent
    /// with `acks=all`.
    held: BTreeMap<i32, RecordBatch>,
    in_flight: VecDeque<InFlight>,
    pub(crate) records: u64,
    pub(super) bytes: u64,
    /// The partitions whose records were restored at different offsets than they have in the
    /// archive. Each maps to the old and the new offset of its first such record.
    pub(super) moved: BTreeMap<i32, (i64, i64)>,
}

impl BatchWriter {
    pub(crate) async fn new(
        admin: &Admin,
        topic: TopicName,
        cursors: BTreeMap<i32, PartitionCursor>,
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
            cursors,
            held: BTreeMap::new(),
            in_flight: VecDeque::new(),
            records: 0,
            bytes: 0,
            moved: BTreeMap::new(),
        })
    }

    /// Sends all records of an archive.
    pub(super) async fn send_all(
        &mut self,
        monitor: &mut dyn Monitor,
        env: &Env,
        path: &Path,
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
            let bytes = Some(self.bytes);
            monitor.progress(PhaseProgress { label: "loading", done: at, total: length, bytes });
        }
        self.finish().await
    }

    /// Produces record batches to `partition`. The last batch is held back, because a partition's
    /// final batch must be sent with `acks=all`.
    pub(crate) async fn take(&mut self, partition: i32, mut batches: &[RecordBatch]) -> Outcome {
        while let Some(cursor) =
            self.cursors.get_mut(&partition).filter(|cursor| cursor.skipped > 0)
            && let Some((batch, rest)) = batches.split_first()
        {
            cursor.skipped -= i64::from(batch.header().record_count);
            if cursor.skipped < 0 {
                return Err(Failure::failed(format!(
                    "partition {partition} contains records that are not from this file"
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
        while let Some(first) = self.in_flight.front_mut() {
            let Some(answer) = (&mut first.delivery).now_or_never() else { break };
            let (partition, expected) = (first.partition, first.expected);
            self.in_flight.pop_front();
            check(partition, expected, answer?.offset.get())?;
        }
        Ok(())
    }

    async fn send(&mut self, producer: &Producer, partition: i32, batch: &RecordBatch) -> Outcome {
        let name = TopicPartition::new(self.topic.clone(), PartitionIndex::new(partition));
        let delivery = producer.send_batch(&name, batch).await?;
        let header = batch.header();
        let count = i64::from(header.record_count);
        let cursor =
            self.cursors.entry(partition).or_insert(PartitionCursor { next: 0, skipped: 0 });
        let expected = cursor.next;
        cursor.next += count;
        if header.base_offset.get() != expected {
            self.moved.entry(partition).or_insert((header.base_offset.get(), expected));
        }
        self.records += u64::try_from(count).unwrap_or(0);
        self.bytes += batch.bytes().len() as u64;
        self.in_flight.push_back(InFlight { partition, delivery, expected });
        Ok(())
    }

    /// Sends each partition's final batch with `acks=all`, once all earlier batches are written.
    pub(crate) async fn finish(&mut self) -> Outcome {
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
        while let Some(InFlight { partition, delivery, expected }) = self.in_flight.pop_front() {
            check(partition, expected, delivery.await?.offset.get())?;
        }
        Ok(())
    }
}

/// Checks that the broker wrote a batch at the `expected` offset. A retry that the broker
/// deduplicated reports no offset and passes. The check of the next batch then covers it.
fn check(partition: i32, expected: i64, offset: i64) -> Outcome {
    match offset {
        _ if offset == expected || offset < 0 => Ok(()),
        _ if offset < expected => Err(Failure::failed(format!(
            "partition {partition} lost its records from offset {offset} in a leader change"
        ))),
        _ => Err(Failure::failed(format!("another producer is writing to partition {partition}"))),
    }
}
