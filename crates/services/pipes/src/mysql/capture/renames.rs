//! Follows the statements that rename tables and columns, for exclusions and for copies.

use super::BinlogCapture;
use crate::mysql::statements::{split_target, tables};
use crate::mysql::tokens::{Token, list, skip, tokens};

/// One effect of a statement. Each pair has an old and a new name.
#[derive(PartialEq, Eq, Debug)]
enum Rename {
    Table((String, String)),
    Columns(String, Vec<(String, String)>),
}

/// The renames in `database` by `text`, which ran with the default database `default`, in order.
fn renames(text: &str, default: &str, database: &str) -> Vec<Rename> {
    let tokens = tokens(text);
    let table = |tokens: &[Token]| tables(split_target(tokens).0, default, database).pop_first();
    let [verb, rest @ ..] = &tokens[..] else { return Vec::new() };
    let [object, rest @ ..] = skip(rest, "ONLINE IGNORE") else { return Vec::new() };
    let rest = skip(rest, "IF EXISTS");
    if !verb.is("ALTER RENAME") || !object.is("TABLE TABLES") {
        return Vec::new();
    }

    if verb.is("RENAME") {
        let rename = |pair: &[Token]| table(pair).zip(table(pair.rsplit(|it| it.is("TO")).next()?));
        return list(rest).filter_map(rename).map(Rename::Table).collect();
    }

    let Some(name) = table(rest) else { return Vec::new() };
    let mut columns = Vec::new();
    let mut new_name = None;
    for clause in list(split_target(rest).1) {
        let [action, rest @ ..] = skip(clause, "NOWAIT") else { continue };
        let then = |keywords: &str| rest.first().is_some_and(|token| token.is(keywords));
        let pair = match skip(rest, "COLUMN IF EXISTS") {
            [old, new, ..] if action.is("CHANGE") => old.name().zip(new.name()),
            [old, _, new] if action.is("RENAME") && then("COLUMN") => old.name().zip(new.name()),
            _ => None,
        };
        columns.extend(pair.map(|(old, new)| (old.to_lowercase(), new.to_lowercase())));
        if action.is("RENAME") && !then("COLUMN INDEX KEY") {
            new_name = table(skip(rest, "TO AS"));
        }
    }

    columns.retain(|(old, new)| old != new);
    let of_columns = (!columns.is_empty()).then(|| Rename::Columns(name.clone(), columns));
    of_columns.into_iter().chain(new_name.map(|new| Rename::Table((name, new)))).collect()
}

/// The table that `pt-online-schema-change` or gh-ost will replace with `table`.
fn original_of(table: &str) -> Option<&str> {
    let name = table.strip_prefix('_')?;
    name.strip_suffix("_new").or(name.strip_suffix("_gho"))
}

impl BinlogCapture {
    pub(super) fn follow_renames(&mut self, text: &str, default: &str) {
        let database = self.envelope.database.clone();
        let qualified = |table: &str| format!("{database}.{table}");
        for rename in renames(text, default, &database) {
            match rename {
                Rename::Table((old, new)) => {
                    self.tables.exclusions.follow_table(&qualified(&old), &qualified(&new));
                    let old = self.captured(&old).unwrap_or(old);
                    let states = &mut self.tables;
                    states.renamed_tables.apply(&[(old, new)]);
                    states.renamed_tables.forget(|name| !states.topics.contains_key(name));
                }
                Rename::Columns(table, pairs) => {
                    for table in [table.as_str()].into_iter().chain(original_of(&table)) {
                        self.tables.exclusions.follow_columns(&qualified(table), &pairs);
                        if let Some(table) = self.captured(table) {
                            self.tables.renamed_columns.entry(table).or_default().apply(&pairs);
                        }
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_form_of_a_rename_is_found() {
        let pair = |old: &str, new: &str| (old.to_owned(), new.to_owned());
        let columns = Rename::Columns("t".to_owned(), vec![pair("a", "b"), pair("c", "d")]);
        for (text, expected) in [
            (
                "ALTER TABLE shop.t CHANGE COLUMN `A` b decimal(5, 2), RENAME COLUMN c TO d, \
                 CHANGE e e int, RENAME INDEX i TO j, RENAME TO u",
                vec![columns, Rename::Table(pair("t", "u"))],
            ),
            (
                "RENAME TABLE t TO shop.u, other.v TO w, x WAIT 1 TO t",
                vec![Rename::Table(pair("t", "u")), Rename::Table(pair("x", "t"))],
            ),
            ("ALTER TABLE other.t CHANGE a b int", Vec::new()),
            ("RENAME USER a TO b", Vec::new()),
        ] {
            assert_eq!(renames(text, "shop", "shop"), expected, "{text}");
        }
    }
}
