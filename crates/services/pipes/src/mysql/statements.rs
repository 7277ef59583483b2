//! Decides what a statement in the binlog does to the rows of captured tables.
//!
//! This is no SQL parser. A statement that is not known to leave rows unchanged counts as changing
//! every table that it names, which at worst costs a snapshot.

use std::collections::BTreeSet;
use std::iter::Peekable;
use std::str::Chars;

/// The effect of a statement on the tables of one database. Names are as written.
#[derive(PartialEq, Eq, Debug)]
pub(super) enum Effect {
    None,
    Truncates(String),
    /// The rows of these tables may have changed without row events.
    Changes(BTreeSet<String>),
    DropsDatabase,
}

#[derive(PartialEq, Debug)]
enum Token {
    Word(String),
    Quoted(String),
    Symbol(char),
}

impl Token {
    fn name(&self) -> Option<&str> {
        match self {
            Self::Word(name) | Self::Quoted(name) => Some(name.as_str()),
            Self::Symbol(_) => None,
        }
    }

    /// Whether this is one of the space-separated `keywords`.
    fn is(&self, keywords: &str) -> bool {
        matches!(self, Self::Word(word) if keywords.split(' ').any(|it| it.eq_ignore_ascii_case(word)))
    }
}

/// Classifies `text`, which ran with the default database `default`.
pub(super) fn effect(text: &str, default: &str, database: &str) -> Effect {
    let tokens = tokens(text);
    let at = |index: usize, keywords: &str| tokens.get(index).is_some_and(|it| it.is(keywords));
    let names = |tokens: &[Token]| tables(tokens, default, database);
    let after = |index: usize| tokens.get(index..).unwrap_or_default();
    // The table that is named at `index`, with or without its database, and the tokens after it.
    let target = |index: usize| {
        let length = if tokens.get(index + 1) == Some(&Token::Symbol('.')) { 3 } else { 1 };
        (names(after(index).get(..length).unwrap_or_default()), after(index + length))
    };

    if at(0, "TRUNCATE") {
        let (mut table, _) = target(if at(1, "TABLE") { 2 } else { 1 });
        return table.pop_first().map_or(Effect::None, Effect::Truncates);
    }
    let replaces = at(0, "CREATE") && at(1, "OR");
    let object = if replaces { 3 } else { 1 };
    if (replaces || at(0, "DROP")) && at(object, "DATABASE SCHEMA") {
        let is_own =
            |token: &Token| token.name().is_some_and(|it| it.eq_ignore_ascii_case(database));
        return if tokens.iter().any(is_own) { Effect::DropsDatabase } else { Effect::None };
    }
    if replaces && at(object, "TABLE") {
        return Effect::Changes(target(object + 1).0);
    }
    if at(0, "ALTER") && at(1, "TABLE") && !at(2, "IF") {
        let (table, clauses) = target(2);
        // `RENAME TO` and `EXCHANGE PARTITION` also change a second table.
        return match clauses.iter().any(|token| token.is("RENAME EXCHANGE CONVERT")) {
            true => Effect::Changes(names(after(2))),
            false if clauses.split(is_top_level_comma()).all(keeps_rows) => Effect::None,
            false => Effect::Changes(table),
        };
    }

    let is_harmless = at(0, "CREATE GRANT REVOKE ANALYZE OPTIMIZE FLUSH SAVEPOINT RELEASE")
        || at(0, "ALTER DROP RENAME") && !at(1, "TABLE TABLES IGNORE ONLINE");
    if is_harmless { Effect::None } else { Effect::Changes(names(after(1))) }
}

fn is_top_level_comma() -> impl FnMut(&Token) -> bool {
    let mut depth = 0_i64;
    move |token: &Token| {
        depth += i64::from(*token == Token::Symbol('(')) - i64::from(*token == Token::Symbol(')'));
        depth == 0 && *token == Token::Symbol(',')
    }
}

/// Whether a clause of `ALTER TABLE` leaves the key and the values of existing rows as they are.
fn keeps_rows(clause: &[Token]) -> bool {
    let has = |keywords: &str| clause.iter().any(|token| token.is(keywords));
    let [first, rest @ ..] = clause else { return true };
    let then = |keywords: &str| rest.first().is_some_and(|token| token.is(keywords));
    if first.is("ADD") {
        // A new column is harmless if it is null in existing rows.
        let has_default = clause.windows(2).any(|it| it[0].is("DEFAULT") && !it[1].is("NULL"));
        return !has_default && !has("NOT AS TIMESTAMP AUTO_INCREMENT SERIAL PRIMARY VERSIONING");
    }
    if first.is("DROP") {
        let is_primary =
            clause.iter().filter_map(Token::name).any(|it| it.eq_ignore_ascii_case("PRIMARY"));
        return then("INDEX KEY CHECK FOREIGN") && !is_primary;
    }
    first.is("ALGORITHM LOCK COMMENT AUTO_INCREMENT FORCE ENABLE DISABLE ALTER ENGINE ROW_FORMAT")
}

/// Every name in `tokens` that could be a table of `database`.
fn tables(tokens: &[Token], default: &str, database: &str) -> BTreeSet<String> {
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

fn tokens(text: &str) -> Vec<Token> {
    let is_word = |letter: &char| {
        letter.is_ascii_alphanumeric() || "_$".contains(*letter) || !letter.is_ascii()
    };
    let mut letters = text.chars().peekable();
    let mut tokens = Vec::new();
    while let Some(letter) = letters.next() {
        match (letter, letters.peek().copied()) {
            ('/', Some('*')) => skip_comment(&mut letters),
            ('*', Some('/')) => {
                letters.next();
            }
            ('#', _) => while letters.next_if(|it| *it != '\n').is_some() {},
            ('-', Some('-')) if letters.clone().nth(1).is_none_or(char::is_whitespace) => {
                while letters.next_if(|it| *it != '\n').is_some() {}
            }
            ('\'', _) => {
                quoted(&mut letters, letter);
                tokens.push(Token::Symbol(letter));
            }
            ('`' | '"', _) => tokens.push(Token::Quoted(quoted(&mut letters, letter))),
            _ if is_word(&letter) => {
                let mut word = String::from(letter);
                word.extend(std::iter::from_fn(|| letters.next_if(is_word)));
                tokens.push(Token::Word(word));
            }
            _ if letter.is_whitespace() => {}
            _ => tokens.push(Token::Symbol(letter)),
        }
    }
    tokens
}

/// Skips a comment. Of `/*!80000 … */` and `/*M!100500 … */`, which are code, skips only the start.
fn skip_comment(letters: &mut Peekable<Chars<'_>>) {
    letters.next();
    letters.next_if_eq(&'M');
    if letters.next_if_eq(&'!').is_some() {
        while letters.next_if(char::is_ascii_digit).is_some() {}
        return;
    }
    while let Some(letter) = letters.next() {
        if letter == '*' && letters.next_if_eq(&'/').is_some() {
            return;
        }
    }
}

fn quoted(letters: &mut Peekable<Chars<'_>>, quote: char) -> String {
    let mut text = String::new();
    while let Some(letter) = letters.next() {
        if letter == '\\' && quote != '`' {
            text.extend(letters.next());
        } else if letter != quote || letters.next_if_eq(&quote).is_some() {
            text.push(letter);
        } else {
            break;
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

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
            let has_table = matches!(&found, Effect::Changes(tables) if tables.contains("t"));
            assert_eq!(has_table, changes, "{text}: {found:?}");
        }
        assert_eq!(effect("truncate shop.`a``b`", "", "shop"), Effect::Truncates("a`b".into()));
        assert_eq!(effect("DROP SCHEMA IF EXISTS shop", "", "shop"), Effect::DropsDatabase);
    }
}
