//! Finds the source columns that a query reads from change events, as in `after.phone`.

use std::collections::BTreeSet;
use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Fields};
use datafusion::common::tree_node::{TreeNode as _, TreeNodeRecursion};
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Expr, ExprSchemable as _, LogicalPlan, TableScan};
use keld_sql_engine::table::{RowSource, TableSpec};
use keld_sql_engine::types::ColumnType;
use keld_sql_engine::{Planned, Result};

/// Each field that a plan extracts, after all fields of its struct. Those identify the struct behind
/// any alias or subquery.
#[derive(Default)]
pub(crate) struct FieldReads(Vec<(Fields, String)>);

/// The table of each scan in a query, with the source columns that the query reads there.
pub(crate) fn fields_read(planned: &Planned) -> Result<Vec<(Arc<TableSpec>, BTreeSet<String>)>> {
    let plan = planned.state.optimize(&planned.plan)?;
    let reads = FieldReads::of(&plan)?;
    let mut found = Vec::new();
    plan.apply_with_subqueries(|node| {
        if let LogicalPlan::TableScan(scan) = node
            && let Some(table) = planned.tables.get(scan.table_name.table())
        {
            found.push((Arc::clone(table), reads.of_scan(table, scan)));
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(found)
}

impl FieldReads {
    pub(crate) fn of(plan: &LogicalPlan) -> Result<Self> {
        let mut reads = Vec::new();
        for column in plan.schema().fields() {
            if let DataType::Struct(fields) = column.data_type() {
                reads.extend(fields.iter().map(|it| (fields.clone(), it.name().clone())));
            }
        }
        plan.apply_with_subqueries(|node| {
            let schema = merge_schema(&node.inputs());
            node.apply_expressions(|root| {
                root.apply(|expr| {
                    if let Expr::ScalarFunction(call) = expr
                        && call.name() == "get_field"
                        && let [row, field, ..] = &call.args[..]
                        && let Some(name) = field.as_literal().and_then(|it| it.try_as_str()?)
                        && let Ok(DataType::Struct(fields)) = row.get_type(&schema)
                    {
                        reads.push((fields, name.to_owned()));
                    }
                    Ok(TreeNodeRecursion::Continue)
                })
            })
        })?;
        Ok(Self(reads))
    }

    /// The columns that `scan` reads from `latest()`, or else the fields that are read from `before`
    /// or `after` in the records of `table`.
    pub(crate) fn of_scan(&self, table: &TableSpec, scan: &TableScan) -> BTreeSet<String> {
        if table.is_debezium {
            return scan.projected_schema.fields().iter().map(|it| it.name().clone()).collect();
        }

        let mut names = BTreeSet::new();
        for column in table.columns.iter().filter(|_| table.rows == RowSource::Records) {
            if let ("before" | "after", ColumnType::Struct(row)) =
                (column.name.as_str(), &column.column_type)
            {
                let reads = self.0.iter().filter(|(fields, _)| {
                    fields.iter().map(|it| it.name()).eq(row.iter().map(|it| &it.name))
                });
                names.extend(reads.map(|(_, name)| name.clone()));
            }
        }
        names
    }
}
