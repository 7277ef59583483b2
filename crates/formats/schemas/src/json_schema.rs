//! JSON Schema, drafts 4, 6, 7, 2019-09 and 2020-12.

mod check;
mod compatibility;
mod documents;
mod tags;
mod validate;

pub use compatibility::incompatibilities;

use crate::SchemaError;
use crate::json::Json;
use documents::{Documents, Node};

/// Which keywords there are and what they mean.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Draft {
    /// `exclusiveMaximum` is a truth value, the id is `id`.
    Four,
    /// `const`, `contains`, `propertyNames`; a schema may be a truth value.
    Six,
    /// `if`, `then`, `else`; what a schema means that names none.
    Seven,
    /// `$defs`, `dependentRequired`, `unevaluatedProperties`; `$ref` stands beside others.
    Draft2019,
    /// `prefixItems`.
    Draft2020,
}

/// A schema with the documents that it refers to.
#[derive(Clone, Debug)]
pub struct JsonSchema {
    documents: Documents,
}

impl JsonSchema {
    /// Reads a schema; `references` are other schemas by the URI or name that `$ref` has for them.
    pub fn parse(text: &str, references: &[(&str, &str)]) -> Result<Self, SchemaError> {
        let read = |text: &str| Json::parse(text).map_err(|error| SchemaError::at("", error));
        let root = read(text)?;
        let mut others = Vec::with_capacity(references.len());
        for (name, text) in references {
            others.push(((*name).to_owned(), read(text)?));
        }
        let documents = Documents::new(root, others);
        check::check(&documents)?;
        Ok(Self { documents })
    }

    /// The same text without white space.
    pub fn canonical(&self) -> String {
        self.documents.root().to_text()
    }

    /// The same with the members of objects in the order of their names.
    pub fn normalized(&self) -> String {
        self.documents.root().sorted().to_text()
    }

    /// What the schema calls itself, if it does.
    pub fn name(&self) -> Option<String> {
        self.documents.root().get("title")?.as_str().map(str::to_owned)
    }

    /// Why a value breaks the schema, with its place; nothing if it does not.
    pub fn problem(&self, value: &Json) -> Option<String> {
        validate::problem(self.node(), value)
    }

    fn node(&self) -> Node<'_> {
        self.documents.node()
    }
}

impl Draft {
    /// By `$schema`; 7 where nothing or something unknown is said.
    fn of(document: &Json) -> Self {
        let Some(uri) = document.get("$schema").and_then(Json::as_str) else { return Self::Seven };
        let known = [
            ("draft-04", Self::Four),
            ("draft-06", Self::Six),
            ("draft-07", Self::Seven),
            ("2019-09", Self::Draft2019),
            ("2020-12", Self::Draft2020),
        ];
        known
            .into_iter()
            .find(|(part, _)| uri.contains(part))
            .map_or(Self::Seven, |(_, draft)| draft)
    }

    /// The keyword that names a schema.
    fn id(self) -> &'static str {
        if self == Self::Four { "id" } else { "$id" }
    }
}
