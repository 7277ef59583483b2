//! Fills `pg_views` and `pg_matviews`. The catalog itself lists every relation as a table.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    Statement, TableAlias, TableFactor, VisitMut as _, VisitorMut,
};

use crate::statement::parse_generated;
use crate::{Result, SqlError, StatementContext, catalog};

/// Each list with the kinds in it, and its columns as a selection from `pg_tables`.
const LISTS: [(&str, &[&str], &str); 3] = [
    ("pg_tables", &["topic", "table", "stream"], "*"),
    (
        "pg_views",
        &["view"],
        "schemaname, tablename AS viewname, tableowner AS viewowner, NULL::text AS definition",
    ),
    (
        "pg_matviews",
        &["materialized view"],
        "schemaname, tablename AS matviewname, tableowner AS matviewowner, tablespace, \
         false AS hasindexes, true AS ispopulated, NULL::text AS definition",
    ),
];

/// The kind of each relation, by name.
struct Lists(BTreeMap<String, &'static str>);

/// A query that asks only for tables still finds the views among them.
pub(crate) async fn separate_views(
    context: &StatementContext,
    text: &str,
    query: &mut Statement,
) -> Result<()> {
    let text = text.to_lowercase();
    if !text.contains("pg_views") && !text.contains("pg_matviews") {
        return Ok(());
    }
    let mut lists = Lists(catalog::list(context).await?);
    query.visit(&mut lists).break_value().map_or(Ok(()), Err)
}

impl Lists {
    fn replace(&self, factor: &mut TableFactor) -> Result<()> {
        let TableFactor::Table { name, alias, .. } = factor else { return Ok(()) };
        let Some(name) = name.0.last().and_then(|part| part.as_ident()) else { return Ok(()) };
        let list = LISTS.iter().find(|(list, ..)| name.value.eq_ignore_ascii_case(list));
        let Some((_, kinds, columns)) = list else { return Ok(()) };

        let members = self.0.iter().filter(|(_, kind)| kinds.contains(kind));
        let members: Vec<String> = members.map(|(name, _)| name.replace('\'', "''")).collect();
        let subquery = parse_generated(&format!(
            "SELECT {columns} FROM pg_catalog.pg_tables WHERE tablename IN ('{}')",
            members.join("', '")
        ))?;
        let own = TableAlias { explicit: true, name: name.clone(), columns: Vec::new(), at: None };
        *factor = TableFactor::Derived {
            lateral: false,
            subquery,
            alias: alias.take().or(Some(own)),
            sample: None,
        };
        Ok(())
    }
}

impl VisitorMut for Lists {
    type Break = SqlError;

    fn post_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<SqlError> {
        self.replace(factor).map_or_else(ControlFlow::Break, ControlFlow::Continue)
    }
}
