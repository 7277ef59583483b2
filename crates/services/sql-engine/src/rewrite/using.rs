//! Resolves the columns that `USING` merges.
//!
//! DataFusion finds their names ambiguous in most clauses. It also takes their values from the left
//! side, so they would be null in the rows that only the right side has.

use std::convert::Infallible;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    BinaryOperator, Expr, Ident, JoinConstraint, JoinOperator, ObjectName, ObjectNamePart, OrderBy,
    OrderByKind, Query, Select, SelectItem, SetExpr, TableFactor, TableWithJoins, VisitMut as _,
    VisitorMut,
};

use super::{WildcardSource, normalized};
use crate::semantics::calls::call;
use crate::{ErrorKind, Result};

/// The columns that the joins of one `FROM` clause have merged.
#[derive(Default)]
pub(super) struct MergedColumns {
    /// Whether a right or full join has `USING`. Then every `USING` must become an `ON`.
    pub(super) needs_conditions: bool,
    /// Each name, with the columns of which it is the first that is not null.
    columns: Vec<(Ident, Vec<Expr>)>,
    /// The depth of subqueries at which the visitor is. They have their own names.
    depth: usize,
}

impl MergedColumns {
    pub(super) fn new(select: &Select) -> Self {
        let needs_conditions = select.from.iter().any(has_outer_using);
        Self { needs_conditions, ..Self::default() }
    }

    /// Merges the `columns` of a join that keeps its `USING`. A column whose table is not known is
    /// left to DataFusion.
    pub(super) fn add(&mut self, columns: &[ObjectName], left: &mut [WildcardSource]) {
        for name in names(columns) {
            if let (None, Some(owner)) = (self.position(name), owner(left, name)) {
                self.columns.push((name.clone(), vec![qualified(owner, name)]));
            }
        }
    }

    /// Merges `columns`, and returns the join condition. `keeps` tells whether the join keeps the
    /// rows of the left and of the right side that have no match.
    pub(super) fn join(
        &mut self,
        columns: &[ObjectName],
        sides: (&mut [WildcardSource], &mut [WildcardSource]),
        keeps: (bool, bool),
    ) -> Result<Expr> {
        let mut condition = None;
        for name in names(columns) {
            let position = self.position(name);
            let left = match position {
                Some(position) => self.columns.remove(position).1,
                None => vec![take_column(sides.0, name)?],
            };
            let right = take_column(sides.1, name)?;
            let equal = binary(value(&left), BinaryOperator::Eq, right.clone());
            let sources = match keeps {
                (true, true) => [left, vec![right]].concat(),
                (false, true) => vec![right],
                (_, false) => left,
            };
            self.columns.insert(position.unwrap_or(self.columns.len()), (name.clone(), sources));
            condition = Some(match condition {
                Some(earlier) => binary(earlier, BinaryOperator::And, equal),
                None => equal,
            });
        }
        condition.ok_or_else(|| ErrorKind::Syntax.error("USING needs the names of columns"))
    }

    /// The first items of `*`, unless DataFusion merges the columns.
    pub(super) fn items(&self) -> impl Iterator<Item = SelectItem> {
        self.columns.iter().filter(|_| self.needs_conditions).map(|(name, sources)| {
            SelectItem::ExprWithAlias { expr: value(sources), alias: name.clone() }
        })
    }

    /// Replaces the unqualified names of merged columns with their values.
    pub(super) fn resolve(&mut self, select: &mut Select) {
        for item in &mut select.projection {
            if let SelectItem::UnnamedExpr(Expr::Identifier(name)) = item
                && self.position(name).is_some_and(|it| self.columns[it].1.len() > 1)
            {
                let (expr, alias) = (Expr::Identifier(name.clone()), name.clone());
                *item = SelectItem::ExprWithAlias { expr, alias };
            }
        }
        let ControlFlow::Continue(()) = select.visit(self);
    }

    /// Replaces the names in `ORDER BY` that do not mean a column of the result.
    pub(super) fn resolve_order(&mut self, query: &mut Query) {
        let (SetExpr::Select(select), Some(OrderBy { kind: OrderByKind::Expressions(keys), .. })) =
            (&*query.body, &mut query.order_by)
        else {
            return;
        };
        let is_selected = |name: &Ident| {
            select.projection.iter().any(|item| match item {
                SelectItem::ExprWithAlias { alias, .. } => normalized(alias) == normalized(name),
                SelectItem::UnnamedExpr(Expr::CompoundIdentifier(parts)) => {
                    parts.last().map(normalized) == Some(normalized(name))
                }
                _ => false,
            })
        };
        for key in keys {
            if !matches!(&key.expr, Expr::Identifier(name) if is_selected(name)) {
                let ControlFlow::Continue(()) = key.expr.visit(self);
            }
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.columns.is_empty()
    }

    fn position(&self, name: &Ident) -> Option<usize> {
        self.columns.iter().position(|(merged, _)| normalized(merged) == normalized(name))
    }
}

impl VisitorMut for MergedColumns {
    type Break = Infallible;

    fn pre_visit_query(&mut self, _query: &mut Query) -> ControlFlow<Infallible> {
        self.depth += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _query: &mut Query) -> ControlFlow<Infallible> {
        self.depth -= 1;
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Infallible> {
        if let (Expr::Identifier(name), 0) = (&*expr, self.depth)
            && let Some(position) = self.position(name)
        {
            *expr = value(&self.columns[position].1);
        }
        ControlFlow::Continue(())
    }
}

/// Removes the parentheses in `(a JOIN b) JOIN c` if they hide a right or full join with `USING`.
pub(super) fn flatten_first_join(from: &mut TableWithJoins) {
    let TableFactor::NestedJoin { table_with_joins: inner, alias: None } = &mut from.relation
    else {
        return;
    };
    flatten_first_join(inner);
    if has_outer_using(inner) {
        let mut inner = (**inner).clone();
        inner.joins.append(&mut from.joins);
        *from = inner;
    }
}

/// Refuses a right or full join with `USING` that is still in parentheses.
pub(super) fn check_nested_join(factor: &TableFactor) -> Result<()> {
    match factor {
        TableFactor::NestedJoin { table_with_joins, .. } if has_outer_using(table_with_joins) => {
            Err(ErrorKind::Unsupported
                .error("a right or full join with USING in parentheses must come first and have no alias")
                .with_hint("write the condition with ON"))
        }
        _ => Ok(()),
    }
}

fn has_outer_using(from: &TableWithJoins) -> bool {
    use JoinConstraint::Using;
    use JoinOperator::{FullOuter, Right, RightOuter};
    let mut operators = from.joins.iter().map(|join| &join.join_operator);
    operators.any(|it| matches!(it, Right(Using(_)) | RightOuter(Using(_)) | FullOuter(Using(_))))
}

/// The value of a merged column. Nested calls of `coalesce` would take exponential time to plan.
fn value(sources: &[Expr]) -> Expr {
    match sources {
        [only] => only.clone(),
        _ => call("coalesce", sources.iter().cloned()),
    }
}

fn binary(left: Expr, op: BinaryOperator, right: Expr) -> Expr {
    Expr::BinaryOp { left: Box::new(left), op, right: Box::new(right) }
}

fn names(columns: &[ObjectName]) -> impl Iterator<Item = &Ident> {
    columns.iter().filter_map(|column| column.0.last().and_then(ObjectNamePart::as_ident))
}

fn qualified(source: &WildcardSource, name: &Ident) -> Expr {
    Expr::CompoundIdentifier(vec![source.qualifier.clone(), name.clone()])
}

/// The only relation of `side` that has the column `name`.
fn owner<'s>(side: &'s mut [WildcardSource], name: &Ident) -> Option<&'s mut WildcardSource> {
    let (is_single, wanted) = (side.len() == 1, normalized(name));
    let mut owners = side.iter_mut().filter(|source| {
        let mut columns = source.table.iter().flat_map(|table| table.sql_columns());
        is_single || columns.any(|column| column.name == wanted)
    });
    owners.next().filter(|_| owners.next().is_none())
}

/// Qualifies `name` with the relation of `side` that has it, and leaves it out of that one's `*`.
fn take_column(side: &mut [WildcardSource], name: &Ident) -> Result<Expr> {
    let owner = owner(side, name).ok_or_else(|| {
        ErrorKind::Invalid
            .error(format!(
                "the column {name} in USING does not belong to exactly one table of its side"
            ))
            .with_hint("write the condition with ON")
    })?;
    owner.merged.push(ObjectName::from(vec![name.clone()]));
    Ok(qualified(owner, name))
}
