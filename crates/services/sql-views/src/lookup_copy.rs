//! Keeps the rows of a stream's lookup tables in a compacted topic, so that a start finds those that
//! retention has deleted. See `docs/design/view-failures.md`.
//!
//! The topic is `<application>-lookups`, and one transaction writes both of its partitions:
//!
//! | partition | key | value | last header |
//! |---|---|---|---|
//! | 0 | generation (8 bytes), partition (4), the record's key | the record's | offset (8), timestamp (8) |
//! | 1 | the ID of the table's topic | [`Progress`], as JSON | |
//!
//! Numbers are big-endian.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use keld_client::{
    NewTopic, Offset, PartitionIndex, ProducerRecord, TopicName, TransactionConfig,
    TransactionError, TransactionalId, TransactionalProducer,
};
use keld_record::{Header, Record};
use keld_sql_engine::definitions::{self, View};
use keld_sql_engine::table::{RowSource, TableSpec};
use keld_sql_engine::{
    ErrorKind, OffsetRange, RangeReader, Result, Settings, StatementContext, TopicSnapshot,
};
use keld_transport::timer;
use serde::{Deserialize, Serialize};

use crate::complete_inputs::lost_records;
use crate::lineage::topic_config;
use crate::row_producer::{MESSAGE_BYTES_MAX, producer_config};

/// Far below any usual retention.
const COPY_INTERVAL: Duration = Duration::from_secs(60);

/// Keeps a transaction well below its timeout.
const TRANSACTION_RECORDS_MAX: usize = 50_000;

const POSITION_HEADER: &str = "keld.lookup.position";

/// How far the copy of one topic is complete.
#[derive(Serialize, Deserialize)]
pub(crate) struct Progress {
    /// A copy that has missed records is given up, and the next one has another generation.
    generation: u64,
    /// The first offset that is not copied, by partition.
    next: BTreeMap<i32, i64>,
}

impl Progress {
    pub(crate) fn next(&self, range: &OffsetRange) -> i64 {
        self.next.get(&range.partition.partition.get()).copied().unwrap_or(0)
    }

    /// The original of `copy` with its partition, if it belongs to this generation.
    pub(crate) fn original(&self, mut copy: Record) -> Option<(i32, Record)> {
        let mut key = copy.key.take()?;
        let mut position = copy.headers.pop()?.value?;
        let is_own = key.try_get_u64().ok()? == self.generation;
        let partition = key.try_get_i32().ok()?;
        let offset = Offset::new(position.try_get_i64().ok()?);
        let timestamp = position.try_get_i64().ok()?;
        is_own.then_some((partition, Record { offset, timestamp, key: Some(key), ..copy }))
    }

    /// A record without a key is no row of the table.
    fn copy(&self, topic: &TopicName, partition: i32, record: Record) -> Option<ProducerRecord> {
        let Record { offset, timestamp, key, value, mut headers } = record;
        let key = [&self.generation.to_be_bytes()[..], &partition.to_be_bytes(), &key?].concat();
        let position = [offset.get().to_be_bytes(), timestamp.to_be_bytes()].concat();
        headers.push(Header::new(POSITION_HEADER, position));
        Some(ProducerRecord { value, headers, ..entry(topic, 0, key.into()) })
    }
}

fn entry(topic: &TopicName, partition: i32, key: Bytes) -> ProducerRecord {
    let partition = Some(PartitionIndex::new(partition));
    ProducerRecord { partition, key: Some(key), ..ProducerRecord::new(topic.clone(), "") }
}

fn topic(view: &View) -> String {
    format!("{}-lookups", view.application)
}

/// The copy of the topic with the offsets `source`, and the range of its records, if it has all that
/// the topic has deleted.
pub(crate) async fn find(
    context: &StatementContext,
    view: &View,
    source: &TopicSnapshot,
) -> Result<Option<(Progress, OffsetRange)>> {
    let topic = topic(view);
    let Some(progress) = stored_progress(context, &topic, source).await? else { return Ok(None) };
    // A commit reaches the two partitions at different times.
    context.await_transactions(&topic).await?;
    let records = context.offsets_now(&topic).await?.ranges.into_iter().next();
    Ok(records.map(|range| (progress, range)))
}

async fn stored_progress(
    context: &StatementContext,
    topic: &str,
    source: &TopicSnapshot,
) -> Result<Option<Progress>> {
    let range = match context.offsets_now(topic).await {
        Err(error) if error.kind == ErrorKind::UnknownTable => None,
        snapshot => snapshot?.ranges.pop(),
    };
    let Some(range) = range else { return Ok(None) };

    let key = Some(Bytes::from(source.id.to_string()));
    let mut reader = RangeReader::new(context.client(), range);
    let mut newest = None;
    while let Some(records) = reader.next().await? {
        newest = records.into_iter().rfind(|it| it.key == key).map_or(newest, |it| it.value);
    }
    let progress: Option<Progress> = newest.and_then(|json| serde_json::from_slice(&json).ok());
    Ok(progress.filter(|it| source.ranges.iter().all(|range| it.next(range) >= range.start)))
}

/// Copies the new records of the lookup tables of `view` while it runs.
pub(crate) async fn keep_current(context: &StatementContext, view: &View) -> Infallible {
    // Compaction would remove the earlier events from which a change event takes unchanged values.
    let is_copied =
        |it: &TableSpec| !view.is_materialized && it.rows == RowSource::Latest && !it.is_debezium;
    let mut copied = BTreeMap::new();
    loop {
        for table in view.tables.values().filter(|it| is_copied(it)) {
            let done = copied.entry(&table.topic).or_default();
            if let Err(error) = Box::pin(update(context, view, table, done)).await {
                tracing::info!(%error, topic = table.topic, "cannot copy a lookup table now");
            }
        }
        timer::sleep(&*context.client().env().clock, COPY_INTERVAL).await;
    }
}

/// `done` has the offsets of the table at the last call that has succeeded.
async fn update(
    shared: &StatementContext,
    view: &View,
    table: &TableSpec,
    done: &mut Vec<OffsetRange>,
) -> Result<()> {
    let source = shared.offsets_now(&table.topic).await?;
    if source.ranges != *done
        && topic_config(shared, &table.topic, "cleanup.policy").await?.as_deref() != Some("compact")
    {
        // Its connections close with it.
        let context = StatementContext::new(shared.client(), Settings::default());
        let stored = stored_progress(&context, &topic(view), &source).await?;
        if stored.is_none_or(|it| source.ranges.iter().any(|range| it.next(range) < range.end)) {
            copy(&context, view, table, &source).await?;
        }
    }
    *done = source.ranges;
    Ok(())
}

async fn copy(
    context: &StatementContext,
    view: &View,
    table: &TableSpec,
    source: &TopicSnapshot,
) -> Result<()> {
    let name = topic(view);
    let topic = TopicName::new(name.as_str());
    if context.describe(&name).await?.is_none() {
        let new = NewTopic::new(topic.clone())
            .with_partitions(2)
            .with_config("cleanup.policy", "compact")
            .with_config("max.message.bytes", MESSAGE_BYTES_MAX.to_string());
        definitions::create_topic(context, new).await?;
    }

    // This fences the other servers, so the progress that is read after it stays the newest.
    let failed = |error: TransactionError| ErrorKind::Cluster.error(error.to_string());
    let transactions = TransactionConfig::new(TransactionalId::new(name.clone()));
    let producer = TransactionalProducer::init(context.client(), producer_config(), transactions);
    let mut producer = producer.await.map_err(failed)?;
    context.await_transactions(&name).await?;
    let mut progress = match stored_progress(context, &name, source).await? {
        Some(progress) => progress,
        None if lost_records(context, view, table, source).await?.is_some() => return Ok(()),
        None => Progress {
            generation: context.client().env().random.next_u64(),
            next: source.ranges.iter().map(|it| (it.partition.partition.get(), it.start)).collect(),
        },
    };

    for range in &source.ranges {
        let partition = range.partition.partition.get();
        let unread = OffsetRange { start: progress.next(range), ..range.clone() };
        let mut reader = RangeReader::new(context.client(), unread);
        while progress.next(range) < range.end {
            producer.begin().map_err(failed)?;
            let mut next = progress.next(range);
            let mut count = 0;
            while count < TRANSACTION_RECORDS_MAX {
                let Some(records) = reader.next().await? else {
                    next = range.end;
                    break;
                };
                count += records.len();
                for record in records {
                    next = record.offset.get() + 1;
                    if let Some(copy) = progress.copy(&topic, partition, record) {
                        producer.send(copy).await.map_err(failed)?;
                    }
                }
            }

            progress.next.insert(partition, next);
            let value = serde_json::to_vec(&progress).ok().map(Bytes::from);
            let marker = ProducerRecord { value, ..entry(&topic, 1, source.id.to_string().into()) };
            producer.send(marker).await.map_err(failed)?;
            producer.commit().await.map_err(failed)?;
        }
    }
    Ok(())
}
