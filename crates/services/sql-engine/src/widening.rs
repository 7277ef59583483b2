//! Runs a query again with wider types, if a record contradicts those of the sample.
//!
//! A client cannot take rows or their types back, so the start of a result is held back. See
//! `docs/design/sql-column-types.md`.

use std::collections::{BTreeMap, VecDeque};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use datafusion::arrow::array::RecordBatch;
use datafusion::common::ParamValues;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::logical_expr::LogicalPlan;
use datafusion::sql::sqlparser::ast::{Select, SelectItem, Statement, Visit as _, Visitor};

use crate::change_events::is_replaced;
use crate::decode::{TypeSearch, Widening};
use crate::statement::Query;
use crate::table::{TableSpec, Tables};
use crate::{KeyIndexes, Planned, RangeReader, Result, Rows, Session, SqlError, StatementContext};

/// A result is delivered as it arrives once it has this size, or once its scans have passed this
/// many offsets, which takes about a second.
const HELD_BYTES_MAX: usize = 16 << 20;
const HELD_OFFSETS_MAX: u64 = 1_000_000;

/// Each run finds all types of at least one of the query's parallel scans.
const RUNS_MAX: usize = 32;

/// The state that the scans of a statement share with the loop that repeats it.
#[derive(Debug, Default)]
pub(crate) struct Findings {
    pub(crate) widening: Widening,
    pub(crate) repetitions: usize,
    /// Whether a scan has met a record that needs wider types, so that the run will fail.
    pub(crate) is_searching: bool,
    /// The wider tables that the scans of this run have found.
    pub(crate) tables: Vec<Arc<TableSpec>>,
}

impl Session {
    /// Starts `query`. If its types have to change, `planned` becomes the plan that runs, and gets the
    /// parameter `values` again.
    pub async fn start(
        &mut self,
        context: &Arc<StatementContext>,
        query: &Query,
        planned: &mut Planned,
        values: Option<&ParamValues>,
    ) -> Result<Rows> {
        if !query.is_catalog {
            Box::pin(context.settle_snapshots(&planned.tables)).await?;
        }
        if query.is_catalog || !planned.tables.values().any(|it| it.may_widen()) {
            return planned.run(context).await;
        }

        // The columns of a scheduled view are fixed, and one stray value must not make one text.
        let mut result = planned.plan.schema().fields().iter();
        let shows_fields = planned.has_wildcard || result.any(|it| it.data_type().is_nested());
        let widening = Widening {
            adds_fields: shows_fields && !query.is_scheduled,
            makes_text: !context.settings().skip_bad_records && !query.is_scheduled,
        };
        let mut repetitions = 0;
        loop {
            *context.findings.lock() = Findings { widening, repetitions, ..Findings::default() };
            let mut rows = planned.run(context).await?;
            let Err(error) = self.hold(context, &mut rows, query).await else { return Ok(rows) };
            drop(rows);

            repetitions += 1;
            let found = std::mem::take(&mut context.findings.lock().tables);
            if found.is_empty() || repetitions == RUNS_MAX {
                return Err(error);
            }
            let mut tables = planned.tables.clone();
            found.iter().for_each(|wider| widen_table(&mut tables, wider));
            context.progress().restart();

            let wider = self.plan(context, query, &tables).await;
            let mut wider = wider.map_err(|cause| invalid_for_record(context, error, &cause))?;
            if let Some(indexes) = planned.state.config().get_extension::<KeyIndexes>() {
                wider.state.config_mut().set_extension(indexes);
            }
            *planned = match values {
                Some(values) => wider.bind(values.clone())?,
                None => wider,
            };
        }
    }

    /// Reads the start of a result ahead. A scheduled view needs all of it in memory anyway.
    async fn hold(&self, context: &StatementContext, rows: &mut Rows, query: &Query) -> Result<()> {
        let memory = self.memory("first rows");
        let mut held: VecDeque<RecordBatch> = VecDeque::new();
        loop {
            let Some(batch) = rows.next().await? else {
                rows.end();
                break;
            };
            if context.findings.lock().is_searching {
                continue;
            }

            let has_memory = memory.try_grow(batch.get_array_memory_size()).is_ok();
            held.push_back(batch);
            let is_long = memory.size() >= HELD_BYTES_MAX
                || rows.progress().offsets_read.load(Ordering::Relaxed) >= HELD_OFFSETS_MAX;
            if !has_memory || (is_long && !query.is_scheduled) {
                break;
            }
        }
        rows.held = held;
        Ok(())
    }
}

/// The error of a record that makes the query invalid, such as a word in a column that it sums.
fn invalid_for_record(context: &StatementContext, error: SqlError, cause: &SqlError) -> SqlError {
    let cause = cause.message.lines().next().unwrap_or_default();
    let message = format!("{error}. With a type that holds it, the query fails: {cause}");
    let is_skipping = context.settings().skip_bad_records;
    let skip =
        if is_skipping { "" } else { ", or skip such records with SET bad_records = 'skip'" };
    error.kind.error(message).with_hint(format!("declare the types with CREATE TABLE{skip}"))
}

/// Widens the entry of `tables` from which a [`TypeSearch`] has made `wider`.
pub fn widen_table(tables: &mut Tables, wider: &TableSpec) {
    for table in tables.values_mut().filter(|it| it.name == wider.name && it.rows == wider.rows) {
        let table = Arc::make_mut(table);
        table.widen(wider.columns.clone());
        table.mixed_fields.extend(wider.mixed_fields.iter().cloned());
    }
}

/// The tables of a view's plan, with types that hold every record. Reads all of its inputs.
pub async fn exact_tables(context: &StatementContext, planned: &Planned) -> Result<Tables> {
    let mut projections: BTreeMap<String, Vec<usize>> = BTreeMap::new();
    planned.state.optimize(&planned.plan)?.apply_with_subqueries(|node| {
        if let LogicalPlan::TableScan(scan) = node {
            let all = || (0..scan.projected_schema.fields().len()).collect();
            let columns = projections.entry(scan.table_name.table().to_owned()).or_default();
            columns.extend(scan.projection.clone().unwrap_or_else(all));
            columns.sort_unstable();
            columns.dedup();
        }
        Ok(TreeNodeRecursion::Continue)
    })?;

    let mut tables = planned.tables.clone();
    let schemas = context.schemas();
    for (key, table) in tables.iter_mut().filter(|(_, it)| it.may_widen()) {
        let Some(projection) = projections.get(key) else { continue };
        let mut search = TypeSearch::new(table, projection, schemas, Widening::default())?;
        for range in context.offsets_now(&table.topic).await?.ranges {
            let mut reader = RangeReader::new(context.client(), range);
            while let Some(records) = reader.next().await? {
                schemas.load(schemas.missing_for(table, records.iter())).await?;
                for record in records.iter().filter(|it| !is_replaced(it, table.snapshot)) {
                    search.add(record)?;
                }
            }
        }
        *table = Arc::clone(search.table());
    }
    Ok(tables)
}

/// Whether a select list of `statement` has `*`.
pub(crate) fn has_wildcard(statement: &Statement) -> bool {
    struct Wildcards;
    impl Visitor for Wildcards {
        type Break = ();

        fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<()> {
            let is_wildcard = |item: &SelectItem| {
                matches!(item, SelectItem::Wildcard(_) | SelectItem::QualifiedWildcard(..))
            };
            match select.projection.iter().any(is_wildcard) {
                true => ControlFlow::Break(()),
                false => ControlFlow::Continue(()),
            }
        }
    }
    statement.visit(&mut Wildcards).is_break()
}
