//! Avro schemas: what Java's library makes of them, to the byte.
//!
//! A schema is an arena of types: whoever refers to a named type holds its place, so a recursive
//! schema is a graph without owners, and two types are the same if their places are.

mod compatibility;
mod data;
mod normal;
mod parse;
mod valid;
mod write;

pub use compatibility::incompatibilities;

use crate::SchemaError;
use crate::json::{Json, Object};
use crate::tags::Visit;
use std::collections::BTreeSet;

/// How deep a schema may define types in each other: what is written of it must be readable.
const NESTING_MAX: usize = 60;

/// A type's place in its schema.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct TypeId(usize);

/// A schema with everything that it refers to.
#[derive(Clone, Debug)]
pub struct AvroSchema {
    types: Vec<Type>,
    root: TypeId,
    /// Named types that references define: their definitions are not part of this schema's text.
    referenced: BTreeSet<TypeId>,
}

/// A type.
#[derive(Clone, Debug)]
pub struct Type {
    /// What it is.
    pub kind: Kind,
    /// Attributes that Avro gives no meaning to, and logical types.
    pub properties: Object,
}

/// What a type is.
#[derive(Clone, Debug)]
pub enum Kind {
    /// `null`
    Null,
    /// `boolean`
    Boolean,
    /// `int`
    Int,
    /// `long`
    Long,
    /// `float`
    Float,
    /// `double`
    Double,
    /// `bytes`
    Bytes,
    /// `string`
    String,
    /// `array` of items.
    Array(TypeId),
    /// `map` of values.
    Map(TypeId),
    /// One of several types.
    Union(Vec<TypeId>),
    /// `record`, or `error`.
    Record(Named, Record),
    /// `enum`
    Enum(Named, Enum),
    /// `fixed`
    Fixed(Named, usize),
}

/// What all types with a name have.
#[derive(Clone, Debug)]
pub struct Named {
    /// By which others refer to it.
    pub name: Name,
    /// For people.
    pub doc: Option<String>,
    /// Names that it had.
    pub aliases: Vec<Name>,
}

/// A name and where it belongs.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Name {
    /// The last part.
    pub name: String,
    /// What stands before the last dot.
    pub namespace: Option<String>,
}

/// Fields in their order.
#[derive(Clone, Debug)]
pub struct Record {
    /// `error` instead of `record`.
    pub is_error: bool,
    /// The fields.
    pub fields: Vec<Field>,
}

/// A field of a record.
#[derive(Clone, Debug)]
pub struct Field {
    /// Its name.
    pub name: String,
    /// Its type.
    pub of: TypeId,
    /// For people.
    pub doc: Option<String>,
    /// What readers take where writers have no such field.
    pub default: Option<Json>,
    /// How records are sorted by it.
    pub order: Order,
    /// Names that it had.
    pub aliases: Vec<String>,
    /// Attributes that Avro gives no meaning to.
    pub properties: Object,
}

/// How records are sorted by a field.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Order {
    /// Upwards, which is not written.
    Ascending,
    /// Downwards.
    Descending,
    /// Not at all.
    Ignore,
}

/// Symbols in their order.
#[derive(Clone, Debug)]
pub struct Enum {
    /// The symbols.
    pub symbols: Vec<String>,
    /// What readers take for a symbol that they do not know.
    pub default: Option<String>,
}

impl AvroSchema {
    /// Reads a schema after the texts that it refers to, each of which may refer to earlier ones.
    /// `checks_defaults` is for new schemas: older servers let wrong defaults pass.
    pub fn parse(
        text: &str,
        references: &[&str],
        checks_defaults: bool,
    ) -> Result<Self, SchemaError> {
        parse::parse(text, references, checks_defaults)
    }

    /// The text that Java's library writes.
    pub fn canonical(&self) -> String {
        write::canonical(self)
    }

    /// The same with the definitions of everything that it refers to.
    pub fn resolved(&self) -> String {
        write::canonical(&Self { referenced: BTreeSet::new(), ..self.clone() })
    }

    /// A text that does not depend on the order of attributes.
    pub fn normalized(&self) -> String {
        normal::normalized(self)
    }

    /// Shows the records and fields that are not of a reference.
    pub(crate) fn visit_places(&mut self, visit: &mut Visit<'_>) {
        for (place, Type { kind, properties }) in self.types.iter_mut().enumerate() {
            let Kind::Record(named, record) = kind else { continue };
            if self.referenced.contains(&TypeId(place)) {
                continue;
            }
            let mut path = named.name.full();
            visit(&path, false, properties);
            path.push('.');
            let start = path.len();
            for field in &mut record.fields {
                path.push_str(&field.name);
                visit(&path, true, &mut field.properties);
                path.truncate(start);
            }
        }
    }

    /// Where to begin.
    pub fn root(&self) -> TypeId {
        self.root
    }

    /// A type of this schema.
    pub fn get(&self, id: TypeId) -> &Type {
        // Places are made by the parser of this very schema.
        &self.types[id.0]
    }

    /// The full name of the outermost type, if it has one.
    pub fn name(&self) -> Option<String> {
        self.get(self.root).kind.named().map(|named| named.name.full())
    }
}

impl Kind {
    /// The word for it in a schema.
    pub fn word(&self) -> &'static str {
        match self {
            Self::Null => "null",
            Self::Boolean => "boolean",
            Self::Int => "int",
            Self::Long => "long",
            Self::Float => "float",
            Self::Double => "double",
            Self::Bytes => "bytes",
            Self::String => "string",
            Self::Array(_) => "array",
            Self::Map(_) => "map",
            Self::Union(_) => "union",
            Self::Record(_, record) if record.is_error => "error",
            Self::Record(..) => "record",
            Self::Enum(..) => "enum",
            Self::Fixed(..) => "fixed",
        }
    }

    /// What named types have.
    pub fn named(&self) -> Option<&Named> {
        match self {
            Self::Record(named, _) | Self::Enum(named, _) | Self::Fixed(named, _) => Some(named),
            _ => None,
        }
    }

    fn primitive(word: &str) -> Option<Self> {
        Some(match word {
            "null" => Self::Null,
            "boolean" => Self::Boolean,
            "int" => Self::Int,
            "long" => Self::Long,
            "float" => Self::Float,
            "double" => Self::Double,
            "bytes" => Self::Bytes,
            "string" => Self::String,
            _ => return None,
        })
    }
}

impl Name {
    /// Reads `name`, or `space.name`, which wins over `namespace`.
    fn new(text: &str, namespace: Option<&str>) -> Self {
        let (namespace, name) = match text.rsplit_once('.') {
            Some((namespace, name)) => (Some(namespace), name),
            None => (namespace, text),
        };
        let namespace = namespace.filter(|namespace| !namespace.is_empty()).map(str::to_owned);
        Self { name: name.to_owned(), namespace }
    }

    /// Namespace and name.
    pub fn full(&self) -> String {
        match &self.namespace {
            Some(namespace) => format!("{namespace}.{}", self.name),
            None => self.name.clone(),
        }
    }

    /// As it is written where `namespace` is the default.
    fn within(&self, namespace: Option<&str>) -> String {
        let is_default = self.namespace.is_none() || self.namespace.as_deref() == namespace;
        // A type called like a primitive one could not be told from it.
        if is_default && Kind::primitive(&self.name).is_none() {
            self.name.clone()
        } else {
            self.full()
        }
    }
}

impl Order {
    fn word(self) -> &'static str {
        match self {
            Self::Ascending => "ascending",
            Self::Descending => "descending",
            Self::Ignore => "ignore",
        }
    }
}
