//! Tracks the views and the tables with triggers, through which a statement can change any table.
//!
//! `information_schema` is ahead of the stream, and hides some objects from the pipe's user. So a
//! listed name counts until the stream has reached a listing that lacks it, and a name in the binlog
//! counts from its `CREATE` to its `DROP`.

use std::collections::BTreeSet;

use super::gtid::GtidSet;
use super::progress::BinlogPosition;
use super::statements::{split_target, tables};
use super::tokens::{Token, skip, tokens};

/// The views and the tables with triggers that may exist at the stream's position, in lower case.
#[derive(Debug, Default)]
pub struct IndirectWriters {
    /// The names in the newest listing.
    listed: BTreeSet<String>,
    /// The names in earlier listings, which count until the stream has reached `listed_at`.
    earlier: BTreeSet<String>,
    listed_at: GtidSet,
    /// The names in the binlog: a view, or a table and its trigger.
    created: BTreeSet<(String, Option<String>)>,
}

impl IndirectWriters {
    /// Takes the `names` in `information_schema`, and the transactions that the server had `executed`
    /// after it listed them. The stream is at `position`.
    pub fn set_listing(&mut self, names: &[String], executed: GtidSet, position: &BinlogPosition) {
        if position.covers(&self.listed_at) {
            self.earlier.clear();
        }
        self.earlier.append(&mut self.listed);
        self.listed = names.iter().map(|name| name.to_lowercase()).collect();
        self.listed_at = executed;
    }

    /// Whether `table` may be a view or have a trigger at `position`.
    pub fn contains(&self, table: &str, position: &BinlogPosition) -> bool {
        let name = table.to_lowercase();
        self.listed.contains(&name)
            || self.created.iter().any(|(created, _)| *created == name)
            || self.earlier.contains(&name) && !position.covers(&self.listed_at)
    }

    /// Applies the DDL `text`, which ran with the default database `default`, to the objects of
    /// `database`.
    pub(super) fn follow(&mut self, text: &str, default: &str, database: &str) {
        let tokens = tokens(text);
        let mut rest = tokens.iter();
        let Some(verb) = rest.next() else { return };
        let kinds = "VIEW TRIGGER TABLE TEMPORARY PROCEDURE FUNCTION EVENT INDEX";
        let Some(kind) = rest.find(|token| token.is(kinds)) else { return };
        let rest = skip(rest.as_slice(), "IF NOT EXISTS");
        let (target, clauses) = split_target(rest);
        let names = |tokens: &[Token]| -> Vec<String> {
            tables(tokens, default, database).iter().map(|name| name.to_lowercase()).collect()
        };

        if verb.is("CREATE") && kind.is("VIEW") {
            self.created.extend(names(target).pop().map(|view| (view, None)));
        } else if verb.is("CREATE") && kind.is("TRIGGER") {
            // A trigger is in the database of its table.
            let on = clauses.split(|token| token.is("ON")).nth(1).unwrap_or_default();
            let table = split_target(on).0.last().and_then(Token::name);
            if let Some((table, trigger)) = table.zip(names(target).pop()) {
                self.created.insert((table.to_lowercase(), Some(trigger)));
            }
        } else if verb.is("DROP") && kind.is("TRIGGER") {
            let dropped = names(target);
            self.created
                .retain(|(_, trigger)| trigger.as_ref().is_none_or(|it| !dropped.contains(it)));
        } else if verb.is("DROP") && kind.is("VIEW TABLE") {
            let dropped = names(rest);
            self.created.retain(|(name, _)| !dropped.contains(name));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listed_name_counts_until_the_stream_reaches_a_listing_without_it() {
        let executed = |sequence| GtidSet::of_mariadb(0, 1, sequence);
        let position = |sequence| BinlogPosition::after(executed(sequence));
        let mut writers = IndirectWriters::default();
        writers.set_listing(&["Kept".into(), "gone".into()], executed(1), &position(1));

        for (server, stream, may_exist) in [(5, 2, true), (6, 4, true), (9, 6, false)] {
            writers.set_listing(&["Kept".into()], executed(server), &position(stream));
            assert!(writers.contains("KEPT", &position(server)));
            assert_eq!(writers.contains("gone", &position(stream)), may_exist, "{stream}");
            assert!(!writers.contains("gone", &position(server)), "{server}");
        }
    }

    #[test]
    fn a_name_in_the_binlog_counts_from_its_create_to_its_drop() {
        let position = BinlogPosition::default();
        let mut writers = IndirectWriters::default();
        for (text, may_exist) in [
            ("CREATE TABLE t ( view int )", false),
            ("CREATE VIEW other.t AS SELECT 1", false),
            ("CREATE DEFINER=`a`@`b` SQL SECURITY DEFINER VIEW `T` AS SELECT 1", true),
            ("DROP VIEW other.t", true),
            ("DROP VIEW IF EXISTS a, t", false),
            ("CREATE VIEW IF NOT EXISTS shop.t AS SELECT 1", true),
            ("DROP VIEW shop.t", false),
            ("CREATE TRIGGER one AFTER UPDATE ON t FOR EACH ROW SET @a = 1", true),
            ("CREATE TRIGGER shop.two AFTER DELETE ON shop.t FOR EACH ROW SET @a = 1", true),
            ("DROP TRIGGER one", true),
            ("DROP TRIGGER IF EXISTS two", false),
            ("CREATE TRIGGER one AFTER UPDATE ON t FOR EACH ROW SET @a = 1", true),
            ("DROP TEMPORARY TABLE t", true),
            ("DROP TABLE `t` /* generated by server */", false),
        ] {
            writers.follow(text, "shop", "shop");
            writers.set_listing(&[], GtidSet::default(), &position);
            assert_eq!(writers.contains("t", &position), may_exist, "{text}");
        }
    }
}
