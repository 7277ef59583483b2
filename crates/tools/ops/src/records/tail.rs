//! Live tailing of a topic.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use keld_client::{Admin, Client, Consumer, ConsumerConfig, OffsetSpec};
use keld_types::Offset;

use super::query::{RecordChunk, RecordQuery, RecordRenderer, detached};
use crate::command_error::Failure;
use crate::search::Search;
use crate::shared_arguments::topic_name;
use crate::start_positions::{decode_cursor, encode_cursor, partitions};

/// How long a live tail of a topic collects arriving records before it returns them together.
const BATCH_INTERVAL: Duration = Duration::from_millis(250);

/// If no record arrives for this long while following a topic, an empty result is returned.
const IDLE_TIMEOUT: Duration = Duration::from_secs(1);

/// The maximum number of records that a live tail of a topic returns at once. If more arrive, the
/// older ones are skipped.
const SHOWN_MAX: usize = 100;

/// A live stream of a topic's new records.
#[derive(Debug)]
pub struct Tail {
    consumer: Consumer,
    client: Client,
    search: Option<Search>,
    renderer: RecordRenderer,
    /// The number of records received since the live tail of the topic started. The field `bytes`
    /// holds their total size.
    looked: u64,
    bytes: u64,
}

impl Tail {
    /// Starts following a topic's new records, from the pagination cursor in `query` or else from
    /// the end of each partition.
    pub async fn open(client: &Client, query: &RecordQuery) -> Result<Self, Failure> {
        let search = Search::new(&query.patterns, query.ignore_case, &query.conditions)?;
        let topic = topic_name(&query.topic)?;
        let admin = Admin::new(client.clone());
        let names = partitions(&admin, &[topic], query.partition).await?;
        let config = ConsumerConfig {
            auto_commit: false,
            create_topics: false,
            isolation: query.isolation(),
            ..ConsumerConfig::default()
        };
        let mut consumer = Consumer::new(client, config)?.continuing_after_data_loss();
        consumer.assign(names.iter().cloned())?;
        let after = query.after.as_deref().map(decode_cursor).transpose()?.unwrap_or_default();
        for name in &names {
            match after.get(&name.partition) {
                Some(offset) => consumer.seek(name, Offset::new(*offset))?,
                None => consumer.seek_to(name, OffsetSpec::Latest)?,
            }
        }
        let renderer = RecordRenderer::new(client, query);
        Ok(Self { consumer, client: client.clone(), search, renderer, looked: 0, bytes: 0 })
    }

    /// Returns the records since the last call, or an empty chunk after one idle second.
    pub async fn next(&mut self) -> Result<RecordChunk, Failure> {
        // The previous call has returned the matches beside such a record.
        self.search.as_ref().map_or(Ok(()), Search::check_decided)?;

        let clock = Arc::clone(&self.client.env().clock);
        let began = clock.monotonic();
        let (mut found, mut skipped) = (VecDeque::new(), 0);
        let mut timeout = IDLE_TIMEOUT;
        loop {
            let passed = clock.monotonic().saturating_sub(began);
            let Some(left) = timeout.checked_sub(passed).filter(|left| !left.is_zero()) else {
                break;
            };
            for record in self.consumer.poll(left).await? {
                // Shorten the wait once a record has arrived.
                timeout = BATCH_INTERVAL;
                self.looked += 1;
                let data = record.key.iter().chain(&record.value);
                self.bytes += data.map(|data| data.len() as u64).sum::<u64>();
                let is_match = match &self.search {
                    Some(search) => self.renderer.finds(search, &record).await,
                    None => true,
                };
                if is_match {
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
            records.push(self.renderer.json(record).await);
        }
        let next = self.consumer.next_offsets();
        let next = next.iter().map(|(name, at)| (name.partition, at.offset.get()));
        let next = Some(encode_cursor(next)).filter(|next| !next.is_empty());
        let (looked, bytes) = (self.looked, self.bytes);
        Ok(RecordChunk { records, looked, bytes, skipped, next, ..RecordChunk::default() })
    }
}
