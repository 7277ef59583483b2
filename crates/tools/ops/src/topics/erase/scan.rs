//! Finds the records to erase, including those of aborted and open transactions. The replicas of a
//! compacted topic keep different records, so each of them is read.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use keld_client::{
    Admin, ConsumerRecord, PartitionDescription, ProducerRecord, SharedLog, StoredBatches,
};
use keld_filter::PathPattern;
use keld_record::{BatchHeader, Header, Record, RecordBatch, stored_batches};
use keld_schemas::change_event::{ChangeEvent, ChangeKind};
use keld_types::{
    BrokerId, ErasureList, ErrorCode, IsolationLevel, Offset, PartitionIndex, TopicName,
    TopicPartition,
};
use keld_wire::messages::FetchRequest;
use keld_wire::messages::fetch_request::{FetchPartition, FetchTopic};

use super::Selection;
use super::change_events::{ErasedRows, LastOffsets};
use super::derivation::{Derivation, Originals, Verdict};
use crate::command_error::{Failure, Outcome};
use crate::polling::Polling;
use crate::progress_reporter::{Monitor, PhaseProgress};
use crate::schema_serde::{Schemas, ValueFormat, schema_headers};
use crate::search::Search;
use crate::start_positions::bounds;
use crate::text_formatting::grouped_plural;
use crate::topics::remaining_copies::RemainingCopies;

const FETCH_BYTES_MAX: i32 = 8 << 20;

/// The last version of Fetch that names topics.
const FETCH_VERSION: i16 = 12;

/// How long a follower may take to answer, and a replica to reach the end of the search.
const REPLICA_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The most positions of untested records that a report lists.
const LISTED_POSITIONS_MAX: usize = 20;

/// The search of one topic.
#[derive(Clone, Copy)]
pub(super) struct Scanner<'a> {
    pub(super) admin: &'a Admin,
    pub(super) topic: &'a TopicName,
    pub(super) partitions: &'a [PartitionDescription],
    pub(super) is_compacted: bool,
    pub(super) reads_followers: bool,
    /// The rule for a topic that has got its records from the one that the user has named.
    pub(super) derivation: Option<&'a Derivation>,
}

/// The result of a search.
#[derive(Debug, Default)]
pub(super) struct Matches {
    pub(super) list: ErasureList,
    /// The last selected delete or tombstone of each partition, unless the topic is compacted.
    pub(super) deletes: LastOffsets,
    /// The rows whose newest change event satisfies the condition.
    rows: ErasedRows,
    /// Whether a selected value could not be decoded. Binary values can look like schema IDs, and
    /// each would take a request.
    has_unknown_schema: bool,
    /// The keys of the matches in a compacted topic, each with the header that names its schema.
    keys: BTreeMap<(PartitionIndex, Bytes), Vec<Header>>,
    /// The keys whose latest record is a tombstone that stays.
    deleted_keys: BTreeSet<(PartitionIndex, Bytes)>,
    /// The replicas that could not be read.
    pub(super) unread: BTreeSet<String>,
    /// The number of records that a condition could not test, and the first of their positions.
    untested: (u64, Vec<String>),
    /// The selected records, with which their copies in other topics are traced.
    pub(super) originals: Originals,
    /// The number of records that a derivation doubts.
    pub(super) doubts: u64,
    /// The keys of an earlier search, which this one checks for records that stay.
    watched_keys: BTreeSet<(PartitionIndex, Bytes)>,
    /// Those of them that have such a record.
    shared_keys: BTreeSet<(PartitionIndex, Bytes)>,
    /// The selected keys that no record has had so far.
    pub(super) unseen_keys: BTreeSet<Bytes>,
    /// The fields of the condition that no record has had so far.
    pub(super) unseen_fields: Vec<(String, PathPattern)>,
}

/// The search of one replica.
struct ReplicaScan<'a> {
    scanner: &'a Scanner<'a>,
    selection: &'a Selection,
    partition: TopicPartition,
    /// `None` for the leader.
    follower: Option<BrokerId>,
    schemas: &'a mut Option<Schemas>,
    matches: &'a mut Matches,
}

/// The number of offsets that a search has passed, and of all.
struct Progress<'a> {
    monitor: &'a mut dyn Monitor,
    done: u64,
    total: u64,
}

impl Matches {
    fn new(selection: &Selection) -> Self {
        match selection {
            Selection::All
            | Selection::ReplacedRows(_)
            | Selection::OlderEvents(_)
            | Selection::Replayed(_) => Self::default(),
            Selection::Keys(keys) => Self { unseen_keys: keys.clone(), ..Self::default() },
            Selection::Condition(search) => {
                Self { unseen_fields: search.value_fields().to_vec(), ..Self::default() }
            }
        }
    }

    /// The tombstones that make applications drop the erased keys. Each goes to the partition that
    /// had the key, whatever partitioner wrote it.
    pub(super) fn tombstones(&self, topic: &TopicName) -> Vec<ProducerRecord> {
        let missing = self.keys.iter().filter(|(key, _)| {
            !self.deleted_keys.contains(*key) && !self.shared_keys.contains(*key)
        });
        let tombstones = missing.map(|((partition, key), headers)| ProducerRecord {
            topic: topic.clone(),
            partition: Some(*partition),
            timestamp: None,
            key: Some(key.clone()),
            value: None,
            headers: headers.clone(),
        });
        tombstones.collect()
    }

    /// Notes the records that the condition could not test. Their number is part of the ID, so that
    /// a confirmation does not cover later ones.
    pub(super) fn note_untested(&self, topic: &TopicName, copies: &mut RemainingCopies) {
        let (count, positions) = &self.untested;
        if *count == 0 {
            return;
        }

        let records = grouped_plural(*count, "record");
        let more = if *count > positions.len() as u64 { " and more" } else { "" };
        copies.unsearched(
            format!("records:{topic}:{count}"),
            format!(
                "{records} without valid JSON or a readable schema, which the condition cannot \
                 test: {}{more}",
                positions.join(", ")
            ),
            format!(
                "check the schema registry, or read them with `keld consume {topic} -p PARTITION \
                 -o OFFSET -c 1` and erase them by their keys"
            ),
        );
    }
}

impl Scanner<'_> {
    /// Finds the records of `selection`, and those that would take their place. Also returns whether
    /// those include older change events.
    pub(super) async fn select(
        &self,
        selection: &Selection,
        monitor: &mut dyn Monitor,
    ) -> Result<(Matches, bool), Failure> {
        let mut matches = Matches::new(selection);
        self.scan(selection, &mut matches, monitor).await?;
        if matches!(selection, Selection::Condition(_)) && !matches.keys.is_empty() {
            // Otherwise an older value of such a key would become its current one.
            let keys = Selection::Keys(matches.keys.keys().map(|(_, key)| key.clone()).collect());
            self.scan(&keys, &mut matches, monitor).await?;
        }

        let rows = std::mem::take(&mut matches.rows);
        let has_rows = !rows.is_empty();
        if has_rows {
            self.scan(&Selection::OlderEvents(rows), &mut matches, monitor).await?;
        }
        Ok((matches, has_rows))
    }

    /// Finds the records that `derivation` traces to erased ones.
    pub(super) async fn trace(
        &self,
        selection: &Selection,
        mut derivation: Derivation,
        monitor: &mut dyn Monitor,
    ) -> Result<Matches, Failure> {
        let mut matches = Matches::default();
        let scanner = Scanner { derivation: Some(&derivation), ..*self };
        scanner.scan(selection, &mut matches, monitor).await?;

        // A tombstone would also delete the values that other people have under the same key.
        if derivation.drop_ambiguous(&matches.originals) || !matches.keys.is_empty() {
            let watched_keys = matches.keys.into_keys().collect();
            matches = Matches { watched_keys, ..Matches::default() };
            let scanner = Scanner { derivation: Some(&derivation), ..*self };
            scanner.scan(selection, &mut matches, monitor).await?;
        }
        Ok(matches)
    }

    /// Adds the records of `selection` below the current high watermarks to `matches`.
    async fn scan(
        &self,
        selection: &Selection,
        matches: &mut Matches,
        monitor: &mut dyn Monitor,
    ) -> Outcome {
        let ranges = bounds(self.admin, self.topic).await?;
        let mut replicas = Vec::new();
        for described in self.partitions {
            let partition = TopicPartition::new(self.topic.clone(), described.index);
            let Some(&(start, end)) = ranges.get(&described.index.get()) else {
                matches.unread.insert(format!("{partition} is unavailable, and was not searched"));
                continue;
            };
            let others = described.replicas.iter().filter(|it| Some(**it) != described.leader);
            let followers = others.filter(|_| self.reads_followers).map(|broker| Some(*broker));
            for follower in followers.chain([None]) {
                replicas.push((partition.clone(), follower, start..end));
            }
        }

        let total = replicas.iter().map(|(_, _, range)| range.end.abs_diff(range.start)).sum();
        monitor.start_phase();
        let mut progress = Progress { monitor, done: 0, total };
        let mut schemas = Schemas::new(self.admin.client(), ValueFormat::Auto);
        for (partition, follower, range) in replicas {
            let name = match follower {
                Some(broker) => format!("the replica of {partition} on broker {broker}"),
                None => partition.to_string(),
            };
            let mut scan = ReplicaScan {
                scanner: self,
                selection,
                partition,
                follower,
                schemas: &mut schemas,
                matches: &mut *matches,
            };
            if let Err(failure) = scan.run(range, &mut progress).await {
                matches.unread.insert(format!("{name} was not searched: {}", failure.message()));
            }
        }
        Ok(())
    }
}

impl ReplicaScan<'_> {
    async fn run(&mut self, range: Range<i64>, progress: &mut Progress<'_>) -> Outcome {
        let Scanner { admin, topic, .. } = *self.scanner;
        let mut polling = Polling::every(admin, POLL_INTERVAL).within(REPLICA_TIMEOUT);
        let mut at = range.start;
        while at < range.end {
            let (batches, next) = match self.fetch(at, range.end).await {
                Ok(fetched) => fetched,
                // Retention may have deleted the records. The brokers erase those without a list.
                Err(failure) => match bounds(admin, topic).await?.get(&self.index().get()) {
                    Some(&(start, _)) if start > at => (Vec::new(), start),
                    _ => return Err(failure),
                },
            };
            for batch in batches.iter().filter(|batch| !batch.header().is_control()) {
                self.search(batch, &(at..range.end)).await?;
            }

            if next > at {
                progress.done += next.min(range.end).abs_diff(at);
                let (done, total) = (progress.done, progress.total);
                let label = "searching";
                progress.monitor.progress(PhaseProgress { label, done, total, bytes: None });
                at = next;
                polling = polling.within(REPLICA_TIMEOUT);
            } else if !polling.wait().await {
                return Err(Failure::failed(format!("it serves no records from offset {at} on")));
            }
        }
        Ok(())
    }

    fn index(&self) -> PartitionIndex {
        self.partition.partition
    }

    /// Whether other records replace the selected ones, so that their keys stay.
    fn is_replacing(&self) -> bool {
        matches!(self.selection, Selection::ReplacedRows(_) | Selection::Replayed(_))
    }

    /// Returns the batches from `at` on, and the offset of the next fetch.
    async fn fetch(&self, at: i64, end: i64) -> Result<(Vec<RecordBatch>, i64), Failure> {
        let client = self.scanner.admin.client();
        let Some(broker) = self.follower else {
            let log = SharedLog::sharing(client, self.partition.clone(), FETCH_BYTES_MAX);
            let read = log.stored_batches_for(Offset::new(at), IsolationLevel::ReadUncommitted);
            let StoredBatches { batches, next } = read.await?;
            return Ok((batches, next.get()));
        };

        let partition = FetchPartition {
            partition: self.index().get(),
            fetch_offset: at,
            partition_max_bytes: FETCH_BYTES_MAX,
            ..FetchPartition::default()
        };
        let topic = FetchTopic {
            topic: self.partition.topic.as_str().into(),
            partitions: vec![partition],
            ..FetchTopic::default()
        };
        let request = FetchRequest {
            replica_id: -1,
            max_bytes: FETCH_BYTES_MAX,
            session_epoch: -1,
            topics: vec![topic],
            ..FetchRequest::default()
        };
        let response = client.call_broker(broker, request, FETCH_VERSION, REPLICA_TIMEOUT).await?;
        let data = response.responses.into_iter().flat_map(|topic| topic.partitions).next();
        let data = data.ok_or_else(|| Failure::failed("the response lacks the partition"))?;
        match data.error_code {
            ErrorCode::NONE => {}
            ErrorCode::OFFSET_NOT_AVAILABLE | ErrorCode::REPLICA_NOT_AVAILABLE => {
                return Ok((Vec::new(), at));
            }
            code => return Err(Failure::failed(code.to_string())),
        }

        let bytes = data.records.and_then(|records| records.to_bytes()).unwrap_or_default();
        let batches: Result<Vec<RecordBatch>, _> = stored_batches(bytes).collect();
        let batches = batches.map_err(|error| Failure::failed(error.to_string()))?;
        let without_batches = if data.high_watermark >= end { end } else { at };
        let next = batches.last().map_or(without_batches, |it| it.header().next_offset().get());
        Ok((batches, next))
    }

    async fn search(&mut self, batch: &RecordBatch, range: &Range<i64>) -> Outcome {
        let header = batch.header();
        let unreadable = |cause: String| {
            Failure::failed(format!("the batch at offset {}: {cause}", header.base_offset))
        };
        batch.verify_crc().map_err(|error| unreadable(error.to_string()))?;
        let records: Result<Vec<Record>, _> = batch.records().and_then(Iterator::collect);
        let records = records.map_err(|error| unreadable(error.to_string()))?;

        for record in records.into_iter().filter(|it| range.contains(&it.offset.get())) {
            let is_tombstone = self.scanner.is_compacted
                && record.value.is_none()
                && record.headers.iter().all(names_key_schema);
            let derivation = self.scanner.derivation;
            let is_selected = derivation.is_none_or(|it| it.tests(&record))
                && self.is_selected(header, &record, is_tombstone).await?;
            let is_match = match derivation.map(|it| it.judge(&record, is_selected)) {
                None => is_selected,
                Some(Verdict::Erase) => true,
                Some(verdict) => {
                    self.keep(&record, verdict);
                    false
                }
            };
            // In a compacted topic, whole keys are erased, and a tombstone stays.
            if !self.scanner.is_compacted && self.follower.is_none() && !self.is_replacing() {
                self.track_changes(&record, is_match).await;
            }
            if is_match {
                self.add(header, record, is_tombstone);
            }
        }
        Ok(())
    }

    async fn is_selected(
        &mut self,
        header: &BatchHeader,
        record: &Record,
        is_tombstone: bool,
    ) -> Result<bool, Failure> {
        Ok(match self.selection {
            Selection::All => true,
            Selection::Keys(keys) => record.key.as_ref().is_some_and(|key| keys.contains(key)),
            Selection::ReplacedRows(current) => {
                record.value.is_some() && current.has_replaced(self.index(), record.offset)
            }
            Selection::OlderEvents(rows) => rows.has_replaced(self.index(), record),
            Selection::Replayed(replaced) => replaced.has(self.index(), record),
            Selection::Condition(_) if is_tombstone => false,
            Selection::Condition(search) => self.satisfies(search, header, record).await?,
        })
    }

    /// Notes a record that stays in a derived topic.
    fn keep(&mut self, record: &Record, verdict: Verdict) {
        self.matches.doubts += u64::from(verdict == Verdict::Doubt && self.follower.is_none());

        let key = record.key.clone().filter(|_| record.value.is_some());
        let watched =
            key.and_then(|key| self.matches.watched_keys.get(&(self.index(), key)).cloned());
        self.matches.shared_keys.extend(watched);
    }

    fn note_untested(&mut self, record: &Record) {
        if self.follower.is_some() {
            return;
        }
        let (count, positions) = &mut self.matches.untested;
        *count += 1;
        if positions.len() < LISTED_POSITIONS_MAX {
            positions.push(format!("{}@{}", self.partition, record.offset));
        }
    }

    async fn track_changes(&mut self, record: &Record, is_match: bool) {
        let index = self.index();
        let kind = if is_match { self.change_kind(record).await } else { None };

        if matches!(kind, Some(ChangeKind::Delete | ChangeKind::Truncate)) {
            let last = self.matches.deletes.entry(index).or_insert(record.offset);
            *last = record.offset.max(*last);
        }
        if matches!(self.selection, Selection::Condition(_)) && self.scanner.derivation.is_none() {
            self.matches.rows.pass(index, record, kind.is_some());
        }
    }

    /// `None` unless `record` is a change event or a tombstone.
    async fn change_kind(&mut self, record: &Record) -> Option<ChangeKind> {
        let Some(value) = &record.value else {
            return record.key.is_some().then_some(ChangeKind::Delete);
        };

        let header = record.headers.iter().rfind(|it| it.key == keld_client::Schemas::VALUE_HEADER);
        let header = header.and_then(|it| it.value.as_deref());
        let mut text = value.clone();
        if (header.is_some() || Schemas::id_of(value).is_some()) && !self.matches.has_unknown_schema
        {
            let decoded = self.schemas.as_mut()?.decode(value, header, false).await;
            self.matches.has_unknown_schema = decoded.is_err();
            text = decoded.ok()?.text.into();
        }

        let kind = ChangeEvent::new(serde_json::from_slice(&text).ok()?).kind;
        (!matches!(kind, ChangeKind::Plain | ChangeKind::Unknown)).then_some(kind)
    }

    /// Notes a match. A tombstone stays, because replicas and applications that are behind need it.
    fn add(&mut self, header: &BatchHeader, record: Record, is_tombstone: bool) {
        let index = self.index();
        if let Some(key) = &record.key {
            self.matches.unseen_keys.remove(key);
        }
        if !is_tombstone {
            let offsets = self.matches.list.0.entry(index).or_default();
            offsets.insert(header.partition_leader_epoch, record.offset..record.offset.next());
            self.matches.originals.add(index, &record);
        }

        let deletes_key = self.scanner.is_compacted && !self.is_replacing();
        let Some(key) = record.key.filter(|_| deletes_key) else { return };
        // A copy, because the record's key keeps its whole fetch response in memory.
        let key = (index, Bytes::copy_from_slice(&key));
        if !is_tombstone {
            let mut headers = record.headers;
            headers.retain(names_key_schema);
            self.matches.deleted_keys.remove(&key);
            self.matches.keys.insert(key, headers);
        } else if self.follower.is_none() && !header.is_transactional() {
            self.matches.deleted_keys.insert(key);
        }
    }

    /// Tests a record, with the parts decoded whose fields the condition names.
    async fn satisfies(
        &mut self,
        search: &Search,
        header: &BatchHeader,
        record: &Record,
    ) -> Result<bool, Failure> {
        let mut tested = ConsumerRecord {
            partition: self.partition.clone(),
            offset: record.offset,
            leader_epoch: header.partition_leader_epoch,
            timestamp: record.timestamp,
            timestamp_type: header.timestamp_type(),
            key: record.key.clone(),
            value: record.value.clone(),
            headers: record.headers.clone(),
        };
        let [key_header, value_header] = schema_headers(&tested);
        let mut types = match self.schemas.as_mut() {
            Some(schemas) => schemas.recorded_types(&tested, search.has_times()).await?,
            None => Default::default(),
        };
        let mut parsed_value: Option<serde_json::Value> = None;
        let parts = [
            (&mut tested.key, key_header, search.reads_key_fields(), &mut None),
            (&mut tested.value, value_header, search.reads_value_fields(), &mut parsed_value),
        ];
        for ((data, schema, is_read, parsed), types) in parts.into_iter().zip(&mut types) {
            let Some(data) = data.as_mut().filter(|_| is_read) else { continue };
            let has_schema = schema.is_some() || Schemas::id_of(data).is_some();
            if let Some(schemas) = self.schemas.as_mut().filter(|_| has_schema) {
                let topic = self.partition.topic.as_str();
                match schemas.decode_for(search, topic, data, schema.as_deref()).await {
                    Ok(decoded) => {
                        *data = decoded.text.into();
                        *types = decoded.types;
                    }
                    Err(Failure::Failed { .. }) => {
                        self.note_untested(record);
                        return Ok(false);
                    }
                    Err(failure) => return Err(failure),
                }
            } else if let Ok(json) = serde_json::from_slice(data) {
                *parsed = Some(json);
            } else {
                // A negated condition would otherwise erase every record that it cannot read.
                self.note_untested(record);
                return Ok(false);
            }
        }

        if !self.matches.unseen_fields.is_empty()
            && let Some(value) = &tested.value
            && let Some(json) = parsed_value.or_else(|| serde_json::from_slice(value).ok())
        {
            self.matches.unseen_fields.retain(|(_, path)| !path.is_in(&json));
        }
        let is_found = search.finds_decoded(&tested, &types);
        search.check_decided().map(|()| is_found)
    }
}

fn names_key_schema(header: &Header) -> bool {
    header.key == keld_client::Schemas::KEY_HEADER
}
