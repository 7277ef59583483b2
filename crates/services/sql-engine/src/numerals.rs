//! Finds the queries that order text with numbers in it, in which `'9.50'` is larger than `'100'`.
//!
//! A field with both numbers and words has no order, so such a query is refused. One with only strings
//! is text, because IDs and postal codes look the same, and gets a warning.

use std::collections::BTreeSet;
use std::sync::Arc;

use datafusion::arrow::array::AsArray as _;
use datafusion::common::tree_node::{Transformed, TreeNode as _, TreeNodeRecursion};
use datafusion::logical_expr::expr::WindowFunctionDefinition;
use datafusion::logical_expr::utils::merge_schema;
use datafusion::logical_expr::{Expr, ExprSchemable as _, LogicalPlan, Operator};
use keld_record::Record;

use crate::decode::RecordDecoder;
use crate::table::{TableSpec, Tables};
use crate::types::{ColumnType, PATH_SEPARATOR};
use crate::{ErrorKind, Result, StatementContext};

/// The number of sampled records that decide whether a column holds numbers.
const RECORDS_MAX: usize = 200;

/// The text columns of `table` that have only numbers in `sample`.
pub(crate) fn columns(
    context: &StatementContext,
    table: &TableSpec,
    sample: &[Record],
) -> Result<Vec<String>> {
    let is_text = |index: &usize| table.columns[*index].column_type == ColumnType::Text;
    let projection: Vec<usize> = (0..table.columns.len()).filter(is_text).collect();
    let mut decoder = RecordDecoder::new(&Arc::new(table.clone()), &projection, context.schemas())?;
    for record in sample.iter().step_by(sample.len().div_ceil(RECORDS_MAX).max(1)) {
        // The scan reports bad records.
        decoder.push(0, record).ok();
    }

    let batch = decoder.finish()?;
    let numerals = batch.schema_ref().fields().iter().zip(batch.columns()).filter(|(_, array)| {
        let texts = array.as_string::<i32>().iter().flatten().map(str::trim);
        let mut texts = texts.filter(|text| !text.is_empty()).peekable();
        texts.peek().is_some() && texts.all(is_numeral)
    });
    Ok(numerals.map(|(field, _)| field.name().clone()).collect())
}

fn is_numeral(text: &str) -> bool {
    text.bytes().any(|byte| byte.is_ascii_digit()) && text.parse::<f64>().is_ok()
}

/// Checks each such column that `plan` sorts, compares by size or passes to `min` or `max`. Columns
/// are followed through the plan by name.
pub(crate) fn check(context: &StatementContext, plan: &LogicalPlan, tables: &Tables) -> Result<()> {
    let mut names: BTreeSet<String> =
        tables.values().flat_map(|table| table.numeral_columns.iter().cloned()).collect();
    let mut mixed: BTreeSet<String> =
        tables.values().flat_map(|table| table.mixed_fields.iter().cloned()).collect();
    if names.is_empty() && mixed.is_empty() {
        return Ok(());
    }

    plan.clone().transform_up_with_subqueries(|node| {
        let schema = merge_schema(&node.inputs());
        let is_text = |expr: &Expr| expr.get_type(&schema).is_ok_and(|it| it.is_string());
        let mut ordered: Vec<Expr> = match &node {
            LogicalPlan::Sort(sort) => sort.expr.iter().map(|it| it.expr.clone()).collect(),
            _ => Vec::new(),
        };

        node.apply_expressions(|root| {
            root.apply(|expr| {
                if let Expr::Alias(alias) = expr
                    && let Some(path) = path(&alias.expr)
                {
                    for known in [&mut names, &mut mixed] {
                        if known.contains(&path) {
                            known.insert(alias.name.clone());
                        }
                    }
                }
                ordered.extend(ordered_operands(expr, is_text).into_iter().cloned());
                Ok(TreeNodeRecursion::Continue)
            })
        })?;

        for path in ordered.iter().filter(|it| is_text(it)).filter_map(path) {
            let name = path.replace(PATH_SEPARATOR, ".");
            if mixed.contains(&path) {
                let message = format!("column {name} has numbers and other values, so it has no order");
                let hint = format!(
                    "write try_cast({name} as numeric) to order its numbers, or {name}::text to order text"
                );
                return Err(ErrorKind::Invalid.error(message).with_hint(hint).into());
            }
            if names.contains(&path) {
                context.progress().notice(format!(
                    "column {name} is text, so its numbers are ordered as text, with '9' above '10'. \
                     Cast it, as in {name}::numeric, or declare its type with CREATE TABLE"
                ));
            }
        }
        Ok(Transformed::no(node))
    })?;
    Ok(())
}

/// The path of a column, or of a field of one.
fn path(expr: &Expr) -> Option<String> {
    match expr {
        Expr::Column(column) => Some(column.name.clone()),
        Expr::ScalarFunction(call) if call.name() == "get_field" => {
            let (parent, fields) = call.args.split_first()?;
            fields.iter().try_fold(path(parent)?, |path, field| {
                Some(format!("{path}{PATH_SEPARATOR}{}", field.as_literal()?.try_as_str()??))
            })
        }
        _ => None,
    }
}

/// The operands of `expr` whose order decides its result. Text that is compared with a number is
/// converted, so such a comparison does not count.
pub(crate) fn ordered_operands(expr: &Expr, is_text: impl Fn(&Expr) -> bool) -> Vec<&Expr> {
    let is_extreme = |name: &str| matches!(name, "min" | "max");
    match expr {
        Expr::BinaryExpr(it)
            if matches!(it.op, Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq)
                && is_text(&it.left)
                && is_text(&it.right) =>
        {
            vec![&*it.left, &*it.right]
        }
        Expr::Between(it) if is_text(&it.low) => vec![&*it.expr],
        Expr::ScalarFunction(it)
            if matches!(it.name(), "greatest" | "least") && it.args.iter().all(&is_text) =>
        {
            it.args.iter().collect()
        }
        Expr::AggregateFunction(it) => {
            let arguments = it.params.args.iter().filter(|_| is_extreme(it.func.name()));
            arguments.chain(it.params.order_by.iter().map(|sort| &sort.expr)).collect()
        }
        Expr::WindowFunction(it) => {
            let orders_arguments = matches!(&it.fun, WindowFunctionDefinition::AggregateUDF(of) if is_extreme(of.name()));
            let arguments = it.params.args.iter().filter(|_| orders_arguments);
            arguments.chain(it.params.order_by.iter().map(|sort| &sort.expr)).collect()
        }
        _ => Vec::new(),
    }
}
