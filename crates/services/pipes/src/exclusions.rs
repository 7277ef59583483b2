//! The tables, columns and rows that a CDC source leaves out.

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
    about: "columns to leave out, comma separated, such as users.password or *.secret_*; a key column cannot be left out",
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
}

fn matches_table(pattern: &str, table: &str) -> bool {
    let unqualified = table.split_once('.').filter(|_| !pattern.contains('.'));
    wildcard_matches(pattern, &unqualified.map_or(table, |(_, name)| name).to_lowercase())
}

/// The part of `pattern` for the column, if the rest matches `table`.
fn column_part<'a>(pattern: &'a str, table: &str) -> Option<&'a str> {
    let (of_table, of_column) = pattern.rsplit_once('.').unwrap_or(("*", pattern));
    matches_table(of_table, table).then_some(of_column)
}

fn matches_column(pattern: &str, table: &str, column: &str) -> bool {
    column_part(pattern, table).is_some_and(|part| wildcard_matches(part, &column.to_lowercase()))
}

impl Exclusions {
    /// Reads the settings of a source.
    pub fn new(options: &Options) -> Self {
        let patterns = |name: &str| options.list(name).map(str::to_lowercase).collect();
        Self { tables: patterns(TABLES.name), columns: patterns(COLUMNS.name) }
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
        self.columns.iter().any(|pattern| matches_column(pattern, table, column))
    }

    /// Whether the `earlier` patterns may have left out other parts of `table`.
    pub fn differs_from(&self, earlier: &Self, table: &str) -> bool {
        let [own, other] = [self, earlier].map(|it| {
            let parts = it.columns.iter().filter_map(|pattern| column_part(pattern, table));
            (it.has_table(table), parts.collect::<Vec<_>>())
        });
        own != other
    }

    /// Warns of each pattern that matches none of `columns`, which are pairs of table and column.
    pub fn warnings(&self, columns: &[(String, String)]) -> Vec<String> {
        let mut warnings = Vec::new();
        for pattern in &self.tables {
            if !columns.iter().any(|(table, _)| matches_table(pattern, table)) {
                warnings.push(format!("{pattern} in source.exclude.tables matches no table"));
            }
        }
        for pattern in &self.columns {
            if !columns.iter().any(|(table, column)| matches_column(pattern, table, column)) {
                warnings.push(format!("{pattern} in source.exclude.columns matches no column"));
            }
        }
        warnings
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_matches_the_schema_only_if_it_names_one() {
        let tables = ["s*", "audit.*"].map(str::to_owned).into();
        let exclusions = Exclusions { tables, columns: vec!["users.pass*".to_owned()] };

        let tables = ["shop.Sessions", "shop.users", "audit.users"];
        assert_eq!(tables.map(|it| exclusions.has_table(it)), [true, false, true]);
        assert_eq!(tables.map(|it| exclusions.has_column(it, "Password")), [false, true, true]);
        assert!(exclusions.differs_from(&Exclusions::default(), "shop.users"));
        assert!(!exclusions.differs_from(&Exclusions::default(), "shop.orders"));
        assert_eq!(exclusions.warnings(&[("audit.users".into(), "id".into())]).len(), 2);
    }
}
