//! Names the columns of a result after their SQL text. DataFusion's names show its internals, as in
//! `sum(orders.total * Int64(2))`.

use std::collections::HashSet;

use datafusion::arrow::datatypes::DataType;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder};
use datafusion::sql::sqlparser::ast::{self, Ident, SelectItem, SetExpr};
use datafusion_functions_json::functions::json_union_to_text;

use crate::semantics::calls::uncast;
use crate::semantics::lowering::returned_time;
use crate::semantics::typing::PgType;
use crate::statement::Query;
use crate::{Result, Semantics};

/// The name of a column without an alias.
fn default_name(expr: &ast::Expr) -> String {
    match uncast(expr) {
        ast::Expr::Identifier(name) => name.value.clone(),
        ast::Expr::CompoundIdentifier(parts) if !parts.is_empty() => {
            parts[parts.len() - 1].value.clone()
        }
        other => other.to_string(),
    }
}

/// Gives an alias to each item that repeats another or its alias, as in `SELECT at, at::date`, which
/// DataFusion would refuse.
pub(crate) fn alias_repeated(items: &mut [SelectItem]) {
    let aliases = items.iter().filter_map(|item| match item {
        SelectItem::ExprWithAlias { alias, .. } => Some(alias.value.clone()),
        _ => None,
    });
    let (aliases, mut seen) = (aliases.collect::<HashSet<_>>(), HashSet::new());
    let mut seen_aliases = HashSet::new();
    for (index, item) in items.iter_mut().enumerate() {
        if let SelectItem::ExprWithAlias { alias, .. } = item
            && !seen_aliases.insert(crate::name::normalized(alias))
        {
            *alias = Ident::with_quote('"', format!("{}_{index}", alias.value));
        }
        if let SelectItem::UnnamedExpr(expr) = item
            && (!seen.insert(uncast(expr).to_string()) || aliases.contains(&default_name(expr)))
        {
            let alias = Ident::with_quote('"', format!("{}_{index}", default_name(expr)));
            *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias };
        }
    }
}

/// The items of the `SELECT` that names the result's columns.
fn select_items(mut body: &SetExpr) -> &[SelectItem] {
    loop {
        body = match body {
            SetExpr::Select(select) => return &select.projection,
            SetExpr::Query(query) => &query.body,
            SetExpr::SetOperation { left, .. } => left,
            _ => return &[],
        };
    }
}

/// Renames the columns of `plan`, and converts the results of `->`, which are Arrow unions, to JSON
/// text. A query also returns a source's time as a time, whose count a view stores.
pub(crate) fn present(
    plan: LogicalPlan,
    types: &[PgType],
    query: &Query,
    rules: Semantics,
) -> Result<LogicalPlan> {
    let (ast::Statement::Query(syntax), false) = (&*query.syntax, query.is_catalog) else {
        return Ok(plan);
    };
    let (items, count) = (select_items(&syntax.body), plan.schema().fields().len());
    let is_single = |item: &&SelectItem| {
        matches!(item, SelectItem::UnnamedExpr(_) | SelectItem::ExprWithAlias { .. })
    };
    // Items are matched with columns from both ends, up to the first wildcard.
    let mut sources: Vec<Option<&SelectItem>> = vec![None; count];
    if count >= items.len() {
        sources
            .iter_mut()
            .rev()
            .zip(items.iter().rev().take_while(is_single))
            .for_each(|(source, it)| *source = Some(it));
        sources
            .iter_mut()
            .zip(items.iter().take_while(is_single))
            .for_each(|(source, it)| *source = Some(it));
    }
    // `unnest` of a struct is one item with several columns.
    if count > items.len() && items.iter().all(|item| is_single(&item)) {
        sources.fill(None);
    }
    let mut taken: HashSet<String> =
        plan.schema().fields().iter().map(|it| it.name().to_lowercase()).collect();
    let has_times = rules >= Semantics::V7 && !query.is_view && !query.is_scheduled;
    let columns = plan.schema().iter().zip(sources).zip(types);
    let columns = columns.map(|(((qualifier, field), source), own)| {
        let name = match source {
            Some(SelectItem::UnnamedExpr(expr)) => {
                Some(default_name(expr)).filter(|it| taken.insert(it.to_lowercase()))
            }
            _ => None,
        };
        let column = Expr::from((qualifier, field));
        if let Some(time) = returned_time(column.clone(), own).filter(|_| has_times) {
            return time.alias_qualified(qualifier.cloned(), name.as_ref().unwrap_or(field.name()));
        }
        match (field.data_type(), name) {
            (DataType::Union(..), name) => {
                json_union_to_text(column).alias(name.as_ref().unwrap_or(field.name()))
            }
            (_, Some(name)) => column.alias(name),
            (_, None) => column,
        }
    });
    let columns: Vec<Expr> = columns.collect();
    if columns.iter().all(|column| matches!(column, Expr::Column(_))) {
        return Ok(plan);
    }
    Ok(LogicalPlanBuilder::from(plan).project(columns)?.build()?)
}
