//! Records of a topic as they come, for those who look at them in a browser.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use keld_client::{Admin, Client, Consumer, ConsumerConfig, OffsetSpec};
use keld_types::Offset;

use super::latest::detached;
use super::places::{partitions, read_stands, write_stands};
use super::shown::{Piece, Shown, Wanted};
use crate::failure::{Failure, Refused};
use crate::search::Search;
use crate::shared::topic_name;

/// How long records are gathered that come.
const GATHER: Duration = Duration::from_millis(250);

/// How long nothing may come before that is told.
const QUIET: Duration = Duration::from_secs(1);

/// Records that come at once and are shown: nobody reads more.
const SHOWN_MAX: usize = 100;

/// Records as they come.
#[derive(Debug)]
pub struct Tail {
    consumer: Consumer,
    client: Client,
    search: Option<Search>,
    shown: Shown,
    /// Records that came, and their bytes.
    looked: u64,
    bytes: u64,
}

impl Tail {
    /// Begins at the end of each partition, or where somebody was.
    pub async fn open(client: &Client, wanted: &Wanted) -> Result<Self, Refused> {
        Ok(Self::begin(client, wanted).await?)
    }

    async fn begin(client: &Client, wanted: &Wanted) -> Result<Self, Failure> {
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

    /// What came since the last time; after a second also that nothing did.
    pub async fn next(&mut self) -> Result<Piece, Refused> {
        Ok(self.gather().await?)
    }

    async fn gather(&mut self) -> Result<Piece, Failure> {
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
                // The first one ends the quiet, and is shown soon.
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
        Ok(Piece { records, looked, bytes, skipped, next, ..Piece::default() })
    }
}
