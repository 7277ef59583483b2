//! Table and column names, which match in any case unless they are quoted.

use std::fmt;

use datafusion::sql::sqlparser::ast::Ident;

/// The only database, and the schema that holds all tables.
pub(crate) const DATABASE: &str = "keld";
pub(crate) const SCHEMA: &str = "public";

/// The name of a table or a column, as it was written.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Name {
    /// The name without quotes.
    pub text: String,
    is_quoted: bool,
}

impl Name {
    /// A name that matches only `text`.
    pub fn exact(text: &str) -> Self {
        Self { text: text.to_owned(), is_quoted: true }
    }

    pub(crate) fn of(identifier: &Ident) -> Self {
        Self { text: identifier.value.clone(), is_quoted: identifier.quote_style.is_some() }
    }

    /// The table name `a.b.c`, without the prefix `public.` or `keld.public.` that tools add.
    pub(crate) fn of_table(parts: &[Ident]) -> Self {
        let is = |part: &Ident, word: &str| part.value.eq_ignore_ascii_case(word);
        let parts = match parts {
            [schema, rest @ ..] if is(schema, SCHEMA) && !rest.is_empty() => rest,
            [database, schema, _, ..] if is(database, DATABASE) && is(schema, SCHEMA) => {
                &parts[2..]
            }
            _ => parts,
        };
        let text = parts.iter().map(|part| part.value.as_str()).collect::<Vec<_>>().join(".");
        Self { text, is_quoted: parts.iter().all(|part| part.quote_style.is_some()) }
    }

    /// The candidate that this name means. An unquoted name matches its own spelling, then the
    /// lowercase one, then any other case if only one candidate has it.
    pub fn find<'c>(&self, candidates: impl Iterator<Item = &'c str>) -> Option<&'c str> {
        let lowercase = self.text.to_lowercase();
        let mut similar: Vec<&str> =
            candidates.filter(|it| it.to_lowercase() == lowercase).collect();
        similar.dedup();
        let spelled = |text: &str| similar.iter().copied().find(|it| *it == text);
        let other =
            || spelled(&lowercase).or(similar.first().copied().filter(|_| similar.len() == 1));
        spelled(&self.text).or_else(|| other().filter(|_| !self.is_quoted))
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// A name as DataFusion resolves it.
pub(crate) fn normalized(name: &Ident) -> String {
    if name.quote_style.is_some() { name.value.clone() } else { name.value.to_ascii_lowercase() }
}
