//! Follows a path of field names through an Avro schema.

use keld_schemas::avro::{AvroSchema, Kind, Record, TypeId};

/// The part of a path that stands for each item of an array.
pub(crate) const ITEMS: &str = "[]";

/// The record that the type `id` holds. Plain JSON does not show which of several records a union has.
pub(crate) fn record_of(schema: &AvroSchema, id: TypeId) -> Option<&Record> {
    let kinds = schema.branches(&id).iter().map(|it| &schema.get(*it).kind);
    let mut objects = kinds.filter(|it| matches!(it, Kind::Record(..) | Kind::Map(_)));
    match (objects.next(), objects.next()) {
        (Some(Kind::Record(_, record)), None) => Some(record),
        _ => None,
    }
}

/// The type of the field `name` of the type `id`, or of its items for [`ITEMS`].
pub(crate) fn child_type(schema: &AvroSchema, id: TypeId, name: &str) -> Option<TypeId> {
    schema.branches(&id).iter().find_map(|it| match &schema.get(*it).kind {
        Kind::Array(item) if name == ITEMS => Some(*item),
        Kind::Record(_, record) => record.find_field(name, 0).map(|(_, field)| field.of),
        _ => None,
    })
}
