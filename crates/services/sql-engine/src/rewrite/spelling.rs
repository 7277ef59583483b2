//! Gives unquoted column names the case of the fields that they mean.
//!
//! DataFusion lowercases unquoted names, so `userId` would not find the field `userId`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use datafusion::sql::sqlparser::ast::{Expr, Ident};

use super::normalized;
use crate::statement::Name;
use crate::table::TableSpec;
use crate::types::{Column, ColumnType};

/// The spellings of field names, by their lowercase form.
type Fields = BTreeMap<String, BTreeSet<String>>;

/// The field names of a query's tables.
#[derive(Default)]
pub(super) struct Spelling {
    all: Fields,
    by_qualifier: BTreeMap<String, Fields>,
}

impl Spelling {
    /// Adds a relation's name, and its table unless it is a subquery.
    pub(super) fn add(&mut self, qualifier: &Ident, table: Option<&Arc<TableSpec>>) {
        let own = self.by_qualifier.entry(normalized(qualifier)).or_default();
        if let Some(table) = table {
            collect(&table.columns, own);
            collect(&table.columns, &mut self.all);
        }
    }

    pub(super) fn fix_name(&self, name: &mut Ident) {
        fix(name, &self.all);
    }

    pub(super) fn fix_expr(&self, expr: &mut Expr) {
        match expr {
            Expr::Identifier(name) => self.fix_name(name),
            Expr::CompoundIdentifier(parts) => {
                let qualified = parts.first().and_then(|it| self.by_qualifier.get(&normalized(it)));
                let fields = qualified.filter(|fields| !fields.is_empty()).unwrap_or(&self.all);
                parts.iter_mut().skip(qualified.iter().count()).for_each(|it| fix(it, fields));
            }
            _ => {}
        }
    }
}

fn collect(columns: &[Column], fields: &mut Fields) {
    for Column { name, column_type, .. } in columns {
        fields.entry(name.to_lowercase()).or_default().insert(name.clone());
        let mut inner = column_type;
        while let ColumnType::List(item) = inner {
            inner = item;
        }
        if let ColumnType::Struct(nested) = inner {
            collect(nested, fields);
        }
    }
}

fn fix(name: &mut Ident, fields: &Fields) {
    let spellings = fields.get(&name.value.to_lowercase()).into_iter().flatten();
    if let Some(field) = Name::of(name).find(spellings.map(String::as_str))
        && field != normalized(name)
    {
        *name = Ident::with_quote('"', field);
    }
}
