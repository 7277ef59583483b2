//! Columns: which a table has, and which it gets for what has no place yet.
//!
//! A column keeps its number and its kind for ever; readers find it by the number in files of every age.

use serde_json::{Value, json};

/// What a column holds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// True and false.
    Boolean,
    /// Whole numbers of 64 bits.
    Long,
    /// Other numbers.
    Double,
    /// Points in time, in microseconds.
    Time,
    /// Text; whatever is none stands there as JSON.
    Text,
}

impl Kind {
    const ALL: [(Self, &'static str, &'static str); 5] = [
        (Self::Boolean, "boolean", "boolean"),
        (Self::Long, "long", "long"),
        (Self::Double, "double", "double"),
        (Self::Time, "time", "timestamptz"),
        (Self::Text, "text", "string"),
    ];

    /// Its names for people.
    pub const NAMES: [&'static str; 5] = ["boolean", "long", "double", "time", "text"];

    /// The one that people call so.
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.iter().find(|(_, known, _)| *known == name).map(|(kind, ..)| *kind)
    }

    /// The one that Iceberg calls so.
    fn of_iceberg(name: &str) -> Option<Self> {
        Self::ALL.iter().find(|(.., known)| *known == name).map(|(kind, ..)| *kind)
    }

    fn iceberg(self) -> &'static str {
        Self::ALL.iter().find(|(kind, ..)| *kind == self).map_or("", |(.., name)| name)
    }
}

/// A column.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Column {
    /// Its number.
    pub id: i32,
    /// Its name.
    pub name: String,
    /// What it holds; nothing if another program made it for what is not written here.
    pub kind: Option<Kind>,
}

/// The columns of a table.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Columns {
    all: Vec<Column>,
    last_id: i32,
}

/// The most columns: each costs memory and time in every file. What has no place goes to `_other`.
const COLUMNS_MAX: usize = 1000;

impl Columns {
    /// Reads the fields of a schema.
    pub(crate) fn of_fields(fields: &Value, last_id: i64) -> Self {
        let column = |field: &Value| {
            Some(Column {
                id: i32::try_from(field["id"].as_i64()?).ok()?,
                name: field["name"].as_str()?.to_owned(),
                kind: field["type"].as_str().and_then(Kind::of_iceberg),
            })
        };
        let all = fields.as_array().into_iter().flatten().filter_map(column).collect();
        Self { all, last_id: i32::try_from(last_id).unwrap_or(i32::MAX) }
    }

    /// All of them.
    pub fn iter(&self) -> impl Iterator<Item = &Column> {
        self.all.iter()
    }

    /// The column of a name. Engines do not tell capital letters from small ones, so neither may two
    /// columns.
    pub(crate) fn find(&self, name: &str) -> Option<&Column> {
        self.all.iter().find(|column| column.name.eq_ignore_ascii_case(name))
    }

    /// Gives a new one the next number; nothing where there is no place for it.
    pub(crate) fn add(&mut self, name: &str, kind: Kind) -> Option<i32> {
        if name.is_empty() || self.all.len() >= COLUMNS_MAX || self.find(name).is_some() {
            return None;
        }
        self.last_id = self.last_id.checked_add(1)?;
        let column = Column { id: self.last_id, name: name.to_owned(), kind: Some(kind) };
        self.all.push(column);
        Some(self.last_id)
    }

    /// The kind of a column.
    pub(crate) fn kind(&self, id: i32) -> Option<Kind> {
        self.get(id)?.kind
    }

    pub(crate) fn get(&self, id: i32) -> Option<&Column> {
        self.all.iter().find(|column| column.id == id)
    }

    /// Those that are not in an earlier schema, as its new fields. `None` if somebody has given their
    /// numbers to others meanwhile.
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
