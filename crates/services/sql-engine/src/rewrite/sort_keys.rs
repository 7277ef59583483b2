//! Gives an alias to the items of a `SELECT` that `ORDER BY` could not find, or would find by mistake.
//!
//! DataFusion matches sort keys with items by their generated names, which leave out casts and do
//! not survive an aggregation. Other items keep their names, which `SELECT *` of a subquery shows.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::ops::ControlFlow;
use std::sync::LazyLock;

use datafusion::functions_aggregate::all_default_aggregate_functions;
use datafusion::sql::sqlparser::ast::{
    Expr, GroupByExpr, Ident, OrderByKind, Query, SelectItem, SetExpr, visit_expressions,
    visit_expressions_mut,
};

use crate::name::normalized;
use crate::semantics::calls::uncast;

static AGGREGATES: LazyLock<BTreeSet<String>> = LazyLock::new(|| {
    all_default_aggregate_functions().iter().map(|it| it.name().to_owned()).collect()
});

pub(super) fn alias_sorted_items(query: &mut Query) {
    let (SetExpr::Select(select), Some(order)) = (&mut *query.body, &mut query.order_by) else {
        return;
    };
    let OrderByKind::Expressions(keys) = &mut order.kind else { return };
    let groups: Vec<String> = match &select.group_by {
        GroupByExpr::Expressions(groups, _) => groups.iter().map(plain_text).collect(),
        GroupByExpr::All(_) => Vec::new(),
    };
    let key_texts: Vec<String> = keys.iter().map(|key| plain_text(&key.expr)).collect();
    // The column itself may be in the result too, and then keeps its name.
    let has_wildcard = select
        .projection
        .iter()
        .any(|item| matches!(item, SelectItem::Wildcard(_) | SelectItem::QualifiedWildcard(..)));

    for (index, item) in select.projection.iter_mut().enumerate() {
        let SelectItem::UnnamedExpr(expr) = item else { continue };
        if column_name(expr).is_some() {
            continue;
        }
        let position = (index + 1).to_string();
        let text = plain_text(expr);
        let operand = uncast(expr);

        let is_group = groups.contains(&position) || groups.contains(&text);
        let is_computed = !is_group && !is_aggregate(expr);
        let is_lost = is_computed
            && key_texts.contains(&position)
            && (!groups.is_empty() || has_aggregate(expr));
        let operand_text = plain_text(operand);
        let hides_operand = operand != &*expr
            && key_texts.iter().any(|key| *key != text && key.contains(&operand_text));
        if !is_lost && !hides_operand {
            continue;
        }

        // A cast of a column has the column's name, and a key that is only a name means the result.
        let alias = Ident::with_quote('"', expr.to_string());
        for key in keys.iter_mut() {
            if let Expr::Identifier(name) = &mut key.expr
                && !has_wildcard
                && column_name(operand) == Some(normalized(name))
            {
                name.clone_from(&alias);
            }
        }
        *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias };
    }
}

fn column_name(expr: &Expr) -> Option<String> {
    match expr {
        Expr::Identifier(name) => Some(normalized(name)),
        Expr::CompoundIdentifier(parts) => parts.last().map(normalized),
        Expr::Nested(inner) => column_name(inner),
        _ => None,
    }
}

/// The text of `expr` in lower case, with its columns unqualified and quoted.
fn plain_text(expr: &Expr) -> String {
    let mut plain = expr.clone();
    let ControlFlow::<Infallible>::Continue(()) = visit_expressions_mut(&mut plain, |part| {
        if let Some(name) = column_name(part) {
            *part = Expr::Identifier(Ident::with_quote('"', name));
        }
        ControlFlow::Continue(())
    });
    plain.to_string().to_lowercase()
}

fn is_aggregate(expr: &Expr) -> bool {
    let Expr::Function(call) = expr else { return false };
    call.over.is_none() && AGGREGATES.contains(&call.name.to_string().to_lowercase())
}

fn has_aggregate(expr: &Expr) -> bool {
    let stop = |part: &Expr| {
        if is_aggregate(part) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    };
    visit_expressions(expr, stop).is_break()
}
