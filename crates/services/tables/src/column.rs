//! The columns of a table, and schema evolution by adding columns.
//!
//! A column never changes its id or type. Readers match columns by id in old and new files.

use serde_json::{Value, json};

/// The data type of a column.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ColumnType {
    /// Iceberg `boolean`.
    Boolean,
    /// A 64-bit integer.
    Long,
    /// A 64-bit floating-point number.
    Double,
    /// A timestamp in microseconds (Iceberg `timestamptz`).
    Time,
    /// A string column. JSON values that are not strings are stored in it as JSON text.
    Text,
}

impl ColumnType {
    const ALL: [(Self, &'static str, &'static str); 5] = [
        (Self::Boolean, "boolean", "boolean"),
        (Self::Long, "long", "long"),
        (Self::Double, "double", "double"),
        (Self::Time, "time", "timestamptz"),
        (Self::Text, "text", "string"),
    ];

    /// The column type names that the pipe setting `sink.column.NAME` accepts.
    pub const NAMES: [&'static str; 5] = ["boolean", "long", "double", "time", "text"];

    /// Parses a column type name, one of [`Self::NAMES`].
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.iter().find(|(_, known, _)| *known == name).map(|(kind, ..)| *kind)
    }

    /// Parses an Iceberg type name.
    fn of_iceberg(name: &str) -> Option<Self> {
        Self::ALL.iter().find(|(.., known)| *known == name).map(|(kind, ..)| *kind)
    }

    fn iceberg(self) -> &'static str {
        Self::ALL.iter().find(|(kind, ..)| *kind == self).map_or("", |(.., name)| name)
    }
}

/// A column of an Iceberg table.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Column {
    /// The Iceberg field id.
    pub id: i32,
    /// The column name.
    pub name: String,
    /// The column's data type, or `None` if another query engine added the column with a type that
    /// Keld does not support.
    pub kind: Option<ColumnType>,
}

/// The columns of a table.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Columns {
    all: Vec<Column>,
    last_id: i32,
}

/// The maximum number of columns in a table, since each costs memory and time in every data file.
/// Further fields are stored together in the column `_other`.
const COLUMNS_MAX: usize = 1000;

impl Columns {
    /// Parses the `fields` of an Iceberg schema.
    pub(crate) fn of_fields(fields: &Value, last_id: i64) -> Self {
        let column = |field: &Value| {
            Some(Column {
                id: i32::try_from(field["id"].as_i64()?).ok()?,
                name: field["name"].as_str()?.to_owned(),
                kind: field["type"].as_str().and_then(ColumnType::of_iceberg),
            })
        };
        let all = fields.as_array().into_iter().flatten().filter_map(column).collect();
        Self { all, last_id: i32::try_from(last_id).unwrap_or(i32::MAX) }
    }

    /// Iterates over the columns in schema order.
    pub fn iter(&self) -> impl Iterator<Item = &Column> {
        self.all.iter()
    }

    /// Finds a column by name, ignoring case as query engines do.
    pub(crate) fn find(&self, name: &str) -> Option<&Column> {
        self.all.iter().find(|column| column.name.eq_ignore_ascii_case(name))
    }

    /// Adds a column and returns its id. Returns `None` if the name is empty or taken, or the table
    /// is full.
    pub(crate) fn add(&mut self, name: &str, kind: ColumnType) -> Option<i32> {
        if name.is_empty() || self.all.len() >= COLUMNS_MAX || self.find(name).is_some() {
            return None;
        }
        self.last_id = self.last_id.checked_add(1)?;
        let column = Column { id: self.last_id, name: name.to_owned(), kind: Some(kind) };
        self.all.push(column);
        Some(self.last_id)
    }

    /// The data type of the column with this id.
    pub(crate) fn kind(&self, id: i32) -> Option<ColumnType> {
        self.get(id)?.kind
    }

    pub(crate) fn get(&self, id: i32) -> Option<&Column> {
        self.all.iter().find(|column| column.id == id)
    }

    /// Returns the columns that the column set `earlier` lacks, as Iceberg schema fields. Returns
    /// `None` if the two sets conflict, because a concurrent writer has used the same column IDs or
    /// names.
    pub(crate) fn since(&self, earlier: &Self) -> Option<Vec<Value>> {
        let mut new = Vec::new();
        for column in &self.all {
            match earlier.get(column.id) {
                Some(known) if known == column => {}
                None if column.id > earlier.last_id && earlier.find(&column.name).is_none() => {
                    let kind = column.kind?.iceberg();
                    new.push(json!({
                        "id": column.id, "name": column.name, "required": false, "type": kind
                    }));
                }
                _ => return None,
            }
        }
        Some(new)
    }

    pub(crate) fn last_id(&self) -> i32 {
        self.last_id
    }
}
