//! Decides where a scan for the latest rows ends, so that its rows are those of one moment.
//!
//! A source's table is read up to a transaction boundary of its database
//! (`docs/design/commit-boundaries.md#queries`). In any topic, compaction can replace a record
//! with one beyond the end, which would hide its key.

use std::ops::RangeInclusive;
use std::time::Duration;

use keld_client::{ConfigResource, ConfigResourceType};
use keld_definitions::PIPE_POSITIONS_TOPIC;
use keld_record::{Header, Record};
use keld_transport::timer;
use serde::Deserialize;

use super::Scan;
use crate::{ErrorKind, OffsetRange, Result, StatementContext, definitions};

const ORDER_HEADER: &str = "__keld.order";

/// Bounds the wait for the markers of a committed transaction. An open one can last much longer.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(1);

/// The end of a scan in the units of the table's source.
pub(super) struct SourceBoundary {
    /// From the first unit that the snapshot lacks to the newest. Higher ones have another writer.
    hidden: RangeInclusive<i64>,
    /// The snapshot's end in each partition, for the records that the source has not numbered.
    ends: Vec<i64>,
}

/// A source's counter, or the description of one of its tables.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Position {
    unit: Option<i64>,
    since_ms: i64,
}

impl SourceBoundary {
    /// Returns `None` unless a source numbers the table's records. Otherwise it extends `ranges` to
    /// cover all complete units.
    pub(super) async fn find(scan: &Scan, ranges: &mut [OffsetRange]) -> Result<Option<Self>> {
        let Scan { context, table, .. } = scan;
        if table.source_columns.is_empty() {
            return Ok(None);
        }

        await_commits(context, PIPE_POSITIONS_TOPIC).await;
        let positions = match context.snapshot(PIPE_POSITIONS_TOPIC).await {
            Err(error) if matches!(error.kind, ErrorKind::Denied | ErrorKind::UnknownTable) => None,
            found => found?.ranges.first().cloned(),
        };
        let Some(positions) = positions else { return Ok(None) };
        let suffix = format!("/*/table/{}", table.topic);
        let is_wanted = |key: &str| key.ends_with(&suffix) || key.ends_with("/*/order");
        let stored = definitions::latest_records(context, positions.clone(), &is_wanted).await?;

        // A deleted pipe may have written to the same topic.
        let writers = stored.iter().filter_map(|(key, record)| {
            Some((parse(record)?.since_ms, format!("{}/*/order", key.strip_suffix(&suffix)?)))
        });
        let Some((_, counter)) = writers.max() else { return Ok(None) };
        let Some(open) = stored.get(&counter).and_then(|it| parse(it)?.unit) else {
            return Ok(None);
        };

        await_commits(context, &table.topic).await;
        let ends = ranges.iter().map(|range| range.end).collect();
        for (range, now) in ranges.iter_mut().zip(context.offsets_now(&table.topic).await?.ranges) {
            range.end = range.end.max(now.end);
        }

        await_commits(context, PIPE_POSITIONS_TOPIC).await;
        let mut newest = open;
        for range in context.offsets_now(PIPE_POSITIONS_TOPIC).await?.ranges {
            let newer = OffsetRange { start: positions.end, ..range };
            let newer = definitions::latest_records(context, newer, &is_wanted).await?;
            newest = newer.get(&counter).and_then(|it| parse(it)?.unit).unwrap_or(newest);
        }
        Ok(Some(Self { hidden: open..=newest, ends }))
    }

    /// Ends `range`, which has this `index`, at the first of its `records` beyond the boundary.
    pub(super) fn truncate(
        &self,
        index: usize,
        range: &mut OffsetRange,
        records: &mut Vec<Record>,
    ) {
        let is_beyond = |it: &Record| it.offset.get() >= range.end || self.excludes(index, it);
        if let Some(count) = records.iter().position(is_beyond) {
            range.end = range.end.min(records[count].offset.get());
            records.truncate(count);
        }
    }

    fn excludes(&self, index: usize, record: &Record) -> bool {
        match unit(record) {
            Some(unit) if unit < *self.hidden.start() => false,
            Some(unit) if self.hidden.contains(&unit) => true,
            _ => self.ends.get(index).is_some_and(|end| record.offset.get() >= *end),
        }
    }
}

/// Whether compaction can have acted on a record that is newer than the statement's snapshot.
pub(super) async fn may_be_compacted(scan: &Scan) -> Result<bool> {
    let context = &scan.context;
    let topic = ConfigResource::new(ConfigResourceType::Topic, &*scan.table.topic);
    let described = context.admin().describe_configs(&[topic], false, false).await?;
    let Some(Ok(entries)) = described.into_values().next() else { return Ok(true) };
    let config = |name: &str| entries.iter().find(|it| it.name == name)?.value.as_deref();

    let lag_ms = config("min.compaction.lag.ms").and_then(|it| it.parse().ok()).unwrap_or(0);
    let age = context.client().env().clock.monotonic().saturating_sub(context.snapshot_time());
    Ok(config("cleanup.policy").is_none_or(|it| it.contains("compact"))
        && Duration::from_millis(lag_ms) <= age)
}

/// An error shows again when the topic is read.
async fn await_commits(context: &StatementContext, topic: &str) {
    let clock = &*context.client().env().clock;
    let deadline = clock.monotonic() + COMMIT_TIMEOUT;
    timer::until(clock, deadline, context.await_transactions(topic)).await.ok();
}

fn parse(record: &Record) -> Option<Position> {
    serde_json::from_slice(record.value.as_deref()?).ok()
}

fn unit(record: &Record) -> Option<i64> {
    let order = std::str::from_utf8(Header::last_value(&record.headers, ORDER_HEADER)?).ok()?;
    order.split_once('.')?.0.parse().ok()
}
