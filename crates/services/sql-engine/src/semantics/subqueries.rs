//! Corrects or refuses the subqueries that DataFusion would turn into joins with other results.

use std::sync::Arc;

use datafusion::common::ScalarValue;
use datafusion::common::tree_node::{Transformed, TreeNode as _, TreeNodeRecursion};
use datafusion::error::Result;
use datafusion::logical_expr::expr::{Exists, InSubquery, SetComparison, SetQuantifier};
use datafusion::logical_expr::simplify::SimplifyContext;
use datafusion::logical_expr::{
    Aggregate, BinaryExpr, Expr, LogicalPlan, LogicalPlanBuilder, Operator, Subquery, lit, when,
};
use datafusion::optimizer::simplify_expressions::ExprSimplifier;

use crate::ErrorKind;

/// The most plan nodes of a subquery that is copied. Nested copies multiply.
const COPIED_NODES_MAX: usize = 500;

/// The place of an expression in a condition.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Position {
    /// The whole condition, or an operand of its `AND`.
    Conjunct,
    /// Below an `OR`, where null still has the same effect as false.
    Disjunct,
    /// Anywhere else, where null differs from false.
    Value,
}

pub(super) fn correct(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let position = match node {
        LogicalPlan::Filter(_) => Position::Conjunct,
        LogicalPlan::Join(_) => Position::Disjunct,
        // DataFusion runs only scalar subqueries here, which are checked but not replaced.
        _ => {
            node.apply_expressions(|root| root.apply(check_correlated))?;
            return Ok(Transformed::no(node));
        }
    };
    node.map_expressions(|root| correct_condition(root, position))
}

fn correct_condition(expr: Expr, position: Position) -> Result<Transformed<Expr>> {
    let inner = match (&expr, position) {
        (Expr::BinaryExpr(BinaryExpr { op: Operator::And, .. }), _) => position,
        (
            Expr::BinaryExpr(BinaryExpr { op: Operator::Or, .. }),
            Position::Conjunct | Position::Disjunct,
        ) => Position::Disjunct,
        _ => Position::Value,
    };
    let expr = expr.map_children(|child| correct_condition(child, inner))?.data;
    check_correlated(&expr)?;
    Ok(Transformed::yes(match expr {
        Expr::InSubquery(test) => membership(test, position)?,
        Expr::SetComparison(SetComparison { expr, subquery, op, quantifier }) => {
            match (op, quantifier) {
                (Operator::Eq, SetQuantifier::Any) | (Operator::NotEq, SetQuantifier::All) => {
                    membership(InSubquery::new(expr, subquery, op == Operator::NotEq), position)?
                }
                // Under its own name, a column of the outer table would be compared with itself.
                _ => {
                    let subquery = copy(&subquery, |rows| {
                        let column = rows.schema().columns().into_iter().take(1);
                        rows.project(column.map(|it| Expr::Column(it).alias("_compared")))
                    })?;
                    Expr::SetComparison(SetComparison { expr, subquery, op, quantifier })
                }
            }
        }
        other => other,
    }))
}

/// DataFusion's `IN` is false where it should be null, except in a `NOT IN` that is an uncorrelated
/// conjunct.
fn membership(test: InSubquery, position: Position) -> Result<Expr> {
    let is_correlated = !test.subquery.outer_ref_columns.is_empty();
    let is_exact = match position {
        Position::Conjunct => !test.negated || !is_correlated,
        Position::Disjunct => !test.negated,
        Position::Value => false,
    };
    let (false, [column]) = (is_exact, &test.subquery.subquery.schema().columns()[..]) else {
        return Ok(Expr::InSubquery(test));
    };
    let has_row = |condition: Expr| -> Result<Expr> {
        let subquery = copy(&test.subquery, |rows| {
            let rows = rows.filter(condition)?;
            if is_correlated { Ok(rows) } else { rows.limit(0, Some(1)) }
        })?;
        Ok(Expr::Exists(Exists::new(subquery, false)))
    };
    let is_unknown = has_row(Expr::Column(column.clone()).is_null())?
        .or((*test.expr).clone().is_null().and(has_row(lit(true))?));
    let negated = test.negated;
    when(Expr::InSubquery(InSubquery { negated: false, ..test }), lit(!negated))
        .when(is_unknown, lit(ScalarValue::Boolean(None)))
        .otherwise(lit(negated))
}

/// Returns `subquery` with the operators of `extend` on top, unless it is too large to copy.
fn copy(
    subquery: &Subquery,
    extend: impl FnOnce(LogicalPlanBuilder) -> Result<LogicalPlanBuilder>,
) -> Result<Subquery> {
    let mut nodes = 0;
    subquery.subquery.apply_with_subqueries(|_| {
        nodes += 1;
        Ok(TreeNodeRecursion::Continue)
    })?;
    if nodes > COPIED_NODES_MAX {
        let error =
            ErrorKind::Limit.error("NOT IN, ANY and ALL with subqueries are nested too deeply");
        return Err(error.with_hint("use EXISTS or NOT EXISTS").into());
    }
    let plan = extend(LogicalPlanBuilder::from(Arc::clone(&subquery.subquery)))?.build()?;
    Ok(subquery.with_plan(Arc::new(plan)))
}

/// Refuses a correlated subquery that DataFusion's join would get wrong. That join produces no
/// aggregate for an outer row without matches, and cannot apply `OFFSET` per outer row.
fn check_correlated(expr: &Expr) -> Result<TreeNodeRecursion> {
    let subquery = match expr {
        Expr::Exists(Exists { subquery, .. })
        | Expr::InSubquery(InSubquery { subquery, .. })
        | Expr::SetComparison(SetComparison { subquery, .. })
        | Expr::ScalarSubquery(subquery) => subquery,
        _ => return Ok(TreeNodeRecursion::Continue),
    };
    let mut having = None;
    subquery.subquery.apply(|node| {
        let condition = having.take();
        let is_wrong = match node {
            LogicalPlan::Filter(filter) => {
                having = Some(&filter.predicate);
                false
            }
            LogicalPlan::Limit(limit) => limit.skip.is_some(),
            LogicalPlan::Aggregate(aggregate) if aggregate.group_expr.is_empty() => {
                match (condition, expr) {
                    (Some(condition), _) => accepts_no_rows(aggregate, condition)?,
                    (None, Expr::ScalarSubquery(_)) => false,
                    (None, Expr::InSubquery(test)) => {
                        test.negated || aggregate.aggr_expr.iter().any(is_count)
                    }
                    (None, _) => true,
                }
            }
            _ => false,
        };
        if is_wrong && !node.all_out_ref_exprs().is_empty() {
            let error = ErrorKind::Unsupported.error(
                "this correlated subquery is not supported, because it has OFFSET, or an aggregate \
                 that returns a row when nothing matches",
            );
            return Err(error
                .with_hint(
                    "compare a scalar subquery, as in (SELECT count(*) …) = 0, or use a join",
                )
                .into());
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(TreeNodeRecursion::Continue)
}

fn is_count(call: &Expr) -> bool {
    match call {
        Expr::Alias(alias) => is_count(&alias.expr),
        Expr::AggregateFunction(call) => call.func.name() == "count",
        _ => false,
    }
}

/// Whether the `HAVING` condition of `aggregate` may be true for an empty input.
fn accepts_no_rows(aggregate: &Aggregate, condition: &Expr) -> Result<bool> {
    let schema = &aggregate.schema;
    let condition = condition.clone().transform_up(|expr| {
        let Some(index) = expr.try_as_col().and_then(|it| schema.maybe_index_of_column(it)) else {
            return Ok(Transformed::no(expr));
        };
        let null = ScalarValue::try_from(schema.field(index).data_type())?;
        Ok(Transformed::yes(if is_count(&aggregate.aggr_expr[index]) {
            lit(0_i64)
        } else {
            lit(null)
        }))
    })?;
    let simplifier = ExprSimplifier::new(SimplifyContext::default());
    let value = simplifier.coerce(condition.data, schema).and_then(|it| simplifier.simplify(it));
    Ok(match value {
        Ok(Expr::Literal(value, _)) => value == ScalarValue::Boolean(Some(true)),
        // The condition names an outer column. A comparison with it can be true for a count, which
        // is 0, but not for another aggregate, which is null.
        _ => aggregate.aggr_expr.iter().any(is_count),
    })
}
