//! Lets a name inside an expression of `ORDER BY` mean the input column, even if it is also an alias.
//!
//! DataFusion prefers the alias, and cannot sort by a column that has an alias's name. So the alias
//! has a temporary name while its query is planned. A name that no input has still means the alias.

use std::convert::Infallible;
use std::ops::ControlFlow;

use datafusion::common::DFSchema;
use datafusion::error::Result;
use datafusion::logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder};
use datafusion::sql::sqlparser::ast::{
    self, BinaryOperator, Distinct, Ident, OrderByKind, SelectItem, SetExpr, VisitMut, VisitorMut,
};

use super::calls::take;
use crate::name::normalized;

/// The operator between a name and the alias that it may mean, which [`choose`] plans.
pub(super) const FORM: &str = "or alias";

/// Ends a temporary name, which an error message can show.
const SUFFIX: &str = " (alias beside an input column)";

struct AliasRenamer;

pub(super) fn mark(statement: &mut ast::Statement) {
    let ControlFlow::Continue(()) = statement.visit(&mut AliasRenamer);
}

pub(super) fn choose(name: Expr, alias: Expr, schema: &DFSchema) -> Expr {
    match &name {
        Expr::Column(it) if !schema.has_column_with_unqualified_name(&it.name) => alias,
        _ => name,
    }
}

/// Gives the columns of a relation or of the result their own names back.
pub(crate) fn restore(plan: LogicalPlan) -> Result<LogicalPlan> {
    if !plan.schema().fields().iter().any(|it| it.name().ends_with(SUFFIX)) {
        return Ok(plan);
    }

    let columns = plan.schema().iter().map(|(qualifier, field)| {
        let column = Expr::from((qualifier, field));
        match field.name().strip_suffix(SUFFIX) {
            Some(name) => column.alias_qualified(qualifier.cloned(), name),
            None => column,
        }
    });
    let columns: Vec<Expr> = columns.collect();
    LogicalPlanBuilder::from(plan).project(columns)?.build()
}

impl VisitorMut for AliasRenamer {
    type Break = Infallible;

    fn post_visit_query(&mut self, query: &mut ast::Query) -> ControlFlow<Infallible> {
        let order = query.order_by.as_mut().map(|it| &mut it.kind);
        let (SetExpr::Select(select), Some(OrderByKind::Expressions(keys))) =
            (&mut *query.body, order)
        else {
            return ControlFlow::Continue(());
        };
        let mut keys: Vec<&mut ast::Expr> = keys.iter_mut().map(|key| &mut key.expr).collect();
        if let Some(Distinct::On(distinct)) = &mut select.distinct {
            keys.extend(distinct);
        }

        for item in &mut select.projection {
            let SelectItem::ExprWithAlias { alias, .. } = item else { continue };
            let name = normalized(alias);
            if keys.iter().all(|key| is_name(key, &name) || !has_column(key, &name)) {
                continue;
            }

            *alias = Ident::with_quote('"', format!("{name}{SUFFIX}"));
            for key in &mut keys {
                if is_name(key, &name) {
                    **key = ast::Expr::Identifier(alias.clone());
                } else {
                    prefer_input(&mut **key, &name, alias);
                }
            }
            prefer_input(&mut select.group_by, &name, alias);
            prefer_input(&mut select.having, &name, alias);
            prefer_input(&mut select.qualify, &name, alias);
        }
        ControlFlow::Continue(())
    }
}

fn is_name(expr: &ast::Expr, name: &str) -> bool {
    match expr {
        ast::Expr::Identifier(it) => normalized(it) == name,
        ast::Expr::Nested(inner) => is_name(inner, name),
        _ => false,
    }
}

fn has_column(expr: &ast::Expr, name: &str) -> bool {
    let stop = |part: &ast::Expr| {
        let is_found = match part {
            ast::Expr::CompoundIdentifier(parts) => {
                parts.last().is_some_and(|it| normalized(it) == name)
            }
            _ => is_name(part, name),
        };
        if is_found { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    };
    ast::visit_expressions(expr, stop).is_break()
}

fn prefer_input(clause: &mut impl VisitMut, name: &str, alias: &Ident) {
    let ControlFlow::<Infallible>::Continue(()) = ast::visit_expressions_mut(clause, |part| {
        if is_name(part, name) {
            *part = ast::Expr::Nested(Box::new(ast::Expr::BinaryOp {
                left: Box::new(take(part)),
                op: BinaryOperator::Custom(FORM.to_owned()),
                right: Box::new(ast::Expr::Identifier(alias.clone())),
            }));
        }
        ControlFlow::Continue(())
    });
}
