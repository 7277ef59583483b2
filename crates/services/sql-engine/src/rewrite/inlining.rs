//! Replaces the names of plain views with their queries.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{Query, Statement, TableFactor, VisitMut as _, VisitorMut};

use super::relation::{Relation, Versions};
use super::scopes::Scopes;
use super::{References, alias, flow};
use crate::{ErrorKind, Result, SqlError};

struct Inliner<'v> {
    views: &'v BTreeMap<String, Box<Statement>>,
    scopes: Scopes,
    has_replaced: bool,
}

/// Replaces one level of `views`, which are keyed like `Tables`. Returns whether there was one.
pub(crate) fn inline_views(
    statement: &mut Statement,
    views: &BTreeMap<String, Box<Statement>>,
) -> Result<bool> {
    let mut inliner = Inliner { views, scopes: Scopes::default(), has_replaced: false };
    statement.visit(&mut inliner).break_value().map_or(Ok(inliner.has_replaced), Err)
}

impl Inliner<'_> {
    fn replace(&mut self, factor: &mut TableFactor) -> Result<()> {
        let Some(Relation { table, qualifier, window: None, versions: Versions::No }) =
            Relation::of(factor)?
        else {
            return Ok(());
        };
        let view = self.views.get(&table.key()).filter(|_| self.scopes.find(&table).is_none());
        let Some(mut view) = view.cloned() else { return Ok(()) };

        let inputs = References::of(&mut view)?;
        if let Some(hidden) = inputs.tables().into_iter().find(|it| self.scopes.find(it).is_some())
        {
            return Err(ErrorKind::Invalid
                .error(format!(
                    "a WITH query hides {}, which view {} reads",
                    hidden.name, table.name
                ))
                .with_hint("give the WITH query another name"));
        }

        if let (Statement::Query(subquery), TableFactor::Table { alias: given, .. }) =
            (*view, &mut *factor)
        {
            let named = given.take().or_else(|| Some(alias(qualifier)));
            *factor = TableFactor::Derived { lateral: false, subquery, alias: named, sample: None };
            self.has_replaced = true;
        }
        Ok(())
    }
}

impl VisitorMut for Inliner<'_> {
    type Break = SqlError;

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<SqlError> {
        self.scopes.enter(query);
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _query: &mut Query) -> ControlFlow<SqlError> {
        flow(self.scopes.leave())
    }

    fn post_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<SqlError> {
        flow(self.replace(factor))
    }
}
