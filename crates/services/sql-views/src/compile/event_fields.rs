//! Finds the source columns that a query reads from change events, as in `after.phone`.

use std::collections::BTreeSet;

use datafusion::arrow::datatypes::{DataType, Fields};
use datafusion::common::tree_node::{TreeNode as _, TreeNodeRecursion};
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Expr, ExprSchemable as _, LogicalPlan};
use keld_sql_engine::Result;
use keld_sql_engine::table::{RowSource, TableSpec};
use keld_sql_engine::types::ColumnType;

/// Each field that a plan extracts, after all fields of its struct. Those identify the struct behind
/// any alias or subquery.
#[derive(Default)]
pub(super) struct FieldReads(Vec<(Fields, String)>);

impl FieldReads {
    pub(super) fn of(plan: &LogicalPlan) -> Result<Self> {
        let mut reads = Vec::new();
        plan.apply(|node| {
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

    /// The fields that are read from `before` or `after` in the records of `table`.
    pub(super) fn of_events(&self, table: &TableSpec) -> BTreeSet<String> {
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
