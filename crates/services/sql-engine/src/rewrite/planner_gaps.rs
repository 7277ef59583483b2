//! Rewrites ordinary SQL that DataFusion's planner refuses into forms that it accepts.

use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    AccessExpr, Distinct, Expr, FunctionArguments, GroupByExpr, OrderByKind, Query, Select,
    SelectItem, SetExpr, Value, visit_expressions,
};

use super::normalized;
use crate::{ErrorKind, Result};

/// Turns the field name in `items[1].sku` into a string.
pub(super) fn quote_fields(expr: &mut Expr) {
    let Expr::CompoundFieldAccess { root, access_chain } = expr else { return };
    // Names before the first subscript can be a table and a column.
    let mut is_field = !matches!(**root, Expr::Identifier(_));
    for access in access_chain {
        match access {
            AccessExpr::Dot(Expr::Identifier(name)) if is_field => {
                *access = AccessExpr::Dot(Expr::value(Value::SingleQuotedString(normalized(name))));
            }
            AccessExpr::Dot(_) => {}
            AccessExpr::Subscript(_) => is_field = true,
        }
    }
}

/// Turns `SELECT DISTINCT f(x) … ORDER BY f(x)` into `… ORDER BY 1`.
pub(super) fn order_distinct_by_position(query: &mut Query) {
    let (SetExpr::Select(select), Some(order)) = (&*query.body, &mut query.order_by) else {
        return;
    };
    let (Some(Distinct::Distinct), OrderByKind::Expressions(keys)) =
        (&select.distinct, &mut order.kind)
    else {
        return;
    };
    let selected = select.projection.iter().map_while(expression_of);
    // A name or a number in `ORDER BY` already means a column of the result.
    for key in
        keys.iter_mut().filter(|key| !matches!(key.expr, Expr::Identifier(_) | Expr::Value(_)))
    {
        if let Some(index) = selected.clone().position(|expr| *expr == key.expr) {
            key.expr = Expr::value(Value::Number((index + 1).to_string(), false));
        }
    }
}

/// Replaces the positions in `ROLLUP`, `CUBE` and `GROUPING SETS` with the selected expressions.
pub(super) fn resolve_grouping_positions(select: &mut Select) -> Result<()> {
    let GroupByExpr::Expressions(groups, _) = &mut select.group_by else { return Ok(()) };
    for group in groups {
        let (Expr::Rollup(sets) | Expr::Cube(sets) | Expr::GroupingSets(sets)) = group else {
            continue;
        };
        for key in sets.iter_mut().flatten() {
            if let Expr::Value(constant) = key
                && let Value::Number(digits, _) = &constant.value
                && let Ok(position) = digits.parse::<usize>()
            {
                *key = grouped_item(&select.projection, position)?;
            }
        }
    }
    Ok(())
}

fn grouped_item(items: &[SelectItem], position: usize) -> Result<Expr> {
    let message = |cause: &str| format!("GROUP BY position {position} {cause}");
    if items.iter().take(position).any(|item| expression_of(item).is_none()) {
        let error = ErrorKind::Unsupported.error(message("of a grouping set depends on *"));
        return Err(error.with_hint("write the column's name"));
    }
    let item = position.checked_sub(1).and_then(|index| expression_of(items.get(index)?));
    let item =
        item.ok_or_else(|| ErrorKind::Invalid.error(message("is not in the select list")))?;

    // Copies of nested subqueries would grow exponentially.
    let subquery = visit_expressions(item, |part| match part {
        Expr::Subquery(_) | Expr::Exists { .. } | Expr::InSubquery { .. } => ControlFlow::Break(()),
        Expr::Function(call) if matches!(call.args, FunctionArguments::Subquery(_)) => {
            ControlFlow::Break(())
        }
        _ => ControlFlow::Continue(()),
    });
    if subquery.is_break() {
        let error = ErrorKind::Unsupported.error(message("of a grouping set has a subquery"));
        return Err(error.with_hint("compute the column in a WITH query"));
    }
    Ok(item.clone())
}

fn expression_of(item: &SelectItem) -> Option<&Expr> {
    match item {
        SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => Some(expr),
        _ => None,
    }
}
