//! Paginated record browsing: from either end or a given position, with filters
//! and schema decoding.
//!
//! Partitions are scanned in windows that grow while nothing matches. A page merges the partitions
//! by timestamp and returns a cursor with each partition's position, so the next page neither
//! repeats nor skips a record.

use std::collections::{BTreeMap, VecDeque};
use std::mem::take;
use std::ops::Range;
use std::sync::Arc;

use futures_util::stream::{self, BoxStream, StreamExt, TryStreamExt as _};
use keld_client::{Admin, Client, ConsumerRecord, OffsetSpec, SharedLog};
use keld_schemas::Framed;
use keld_types::{IsolationLevel, TopicPartition};

use super::query::{RecordChunk, RecordQuery, RecordRenderer, detached};
use crate::command_error::Failure;
use crate::open_transactions::OpenTransactions;
use crate::schema_serde::schema_headers;
use crate::search::{ScannedFetch, Search, scan_range};
use crate::shared_arguments::topic_name;
use crate::start_positions::{Bounds, Start, decode_cursor, described, encode_cursor, offsets};
use crate::time_spec;

/// The number of partitions scanned concurrently, each on its own connection.
const CONNECTIONS: usize = 4;

/// The fetch size in bytes for browsing records without a search filter. One page of results needs
/// only a few records per partition.
const PAGE_FETCH_BYTES: i32 = 256 * 1024;

/// The fetch size in bytes for a record search with a filter. A larger response would delay the
/// broker's other clients.
const SEARCH_BYTES: i32 = 1 << 20;

/// The approximate maximum size in bytes of a window, the range of a partition that is scanned in
/// one step. Progress is reported after each window.
const WINDOW_BYTES: u64 = 64 << 20;

/// The factor by which the offset range scanned in one step grows while no record matches.
const GROWTH: i64 = 8;

/// The number of records decoded before yielding to other tasks.
const YIELD_INTERVAL: usize = 200;

/// The number of newest records sampled to detect schema-encoded data.
const SAMPLED: usize = 5;

/// The scan state of one partition.
#[derive(Debug)]
struct PartitionScan {
    name: TopicPartition,
    /// The partition's offsets that the record search has not scanned yet.
    left: Range<i64>,
    /// The number of offsets that the next scan of this partition covers.
    length: i64,
    /// The partition's records that match the search but have not been returned to the caller yet,
    /// in offset order.
    found: VecDeque<ConsumerRecord>,
}

impl PartitionScan {
    fn length_left(&self) -> u64 {
        u64::try_from(self.left.end - self.left.start).unwrap_or(0)
    }
}

/// The numbers of records and bytes that a record search has scanned.
#[derive(Clone, Copy, Debug, Default)]
struct ScanTotals {
    records: u64,
    bytes: u64,
}

/// The broker connections and record filters that the scans of all partitions in one record search
/// share.
#[derive(Debug)]
pub(super) struct Source {
    connections: Vec<Client>,
    is_backwards: bool,
    isolation: IsolationLevel,
    /// The search filter that is applied to records as they are stored, without schema decoding.
    search: Arc<Search>,
    /// The search filter that is applied to records after they have been decoded.
    in_text: Option<Arc<Search>>,
    /// Whether every record is decoded, because the query names its format.
    decodes_all: bool,
    is_search: bool,
    count: usize,
    pub(super) renderer: RecordRenderer,
}

impl Source {
    fn log(&self, partition: &TopicPartition) -> Option<SharedLog> {
        let connection =
            usize::try_from(partition.partition.get()).ok()? % self.connections.len().max(1);
        let bytes = if self.is_search { SEARCH_BYTES } else { PAGE_FETCH_BYTES };
        Some(SharedLog::sharing(self.connections.get(connection)?, partition.clone(), bytes))
    }

    /// Scans `range` of a partition in offset order. It applies only the filter on raw records,
    /// without schema decoding.
    pub(super) fn scan(
        &self,
        partition: &TopicPartition,
        range: Range<i64>,
    ) -> BoxStream<'static, Result<ScannedFetch, Failure>> {
        let Some(client) = self.connections.first() else { return stream::empty().boxed() };
        let log = SharedLog::sharing(client, partition.clone(), SEARCH_BYTES);
        let isolation = self.isolation;
        scan_range(client.env(), log, isolation, &self.search, (partition.clone(), range))
    }

    /// Whether `record`, which a scan has returned, matches once it is decoded.
    pub(super) async fn confirms(&self, record: &ConsumerRecord) -> bool {
        match &self.in_text {
            Some(search) if self.decodes_all || search.needs_decoding(record) => {
                self.renderer.finds(search, record).await
            }
            _ => true,
        }
    }

    /// Fails if the search has left out a record that it could not test.
    pub(super) fn check_decided(&self) -> Result<(), Failure> {
        self.in_text.as_ref().unwrap_or(&self.search).check_decided()
    }

    /// Scans a partition's next range of offsets, unless matches from an earlier range are still
    /// buffered.
    async fn scan_window(
        &self,
        mut part: PartitionScan,
    ) -> Result<(PartitionScan, ScanTotals), Failure> {
        let mut scanned = ScanTotals::default();
        let log = self.log(&part.name).filter(|_| part.found.is_empty() && !part.left.is_empty());
        let (Some(log), Some(connection)) = (log, self.connections.first()) else {
            return Ok((part, scanned));
        };
        let Range { start, end } = part.left;
        let window = match self.is_backwards {
            true => end.saturating_sub(part.length).max(start)..end,
            false => start..start.saturating_add(part.length).min(end),
        };
        let isolation = self.isolation;
        let place = (part.name.clone(), window.clone());
        let mut fetches = scan_range(connection.env(), log, isolation, &self.search, place);
        let mut is_cut = false;
        while let Some(fetch) = fetches.next().await {
            let ScannedFetch { result, .. } = fetch?;
            scanned.records += result.records;
            scanned.bytes += result.bytes;
            for (place, record) in result.found.into_iter().enumerate() {
                if self.in_text.is_some() && place % YIELD_INTERVAL == YIELD_INTERVAL - 1 {
                    tokio::task::yield_now().await;
                }
                if !self.confirms(&record).await {
                    continue;
                }
                if part.found.len() == self.count {
                    is_cut = true;
                    if !self.is_backwards {
                        break;
                    }
                    part.found.pop_front();
                }
                part.found.push_back(detached(record));
            }
            if is_cut && !self.is_backwards {
                break;
            }
        }
        // Matches that did not fit are rescanned for a later page.
        let first = part.found.front().filter(|_| is_cut).map(|record| record.offset.get());
        let last = part.found.back().filter(|_| is_cut).map(|record| record.offset.get() + 1);
        match self.is_backwards {
            true => part.left.end = first.unwrap_or(window.start),
            false => part.left.start = last.unwrap_or(window.end),
        }
        part.length = next_window_length(&window, scanned.bytes);
        Ok((part, scanned))
    }

    /// Reads some of a partition's newest records. Tombstones and transaction markers do not show
    /// the format of values, so the sample reaches back until it has a value.
    async fn sample(&self, part: &PartitionScan) -> Result<Vec<ConsumerRecord>, Failure> {
        let (Some(log), Some(connection)) = (self.log(&part.name), self.connections.first()) else {
            return Ok(Vec::new());
        };

        let mut sample = Vec::new();
        let mut end = part.left.end;
        let mut length = SAMPLED as i64;
        while end > part.left.start {
            let window = end.saturating_sub(length).max(part.left.start)..end;
            end = window.start;
            length = length.saturating_mul(GROWTH);

            let place = (part.name.clone(), window);
            let mut fetches =
                scan_range(connection.env(), log.clone(), self.isolation, &self.search, place);
            let mut value_count = 0;
            while value_count < SAMPLED
                && let Some(fetch) = fetches.next().await
            {
                for record in fetch?.result.found {
                    let has_value = record.value.is_some();
                    // A tombstone's key can have a schema.
                    if (has_value && value_count < SAMPLED) || sample.is_empty() {
                        value_count += usize::from(has_value);
                        sample.push(record);
                    }
                }
            }
            if value_count > 0 {
                break;
            }
        }
        Ok(sample)
    }
}

/// Returns how many offsets to scan next, given that the range `window` held `bytes` bytes.
fn next_window_length(window: &Range<i64>, bytes: u64) -> i64 {
    let length = (window.end - window.start).max(1);
    let each = (bytes / length.unsigned_abs()).max(1);
    let most = i64::try_from(WINDOW_BYTES / each).unwrap_or(i64::MAX);
    length.saturating_mul(GROWTH).min(most).max(1)
}

/// Reads one page of the records that match a query, chunk by chunk.
#[derive(Debug)]
pub struct Records {
    source: Source,
    parts: Vec<PartitionScan>,
    /// The partitions that are left out of the results because they have no leader.
    missing: Vec<TopicPartition>,
    open: OpenTransactions,
    /// The number of records that can still be returned before the current page of results is full.
    remaining: usize,
    scanned: ScanTotals,
    all: u64,
}

impl Records {
    /// Prepares to read one page of the records that match `query`, by resolving the start offset
    /// in each partition.
    pub async fn open(client: &Client, query: &RecordQuery) -> Result<Self, Failure> {
        let search = Search::new(&query.patterns, query.ignore_case, &query.conditions)?;
        let admin = Admin::new(client.clone());
        let topic = topic_name(&query.topic)?;
        let found = described(&admin, &[topic], query.partition).await?;
        let (led, missing): (Vec<_>, Vec<_>) = found.into_iter().partition(|(_, is_led)| *is_led);
        let names: Vec<TopicPartition> = led.into_iter().map(|(name, _)| name).collect();
        let is_backwards = query.from == "newest";
        let isolation = query.isolation();
        let highs = match isolation {
            IsolationLevel::ReadCommitted => {
                offsets(&admin, &names, OffsetSpec::Latest, IsolationLevel::ReadUncommitted).await?
            }
            IsolationLevel::ReadUncommitted => BTreeMap::new(),
        };
        let bounds = Bounds::find(&admin, &names, isolation).await?;
        let open = OpenTransactions::between(bounds.ends(), &highs);
        let start = match (is_backwards, &query.after) {
            (true, _) | (_, Some(_)) => Start::Beginning,
            (false, None) => {
                Start::parse(&query.from, &time_spec::now(client.env().clock.wall_ms()))?
            }
        };
        let starts = bounds.starts(&admin, start, isolation).await?;
        let after = query.after.as_deref().map(decode_cursor).transpose()?;
        let count = query.count.max(1);
        let length = i64::try_from(count).unwrap_or(i64::MAX);
        let part = |name: TopicPartition| {
            let (first, end) = bounds.of(&name);
            let start = starts.get(&name).copied().unwrap_or(first);
            let left = match (after.as_ref().map(|after| after.get(&name.partition)), is_backwards)
            {
                // A partition that is missing from the cursor is newer than the previous page, so
                // it has no older records.
                (Some(None), true) => first..first,
                (Some(Some(end)), true) => first..*end,
                (Some(Some(start)), false) => (*start).max(first)..end,
                _ => start..end,
            };
            PartitionScan { name, left, length, found: VecDeque::new() }
        };
        let parts: Vec<PartitionScan> = names.into_iter().map(part).collect();
        let mut source = Source {
            connections: (0..CONNECTIONS.min(parts.len().max(1)))
                .map(|_| client.separate())
                .collect(),
            is_backwards,
            isolation,
            search: Arc::default(),
            in_text: None,
            decodes_all: query.formats.iter().any(Option::is_some),
            is_search: false,
            count,
            renderer: RecordRenderer::new(client, query),
        };
        if let Some(search) = search {
            if source.decodes_all {
                source.in_text = Some(search.into());
            } else if query.is_raw {
                source.search = search.into();
            } else {
                source.search = search.returning_encoded().into();
                source.in_text = Some(Arc::clone(&source.search));
            }
            source.is_search = true;
        }
        let all = parts.iter().map(PartitionScan::length_left).sum();
        let missing = missing.into_iter().map(|(name, _)| name).collect();
        let scanned = ScanTotals::default();
        Ok(Self { source, parts, missing, open, remaining: count, scanned, all })
    }

    /// The partitions that are omitted because they have no leader.
    pub fn missing(&self) -> impl Iterator<Item = String> {
        self.missing.iter().map(ToString::to_string)
    }

    /// The open transactions at which the partitions end for this query.
    pub fn open_transactions(&self) -> &OpenTransactions {
        &self.open
    }

    /// Returns the next chunk of matching records with the scan's progress, or `None` once the page
    /// of results is complete. A chunk may have no records.
    pub async fn next(&mut self) -> Result<Option<RecordChunk>, Failure> {
        let Some(found) = self.advance().await? else {
            return self.source.check_decided().map(|()| None);
        };
        let mut records = Vec::new();
        for record in found {
            records.push(self.source.renderer.json(record).await);
        }
        Ok(Some(RecordChunk {
            records,
            looked: self.scanned.records,
            bytes: self.scanned.bytes,
            left: self.parts.iter().map(PartitionScan::length_left).sum(),
            all: self.all,
            skipped: 0,
            next: self.place(),
        }))
    }

    /// Reads one whole page of the query's results, as they are stored.
    pub(crate) async fn stored_page(mut self) -> Result<Vec<ConsumerRecord>, Failure> {
        let mut page = Vec::new();
        while let Some(found) = self.advance().await? {
            page.extend(found);
        }
        Ok(page)
    }

    /// Splits this record query into the filters and broker connections that its scans share, and
    /// the offset range that is left to scan in each partition.
    pub(super) fn into_ranges(self) -> (Source, Vec<(TopicPartition, Range<i64>)>) {
        (self.source, self.parts.into_iter().map(|part| (part.name, part.left)).collect())
    }

    /// Scans the next offset range of each partition for matching records. Returns `None` once the
    /// page of results is complete.
    async fn advance(&mut self) -> Result<Option<Vec<ConsumerRecord>>, Failure> {
        let is_through = |part: &PartitionScan| part.left.is_empty() && part.found.is_empty();
        if self.remaining == 0 || self.parts.iter().all(is_through) {
            return Ok(None);
        }
        let (source, parts) = (&self.source, take(&mut self.parts));
        let scans = stream::iter(parts).map(|part| source.scan_window(part)).buffered(CONNECTIONS);
        for (part, scanned) in scans.try_collect::<Vec<_>>().await? {
            self.scanned.records += scanned.records;
            self.scanned.bytes += scanned.bytes;
            self.parts.push(part);
        }
        Ok(Some(self.take()))
    }

    /// Removes and returns the buffered matching records that can be added to the page of results
    /// now. They come newest first when scanning backwards, and oldest first when scanning
    /// forwards.
    fn take(&mut self) -> Vec<ConsumerRecord> {
        let mut taken = Vec::new();
        while self.remaining > 0 {
            // Without a filter, wait for every partition's next record to merge in timestamp order.
            // With a filter, return matches immediately.
            let has_next = |part: &PartitionScan| !part.found.is_empty() || part.left.is_empty();
            if !self.source.is_search && !self.parts.iter().all(has_next) {
                break;
            }
            let is_backwards = self.source.is_backwards;
            let next = self.parts.iter_mut().filter(|part| !part.found.is_empty());
            let next = if is_backwards {
                next.max_by_key(|part| part.found.back().map(|record| record.timestamp))
            } else {
                next.min_by_key(|part| part.found.front().map(|record| record.timestamp))
            };
            let Some(part) = next else { break };
            let record = if is_backwards { part.found.pop_back() } else { part.found.pop_front() };
            taken.extend(record);
            self.remaining -= 1;
        }
        taken
    }

    /// Returns the cursor from which the next page of query results continues, or `None` if no
    /// records are left.
    fn place(&self) -> Option<String> {
        let is_backwards = self.source.is_backwards;
        let positions = |part: &PartitionScan| match is_backwards {
            true => part.found.back().map_or(part.left.end, |record| record.offset.get() + 1),
            false => part.found.front().map_or(part.left.start, |record| record.offset.get()),
        };
        let is_left = |part: &PartitionScan| !part.left.is_empty() || !part.found.is_empty();
        let positions = self.parts.iter().map(|part| (part.name.partition, positions(part)));
        self.parts.iter().any(is_left).then(|| encode_cursor(positions))
    }
}

/// Whether a key or a value among the newest records of `topic` names a schema.
pub async fn newest_have_schema(client: &Client, topic: &str) -> Result<bool, Failure> {
    let query = RecordQuery {
        topic: topic.to_owned(),
        from: "newest".to_owned(),
        count: 1,
        ..RecordQuery::default()
    };
    let page = Records::open(client, &query).await?;
    for part in page.parts.iter().filter(|part| !part.left.is_empty()).take(CONNECTIONS) {
        for record in page.source.sample(part).await? {
            let mut parts = [&record.key, &record.value].into_iter().zip(schema_headers(&record));
            if parts.any(|(data, header)| {
                data.as_ref().is_some_and(|it| Framed::detect(it, header.as_deref()).is_ok())
            }) {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_window_length_grows_up_to_a_byte_limit() {
        assert_eq!(next_window_length(&(0..50), 50 * 100), 400);
        assert_eq!(next_window_length(&(0..50), 0), 400);
        // Ten megabytes each: six of them.
        assert_eq!(next_window_length(&(0..50), 50 * (10 << 20)), 6);
        assert_eq!(next_window_length(&(0..1), 1 << 40), 1);
    }
}
