//! Follows a table's declared columns, to decide whether an `ALTER TABLE` can change its values.
//!
//! The catalog cannot tell, because it may be many migrations ahead of the binlog. A clause or a
//! column that is not understood counts as a change.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::tokens::{Token, has, list, parenthesized, skip, tokens};

/// The reserved words that begin an element of a table other than a column.
const NO_COLUMN: &str =
    "PRIMARY CONSTRAINT UNIQUE INDEX KEY FOREIGN FULLTEXT SPATIAL CHECK PARTITION";

/// The first words of the clauses that change only storage or metadata.
const HARMLESS: &str = "ALGORITHM LOCK COMMENT AUTO_INCREMENT FORCE ENABLE DISABLE ALTER ENGINE \
    ROW_FORMAT DEFAULT CHARSET CHARACTER COLLATE KEY_BLOCK_SIZE STATS_PERSISTENT STATS_AUTO_RECALC \
    STATS_SAMPLE_PAGES COMPRESSION ENCRYPTION ORDER PARTITION COALESCE REMOVE ANALYZE OPTIMIZE \
    REBUILD";

const INTEGERS: [&str; 5] = ["tinyint", "smallint", "mediumint", "int", "bigint"];

/// The character set that has every character.
const UNICODE: &str = "utf8mb4";

/// The declared columns of a table. The default knows none.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct TableDefinition {
    /// The character set of a text column that declares none.
    charset: String,
    /// The columns, by their names in lower case.
    columns: BTreeMap<String, DeclaredColumn>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct DeclaredColumn {
    kind: String,
    /// The length, the precision and scale, or the labels.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    arguments: Vec<String>,
    /// Empty unless the column holds text.
    #[serde(skip_serializing_if = "String::is_empty")]
    charset: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    attributes: Vec<Attribute>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Attribute {
    Unsigned,
    NotNull,
    AutoIncrement,
    Default,
    /// The column is generated, or declares the primary key or something else that is not followed.
    Other,
}

/// The character set that `tokens` name, directly or by a collation.
fn charset(tokens: &[Token]) -> Option<String> {
    let mut rest = tokens.iter().skip_while(|token| !token.is("CHARSET SET COLLATE")).skip(1);
    let name = rest.find_map(Token::text)?.to_ascii_lowercase();
    name.split('_').next().map(|name| if name == "utf8" { "utf8mb3" } else { name }.to_owned())
}

impl DeclaredColumn {
    /// Parses a column's name and definition.
    fn parse(tokens: &[Token], default_charset: &str) -> Option<(String, Self)> {
        let [name, Token::Word(kind), rest @ ..] = tokens else { return None };
        let kind = kind.to_ascii_lowercase();
        let kind = match kind.as_str() {
            "integer" => "int",
            "bool" | "boolean" => "tinyint",
            "numeric" | "dec" => "decimal",
            other => other,
        };
        let (arguments, rest) = match parenthesized(rest) {
            Some([[], within, after]) => (within, after),
            _ => (&[][..], rest),
        };

        let has_pair = |first: &str, is_null: bool| {
            rest.windows(2).any(|pair| pair[0].is(first) && pair[1].is("NULL") == is_null)
        };
        // Without `explicit_defaults_for_timestamp`, a `TIMESTAMP` is `NOT NULL` by default.
        let is_not_null = has_pair("NOT", true) || kind == "timestamp" && !has(rest, "NULL");
        let is_other = has(rest, "AS KEY SERIAL VERSIONING ASCII UNICODE BYTE VARYING")
            || matches!(kind, "serial" | "versioning");
        let attributes = [
            has(rest, "UNSIGNED ZEROFILL").then_some(Attribute::Unsigned),
            is_not_null.then_some(Attribute::NotNull),
            has(rest, "AUTO_INCREMENT").then_some(Attribute::AutoIncrement),
            has_pair("DEFAULT", false).then_some(Attribute::Default),
            is_other.then_some(Attribute::Other),
        ];

        let is_text = ["char", "text", "enum", "set"].iter().any(|end| kind.ends_with(end));
        let charset = is_text.then(|| charset(rest).unwrap_or_else(|| default_charset.to_owned()));
        let column = Self {
            kind: kind.to_owned(),
            arguments: arguments.iter().filter_map(Token::text).map(str::to_owned).collect(),
            charset: charset.unwrap_or_default(),
            attributes: attributes.into_iter().flatten().collect(),
        };
        Some((name.name()?.to_lowercase(), column))
    }

    fn is(&self, attribute: Attribute) -> bool {
        self.attributes.contains(&attribute)
    }

    fn number(&self, index: usize, default: u64) -> u64 {
        self.arguments.get(index).and_then(|text| text.parse().ok()).unwrap_or(default)
    }

    /// The characters that a string type always has room for, and those that it can have.
    fn capacity(&self) -> Option<(u64, u64)> {
        let bytes: u64 = match self.kind.as_str() {
            "char" | "varchar" | "varbinary" => {
                return Some((self.number(0, 1), self.number(0, 1)));
            }
            "enum" => {
                return Some((
                    0,
                    u64::try_from(self.arguments.iter().map(String::len).max()?).ok()?,
                ));
            }
            _ if !self.arguments.is_empty() => return None,
            "tinytext" | "tinyblob" => 0xff,
            "text" | "blob" => 0xffff,
            "mediumtext" | "mediumblob" => 0xff_ffff,
            "longtext" | "longblob" => 0xffff_ffff,
            _ => return None,
        };
        Some((bytes / 4, bytes))
    }

    /// Whether every value of `old` stays the same in this column, and in change events.
    fn holds(&self, old: &Self) -> bool {
        let gains = |attribute| self.is(attribute) && !old.is(attribute);
        let has_characters = self.charset == old.charset
            || self.charset == UNICODE && !matches!(old.charset.as_str(), "" | "binary");
        if [Attribute::Unsigned, Attribute::NotNull, Attribute::AutoIncrement]
            .into_iter()
            .any(gains)
            || self.is(Attribute::Other)
            || old.is(Attribute::Other)
            || !has_characters
        {
            return false;
        }

        let rank = |column: &Self| {
            let size = INTEGERS.iter().position(|kind| *kind == column.kind)?;
            Some(2 * size + usize::from(column.is(Attribute::Unsigned)))
        };
        if let Some((new_rank, old_rank)) = rank(self).zip(rank(old)) {
            // Copies store the widest integer as a decimal, to which they cannot widen a column.
            return new_rank == old_rank
                || new_rank > old_rank && new_rank < 2 * INTEGERS.len() - 1;
        }

        let is_same_kind = self.kind == old.kind;
        match self.kind.as_str() {
            _ if is_same_kind && self.arguments == old.arguments && self.charset == old.charset => {
                true
            }
            "decimal" => {
                is_same_kind
                    && self.number(1, 0) == old.number(1, 0)
                    && self.number(0, 10) >= old.number(0, 10)
            }
            "enum" => is_same_kind && old.arguments.iter().all(|it| self.arguments.contains(it)),
            "set" => is_same_kind && self.arguments.starts_with(&old.arguments),
            // `CHAR` drops trailing spaces.
            "char" if !is_same_kind => false,
            _ => self.capacity().zip(old.capacity()).is_some_and(|(own, needed)| own.0 >= needed.1),
        }
    }
}

impl TableDefinition {
    /// Parses the result of `SHOW CREATE TABLE`.
    pub fn parse(statement: &str) -> Self {
        let tokens = tokens(statement);
        let [_, elements, options] = parenthesized(&tokens).unwrap_or_default();
        let charset = charset(options).unwrap_or_default();
        let columns = list(elements).filter(|it| it.first().is_some_and(|it| !it.is(NO_COLUMN)));
        let columns = columns.filter_map(|it| DeclaredColumn::parse(it, &charset)).collect();
        Self { charset, columns }
    }

    /// The name of the type of `column`, such as `varchar`.
    pub fn kind(&self, column: &str) -> Option<&str> {
        self.columns.get(&column.to_lowercase()).map(|column| column.kind.as_str())
    }

    /// Applies the clauses of an `ALTER TABLE`. Returns whether the key and the existing values are
    /// sure to stay as they are. If not, the definition is outdated until the next snapshot.
    pub(super) fn alter(&mut self, clauses: &[Token]) -> bool {
        // A new default also applies to the columns of earlier clauses.
        let options = list(clauses)
            .filter(|it| it.first().is_some_and(|it| !it.is("ADD MODIFY CHANGE ALTER")));
        if let Some(default) = options.filter_map(charset).last() {
            self.charset = default;
        }
        list(clauses).all(|clause| self.apply(skip(clause, "NOWAIT")))
    }

    fn apply(&mut self, clause: &[Token]) -> bool {
        let [first, rest @ ..] = clause else { return true };
        let then = |keywords: &str| rest.first().is_some_and(|token| token.is(keywords));
        let column = skip(rest, "COLUMN IF NOT EXISTS");

        match first.name().unwrap_or_default().to_ascii_uppercase().as_str() {
            "ADD" => match parenthesized(column) {
                Some([[], elements, _]) => list(elements).all(|element| self.add(element)),
                _ => self.add(column),
            },
            "MODIFY" => self.modify(column),
            "CHANGE" => column.split_first().is_some_and(|(old, new)| {
                old.name() == new.first().and_then(Token::name) && self.modify(new)
            }),
            "CONVERT" => self.convert(),
            "RENAME" => then("INDEX KEY"),
            "DROP" => {
                let mut names = rest.iter().filter_map(Token::name);
                then("INDEX KEY CHECK FOREIGN CONSTRAINT")
                    && !names.any(|it| it.eq_ignore_ascii_case("PRIMARY"))
            }
            _ => first.is(HARMLESS) && !has(rest, "BLACKHOLE"),
        }
    }

    fn add(&mut self, element: &[Token]) -> bool {
        if element.first().is_some_and(|token| token.is(NO_COLUMN)) {
            return !has(element, "PRIMARY");
        }
        let Some((name, column)) = DeclaredColumn::parse(element, &self.charset) else {
            return false;
        };
        let is_null = column.attributes.iter().all(|it| *it == Attribute::Unsigned);
        self.columns.entry(name).or_insert(column);
        is_null
    }

    fn modify(&mut self, element: &[Token]) -> bool {
        let Some((name, column)) = DeclaredColumn::parse(element, &self.charset) else {
            return false;
        };
        let is_kept = self.columns.get(&name).is_some_and(|old| column.holds(old));
        self.columns.insert(name, column);
        is_kept
    }

    /// Applies `CONVERT TO CHARACTER SET`.
    fn convert(&mut self) -> bool {
        // The server enlarges `TEXT` columns as needed, so their types are no longer known.
        self.columns.retain(|_, it| !it.kind.ends_with("text") || it.charset == self.charset);
        for column in self.columns.values_mut().filter(|it| !it.charset.is_empty()) {
            column.charset.clone_from(&self.charset);
        }
        self.charset == UNICODE
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TABLE: &str = "CREATE TABLE `t` (`id` int(11) NOT NULL, `u` int unsigned DEFAULT NULL, \
        `v` varchar(20) DEFAULT NULL, `w` varchar(9) CHARACTER SET utf8mb4, `e` enum('a','b'), \
        `d` decimal(6,2), `t` text, `at` datetime NOT NULL, `g` int GENERATED ALWAYS AS (`u`), \
        PRIMARY KEY (`id`)) ENGINE=InnoDB DEFAULT CHARSET=latin1";

    #[test]
    fn only_a_migration_that_can_change_values_needs_a_snapshot() {
        let harmless = "MODIFY v varchar(40) COMMENT 'not null' AFTER id; CHANGE v `v` text; \
            MODIFY v varchar(20) COLLATE utf8mb4_bin DEFAULT 'x'; MODIFY e enum('a','c','b'); \
            MODIFY e varchar(5); MODIFY id bigint NOT NULL; MODIFY u bigint; MODIFY at datetime; \
            MODIFY t longtext; \
            MODIFY d numeric(9,2); ADD COLUMN IF NOT EXISTS n int; ADD n timestamp NULL; \
            ADD (timestamp int, m text); CONVERT TO CHARACTER SET utf8mb4; DROP CONSTRAINT c; \
            DEFAULT CHARSET = ascii; ADD CONSTRAINT c CHECK (v IS NOT NULL)";
        let harmful = "MODIFY v varchar(19); MODIFY v char(20); MODIFY v varchar(20) NOT NULL; \
            MODIFY w varchar(90); MODIFY v varchar(40), CHARSET ascii; MODIFY v varbinary(90); \
            MODIFY e enum('a','B'); MODIFY u int; MODIFY id int unsigned NOT NULL; MODIFY g int; \
            MODIFY u bigint unsigned; MODIFY d decimal(9,1); MODIFY t text CHARSET utf8mb4; \
            MODIFY at date NOT NULL; MODIFY unknown int; CHANGE v x text; \
            ADD n timestamp; ADD n serial; ADD n int AS (u); ADD (n int, m int DEFAULT -1); \
            ADD SYSTEM VERSIONING; CONVERT TO CHARSET ascii; MODIFY id int NOT NULL AUTO_INCREMENT";

        for (statements, is_kept) in [(harmless, true), (harmful, false)] {
            for clauses in statements.split(';') {
                assert_eq!(
                    TableDefinition::parse(TABLE).alter(&tokens(clauses)),
                    is_kept,
                    "{clauses}"
                );
            }
        }
    }

    #[test]
    fn a_migration_is_compared_with_the_previous_one() {
        let mut table = TableDefinition::parse(TABLE);
        assert!(table.alter(&tokens("MODIFY v varchar(90)")));
        assert!(!table.alter(&tokens("MODIFY v varchar(40)")));
    }
}
