//! Refines the sampled columns of a table with their source types, which the values do not show.
//!
//! The types come from Kafka Connect's schema in each record, from the `connect.name` of Avro types,
//! or from a captured table. The sample has already applied the header `__keld.types`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use keld_definitions::PIPE_POSITIONS_TOPIC;
use keld_record::Record;
use keld_schemas::{Detail, Origin, Schema, TypeTree, Zone};

use super::captured_table::CapturedTable;
use super::sample::is_from_pipe;
use crate::decode::{JsonTypes, RecordDecoder, TypeSearch, Widening};
use crate::envelope;
use crate::table::TableSpec;
use crate::types::from_tree::{SqlType, TypedField, typed_fields};
use crate::types::{
    ColumnType, FieldEncoding, PATH_SEPARATOR, mark_local_times, set_type_at, type_at,
};
use crate::{ErrorKind, Result, StatementContext};

/// The types and encodings that fields are to get, by their path.
type Changes = BTreeMap<String, (ColumnType, Option<FieldEncoding>)>;

/// Gives `table` the types, the integer widths and the zones of its source.
pub(super) async fn apply(
    context: &StatementContext,
    table: &mut TableSpec,
    sample: &[Record],
) -> Result<()> {
    if !context.settings().has_source_types() {
        return Ok(());
    }

    let mut newest_first: Vec<&Record> = sample.iter().rev().collect();
    newest_first.sort_by_key(|record| std::cmp::Reverse(record.timestamp));
    let headers = header_types(table, &newest_first);
    let schemas = schema_types(context, table, &newest_first);

    if let Some(versions) = &schemas {
        let changes = changes(table, versions);
        change_types(context, table, changes, sample)?;
        if let Some(newest) = versions.first() {
            table.mark_widths(newest);
            mark_zones(table, std::slice::from_ref(newest));
        }
    } else {
        if is_from_pipe(sample) {
            let changes = captured_changes(context, table).await?;
            change_types(context, table, changes, sample)?;
        }
        mark_zones(table, &headers);
    }

    warn_of_texts(context, table, &headers);
    Ok(())
}

/// The row types in the headers of `records`, without repetitions in a row.
fn header_types(table: &TableSpec, records: &[&Record]) -> Vec<TypeTree> {
    let mut reader = JsonTypes::default();
    let types = records.iter().filter(|_| table.has_record_types).filter_map(|record| {
        Some(reader.of_row(table, record.value.as_deref()?, &record.headers, None).clone())
    });
    let mut versions: Vec<TypeTree> = types.collect();
    versions.dedup();
    versions
}

/// The row types of the Connect schemas in `records`, or of the table's Avro schema.
fn schema_types(
    context: &StatementContext,
    table: &TableSpec,
    records: &[&Record],
) -> Option<Vec<TypeTree>> {
    if !table.has_connect_envelope {
        let reader = context.schemas().get(table.reader_schema?)?;
        let is_avro = matches!(*reader, Schema::Avro(_));
        return is_avro.then(|| vec![table.row_types(&reader.types(&[])).clone()]);
    }

    let mut seen = BTreeSet::new();
    let texts = records.iter().filter_map(|it| envelope::connect_parts(it.value.as_deref()?));
    let texts = texts.filter(|(schema, _)| *schema != b"null" && seen.insert(*schema));
    let schemas = texts.filter_map(|(schema, _)| serde_json::from_slice(schema).ok());
    let trees = schemas.map(|schema| TypeTree::of_connect(&schema, Detail::Declarations));
    Some(trees.map(|it| table.row_types(&it).clone()).collect())
}

/// The source types that hold the values of all `versions` of a row, with the first's encodings.
fn changes(table: &TableSpec, versions: &[TypeTree]) -> Changes {
    let mut changes = Changes::new();
    for field in versions.iter().flat_map(|types| typed_fields(&table.columns, types)) {
        let SqlType { column_type: Some(mut wanted), encoding, .. } = SqlType::of(field.types)
        else {
            continue;
        };
        // For a schema's other types, the sample decides.
        let is_source_type = match field.types.declaration().map(|it| it.origin) {
            Some(Origin::Captured) => true,
            Some(Origin::Connect) => wanted.is_logical() && field.types.leaf().is_some(),
            Some(Origin::ConnectName) => wanted.is_logical(),
            _ => false,
        };
        if !is_source_type {
            continue;
        }

        // The sample may have had only nulls in place of an array.
        for _ in 0..field.missing_lists {
            wanted = ColumnType::List(Box::new(wanted));
        }
        let known = changes.entry(field.path.join(PATH_SEPARATOR));
        known.and_modify(|it| it.0.widen(wanted.clone())).or_insert((wanted, encoding));
    }
    changes
}

async fn captured_changes(context: &StatementContext, table: &mut TableSpec) -> Result<Changes> {
    let cause = match CapturedTable::read(context, &table.topic).await {
        Ok(Some(captured)) if table.is_debezium => {
            captured.describe(table);
            return Ok(changes(table, &[captured.row_types()]));
        }
        Ok(Some(captured)) => {
            // Times stay numbers in events, because older ones can have another unit.
            let rows = ["before", "after"].map(|name| (name, captured.row_types()));
            let mut changes = changes(table, &[TypeTree::object(rows, &TypeTree::Plain)]);
            changes.retain(|_, (wanted, _)| matches!(wanted, ColumnType::Decimal(..)));
            return Ok(changes);
        }
        Ok(None) => "no pipe of this cluster writes it".to_owned(),
        Err(error) if error.kind == ErrorKind::Denied => {
            format!("you lack Read on topic {PIPE_POSITIONS_TOPIC}")
        }
        Err(error) => return Err(error),
    };

    if table.is_debezium && !table.is_declared {
        let effect = if table.has_record_types {
            "enums, intervals and numeric columns without a scale are read as text"
        } else {
            "numeric columns are read as text, and dates and timestamps as numbers"
        };
        context.progress().notice(format!(
            "the source types of topic {} are unknown, because {cause}: {effect}",
            table.topic
        ));
    }
    Ok(Changes::new())
}

/// Applies `changes`, except where that would make a record of `sample` invalid. A transform may have
/// masked a field, and PostgreSQL has values such as `infinity`.
fn change_types(
    context: &StatementContext,
    table: &mut TableSpec,
    mut changes: Changes,
    sample: &[Record],
) -> Result<()> {
    let has_headers = table.has_record_types && !table.has_connect_envelope;
    changes.retain(|path, (wanted, encoding)| {
        type_at(&table.columns, path).is_some_and(|it| {
            (it != wanted || encoding.is_some())
                && (!has_headers || agrees_with_headers(wanted, it))
        })
    });
    if changes.is_empty() || try_changes(context, table, &changes, sample)? {
        return Ok(());
    }

    for (path, change) in changes {
        if !try_changes(context, table, &[(path.clone(), change.clone())].into(), sample)?
            && !table.is_declared
            && let Some(kept) = type_at(&table.columns, &path)
        {
            table.mixed_fields.extend(change.0.is_number().then(|| path.clone()));
            context.progress().notice(format!(
                "column {} of topic {} is read as {kept}, because some values do not fit its \
                 source type {}",
                path.replace(PATH_SEPARATOR, "."),
                table.topic,
                change.0
            ));
        }
    }
    Ok(())
}

/// Whether a source's column of the type `stored` can still have it, if headers show it as `shown`.
/// A transform may have replaced its values.
fn agrees_with_headers(stored: &ColumnType, shown: &ColumnType) -> bool {
    match (stored, shown) {
        (_, ColumnType::Text)
        | (ColumnType::Double, ColumnType::BigInt)
        | (ColumnType::Text, ColumnType::Date | ColumnType::Timestamp) => true,
        (ColumnType::Decimal(_, stored), ColumnType::Decimal(_, shown)) => stored == shown,
        _ => stored == shown,
    }
}

/// Applies `changes`, unless fewer records of `sample` could then be decoded.
fn try_changes(
    context: &StatementContext,
    table: &mut TableSpec,
    changes: &Changes,
    sample: &[Record],
) -> Result<bool> {
    let mut changed = table.clone();
    let mut projection = BTreeSet::new();
    for (path, (column_type, encoding)) in changes {
        set_type_at(&mut changed.columns, path, column_type);
        changed.encodings.extend(encoding.map(|encoding| (path.clone(), encoding)));
        let name = path.split(PATH_SEPARATOR).next().unwrap_or_default();
        projection.extend(table.columns.iter().position(|column| column.name == name));
    }

    let projection: Vec<usize> = projection.into_iter().collect();
    let failures = |table: &TableSpec| -> Result<usize> {
        let mut decoder =
            RecordDecoder::new(&Arc::new(table.clone()), &projection, context.schemas())?;
        Ok(sample.iter().filter(|record| decoder.push(0, record).is_err()).count())
    };
    let mut new_failures = failures(&changed)?;
    if new_failures > 0 {
        // A `numeric` without a scale can have any number of places.
        let mut search = TypeSearch::new(
            &Arc::new(changed),
            &projection,
            context.schemas(),
            Widening::default(),
        )?;
        for record in sample {
            search.add(record)?;
        }
        changed = TableSpec::clone(search.table());
        new_failures = failures(&changed)?;
    }
    let fits = new_failures == 0 || new_failures <= failures(table)?;
    if fits {
        changed.mixed_fields.retain(|path| !changes.contains_key(path));
        *table = changed;
    }
    Ok(fits)
}

/// Marks the timestamps without a time zone. The first of `versions` that has a type decides.
fn mark_zones(table: &mut TableSpec, versions: &[TypeTree]) {
    let has_events = table.is_debezium || envelope::debezium_columns(&table.columns).is_some();
    let mut local_times = BTreeMap::new();
    for field in versions.iter().flat_map(|types| typed_fields(&table.columns, types)) {
        if let Some(zone) = SqlType::of(field.types).zone {
            let is_local = zone == Zone::Local || (zone == Zone::Unstated && has_events);
            local_times.entry(field.path.join(PATH_SEPARATOR)).or_insert(is_local);
        }
    }

    mark_local_times(&mut table.columns, &[], &|path| {
        local_times.get(&path.join(PATH_SEPARATOR)).copied()
    });
}

/// Warns of each column that cannot have the type that `headers` give it.
fn warn_of_texts(context: &StatementContext, table: &TableSpec, headers: &[TypeTree]) {
    let is_untyped = |field: &TypedField<'_>| {
        *field.column_type == ColumnType::Text
            && field.missing_lists == 0
            && SqlType::of(field.types).column_type.is_some()
    };
    let fields = headers.iter().flat_map(|types| typed_fields(&table.columns, types));
    let names: BTreeSet<String> = fields.filter(is_untyped).map(|it| it.path.join(".")).collect();

    for name in names.iter().filter(|_| !table.is_declared) {
        context.progress().notice(format!(
            "column {name} of topic {} is read as text, because its values have no common type: \
             declare one with CREATE TABLE",
            table.topic
        ));
    }
}
