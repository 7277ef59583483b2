//! Rewrites one `SELECT`: finds the relations of its `FROM` clause, and expands `*` over them.

use std::convert::Infallible;
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{
    self, ExcludeSelectItem, Ident, JoinConstraint, JoinOperator, ObjectName, ObjectNamePart,
    Select, SelectItem, SelectItemQualifiedWildcardKind, TableFactor, WildcardAdditionalOptions,
};

use super::relation::{Relation, Versions};
use super::temporal::{VALID_TO, bind_time};
use super::using::{MergedColumns, flatten_first_join};
use super::{Rewriter, WildcardSource, alias, alias_of, normalized};
use crate::table::Metadata;
use crate::{ErrorKind, Result, Semantics};

impl Rewriter<'_> {
    pub(super) fn rewrite_select(&mut self, select: &mut Select) -> Result<()> {
        let mut sources = Vec::new();
        let mut merged = (self.semantics != Semantics::V1).then(|| {
            select.from.iter_mut().for_each(flatten_first_join);
            MergedColumns::new(select)
        });
        for from in &mut select.from {
            self.add_sources(from, &mut sources, &mut merged)?;
        }
        let mut merged = merged.unwrap_or_default();
        if !merged.is_empty() {
            // Names are compared with the merged ones in their final case.
            let ControlFlow::<Infallible>::Continue(()) =
                ast::visit_expressions_mut(select, |expr| {
                    self.spelling.fix_expr(expr);
                    ControlFlow::Continue(())
                });
            merged.resolve(select);
        }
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
            bind_time(join)?;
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
            (Some(Relation { table, qualifier, versions, .. }), _) => {
                if matches!(versions, Versions::All) {
                    metadata.push(ObjectName::from(vec![Ident::new(VALID_TO)]));
                }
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
