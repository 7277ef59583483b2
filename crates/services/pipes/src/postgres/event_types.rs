//! Gives the change events of Keld's sources the types of their table's columns.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use keld_schemas::{BinaryForm, Leaf, TimeUnit, TypeTree};
use memchr::memmem::Finder;
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::Column;
use super::types::{BYTES, Type};

/// Finds the start of `source.version` in a change event of Keld's sources.
static KELD_VERSION: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new("\"keld-"));

#[derive(Deserialize)]
struct EventOutline {
    before: Option<BTreeMap<String, IgnoredAny>>,
    after: Option<BTreeMap<String, IgnoredAny>>,
    source: SourceOutline,
}

#[derive(Deserialize)]
struct SourceOutline {
    version: String,
    #[serde(default)]
    table: String,
}

/// Whether `value` may be an event of Keld's sources, judged without parsing it.
pub fn may_be_event(value: &[u8]) -> bool {
    KELD_VERSION.find(value).is_some()
}

/// The table and the column names of an event of Keld's sources. Other values are not parsed.
pub fn event_field_names(value: &[u8]) -> Option<(String, Vec<String>)> {
    KELD_VERSION.find(value)?;
    let event: EventOutline = serde_json::from_slice(value).ok()?;
    let row = event.after.or(event.before).filter(|_| event.source.version.starts_with("keld-"))?;
    Some((event.source.table, row.into_keys().collect()))
}

/// The types of the key and of the value of the events of a table with `columns`.
pub fn event_types(columns: &[Column]) -> [TypeTree; 2] {
    let [key, row] = [true, false].map(|is_key| {
        let columns = columns.iter().filter(|it| it.is_key || !is_key);
        let fields = columns.filter_map(|it| Some((&*it.name, TypeTree::Leaf(leaf(it.of)?))));
        TypeTree::object(fields, &TypeTree::Plain)
    });
    [key, TypeTree::object([("before", row.clone()), ("after", row)], &TypeTree::Plain)]
}

fn leaf(of: Type) -> Option<Leaf> {
    if of.is_temporal() {
        let (of, unit_ns) = Leaf::Count(of.event_type()?).unit()?;
        return Some(Leaf::ImpliedCount(of, unit_ns));
    }
    // PostgreSQL's own intervals are strings, to which a unit does not apply.
    if of.is_interval() {
        return Some(Leaf::DurationCount(TimeUnit::Micros));
    }
    let digits = of.precision_and_scale().map(|(_, scale)| Leaf::Digits(scale));
    digits.or((of.id == BYTES).then_some(Leaf::Bytes(BinaryForm::Base64)))
}
