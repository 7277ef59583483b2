//! Live tailing of a topic for the web console.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use keld_client::{Admin, Client, Consumer, ConsumerConfig, OffsetSpec};
use keld_types::Offset;

use super::latest::detached;
use super::positions::{partitions, read_stands, write_stands};
use super::query::{RecordChunk, RecordQuery, Shown};
use keld_ops::failure::{Failure, Refused};
use keld_ops::search::Search;
use keld_ops::shared::topic_name;

/// The time for which arriving records are batched.
const GATHER: Duration = Duration::from_millis(250);

/// The idle time after which an empty chunk is returned.
const QUIET: Duration = Duration::from_secs(1);

/// Maximum number of records per chunk. Older ones are skipped.
const SHOWN_MAX: usize = 100;

/// A live stream of a topic's new records.
#[derive(Debug)]
pub struct Tail {
    consumer: Consumer,
    client: Client,
    search: Option<Search>,
    shown: Shown,
    /// The number of records received. `bytes` is their size.
    looked: u64,
    bytes: u64,
}

impl Tail {
    /// Starts at the cursor in `wanted`, or else at the end of each partition.
    pub async fn open(client: &Client, wanted: &RecordQuery) -> Result<Self, Refused> {
        Ok(Self::begin(client, wanted).await?)
    }

    async fn begin(client: &Client, wanted: &RecordQuery) -> Result<Self, Failure> {
        let search = Search::new(&wanted.patterns, wanted.ignore_case, &wanted.conditions)?;
        let topic = topic_name(&wanted.topic)?;
        let admin = Admin::new(client.clone());
        let names = partitions(&admin, &[topic], wanted.partition).await?;
        let config = ConsumerConfig {
            auto_commit: false,
            create_topics: false,
            ..ConsumerConfig::default()
        };
        let mut consumer = Consumer::new(client, config)?;
        consumer.assign(names.iter().cloned())?;
        let after = wanted.after.as_deref().map(read_stands).transpose()?.unwrap_or_default();
        for name in &names {
            match after.get(&name.partition) {
                Some(offset) => consumer.seek(name, Offset::new(*offset))?,
                None => consumer.seek_to(name, OffsetSpec::Latest)?,
            }
        }
        let shown = Shown::new(client, wanted);
        Ok(Self { consumer, client: client.clone(), search, shown, looked: 0, bytes: 0 })
    }

    /// Returns the records since the last call, or an empty chunk after one idle second.
    pub async fn next(&mut self) -> Result<RecordChunk, Refused> {
        Ok(self.gather().await?)
    }

    async fn gather(&mut self) -> Result<RecordChunk, Failure> {
        let clock = Arc::clone(&self.client.env().clock);
        let began = clock.monotonic();
        let (mut found, mut skipped) = (VecDeque::new(), 0);
        let mut patience = QUIET;
        loop {
            let passed = clock.monotonic().saturating_sub(began);
            let Some(left) = patience.checked_sub(passed).filter(|left| !left.is_zero()) else {
                break;
            };
            for record in self.consumer.poll(left).await? {
                // Shorten the wait once a record has arrived.
                patience = GATHER;
                self.looked += 1;
                let data = record.key.iter().chain(&record.value);
                self.bytes += data.map(|data| data.len() as u64).sum::<u64>();
                let is_sought = match &self.search {
                    Some(search) => search.finds(&self.shown.decoded(&record).await),
                    None => true,
                };
                if is_sought {
                    found.push_back(detached(record));
                }
                if found.len() > SHOWN_MAX {
                    found.pop_front();
                    skipped += 1;
                }
            }
        }
        let mut records = Vec::with_capacity(found.len());
        for record in found {
            records.push(self.shown.json(record).await);
        }
        let next = self.consumer.next_offsets();
        let next = next.iter().map(|(name, at)| (name.partition, at.offset.get()));
        let next = Some(write_stands(next)).filter(|next| !next.is_empty());
        let (looked, bytes) = (self.looked, self.bytes);
        Ok(RecordChunk { records, looked, bytes, skipped, next, ..RecordChunk::default() })
    }
}
