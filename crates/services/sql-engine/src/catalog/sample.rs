//! Finds a topic's format and column types from its oldest and newest records.

use std::collections::BTreeSet;

use futures_util::future::try_join_all;
use keld_record::Record;
use keld_schemas::change_event::is_keld_source;
use keld_schemas::{Schema, SchemaId, TypeTree};

use crate::change_events::{is_replaced, snapshot_mark};
use crate::decode::{JsonTypes, RecordPart, without_byte_order_mark};
use crate::envelope;
use crate::scan::RangeReader;
use crate::table::TableSpec;
use crate::types::from_json::Inference;
use crate::types::{ColumnType, complete, from_tree};
use crate::{ErrorKind, OffsetRange, Result, Semantics, StatementContext};

const PARTITIONS_MAX: usize = 16;

/// The size of the sample, which is divided between both ends of the sampled partitions.
const RECORDS_MAX: usize = 2000;
const BYTES_MAX: usize = 4 << 20;

/// Binary data can look like the wire format, so only this many schema IDs are looked up at once.
const SCHEMAS_MAX: usize = 32;

/// Returns the table of all records of `topic`, and the sampled records. With `is_latest`, the
/// sample lacks the records that a repeated snapshot has replaced.
pub(super) async fn infer(
    context: &StatementContext,
    topic: &str,
    is_latest: bool,
) -> Result<(TableSpec, Vec<Record>)> {
    let mut records = sample(context, topic).await?;
    let ids = records.iter().filter(|_| is_latest).map(|it| snapshot_mark(it).id);
    let snapshot = ids.max().unwrap_or(0);
    if snapshot > 0 && records.iter().any(|it| !is_replaced(it, snapshot) && has_row(it)) {
        records.retain(|it| !is_replaced(it, snapshot));
    }

    let keys = || records.iter().filter_map(RecordPart::key);
    let values = || records.iter().filter_map(RecordPart::value);
    let schemas = context.schemas();
    let load = |ids: BTreeSet<SchemaId>| schemas.load(ids.into_iter().take(SCHEMAS_MAX).collect());
    // The second round loads the schemas of prefixes behind stale headers.
    for _ in 0..2 {
        load(schemas.missing(values())).await?;
        match load(schemas.missing(keys())).await {
            // Numeric keys often look like the wire format, and must not need access to the registry.
            Err(error) if error.kind == ErrorKind::Denied => {}
            loaded => loaded?,
        }
    }
    let has_schema = |data| schemas.split(data).is_ok_and(|wire| wire.to_json().is_ok());
    let mut table = TableSpec {
        name: topic.to_owned(),
        topic: topic.to_owned(),
        has_registry_keys: keys().next().is_none() || keys().any(has_schema),
        snapshot,
        is_unsampled: values().next().is_none(),
        ..TableSpec::default()
    };

    let (mut described, mut seen) = (Vec::new(), BTreeSet::new());
    let (mut plain, mut beside_schema) = (Inference::default(), Inference::default());
    let (mut objects, mut others) = (0, 0);
    let mut json_types = JsonTypes::default();
    let wants_types = context.settings().has_source_types();
    // Outside `latest()`, the times of Keld's change events are counts, with or without a header.
    let has_source = is_from_pipe(&records);
    let reads_headers = is_latest || !has_source;
    let wants_decimals = !has_source && context.settings().semantics() >= Semantics::V6;
    for record in &records {
        let Some(value) = RecordPart::value(record) else { continue };
        if let Ok(wire) = schemas.split(value) {
            if matches!(*wire.schema, Schema::Json(_)) {
                beside_schema.add_json(wire.payload);
            }
            if seen.insert((wire.id, wire.indexes.clone())) {
                described.push(from_tree::columns(&wire.schema, &wire.indexes));
            }
            continue;
        }
        let json = without_byte_order_mark(value.data);
        let (schema, payload) = envelope::connect_parts(json).unzip();
        table.has_connect_envelope |= payload.is_some();
        let types = if wants_types {
            json_types.of_row(
                &table,
                json,
                if reads_headers { &record.headers } else { &[] },
                schema,
            )
        } else {
            &TypeTree::Unknown
        };
        table.has_record_types |= !types.is_uniform();
        plain.has_decimals = wants_decimals && payload.is_none();
        let is_object = plain.add_typed(payload.unwrap_or(json), types);
        *(if is_object { &mut objects } else { &mut others }) += 1;
    }

    // The latest version comes first, and gives the order of the columns.
    let is_empty = values().next().is_none();
    let mut message = None;
    if is_empty || !described.is_empty() {
        let latest = match schemas.latest(&format!("{topic}-value")).await {
            Err(_) if is_empty => None,
            latest => latest?,
        };
        // Only the records show which message of a Protobuf schema the topic uses.
        let indexes = seen.first().map(|(_, it)| it.clone()).filter(|it| !it.is_empty());
        let indexes = indexes.unwrap_or_else(|| vec![0]);
        let schema = latest.and_then(|id| schemas.get(id));
        described.splice(..0, schema.map(|schema| from_tree::columns(&schema, &indexes)));
        table.reader_schema = latest.or(seen.last().map(|(id, _)| *id));

        let reader = table.reader_schema.and_then(|id| schemas.get(id));
        if let Some(Schema::Protobuf(schema)) = reader.as_deref()
            && described.iter().all(|it| envelope::debezium_columns(it).is_none())
        {
            message = Some(schema.types(&indexes));
        }
    }
    table.has_registry_values = !described.is_empty();
    // Elsewhere a schema or a source may give the type of a field that has only nulls.
    let is_typed =
        table.has_registry_values || table.has_connect_envelope || table.has_record_types;
    let nulls = if is_typed || has_source { ColumnType::Text } else { ColumnType::Unknown };
    let mut all = Inference::default();
    let sampled = beside_schema.finish();
    for mut columns in described {
        complete(&mut columns, sampled.clone());
        all.add(columns);
    }
    // A few objects among mostly other values, as in a text log, do not make columns.
    if objects >= others {
        table.mixed_fields = plain.resolve_numbers();
        all.add(plain.finish_with(&nulls));
    }
    table.columns = all.finish_with(&nulls);
    if let Some(message) = message {
        table.mark_message_widths(&message);
    }
    table.has_registry_values |= !table.columns.is_empty() || is_empty;
    let named = values().filter(|it| !it.is_named_json()).find_map(|it| Some(it.framed().ok()?.id));
    if let Some(id) = named.filter(|_| !table.has_registry_values) {
        context.progress().notice(format!(
            "topic {topic} has no field columns: its values seem to use schema {id}, which the \
             registry does not have"
        ));
    }
    Ok((table, records))
}

/// Whether the values in `sample` are the change events of Keld's sources.
pub(super) fn is_from_pipe(sample: &[Record]) -> bool {
    let version = |record: &Record| {
        let source = envelope::fields(record.value.as_deref()?, ["source"])?[0]?;
        envelope::fields(source, ["version"])?[0]
            .map(|_| is_keld_source(envelope::JsonText(source)))
    };
    sample.iter().find_map(version) == Some(true)
}

fn has_row(record: &Record) -> bool {
    let Some(value) = record.value.as_deref().filter(|_| record.key.is_some()) else {
        return false;
    };
    !matches!(envelope::fields(value, ["after"]), Some([Some(b"null")]))
}

async fn sample(context: &StatementContext, topic: &str) -> Result<Vec<Record>> {
    let snapshot = context.snapshot(topic).await?;
    let filled: Vec<&OffsetRange> = snapshot.ranges.iter().filter(|it| it.offsets() > 0).collect();
    let chosen = filled.iter().step_by(filled.len().div_ceil(PARTITIONS_MAX).max(1));
    let ends = 2 * chosen.len().max(1);
    let (count, bytes) = (RECORDS_MAX / ends, (BYTES_MAX / ends) as u64);
    // The first part continues past offsets that compaction or aborted transactions left empty.
    let parts = chosen.flat_map(|&range| {
        let middle = range.start.max(range.end - count as i64);
        [
            OffsetRange { end: middle, ..range.clone() },
            OffsetRange { start: middle, ..range.clone() },
        ]
    });
    let read = |range| async move {
        let (mut reader, mut records) = (RangeReader::new(context.client(), range), Vec::new());
        while records.len() < count
            && reader.bytes < bytes
            && let Some(more) = reader.next().await?
        {
            records.extend(more);
        }
        records.truncate(count);
        Result::<_>::Ok(records)
    };
    let reads: Vec<_> = parts.map(read).collect();
    Ok(try_join_all(reads).await?.into_iter().flatten().collect())
}
