//! Applies the defaults and aliases of a reader's schema to a value that another version wrote.

use std::borrow::Cow;

use serde_json::Value;

use super::decode::{typed_bytes, typed_integer};
use super::{AvroSchema, Field, Kind, Named, Record, TypeId};
use crate::json::Json;
use crate::{Entries, NodeMut, Segment, TypeTree, TypedValue};

/// The most values in one default. The defaults of nested records can refer to each other.
const DEFAULT_VALUES_MAX: usize = 1000;

/// Selects the fields of a newer schema that a reader may need.
pub type WantedFields<'a> = &'a (dyn Fn(&Field) -> bool + Sync);

/// A field that a value lacks, and that a newer schema has.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NewField {
    /// The path of its record.
    pub parent: Vec<Segment>,
    /// Its name.
    pub name: String,
    /// Its name in the writer's schema.
    pub alias: Option<String>,
    /// Its value with the types, if it has no alias.
    pub default: (Value, TypeTree),
}

/// Builds the path of a value, which few values need.
type LazyPath<'p> = &'p dyn Fn() -> Vec<Segment>;

impl NewField {
    /// The path of the field `name` in the same record.
    pub fn path_of(&self, name: &str) -> Vec<Segment> {
        [&self.parent[..], &[Segment::Field(name.to_owned())]].concat()
    }

    /// Adds the field to `root`, unless its record is not there.
    pub fn add_to(&self, root: &mut NodeMut<'_>, keeps_alias: bool) -> Option<()> {
        let fields = Segment::follow(root.value, &self.parent)?.as_object_mut()?;
        let (value, types) = match &self.alias {
            Some(alias) if keeps_alias => {
                (fields.get(alias)?.clone(), root.types.at(&self.path_of(alias)).clone())
            }
            Some(alias) => (fields.shift_remove(alias)?, root.types.take(&self.path_of(alias))),
            None => self.default.clone(),
        };
        fields.insert(self.name.clone(), value);
        root.types.set(&self.path_of(&self.name), types);
        Some(())
    }
}

impl AvroSchema {
    /// Adds to `value`, which `writer` decoded, the fields that this schema has and `writer` lacks:
    /// from an alias, or else from their default. The writer's own fields stay.
    pub fn resolve<'a>(&'a self, writer: &'a Self, value: &mut TypedValue<'a>) {
        let mut resolution = Resolution { writer, reader: self, wanted: &|_| true, added: None };
        resolution.complete(writer.root, self.root, value, &Vec::new);
    }

    /// The `wanted` fields that [`Self::resolve`] adds, each before those inside it.
    pub fn new_fields<'a>(
        &'a self,
        writer: &'a Self,
        mut value: TypedValue<'a>,
        wanted: WantedFields<'a>,
    ) -> Vec<NewField> {
        let mut resolution = Resolution { writer, reader: self, wanted, added: Some(Vec::new()) };
        resolution.complete(writer.root, self.root, &mut value, &Vec::new);
        resolution.added.unwrap_or_default()
    }

    /// Converts a default, in which a union's value is that of its first branch, without a name.
    fn default_value<'a>(
        &'a self,
        id: TypeId,
        default: &'a Json,
        budget: &mut usize,
    ) -> TypedValue<'a> {
        if *budget == 0 {
            return TypedValue::Null;
        }
        *budget -= 1;

        let avro = self.get(id);
        match (&avro.kind, default) {
            (_, Json::Null) => TypedValue::Null,
            (Kind::Union(branches), _) => {
                let branch = branches.iter().find(|it| !matches!(self.get(**it).kind, Kind::Null));
                branch.map_or(TypedValue::Null, |it| self.default_value(*it, default, budget))
            }
            (Kind::Array(item), Json::Array(items)) => TypedValue::Array(
                items.iter().map(|it| self.default_value(*item, it, budget)).collect(),
            ),
            (Kind::Map(item), Json::Object(entries)) => {
                let entries = entries.iter().map(|(key, it)| {
                    (Cow::Borrowed(key.as_str()), self.default_value(*item, it, budget))
                });
                TypedValue::Map(entries.collect())
            }
            (Kind::Record(_, record), Json::Object(given)) => {
                let fields = record.fields.iter().filter_map(|field| {
                    let value = given.get(&field.name).or(field.default.as_ref())?;
                    let value = self.default_value(field.of, value, budget);
                    Some((Cow::Borrowed(field.name.as_str()), value))
                });
                TypedValue::Record(fields.collect())
            }
            (Kind::Bytes | Kind::Fixed(..), Json::String(characters)) => {
                typed_bytes(avro, Cow::Owned(characters.chars().map(|it| it as u8).collect()))
            }
            (_, Json::String(text)) => TypedValue::Text(Cow::Borrowed(text.as_str())),
            (_, Json::Bool(value)) => TypedValue::Boolean(*value),
            (_, Json::Double(number)) => TypedValue::Double(*number),
            _ => match default.as_i64() {
                Some(number) => typed_integer(avro, number),
                None => TypedValue::Json(default.clone()),
            },
        }
    }
}

struct Resolution<'a> {
    writer: &'a AvroSchema,
    reader: &'a AvroSchema,
    wanted: WantedFields<'a>,
    added: Option<Vec<NewField>>,
}

impl<'a> Resolution<'a> {
    fn complete(
        &mut self,
        written: TypeId,
        read: TypeId,
        value: &mut TypedValue<'a>,
        path: LazyPath<'_>,
    ) {
        let (index, value) = match value {
            TypedValue::Union(branch, value) => (branch.index, &mut **value),
            TypedValue::Array(_) | TypedValue::Map(_) | TypedValue::Record(_) => (0, value),
            _ => return,
        };
        let Some(written) = self.writer.branches(&written).get(index).copied() else { return };
        let written = &self.writer.get(written).kind;
        let child = |segment: Segment| [path(), vec![segment]].concat();

        for branch in self.reader.branches(&read) {
            match (written, &self.reader.get(*branch).kind, &mut *value) {
                (Kind::Array(written), Kind::Array(read), TypedValue::Array(items)) => {
                    for (index, item) in items.iter_mut().enumerate() {
                        self.complete(*written, *read, item, &|| child(Segment::Item(index)));
                    }
                }
                (Kind::Map(written), Kind::Map(read), TypedValue::Map(entries)) => {
                    for (key, item) in entries {
                        let path = || child(Segment::Field(key.to_string()));
                        self.complete(*written, *read, item, &path);
                    }
                }
                (
                    Kind::Record(one, written),
                    Kind::Record(other, read),
                    TypedValue::Record(fields),
                ) if is_same_record(one, other) => {
                    for (index, field) in read.fields.iter().enumerate() {
                        self.supply(index, field, written, fields, path);
                    }
                }
                _ => continue,
            }
            return;
        }
    }

    /// Gives the reader's `field` its value in `fields`, which start with those of `written`.
    fn supply(
        &mut self,
        index: usize,
        field: &'a Field,
        written: &Record,
        fields: &mut Entries<'a>,
        parent: LazyPath<'_>,
    ) -> Option<()> {
        let path = || [parent(), vec![Segment::Field(field.name.clone())]].concat();
        if let Some((index, source)) = written.find_field(&field.name, index) {
            self.complete(source.of, field.of, &mut fields.get_mut(index)?.1, &path);
            return Some(());
        }

        let alias = (self.wanted)(field).then(|| written.find_alias(field))?;
        let mut budget = DEFAULT_VALUES_MAX;
        let mut value = match alias {
            Some((index, _)) => fields.get(index)?.1.clone(),
            None => self.reader.default_value(field.of, field.default.as_ref()?, &mut budget),
        };
        if let Some(added) = &mut self.added {
            let default = if alias.is_some() { &TypedValue::Null } else { &value };
            let json = default.to_json_text(|_| None).parse().ok()?;
            let default = (json, self.reader.value_types(field.of, default));
            let alias = alias.map(|(_, source)| source.name.clone());
            added.push(NewField { parent: parent(), name: field.name.clone(), alias, default });
        }

        if let Some((_, source)) = alias {
            self.complete(source.of, field.of, &mut value, &path);
        }
        fields.push((Cow::Borrowed(field.name.as_str()), value));
        Some(())
    }
}

/// A view's reader is older than later records, so the aliases of both sides count.
pub(super) fn is_same_record(written: &Named, read: &Named) -> bool {
    let has_name = |of: &Named, other: &Named| {
        of.aliases.iter().chain([&of.name]).any(|name| name.name == other.name.name)
    };
    has_name(written, read) || has_name(read, written)
}
