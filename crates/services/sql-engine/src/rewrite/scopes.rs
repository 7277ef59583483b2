//! Tracks which common table expressions are visible, and how large the expanded query is.

use datafusion::sql::sqlparser::ast::Query;

use super::relation::TableReference;
use crate::{ErrorKind, Result};

/// The most table references after every common table expression is replaced by its query. Each
/// one that names the previous twice doubles the plan.
const RELATIONS_MAX: usize = 256;

/// One entry for each query that encloses the visited node.
#[derive(Default)]
pub(super) struct Scopes(Vec<Scope>);

struct Scope {
    /// The names of the `WITH` clause.
    names: Vec<String>,
    /// The number of relations in each query of the `WITH` clause that has been visited.
    sizes: Vec<usize>,
    is_recursive: bool,
    relations: usize,
}

impl Scopes {
    pub(super) fn enter(&mut self, query: &Query) {
        let tables = query.with.iter().flat_map(|with| &with.cte_tables);
        self.0.push(Scope {
            names: tables.map(|table| super::normalized(&table.alias.name)).collect(),
            sizes: Vec::new(),
            is_recursive: query.with.as_ref().is_some_and(|with| with.recursive),
            relations: 0,
        });
    }

    pub(super) fn leave(&mut self) -> Result<()> {
        let relations = self.0.pop().map_or(0, |scope| scope.relations).max(1);
        match self.0.last_mut() {
            // The queries of a `WITH` clause are visited first, in order.
            Some(outer) if outer.sizes.len() < outer.names.len() => outer.sizes.push(relations),
            _ => self.add(relations)?,
        }
        Ok(())
    }

    /// The name and the size of the common table expression that `table` means, if any.
    pub(super) fn find(&self, table: &TableReference) -> Option<(&str, usize)> {
        self.0.iter().rev().find_map(|scope| {
            let visible =
                scope.names.iter().take(scope.sizes.len() + usize::from(scope.is_recursive));
            let name = table.name.find(visible.map(String::as_str))?;
            let position = scope.names.iter().position(|known| known == name)?;
            Some((name, scope.sizes.get(position).copied().unwrap_or(1)))
        })
    }

    pub(super) fn add(&mut self, relations: usize) -> Result<()> {
        let Some(scope) = self.0.last_mut() else { return Ok(()) };
        scope.relations += relations;
        if scope.relations > RELATIONS_MAX {
            return Err(ErrorKind::Limit.error(format!(
                "the query reads more than {RELATIONS_MAX} tables, counting each use of a WITH query"
            )));
        }
        Ok(())
    }
}
