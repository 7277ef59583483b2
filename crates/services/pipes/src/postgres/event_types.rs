//! Gives the change events of Keld's sources the types of their table's columns.

use std::borrow::Cow;
use std::fmt;
use std::sync::LazyLock;

use bytes::Bytes;
use keld_schemas::change_event::is_keld_version;
use keld_schemas::json::ROOT_CAPACITY;
use keld_schemas::{Leaf, TypeTree};
use memchr::memmem::Finder;
use serde::Deserialize;
use serde::de::{Deserializer, IgnoredAny, MapAccess, Visitor};

use super::Column;

/// The header with the encodings of an event's row, for readers that cannot look its columns up. It is
/// the same for all events of a table, so unlike `__keld.types` it costs the source no work for each.
pub const COLUMNS_HEADER: &str = "__keld.columns";

/// Finds the start of `source.version` in a change event of Keld's sources.
static KELD_VERSION: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new("\"keld-"));

#[derive(Deserialize)]
struct EventOutline<'a> {
    #[serde(borrow)]
    before: Option<FieldNames<'a>>,
    #[serde(borrow)]
    after: Option<FieldNames<'a>>,
    #[serde(borrow)]
    source: SourceOutline<'a>,
}

#[derive(Deserialize)]
struct SourceOutline<'a> {
    #[serde(borrow)]
    version: Cow<'a, str>,
    #[serde(default)]
    table: String,
}

/// The field names of a row. As a visitor, it appends those of an object.
struct FieldNames<'a>(Vec<FieldName<'a>>);

/// Serde borrows a `Cow` only if it is a field.
#[derive(Deserialize)]
struct FieldName<'a>(#[serde(borrow)] Cow<'a, str>);

impl<'de: 'a, 'a> Deserialize<'de> for FieldNames<'a> {
    fn deserialize<D: Deserializer<'de>>(reader: D) -> Result<Self, D::Error> {
        reader.deserialize_map(Self(Vec::with_capacity(ROOT_CAPACITY)))
    }
}

impl<'de: 'a, 'a> Visitor<'de> for FieldNames<'a> {
    type Value = Self;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a row")
    }

    fn visit_map<A: MapAccess<'de>>(mut self, mut row: A) -> Result<Self, A::Error> {
        while let Some((name, _)) = row.next_entry::<FieldName<'a>, IgnoredAny>()? {
            self.0.push(name);
        }
        Ok(self)
    }
}

/// Whether `value` may be an event of Keld's sources, judged without parsing it.
pub fn may_be_event(value: &[u8]) -> bool {
    KELD_VERSION.find(value).is_some()
}

/// The table and the column names of an event of Keld's sources. Other values are not parsed.
pub fn event_field_names(value: &[u8]) -> Option<(String, Vec<Cow<'_, str>>)> {
    KELD_VERSION.find(value)?;
    // One UTF-8 check of the whole text is faster than one for each name.
    let event: EventOutline<'_> = match std::str::from_utf8(value) {
        Ok(text) => serde_json::from_str(text).ok()?,
        Err(_) => serde_json::from_slice(value).ok()?,
    };

    let row = event.after.or(event.before).filter(|_| is_keld_version(&event.source.version))?;
    Some((event.source.table, row.0.into_iter().map(|name| name.0).collect()))
}

/// The encodings of the key and of the value of the events of a table with `columns`.
pub fn event_types(columns: &[Column]) -> [TypeTree; 2] {
    let key = row_types(columns.iter().filter(|it| it.is_key)).encodings();
    let row = row_types(columns.iter()).encodings();
    [key, TypeTree::object([("before", row.clone()), ("after", row)], &TypeTree::Plain)]
}

/// The header [`COLUMNS_HEADER`] for the events of a table with `columns`. `None` if none has a unit.
pub fn columns_header(columns: &[Column]) -> Option<Bytes> {
    let row = row_types(columns.iter());
    let has_unit = |leaf: Leaf| leaf.unit().is_some() || matches!(leaf, Leaf::DurationCount(_));
    row.has(has_unit).then(|| row.to_json().to_string().into())
}

/// Like [`event_types`], for an event with the header [`COLUMNS_HEADER`].
pub fn header_event_types(header: &[u8]) -> [TypeTree; 2] {
    let row = TypeTree::from_json(&serde_json::from_slice(header).unwrap_or_default());
    let value =
        TypeTree::object([("before", row.clone()), ("after", row.clone())], &TypeTree::Plain);
    [row, value]
}

/// The declared types of the new row in the events of a table with `columns`.
pub fn declared_event_types(columns: &[Column]) -> TypeTree {
    TypeTree::object([("after", row_types(columns.iter()))], &TypeTree::Plain)
}

fn row_types<'a>(columns: impl Iterator<Item = &'a Column>) -> TypeTree {
    let fields = columns.map(|it| (&*it.name, TypeTree::of_captured(it.of.as_source(), None)));
    TypeTree::object(fields, &TypeTree::Plain)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_field_names_are_those_of_the_new_row_or_else_the_old() {
        let names = |rows: &str| {
            let event = format!(r#"{{{rows},"source":{{"version":"keld-1","table":"t"}}}}"#);
            event_field_names(event.as_bytes()).map(|(_, names)| names.join(" "))
        };

        let update = r#""before":{"a":1},"after":{"b":{"x":1},"\u0063":2}"#;
        assert_eq!(names(update).as_deref(), Some("b c"));
        assert_eq!(names(r#""before":{"a":1},"after":null"#).as_deref(), Some("a"));
        assert_eq!(names(r#""op":"t""#), None);
        assert_eq!(names(r#""after":[1]"#), None);
    }

    #[test]
    fn a_field_name_without_escapes_is_not_copied() {
        let event = br#"{"after":{"a":1},"source":{"version":"keld-1"}}"#;
        let (_, names) = event_field_names(event).expect("an event");
        assert!(matches!(names.as_slice(), [Cow::Borrowed("a")]));
    }
}
