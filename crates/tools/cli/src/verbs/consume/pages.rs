//! Paginated record browsing for the web console: from either end or a given position, with filters
//! and schema decoding.
//!
//! Partitions are scanned in windows that grow while nothing matches. A page merges the partitions
//! by timestamp and returns a cursor with each partition's position, so the next page neither
//! repeats nor skips a record.

use std::collections::VecDeque;
use std::mem::take;
use std::ops::Range;
use std::sync::Arc;

use futures_util::stream::{self, StreamExt, TryStreamExt as _};
use keld_client::{Admin, Client, ConsumerRecord, SharedLog};
use keld_types::{IsolationLevel, TopicPartition};

use super::latest::detached;
use super::positions::{Bounds, Start, described, read_stands, write_stands};
use super::query::{RecordChunk, RecordQuery, Shown};
use keld_ops::failure::{Failure, Refused};
use keld_ops::moment::{self, Moment};
use keld_ops::search::{Search, Stretch, stretches};
use keld_ops::shared::topic_name;

/// The number of partitions scanned concurrently, each on its own connection.
const LANES: usize = 4;

/// Fetch size in bytes without a filter. A page needs only a few records per partition.
const LOOK_BYTES: i32 = 256 * 1024;

/// Fetch size in bytes with a filter. A larger response would delay the broker's other clients.
const SEARCH_BYTES: i32 = 1 << 20;

/// Approximate maximum window size in bytes. Progress is reported after each window.
const WINDOW_BYTES: u64 = 64 << 20;

/// The growth factor between successive windows.
const GROWTH: i64 = 8;

/// The number of records decoded before yielding to other tasks.
const TURN: usize = 200;

/// The number of newest records sampled to detect schema-encoded data.
const SAMPLED: i64 = 5;

/// The scan state of one partition.
#[derive(Debug)]
struct Part {
    name: TopicPartition,
    /// The offsets not scanned yet.
    left: Range<i64>,
    /// The length of the next window.
    length: i64,
    /// Matches not returned yet, in offset order.
    found: VecDeque<ConsumerRecord>,
}

impl Part {
    fn length_left(&self) -> u64 {
        u64::try_from(self.left.end - self.left.start).unwrap_or(0)
    }
}

/// The records and bytes scanned.
#[derive(Clone, Copy, Debug, Default)]
struct Effort {
    records: u64,
    bytes: u64,
}

/// The connections and filters shared by all partitions.
#[derive(Debug)]
struct Source {
    lanes: Vec<Client>,
    is_backwards: bool,
    /// The filter applied to raw records.
    search: Arc<Search>,
    /// The filter applied to schema-decoded records.
    in_text: Option<Arc<Search>>,
    is_search: bool,
    count: usize,
    shown: Shown,
}

impl Source {
    fn log(&self, partition: &TopicPartition) -> Option<SharedLog> {
        let lane = usize::try_from(partition.partition.get()).ok()? % self.lanes.len().max(1);
        let bytes = if self.is_search { SEARCH_BYTES } else { LOOK_BYTES };
        Some(SharedLog::sharing(self.lanes.get(lane)?, partition.clone(), bytes))
    }

    /// Scans a partition's next window, unless it still has buffered matches.
    async fn look(&self, mut part: Part) -> Result<(Part, Effort), Failure> {
        let mut effort = Effort::default();
        let log = self.log(&part.name).filter(|_| part.found.is_empty() && !part.left.is_empty());
        let (Some(log), Some(lane)) = (log, self.lanes.first()) else { return Ok((part, effort)) };
        let Range { start, end } = part.left;
        let window = match self.is_backwards {
            true => end.saturating_sub(part.length).max(start)..end,
            false => start..start.saturating_add(part.length).min(end),
        };
        let isolation = IsolationLevel::ReadUncommitted;
        let place = (part.name.clone(), window.clone());
        let mut stretches = stretches(lane.env(), log, isolation, &self.search, place);
        let mut is_cut = false;
        while let Some(stretch) = stretches.next().await {
            let Stretch { looked, .. } = stretch?;
            effort.records += looked.records;
            effort.bytes += looked.bytes;
            for (place, record) in looked.found.into_iter().enumerate() {
                if let Some(search) = &self.in_text {
                    if place % TURN == TURN - 1 {
                        tokio::task::yield_now().await;
                    }
                    if !search.finds(&self.shown.decoded(&record).await) {
                        continue;
                    }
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
        part.length = longer(&window, effort.bytes);
        Ok((part, effort))
    }

    /// Whether any of the newest records is encoded with a registered schema.
    async fn names_schemas(&self, parts: &[Part]) -> Result<bool, Failure> {
        for part in parts.iter().filter(|part| !part.left.is_empty()).take(LANES) {
            let end = part.left.end;
            let left = end.saturating_sub(SAMPLED).max(part.left.start)..end;
            let sample =
                Part { name: part.name.clone(), left, length: SAMPLED, found: VecDeque::new() };
            for record in self.look(sample).await?.0.found {
                for data in [&record.key, &record.value] {
                    if matches!(self.shown.read(data.as_ref()).await, Some((_, Ok(_)))) {
                        return Ok(true);
                    }
                }
            }
        }
        Ok(false)
    }
}

/// The length of the next window, given the size in bytes of this one.
fn longer(window: &Range<i64>, bytes: u64) -> i64 {
    let length = (window.end - window.start).max(1);
    let each = (bytes / length.unsigned_abs()).max(1);
    let most = i64::try_from(WINDOW_BYTES / each).unwrap_or(i64::MAX);
    length.saturating_mul(GROWTH).min(most).max(1)
}

/// A page of records.
#[derive(Debug)]
pub struct Records {
    source: Source,
    parts: Vec<Part>,
    /// Partitions without a leader.
    missing: Vec<TopicPartition>,
    /// The number of records that still fit on the page.
    room: usize,
    effort: Effort,
    all: u64,
}

impl Records {
    /// Resolves the page's start offsets.
    pub async fn open(client: &Client, wanted: &RecordQuery) -> Result<Self, Refused> {
        Ok(Self::begin(client, wanted).await?)
    }

    async fn begin(client: &Client, wanted: &RecordQuery) -> Result<Self, Failure> {
        let search = Search::new(&wanted.patterns, wanted.ignore_case, &wanted.conditions)?;
        let admin = Admin::new(client.clone());
        let topic = topic_name(&wanted.topic)?;
        let found = described(&admin, &[topic], wanted.partition).await?;
        let (led, missing): (Vec<_>, Vec<_>) = found.into_iter().partition(|(_, is_led)| *is_led);
        let names: Vec<TopicPartition> = led.into_iter().map(|(name, _)| name).collect();
        let is_backwards = wanted.from == "newest";
        let isolation = IsolationLevel::ReadUncommitted;
        let bounds = Bounds::find(&admin, &names, isolation).await?;
        let start = match (is_backwards, &wanted.after) {
            (true, _) | (_, Some(_)) => Start::Beginning,
            (false, None) => start(client, &wanted.from)?,
        };
        let starts = bounds.starts(&admin, start, isolation).await?;
        let after = wanted.after.as_deref().map(read_stands).transpose()?;
        let count = wanted.count.max(1);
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
            Part { name, left, length, found: VecDeque::new() }
        };
        let parts: Vec<Part> = names.into_iter().map(part).collect();
        let mut source = Source {
            lanes: (0..LANES.min(parts.len().max(1))).map(|_| client.separate()).collect(),
            is_backwards,
            search: Arc::default(),
            in_text: None,
            is_search: false,
            count,
            shown: Shown::new(client, wanted),
        };
        if let Some(search) = search.map(Arc::new) {
            // The raw bytes of a schema-encoded value do not contain its numbers as text.
            match !wanted.is_raw && source.names_schemas(&parts).await? {
                true => source.in_text = Some(search),
                false => source.search = search,
            }
            source.is_search = true;
        }
        let all = parts.iter().map(Part::length_left).sum();
        let missing = missing.into_iter().map(|(name, _)| name).collect();
        let effort = Effort::default();
        Ok(Self { source, parts, missing, room: count, effort, all })
    }

    /// The partitions that are omitted because they have no leader.
    pub fn missing(&self) -> impl Iterator<Item = String> {
        self.missing.iter().map(ToString::to_string)
    }

    /// Returns the next records with the scan progress, or `None` at the end of the page. The
    /// records may be empty.
    pub async fn next(&mut self) -> Result<Option<RecordChunk>, Refused> {
        let is_through = |part: &Part| part.left.is_empty() && part.found.is_empty();
        if self.room == 0 || self.parts.iter().all(is_through) {
            return Ok(None);
        }
        let (source, parts) = (&self.source, take(&mut self.parts));
        let looks = stream::iter(parts).map(|part| source.look(part)).buffered(LANES);
        for (part, effort) in looks.try_collect::<Vec<_>>().await? {
            self.effort.records += effort.records;
            self.effort.bytes += effort.bytes;
            self.parts.push(part);
        }
        let mut records = Vec::new();
        for record in self.take() {
            records.push(self.source.shown.json(record).await);
        }
        Ok(Some(RecordChunk {
            records,
            looked: self.effort.records,
            bytes: self.effort.bytes,
            left: self.parts.iter().map(Part::length_left).sum(),
            all: self.all,
            skipped: 0,
            next: self.place(),
        }))
    }

    /// Takes the records that can be returned now, newest or oldest first.
    fn take(&mut self) -> Vec<ConsumerRecord> {
        let mut taken = Vec::new();
        while self.room > 0 {
            // Without a filter, wait for every partition's next record to merge in timestamp order.
            // With a filter, return matches immediately.
            let has_next = |part: &Part| !part.found.is_empty() || part.left.is_empty();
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
            self.room -= 1;
        }
        taken
    }

    /// The cursor for the next page, or `None` if nothing is left.
    fn place(&self) -> Option<String> {
        let is_backwards = self.source.is_backwards;
        let stands = |part: &Part| match is_backwards {
            true => part.found.back().map_or(part.left.end, |record| record.offset.get() + 1),
            false => part.found.front().map_or(part.left.start, |record| record.offset.get()),
        };
        let is_left = |part: &Part| !part.left.is_empty() || !part.found.is_empty();
        let stands = self.parts.iter().map(|part| (part.name.partition, stands(part)));
        self.parts.iter().any(is_left).then(|| write_stands(stands))
    }
}

/// Parses a position in the syntax of `-o`, or a time in the syntax of `--since`.
fn start(client: &Client, text: &str) -> Result<Start, Failure> {
    if let Ok(start) = Start::parse(text) {
        return Ok(start);
    }
    let now = moment::now(client.env().clock.wall_ms());
    Ok(Start::Timestamp(Moment::parse(text, &now)?.ms))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn windows_grow_until_they_have_many_bytes() {
        assert_eq!(longer(&(0..50), 50 * 100), 400);
        assert_eq!(longer(&(0..50), 0), 400);
        // Ten megabytes each: six of them.
        assert_eq!(longer(&(0..50), 50 * (10 << 20)), 6);
        assert_eq!(longer(&(0..1), 1 << 40), 1);
    }
}
