//! The Avro schema parser. Like the Java library, it allows forward references to named types.

use super::{AvroSchema, Enum, Field, Kind, NESTING_MAX, Name, Named, Order, Record, Type, TypeId};
use crate::SchemaError;
use crate::json::{Json, Object};
use std::collections::{BTreeMap, BTreeSet};

/// The attribute names that Avro reserves in a type definition. Any other attribute is a custom
/// property.
const TYPE_ATTRIBUTES: [&str; 10] =
    ["doc", "fields", "items", "name", "namespace", "size", "symbols", "values", "type", "aliases"];
const FIELD_ATTRIBUTES: [&str; 6] = ["default", "doc", "name", "order", "type", "aliases"];

/// The maximum size in bytes of an Avro `fixed` type. It is limited because each value is read into
/// memory whole.
const FIXED_MAX: i64 = 1 << 30;

pub(super) fn parse(
    text: &str,
    references: &[&str],
    is_strict: bool,
) -> Result<AvroSchema, SchemaError> {
    let mut parser = Parser::default();
    let scope = Scope { is_strict, ..Scope::default() };
    for reference in references {
        let json =
            Json::parse_with_comments(reference).map_err(|error| SchemaError::at("", error))?;
        parser.parse_type(&json, Scope::default())?;
    }
    let referenced: BTreeSet<TypeId> = parser.names.values().copied().collect();
    let json = Json::parse_with_comments(text).map_err(|error| SchemaError::at("", error))?;
    let root = parser.parse_type(&json, scope)?;
    let root = parser.resolve(root)?;
    let schema = AvroSchema {
        types: parser.types,
        root,
        referenced,
        declared_types: std::sync::OnceLock::new(),
        shared_types: std::sync::OnceLock::new(),
    };
    check_nesting(&schema)?;
    if is_strict {
        for (field, path) in &parser.defaults {
            let Some(default) = &field.1 else { continue };
            let of = parser.resolved.get(&field.0).copied().unwrap_or(field.0);
            if !is_default(&schema, of, default, 0) {
                let expected = schema.get(of).kind.word();
                let reason = format!("the default {} is not a valid {expected}", default.to_text());
                return Err(SchemaError::new(path, reason));
            }
        }
    }
    Ok(schema)
}

/// The enclosing namespace and path of the type being parsed.
#[derive(Clone, Copy, Default)]
struct Scope<'a> {
    namespace: Option<&'a str>,
    /// The dotted path of the type being parsed, for error messages.
    path: &'a str,
    /// Whether the names in the Avro schema are validated. Older Avro libraries accepted any name.
    is_strict: bool,
}

#[derive(Default)]
struct Parser {
    types: Vec<Type>,
    names: BTreeMap<String, TypeId>,
    /// The uses of Avro type names that were not yet defined when parsed. Each entry holds a
    /// placeholder type, the name, and the path in the schema where the name is used.
    forward_references: Vec<(TypeId, Name, String)>,
    /// Maps the placeholder type of each forward reference to the type that it resolved to.
    resolved: BTreeMap<TypeId, TypeId>,
    defaults: Vec<((TypeId, Option<Json>), String)>,
}

impl Parser {
    fn add(&mut self, kind: Kind, properties: Object) -> TypeId {
        self.types.push(Type { kind, properties });
        TypeId(self.types.len() - 1)
    }

    fn parse_type(&mut self, json: &Json, scope: Scope<'_>) -> Result<TypeId, SchemaError> {
        match json {
            Json::String(name) => Ok(self.reference(name, scope)),
            Json::Object(object) => self.parse_object(object, scope),
            Json::Array(branches) => self.parse_union(branches, scope),
            other => {
                let reason = format!(
                    "expected a type name, an object or an array, found {}",
                    other.to_text()
                );
                Err(SchemaError::new(scope.path, reason))
            }
        }
    }

    fn reference(&mut self, text: &str, scope: Scope<'_>) -> TypeId {
        if let Some(kind) = Kind::primitive(text) {
            return self.add(kind, Object::new());
        }
        let name = Name::new(text, scope.namespace);
        if let Some(known) = self.names.get(&name.full()) {
            return *known;
        }
        let id = self.add(Kind::Null, Object::new());
        self.forward_references.push((id, name, scope.path.to_owned()));
        id
    }

    fn parse_union(&mut self, branches: &[Json], scope: Scope<'_>) -> Result<TypeId, SchemaError> {
        let mut ids = Vec::with_capacity(branches.len());
        for branch in branches {
            if matches!(branch, Json::Array(_)) {
                return Err(SchemaError::new(scope.path, "a union cannot contain another union"));
            }
            ids.push(self.parse_type(branch, scope)?);
        }
        Ok(self.add(Kind::Union(ids), Object::new()))
    }

    fn parse_object(&mut self, object: &Object, scope: Scope<'_>) -> Result<TypeId, SchemaError> {
        let error = |reason: String| SchemaError::new(scope.path, reason);
        let Some(word) = object.get("type").and_then(Json::as_str) else {
            return Err(error("`type` must be the name of a type".to_owned()));
        };
        if matches!(word, "record" | "error" | "enum" | "fixed") {
            return self.parse_named(word, object, scope);
        }
        let properties = properties(object, &TYPE_ATTRIBUTES);
        if let Some(kind) = Kind::primitive(word) {
            return Ok(self.add(kind, properties));
        }
        match word {
            "array" => {
                let items = object.get("items");
                let items = items.ok_or_else(|| error("an array needs `items`".to_owned()))?;
                let path = format!("{}[]", scope.path);
                let items = self.parse_type(items, Scope { path: &path, ..scope })?;
                Ok(self.add(Kind::Array(items), properties))
            }
            "map" => {
                let values = object.get("values");
                let values = values.ok_or_else(|| error("a map needs `values`".to_owned()))?;
                let path = format!("{}{{}}", scope.path);
                let values = self.parse_type(values, Scope { path: &path, ..scope })?;
                Ok(self.add(Kind::Map(values), properties))
            }
            // For {"type": "some.Name"}, other attributes are dropped, as in Java.
            name => Ok(self.reference(name, scope)),
        }
    }

    fn parse_named(
        &mut self,
        word: &str,
        object: &Object,
        scope: Scope<'_>,
    ) -> Result<TypeId, SchemaError> {
        let named = named(word, object, scope)?;
        let full = named.name.full();
        let path = if scope.path.is_empty() { full.clone() } else { scope.path.to_owned() };
        let scope = Scope { namespace: named.name.namespace.as_deref(), path: &path, ..scope };
        if self.names.contains_key(&full) {
            return Err(SchemaError::new(&path, format!("{full} is defined twice")));
        }
        let mut properties = properties(object, &TYPE_ATTRIBUTES);
        if word == "enum" {
            properties.shift_remove("default");
        }
        // Register the name first, because the type's own fields may refer to it.
        let id = self.add(Kind::Null, properties);
        self.names.insert(full, id);
        let kind = match word {
            "enum" => Kind::Enum(named.clone(), parse_enum(object, scope)?),
            "fixed" => {
                let size = object.get("size").and_then(Json::as_i64);
                let size = size.filter(|size| (0..=FIXED_MAX).contains(size));
                let size = size.and_then(|size| usize::try_from(size).ok());
                let reason = format!("`size` must be a number of bytes up to {FIXED_MAX}");
                Kind::Fixed(named.clone(), size.ok_or_else(|| SchemaError::new(&path, reason))?)
            }
            _ => {
                let fields = self.parse_fields(object, scope)?;
                Kind::Record(named.clone(), Record::new(word == "error", fields))
            }
        };
        self.types[id.0].kind = kind;
        Ok(id)
    }

    fn parse_fields(
        &mut self,
        object: &Object,
        scope: Scope<'_>,
    ) -> Result<Vec<Field>, SchemaError> {
        let fields = object.get("fields").and_then(Json::as_array);
        let reason = "a record needs an array of `fields`";
        let fields = fields.ok_or_else(|| SchemaError::new(scope.path, reason))?;
        let mut parsed: Vec<Field> = Vec::with_capacity(fields.len());
        let mut names = BTreeSet::new();
        for field in fields {
            let field = field.as_object();
            let reason = "a field must be an object";
            let field = field.ok_or_else(|| SchemaError::new(scope.path, reason))?;
            let name = field.get("name").and_then(Json::as_str);
            let reason = "a field needs a `name`";
            let name = name.ok_or_else(|| SchemaError::new(scope.path, reason))?;
            check_name(name, scope)?;
            let path = format!("{}.{name}", scope.path);
            if !names.insert(name) {
                return Err(SchemaError::new(&path, "duplicate field name"));
            }
            let of = field.get("type");
            let of = of.ok_or_else(|| SchemaError::new(&path, "a field needs a `type`"))?;
            let of = self.parse_type(of, Scope { path: &path, ..scope })?;
            let default = self.default_of(of, field.get("default"));
            if default.is_some() {
                self.defaults.push(((of, default.clone()), path.clone()));
            }
            let order = match field.get("order").and_then(Json::as_str) {
                None => Order::Ascending,
                Some(word) => order(word).ok_or_else(|| {
                    SchemaError::new(&path, "`order` must be ascending, descending or ignore")
                })?,
            };
            parsed.push(Field {
                name: name.to_owned(),
                of,
                doc: field.get("doc").and_then(Json::as_str).map(str::to_owned),
                default,
                order,
                aliases: texts(field, "aliases", &path)?,
                properties: properties(field, &FIELD_ATTRIBUTES),
            });
        }
        Ok(parsed)
    }

    /// Returns the default value of an Avro field of type `of`. As in Avro's Java library, a string
    /// default of a `float` or `double` field is parsed as a number.
    fn default_of(&self, of: TypeId, default: Option<&Json>) -> Option<Json> {
        let default = default?;
        if let (Kind::Float | Kind::Double, Json::String(text)) = (&self.types[of.0].kind, default)
            && !self
                .forward_references
                .iter()
                .any(|(forward_references, ..)| *forward_references == of)
            && let Ok(value) = text.trim().parse::<f64>()
            && value.is_finite()
        {
            return Some(Json::Double(value));
        }
        Some(default.clone())
    }

    /// Resolves forward references and returns the resolved ID of `root`.
    fn resolve(&mut self, root: TypeId) -> Result<TypeId, SchemaError> {
        for (id, name, path) in &self.forward_references {
            let found = self.names.get(&name.full()).or_else(|| self.names.get(&name.name));
            let Some(found) = found else {
                let reason = format!("unknown type {}; define it or add a reference", name.full());
                return Err(SchemaError::new(path, reason));
            };
            self.resolved.insert(*id, *found);
        }
        let resolved = &self.resolved;
        let move_one = |id: &mut TypeId| *id = resolved.get(id).copied().unwrap_or(*id);
        for one in &mut self.types {
            match &mut one.kind {
                Kind::Array(of) | Kind::Map(of) => move_one(of),
                Kind::Union(branches) => branches.iter_mut().for_each(move_one),
                Kind::Record(_, record) => {
                    record.fields.iter_mut().for_each(|field| move_one(&mut field.of));
                }
                _ => {}
            }
        }
        for one in &self.types {
            if let Kind::Union(branches) = &one.kind {
                self.check_union(branches)?;
            }
        }
        Ok(resolved.get(&root).copied().unwrap_or(root))
    }

    fn check_union(&self, branches: &[TypeId]) -> Result<(), SchemaError> {
        let mut names = BTreeSet::new();
        for branch in branches {
            let kind = &self.types[branch.0].kind;
            let name = kind.named().map_or_else(|| kind.word().to_owned(), |n| n.name.full());
            if matches!(kind, Kind::Union(_)) {
                return Err(SchemaError::new("", "a union cannot contain another union"));
            }
            if !names.insert(name.clone()) {
                return Err(SchemaError::new("", format!("duplicate type {name} in a union")));
            }
        }
        Ok(())
    }
}

fn named(word: &str, object: &Object, scope: Scope<'_>) -> Result<Named, SchemaError> {
    let text = object.get("name").and_then(Json::as_str);
    let text =
        text.ok_or_else(|| SchemaError::new(scope.path, format!("{word} needs a `name`")))?;
    let namespace = object.get("namespace").and_then(Json::as_str).or(scope.namespace);
    let name = Name::new(text, namespace);
    check_name(&name.name, scope)?;
    for part in name.namespace.iter().flat_map(|namespace| namespace.split('.')) {
        check_name(part, scope)?;
    }
    if name.namespace.is_none() && Kind::primitive(&name.name).is_some() {
        let reason = format!("`{}` is the name of a primitive type", name.name);
        return Err(SchemaError::new(scope.path, reason));
    }
    let namespace = name.namespace.as_deref();
    let aliases = texts(object, "aliases", scope.path)?;
    let aliases = aliases.iter().map(|alias| Name::new(alias, namespace)).collect();
    let doc = object.get("doc").and_then(Json::as_str).map(str::to_owned);
    Ok(Named { aliases, doc, name })
}

fn parse_enum(object: &Object, scope: Scope<'_>) -> Result<Enum, SchemaError> {
    if object.get("symbols").and_then(Json::as_array).is_none() {
        return Err(SchemaError::new(scope.path, "an enum needs an array of `symbols`"));
    }
    let symbols = texts(object, "symbols", scope.path)?;
    let mut seen = BTreeSet::new();
    for symbol in &symbols {
        check_name(symbol, scope)?;
        if !seen.insert(symbol) {
            return Err(SchemaError::new(scope.path, format!("duplicate symbol {symbol}")));
        }
    }
    let default = object.get("default").and_then(Json::as_str).map(str::to_owned);
    if let Some(default) = default.as_ref().filter(|default| !seen.contains(default)) {
        let reason = format!("the default {default} is not one of the symbols");
        return Err(SchemaError::new(scope.path, reason));
    }
    Ok(Enum { symbols, default })
}

/// Reads attribute `name` as an array of strings. A missing attribute is empty.
fn texts(object: &Object, name: &str, path: &str) -> Result<Vec<String>, SchemaError> {
    let Some(value) = object.get(name).filter(|value| **value != Json::Null) else {
        return Ok(Vec::new());
    };
    let texts = value.as_array().and_then(|values| {
        values.iter().map(|value| value.as_str().map(str::to_owned)).collect::<Option<Vec<_>>>()
    });
    texts.ok_or_else(|| SchemaError::new(path, format!("`{name}` must be an array of strings")))
}

fn properties(object: &Object, known: &[&str]) -> Object {
    let others = object.iter().filter(|(name, _)| !known.contains(&name.as_str()));
    others.map(|(name, value)| (name.clone(), value.clone())).collect()
}

fn order(word: &str) -> Option<Order> {
    let all = [Order::Ascending, Order::Descending, Order::Ignore];
    all.into_iter().find(|order| order.word().eq_ignore_ascii_case(word))
}

fn check_name(name: &str, scope: Scope<'_>) -> Result<(), SchemaError> {
    let mut characters = name.chars();
    let begins = characters.next().is_some_and(|first| first.is_alphabetic() || first == '_');
    if !scope.is_strict || begins && characters.all(|next| next.is_alphanumeric() || next == '_') {
        return Ok(());
    }
    let reason =
        format!("invalid name `{name}`: use letters, digits and _, and do not start with a digit");
    Err(SchemaError::new(scope.path, reason))
}

/// Fails if the Avro schema's canonical text would be nested too deeply. That text defines each
/// named type inline at its first use.
fn check_nesting(schema: &AvroSchema) -> Result<(), SchemaError> {
    let mut seen = BTreeSet::new();
    let mut waiting = vec![(schema.root, 0)];
    while let Some((id, depth)) = waiting.pop() {
        if depth > NESTING_MAX {
            let reason = format!("types are nested more than {NESTING_MAX} levels deep");
            return Err(SchemaError::new("", reason));
        }
        let kind = &schema.get(id).kind;
        if kind.named().is_some() && !seen.insert(id) {
            continue;
        }
        match kind {
            Kind::Array(of) | Kind::Map(of) => waiting.push((*of, depth + 1)),
            Kind::Union(branches) => {
                waiting.extend(branches.iter().rev().map(|branch| (*branch, depth + 1)));
            }
            Kind::Record(_, record) => {
                waiting.extend(record.fields.iter().rev().map(|field| (field.of, depth + 1)));
            }
            _ => {}
        }
    }
    Ok(())
}

/// Whether `value` is a valid default for the type. For a union, any branch may match.
fn is_default(schema: &AvroSchema, of: TypeId, value: &Json, depth: usize) -> bool {
    if depth > crate::json::DEPTH_MAX {
        return false;
    }
    match (&schema.get(of).kind, value) {
        (Kind::Null, value) => *value == Json::Null,
        (Kind::Boolean, value) => matches!(value, Json::Bool(_)),
        (Kind::Int, value) => value.as_i64().is_some_and(|value| i32::try_from(value).is_ok()),
        (Kind::Long, value) => value.as_i64().is_some(),
        (Kind::Float | Kind::Double, value) => value.as_f64().is_some(),
        (Kind::Bytes | Kind::String | Kind::Enum(..) | Kind::Fixed(..), value) => {
            matches!(value, Json::String(_))
        }
        (Kind::Array(items), Json::Array(values)) => {
            values.iter().all(|value| is_default(schema, *items, value, depth + 1))
        }
        (Kind::Map(values), Json::Object(members)) => {
            members.values().all(|value| is_default(schema, *values, value, depth + 1))
        }
        (Kind::Union(branches), value) => {
            branches.iter().any(|branch| is_default(schema, *branch, value, depth + 1))
        }
        (Kind::Record(_, record), Json::Object(members)) => record.fields.iter().all(|field| {
            let value = members.get(&field.name).or(field.default.as_ref());
            value.is_some_and(|value| is_default(schema, field.of, value, depth + 1))
        }),
        (Kind::Array(_) | Kind::Map(_) | Kind::Record(..), _) => false,
    }
}
