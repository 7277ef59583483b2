//! Runs a prepared query by key without planning it again.
//!
//! Such a query reads one table, only filters, projects and limits its rows, and has parameters only
//! in `key column = operand`. The index applies those conditions. The rest of the plan has no
//! parameters, so DataFusion optimizes it once, and its expressions are evaluated directly.

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use datafusion::arrow::array::{ArrayRef, RecordBatch, RecordBatchOptions};
use datafusion::arrow::compute::cast;
use datafusion::arrow::datatypes::{Field, Schema, SchemaRef};
use datafusion::catalog::default_table_source::source_as_provider;
use datafusion::common::tree_node::{Transformed, TreeNode as _};
use datafusion::common::{Column, DFSchema, ScalarValue};
use datafusion::execution::SessionState;
use datafusion::logical_expr::utils::{conjunction, split_conjunction};
use datafusion::logical_expr::{
    EmptyRelation, Expr, FetchType, Filter, LogicalPlan, LogicalPlanBuilder, SkipType, TableScan,
    Volatility,
};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_plan::filter::batch_filter;
use keld_env::Monotonic;

use crate::decode::{RecordDecoder, Widening};
use crate::provider::TopicTable;
use crate::scan::key_index::{KeyColumns, KeyIndexes, KeyReader, equality, may_use_indexes};
use crate::scan::latest::check_rows;
use crate::statement::Query;
use crate::table::{RowSource, TableSpec, Tables};
use crate::{Planned, Result, Settings, StatementContext, named_tables};

/// How long a lookup repeats the warnings about its table, which take several requests to find.
const WARNINGS_AGE_MAX: Duration = Duration::from_secs(5);

/// A compiled query by key, for one session.
pub struct PreparedLookup {
    /// The session's connections, which outlive its statements.
    connections: Arc<StatementContext>,
    settings: Settings,
    tables: Arc<Tables>,
    table: Arc<TableSpec>,
    reader: KeyReader,
    parameters: SchemaRef,
    /// The value of each key column, from a row of the parameters.
    operands: Vec<Arc<dyn PhysicalExpr>>,
    pipeline: Pipeline,
    /// `None` after a record that has left a mark in it.
    decoder: Option<RecordDecoder>,
    planning_notices: Vec<String>,
    warnings: Option<Warnings>,
}

/// The operators above the scan.
struct Pipeline {
    projection: Vec<usize>,
    /// The columns `projection`, in the session's time zone.
    scanned: SchemaRef,
    steps: Vec<Step>,
}

enum Step {
    Filter(Arc<dyn PhysicalExpr>),
    Project(Vec<Arc<dyn PhysicalExpr>>, SchemaRef),
    Limit { skip: usize, count: usize },
}

struct Warnings {
    found_at: Monotonic,
    /// Whether a snapshot was open, and how far the topic was trimmed.
    table_state: (bool, i64),
    notices: Vec<String>,
}

/// An operand for each column that the filters compare with `=`, by the column's index in the table.
type Conditions = BTreeMap<usize, Expr>;

impl PreparedLookup {
    /// Compiles `planned`, whose parameters are not bound, for parameters with the types of `values`.
    /// Returns `None` if it is not such a query. `connections` are those of the same user.
    pub async fn compile(
        (indexes, connections): (&Arc<KeyIndexes>, &Arc<StatementContext>),
        context: &StatementContext,
        query: &Query,
        planned: &Planned,
        values: &[ScalarValue],
    ) -> Result<Option<Self>> {
        let mut conditions = Conditions::new();
        let table = collect(&planned.plan, false, &mut conditions);
        let Some(table) = table.filter(|_| may_use_indexes(context.settings())) else {
            return Ok(None);
        };
        // A plain view can be replaced, so each execution must expand it again.
        let names = named_tables(&query.text)?;
        if !names.iter().all(|name| name.find([table.name.as_str()].into_iter()).is_some()) {
            return Ok(None);
        }

        let candidates: Vec<usize> = conditions.keys().copied().collect();
        let Some(columns) = KeyColumns::choose(context, &table, &candidates).await? else {
            return Ok(None);
        };
        conditions.retain(|index, _| columns.indexes.contains(index));
        let rest = without(planned.plan.clone(), &conditions)?;
        let has_variable =
            |node: &LogicalPlan| Ok(node.expressions().iter().any(|it| varies(it, true)));
        if rest.exists(has_variable)? {
            return Ok(None);
        }
        let Some(pipeline) = Pipeline::compile(&planned.optimized(&rest)?, &planned.state)? else {
            return Ok(None);
        };

        let field = |(index, value): (usize, &ScalarValue)| {
            Field::new(format!("${}", index + 1), value.data_type(), true)
        };
        let fields: Vec<Field> = values.iter().enumerate().map(field).collect();
        let parameters = Arc::new(Schema::new(fields));
        Ok(Some(Self {
            connections: Arc::clone(connections),
            settings: context.settings().clone(),
            tables: Arc::new(planned.tables.clone()),
            operands: compile_operands(conditions, &parameters, &planned.state)?,
            parameters,
            reader: KeyReader::new(Arc::clone(indexes), &table, columns),
            table,
            pipeline,
            decoder: None,
            planning_notices: context.progress().notices(),
            warnings: None,
        }))
    }

    /// Whether the lookup was compiled with these settings.
    pub fn fits(&self, settings: &Settings) -> bool {
        self.settings == *settings
    }

    /// The table that the lookup reads.
    pub fn tables(&self) -> &Arc<Tables> {
        &self.tables
    }

    /// Returns the result for the parameters `values`, or `None` if the query must be planned: for an
    /// unusual value or record, or if there is no index. `add_warnings` is awaited only when the
    /// warnings of `context` are to be found again.
    pub async fn run(
        &mut self,
        context: &StatementContext,
        values: &[ScalarValue],
        add_warnings: impl Future<Output = ()>,
    ) -> Result<Option<RecordBatch>> {
        let Some(key) = self.key_values(values).and_then(|it| self.reader.columns.key(it)) else {
            return Ok(None);
        };
        let now = context.client().env().clock.monotonic();
        let since = self.reader.oldest_allowed(now);
        let Some(found) = self.reader.find(&self.connections, &key, since).await? else {
            return Ok(None);
        };

        let mut decoder = match self.decoder.take() {
            Some(decoder) => decoder,
            None => RecordDecoder::with_widening(
                &self.table,
                &self.pipeline.projection,
                self.connections.schemas(),
                Widening { adds_fields: true, ..Widening::default() },
            )?,
        };
        let is_decoded = found.records.iter().all(|(partition, record)| {
            i32::try_from(*partition).is_ok_and(|it| decoder.push(it, record).is_ok())
        });
        if !is_decoded || decoder.has_unchanged {
            return Ok(None);
        }
        let rows = self.pipeline.run(&decoder.finish()?)?;
        self.decoder = Some(decoder);

        let table_state = (found.is_snapshot_open, found.trimmed);
        let is_recent =
            |it: &&Warnings| it.table_state == table_state && now < it.found_at + WARNINGS_AGE_MAX;
        let repeat = |notices: &[String]| {
            notices.iter().for_each(|notice| context.progress().notice(notice.clone()));
        };
        if let Some(warnings) = self.warnings.as_ref().filter(is_recent) {
            repeat(&warnings.notices);
        } else {
            repeat(&self.planning_notices);
            Box::pin(check_rows(context, &self.table, found.is_snapshot_open, found.trimmed > 0))
                .await?;
            add_warnings.await;
            let notices = context.progress().notices();
            self.warnings = Some(Warnings { found_at: now, table_state, notices });
        }
        Ok(Some(rows))
    }

    /// Returns `None` also for parameters of other types, and if an operand fails.
    fn key_values(&self, values: &[ScalarValue]) -> Option<Vec<ScalarValue>> {
        let arrays = values.iter().map(|value| value.to_array().ok()).collect::<Option<_>>()?;
        let row = batch_of(&self.parameters, arrays, 1).ok()?;
        let value = |operand: &Arc<dyn PhysicalExpr>| {
            ScalarValue::try_from_array(&operand.evaluate(&row).ok()?.into_array(1).ok()?, 0).ok()
        };
        self.operands.iter().map(value).collect()
    }
}

fn batch_of(schema: &SchemaRef, arrays: Vec<ArrayRef>, rows: usize) -> Result<RecordBatch> {
    let options = RecordBatchOptions::new().with_row_count(Some(rows));
    Ok(RecordBatch::try_new_with_options(Arc::clone(schema), arrays, &options)?)
}

/// Whether `expr` can differ between executions. `counts_parameters` is false for an operand.
fn varies(expr: &Expr, counts_parameters: bool) -> bool {
    let found = expr.exists(|node| {
        Ok(match node {
            Expr::Placeholder(_) => counts_parameters,
            Expr::ScalarFunction(call) => call.func.signature().volatility != Volatility::Immutable,
            Expr::Exists(_)
            | Expr::InSubquery(_)
            | Expr::ScalarSubquery(_)
            | Expr::SetComparison(_)
            | Expr::ScalarVariable(..) => true,
            _ => false,
        })
    });
    found.unwrap_or(true)
}

fn table_of(scan: &TableScan) -> Option<Arc<TableSpec>> {
    let provider: Arc<dyn Any + Send + Sync> = source_as_provider(&scan.source).ok()?;
    Some(Arc::clone(provider.downcast_ref::<TopicTable>()?.spec()))
}

/// Collects the equalities of `plan`, and returns its table, if it has the shape of a lookup.
fn collect(
    plan: &LogicalPlan,
    is_below_filter: bool,
    conditions: &mut Conditions,
) -> Option<Arc<TableSpec>> {
    match plan {
        LogicalPlan::TableScan(scan) => table_of(scan).filter(|it| it.rows != RowSource::Records),
        LogicalPlan::Projection(it) => collect(&it.input, is_below_filter, conditions),
        LogicalPlan::SubqueryAlias(it) => collect(&it.input, is_below_filter, conditions),
        LogicalPlan::Limit(it) if !is_below_filter => collect(&it.input, false, conditions),
        LogicalPlan::Filter(filter) => {
            let parts = split_conjunction(&filter.predicate).into_iter();
            let equalities = parts.filter_map(|it| stored_equality(filter, it));
            conditions.extend(equalities.map(|(index, operand)| (index, operand.clone())));
            collect(&filter.input, true, conditions)
        }
        _ => None,
    }
}

/// The table's column and the operand of `condition`, if that is an equality which an index can apply.
fn stored_equality<'e>(filter: &Filter, condition: &'e Expr) -> Option<(usize, &'e Expr)> {
    let (column, operand) = equality(condition).filter(|(_, it)| !varies(it, false))?;
    let index = filter.input.schema().maybe_index_of_column(column)?;
    Some((stored_column(&filter.input, index)?, operand))
}

/// The column of the table that `plan` returns unchanged at `index`.
fn stored_column(plan: &LogicalPlan, index: usize) -> Option<usize> {
    match plan {
        LogicalPlan::TableScan(scan) => {
            Some(scan.projection.as_ref().map_or(index, |it| it[index]))
        }
        LogicalPlan::SubqueryAlias(it) => stored_column(&it.input, index),
        LogicalPlan::Filter(it) => stored_column(&it.input, index),
        LogicalPlan::Projection(it) => {
            let Expr::Column(column) = it.expr[index].clone().unalias() else { return None };
            stored_column(&it.input, it.input.schema().maybe_index_of_column(&column)?)
        }
        _ => None,
    }
}

/// `plan` without the equalities in `conditions`.
fn without(plan: LogicalPlan, conditions: &Conditions) -> Result<LogicalPlan> {
    let removed = plan.transform_up(|node| {
        let LogicalPlan::Filter(filter) = node else { return Ok(Transformed::no(node)) };
        let is_kept = |condition: &&Expr| {
            stored_equality(&filter, condition)
                .is_none_or(|(index, it)| conditions.get(&index) != Some(it))
        };
        let kept =
            conjunction(split_conjunction(&filter.predicate).into_iter().filter(is_kept).cloned());
        Ok(Transformed::yes(match kept {
            Some(predicate) => LogicalPlan::Filter(Filter::try_new(predicate, filter.input)?),
            None => Arc::unwrap_or_clone(filter.input),
        }))
    });
    Ok(removed?.data)
}

/// Compiles the operands as expressions of a row whose columns are the parameters.
fn compile_operands(
    conditions: Conditions,
    parameters: &SchemaRef,
    state: &SessionState,
) -> Result<Vec<Arc<dyn PhysicalExpr>>> {
    let mut operands = Vec::new();
    for (index, operand) in conditions {
        let replaced = operand.transform_up(|node| {
            Ok(match node {
                Expr::Placeholder(it) => Transformed::yes(Column::new_unqualified(it.id).into()),
                other => Transformed::no(other),
            })
        });
        operands.push(replaced?.data.alias(index.to_string()));
    }

    // The analyzer applies the corrections that a bound query would get.
    let schema = Arc::new(DFSchema::try_from(Schema::clone(parameters))?);
    let row = EmptyRelation { produce_one_row: false, schema: Arc::clone(&schema) };
    let plan =
        LogicalPlanBuilder::from(LogicalPlan::EmptyRelation(row)).project(operands)?.build()?;
    let plan = state.analyzer().execute_and_check(plan, state.config_options(), |_, _| {})?;
    plan.expressions().into_iter().map(|it| Ok(state.create_physical_expr(it, &schema)?)).collect()
}

/// The fields of `schema` as nullable, which is how a client sees them.
fn nullable(schema: &DFSchema) -> Vec<Field> {
    schema.fields().iter().map(|it| it.as_ref().clone().with_nullable(true)).collect()
}

impl Pipeline {
    fn compile(plan: &LogicalPlan, state: &SessionState) -> Result<Option<Self>> {
        let (input, step) = match plan {
            LogicalPlan::TableScan(scan) => {
                let all = || (0..scan.projected_schema.fields().len()).collect();
                return Ok(Some(Self {
                    projection: scan.projection.clone().unwrap_or_else(all),
                    scanned: Arc::new(Schema::new(nullable(&scan.projected_schema))),
                    steps: Vec::new(),
                }));
            }
            LogicalPlan::SubqueryAlias(it) => return Self::compile(&it.input, state),
            LogicalPlan::Filter(it) => {
                let predicate =
                    state.create_physical_expr(it.predicate.clone(), it.input.schema())?;
                (&it.input, Step::Filter(predicate))
            }
            LogicalPlan::Projection(it) => {
                let mut fields = nullable(&it.schema);
                let mut columns = Vec::new();
                for (expr, field) in it.expr.iter().zip(&mut fields) {
                    let column = state.create_physical_expr(expr.clone(), it.input.schema())?;
                    field.set_data_type(column.data_type(it.input.schema().as_arrow())?);
                    columns.push(column);
                }
                (&it.input, Step::Project(columns, Arc::new(Schema::new(fields))))
            }
            LogicalPlan::Limit(it) => match (it.get_skip_type()?, it.get_fetch_type()?) {
                (SkipType::Literal(skip), FetchType::Literal(count)) => {
                    (&it.input, Step::Limit { skip, count: count.unwrap_or(usize::MAX) })
                }
                _ => return Ok(None),
            },
            _ => return Ok(None),
        };

        let mut pipeline = Self::compile(input, state)?;
        if let Some(pipeline) = &mut pipeline {
            pipeline.steps.push(step);
        }
        Ok(pipeline)
    }

    fn run(&self, decoded: &RecordBatch) -> Result<RecordBatch> {
        let columns = decoded.columns().iter().zip(self.scanned.fields());
        let columns = columns.map(|(array, field)| match array.data_type() == field.data_type() {
            true => Ok(Arc::clone(array)),
            false => cast(array, field.data_type()),
        });
        let columns = columns.collect::<Result<_, _>>()?;
        let mut rows = batch_of(&self.scanned, columns, decoded.num_rows())?;

        for step in &self.steps {
            let length = rows.num_rows();
            rows = match step {
                // A planned query evaluates nothing without a row.
                Step::Project(_, schema) if length == 0 => {
                    RecordBatch::new_empty(Arc::clone(schema))
                }
                _ if length == 0 => rows,
                Step::Filter(predicate) => batch_filter(&rows, predicate)?,
                Step::Project(columns, schema) => {
                    let arrays = columns.iter().map(|it| it.evaluate(&rows)?.into_array(length));
                    batch_of(schema, arrays.collect::<Result<_, _>>()?, length)?
                }
                Step::Limit { skip, count } => {
                    let skip = length.min(*skip);
                    rows.slice(skip, (length - skip).min(*count))
                }
            };
        }
        Ok(rows)
    }
}
