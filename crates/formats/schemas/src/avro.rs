//! Avro schemas, with canonical text that is byte-identical to that of the Apache Avro Java
//! library.
//!
//! A schema is an arena of types that refer to each other by index. Recursive schemas therefore
//! need no shared ownership, and two types are identical if their indexes are.

mod compatibility;
mod decode;
mod json_conversion;
mod normalize;
mod parse;
mod print_schema;
mod promotion;
mod resolution;
mod template;
mod validate;
mod value_types;

pub use compatibility::incompatibilities;
pub use promotion::Promotion;
pub use resolution::{NewField, WantedFields};

use crate::json::{Json, Object};
use crate::tags::TagVisitor;
use crate::{SchemaError, TypeTree};
use std::collections::BTreeSet;
use std::sync::OnceLock;

/// The maximum nesting depth of type definitions in an Avro schema. The limit ensures that the
/// schema's canonical text can be parsed again.
const NESTING_MAX: usize = 60;

/// The index of an Avro type in its schema's list of types.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct TypeId(usize);

/// A parsed Avro schema, including the types of its references.
#[derive(Clone, Debug)]
pub struct AvroSchema {
    types: Vec<Type>,
    root: TypeId,
    /// The named Avro types that are defined in other schemas that this schema references. Their
    /// definitions are omitted from this schema's text.
    referenced: BTreeSet<TypeId>,
    declared_types: OnceLock<TypeTree>,
    shared_types: OnceLock<Option<TypeTree>>,
}

/// An Avro type with its custom properties.
#[derive(Clone, Debug)]
pub struct Type {
    /// The kind of Avro type, such as `int` or `record`, with its definition.
    pub kind: Kind,
    /// Custom attributes and logical type attributes.
    pub properties: Object,
}

/// The kinds of Avro types.
#[derive(Clone, Debug)]
pub enum Kind {
    /// The primitive type `null`, which has no value.
    Null,
    /// The primitive type `boolean`.
    Boolean,
    /// The primitive type `int`: a 32-bit signed integer.
    Int,
    /// The primitive type `long`: a 64-bit signed integer.
    Long,
    /// The primitive type `float`: a 32-bit floating-point number.
    Float,
    /// The primitive type `double`: a 64-bit floating-point number.
    Double,
    /// The primitive type `bytes`: a byte sequence of any length.
    Bytes,
    /// The primitive type `string`: UTF-8 text.
    String,
    /// An Avro `array`, with the type of its items.
    Array(TypeId),
    /// An Avro `map`, with the type of its values. Keys are always strings.
    Map(TypeId),
    /// An Avro union, with the type of each branch.
    Union(Vec<TypeId>),
    /// An Avro `record` or `error` type, with its name and its fields.
    Record(Named, Record),
    /// An Avro `enum`, with its name and its symbols.
    Enum(Named, Enum),
    /// An Avro `fixed` type, with its name and its size in bytes.
    Fixed(Named, usize),
}

/// The attributes shared by named types: records, enums and fixed types.
#[derive(Clone, Debug)]
pub struct Named {
    /// The type's name and namespace.
    pub name: Name,
    /// The `doc` attribute.
    pub doc: Option<String>,
    /// The Avro type's alternative names, used to match a writer's type during schema resolution.
    pub aliases: Vec<Name>,
}

/// An Avro name with its namespace.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Name {
    /// The simple name, without the namespace.
    pub name: String,
    /// The namespace: the part of the full name before the last dot.
    pub namespace: Option<String>,
}

/// The definition of an Avro record.
#[derive(Clone, Debug)]
pub struct Record {
    /// Whether the type is declared as `error` instead of `record`.
    pub is_error: bool,
    /// The fields, in declaration order.
    pub fields: Vec<Field>,
    /// The positions in `fields`, sorted by the name of their field. Names are unique.
    by_name: Vec<usize>,
    /// Whether any field has an alias.
    has_aliases: bool,
}

/// A field of an Avro record type.
#[derive(Clone, Debug)]
pub struct Field {
    /// The name of the Avro record field.
    pub name: String,
    /// The field's type.
    pub of: TypeId,
    /// The `doc` attribute.
    pub doc: Option<String>,
    /// The value that a reader uses if the writer's schema lacks the field.
    pub default: Option<Json>,
    /// The field's sort order.
    pub order: Order,
    /// The Avro field's alternative names, used to match a writer's field during schema resolution.
    pub aliases: Vec<String>,
    /// Custom attributes that Avro does not interpret.
    pub properties: Object,
}

/// A field's effect on the sort order of records (the `order` attribute).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Order {
    /// Avro records sort by this field in ascending order. This is the default, and is omitted from
    /// the schema text.
    Ascending,
    /// Avro records sort by this field in descending order.
    Descending,
    /// The field is ignored when Avro records are sorted.
    Ignore,
}

/// The definition of an Avro enum.
#[derive(Clone, Debug)]
pub struct Enum {
    /// The symbols, in declaration order.
    pub symbols: Vec<String>,
    /// The Avro enum's default symbol, which a reader uses when the data has a symbol that the
    /// reader's schema lacks.
    pub default: Option<String>,
}

impl AvroSchema {
    /// Parses the Avro schema `text`. `references` holds the texts of the schemas that it depends
    /// on, and each of those may refer to earlier ones in the list.
    ///
    /// Set `is_strict` for new schemas only, because older registries accepted invalid defaults and
    /// names.
    pub fn parse(text: &str, references: &[&str], is_strict: bool) -> Result<Self, SchemaError> {
        parse::parse(text, references, is_strict)
    }

    /// Returns the Avro schema's text as Apache Avro's Java library prints it.
    pub fn canonical(&self) -> String {
        print_schema::canonical(self)
    }

    /// Returns the canonical text with the definitions of referenced types inlined.
    pub fn resolved(&self) -> String {
        print_schema::canonical(&Self { referenced: BTreeSet::new(), ..self.clone() })
    }

    /// Returns the Avro schema's canonical text with custom attributes and aliases sorted.
    pub fn normalized(&self) -> String {
        print_schema::canonical(&normalize::sorted(self))
    }

    /// Returns the Avro schema's text in the normalized form that earlier Keld releases stored.
    /// That form uses full type names and puts the `name` attribute first.
    pub fn legacy_normalized(&self) -> String {
        print_schema::print(&normalize::sorted(self), true)
    }

    /// Returns the normalized text with the definitions of referenced types inlined.
    pub(crate) fn resolved_normalized(&self) -> String {
        print_schema::canonical(&Self { referenced: BTreeSet::new(), ..normalize::sorted(self) })
    }

    /// Whether the schema is `bytes`, whose values serializers write without a length.
    fn is_raw_bytes(&self) -> bool {
        matches!(self.get(self.root).kind, Kind::Bytes)
    }

    /// Calls `visit` for each Avro record type and field that can carry Confluent tags. Types
    /// defined by referenced schemas are skipped.
    pub(crate) fn visit_taggables(&mut self, visit: &mut TagVisitor<'_>) {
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

    /// Returns the top-level type.
    pub fn root(&self) -> TypeId {
        self.root
    }

    /// Returns the type with the given ID.
    pub fn get(&self, id: TypeId) -> &Type {
        // IDs come from this schema's parser, so they are in range.
        &self.types[id.0]
    }

    /// The branches of a union, or else the type itself.
    pub fn branches<'a>(&'a self, id: &'a TypeId) -> &'a [TypeId] {
        match &self.get(*id).kind {
            Kind::Union(branches) => branches,
            _ => std::slice::from_ref(id),
        }
    }

    /// The full name of the outermost type, if it has one.
    pub fn name(&self) -> Option<String> {
        self.get(self.root).kind.named().map(|named| named.name.full())
    }
}

impl Kind {
    /// Returns the type's keyword in schema text, such as `record`.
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

    /// Returns the name, doc and aliases of a named type.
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

impl Record {
    fn new(is_error: bool, fields: Vec<Field>) -> Self {
        let mut by_name: Vec<usize> = (0..fields.len()).collect();
        by_name.sort_unstable_by_key(|position| fields[*position].name.as_str());
        let has_aliases = fields.iter().any(|field| !field.aliases.is_empty());
        Self { is_error, fields, by_name, has_aliases }
    }

    /// The field `name` and its position. The position `likely` is tried first, because values and
    /// other versions of a schema usually have their fields in the same order.
    pub fn find_field(&self, name: &str, likely: usize) -> Option<(usize, &Field)> {
        if let Some(field) = self.fields.get(likely).filter(|field| field.name == name) {
            return Some((likely, field));
        }

        let rank = self.by_name.binary_search_by(|it| self.fields[*it].name.as_str().cmp(name));
        let position = self.by_name[rank.ok()?];
        Some((position, &self.fields[position]))
    }

    /// The first field that has the name of `other` as an alias or the reverse, and its position.
    fn find_alias(&self, other: &Field) -> Option<(usize, &Field)> {
        if !self.has_aliases {
            let named = other.aliases.iter().filter_map(|alias| self.find_field(alias, 0));
            return named.min_by_key(|(position, _)| *position);
        }
        let mut fields = self.fields.iter().enumerate();
        fields.find(|(_, it)| it.aliases.contains(&other.name) || other.aliases.contains(&it.name))
    }

    /// The first of `names` that is not the name of a field.
    pub fn first_unknown<'a>(&self, names: impl Iterator<Item = &'a String>) -> Option<&'a String> {
        let mut likely = 0;
        for name in names {
            let Some((position, _)) = self.find_field(name, likely) else { return Some(name) };
            likely = position + 1;
        }
        None
    }
}

impl Name {
    /// Parses a simple or full name. The namespace of a full name overrides `namespace`.
    fn new(text: &str, namespace: Option<&str>) -> Self {
        let (namespace, name) = match text.rsplit_once('.') {
            Some((namespace, name)) => (Some(namespace), name),
            None => (namespace, text),
        };
        let namespace = namespace.filter(|namespace| !namespace.is_empty()).map(str::to_owned);
        Self { name: name.to_owned(), namespace }
    }

    /// Returns the full name, `namespace.name`.
    pub fn full(&self) -> String {
        match &self.namespace {
            Some(namespace) => format!("{namespace}.{}", self.name),
            None => self.name.clone(),
        }
    }

    /// Returns this Avro name as it is written in a definition whose enclosing namespace is
    /// `namespace`.
    fn within(&self, namespace: Option<&str>) -> String {
        let is_default = self.namespace.is_none() || self.namespace.as_deref() == namespace;
        // A simple name equal to a primitive type's name would be ambiguous.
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
