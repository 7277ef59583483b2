//! Rewrites a query's syntax tree into one that DataFusion can plan.
//!
//! It resolves table names, expands `latest()`, `TUMBLE` and `HOP`, leaves the metadata columns out
//! of `*`, and matches column names in any case.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;

use datafusion::sql::sqlparser::ast::{
    self, ExcludeSelectItem, Expr, Ident, JoinConstraint, JoinOperator, ObjectName, ObjectNamePart,
    Query, Select, SelectItem, SelectItemQualifiedWildcardKind, TableAlias, TableFactor,
    VisitMut as _, VisitorMut, WildcardAdditionalOptions,
};

use crate::statement::parse_generated;
use crate::table::{Metadata, TableSpec, Tables};
use crate::{ErrorKind, Result, Semantics, SqlError};
use relation::Relation;
pub(crate) use relation::TableReference;
use scopes::Scopes;
use spelling::Spelling;
use using::MergedColumns;

mod planner_gaps;
mod relation;
mod scopes;
mod spelling;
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
    /// Of each query that is being visited, innermost last.
    merged: Vec<MergedColumns>,
}

fn flow(result: Result<()>) -> ControlFlow<SqlError> {
    result.map_or_else(ControlFlow::Break, ControlFlow::Continue)
}

/// A name as DataFusion resolves it.
fn normalized(name: &Ident) -> String {
    if name.quote_style.is_some() { name.value.clone() } else { name.value.to_ascii_lowercase() }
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
        flow(self.scopes.leave())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<SqlError> {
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

/// A relation of a `FROM` clause, with the columns that `*` leaves out.
struct WildcardSource {
    qualifier: Ident,
    /// `None` for a subquery or a function.
    table: Option<Arc<TableSpec>>,
    metadata: Vec<ObjectName>,
    /// The columns that the other side of a `USING` join shows.
    merged: Vec<ObjectName>,
}

impl Rewriter<'_> {
    fn rewrite_relation(&self, factor: &mut TableFactor) -> Result<()> {
        if let TableFactor::Table { alias: Some(alias), .. }
        | TableFactor::Derived { alias: Some(alias), .. } = factor
        {
            alias.columns.iter_mut().for_each(|column| self.spelling.fix_name(&mut column.name));
        }
        let Some(Relation { table, qualifier, window }) = Relation::of(factor)? else {
            return Ok(());
        };
        let TableFactor::Table { name, alias: given, args, .. } = factor else { return Ok(()) };
        let target =
            self.scopes.find(&table).map_or_else(|| table.key(), |(name, _)| name.to_owned());
        let needs_alias = window.is_some() || target != normalized(&qualifier);
        let (target, named) = (
            Ident::with_quote('"', target),
            given.take().or(needs_alias.then(|| alias(qualifier))),
        );
        match window {
            None => (*name, *given, *args) = (ObjectName::from(vec![target]), named, None),
            Some(window) => {
                let subquery = parse_generated(&window.query(&target))?;
                *factor =
                    TableFactor::Derived { lateral: false, subquery, alias: named, sample: None };
            }
        }
        Ok(())
    }

    fn rewrite_select(&mut self, select: &mut Select) -> Result<()> {
        let mut sources = Vec::new();
        let mut merged = (self.semantics != Semantics::V1).then(|| MergedColumns::new(select));
        for from in &mut select.from {
            self.add_sources(from, &mut sources, &mut merged)?;
        }
        let mut merged = merged.unwrap_or_default();
        merged.resolve(select);
        crate::result_columns::alias_repeated(&mut select.projection);
        let hides =
            merged.needs_conditions || sources.iter().any(|source| !source.metadata.is_empty());
        for item in std::mem::take(&mut select.projection) {
            match item {
                SelectItem::ExprWithAlias { expr, mut alias } => {
                    self.spelling.fix_name(&mut alias);
                    select.projection.push(SelectItem::ExprWithAlias { expr, alias });
                }
                SelectItem::Wildcard(options) if hides && sources.len() == 1 => {
                    select
                        .projection
                        .push(SelectItem::Wildcard(excluding(options, &sources[0].metadata)));
                }
                SelectItem::Wildcard(options) if hides => {
                    select.projection.extend(merged.items());
                    select.projection.extend(sources.iter().map(|source| {
                        let name = ObjectName::from(vec![source.qualifier.clone()]);
                        let merged =
                            source.merged.iter().filter(|it| !source.metadata.contains(it));
                        let hidden: Vec<_> =
                            source.metadata.iter().chain(merged).cloned().collect();
                        let kind = SelectItemQualifiedWildcardKind::ObjectName(name);
                        SelectItem::QualifiedWildcard(kind, excluding(options.clone(), &hidden))
                    }));
                }
                SelectItem::QualifiedWildcard(
                    SelectItemQualifiedWildcardKind::ObjectName(name),
                    options,
                ) => {
                    let qualifier =
                        name.0.last().and_then(ObjectNamePart::as_ident).map(normalized);
                    let source =
                        sources.iter().find(|it| Some(normalized(&it.qualifier)) == qualifier);
                    let options = excluding(options, source.map_or(&[], |it| &it.metadata));
                    let kind = SelectItemQualifiedWildcardKind::ObjectName(name);
                    select.projection.push(SelectItem::QualifiedWildcard(kind, options));
                }
                other => select.projection.push(other),
            }
        }
        if let Some(own) = self.merged.last_mut() {
            *own = merged;
        }
        Ok(())
    }

    fn add_sources(
        &self,
        from: &mut ast::TableWithJoins,
        sources: &mut Vec<WildcardSource>,
        merged: &mut Option<MergedColumns>,
    ) -> Result<()> {
        let start = sources.len();
        self.add_source(&mut from.relation, sources)?;
        for join in &mut from.joins {
            use JoinOperator as Join;
            let first = sources.len();
            self.add_source(&mut join.relation, sources)?;
            let hidden_side = match &join.join_operator {
                Join::Right(_) | Join::RightOuter(_) => first.checked_sub(1).filter(|_| first == 1),
                Join::FullOuter(_) => None,
                Join::Semi(_) | Join::LeftSemi(_) | Join::Anti(_) | Join::LeftAnti(_) => {
                    sources.truncate(first);
                    continue;
                }
                _ => Some(first),
            };
            let keeps = match join.join_operator {
                Join::FullOuter(_) => (true, true),
                Join::Right(_) | Join::RightOuter(_) => (false, true),
                _ => (true, false),
            };
            let (Join::Join(constraint)
            | Join::Inner(constraint)
            | Join::Left(constraint)
            | Join::LeftOuter(constraint)
            | Join::Right(constraint)
            | Join::RightOuter(constraint)
            | Join::FullOuter(constraint)) = &mut join.join_operator
            else {
                continue;
            };
            match constraint {
                JoinConstraint::Natural => {
                    return Err(ErrorKind::Unsupported
                        .error("NATURAL JOIN is not supported, because it would compare _offset and _time")
                        .with_hint("name the columns with USING or ON"));
                }
                JoinConstraint::Using(columns) => {
                    columns.iter_mut().for_each(|column| self.fix_column(column));
                    let sides = sources[start..].split_at_mut(first - start);
                    match merged {
                        Some(merged) if merged.needs_conditions => {
                            *constraint = JoinConstraint::On(merged.join(columns, sides, keeps)?);
                            continue;
                        }
                        Some(merged) => merged.add(columns, sides.0),
                        None => {}
                    }
                    if let Some(source) = hidden_side.and_then(|side| sources.get_mut(side)) {
                        source.merged.clone_from(columns);
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn add_source(
        &self,
        factor: &mut TableFactor,
        sources: &mut Vec<WildcardSource>,
    ) -> Result<()> {
        let (mut metadata, mut spec) = (Vec::new(), None);
        let qualifier = match (Relation::of(factor)?, factor) {
            (Some(Relation { table, qualifier, .. }), _) => {
                spec = self.tables.get(&table.key()).filter(|_| self.scopes.find(&table).is_none());
                if spec.is_some_and(|spec| spec.hides_metadata()) {
                    metadata.extend(
                        Metadata::ALL.map(|it| ObjectName::from(vec![Ident::new(it.name())])),
                    );
                }
                qualifier
            }
            (None, TableFactor::NestedJoin { table_with_joins, alias: None }) => {
                return self.add_sources(table_with_joins, sources, &mut None);
            }
            // `*` over a join is expanded by relation, so each needs a name.
            (
                None,
                TableFactor::Derived { alias: given, .. }
                | TableFactor::Table { alias: given, .. }
                | TableFactor::UNNEST { alias: given, .. },
            ) => given
                .get_or_insert_with(|| alias(Ident::new(format!("_relation_{}", sources.len()))))
                .name
                .clone(),
            (None, other) => match alias_of(other) {
                Some(name) => name.clone(),
                None => {
                    return Err(ErrorKind::Unsupported
                        .error(format!("this relation needs an alias: {other}")));
                }
            },
        };
        sources.push(WildcardSource {
            qualifier,
            table: spec.cloned(),
            metadata,
            merged: Vec::new(),
        });
        Ok(())
    }

    fn fix_column(&self, name: &mut ObjectName) {
        if let Some(ObjectNamePart::Identifier(column)) = name.0.last_mut() {
            self.spelling.fix_name(column);
        }
    }
}

/// A wildcard's options, which leave out the columns `hidden`.
fn excluding(
    options: WildcardAdditionalOptions,
    hidden: &[ObjectName],
) -> WildcardAdditionalOptions {
    let opt_exclude = (!hidden.is_empty()).then(|| ExcludeSelectItem::Multiple(hidden.to_vec()));
    WildcardAdditionalOptions { opt_exclude, ..options }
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
