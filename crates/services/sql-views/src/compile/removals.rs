//! Writes a stream whose rows come straight from one topic, and passes on that topic's removals.
//!
//! A removal has no row for which a condition could hold, so only conditions on its key and its
//! partition apply to it. See `docs/design/view-failures.md`.

use std::sync::Arc;

use datafusion::arrow::array::BooleanArray;
use datafusion::arrow::compute::filter_record_batch;
use datafusion::common::tree_node::{TreeNode as _, TreeNodeRecursion};
use datafusion::logical_expr::utils::split_conjunction;
use datafusion::logical_expr::{Expr, LogicalPlan};
use keld_record::Record;
use keld_sql_engine::change_events::is_truncation;
use keld_sql_engine::table::{Metadata, RowSource, TableSpec};
use keld_sql_engine::{ErrorKind, Result};
use keld_streams::BatchOutput;

use super::Compiler;
use super::flow::{BATCH_RECORDS, Flow, TopicStream, Upstream, batch_error};
use super::sink::{OutputRecord, Sink};
use crate::changes::{Changes, Origin};
use crate::operators::source::{self, TopicSource};
use crate::operators::stateless::{self, Step};

/// Turns a batch of the input into records of the stream.
struct RecordWriter {
    source: TopicSource,
    steps: Vec<Arc<Step>>,
    /// `None` if the values are copied.
    sink: Option<Sink>,
    /// The steps that a removal must pass. `None` if removals are rows like any other.
    conditions: Option<Vec<Arc<Step>>>,
    /// The input as a table of rows, if its `TRUNCATE` events pass too.
    truncated: Option<TableSpec>,
}

impl<'t> Compiler<'t, '_> {
    /// Finishes the `flow` of a stream, which was compiled from `plan` and must start at a topic.
    pub(super) fn stream_records(
        &self,
        plan: &LogicalPlan,
        flow: Flow<'t>,
        sink: Sink,
    ) -> Result<TopicStream<'t>> {
        let Flow { upstream: Upstream::Topic(stream, source), steps, .. } = flow else {
            return Err(ErrorKind::Invalid.error("only a filter of one topic can copy its records"));
        };
        let table = &source.table;
        let copies_values = self.client.view.copies_values;
        let names = sink.columns().into_iter().map(|it| it.name);
        let has_all_columns = copies_values || names.eq(table.columns.iter().map(|it| &*it.name));

        let is_explicit = selects_removals(plan, table)?;
        let conditions = match sink.key.is_none_or(|column| self.is_input_key(plan, column)) {
            true if !is_explicit => Some(self.key_conditions(plan)?),
            true if has_all_columns => Some(steps.clone()),
            _ => None,
        };
        let passes_truncations =
            conditions.is_some() && !is_explicit && has_all_columns && table.has_change_events();
        let truncated =
            passes_truncations.then(|| TableSpec { is_debezium: true, ..TableSpec::clone(table) });

        let sink = (!copies_values).then_some(sink);
        let writer = RecordWriter { source, steps, sink, conditions, truncated };
        Ok(stream.flat_map_batches(BATCH_RECORDS, move |inputs| {
            writer.write(&source::records(inputs)).map_err(batch_error)
        }))
    }

    /// Whether a column of `plan` is the unchanged `_key` of the stream's input.
    fn is_input_key(&self, plan: &LogicalPlan, column: usize) -> bool {
        let (input, column) = match plan {
            LogicalPlan::TableScan(scan) => {
                return scan.projected_schema.field(column).name() == Metadata::Key.name()
                    && self.topic_source(scan).is_ok_and(|it| it.table.rows == RowSource::Records);
            }
            LogicalPlan::SubqueryAlias(alias) => return self.is_input_key(&alias.input, column),
            LogicalPlan::Projection(it) => match it.expr[column].clone().unalias() {
                Expr::Column(column) => (vec![&*it.input], column),
                _ => return false,
            },
            _ => (plan.inputs(), plan.schema().qualified_field(column).into()),
        };
        input.into_iter().any(|input| {
            let index = input.schema().maybe_index_of_column(&column);
            index.is_some_and(|index| self.is_input_key(input, index))
        })
    }

    /// The conditions on only the key and the partition of the stream's input.
    fn key_conditions(&self, plan: &LogicalPlan) -> Result<Vec<Arc<Step>>> {
        let mut steps = Vec::new();
        for input in plan.inputs() {
            steps.extend(self.key_conditions(input)?);
        }
        if let LogicalPlan::Filter(filter) = plan
            && let LogicalPlan::TableScan(scan) = &*filter.input
            && self.topic_source(scan)?.table.rows == RowSource::Records
        {
            let known = [Metadata::Key.name(), Metadata::Partition.name()];
            for condition in split_conjunction(&filter.predicate) {
                if condition.column_refs().iter().all(|it| known.contains(&it.name.as_str())) {
                    let condition = self.physical(condition, filter.input.schema())?;
                    steps.push(Arc::new(Step::Filter(condition)));
                }
            }
        }
        Ok(steps)
    }
}

/// Whether the query decides itself what becomes of removals: it tests `_value` for null, or has a
/// condition on the `op` of change events.
fn selects_removals(plan: &LogicalPlan, table: &TableSpec) -> Result<bool> {
    let is_column = |expr: &Expr, name: &str| matches!(expr, Expr::Column(it) if it.name == name);
    let mut found = false;
    plan.apply(|node| {
        let has_operation = matches!(node, LogicalPlan::Filter(_)) && table.has_change_events();
        node.apply_expressions(|root| {
            found |= root.exists(|expr| {
                Ok(match expr {
                    Expr::IsNull(it) | Expr::IsNotNull(it) => is_column(it, Metadata::Value.name()),
                    other => has_operation && is_column(other, "op"),
                })
            })?;
            Ok(TreeNodeRecursion::Continue)
        })
    })?;
    Ok(found)
}

impl RecordWriter {
    fn write(&self, records: &[(i32, Record)]) -> Result<Vec<OutputRecord>> {
        let changes = self.source.decode(records, false)?.changes;
        let is_removal = |record: &Record| match (&record.key, &self.truncated) {
            (Some(_), _) => record.value.is_none(),
            (None, Some(table)) => {
                is_truncation(table, self.source.client.context.schemas(), record)
            }
            (None, None) => false,
        };
        let conditions = self.conditions.as_ref();
        let Some(conditions) = conditions.filter(|_| records.iter().any(|(_, it)| is_removal(it)))
        else {
            return self.rows(&self.steps, changes, records);
        };

        let removals: Vec<bool> = records.iter().map(|(_, record)| is_removal(record)).collect();
        let others = selected(&changes, |input| !removals[input])?;
        let mut outputs = self.rows(&self.steps, others, records)?;

        let passed = stateless::apply(conditions, selected(&changes, |input| removals[input])?)?;
        for Origin { input, key, .. } in passed.into_iter().flat_map(|it| it.origins) {
            if key.is_some() {
                let timestamp = records[input].1.timestamp;
                outputs.push(BatchOutput { input, key, value: None, timestamp });
                continue;
            }
            let mut steps = self.steps.clone();
            steps.retain(|step| !matches!(**step, Step::Filter(_)));
            outputs.extend(self.rows(&steps, selected(&changes, |it| it == input)?, records)?);
        }
        // The sort is stable, so the rows of one record keep their order.
        outputs.sort_by_key(|output| output.input);
        Ok(outputs)
    }

    fn rows(
        &self,
        steps: &[Arc<Step>],
        changes: Changes,
        records: &[(i32, Record)],
    ) -> Result<Vec<OutputRecord>> {
        let Some(kept) = stateless::apply(steps, changes)? else { return Ok(Vec::new()) };
        if let Some(sink) = &self.sink {
            let timestamps: Vec<i64> = records.iter().map(|(_, it)| it.timestamp).collect();
            return sink.records(&kept, &timestamps);
        }

        let copy = |Origin { input, key, .. }| {
            let (_, record) = &records[input];
            BatchOutput { input, key, value: record.value.clone(), timestamp: record.timestamp }
        };
        Ok(kept.origins.into_iter().map(copy).collect())
    }
}

/// The changes of the input records that `is_wanted` selects by their index.
fn selected(changes: &Changes, is_wanted: impl Fn(usize) -> bool) -> Result<Changes> {
    let mask: Vec<bool> = changes.origins.iter().map(|it| is_wanted(it.input)).collect();
    Ok(Changes {
        rows: filter_record_batch(&changes.rows, &BooleanArray::from(mask))?,
        origins: changes.origins.iter().filter(|it| is_wanted(it.input)).cloned().collect(),
    })
}
