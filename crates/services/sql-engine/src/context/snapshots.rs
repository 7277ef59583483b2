//! Chooses the end offsets of several topics so that they split no Kafka transaction.
//!
//! A commit reaches its partitions at different times, and the offsets are listed one after the
//! other. If no partition has a record beyond its last stable offset afterwards, every visible
//! transaction is whole. Otherwise the listing is repeated.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use keld_client::{IsolationLevel, OffsetSpec, TopicName, TopicPartition};
use keld_definitions::PIPE_POSITIONS_TOPIC;
use keld_transport::timer;
use parking_lot::Mutex;
use tokio::sync::OnceCell;

use super::{OffsetRange, StatementContext, TopicSnapshot};
use crate::Result;
use crate::table::{RowSource, Tables};

/// The longest search for a moment between transactions, which overlapping ones never have.
const SETTLE_TIMEOUT: Duration = Duration::from_millis(300);
const SETTLE_POLL: Duration = Duration::from_millis(2);

/// A transaction that stays open for this long is not in the middle of its commit.
const COMMIT_DURATION_MAX: Duration = Duration::from_millis(150);

/// Records that arrive during the listing are usually outside any transaction, and never stop. So
/// they alone cause only this many repetitions.
const GROWTH_RETRIES_MAX: u32 = 2;

/// The snapshot of each topic that a statement, or a `REPEATABLE READ` block, has fixed.
#[derive(Debug, Default)]
pub(crate) struct Snapshots {
    topics: Mutex<BTreeMap<String, Arc<OnceCell<Arc<TopicSnapshot>>>>>,
    /// The monotonic time at which a block has fixed those of all topics.
    block_start: OnceCell<Duration>,
}

type Offsets = BTreeMap<TopicPartition, i64>;

impl StatementContext {
    /// The offsets of `topic`. Every call in a `REPEATABLE READ` block returns the same ones, and so
    /// does every call after a query has started.
    pub async fn snapshot(&self, topic: &str) -> Result<Arc<TopicSnapshot>> {
        if self.settings.is_repeatable {
            self.snapshots.block_start.get_or_try_init(|| Box::pin(self.fix_all_topics())).await?;
        }

        let cell = Arc::clone(self.snapshots.topics.lock().entry(topic.to_owned()).or_default());
        cell.get_or_try_init(|| async { self.offsets_now(topic).await.map(Arc::new) })
            .await
            .cloned()
    }

    /// The offsets after the last records of `partitions`, including those of open transactions.
    pub async fn high_watermarks(
        &self,
        partitions: impl IntoIterator<Item = TopicPartition>,
    ) -> Result<BTreeMap<TopicPartition, i64>> {
        let wanted = partitions.into_iter().map(|it| (it, OffsetSpec::Latest)).collect();
        self.list_offsets_as(wanted, IsolationLevel::ReadUncommitted).await
    }

    /// The monotonic time of the snapshot, before which no scan of the statement has begun.
    pub(crate) fn snapshot_time(&self) -> Duration {
        self.snapshots.block_start.get().copied().unwrap_or(self.started)
    }

    /// Moves the snapshots of a query's `tables` to a moment between transactions. Call before it
    /// plans its scans.
    pub(crate) async fn settle_snapshots(&self, tables: &Tables) -> Result<()> {
        let mut topics = BTreeSet::new();
        for table in tables.values() {
            // The latest rows of a source's table end at one of its transactions instead.
            if table.rows != RowSource::Latest || table.source_columns.is_empty() {
                topics.insert(table.topic.as_str());
            }
        }
        if self.settings.is_repeatable || topics.is_empty() {
            return Ok(());
        }

        let mut snapshots = BTreeMap::new();
        for topic in topics {
            snapshots.insert(topic.to_owned(), TopicSnapshot::clone(&*self.snapshot(topic).await?));
        }
        self.settle(snapshots).await
    }

    /// A topic that cannot be listed now gets its snapshot, or its error, when it is first read.
    async fn fix_all_topics(&self) -> Result<Duration> {
        let start = self.client.env().clock.monotonic();
        // Its counters must not be ahead of the topics of its sources.
        let positions = self.offsets_now(PIPE_POSITIONS_TOPIC);
        let clock = &*self.client.env().clock;
        if let Ok(Ok(positions)) = timer::until(clock, start + SETTLE_TIMEOUT, positions).await {
            self.replace_snapshot(PIPE_POSITIONS_TOPIC.to_owned(), positions);
        }

        let admin = self.admin();
        let mut names: Vec<TopicName> =
            admin.list_topics(false).await?.into_iter().map(|it| it.name).collect();
        names.retain(|name| !["_keld", "__keld"].iter().any(|it| name.as_str().starts_with(it)));
        let mut described: Vec<_> =
            admin.describe_topics(&names).await?.into_values().flatten().collect();
        described.retain(|topic| topic.partitions.iter().all(|it| it.leader.is_some()));

        let mut partitions = Vec::new();
        for topic in &described {
            let indexes = topic.partitions.iter().map(|it| it.index);
            partitions.extend(indexes.map(|it| TopicPartition::new(topic.name.clone(), it)));
        }
        if partitions.is_empty() {
            return Ok(start);
        }
        let earliest: BTreeMap<_, _> =
            partitions.iter().map(|it| (it.clone(), OffsetSpec::Earliest)).collect();
        let latest: BTreeMap<_, _> =
            partitions.into_iter().map(|it| (it, OffsetSpec::Latest)).collect();
        let (mut starts, mut ends) = tokio::try_join!(
            admin.list_offsets(&earliest, IsolationLevel::ReadCommitted),
            admin.list_offsets(&latest, IsolationLevel::ReadCommitted),
        )?;

        let mut snapshots = BTreeMap::new();
        for topic in described {
            let ranges = topic.partitions.iter().map(|it| {
                let partition = TopicPartition::new(topic.name.clone(), it.index);
                let start = starts.remove(&partition)?.ok()?.offset.get();
                let end = ends.remove(&partition)?.ok()?.offset.get();
                Some(OffsetRange { partition, start, end })
            });
            if let Some(ranges) = ranges.collect() {
                snapshots.insert(topic.name.to_string(), TopicSnapshot { id: topic.id, ranges });
            }
        }
        self.settle(snapshots).await?;
        Ok(start)
    }

    async fn settle(&self, mut snapshots: BTreeMap<String, TopicSnapshot>) -> Result<()> {
        let ranges = snapshots.values().flat_map(|it| &it.ranges);
        let mut stable: Offsets = ranges.map(|it| (it.partition.clone(), it.end)).collect();
        let partitions: Vec<TopicPartition> = stable.keys().cloned().collect();
        let clock = &*self.client.env().clock;
        let start = clock.monotonic();

        // The time since which each partition has had the same last stable offset.
        let mut unchanged = vec![start; partitions.len()];
        let mut earlier: Option<Offsets> = None;
        let mut retries = 0;
        loop {
            let written = self.high_watermarks(partitions.clone()).await?;
            let now = clock.monotonic();
            let is_beyond = |ends: &Offsets| {
                let mut all = ends.values().zip(stable.values()).zip(&unchanged);
                all.any(|((end, stable), since)| end > stable && now < *since + COMMIT_DURATION_MAX)
            };
            let has_open_transaction = earlier.as_ref().is_some_and(is_beyond);
            retries += u32::from(!has_open_transaction);
            if !is_beyond(&written)
                || retries > GROWTH_RETRIES_MAX + 1
                || now >= start + SETTLE_TIMEOUT
            {
                break;
            }
            if has_open_transaction {
                timer::sleep(clock, SETTLE_POLL).await;
            }

            let wanted = partitions.iter().map(|it| (it.clone(), OffsetSpec::Latest)).collect();
            let listed = self.list_offsets(wanted).await?;
            for ((new, old), since) in listed.values().zip(stable.values()).zip(&mut unchanged) {
                if new != old {
                    *since = clock.monotonic();
                }
            }
            (stable, earlier) = (listed, Some(written));
        }

        for range in snapshots.values_mut().flat_map(|it| &mut it.ranges) {
            range.end = stable.get(&range.partition).copied().unwrap_or(range.end);
        }
        snapshots.into_iter().for_each(|(topic, snapshot)| self.replace_snapshot(topic, snapshot));
        Ok(())
    }

    fn replace_snapshot(&self, topic: String, snapshot: TopicSnapshot) {
        let cell = OnceCell::new_with(Some(Arc::new(snapshot)));
        self.snapshots.topics.lock().insert(topic, Arc::new(cell));
    }
}
