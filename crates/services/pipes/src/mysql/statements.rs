//! Decides what a statement in the binlog does to the rows of captured tables.
//!
//! This is no SQL parser. A statement that is not known to leave rows unchanged counts as changing
//! every table that it names, which at worst costs a snapshot.

use std::collections::BTreeSet;

use super::tokens::{Token, has, list, skip, tokens};

/// The reserved words between the verb of a statement and its table.
const MODIFIERS: &str = "OR REPLACE LOW_PRIORITY HIGH_PRIORITY DELAYED IGNORE INTO TABLE IF EXISTS";

/// The effect of a statement on the tables of one database. Names are as written.
#[derive(PartialEq, Eq, Debug)]
pub(super) enum Effect {
    None,
    Truncates(String),
    /// The rows of these tables may have changed without row events.
    Changes(BTreeSet<String>),
    /// The clauses of an `ALTER TABLE` that names one table, for its definition to judge.
    Alters(String, Vec<Token>),
    DropsDatabase,
}

/// Classifies `text`, which ran with the default database `default`.
pub(super) fn effect(text: &str, default: &str, database: &str) -> Effect {
    let tokens = tokens(text);
    let at = |index: usize, keywords: &str| tokens.get(index).is_some_and(|it| it.is(keywords));
    let names = |tokens: &[Token]| tables(tokens, default, database);
    // A database whose name differs in case may be this one or another.
    let exact_name = |target: &[Token]| {
        let owner = if let [owner, _, _] = target { owner.name() } else { Some(default) };
        names(target).pop_first().filter(|_| owner == Some(database))
    };
    let rest = skip(tokens.get(1..).unwrap_or_default(), MODIFIERS);

    if at(0, "TRUNCATE") {
        let (target, _) = split_target(rest);
        return exact_name(target)
            .map_or_else(|| Effect::Changes(names(target)), Effect::Truncates);
    }

    let replaces = at(0, "CREATE") && at(1, "OR");
    let object = if replaces { 3 } else { 1 };
    if (replaces || at(0, "DROP")) && at(object, "DATABASE SCHEMA") {
        let is_own =
            |token: &Token| token.name().is_some_and(|it| it.eq_ignore_ascii_case(database));
        return if tokens.iter().any(is_own) { Effect::DropsDatabase } else { Effect::None };
    }
    // Later tables are only read, as by the `REPLACE … SELECT` of `pt-table-checksum`.
    if at(0, "INSERT REPLACE") || replaces && at(object, "TABLE") {
        return Effect::Changes(names(split_target(rest).0));
    }

    if at(0, "ALTER") && (at(1, "TABLE") || at(1, "ONLINE") && at(2, "TABLE")) {
        let rest =
            if at(1, "ONLINE") { skip(rest.get(1..).unwrap_or_default(), MODIFIERS) } else { rest };
        let (target, clauses) = split_target(rest);
        return match exact_name(target) {
            _ if list(clauses).any(names_second_table) => Effect::Changes(names(rest)),
            Some(table) => Effect::Alters(table, clauses.to_vec()),
            None => Effect::Changes(names(target)),
        };
    }

    let is_harmless = at(0, "CREATE GRANT REVOKE ANALYZE OPTIMIZE FLUSH SAVEPOINT RELEASE")
        || at(0, "ALTER DROP RENAME") && !at(1, "TABLE TABLES IGNORE ONLINE");
    if is_harmless { Effect::None } else { Effect::Changes(names(rest)) }
}

/// Whether `text`, which ran with the default database `default`, is a statement that was logged
/// instead of its rows, and that runs in `database` or names it. Its triggers, views and stored
/// functions can then have changed any table there.
///
/// `pt-table-checksum` logs statements on purpose, and writes only its own table.
pub(super) fn may_write(text: &str, default: &str, database: &str, has_begun: bool) -> bool {
    let tokens = tokens(text);
    let [verb, rest @ ..] = &tokens[..] else { return false };
    let is_logged_dml = match verb.is("CREATE") {
        true => {
            skip(rest, "OR REPLACE TEMPORARY").first().is_some_and(|it| it.is("TABLE"))
                && has(rest, "SELECT")
        }
        false => has_begun && !verb.is("SAVEPOINT RELEASE DROP ALTER RENAME TRUNCATE"),
    };

    let target = split_target(skip(skip(rest, MODIFIERS), "FROM")).0;
    let is_checksum = match target {
        [owner, _, _] if owner.name() == Some("percona") => true,
        _ => target.last().and_then(Token::name).is_some_and(|name| name.ends_with("checksums")),
    };
    let is_named = |pair: &[Token; 2]| {
        pair[1] == Token::Symbol('.')
            && pair[0].name().is_some_and(|name| name.eq_ignore_ascii_case(database))
    };
    is_logged_dml
        && !is_checksum
        && (default.eq_ignore_ascii_case(database) || tokens.array_windows().any(is_named))
}

/// Splits `tokens` after their first table, which may have its database.
pub(super) fn split_target(tokens: &[Token]) -> (&[Token], &[Token]) {
    let length = if tokens.get(1) == Some(&Token::Symbol('.')) { 3 } else { 1 };
    tokens.split_at(length.min(tokens.len()))
}

fn names_second_table(clause: &[Token]) -> bool {
    has(clause, "TABLE") || has(clause, "RENAME") && !has(clause, "INDEX KEY COLUMN")
}

/// Every name in `tokens` that could be a table of `database`.
pub(super) fn tables(tokens: &[Token], default: &str, database: &str) -> BTreeSet<String> {
    let mut tables = BTreeSet::new();
    let mut rest = tokens;
    while let [first, others @ ..] = rest {
        let (owner, table) = match others {
            [Token::Symbol('.'), table, later @ ..] => {
                rest = later;
                (first.name(), table.name())
            }
            _ => {
                rest = others;
                (Some(default), first.name())
            }
        };
        if owner.is_some_and(|owner| owner.eq_ignore_ascii_case(database)) {
            tables.extend(table.map(str::to_owned));
        }
    }
    tables
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mysql::TableDefinition;

    #[test]
    fn only_statements_that_may_change_rows_cost_a_snapshot() {
        for (text, default, changes) in [
            (
                "ALTER TABLE t ADD COLUMN c decimal(5, 2) DEFAULT NULL, ADD INDEX (a, b)",
                "shop",
                false,
            ),
            ("/*!40000 ALTER TABLE `t` DISABLE KEYS */", "shop", false),
            ("ALTER TABLE other MODIFY t int", "shop", false),
            ("CREATE TABLE other LIKE t", "shop", false),
            ("DROP INDEX i ON t", "shop", false),
            ("REPLACE INTO `percona`.`checksums` SELECT count(*) FROM `shop`.`t`", "shop", false),
            ("ALTER ONLINE TABLE IF EXISTS t RENAME INDEX a TO b", "shop", false),
            ("INSERT IGNORE INTO t SELECT * FROM other", "shop", true),
            ("TRUNCATE SHOP.t", "", true),
            ("DROP TABLE t", "elsewhere", false),
            ("UPDATE other SET a = 'it''s t' -- t", "shop", false),
            ("/* tool */ alter table `shop`.`t` add c int default 1", "", true),
            ("ALTER TABLE t ADD INDEX (a), DROP COLUMN b", "shop", true),
            ("ALTER TABLE t DROP PARTITION p0", "shop", true),
            ("ALTER TABLE other EXCHANGE PARTITION p0 WITH TABLE t", "shop", true),
            ("ALTER IGNORE TABLE t ADD UNIQUE (a)", "shop", true),
            ("RENAME TABLE a TO b, c TO shop.t", "elsewhere", true),
            ("CREATE OR REPLACE TABLE t (a int)", "shop", true),
            ("DROP TABLE `t` /* generated by server */", "shop", true),
            ("UPDATE t SET a = 1", "shop", true),
        ] {
            let found = effect(text, default, "shop");
            let has_table = match &found {
                Effect::Changes(tables) => tables.contains("t"),
                Effect::Alters(table, clauses) => {
                    table == "t" && !TableDefinition::default().alter(clauses)
                }
                _ => false,
            };
            assert_eq!(has_table, changes, "{text}: {found:?}");
        }
        assert_eq!(effect("truncate shop.`a``b`", "", "shop"), Effect::Truncates("a`b".into()));
        assert_eq!(effect("DROP SCHEMA IF EXISTS shop", "", "shop"), Effect::DropsDatabase);
    }

    #[test]
    fn a_logged_statement_can_write_any_table_of_the_databases_that_it_uses() {
        for (text, default, expected) in [
            ("SELECT `shop`.`bump`()", "other", true),
            ("UPDATE other.t SET n = bump()", "shop", true),
            ("CREATE TABLE copy AS SELECT bump()", "shop", true),
            ("UPDATE t SET n = 1", "other", false),
            ("REPLACE INTO `percona`.`checksums` SELECT count(*) FROM `shop`.`t`", "shop", false),
            ("UPDATE tools.checksums SET chunk_time = 1", "shop", false),
            ("CREATE TABLE `copy` (`n` int)", "shop", false),
            ("DROP TEMPORARY TABLE IF EXISTS `t`", "shop", false),
        ] {
            assert_eq!(may_write(text, default, "shop", true), expected, "{text}");
        }
    }
}
