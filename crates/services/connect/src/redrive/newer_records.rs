//! Finds out whether the key of a dead letter has a newer record, which it must not overwrite.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use keld_client::{Client, OffsetSpec};
use keld_pipes::change_event::{ChangeEvent, SnapshotMark};
use keld_pipes::{Item, LookupTables, Payload, Pipe, RecordKind, Transform};
use keld_types::TopicPartition;
use serde_json::Value;

use crate::lookup_table_loader;
use crate::partition_scan::{PartitionScan, partitions_of, stored_item};
use crate::pipe_context::PipeContext;
use crate::pipe_error::PipeError;
use crate::schema_decoding::{Decoding, RecordDecoder};
use crate::sink_progress::list_offsets;
use crate::step_runner::is_compacted;

/// The default of `delete.retention.ms`, after which compaction removes a tombstone.
const TOMBSTONE_MS: i64 = 24 * 3_600_000;

/// The place of a record among those of its key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Age {
    Newest,
    /// Later records are gone, or cannot be ordered.
    Unknown,
    Superseded,
}

/// The key and the timestamp that a record would have in an output topic.
pub(super) struct Output {
    pub(super) key: Bytes,
    pub(super) timestamp_ms: i64,
}

/// A record with the evidence that the scan of its input topic has found.
struct Candidate<'a> {
    /// Its index among the dead letters.
    index: usize,
    item: &'a Item,
    kind: RecordKind,
    is_in_topic: bool,
    /// Whether the topic has every offset after the record's.
    has_rest: bool,
    has_newer: bool,
    /// Whether its key has a later timestamp at an earlier offset, as in a recreated topic.
    has_later_time: bool,
}

/// Finds the keys that a pipe's transforms give its input records.
struct OutputKeys<'a> {
    pipe: &'a Pipe,
    decoder: RecordDecoder,
    columns: &'a KeyColumns,
    /// `None` if each record keeps its key.
    tables: Option<LookupTables>,
}

/// The columns of the primary key of each topic's table, if the destination chooses them.
pub(super) type KeyColumns = BTreeMap<String, Vec<String>>;

/// The age of each of `items`, which the pipe has consumed.
pub(super) async fn of_consumed(
    job: &PipeContext,
    items: &[Item],
    columns: &KeyColumns,
) -> Result<Vec<Age>, PipeError> {
    let (client, pipe) = (&job.worker.client, &*job.pipe);
    let mut keys = OutputKeys::new(client, pipe, columns).await?;
    let mut output_keys = Vec::with_capacity(items.len());
    for item in items {
        output_keys.push(keys.of(item).await?);
    }

    let mut ages = vec![Age::Newest; items.len()];
    for topic in items.iter().map(|item| item.topic.as_str()).collect::<BTreeSet<_>>() {
        let exists = !partitions_of(client, topic).await?.is_empty();
        let is_compacted = exists && is_compacted(client, topic).await?;
        let is_table = columns.get(topic).map_or(replaces_by_key(pipe), |it| !it.is_empty());
        let mut candidates = Vec::new();
        for (index, item) in items.iter().enumerate().filter(|(_, item)| item.topic == topic) {
            let kind = RecordKind::of(item, is_compacted);
            if kind != RecordKind::Event || is_table && output_keys[index].is_some() {
                candidates.push(Candidate::new(index, item, kind));
            }
        }
        if !candidates.is_empty() {
            scan_input(client, topic, &mut candidates, &output_keys, &mut keys).await?;
        }
        candidates.iter().for_each(|candidate| ages[candidate.index] = candidate.age());

        // Another input may have written the same row. Only timestamps order two topics.
        candidates.retain(|candidate| output_keys[candidate.index].is_some());
        let others = pipe.consumed_topics().filter(|other| *other != topic);
        for other in others.filter(|_| merges_inputs(pipe) && !candidates.is_empty()) {
            let foreign = |it: &Candidate<'_>| Item { partition: -1, ..it.item.clone() };
            let items: Vec<Item> = candidates.iter().map(foreign).collect();
            let copies = std::iter::zip(&candidates, &items);
            let mut copies: Vec<_> =
                copies.map(|(it, item)| Candidate::new(it.index, item, it.kind)).collect();
            scan_input(client, other, &mut copies, &output_keys, &mut keys).await?;
            copies.iter().filter(|it| it.has_newer).for_each(|it| ages[it.index] = Age::Superseded);
        }
    }

    // The target shows what the pipe has made of the records that its input has lost.
    let is_open = |index: &usize| ages[*index] == Age::Unknown && output_keys[*index].is_some();
    let open: Vec<usize> = (0..items.len()).filter(is_open).collect();
    if pipe.target_topic().is_some() && !open.is_empty() {
        let output = |index: &usize| Output {
            key: output_keys[*index].clone().unwrap_or_default(),
            timestamp_ms: items[*index].timestamp_ms,
        };
        let outputs: Vec<Output> = open.iter().map(output).collect();
        open.iter().for_each(|index| ages[*index] = Age::Newest);
        let topics = pipe.event_topics(&job.classes.borrow());
        for topic in topics {
            for (index, age) in open.iter().zip(in_output(client, &topic, &outputs).await?) {
                ages[*index] = ages[*index].max(age);
            }
        }
    }
    Ok(ages)
}

/// The age that each of `outputs` would have in `topic`, by the timestamps of its records.
pub(super) async fn in_output(
    client: &Client,
    topic: &str,
    outputs: &[Output],
) -> Result<Vec<Age>, PipeError> {
    let mut newest: BTreeMap<&Bytes, i64> = outputs.iter().map(|it| (&it.key, i64::MIN)).collect();
    let since_ms = outputs.iter().map(|it| it.timestamp_ms).min().unwrap_or_default();
    let starts = offsets_since(client, topic, since_ms).await?;
    let is_compacted = !starts.is_empty() && is_compacted(client, topic).await?;
    let mut is_whole = true;
    for (partition, from) in starts {
        let mut scan = PartitionScan::open(client, &partition, from..i64::MAX).await?;
        is_whole &= scan.log_start.get() == 0 || scan.log_start.get() < from;
        while let Some(records) = scan.fetch().await? {
            for record in records {
                if let Some(known) = record.key.and_then(|key| newest.get_mut(&key)) {
                    *known = record.timestamp.max(*known);
                }
            }
        }
    }

    let now_ms = client.env().clock.wall_ms();
    let age = |output: &Output| match newest.get(&output.key).copied().unwrap_or(i64::MIN) {
        found if found > output.timestamp_ms => Age::Superseded,
        found if found == output.timestamp_ms || !is_whole => Age::Unknown,
        _ if is_compacted && now_ms.saturating_sub(output.timestamp_ms) > TOMBSTONE_MS => {
            Age::Unknown
        }
        _ => Age::Newest,
    };
    Ok(outputs.iter().map(age).collect())
}

/// Whether a plain record replaces the one before it in the destination. An appended one hides none.
fn replaces_by_key(pipe: &Pipe) -> bool {
    match pipe.kind().name {
        "opensearch" => pipe.options().text("id") == "key",
        _ => pipe.writes_copies() || pipe.target_topic().is_some(),
    }
}

/// Whether equal keys of different inputs are the same row in the destination.
fn merges_inputs(pipe: &Pipe) -> bool {
    let is_fixed = |name| {
        let place = pipe.options().text(name);
        !place.is_empty() && !place.contains("{topic}")
    };
    (pipe.target_topic().is_some() || ["table", "index"].into_iter().any(is_fixed))
        && !pipe.separates_tables()
}

/// The first offset of each partition of `topic` with a timestamp from `since_ms` on, or its end.
async fn offsets_since(
    client: &Client,
    topic: &str,
    since_ms: i64,
) -> Result<BTreeMap<TopicPartition, i64>, PipeError> {
    let partitions = partitions_of(client, topic).await?;
    // The ends come first, so that no record falls between the two requests.
    let ends = list_offsets(client, partitions.clone(), OffsetSpec::Latest).await?;
    let found = list_offsets(client, partitions, OffsetSpec::Timestamp(since_ms.max(0))).await?;
    let start = |(partition, end): (TopicPartition, keld_types::Offset)| {
        let offset = found.get(&partition).map(|it| it.get()).filter(|it| *it >= 0);
        (partition, offset.unwrap_or(end.get()))
    };
    Ok(ends.into_iter().map(start).collect())
}

/// Shows `candidates` the records of `topic` that may be later.
async fn scan_input(
    client: &Client,
    topic: &str,
    candidates: &mut [Candidate<'_>],
    output_keys: &[Option<Bytes>],
    keys: &mut OutputKeys<'_>,
) -> Result<(), PipeError> {
    let mut by_input: BTreeMap<Bytes, Vec<usize>> = BTreeMap::new();
    let mut by_output = by_input.clone();
    let mut by_position = BTreeMap::new();
    for (at, Candidate { index, item, .. }) in candidates.iter().enumerate() {
        for (places, key) in [(&mut by_input, &item.key), (&mut by_output, &output_keys[*index])] {
            key.iter().for_each(|key| places.entry(key.clone()).or_default().push(at));
        }
        by_position.insert((item.partition, item.offset), at);
    }
    let is_truncation = |at: &usize| candidates[*at].kind == RecordKind::Truncation;
    let truncations: Vec<usize> = (0..candidates.len()).filter(is_truncation).collect();
    let since_ms = candidates.iter().map(|it| it.item.timestamp_ms).min().unwrap_or_default();

    let mut snapshot = 0;
    for (partition, from) in offsets_since(client, topic, since_ms).await? {
        let index = partition.partition.get();
        let own = candidates.iter().filter(|it| it.item.partition == index);
        let from = own.map(|it| it.item.offset).fold(from, i64::min);
        let mut scan = PartitionScan::open(client, &partition, from..i64::MAX).await?;
        for candidate in candidates.iter_mut().filter(|it| it.item.partition == index) {
            candidate.has_rest = scan.log_start.get() == candidate.item.offset + 1;
        }

        while let Some(records) = scan.fetch().await? {
            for later in records.into_iter().map(|record| stored_item(&partition, record)) {
                if let Some(at) = by_position.get(&(later.partition, later.offset)) {
                    let own = &mut candidates[*at];
                    own.is_in_topic = own.item.timestamp_ms == later.timestamp_ms;
                }
                snapshot = snapshot.max(SnapshotMark::of(&later.headers).id);
                if RecordKind::of(&later, false) == RecordKind::Truncation {
                    let own = candidates.iter_mut().filter(|it| it.item.topic == topic);
                    own.for_each(|it| it.compare(&later));
                    continue;
                }

                // A tombstone has no field from which a transform could take its key.
                let of_input = later
                    .key
                    .as_ref()
                    .filter(|_| later.value == Payload::Nothing)
                    .and_then(|it| by_input.get(it));
                let of_output = keys.of(&later).await?.and_then(|key| by_output.get(&key));
                for at in of_input.into_iter().chain(of_output).flatten().chain(&truncations) {
                    candidates[*at].compare(&later);
                }
            }
        }
    }

    for candidate in candidates.iter_mut().filter(|it| it.item.topic == topic) {
        let Item { headers, timestamp_ms, .. } = candidate.item;
        candidate.has_newer |= SnapshotMark::of(headers).is_replaced_by(snapshot, *timestamp_ms);
    }
    Ok(())
}

impl<'a> Candidate<'a> {
    fn new(index: usize, item: &'a Item, kind: RecordKind) -> Self {
        Self {
            index,
            item,
            kind,
            is_in_topic: false,
            has_rest: false,
            has_newer: false,
            has_later_time: false,
        }
    }

    /// Takes in `other`, a record of the same row.
    fn compare(&mut self, other: &Item) {
        let is_later = other.timestamp_ms > self.item.timestamp_ms;
        if other.partition == self.item.partition {
            self.has_newer |= other.offset > self.item.offset;
            self.has_later_time |= is_later;
        } else {
            self.has_newer |= is_later;
        }
    }

    fn age(&self) -> Age {
        if self.has_newer || self.has_later_time && !self.is_in_topic {
            Age::Superseded
        } else if self.is_in_topic || self.has_rest {
            Age::Newest
        } else {
            Age::Unknown
        }
    }
}

impl<'a> OutputKeys<'a> {
    async fn new(
        client: &Client,
        pipe: &'a Pipe,
        columns: &'a KeyColumns,
    ) -> Result<Self, PipeError> {
        let tables = match !columns.is_empty() || pipe.steps.iter().any(Transform::changes_key) {
            true => Some(Box::pin(lookup_table_loader::latest(client, pipe)).await?),
            false => None,
        };
        let decoder = RecordDecoder::new(client, pipe, Decoding::Topic);
        Ok(Self { pipe, decoder, columns, tables })
    }

    /// `None` if the record gets no key, or if the transforms fail.
    async fn of(&mut self, input: &Item) -> Result<Option<Bytes>, PipeError> {
        let Some(tables) = &self.tables else { return Ok(input.key.clone()) };
        let mut item = input.clone();
        Box::pin(self.decoder.decode(&mut item)).await?.ok();
        if self.pipe.carry(&mut item, tables).is_err() {
            return Ok(None);
        }

        let Some(columns) = self.columns.get(&input.topic) else { return Ok(item.key) };
        let event = ChangeEvent::new(item.json().map(Value::take).unwrap_or_default());
        let row = if event.row.is_null() { event.before } else { event.row };
        // A database compares `"7"` and `7` as the same value of its column.
        let cell = |column: &String| {
            let (_, value) =
                row.as_object()?.iter().find(|it| it.0.eq_ignore_ascii_case(column))?;
            Some(value.as_str().map_or_else(|| value.to_string(), str::to_owned))
        };
        let cells: Option<Vec<String>> = columns.iter().map(cell).collect();
        Ok(cells.map(|it| it.join("\0").into()).or(item.key))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offsets_order_a_partition_and_timestamps_order_other_partitions_and_topics() {
        let at = |partition, offset, timestamp_ms| Item {
            partition,
            offset,
            timestamp_ms,
            ..Item::default()
        };
        let letter = at(0, 5, 50);
        for (other, is_in_topic, expected) in [
            (at(0, 6, 10), true, Age::Superseded),
            (at(0, 4, 90), true, Age::Newest),
            (at(0, 5, 50), true, Age::Newest),
            (at(1, 0, 51), true, Age::Superseded),
            (at(1, 9, 49), true, Age::Newest),
            (at(0, 4, 90), false, Age::Superseded),
            (at(0, 4, 40), false, Age::Unknown),
        ] {
            let mut candidate =
                Candidate { is_in_topic, ..Candidate::new(0, &letter, RecordKind::Row) };
            candidate.compare(&other);
            assert_eq!(candidate.age(), expected, "{other:?}");
        }
    }
}
