//! Compiles the parts of a view that write or read corrected rows (`docs/design/late-records.md`).

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use datafusion::common::HashMap;
use datafusion::common::tree_node::TreeNode as _;
use datafusion::logical_expr::LogicalPlan;
use keld_record::Header;
use keld_sql_engine::Result;
use keld_sql_engine::corrections::{Corrections, HEADER_PREFIX, ID_HEADER, REPLACES_HEADER};
use keld_sql_engine::definitions::View;
use keld_streams::{BatchOutput, Stream};

use super::Compiler;
use super::flow::{BATCH_RECORDS, Flow, TopicStream, Upstream, batch_error};
use super::sink::{OutputRecord, Sink};
use crate::changes::{Change, Changes, Origin, RowCodec, json_array};
use crate::operators::lateness::Lateness;
use crate::operators::lookup::LookupJoin;
use crate::operators::replay::{Replay, RowFunction};
use crate::operators::row_versions::{RowVersion, RowVersions};
use crate::operators::source::TopicSource;
use crate::operators::stateless::Step;
use crate::operators::time_order::Event;

/// How much longer than the lateness a view remembers a row, by the clock. It covers the time for
/// which the view or the stream before it can be stopped or behind.
const STALL_MS_MAX: i64 = 7 * 86_400_000;

/// A record of a stream with the headers that it needs.
type MarkedRecord = BatchOutput<Option<Bytes>, (Option<Bytes>, Vec<Header>)>;

/// For how long the streams that `view` reads can correct a row, if any can.
pub(super) fn of_inputs_ms(view: &View) -> Option<i64> {
    view.tables.values().filter_map(|table| Some(table.corrections?.within_ms)).max()
}

impl<'t> Compiler<'t, '_> {
    /// The bounds for an operator whose input is `delay_ms` behind, besides the grace period.
    pub(super) fn lateness(&self, delay_ms: i64) -> Lateness {
        Lateness { grace_ms: self.grace_ms + delay_ms, late_ms: self.lateness_ms }
    }

    /// Whether the flow of `plan` may take rows back, before it is compiled.
    pub(super) fn may_be_corrected(&self, plan: &LogicalPlan) -> Result<bool> {
        Ok(plan.exists(|node| {
            Ok(match node {
                LogicalPlan::TableScan(scan) => {
                    self.topic_source(scan)?.table.corrections.is_some()
                }
                LogicalPlan::Aggregate(_) | LogicalPlan::Window(_) => self.lateness_ms > 0,
                LogicalPlan::Join(join) => {
                    self.lateness_ms > 0
                        && self.lookup_source(&join.left)?.is_none()
                        && self.lookup_source(&join.right)?.is_none()
                }
                _ => false,
            })
        })?)
    }

    /// The records of a topic. If a stream corrects them, each takes back the one that it replaces.
    pub(super) fn records(&mut self, stream: TopicStream<'t>, source: TopicSource) -> Upstream<'t> {
        if source.table.corrections.is_none() {
            return Upstream::Topic(stream, source);
        }
        if let Some(known) = self.corrected_topics.get(&source.table.topic) {
            return Upstream::Corrected(known.clone(), source);
        }

        let encoder = source.clone();
        let versions = stream.flat_map_batches(BATCH_RECORDS, move |inputs| {
            encoder.row_versions(inputs).map_err(batch_error)
        });
        let changes = self.remember(&versions, "");
        self.corrected_topics.insert(source.table.topic.clone(), changes.clone());
        Upstream::Corrected(changes, source)
    }

    fn remember(
        &mut self,
        versions: &Stream<'t, Bytes, RowVersion>,
        layout: &str,
    ) -> Stream<'t, (), Change> {
        let name = self.add_stage("versions", layout);
        let retention_ms = self.lateness_ms.max(self.corrected_ms.unwrap_or(0)) + STALL_MS_MAX;
        self.topology.forget_after(&name, Duration::from_millis(retention_ms.unsigned_abs()));
        versions
            .repartition(&name)
            .process(&name, RowVersions { retention_ms, built_ms: self.built_ms })
    }

    /// Applies `join` to `flow`, which already has the joined columns. The table may change before
    /// a row is taken back, so the matches of such a row are stored.
    pub(super) fn look_up(&mut self, mut flow: Flow<'t>, join: LookupJoin) -> Result<Flow<'t>> {
        if !flow.is_updating {
            let lookup = move |changes: &Changes| join.apply(changes).map(with_unique_ids);
            flow.steps.push(Arc::new(Step::Lookup(Box::new(lookup))));
            return Ok(flow);
        }

        let (schema, roles, delay_ms) =
            (Arc::clone(&flow.schema), flow.roles.clone(), flow.delay_ms);
        let codec = RowCodec::numbered(&schema, "")?;
        let encoder = codec.clone();
        let clock = Arc::clone(&self.client.context.client().env().clock);
        let versions = flow.finish(true, move |changes, timestamps| {
            let origins = changes.origins.iter().enumerate();
            let origins = origins.map(|(input, it)| Origin { input, ..it.clone() }).collect();
            let joined = join.apply(&Changes { rows: changes.rows.clone(), origins })?;

            // JSON has no line breaks, so they separate the matches.
            let mut matches: Vec<Vec<Bytes>> = vec![Vec::new(); changes.origins.len()];
            for (origin, row) in joined.origins.iter().zip(encoder.encode(&joined.rows)?) {
                matches[origin.input].extend((origin.weight > 0).then_some(row));
            }
            let now_ms = clock.wall_ms();
            let outputs = changes.origins.iter().zip(matches).map(|(origin, rows)| {
                let value = RowVersion {
                    id: origin.id.clone(),
                    content: rows.join(&b'\n').into(),
                    timestamp: timestamps[origin.input],
                    is_correction: origin.weight < 0,
                };
                BatchOutput {
                    input: origin.input,
                    key: origin.id.clone(),
                    value,
                    timestamp: now_ms,
                }
            });
            Ok(outputs.collect())
        });

        let rows = self.remember(&versions, &codec.describe()).flat_map(|(), change| {
            let rows = change.row.split(|byte| *byte == b'\n').enumerate().map(|(number, row)| {
                let id = numbered_id(&change.id, number);
                ((), Change { weight: change.weight, id, row: change.row.slice_ref(row) })
            });
            rows.collect::<Vec<_>>()
        });
        Ok(Flow { roles, delay_ms, ..Flow::of_changes(rows, codec, schema, true) })
    }

    /// Describes the topic of a stream that writes `flow`, if it can correct a row. The layout gets
    /// that too, because neither the state nor the topic's consumers could follow a change.
    pub(super) fn output_corrections(
        &mut self,
        flow: &Flow<'_>,
        sink: &Sink,
    ) -> Option<Corrections> {
        let is_corrected = flow.is_updating && !self.is_materialized;
        let inherits_keys = matches!(&flow.upstream, Upstream::Corrected(_, source)
            if source.table.corrections.is_some_and(|it| !it.has_row_keys));
        let has_row_keys = is_corrected && sink.key.is_none() && !inherits_keys;

        let own_ms = if self.has_windows { self.lateness_ms } else { 0 };
        if own_ms > 0 || is_corrected {
            self.layout += &format!("; late({own_ms} ms, row keys {has_row_keys})");
        }
        let within_ms = own_ms.max(self.corrected_ms.unwrap_or(0));
        is_corrected.then_some(Corrections { within_ms, has_row_keys })
    }

    /// Applies `function` to `events` in time order. A group's state expires after `keep_ms`.
    pub(super) fn replay(
        &self,
        events: &Stream<'t, Bytes, Event>,
        name: &str,
        lateness: Lateness,
        keep_ms: Option<i64>,
        function: impl RowFunction,
    ) -> Stream<'t, (), Change> {
        let heads = format!("{name}-groups");
        self.topology.forget_behind_watermark(name, lateness.retention(0));
        if let Some(keep_ms) = keep_ms {
            self.topology.forget_behind_watermark(&heads, lateness.retention(keep_ms));
        }
        by_group(events).process_with_stores(name, |stores| Replay {
            function,
            lateness,
            heads: stores.key_value(&heads),
        })
    }
}

/// Collects the events of each group in a batch, so that a burst of late ones is one correction.
pub(super) fn by_group<'t>(events: &Stream<'t, Bytes, Event>) -> Stream<'t, Bytes, Vec<Event>> {
    events.flat_map_batches(BATCH_RECORDS, |inputs| {
        let mut positions: HashMap<&[u8], usize> = HashMap::new();
        let mut groups: Vec<BatchOutput<Bytes, Vec<Event>>> = Vec::new();
        for (input, event) in inputs.iter().enumerate() {
            let position = *positions.entry(&event.key[..]).or_insert(groups.len());
            if position == groups.len() {
                let (key, timestamp) = (event.key.clone(), event.timestamp);
                groups.push(BatchOutput { input, key, value: Vec::new(), timestamp });
            }
            groups[position].value.push(event.value.clone());
        }
        Ok(groups)
    })
}

/// The ID of a row's match with this number in a lookup table.
fn numbered_id(id: &Bytes, number: usize) -> Bytes {
    if number == 0 { id.clone() } else { json_array(&[id, number.to_string().as_bytes()]) }
}

fn with_unique_ids(mut joined: Changes) -> Changes {
    let is_same_row = |one: &Origin, other: &Origin| !one.id.is_empty() && one.id == other.id;
    for matches in joined.origins.chunk_by_mut(is_same_row) {
        for (number, origin) in matches.iter_mut().enumerate().skip(1) {
            origin.id = numbered_id(&origin.id, number);
        }
    }
    joined
}

/// The records of a stream that can correct a row.
pub(super) fn write(flow: Flow<'_>, sink: Sink) -> TopicStream<'_> {
    let records = flow.finish(true, move |changes, timestamps| {
        Ok(net_records(sink.records(changes, timestamps)?, &changes.origins))
    });
    records.without_headers(HEADER_PREFIX).map_values_and_headers(Clone::clone)
}

/// Gives each of `records`, which has one per origin, its key and its marks. Only the last change
/// of a row is written, which turns an update into one record.
fn net_records(records: Vec<OutputRecord>, origins: &[Origin]) -> Vec<MarkedRecord> {
    let has_retractions = origins.iter().any(|origin| origin.weight < 0);
    let mut positions: HashMap<Bytes, usize> = HashMap::new();
    // Each record, and whether its row had been written before this batch.
    let mut marked: Vec<(MarkedRecord, bool)> = Vec::with_capacity(records.len());
    for (BatchOutput { input, key, value, timestamp }, origin) in records.into_iter().zip(origins) {
        let mut id = origin.id.clone();
        let mut headers = Vec::new();
        if let Some(key) = &key {
            // Another key can be in another partition, so it makes another row.
            let text = serde_json::Value::from(String::from_utf8_lossy(key)).to_string();
            id = json_array(&[&id, text.as_bytes()]);
            headers.push(Header::new(ID_HEADER, id.clone()));
        }

        let position = match has_retractions {
            true => *positions.entry(id.clone()).or_insert(marked.len()),
            false => marked.len(),
        };
        let replaces = marked.get(position).map_or(origin.weight < 0, |(_, replaces)| *replaces);
        headers.extend(replaces.then(|| Header::new(REPLACES_HEADER, "true")));
        let record =
            BatchOutput { input, key: key.or(Some(id)), value: (value, headers), timestamp };
        match marked.get_mut(position) {
            Some((earlier, _)) => *earlier = record,
            None => marked.push((record, replaces)),
        }
    }

    marked.retain(|(record, replaces)| *replaces || record.value.0.is_some());
    // A tombstone must not follow another row that has taken over its `_key`.
    marked.sort_by_key(|(record, _)| record.value.0.is_some());
    marked.into_iter().map(|(record, _)| record).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_writes_the_last_change_of_each_row_and_tombstones_first() {
        let changes = [
            (1, "new"),
            (-1, "updated"),
            (1, "updated"),
            (1, "brief"),
            (-1, "brief"),
            (-1, "gone"),
        ];
        let origins =
            changes.map(|(weight, id)| Origin { input: 0, weight, id: id.into(), key: None });
        let records = changes.map(|(weight, _)| BatchOutput {
            input: 0,
            key: None,
            value: (weight > 0).then(Bytes::new),
            timestamp: 0,
        });

        let written = net_records(records.into(), &origins).into_iter();
        let written = written.map(|it| (it.key.unwrap(), it.value.0.is_some(), it.value.1.len()));
        let expected = [("gone", false, 1), ("new", true, 0), ("updated", true, 1)];
        assert!(written.eq(expected.map(|(id, is_row, marks)| (Bytes::from(id), is_row, marks))));
    }
}
