//! Rewrites a query's syntax tree into one that DataFusion can plan.
//!
//! It resolves table names, expands `latest()`, `TUMBLE` and `HOP`, leaves the metadata columns out
//! of `*`, and matches column names in any case.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;

use datafusion::sql::sqlparser::ast::{
    self, Expr, Ident, ObjectName, Query, Select, TableAlias, TableFactor, VisitMut as _,
    VisitorMut,
};

use crate::name::normalized;
use crate::statement::parse_generated;
use crate::table::{TableSpec, Tables};
use crate::{ErrorKind, Result, Semantics, SqlError};
pub(crate) use inlining::inline_views;
pub(crate) use relation::TableReference;
use relation::{Relation, Versions};
use scopes::Scopes;
use spelling::Spelling;
use using::MergedColumns;

mod inlining;
mod planner_gaps;
mod relation;
mod scopes;
mod select;
mod sort_keys;
mod spelling;
pub(crate) mod temporal;
mod using;

/// The relations that a query names.
#[derive(Default)]
pub(crate) struct References {
    scopes: Scopes,
    /// Each qualifier, with its table unless it belongs to a subquery.
    relations: Vec<(Ident, Option<TableReference>)>,
}

struct Rewriter<'t> {
    tables: &'t Tables,
    scopes: Scopes,
    spelling: Spelling,
    semantics: Semantics,
    /// The merged columns of each query that is being visited, innermost last.
    merged: Vec<MergedColumns>,
}

/// A relation of a `FROM` clause, with the columns that `*` leaves out.
struct WildcardSource {
    qualifier: Ident,
    /// `None` for a subquery or a function.
    table: Option<Arc<TableSpec>>,
    metadata: Vec<ObjectName>,
    /// The columns that the other side of a `USING` join shows.
    merged: Vec<ObjectName>,
}

fn flow(result: Result<()>) -> ControlFlow<SqlError> {
    result.map_or_else(ControlFlow::Break, ControlFlow::Continue)
}

fn alias(name: Ident) -> TableAlias {
    TableAlias { explicit: true, name, columns: Vec::new(), at: None }
}

impl References {
    pub(crate) fn of(statement: &mut ast::Statement) -> Result<Self> {
        let mut references = Self::default();
        statement.visit(&mut references).break_value().map_or(Ok(references), Err)
    }

    pub(crate) fn tables(&self) -> BTreeSet<&TableReference> {
        self.relations.iter().filter_map(|(_, table)| table.as_ref()).collect()
    }

    /// Rewrites the statement that these references are from. `tables` must hold all of them.
    pub(crate) fn rewrite(
        &self,
        statement: &mut ast::Statement,
        tables: &Tables,
        semantics: Semantics,
    ) -> Result<()> {
        let mut spelling = Spelling::default();
        for (qualifier, table) in &self.relations {
            spelling.add(qualifier, table.as_ref().and_then(|table| tables.get(&table.key())));
        }
        let mut rewriter =
            Rewriter { tables, scopes: Scopes::default(), spelling, semantics, merged: Vec::new() };
        statement.visit(&mut rewriter).break_value().map_or(Ok(()), Err)
    }

    fn add(&mut self, factor: &TableFactor) -> Result<()> {
        let Some(Relation { table, qualifier, .. }) = Relation::of(factor)? else {
            self.relations.extend(alias_of(factor).map(|name| (name.clone(), None)));
            return self.scopes.add(1);
        };
        let size = self.scopes.find(&table).map(|(_, size)| size);
        if size.is_some() && table.is_latest {
            return Err(ErrorKind::Invalid
                .error(format!("latest() needs a topic, but {} is a WITH query", table.name)));
        }
        self.relations.push((qualifier, size.is_none().then_some(table)));
        self.scopes.add(size.unwrap_or(1))
    }
}

impl VisitorMut for References {
    type Break = SqlError;

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<SqlError> {
        self.scopes.enter(query);
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _query: &mut Query) -> ControlFlow<SqlError> {
        flow(self.scopes.leave())
    }

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<SqlError> {
        flow(self.add(factor))
    }
}

impl VisitorMut for Rewriter<'_> {
    type Break = SqlError;

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<SqlError> {
        self.scopes.enter(query);
        self.merged.push(MergedColumns::default());
        planner_gaps::order_distinct_by_position(query);
        let tables = query.with.iter_mut().flat_map(|with| &mut with.cte_tables);
        tables
            .flat_map(|it| &mut it.alias.columns)
            .for_each(|it| self.spelling.fix_name(&mut it.name));
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<SqlError> {
        self.merged.pop().unwrap_or_default().resolve_order(query);
        if self.semantics >= Semantics::V5 {
            sort_keys::alias_sorted_items(query);
        }
        flow(self.scopes.leave())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<SqlError> {
        flow(planner_gaps::resolve_grouping_positions(select))?;
        flow(self.rewrite_select(select))
    }

    fn post_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<SqlError> {
        flow(self.rewrite_relation(factor))
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<SqlError> {
        self.spelling.fix_expr(expr);
        planner_gaps::quote_fields(expr);
        ControlFlow::Continue(())
    }
}

impl Rewriter<'_> {
    fn rewrite_relation(&self, factor: &mut TableFactor) -> Result<()> {
        if self.semantics != Semantics::V1 {
            using::check_nested_join(factor)?;
        }
        if let TableFactor::Table { alias: Some(alias), .. }
        | TableFactor::Derived { alias: Some(alias), .. } = factor
        {
            alias.columns.iter_mut().for_each(|column| self.spelling.fix_name(&mut column.name));
        }
        let Some(Relation { table, qualifier, window, versions }) = Relation::of(factor)? else {
            return Ok(());
        };
        let TableFactor::Table { name, alias: given, args, .. } = factor else { return Ok(()) };
        let target =
            self.scopes.find(&table).map_or_else(|| table.key(), |(name, _)| name.to_owned());
        let needs_alias = window.is_some()
            || matches!(versions, Versions::All)
            || target != normalized(&qualifier);
        let (target, named) = (
            Ident::with_quote('"', target),
            given.take().or(needs_alias.then(|| alias(qualifier))),
        );
        let spec = self.tables.get(&table.key()).filter(|_| self.scopes.find(&table).is_none());
        let kept_columns = relation::columns_beside_window(spec.map(|it| &**it));
        let query = match versions {
            Versions::No => window.map(|window| window.query(&target, &kept_columns)),
            Versions::All => Some(temporal::versions_query(&target)),
            Versions::AsOf(_) => return Err(temporal::misplaced()),
        };
        match query {
            None => (*name, *given, *args) = (ObjectName::from(vec![target]), named, None),
            Some(query) => {
                let subquery = parse_generated(&query)?;
                *factor =
                    TableFactor::Derived { lateral: false, subquery, alias: named, sample: None };
            }
        }
        Ok(())
    }
}

fn alias_of(factor: &TableFactor) -> Option<&Ident> {
    match factor {
        TableFactor::Table { alias, .. }
        | TableFactor::Derived { alias, .. }
        | TableFactor::Function { alias, .. }
        | TableFactor::UNNEST { alias, .. }
        | TableFactor::NestedJoin { alias, .. } => alias.as_ref().map(|alias| &alias.name),
        _ => None,
    }
}
