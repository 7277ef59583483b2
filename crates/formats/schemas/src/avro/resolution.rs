//! Applies the defaults and aliases of a reader's schema to a value that another version wrote.

use std::borrow::Cow;

use serde_json::{Map, Value};

use super::decode::{typed_bytes, typed_integer};
use super::{AvroSchema, Field, Kind, Named, TypeId};
use crate::json::Json;
use crate::{Entries, FieldFilter, LogicalFields, TypedValue};

/// The most values in one default. The defaults of nested records can refer to each other.
const DEFAULT_VALUES_MAX: usize = 1000;

impl AvroSchema {
    /// Adds to `value`, which `writer` decoded, the fields that this schema has and `writer` lacks:
    /// from an alias, or else from their default. The writer's own fields stay.
    pub fn resolve<'a>(&'a self, writer: &'a Self, value: &mut TypedValue<'a>) {
        Resolution { writer, reader: self }.complete(writer.root(), self.root(), value);
    }

    /// Whether [`Self::complete_json`] may add a `wanted` field to a value of `writer`. It is much
    /// faster than parsing the value.
    pub fn may_complete(&self, writer: &Self, wanted: FieldFilter<'_>) -> bool {
        self.types.iter().any(|read| {
            let Kind::Record(name, read) = &read.kind else { return false };
            let written = writer.types.iter().find_map(|it| match &it.kind {
                Kind::Record(other, record) if other.name == name.name => Some(&record.fields[..]),
                _ => None,
            });
            let written = written.unwrap_or_default();

            read.fields.iter().enumerate().any(|(index, field)| {
                // Most fields keep their position.
                let mut candidates = written.get(index).into_iter().chain(written);
                !candidates.any(|it| it.name == field.name) && wanted(&field.name)
            })
        })
    }

    /// Gives `value`, the plain JSON of another version of this schema, the `wanted` fields that it
    /// lacks: by renaming an alias, or else from their default. An alias that is `wanted` itself
    /// keeps its name. Adds the fields to `types`, and returns whether there were any.
    pub fn complete_json(
        &self,
        value: &mut Value,
        types: &mut LogicalFields,
        wanted: FieldFilter<'_>,
    ) -> bool {
        self.complete_json_of(self.root(), value, types, wanted)
    }

    /// The recursion follows what `value` had before.
    fn complete_json_of(
        &self,
        id: TypeId,
        value: &mut Value,
        types: &mut LogicalFields,
        wanted: FieldFilter<'_>,
    ) -> bool {
        let kinds = || self.branches(&id).iter().map(|branch| &self.get(*branch).kind);
        // Plain JSON does not show which of several records a union has.
        let is_certain =
            kinds().filter(|it| matches!(it, Kind::Record(..) | Kind::Map(_))).count() == 1;

        let mut is_changed = false;
        for kind in kinds() {
            match (kind, &mut *value) {
                (Kind::Array(of), Value::Array(items)) => {
                    for item in items {
                        is_changed |= self.complete_json_of(*of, item, types, wanted);
                    }
                }
                (Kind::Record(_, record), Value::Object(fields)) if is_certain => {
                    for field in &record.fields {
                        is_changed |= self.complete_field(field, fields, types, wanted);
                    }
                }
                _ => {}
            }
        }
        is_changed
    }

    fn complete_field(
        &self,
        field: &Field,
        fields: &mut Map<String, Value>,
        types: &mut LogicalFields,
        wanted: FieldFilter<'_>,
    ) -> bool {
        if let Some(value) = fields.get_mut(&field.name) {
            return self.complete_json_of(field.of, value, types, wanted);
        }
        let alias = field.aliases.iter().find(|alias| fields.contains_key(alias.as_str()));
        if !wanted(&field.name) || alias.is_some_and(|alias| wanted(alias)) {
            return false;
        }

        let mut found = alias.and_then(|alias| fields.shift_remove(alias.as_str()));
        if let Some(value) = &mut found {
            self.complete_json_of(field.of, value, types, wanted);
        }
        let default = || field.default.as_ref()?.to_text().parse::<Value>().ok();
        let Some(value) = found.or_else(default) else { return false };
        types.add_avro(self, field.of, &field.name, &value, false);
        fields.insert(field.name.clone(), value);
        true
    }
}

#[derive(Clone, Copy)]
struct Resolution<'a> {
    writer: &'a AvroSchema,
    reader: &'a AvroSchema,
}

impl<'a> Resolution<'a> {
    fn complete(self, written: TypeId, read: TypeId, value: &mut TypedValue<'a>) {
        let (index, value) = match value {
            TypedValue::Union(branch, value) => (branch.index, &mut **value),
            value => (0, value),
        };
        let Some(written) = self.writer.branches(&written).get(index).copied() else { return };
        let written = &self.writer.get(written).kind;

        for branch in self.reader.branches(&read) {
            match (written, &self.reader.get(*branch).kind, &mut *value) {
                (Kind::Array(written), Kind::Array(read), TypedValue::Array(items)) => {
                    items.iter_mut().for_each(|item| self.complete(*written, *read, item));
                }
                (Kind::Map(written), Kind::Map(read), TypedValue::Map(entries)) => {
                    entries.iter_mut().for_each(|(_, item)| self.complete(*written, *read, item));
                }
                (
                    Kind::Record(one, written),
                    Kind::Record(other, read),
                    TypedValue::Record(fields),
                ) if is_same_record(one, other) => {
                    read.fields.iter().for_each(|it| self.supply(it, &written.fields, fields));
                }
                _ => continue,
            }
            return;
        }
    }

    /// Gives the reader's `field` its value in `fields`, which start with those of `written`.
    fn supply(self, field: &'a Field, written: &[Field], fields: &mut Entries<'a>) {
        let pairs = || written.iter().enumerate();
        if let Some((index, source)) = pairs().find(|(_, it)| it.name == field.name) {
            if let Some((_, value)) = fields.get_mut(index) {
                self.complete(source.of, field.of, value);
            }
            return;
        }

        let alias = pairs()
            .find(|(_, it)| field.aliases.contains(&it.name) || it.aliases.contains(&field.name));
        let found = match alias {
            Some((index, source)) => fields.get(index).map(|(_, value)| {
                let mut value = value.clone();
                self.complete(source.of, field.of, &mut value);
                value
            }),
            None => field
                .default
                .as_ref()
                .map(|default| self.default_value(field.of, default, &mut { DEFAULT_VALUES_MAX })),
        };
        fields.extend(found.map(|value| (Cow::Borrowed(field.name.as_str()), value)));
    }

    /// Converts a default, in which a union's value is that of its first branch, without a name.
    fn default_value(self, id: TypeId, default: &'a Json, budget: &mut usize) -> TypedValue<'a> {
        if *budget == 0 {
            return TypedValue::Null;
        }
        *budget -= 1;

        let avro = self.reader.get(id);
        match (&avro.kind, default) {
            (_, Json::Null) => TypedValue::Null,
            (Kind::Union(branches), _) => {
                let branch =
                    branches.iter().find(|it| !matches!(self.reader.get(**it).kind, Kind::Null));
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

/// A view's reader is older than later records, so the aliases of both sides count.
fn is_same_record(written: &Named, read: &Named) -> bool {
    let has_name = |of: &Named, other: &Named| {
        of.aliases.iter().chain([&of.name]).any(|name| name.name == other.name.name)
    };
    has_name(written, read) || has_name(read, written)
}
