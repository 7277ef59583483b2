//! Iceberg schemas and their JSON form.
//!
//! Readers match fields by ID in old and new files, so an ID is never reused.

use std::fmt;

use serde_json::{Value, json};

/// The maximum precision of an Iceberg decimal.
pub(crate) const PRECISION_MAX: u8 = 38;

/// An Iceberg type.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum ColumnType {
    /// A placeholder type for a new field that has had only nulls so far. It never appears in a
    /// committed schema.
    Unknown,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    /// A decimal with this precision and scale.
    Decimal(u8, u8),
    Date,
    Time,
    Timestamp,
    Timestamptz,
    /// An Iceberg `string`. A JSON value that is not a string is stored in such a column as JSON
    /// text.
    String,
    Uuid,
    Fixed(usize),
    Binary,
    Struct(Vec<Field>),
    List(Box<Field>),
    /// A map, with its key field and its value field.
    Map(Box<[Field; 2]>),
}

const PRIMITIVES: [(&str, ColumnType); 12] = [
    ("boolean", ColumnType::Boolean),
    ("int", ColumnType::Int),
    ("long", ColumnType::Long),
    ("float", ColumnType::Float),
    ("double", ColumnType::Double),
    ("date", ColumnType::Date),
    ("time", ColumnType::Time),
    ("timestamp", ColumnType::Timestamp),
    ("timestamptz", ColumnType::Timestamptz),
    ("string", ColumnType::String),
    ("uuid", ColumnType::Uuid),
    ("binary", ColumnType::Binary),
];

/// A column, a struct's field, a list's element, or a map's key or value.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Field {
    /// The Iceberg field ID, or 0 until one is assigned.
    pub(crate) id: i32,
    pub(crate) name: String,
    pub(crate) is_required: bool,
    pub(crate) kind: ColumnType,
    pub(crate) doc: Option<String>,
}

/// The columns of a table.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Schema {
    pub(crate) fields: Vec<Field>,
    /// The highest field ID that the table has ever used.
    pub(crate) last_id: i32,
}

impl ColumnType {
    pub(crate) fn list(element: Self) -> Self {
        Self::List(Box::new(Field::new("element", element)))
    }

    /// A map with string keys.
    pub(crate) fn map(value: Self) -> Self {
        let key = Field { is_required: true, ..Field::new("key", Self::String) };
        Self::Map(Box::new([key, Field::new("value", value)]))
    }

    pub(crate) fn children(&self) -> &[Field] {
        match self {
            Self::Struct(fields) => fields,
            Self::List(element) => std::slice::from_ref(element),
            Self::Map(pair) => &pair[..],
            _ => &[],
        }
    }

    pub(crate) fn children_mut(&mut self) -> &mut [Field] {
        match self {
            Self::Struct(fields) => fields,
            Self::List(element) => std::slice::from_mut(element),
            Self::Map(pair) => &mut pair[..],
            _ => &mut [],
        }
    }

    pub(crate) fn is_nested(&self) -> bool {
        matches!(self, Self::Struct(_) | Self::List(_) | Self::Map(_))
    }

    /// Whether both types are structs, both lists or both maps.
    pub(crate) fn is_same_container(&self, other: &Self) -> bool {
        self.is_nested() && std::mem::discriminant(self) == std::mem::discriminant(other)
    }

    /// Parses the Iceberg name of a primitive type.
    pub(crate) fn primitive(name: &str) -> Option<Self> {
        if let Some(numbers) = name.strip_prefix("decimal(") {
            let (precision, scale) = numbers.strip_suffix(')')?.split_once(',')?;
            return Self::decimal(precision.trim().parse().ok()?, scale.trim().parse().ok()?);
        }
        if let Some(length) = name.strip_prefix("fixed[") {
            return length.strip_suffix(']')?.trim().parse().ok().map(Self::Fixed);
        }
        PRIMITIVES.into_iter().find(|(known, _)| *known == name).map(|(_, kind)| kind)
    }

    /// A decimal type, if Iceberg has one with this precision and scale.
    pub(crate) fn decimal(precision: i64, scale: i64) -> Option<Self> {
        let (precision, scale) = (u8::try_from(precision).ok()?, u8::try_from(scale).ok()?);
        let is_valid = (1..=PRECISION_MAX).contains(&precision) && scale <= precision;
        is_valid.then_some(Self::Decimal(precision, scale))
    }

    fn of_json(value: &Value) -> Option<Self> {
        if let Some(name) = value.as_str() {
            return Self::primitive(name);
        }
        let part = |name: &str| {
            Some(Field {
                id: i32::try_from(value[format!("{name}-id")].as_i64()?).ok()?,
                is_required: name == "key" || value[format!("{name}-required")] == true,
                ..Field::new(name, Self::of_json(&value[name])?)
            })
        };
        match value["type"].as_str()? {
            "struct" => {
                let fields = value["fields"].as_array()?.iter().map(Field::of_json);
                fields.collect::<Option<_>>().map(Self::Struct)
            }
            "list" => Some(Self::List(Box::new(part("element")?))),
            "map" => Some(Self::Map(Box::new([part("key")?, part("value")?]))),
            _ => None,
        }
    }

    fn to_json(&self) -> Value {
        match self {
            Self::Struct(fields) => json!({ "type": "struct", "fields": fields_json(fields) }),
            Self::List(element) => json!({
                "type": "list",
                "element-id": element.id,
                "element": element.kind.to_json(),
                "element-required": element.is_required,
            }),
            Self::Map(pair) => json!({
                "type": "map",
                "key-id": pair[0].id,
                "key": pair[0].kind.to_json(),
                "value-id": pair[1].id,
                "value": pair[1].kind.to_json(),
                "value-required": pair[1].is_required,
            }),
            primitive => primitive.to_string().into(),
        }
    }
}

impl fmt::Display for ColumnType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Decimal(precision, scale) => write!(f, "decimal({precision}, {scale})"),
            Self::Fixed(length) => write!(f, "fixed[{length}]"),
            Self::Struct(_) => f.write_str("struct"),
            Self::List(element) => write!(f, "list<{}>", element.kind),
            Self::Map(pair) => write!(f, "map<{}, {}>", pair[0].kind, pair[1].kind),
            primitive => {
                let known = PRIMITIVES.into_iter().find(|(_, kind)| kind == primitive);
                f.write_str(known.map_or("unknown", |(name, _)| name))
            }
        }
    }
}

impl Field {
    /// An optional field without an ID.
    pub(crate) fn new(name: &str, kind: ColumnType) -> Self {
        Self { id: 0, name: name.to_owned(), is_required: false, kind, doc: None }
    }

    /// Whether `test` holds for this field or for one nested in it.
    pub(crate) fn any(&self, test: &dyn Fn(&Self) -> bool) -> bool {
        test(self) || self.kind.children().iter().any(|child| child.any(test))
    }

    /// The number of primitive fields, each of which is a Parquet column.
    pub(crate) fn leaves(&self) -> usize {
        self.kind.children().iter().map(Self::leaves).sum::<usize>().max(1)
    }

    fn of_json(value: &Value) -> Option<Self> {
        Some(Self {
            id: i32::try_from(value["id"].as_i64()?).ok()?,
            name: value["name"].as_str()?.to_owned(),
            is_required: value["required"] == true,
            kind: ColumnType::of_json(&value["type"])?,
            doc: value["doc"].as_str().map(str::to_owned),
        })
    }
}

/// The `fields` of a schema or struct in Iceberg's JSON form.
pub(crate) fn fields_json(fields: &[Field]) -> Value {
    let json = |field: &Field| {
        let Field { id, name, is_required, kind, doc } = field;
        let mut json =
            json!({ "id": id, "name": name, "required": is_required, "type": kind.to_json() });
        if let Some(doc) = doc {
            json["doc"] = doc.as_str().into();
        }
        json
    };
    fields.iter().map(json).collect()
}

/// Whether `name` is free among `fields`. Query engines ignore case.
pub(crate) fn is_free(fields: &[Field], name: &str) -> bool {
    !name.is_empty() && !fields.iter().any(|field| field.name.eq_ignore_ascii_case(name))
}

impl Schema {
    /// Parses the `fields` of an Iceberg schema. The error is the name of an unsupported column.
    pub(crate) fn of_fields(fields: &Value, last_id: i64) -> Result<Self, String> {
        let fields = fields.as_array().into_iter().flatten();
        let field = |value: &Value| Field::of_json(value).ok_or_else(|| value["name"].to_string());
        let fields = fields.map(field).collect::<Result<_, _>>()?;
        Ok(Self { fields, last_id: i32::try_from(last_id).unwrap_or(i32::MAX) })
    }

    /// Whether a top-level column has this name.
    pub fn has_column(&self, name: &str) -> bool {
        self.position(name).is_some()
    }

    /// The new column that has taken the name of the column `id` of the schema `old`, in any case.
    pub(crate) fn replacement(&self, old: &Self, id: i32) -> Option<&Field> {
        let name = &old.fields.iter().find(|field| field.id == id)?.name;
        let mut new = self.fields.iter().filter(|field| field.id > old.last_id);
        new.find(|field| field.name.eq_ignore_ascii_case(name))
    }

    /// Whether a column, or a field nested in one, has this ID.
    pub(crate) fn has_id(&self, id: i32) -> bool {
        self.fields.iter().any(|column| column.any(&|field| field.id == id))
    }

    pub(crate) fn position(&self, name: &str) -> Option<usize> {
        self.fields.iter().position(|field| field.name == name)
    }

    pub(crate) fn find(&self, name: &str) -> Option<&Field> {
        self.fields.iter().find(|field| field.name == name)
    }
}
