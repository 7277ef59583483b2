//! Keeps the JSON in a column from being encoded, compared or concatenated as a string.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::DFSchema;
use datafusion::common::tree_node::{Transformed, TreeNode as _};
use datafusion::error::Result;
use datafusion::logical_expr::utils::grouping_set_to_exprlist;
use datafusion::logical_expr::{Distinct, Expr, LogicalPlan, Operator};

use super::corrections::{compared, may_be_join_key, replace_operands};
use super::{KindLookup, SourceKind, correct_nodes};
use crate::ErrorKind;
use crate::semantics::json::SORT_KEY;
use crate::semantics::json_objects::{embedded, encoded_value};
use crate::semantics::{correct_expressions, type_of};
use crate::table::Tables;

pub(super) fn embed(plan: LogicalPlan, tables: &Tables) -> Result<LogicalPlan> {
    let encodes = |root: &Expr| root.exists(|it| Ok(encoded_value(it).is_some())).unwrap_or(true);
    correct_nodes(plan, tables, |node, kinds| {
        if !node.expressions().iter().any(encodes) {
            return Ok(Transformed::no(node));
        }

        let is_json = |it: &&Expr| kinds.of_expression(it).and_then(SourceKind::as_json).is_some();
        let correct = |expr: &Expr, _: &DFSchema| {
            Ok(encoded_value(expr).filter(is_json).cloned().map(embedded))
        };
        correct_expressions(node, &[correct])
    })
}

/// With `postgres_types`, compares and orders JSON as `jsonb`, or refuses the operation.
pub(super) fn correct_operators(plan: LogicalPlan, tables: &Tables) -> Result<LogicalPlan> {
    correct_nodes(plan, tables, |mut node, kinds| {
        check_keys(&keys_of(&node), kinds)?;
        if let LogicalPlan::Sort(sort) = &mut node {
            for key in &mut sort.expr {
                if kinds.of_expression(&key.expr) == Some(SourceKind::JsonText) {
                    key.expr = SORT_KEY.call(vec![key.expr.clone()]);
                }
            }
        }

        let correct = |expr: &Expr, schema: &DFSchema| correct_operator(expr, schema, kinds);
        correct_expressions(node, &[correct]).map(|node| Transformed::yes(node.data))
    })
}

/// Whether `expr` matches the rows of a join or of a correlated subquery.
fn is_join_key(expr: &Expr, node: &LogicalPlan) -> bool {
    let is_join = |it: &LogicalPlan| matches!(it, LogicalPlan::Join(_));
    let filters_join = matches!(node, LogicalPlan::Filter(it) if is_join(&it.input));
    may_be_join_key(expr) && (is_join(node) || filters_join || expr.contains_outer())
}

/// The expressions by which `node` groups or matches rows.
fn keys_of(node: &LogicalPlan) -> Vec<Expr> {
    match node {
        LogicalPlan::Aggregate(it) => grouping_set_to_exprlist(&it.group_expr)
            .unwrap_or_default()
            .into_iter()
            .cloned()
            .collect(),
        LogicalPlan::Distinct(Distinct::On(it)) => it.on_expr.clone(),
        LogicalPlan::Distinct(Distinct::All(input)) => {
            input.schema().columns().into_iter().map(Expr::Column).collect()
        }
        LogicalPlan::Join(it) => it.on.iter().map(|(left, _)| left.clone()).collect(),
        _ => Vec::new(),
    }
}

/// Refuses keys whose spacing and key order can vary. A source's `jsonb` is already normalized.
fn check_keys<'e>(keys: impl IntoIterator<Item = &'e Expr>, kinds: KindLookup<'_>) -> Result<()> {
    if keys.into_iter().any(|it| kinds.of_expression(it) == Some(SourceKind::JsonText)) {
        let error = ErrorKind::Unsupported.error("cannot group or match rows by a JSON value");
        return Err(error.with_hint("use a field, as in j->>'id', or the text: j::text").into());
    }
    Ok(())
}

fn correct_operator(expr: &Expr, schema: &DFSchema, kinds: KindLookup<'_>) -> Result<Option<Expr>> {
    let is_extracted = |it: &Expr| matches!(type_of(it, schema), DataType::Union(..));
    let is_json = |it: &Expr| {
        matches!(kinds.of_expression(it), Some(SourceKind::Json | SourceKind::JsonText))
    };
    match expr {
        Expr::BinaryExpr(it)
            if it.op == Operator::StringConcat
                && [&*it.right, &*it.left]
                    .into_iter()
                    .all(|it| is_json(it) || is_extracted(it)) =>
        {
            let error = ErrorKind::Unsupported.error("|| cannot merge JSON values");
            Err(error.with_hint("use jsonb_build_object, or cast both operands to text").into())
        }
        Expr::InSubquery(it)
            if is_extracted(&it.expr) && is_json(&Expr::ScalarSubquery(it.subquery.clone())) =>
        {
            let error = ErrorKind::Unsupported.error("IN (SELECT …) cannot compare JSON values");
            Err(error.with_hint("compare plain values: use ->> with a cast").into())
        }
        Expr::InSubquery(it) => check_keys([&*it.expr], kinds).map(|()| None),
        Expr::AggregateFunction(it) if it.params.distinct => {
            check_keys(&it.params.args, kinds).map(|()| None)
        }
        Expr::WindowFunction(it) => check_keys(&it.params.partition_by, kinds).map(|()| None),
        _ => {
            let operands = compared(expr);
            let is_jsonb = operands.iter().copied().any(is_json)
                && (operands.iter().copied().any(is_extracted) || !is_join_key(expr, kinds.node));
            if !is_jsonb {
                check_keys(operands, kinds)?;
                return Ok(None);
            }
            replace_operands(expr, |it| Some(SORT_KEY.call(vec![it.clone()])))
        }
    }
}
