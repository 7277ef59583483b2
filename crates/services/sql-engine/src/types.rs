//! Column types. Definitions store them, so their serialized names must not change.

use std::fmt;
use std::sync::Arc;

use datafusion::arrow::datatypes::{DataType, Field, TimeUnit};
use datafusion::sql::sqlparser::ast;
use serde::{Deserialize, Serialize};

use crate::{ErrorKind, IntegerWidth, Result};

mod field_encoding;
pub(crate) mod from_json;
pub(crate) mod from_tree;
pub(crate) mod scalars;

pub use field_encoding::FieldEncoding;

/// The time zone of all timestamps.
pub const UTC: &str = "+00:00";

/// PostgreSQL's `timestamp without time zone`.
pub(crate) const LOCAL_TIME: DataType = DataType::Timestamp(TimeUnit::Microsecond, None);

/// The largest precision of a decimal.
pub(crate) const PRECISION_MAX: u8 = 38;

/// The column type of a decimal whose scale is not fixed, as for `NUMERIC` in `CREATE TABLE`.
pub(crate) const UNSCALED_DECIMAL: ColumnType = ColumnType::Decimal(PRECISION_MAX, UNSCALED_PLACES);
pub(crate) const UNSCALED_PLACES: i8 = 10;

/// Separates the names in the path of a nested field. Arrays have no part in a path.
pub(crate) const PATH_SEPARATOR: &str = "\u{1f}";

/// Values that are nested more deeply become JSON text.
const DEPTH_MAX: usize = 16;

/// The most fields of a table, counting nested ones.
pub(crate) const FIELDS_MAX: usize = 1000;

/// A named column or struct field. All of them are nullable.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Column {
    /// The name of the field in the record value.
    pub name: String,
    /// The type of its values.
    #[serde(rename = "type")]
    pub column_type: ColumnType,
    /// The time zone that a view's query has given to its timestamps.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    /// Whether this timestamp, or each one in this list, has no time zone in its declaration or at
    /// its source. It is decoded as if it were in UTC, so a value with an offset is converted to UTC.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_local: bool,
    /// The declared width of this integer, or of each one in this list. A struct's fields have none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub width: Option<IntegerWidth>,
}

/// The type of a column.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ColumnType {
    /// Only nulls were seen. The column is text until a value shows its type.
    Unknown,
    /// `true` or `false`.
    Boolean,
    /// A 64-bit integer.
    BigInt,
    /// A 64-bit float.
    Double,
    /// A decimal with a precision and a scale.
    Decimal(u8, i8),
    /// A string, or the JSON text of any other value.
    Text,
    /// Bytes, which are Base64 in JSON.
    Bytes,
    /// A calendar date.
    Date,
    /// An instant with microsecond precision. A JSON number is Unix milliseconds.
    Timestamp,
    /// An array.
    List(Box<ColumnType>),
    /// An object with known fields.
    Struct(Vec<Column>),
}

impl Column {
    /// Creates a column.
    pub fn new(name: impl Into<String>, column_type: ColumnType) -> Self {
        Self { name: name.into(), column_type, zone: None, is_local: false, width: None }
    }

    /// The column that a `CREATE TABLE` statement declares.
    pub(crate) fn declared(name: &str, declared: &ast::DataType) -> Result<Self> {
        use ast::{ArrayElemTypeDef as Element, DataType as Sql, TimezoneInfo as Zone};
        let mut item = declared;
        while let Sql::Array(Element::AngleBracket(it) | Element::SquareBracket(it, _)) = item {
            item = it;
        }

        let is_local = matches!(item, Sql::Timestamp(_, Zone::None | Zone::WithoutTimeZone));
        let width = match item {
            Sql::TinyInt(_)
            | Sql::SmallInt(_)
            | Sql::Int(_)
            | Sql::Integer(_)
            | Sql::Int2(_)
            | Sql::Int4(_) => Some(IntegerWidth::Integer),
            Sql::BigInt(_) | Sql::Int8(_) => Some(IntegerWidth::BigInt),
            _ => None,
        };
        Ok(Self { is_local, width, ..Self::new(name, ColumnType::declared(declared)?) })
    }

    /// Whether the column, or a field in it, is a [local time](Self::is_local).
    pub fn has_local_times(&self) -> bool {
        let mut item = &self.column_type;
        while let ColumnType::List(inner) = item {
            item = inner;
        }

        match item {
            ColumnType::Struct(fields) => fields.iter().any(Self::has_local_times),
            _ => self.is_local,
        }
    }

    /// The Arrow field of the column.
    pub fn field(&self) -> Field {
        Field::new(&self.name, self.column_type.arrow(), true)
    }
}

impl ColumnType {
    /// The Arrow type of the column's arrays.
    pub fn arrow(&self) -> DataType {
        match self {
            Self::Boolean => DataType::Boolean,
            Self::BigInt => DataType::Int64,
            Self::Double => DataType::Float64,
            Self::Decimal(precision, scale) => DataType::Decimal128(*precision, *scale),
            Self::Unknown | Self::Text => DataType::Utf8,
            Self::Bytes => DataType::Binary,
            Self::Date => DataType::Date32,
            Self::Timestamp => DataType::Timestamp(TimeUnit::Microsecond, Some(UTC.into())),
            Self::List(item) => DataType::List(Arc::new(Field::new_list_field(item.arrow(), true))),
            Self::Struct(fields) => DataType::Struct(fields.iter().map(Column::field).collect()),
        }
    }

    /// The type that stores values of `data_type`, if there is one.
    pub fn of_arrow(data_type: &DataType) -> Option<Self> {
        Some(match data_type {
            DataType::Boolean => Self::Boolean,
            DataType::UInt64 => Self::Decimal(20, 0),
            _ if data_type.is_integer() => Self::BigInt,
            _ if data_type.is_floating() => Self::Double,
            DataType::Decimal128(precision, scale @ 0..) => Self::Decimal(*precision, *scale),
            DataType::Null | DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View => {
                Self::Text
            }
            DataType::Binary | DataType::LargeBinary | DataType::BinaryView => Self::Bytes,
            DataType::Date32 => Self::Date,
            DataType::Timestamp(..) => Self::Timestamp,
            DataType::Dictionary(_, values) => Self::of_arrow(values)?,
            DataType::List(item) | DataType::LargeList(item) => {
                Self::List(Box::new(Self::of_arrow(item.data_type())?))
            }
            DataType::Struct(fields) if !fields.is_empty() => {
                let column =
                    |it: &Field| Some(Column::new(it.name(), Self::of_arrow(it.data_type())?));
                Self::Struct(fields.iter().map(|it| column(it)).collect::<Option<_>>()?)
            }
            _ => return None,
        })
    }

    /// The type that a `CREATE TABLE` statement declares.
    fn declared(declared: &ast::DataType) -> Result<Self> {
        use ast::{ArrayElemTypeDef as Element, DataType as Sql, ExactNumberInfo as Digits};
        let unsupported = || {
            ErrorKind::Unsupported.error(format!("the type {declared} is not supported")).with_hint(
                "use BOOLEAN, BIGINT, DOUBLE, DECIMAL(p, s), TEXT, BYTEA, DATE, TIMESTAMP, TIMESTAMPTZ, \
                 an array such as TEXT[], or STRUCT<name TYPE, …>",
            )
        };
        Ok(match declared {
            Sql::Bool | Sql::Boolean => Self::Boolean,
            Sql::TinyInt(_) | Sql::SmallInt(_) | Sql::Int(_) | Sql::Integer(_) => Self::BigInt,
            Sql::BigInt(_) | Sql::Int2(_) | Sql::Int4(_) | Sql::Int8(_) => Self::BigInt,
            Sql::Real | Sql::Float(_) | Sql::Float4 | Sql::Float8 => Self::Double,
            Sql::Double(_) | Sql::DoublePrecision => Self::Double,
            Sql::Decimal(digits) | Sql::Numeric(digits) => match *digits {
                Digits::None => UNSCALED_DECIMAL,
                Digits::Precision(precision) => {
                    Self::decimal(precision, 0).ok_or_else(unsupported)?
                }
                Digits::PrecisionAndScale(precision, scale) => {
                    Self::decimal(precision, scale).ok_or_else(unsupported)?
                }
            },
            Sql::Text | Sql::Varchar(_) | Sql::Char(_) | Sql::String(_) => Self::Text,
            Sql::CharacterVarying(_) | Sql::Uuid | Sql::JSON | Sql::JSONB => Self::Text,
            Sql::Bytea | Sql::Bytes(_) | Sql::Blob(_) => Self::Bytes,
            Sql::Date => Self::Date,
            Sql::Timestamp(..) => Self::Timestamp,
            Sql::Array(Element::AngleBracket(item) | Element::SquareBracket(item, None)) => {
                Self::List(Box::new(Self::declared(item)?))
            }
            Sql::Struct(fields, _) if !fields.is_empty() => {
                let column = |field: &ast::StructField| {
                    let name = field.field_name.as_ref().ok_or_else(unsupported)?;
                    Column::declared(&name.value, &field.field_type)
                        .map(|it| Column { width: None, ..it })
                };
                Self::Struct(distinct(fields.iter().map(column).collect::<Result<_>>()?)?)
            }
            _ => return Err(unsupported()),
        })
    }

    /// A decimal type, unless the precision or the scale is out of range.
    pub(crate) fn decimal(precision: u64, scale: i64) -> Option<Self> {
        let (precision, scale) = (u8::try_from(precision).ok()?, u8::try_from(scale).ok()?);
        ((1..=PRECISION_MAX).contains(&precision) && scale <= precision)
            .then_some(Self::Decimal(precision, scale.cast_signed()))
    }

    /// Whether this is a date, a timestamp or a decimal, which formats encode as numbers or bytes.
    pub(crate) fn is_logical(&self) -> bool {
        matches!(self, Self::Date | Self::Timestamp | Self::Decimal(..))
    }

    /// Whether this is a `bigint`, a decimal or a double.
    pub fn is_number(&self) -> bool {
        matches!(self, Self::BigInt | Self::Decimal(..) | Self::Double)
    }

    /// Like [`Self::widen`], but adds no field, and changes nothing where only text would hold both.
    fn keep(&mut self, earlier: &Self) {
        match (self, earlier) {
            (Self::Struct(fields), Self::Struct(earlier)) => keep_types(fields, earlier),
            (Self::List(item), Self::List(earlier)) => item.keep(earlier),
            (own, _) => {
                let mut wider = own.clone();
                wider.widen(earlier.clone());
                if wider != Self::Text || *own == Self::Unknown {
                    *own = wider;
                }
            }
        }
    }

    /// Widens this type so that it also holds the values of `other`.
    pub(crate) fn widen(&mut self, other: Self) {
        *self = match (std::mem::replace(self, Self::Unknown), other) {
            (Self::Struct(mut fields), Self::Struct(others)) => {
                widen_fields(&mut fields, others);
                Self::Struct(fields)
            }
            (Self::List(mut item), Self::List(other)) => {
                item.widen(*other);
                Self::List(item)
            }
            (one, other) if one == other => one,
            (Self::Unknown, known) | (known, Self::Unknown) => known,
            (Self::BigInt | Self::Decimal(..), Self::Double)
            | (Self::Double, Self::BigInt | Self::Decimal(..)) => Self::Double,
            (Self::BigInt, Self::Decimal(_, scale)) | (Self::Decimal(_, scale), Self::BigInt) => {
                Self::Decimal(PRECISION_MAX, scale)
            }
            (Self::Decimal(_, one), Self::Decimal(_, other)) => {
                Self::Decimal(PRECISION_MAX, one.max(other))
            }
            (Self::Date, Self::Timestamp) | (Self::Timestamp, Self::Date) => Self::Timestamp,
            _ => Self::Text,
        };
    }

    /// Adds to the type of a JSON Schema what only the sample shows: undeclared fields, and the types
    /// that the schema leaves open.
    fn complete(&mut self, sampled: Self) {
        match (self, sampled) {
            (Self::Struct(fields), Self::Struct(sampled)) => complete(fields, sampled),
            (Self::List(item), Self::List(sampled)) => item.complete(*sampled),
            (unknown @ Self::Unknown, sampled) => *unknown = sampled,
            _ => {}
        }
    }
}

/// Applies [`ColumnType::widen`] to the fields of a row.
pub(crate) fn widen_fields(fields: &mut Vec<Column>, others: Vec<Column>) {
    for other in others {
        match fields.iter_mut().find(|field| field.name == other.name) {
            Some(field) => field.column_type.widen(other.column_type),
            None => fields.push(other),
        }
    }
}

/// Applies [`ColumnType::keep`] to the fields of a row.
pub(crate) fn keep_types(fields: &mut [Column], earlier: &[Column]) {
    for field in fields {
        if let Some(earlier) = earlier.iter().find(|it| it.name == field.name) {
            field.column_type.keep(&earlier.column_type);
        }
    }
}

/// Gives the fields that have had only nulls the types that they have in `later`.
pub fn type_nulls(fields: &mut [Column], later: &[Column]) {
    fn set(own: &mut ColumnType, later: &ColumnType) {
        match (own, later) {
            (ColumnType::Struct(fields), ColumnType::Struct(later)) => type_nulls(fields, later),
            (ColumnType::List(item), ColumnType::List(later)) => set(item, later),
            (own @ ColumnType::Unknown, _) => own.clone_from(later),
            _ => {}
        }
    }

    for (field, later) in fields.iter_mut().zip(later) {
        set(&mut field.column_type, &later.column_type);
    }
}

/// Applies [`ColumnType::complete`] to the fields of a row.
pub(crate) fn complete(declared: &mut Vec<Column>, sampled: Vec<Column>) {
    for column in sampled {
        match declared.iter_mut().find(|known| known.name == column.name) {
            Some(known) => known.column_type.complete(column.column_type),
            None => declared.push(column),
        }
    }
}

/// The type of the field at `path`, or of its items.
pub(crate) fn type_at<'c>(columns: &'c [Column], path: &str) -> Option<&'c ColumnType> {
    let (name, rest) = path.split_once(PATH_SEPARATOR).unzip();
    let mut found = &columns.iter().find(|it| it.name == name.unwrap_or(path))?.column_type;
    while let ColumnType::List(item) = found {
        found = item;
    }
    match (found, rest) {
        (_, None) => Some(found),
        (ColumnType::Struct(fields), Some(rest)) => type_at(fields, rest),
        _ => None,
    }
}

/// Sets the type that [`type_at`] returns.
pub(crate) fn set_type_at(columns: &mut [Column], path: &str, new: &ColumnType) {
    fn set(found: &mut ColumnType, rest: Option<&str>, new: &ColumnType) {
        match (found, rest) {
            (ColumnType::List(item), _) => set(item, rest, new),
            (found, None) => found.clone_from(new),
            (ColumnType::Struct(fields), Some(rest)) => set_type_at(fields, rest, new),
            _ => {}
        }
    }

    let (name, rest) = path.split_once(PATH_SEPARATOR).unzip();
    if let Some(column) = columns.iter_mut().find(|it| it.name == name.unwrap_or(path)) {
        set(&mut column.column_type, rest, new);
    }
}

/// Sets [`Column::is_local`] of each timestamp for whose path `is_local` has a result. The paths
/// start with `prefix`.
pub(crate) fn mark_local_times(
    columns: &mut [Column],
    prefix: &[&str],
    is_local: &dyn Fn(&[&str]) -> Option<bool>,
) {
    for column in columns {
        let mut item = &mut column.column_type;
        while let ColumnType::List(inner) = item {
            item = inner;
        }

        let path = [prefix, &[column.name.as_str()]].concat();
        match item {
            ColumnType::Struct(fields) => mark_local_times(fields, &path, is_local),
            ColumnType::Timestamp => column.is_local = is_local(&path).unwrap_or(column.is_local),
            _ => {}
        }
    }
}

/// Returns `columns`, unless two of them have the same name.
pub fn distinct(columns: Vec<Column>) -> Result<Vec<Column>> {
    let mut names = std::collections::BTreeSet::new();
    if let Some(Column { name, .. }) = columns.iter().find(|it| !names.insert(&it.name)) {
        let error = ErrorKind::Invalid.error(format!("two columns have the name {name}"));
        return Err(error.with_hint("give each column its own name"));
    }
    Ok(columns)
}

impl fmt::Display for ColumnType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Boolean => f.write_str("boolean"),
            Self::BigInt => f.write_str("bigint"),
            Self::Double => f.write_str("double"),
            Self::Decimal(precision, scale) => write!(f, "decimal({precision}, {scale})"),
            Self::Unknown | Self::Text => f.write_str("text"),
            Self::Bytes => f.write_str("bytea"),
            Self::Date => f.write_str("date"),
            Self::Timestamp => f.write_str("timestamp"),
            Self::List(item) => write!(f, "{item}[]"),
            Self::Struct(fields) => {
                let fields = fields.iter().map(|it| format!("{} {}", it.name, it.column_type));
                write!(f, "struct<{}>", fields.collect::<Vec<_>>().join(", "))
            }
        }
    }
}
