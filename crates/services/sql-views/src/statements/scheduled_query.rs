//! The options and the rows of a view with the option `refresh`.
//!
//! A row's key is a digest of its values and a number for its duplicates, so an unchanged row keeps
//! its record.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use bytes::Bytes;
use datafusion::arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::execution::memory_pool::MemoryReservation;
use keld_sql_engine::definitions::View;
use keld_sql_engine::statement::Query;
use keld_sql_engine::table::{TableSpec, Tables};
use keld_sql_engine::types::{Column, ColumnType};
use keld_sql_engine::windows::interval_ms;
use keld_sql_engine::{ErrorKind, Planned, Result, Session, Settings, StatementContext, lost_rows};
use sha2::{Digest as _, Sha256};

use super::progress::add_with_inputs;
use super::publication::ENTRY_BYTES;
use crate::caveat::CaveatKind;
use crate::changes::{Changes, Origin, RowCodec, batch_of, schema_of};
use crate::compile::{OutputRecord, Sink};
use crate::{row_fields, source_pipes};

/// Follows the version in the layout of such a view, which has no state.
pub(super) const LAYOUT: &str = "scheduled";

const PERIOD_MS_MIN: i64 = 1000;

/// The session settings that can change a result, apart from the time zone.
const STORED_SETTINGS: [&str; 2] = ["postgres_types", "source_types"];

/// The part of a row's SHA-256 that is its key.
const DIGEST_BYTES: usize = 18;

/// Parses the option `refresh`.
pub(super) fn period_ms(options: &BTreeMap<String, String>) -> Result<Option<i64>> {
    let Some(text) = options.get("refresh") else { return Ok(None) };
    if options.contains_key("keep") {
        return Err(ErrorKind::Invalid
            .error("the option keep has no effect with the option refresh")
            .with_hint("add a condition such as _time > now() - INTERVAL '1 day'"));
    }

    match interval_ms(text) {
        Ok(period_ms @ PERIOD_MS_MIN..) => Ok(Some(period_ms)),
        _ if text.eq_ignore_ascii_case("manual") => Ok(Some(0)),
        _ => Err(ErrorKind::Invalid.error(
            "refresh must be 'manual', or a fixed duration from '1 second' on, such as '5 minutes'",
        )),
    }
}

pub(super) fn stored_settings(settings: &Settings) -> Result<BTreeMap<String, String>> {
    STORED_SETTINGS.into_iter().map(|name| Ok((name.to_owned(), settings.show(name)?))).collect()
}

/// A context with new snapshots, in which every server and session computes the same rows.
pub(super) fn query_context(
    context: &StatementContext,
    stored: &BTreeMap<String, String>,
) -> Result<Arc<StatementContext>> {
    Ok(StatementContext::new(context.client(), session_settings(stored)?))
}

/// The inverse of [`stored_settings`].
pub(super) fn session_settings(stored: &BTreeMap<String, String>) -> Result<Settings> {
    let mut settings = Settings::default();
    for (name, value) in stored {
        settings.set(name, Some(value.as_str()))?;
    }
    Ok(settings)
}

/// Runs the query, and returns the view's columns and records. It may widen the types of `planned`.
pub(super) async fn compute(
    session: &mut Session,
    context: &Arc<StatementContext>,
    view: &View,
    planned: &mut Planned,
    memory: &MemoryReservation,
) -> Result<(Vec<Column>, Vec<OutputRecord>)> {
    if !view.accepts_lost_records() {
        lost_rows::check_inputs(context, planned).await?;
    }
    row_fields::check_refresh(context, view, planned).await?;
    report_stopped_sources(context, &planned.tables).await?;

    let query = Query::of_view(view, planned.semantics)?;
    let mut result = Box::pin(session.start(context, &query, planned, None)).await?;
    let schema = storable(&schema_of(planned.plan.schema()));
    let sink = Sink::new(&schema, view)?;
    let codec = RowCodec::numbered(&schema, "")?;
    let mut columns = sink.columns();
    keld_sql_engine::keep_zones(&mut columns, planned);

    let mut duplicates: HashMap<String, u64> = HashMap::new();
    let mut records = Vec::new();
    while let Some(batch) = result.next().await? {
        let arrays = batch.columns().iter().map(keld_sql_engine::print_intervals);
        let arrays = arrays.collect::<Result<Vec<_>>>()?;
        let rows = batch_of(&schema, &arrays, batch.num_rows())?;
        let mut origins = Vec::with_capacity(rows.num_rows());
        for values in codec.encode_keys(&rows)? {
            let digest = keld_types::base64::encode(&Sha256::digest(&values)[..DIGEST_BYTES]);
            let count = duplicates.entry(digest.clone()).or_default();
            *count += 1;
            let id = Bytes::from(format!("[\"{digest}\",{count}]"));
            origins.push(Origin { input: 0, weight: 1, id, key: None });
        }

        let encoded = sink.records(&Changes { rows, origins }, &[0])?;
        let sizes =
            encoded.iter().map(|it| 2 * ENTRY_BYTES + it.value.as_ref().map_or(0, Bytes::len));
        memory.try_grow(sizes.sum())?;
        records.extend(encoded);
    }
    Ok((columns, records))
}

/// Rows that are computed while a source is behind stay so until the next refresh, although they have
/// a new time and the source may have caught up.
async fn report_stopped_sources(context: &StatementContext, tables: &Tables) -> Result<()> {
    let definitions = context.definitions().await?;
    let mut seen = BTreeSet::new();
    let mut views = Vec::new();
    for table in tables.values() {
        add_with_inputs(definitions, &table.topic, &mut seen, &mut views);
    }

    let incremental = views.iter().filter(|(_, view)| view.refresh_ms.is_none());
    let inputs = tables.values().chain(incremental.flat_map(|(_, view)| view.tables.values()));
    let inputs: Vec<&TableSpec> = inputs.map(Arc::as_ref).collect();
    for caveat in source_pipes::current_caveats(context, &inputs).await? {
        if caveat.kind > CaveatKind::Note {
            context.progress().defect(format!(
                "changes may be missing until the next refresh, because at the last one {}",
                caveat.reason
            ));
        }
    }
    Ok(())
}

/// `schema` with text in place of the types that a table cannot have, such as intervals.
fn storable(schema: &SchemaRef) -> SchemaRef {
    let fields =
        schema.fields().iter().map(|field| match ColumnType::of_arrow(field.data_type()) {
            Some(_) => Field::clone(field),
            None => Field::new(field.name(), DataType::Utf8, true),
        });
    Arc::new(Schema::new(fields.collect::<Vec<_>>()))
}
