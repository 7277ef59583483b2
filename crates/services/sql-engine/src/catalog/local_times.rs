//! Finds the timestamps that have no time zone according to the records' schemas or headers.

use keld_record::Record;
use keld_schemas::avro::{AvroSchema, Kind, Type};
use keld_schemas::{LogicalType, Schema, TypeTree};
use serde_json::Value;

use crate::StatementContext;
use crate::decode::envelope;
use crate::decode::record_types::RecordTypes;
use crate::table::TableSpec;
use crate::types::mark_local_times;

/// An instant, except in Debezium's events, which have their instants as text.
const CONNECT_TIMESTAMP: &str = "org.apache.kafka.connect.data.Timestamp";

/// Marks the columns of `table`. The newest record of `sample` that has a type decides.
pub(super) fn mark(context: &StatementContext, table: &mut TableSpec, sample: &[Record]) {
    let row: &[&str] = if table.is_debezium { &["after"] } else { &[] };
    let has_events = table.is_debezium || envelope::debezium_columns(&table.columns).is_some();
    let is_local_name = |name: &str| {
        LogicalType::of_connect_name(name).is_some_and(is_local)
            && (has_events || name != CONNECT_TIMESTAMP)
    };

    let reader = table.reader_schema.and_then(|id| context.schemas().get(id));
    if table.has_connect_envelope {
        let newest = newest_connect_schema(sample);
        mark_local_times(&mut table.columns, row, &|path| {
            connect_field(newest.as_ref()?, path)?["name"].as_str().map(is_local_name)
        });
    } else if let Some(Schema::Avro(schema)) = reader.as_deref() {
        mark_local_times(&mut table.columns, row, &|path| {
            let field = avro_field(schema, schema.get(schema.root()), path)?;
            field.connect_name().map(is_local_name).or(field.logical_type().map(is_local))
        });
    } else if table.has_record_types {
        let mut reader = RecordTypes::default();
        let types = by_time(sample)
            .into_iter()
            .filter_map(|it| Some(reader.of(it.value.as_deref()?, &it.headers, None).clone()));
        let mut versions: Vec<TypeTree> = types.collect();
        versions.dedup();
        mark_local_times(&mut table.columns, row, &|path| {
            versions.iter().rev().find_map(|types| header_field(types, path)).map(is_local)
        });
    }
}

fn by_time(sample: &[Record]) -> Vec<&Record> {
    let mut records: Vec<&Record> = sample.iter().collect();
    records.sort_by_key(|record| record.timestamp);
    records
}

pub(super) fn newest_connect_schema(sample: &[Record]) -> Option<Value> {
    by_time(sample).into_iter().rev().find_map(|record| {
        let (schema, _) = envelope::connect_parts(record.value.as_deref()?)?;
        serde_json::from_slice(schema).ok().filter(Value::is_object)
    })
}

fn is_local(of: LogicalType) -> bool {
    matches!(of, LogicalType::LocalTimestamp(_))
}

/// The JSON parser's depth limit bounds this recursion and those below.
pub(super) fn connect_field<'s>(schema: &'s Value, path: &[&str]) -> Option<&'s Value> {
    if let Some(items) = schema.get("items") {
        return connect_field(items, path);
    }
    let [name, rest @ ..] = path else { return Some(schema) };
    connect_field(schema["fields"].as_array()?.iter().find(|it| it["field"] == *name)?, rest)
}

pub(super) fn avro_field<'s>(
    schema: &'s AvroSchema,
    of: &'s Type,
    path: &[&str],
) -> Option<&'s Type> {
    match (&of.kind, path) {
        (Kind::Array(item), _) => avro_field(schema, schema.get(*item), path),
        (Kind::Union(branches), _) => {
            let mut branches = branches.iter().map(|it| schema.get(*it));
            avro_field(schema, branches.find(|it| !matches!(it.kind, Kind::Null))?, path)
        }
        (Kind::Record(_, record), [name, rest @ ..]) => {
            let field = record.fields.iter().find(|it| it.name == *name)?;
            avro_field(schema, schema.get(field.of), rest)
        }
        _ => path.is_empty().then_some(of),
    }
}

fn header_field(types: &TypeTree, path: &[&str]) -> Option<LogicalType> {
    match (types, path) {
        (TypeTree::Array(_), _) => header_field(types.item(0), path),
        (_, [name, rest @ ..]) => header_field(types.field(name), rest),
        (_, []) => Some(types.leaf()?.unit()?.0),
    }
}
