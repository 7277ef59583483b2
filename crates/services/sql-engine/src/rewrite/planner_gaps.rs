//! Rewrites ordinary SQL that DataFusion's planner refuses into forms that it accepts.

use datafusion::sql::sqlparser::ast::{
    AccessExpr, Distinct, Expr, OrderByKind, Query, SelectItem, SetExpr, Value,
};

use super::normalized;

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
    let selected = select.projection.iter().map_while(|item| match item {
        SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => Some(expr),
        _ => None,
    });
    // A name or a number in `ORDER BY` already means a column of the result.
    for key in
        keys.iter_mut().filter(|key| !matches!(key.expr, Expr::Identifier(_) | Expr::Value(_)))
    {
        if let Some(index) = selected.clone().position(|expr| *expr == key.expr) {
            key.expr = Expr::value(Value::Number((index + 1).to_string(), false));
        }
    }
}
