//! Records as rows: a member of a value is a column, by its name.
//!
//! | column | what it has |
//! |---|---|
//! | `_partition`, `_offset`, `_time` | where the record was, and its timestamp |
//! | `_key` | its key as text |
//! | a member's name | the member; what is nested stands there as JSON |
//! | `value` | a value that is no object |
//! | `_other` | members that do not fit their columns, as JSON: nothing is lost |
//!
//! The first values of a member decide what its column holds.

use std::borrow::Cow;
use std::collections::BTreeMap;

use bytes::Bytes;
use serde_json::{Map, Value};

use crate::cells::{Cells, microseconds};
use crate::column::{Columns, Kind};
use crate::due::Span;
use crate::file::File;
use crate::parquet::{Chunk, file};

/// A record on its way into a table.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Row {
    /// Its offset.
    pub offset: i64,
    /// Its timestamp.
    pub time_ms: i64,
    /// Its key.
    pub key: Option<Bytes>,
    /// Its value.
    pub value: Option<Bytes>,
}

const PARTITION: &str = "_partition";
const OFFSET: &str = "_offset";
const TIME: &str = "_time";
const KEY: &str = "_key";
const OTHER: &str = "_other";

/// Columns of every table.
const OWN: [(&str, Kind); 5] = [
    (PARTITION, Kind::Long),
    (OFFSET, Kind::Long),
    (TIME, Kind::Time),
    (KEY, Kind::Text),
    (OTHER, Kind::Text),
];

/// The column of values that are no objects.
const VALUE: &str = "value";

fn members(value: Option<&Bytes>) -> Map<String, Value> {
    let Some(value) = value else { return Map::new() };
    let read = serde_json::from_slice(value);
    match read.unwrap_or_else(|_| String::from_utf8_lossy(value).into_owned().into()) {
        Value::Object(members) => members,
        other => [(VALUE.to_owned(), other)].into_iter().collect(),
    }
}

/// What a value looks like.
fn kind_of(value: &Value) -> Option<Kind> {
    match value {
        Value::Null => None,
        Value::Bool(_) => Some(Kind::Boolean),
        Value::Number(number) if number.is_i64() => Some(Kind::Long),
        Value::Number(_) => Some(Kind::Double),
        Value::String(_) if microseconds(value).is_some() => Some(Kind::Time),
        Value::String(_) | Value::Array(_) | Value::Object(_) => Some(Kind::Text),
    }
}

/// What holds values of both kinds.
fn both(one: Kind, other: Kind) -> Kind {
    match (one, other) {
        (one, other) if one == other => one,
        (Kind::Long, Kind::Double) | (Kind::Double, Kind::Long) => Kind::Double,
        _ => Kind::Text,
    }
}

/// Gives columns to members that have none; `told` knows the kinds of some.
fn add_columns(columns: &mut Columns, rows: &[Row], told: &dyn Fn(&str) -> Option<Kind>) {
    for (name, kind) in OWN {
        columns.add(name, kind);
    }
    let mut places: BTreeMap<String, usize> = BTreeMap::new();
    let mut new: Vec<(String, Option<Kind>)> = Vec::new();
    for row in rows {
        for (name, value) in members(row.value.as_ref()) {
            if columns.find(&name).is_some() {
                continue;
            }
            let place = *places.entry(name).or_insert_with_key(|name| {
                new.push((name.clone(), None));
                new.len() - 1
            });
            let Some((_, known)) = new.get_mut(place) else { continue };
            *known = match (*known, kind_of(&value)) {
                (Some(one), Some(other)) => Some(both(one, other)),
                (one, other) => one.or(other),
            };
        }
    }
    for (name, seen) in new {
        // A member that was always null has no column yet.
        if let Some(kind) = told(&name).or(seen) {
            columns.add(&name, kind);
        }
    }
}

/// Makes a file of rows of one partition; columns that it needs are added. `told` knows the kinds of some
/// members, and the token tells the file from others of the same rows.
pub fn written(
    span: Span,
    rows: &[Row],
    columns: &mut Columns,
    told: &dyn Fn(&str) -> Option<Kind>,
    token: &str,
) -> Result<(File, Vec<u8>), String> {
    add_columns(columns, rows, told);
    // In the order of their numbers, in which they lie in the file.
    let mut cells: BTreeMap<i32, Cells> = BTreeMap::new();
    let mut ids: BTreeMap<&str, i32> = BTreeMap::new();
    for column in columns.iter() {
        if let Some(kind) = column.kind {
            cells.insert(column.id, Cells::new(kind));
            ids.insert(&column.name, column.id);
        }
    }
    let is_own = |name: &str| OWN.iter().any(|(own, _)| *own == name);
    for (place, row) in rows.iter().enumerate() {
        let mut put = |name: &str, value: &Value| {
            let Some(cells) = ids.get(name).and_then(|id| cells.get_mut(id)) else { return false };
            cells.skip_to(place);
            cells.put_json(value)
        };
        put(PARTITION, &span.partition.into());
        put(OFFSET, &row.offset.into());
        let mut other = Map::new();
        for (name, value) in members(row.value.as_ref()) {
            if is_own(&name) || !put(&name, &value) {
                other.insert(name, value);
            }
        }
        other.retain(|_, value| !value.is_null());
        if !other.is_empty() {
            put(OTHER, &other.into());
        }
        if let Some(key) = &row.key {
            let key: Cow<'_, str> = String::from_utf8_lossy(key);
            put(KEY, &Value::String(key.into_owned()));
        }
        if let Some(cells) = ids.get(TIME).and_then(|id| cells.get_mut(id))
            && columns.find(TIME).is_some_and(|column| column.kind == Some(Kind::Time))
        {
            cells.skip_to(place);
            cells.put_long(row.time_ms.saturating_mul(1000));
        }
    }
    let mut chunks = Vec::with_capacity(cells.len());
    for (id, mut cells) in cells {
        cells.skip_to(rows.len());
        chunks.push(Chunk::new(id, &cells)?);
    }
    let count = i64::try_from(rows.len()).unwrap_or(i64::MAX);
    Ok(file(span.path(token), columns, &chunks, count))
}
