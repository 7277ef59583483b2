//! The tables, columns and rows that a CDC source leaves out.
//!
//! An excluded column stays excluded when it or its table is renamed, for as long as its pattern is
//! in the setting. A column pattern that has never matched is refused, because it may be misspelt.

use std::collections::{BTreeMap, BTreeSet};

use keld_types::wildcard_matches;
use serde::{Deserialize, Serialize};

use crate::pipe::{Options, Setting, SettingType};

/// The setting `source.exclude.tables`.
pub const TABLES: Setting = Setting {
    name: "exclude.tables",
    default: Some(""),
    form: SettingType::Text,
    about: "tables to leave out, comma separated, with or without their schema; * matches any characters, and case is ignored",
};

/// The setting `source.exclude.columns`.
pub const COLUMNS: Setting = Setting {
    name: "exclude.columns",
    default: Some(""),
    form: SettingType::Text,
    about: "columns to leave out, comma separated, such as users.password or *.secret_*; a key column cannot be left out, and each pattern must match a column",
};

/// The setting `source.snapshot.initial`.
pub const INITIAL_SNAPSHOT: Setting = Setting {
    name: "snapshot.initial",
    default: Some("true"),
    form: SettingType::Word(&["true", "false"]),
    about: "whether a new pipe reads the existing rows, or starts with the next change",
};

/// The patterns of [`TABLES`] and [`COLUMNS`]. Every method takes a table as `SCHEMA.TABLE`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Exclusions {
    tables: Vec<String>,
    columns: Vec<String>,
    /// The patterns of `columns` that have matched. Release 0.5 did not store them.
    #[serde(default)]
    matched: Option<BTreeMap<String, NewNames>>,
}

/// The names that the columns of one pattern got by renames: a table, and a pattern for its columns.
type NewNames = BTreeSet<(String, String)>;

/// A pattern of [`COLUMNS`] that is not known to have matched a column.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0} in source.exclude.columns matches no column: correct it, or remove it")]
pub struct UnmatchedPattern(String);

fn matches_table(pattern: &str, table: &str) -> bool {
    let unqualified = table.split_once('.').filter(|_| !pattern.contains('.'));
    wildcard_matches(pattern, &unqualified.map_or(table, |(_, name)| name).to_lowercase())
}

/// The part of `pattern` for the column, if the rest matches `table`.
fn column_part<'a>(pattern: &'a str, table: &str) -> Option<&'a str> {
    let (of_table, of_column) = pattern.rsplit_once('.').unwrap_or(("*", pattern));
    matches_table(of_table, table).then_some(of_column)
}

impl Exclusions {
    /// Reads the settings of a source.
    pub fn new(options: &Options) -> Self {
        let patterns = |name: &str| options.list(name).map(str::to_lowercase).collect();
        let matched = Some(BTreeMap::new());
        Self { tables: patterns(TABLES.name), columns: patterns(COLUMNS.name), matched }
    }

    /// Takes over what an `earlier` run has learned about the patterns that remain.
    pub fn inherit(&mut self, earlier: &Self) {
        let mut matched = earlier.matched.clone().unwrap_or_else(|| {
            // A wildcard of release 0.5 may be meant for later columns, and must not stop its pipe.
            let wildcards = earlier.columns.iter().filter(|pattern| {
                pattern.rsplit('.').next().is_some_and(|column| column.contains('*'))
            });
            wildcards.map(|pattern| (pattern.clone(), NewNames::new())).collect()
        });
        matched.retain(|pattern, _| self.columns.contains(pattern));
        self.matched = Some(matched);
    }

    fn has_matched(&self, pattern: &str) -> bool {
        self.matched.as_ref().is_some_and(|matched| matched.contains_key(pattern))
    }

    /// Whether a pattern has yet to pass [`Self::confirm`].
    pub fn needs_confirmation(&self) -> bool {
        self.columns.iter().any(|pattern| !self.has_matched(pattern))
    }

    /// Requires each column pattern to have matched, or to match one of `columns`, which are pairs of
    /// table and column.
    pub fn confirm(&mut self, columns: &[(String, String)]) -> Result<(), UnmatchedPattern> {
        for pattern in self.columns.clone() {
            if !self.has_matched(&pattern) && !self.matches_any(&pattern, columns) {
                return Err(UnmatchedPattern(pattern));
            }
            self.matched.get_or_insert_default().entry(pattern).or_default();
        }
        Ok(())
    }

    /// Withdraws the confirmation of the patterns that match none of `columns`, because the source
    /// may have missed a rename.
    pub fn doubt(&mut self, columns: &[(String, String)]) {
        for pattern in self.columns.clone() {
            if !self.matches_any(&pattern, columns) {
                self.matched.get_or_insert_default().remove(&pattern);
            }
        }
    }

    /// The patterns for the columns of `table` that `pattern` stands for.
    fn parts(&self, pattern: &str, table: &str) -> Vec<String> {
        let new_names = self.matched.iter().filter_map(|matched| matched.get(pattern)).flatten();
        let new_names = new_names.filter(|(name, _)| *name == table.to_lowercase());
        let own = column_part(pattern, table).map(str::to_owned);
        own.into_iter().chain(new_names.map(|(_, part)| part.clone())).collect()
    }

    fn matches(&self, pattern: &str, table: &str, column: &str) -> bool {
        self.parts(pattern, table).iter().any(|it| wildcard_matches(it, &column.to_lowercase()))
    }

    fn matches_any(&self, pattern: &str, columns: &[(String, String)]) -> bool {
        columns.iter().any(|(table, column)| self.matches(pattern, table, column))
    }

    /// Makes each pattern also match the columns of `table` that `new_parts` returns for it.
    fn extend(&mut self, table: &str, new_parts: impl Fn(&Self, &str) -> Vec<String>) {
        for pattern in self.columns.clone() {
            let known = self.parts(&pattern, table);
            let mut parts = new_parts(self, &pattern);
            parts.retain(|part| !known.iter().any(|it| wildcard_matches(it, part)));
            if let Some(names) = self.matched.as_mut().and_then(|it| it.get_mut(&pattern)) {
                names.extend(parts.into_iter().map(|part| (table.to_lowercase(), part)));
            }
        }
    }

    /// Keeps the excluded columns of the table `old` excluded in the table `new`.
    pub fn follow_table(&mut self, old: &str, new: &str) {
        self.extend(new, |this, pattern| this.parts(pattern, old));
    }

    /// Keeps the excluded columns of `table` excluded after `renames` from an old to a new name.
    pub fn follow_columns(&mut self, table: &str, renames: &[(String, String)]) {
        self.extend(table, |this, pattern| {
            let excluded = renames.iter().filter(|(old, _)| this.matches(pattern, table, old));
            excluded.map(|(_, new)| new.to_lowercase()).collect()
        });
    }

    /// Whether nothing is excluded.
    pub fn is_empty(&self) -> bool {
        self.tables.is_empty() && self.columns.is_empty()
    }

    /// Whether `table` is excluded.
    pub fn has_table(&self, table: &str) -> bool {
        self.tables.iter().any(|pattern| matches_table(pattern, table))
    }

    /// Whether a `column` of `table` is excluded.
    pub fn has_column(&self, table: &str, column: &str) -> bool {
        self.columns.iter().any(|pattern| self.matches(pattern, table, column))
    }

    /// Whether the `earlier` patterns may have left out other parts of `table`.
    pub fn differs_from(&self, earlier: &Self, table: &str) -> bool {
        let [own, other] = [self, earlier].map(|it| {
            let parts = it.columns.iter().flat_map(|pattern| it.parts(pattern, table));
            (it.has_table(table), parts.collect::<Vec<_>>())
        });
        own != other
    }

    /// Warns of each table pattern that matches none of `tables`.
    pub fn warnings(&self, tables: &[String]) -> Vec<String> {
        let is_unused = |pattern: &&String| !tables.iter().any(|it| matches_table(pattern, it));
        let unused = self.tables.iter().filter(is_unused);
        unused.map(|it| format!("{it} in source.exclude.tables matches no table")).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of_columns(patterns: &[&str]) -> Exclusions {
        let columns = patterns.iter().map(|it| (*it).to_owned()).collect();
        Exclusions { columns, ..Exclusions::default() }
    }

    fn pairs(first: &str, second: &str) -> [(String, String); 1] {
        [(first.to_owned(), second.to_owned())]
    }

    #[test]
    fn a_column_stays_excluded_after_renames_until_its_pattern_is_removed() {
        let mut first = of_columns(&["users.password"]);
        assert!(first.confirm(&pairs("shop.users", "pasword")).is_err());
        assert_eq!(first.confirm(&pairs("shop.users", "password")), Ok(()));
        first.follow_columns("shop.users", &pairs("Password", "Hash"));
        first.follow_columns("shop.users", &pairs("name", "title"));
        first.follow_table("shop.users", "shop.People");

        let mut second = of_columns(&["users.password"]);
        second.inherit(&first);
        assert!(!second.needs_confirmation() && !second.differs_from(&first, "shop.People"));
        assert_eq!(["hash", "title"].map(|it| second.has_column("shop.People", it)), [true, false]);
        second.doubt(&pairs("shop.People", "hash"));
        assert!(!second.needs_confirmation());
        second.doubt(&pairs("shop.People", "unseen"));
        assert!(second.needs_confirmation());

        let mut third = of_columns(&[]);
        third.inherit(&first);
        assert!(third.differs_from(&first, "shop.People"));
    }

    #[test]
    fn only_a_wildcard_of_an_earlier_release_needs_no_match() {
        for (pattern, is_accepted) in [("*.secret_*", true), ("*.secret", false)] {
            let stored = serde_json::json!({ "tables": [], "columns": [pattern] });
            let mut exclusions = of_columns(&[pattern]);
            exclusions.inherit(&serde_json::from_value(stored).expect("valid"));
            assert_eq!(exclusions.confirm(&[]).is_ok(), is_accepted, "{pattern}");
        }
    }

    #[test]
    fn a_pattern_matches_the_schema_only_if_it_names_one() {
        let tables = ["s*", "audit.*"].map(str::to_owned).into();
        let exclusions = Exclusions { tables, ..of_columns(&["users.pass*"]) };

        let tables = ["shop.Sessions", "shop.users", "audit.users"];
        assert_eq!(tables.map(|it| exclusions.has_table(it)), [true, false, true]);
        assert_eq!(tables.map(|it| exclusions.has_column(it, "Password")), [false, true, true]);
        assert!(exclusions.differs_from(&Exclusions::default(), "shop.users"));
        assert!(!exclusions.differs_from(&Exclusions::default(), "shop.orders"));
        assert_eq!(exclusions.warnings(&["audit.users".into()]).len(), 1);
    }
}
